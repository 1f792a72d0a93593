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

// command is a command line, and the site that it connects to.
type command struct {
	at   *site
	args []string
}

func newCommand(at *site, format string, args ...any) command {
	return command{at, strings.Fields(fmt.Sprintf(format, args...))}
}

type result struct {
	code   int
	stdout string
}

func (r result) ok() bool { return r.code == cli.ExitOK }

// process is a command running on a dedicated host. It acts as the host's network so that it can
// observe requests.
type process struct {
	transport.Network
	host        string
	unreachable []string
	killed      atomic.Bool
	cancel      context.CancelFunc
	onRequest   func(name string)
	// paused receives the name of the request at which the host was paused.
	paused chan string
	done   chan result
}

func (p *process) Dial(ctx context.Context, address string) (transport.Conn, error) {
	if p.killed.Load() || slices.Contains(p.unreachable, address) {
		return nil, transport.ErrUnreachable
	}
	return p.Network.Dial(ctx, address)
}

func (p *process) OnRequest(s clientapi.RequestAttempt)                     { p.onRequest(string(s.Frame.BodyName())) }
func (p *process) ForCluster(string) clientapi.Observer                     { return p }
func (*process) Now() time.Duration                                         { return 0 }
func (*process) OnResponse(clientapi.RequestAttempt, *lockstepv1.NodeFrame) {}
func (*process) OnKeepAliveAck(clientapi.KeepAliveAck)                      {}
func (*process) OnSessionChange(clientapi.SessionChange)                    {}

// start runs a command in the background and pauses it when pauseAt returns true for one of its requests.
func (w *world) start(c command, pauseAt func(request string) bool) *process {
	w.logf("at %v: lockstep %s", c.at, strings.ReplaceAll(strings.Join(c.args, " "), w.dir+"/", ""))
	ctx, cancel := context.WithCancel(w.t.Context())
	p := &process{cancel: cancel, paused: make(chan string, 1), done: make(chan result, 1)}
	p.Network, p.host = c.at.NewClientHost("operator")
	p.onRequest = func(name string) {
		if pauseAt(name) {
			c.at.Net().Pause(p.host)
			p.paused <- name
		}
	}
	for _, s := range w.sites {
		if s.partitioned {
			p.unreachable = append(p.unreachable, s.Addresses()...)
		}
	}
	var stdout, stderr strings.Builder
	out, root := cli.Output{Stdout: &stdout, Stderr: &stderr}, &cobra.Command{Use: "lockstep"}
	cmdline.ConfigureRoot(root, &stdout, &stderr)
	conn := cli.NewConnector(root, &stderr)
	conn.Dial = w.dialer(c.at, p)
	root.AddCommand(admincmd.Commands(conn, out)...)
	root.SetArgs(c.args)
	w.background.Go(func() {
		defer cancel()
		code := cli.Report(out, root.ExecuteContext(ctx))
		switch {
		case p.killed.Load():
		case code == cli.ExitOK:
			w.logf("  exit 0")
			w.reach(strings.Join(c.args[:min(2, len(c.args))], " "))
		default:
			w.logf("  exit %d: %s", code, strings.ReplaceAll(strings.TrimSpace(stderr.String()), "\n", "\n\t\t"))
		}
		p.done <- result{code, stdout.String()}
	})
	return p
}

func (w *world) dialer(at *site, p *process) func(context.Context) (*client.Client, error) {
	cfg, deps := client.DefaultConfig(at.Addresses()...), client.Deps{Network: p, Observer: p}
	cfg.BreakerTimeout = 0 // as in the CLI
	if w.configured {
		var all []client.ConfiguredCluster
		for _, s := range w.currentSites() {
			all = append(all, client.ConfiguredCluster{Name: s.Name(), Endpoints: s.Addresses()})
		}
		cfg.Cluster = at.Name()
		deps.Clusters = func() []client.ConfiguredCluster { return all }
	}
	return func(ctx context.Context) (*client.Client, error) { return w.connect(ctx, at, cfg, deps) }
}

// execute runs a command without interrupting it.
func (w *world) execute(c command) result {
	return <-w.start(c, func(string) bool { return false }).done
}

// try runs a command that may be interrupted, and may be rerun later.
func (w *world) try(c command) result {
	w.history = append(w.history, c)
	return w.interrupt(c, commands, events)
}

// interrupt runs a command that may be killed or canceled, or stall while other actions take place.
func (w *world) interrupt(c command, meanwhile ...[]action) result {
	if w.stalled || w.oneIn(3) {
		return w.execute(c)
	}
	p := w.start(c, w.anyRequest())
	var request string
	select {
	case r := <-p.done:
		return r
	case request = <-p.paused:
	}
	fault := pick(w, "killed", "killed", "canceled", "stalled", "stalled")
	w.logf("  %s at %s", fault, request)
	w.reach(fault)
	switch fault {
	case "killed":
		p.killed.Store(true)
		c.at.Net().Kill(p.host)
		p.cancel()
		time.Sleep(10 * time.Millisecond) // wait for in-flight requests
		return result{code: cli.ExitSignal}
	case "canceled":
		p.cancel()
	case "stalled":
		w.stalled = true
		w.probe()
		for range 1 + w.rand.IntN(2) {
			w.step(meanwhile...)
		}
		w.stalled = false
		w.logf("the stalled command continues")
	}
	c.at.Net().Resume(p.host)
	return <-p.done
}

// anyRequest selects a random request. It usually skips reads, which would otherwise dominate.
func (w *world) anyRequest() func(string) bool {
	var left atomic.Int64
	if w.oneIn(4) {
		left.Store(1 + w.rand.Int64N(60))
		return func(string) bool { return left.Add(-1) == 0 }
	}
	left.Store(1 + w.rand.Int64N(7))
	return func(name string) bool {
		verb, object, _ := strings.Cut(name, "_")
		return object != "session" && !slices.Contains([]string{"get", "list", "find", "send"}, verb) && left.Add(-1) == 0
	}
}
