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
	"lockstep/internal/clientapi"
	"lockstep/internal/clientext"
	"lockstep/internal/localcluster"
	"lockstep/transport/clocks/system"
)

// Excess commands are dropped.
const maxQueuedCommands = 64

var (
	// ErrNotStartedAsAgent is returned by Run if the process was not started as an agent.
	ErrNotStartedAsAgent = errors.New("agent: must be started by a chaos run, not by hand")
	errStopRequested     = errors.New("agent: stop requested")
)

// Run runs the agent. It returns nil when all steps are done, or when the process was told to stop.
func Run(in io.Reader, out, logs io.Writer) error {
	decoder := json.NewDecoder(in)
	var cfg Config
	if decoder.Decode(&cfg) != nil {
		return ErrNotStartedAsAgent
	}
	p, err := plan.Parse(cfg.PlanText)
	if err != nil {
		return err
	}
	a := &agent{
		cfg: cfg, plan: p, healedCh: make(chan struct{}), commandCh: make(chan fault.ClientCommand, maxQueuedCommands),
		logger: slog.New(slog.NewTextHandler(logs, &slog.HandlerOptions{Level: slog.LevelWarn})).With("client", cfg.ClientName),
	}
	a.output = newLineWriter(out, cfg.elapsed, func(error) { killSelf() })
	a.parent = newParentProxy(a.output)
	a.opCounter.Store(cfg.InitialOpCounter())
	if cfg.FaultsHealed {
		close(a.healedCh)
	}
	ctx, stop := context.WithCancelCause(context.Background())
	defer stop(nil)
	go a.readParentMessages(decoder, stop)
	return a.runWorkload(ctx)
}

type agent struct {
	cfg       Config
	plan      plan.Plan
	output    *lineWriter
	parent    *parentProxy
	logger    *slog.Logger
	commandCh chan fault.ClientCommand
	healedCh  chan struct{}
	opCounter atomic.Uint64
}

// killSelf kills the current process with SIGKILL.
func killSelf() {
	_ = syscall.Kill(os.Getpid(), syscall.SIGKILL) // cannot fail
	select {}
}

// readParentMessages reads messages from the parent and kills the process when the input is closed.
func (a *agent) readParentMessages(decoder *json.Decoder, stop context.CancelCauseFunc) {
	healed := a.cfg.FaultsHealed
	for {
		var msg ParentMessage
		if err := decoder.Decode(&msg); err != nil {
			killSelf()
		}
		switch {
		case msg.Response != nil:
			a.parent.deliverResponse(*msg.Response)
		case msg.Command != nil:
			select {
			case a.commandCh <- *msg.Command:
			default:
			}
		case msg.FaultsHealed && !healed:
			healed = true
			close(a.healedCh)
		case msg.Stop:
			stop(errStopRequested)
		}
	}
}

func (a *agent) runWorkload(ctx context.Context) error {
	clocks := system.Clocks()
	network, err := localcluster.DirLayout{RootDir: a.cfg.Dir}.NewClientNetwork(a.cfg.SourceAddr, a.cfg.Transport)
	if err != nil {
		return err
	}
	incarnation := uint64(a.cfg.Incarnation)
	rngIndex := func(n uint64) uint64 { return a.cfg.ClientIndex<<16 + 2*incarnation + n }
	err = workload.Run(ctx, workload.Config{
		Plan: a.plan, ClientName: a.cfg.ClientName, Incarnation: a.cfg.Incarnation,
	}, workload.Deps{
		OpenClient: func(ctx context.Context, _ string) (*client.Client, error) {
			cfg := workload.ClientConfig(a.plan.Settings, a.cfg.ClusterName, "chaos", slices.Sorted(maps.Values(a.cfg.NodeAddrs)))
			return clientext.New(ctx, cfg, clientapi.Deps{
				Network: network, Clocks: clocks, Rand: random.New(a.plan.Seed, random.StreamClients, rngIndex(1)),
				Logger: a.logger, Observer: trafficlog.New(a.cfg.ClientName, incarnation, a.output, a.cfg.elapsed),
			})
		},
		DialHTTP:      a.dialHTTP,
		Principal:     localcluster.ClientPrincipal,
		Now:           a.cfg.elapsed,
		DialRedis:     a.dialRedis,
		Network:       network,
		NodeAddress:   func(node string) string { return a.cfg.NodeAddrs[node] },
		Clocks:        clocks,
		Rand:          random.New(a.plan.Seed, random.StreamClients, rngIndex(0)),
		Recorder:      a.output,
		NextOpID:      func() uint64 { return a.opCounter.Add(1) },
		Credentials:   a.parent,
		WriteResource: a.parent.WriteResource,
		Commands:      a.commandCh,
		HealedCh:      a.healedCh,
		CrashProcess:  killSelf,
	})
	if errors.Is(err, errStopRequested) {
		return nil
	}
	if err != nil {
		return err
	}
	a.output.sendRequest(Request{Done: true})
	return nil
}
