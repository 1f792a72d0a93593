package careless

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/lockstep/internal/admincmd"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/internal/clientapi"
	"lockstep/transport"
)

type operatorCommand struct {
	targetSite *clusterSite
	args       []string
}

func newCommand(target *clusterSite, format string, args ...any) operatorCommand {
	return operatorCommand{target, strings.Fields(fmt.Sprintf(format, args...))}
}

type commandResult struct {
	exitCode int
	stdout   string
}

func (r commandResult) succeeded() bool { return r.exitCode == cli.ExitOK }

// commandProcess is a command running on a dedicated host. It acts as the host's network so that it can
// observe requests.
type commandProcess struct {
	transport.Network
	host             string
	unreachableAddrs []string
	killed           atomic.Bool
	cancel           context.CancelFunc
	onRequest        func(name string)
	// pausedRequestCh receives the name of the request at which the host was paused.
	pausedRequestCh chan string
	resultCh        chan commandResult
}

func (p *commandProcess) Dial(ctx context.Context, address string) (transport.Conn, error) {
	if p.killed.Load() || slices.Contains(p.unreachableAddrs, address) {
		return nil, transport.ErrUnreachable
	}
	return p.Network.Dial(ctx, address)
}

func (p *commandProcess) OnRequest(s clientapi.RequestAttempt) {
	p.onRequest(string(s.Frame.BodyName()))
}
func (p *commandProcess) ForCluster(string) clientapi.Observer                     { return p }
func (*commandProcess) Now() time.Duration                                         { return 0 }
func (*commandProcess) OnResponse(clientapi.RequestAttempt, *lockstepv1.NodeFrame) {}
func (*commandProcess) OnKeepAliveAck(clientapi.KeepAliveAck)                      {}
func (*commandProcess) OnSessionChange(clientapi.SessionChange)                    {}

// startCommand runs a command in the background and pauses it when pauseAt returns true for one of its requests.
func (w *testWorld) startCommand(c operatorCommand, pauseAt func(request string) bool) *commandProcess {
	w.logf("at %v: lockstep %s", c.targetSite, strings.ReplaceAll(strings.Join(c.args, " "), w.tempDir+"/", ""))
	ctx, cancel := context.WithCancel(w.t.Context())
	p := &commandProcess{cancel: cancel, pausedRequestCh: make(chan string, 1), resultCh: make(chan commandResult, 1)}
	p.Network, p.host = c.targetSite.NewClientHost("operator")
	p.onRequest = func(name string) {
		if pauseAt(name) {
			c.targetSite.Net().Pause(p.host)
			p.pausedRequestCh <- name
		}
	}
	for _, s := range w.sites {
		if s.isPartitioned {
			p.unreachableAddrs = append(p.unreachableAddrs, s.Addresses()...)
		}
	}
	var stdout, stderr strings.Builder
	out, root := cli.Output{Stdout: &stdout, Stderr: &stderr}, &cobra.Command{Use: "lockstep"}
	cmdline.ConfigureRootCommand(root, &stdout, &stderr)
	conn := cli.NewConnector(root, &stderr)
	conn.Dial = w.newDialFunc(c.targetSite, p)
	root.AddCommand(admincmd.Commands(conn, out)...)
	root.SetArgs(c.args)
	w.goroutines.Go(func() {
		defer cancel()
		code := cli.ReportError(out, root.ExecuteContext(ctx))
		switch {
		case p.killed.Load():
		case code == cli.ExitOK:
			w.logf("  exit 0")
			w.markReached(strings.Join(c.args[:min(2, len(c.args))], " "))
		default:
			w.logf("  exit %d: %s", code, strings.ReplaceAll(strings.TrimSpace(stderr.String()), "\n", "\n\t\t"))
		}
		p.resultCh <- commandResult{code, stdout.String()}
	})
	return p
}

func (w *testWorld) newDialFunc(target *clusterSite, p *commandProcess) func(context.Context) (*client.Client, error) {
	cfg, deps := clientapi.DefaultConfig(target.Addresses()...), clientapi.Deps{Network: p, Observer: p}
	cfg.BreakerTimeout = 0 // as in the CLI
	if w.configListsAllClusters {
		var all []clientapi.ConfiguredCluster
		for _, s := range w.currentSites() {
			all = append(all, clientapi.ConfiguredCluster{Name: s.Name(), Endpoints: s.Addresses()})
		}
		cfg.Cluster = target.Name()
		deps.LoadClusters = func() []clientapi.ConfiguredCluster { return all }
	}
	return func(ctx context.Context) (*client.Client, error) { return w.connect(ctx, target, cfg, deps) }
}

func (w *testWorld) runUninterrupted(c operatorCommand) commandResult {
	return <-w.startCommand(c, func(string) bool { return false }).resultCh
}

// runAndRecord runs a command that may be interrupted, and may be rerun later.
func (w *testWorld) runAndRecord(c operatorCommand) commandResult {
	w.commandHistory = append(w.commandHistory, c)
	return w.runInterruptible(c, commandActions, machineActions)
}

// runInterruptible runs a command that may be killed or canceled, or stall while other actions take place.
func (w *testWorld) runInterruptible(c operatorCommand, meanwhile ...[]weightedAction) commandResult {
	if w.hasStalledCommand || w.oneChanceIn(3) {
		return w.runUninterrupted(c)
	}
	p := w.startCommand(c, w.randomPausePoint())
	var request string
	select {
	case r := <-p.resultCh:
		return r
	case request = <-p.pausedRequestCh:
	}
	fault := pickRandom(w, "killed", "killed", "canceled", "stalled", "stalled")
	w.logf("  %s at %s", fault, request)
	w.markReached(fault)
	switch fault {
	case "killed":
		p.killed.Store(true)
		c.targetSite.Net().Kill(p.host)
		p.cancel()
		time.Sleep(10 * time.Millisecond) // wait for in-flight requests
		return commandResult{exitCode: cli.ExitSignalBase}
	case "canceled":
		p.cancel()
	case "stalled":
		w.hasStalledCommand = true
		w.probeAllSites()
		for range 1 + w.rand.IntN(2) {
			w.runRandomAction(meanwhile...)
		}
		w.hasStalledCommand = false
		w.logf("the stalled command continues")
	}
	c.targetSite.Net().Resume(p.host)
	return <-p.resultCh
}

// randomPausePoint selects a random request. It usually skips reads, which would otherwise dominate.
func (w *testWorld) randomPausePoint() func(string) bool {
	var remaining atomic.Int64
	if w.oneChanceIn(4) {
		remaining.Store(1 + w.rand.Int64N(60))
		return func(string) bool { return remaining.Add(-1) == 0 }
	}
	remaining.Store(1 + w.rand.Int64N(7))
	return func(name string) bool {
		verb, object, _ := strings.Cut(name, "_")
		return object != "session" && !slices.Contains([]string{"get", "list", "find", "send"}, verb) && remaining.Add(-1) == 0
	}
}
