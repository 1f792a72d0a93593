//go:build unix

package agent

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync/atomic"
	"syscall"

	"lockstep/chaos/fault"
	"lockstep/chaos/plan"
	"lockstep/chaos/random"
	"lockstep/chaos/trafficlog"
	"lockstep/chaos/workload"
	"lockstep/client"
	"lockstep/internal/localcluster"
	"lockstep/transport/clocks/system"
)

// maxOrders is the order queue's capacity. Excess orders are dropped.
const maxOrders = 64

var (
	// ErrSetUp is returned by Run if the process was not started as an agent.
	ErrSetUp = errors.New("agent: must be started by a chaos run, not by hand")
	// errStopped is the cancellation cause for a requested shutdown.
	errStopped = errors.New("agent: stop requested")
)

// Run runs the agent. It returns nil when all steps are done, or when the process was told to stop.
func Run(in io.Reader, out, logs io.Writer) error {
	lines := json.NewDecoder(in)
	var begin Begin
	if lines.Decode(&begin) != nil {
		return ErrSetUp
	}
	p, err := plan.Parse(begin.Plan)
	if err != nil {
		return err
	}
	a := &agent{
		begin: begin, plan: p, healed: make(chan struct{}), orders: make(chan fault.ClientCommand, maxOrders),
		logger: slog.New(slog.NewTextHandler(logs, &slog.HandlerOptions{Level: slog.LevelWarn})).With("client", begin.Client),
	}
	a.output = newLineWriter(out, begin.now, func(error) { crash() })
	a.shared = newShared(a.output)
	a.ops.Store(begin.FirstOp())
	if begin.Healed {
		close(a.healed)
	}
	ctx, stop := context.WithCancelCause(context.Background())
	defer stop(nil)
	go a.listen(lines, stop)
	return a.work(ctx)
}

type agent struct {
	begin  Begin
	plan   plan.Plan
	output *lineWriter
	shared *shared
	logger *slog.Logger
	orders chan fault.ClientCommand
	healed chan struct{}
	ops    atomic.Uint64
}

// crash kills the current process with SIGKILL.
func crash() {
	_ = syscall.Kill(os.Getpid(), syscall.SIGKILL) // cannot fail
	select {}
}

// listen reads messages from the parent and kills the process when the input is closed.
func (a *agent) listen(lines *json.Decoder, stop context.CancelCauseFunc) {
	healed := a.begin.Healed
	for {
		var t Message
		if err := lines.Decode(&t); err != nil {
			crash()
		}
		switch {
		case t.Response != nil:
			a.shared.responded(*t.Response)
		case t.Order != nil:
			select {
			case a.orders <- *t.Order:
			default:
			}
		case t.Healed && !healed:
			healed = true
			close(a.healed)
		case t.Stop:
			stop(errStopped)
		}
	}
}

func (a *agent) work(ctx context.Context) error {
	clocks := system.Clocks()
	network, err := localcluster.Layout{Root: a.begin.Dir}.Network(a.begin.From, a.begin.Transport)
	if err != nil {
		return err
	}
	incarnation := uint64(a.begin.Incarnation)
	chance := func(n uint64) uint64 { return a.begin.ClientNumber<<16 + 2*incarnation + n }
	err = workload.Run(ctx, workload.Config{
		Plan: a.plan, Client: a.begin.Client, Incarnation: a.begin.Incarnation,
	}, workload.Deps{
		Open: func(ctx context.Context, _ string) (*client.Client, error) {
			cfg := workload.ClientConfig(a.plan.Settings, a.begin.Cluster, "chaos", slices.Sorted(maps.Values(a.begin.Nodes)))
			return client.New(ctx, cfg, client.Deps{
				Network: network, Clocks: clocks, Rand: random.New(a.plan.Seed, random.StreamClients, chance(1)),
				Logger: a.logger, Observer: trafficlog.New(a.begin.Client, incarnation, a.output, a.begin.now),
			})
		},
		HTTP:      a.dialHTTP,
		Principal: localcluster.Principal,
		Now:       a.begin.now,
		Redis:     a.dialRedis,
		Network:   network,
		Address:   func(node string) string { return a.begin.Nodes[node] },
		Clocks:    clocks,
		Rand:      random.New(a.plan.Seed, random.StreamClients, chance(0)),
		Record:    a.output,
		NextOp:    func() uint64 { return a.ops.Add(1) },
		Board:     a.shared,
		Act:       a.shared.Act,
		Orders:    a.orders,
		Healed:    a.healed,
		Crash:     crash,
	})
	if errors.Is(err, errStopped) {
		return nil
	}
	if err != nil {
		return err
	}
	a.output.sendRequest(Request{Done: true})
	return nil
}
