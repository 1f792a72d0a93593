package latency

import (
	"context"
	"errors"
	"fmt"
	"time"

	"lockstep/client"
	"lockstep/internal/launch"
	"lockstep/transport"
	"lockstep/transport/clocks/system"
)

// ErrNoCluster is returned by Measure when the directory has no cluster of `lockstepd dev`. Only
// the nodes of such a cluster can be asked for their traces.
var ErrNoCluster = errors.New("no \"lockstepd dev\" cluster")

// Config configures a measurement.
type Config struct {
	// Data is the data directory of a `lockstepd dev` cluster on this machine.
	Data string
	// Path is the path of the lock to acquire.
	Path string
	// Acquires is the number of measured acquires, 1 to 2,000: the nodes keep only the traces of
	// recent entries. Warmup is the number of acquires before them that are not measured.
	Acquires, Warmup int
	// Agent identifies the program in the nodes' logs.
	Agent string
}

// maxAcquires bounds the measured acquires so that the nodes still have the traces of all of them
// and their releases.
const maxAcquires = 2000

// Measure acquires and releases a lock repeatedly with one client, and breaks down the latency of
// the acquires.
func Measure(ctx context.Context, cfg Config) (Breakdown, error) {
	if cfg.Acquires < 1 || cfg.Acquires > maxAcquires || cfg.Warmup < 0 {
		return Breakdown{}, fmt.Errorf("latency: %d acquires after a warm-up of %d: want 1 to %d after at least 0",
			cfg.Acquires, cfg.Warmup, maxAcquires)
	}
	plan, err := launch.Layout{Root: cfg.Data}.Plan()
	if err != nil {
		return Breakdown{}, err
	}
	if plan == nil {
		return Breakdown{}, fmt.Errorf("%w in %s", ErrNoCluster, cfg.Data)
	}
	calls, err := acquire(ctx, cfg, plan)
	if err != nil {
		return Breakdown{}, err
	}
	var nodes []node
	for _, m := range plan.Members {
		n, err := ask(ctx, m.Admin)
		if err != nil {
			return Breakdown{}, fmt.Errorf("latency: node %s: %w", m.Node, err)
		}
		nodes = append(nodes, n)
	}
	r := summarize(match(calls, nodes))
	if r.Whole == 0 {
		return r, fmt.Errorf("latency: none of %d acquires has a complete trace: "+
			"the leader changed or other clients are active; repeat it on an idle cluster", r.Acquires)
	}
	return r, nil
}

// acquire runs the acquires and releases, and returns the client's timestamps of each acquire.
func acquire(ctx context.Context, cfg Config, plan *launch.Plan) ([]clientTimes, error) {
	network, err := launch.Layout{Root: cfg.Data}.Network("", transport.Auto)
	if err != nil {
		return nil, err
	}
	defer network.Close()
	noted, settings := &tap{Network: network}, client.DefaultConfig(plan.Addresses()...)
	settings.Agent = cfg.Agent
	c, err := client.New(ctx, settings, client.Deps{Network: noted, Clocks: system.Clocks(), Rand: system.Rand()})
	if err != nil {
		return nil, err
	}
	defer func() { _ = c.Close() }() // the session has ended by then
	session, err := c.NewSession(ctx, client.WithLabel("bench"))
	if err != nil {
		return nil, err
	}
	defer func() { _ = session.End(context.WithoutCancel(ctx)) }() // a session that is not ended expires
	lock := session.Lock(cfg.Path)
	calls := make([]clientTimes, 0, cfg.Acquires)
	for i := range cfg.Warmup + cfg.Acquires {
		noted.wrote.Store(0)
		noted.read.Store(0)
		began := time.Now().UnixNano()
		grant, err := lock.Acquire(ctx)
		if err != nil {
			return nil, err
		}
		if ended := time.Now().UnixNano(); i >= cfg.Warmup {
			calls = append(calls, clientTimes{called: began, wrote: noted.wrote.Load(), read: noted.read.Load(), returned: ended})
		}
		if err := grant.Release(ctx); err != nil {
			return nil, err
		}
	}
	return calls, nil
}
