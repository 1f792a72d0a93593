package world

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"runtime"

	"lockstep/chaos/fault"
	"lockstep/chaos/random"
	"lockstep/chaos/trafficlog"
	"lockstep/chaos/workload"
	"lockstep/client"
	"lockstep/linearizability/history"
	"lockstep/sim/leakcheck"
	"lockstep/sim/monitors/serving"
	"lockstep/sim/sandbox"
	"lockstep/transport"
	"lockstep/transport/simnet"
)

// process is a simulated client machine.
type process struct {
	machine
	number uint64
	// principal is the name in the client's certificate.
	principal string

	// Guarded by world.mu.
	cancel context.CancelCauseFunc
	orders chan fault.Order
	// undelivered holds the fault injection commands that arrived while the process was paused.
	undelivered []fault.Order
	done        bool
}

// maxOrders is the maximum number of fault injection commands queued for a client process.
const maxOrders = 64

// errStopped is the cancellation cause of a client process that was stopped.
var errStopped = errors.New("world: process stopped on request")

func (w *World) newClient(name, principal string, number uint64) (*process, error) {
	c := &process{machine: w.newMachine(name), number: number, principal: principal}
	return c, w.join(name, simnet.Identity{Principal: principal, Issued: fakeIssueTime()}, c.clocks)
}

// StartClient implements fault.Clients.
func (w *World) StartClient(name string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	c, err := w.client(name)
	if err != nil || c.gate != nil {
		return err
	}
	c.incarnation++
	g := sandbox.New()
	ctx, cancel := context.WithCancelCause(context.Background())
	c.gate = g
	c.cancel = cancel
	c.done = false
	c.orders, c.undelivered = make(chan fault.Order, maxOrders), nil
	w.deps.Record.Record(history.Process{Name: name, Transition: history.ProcessStarted, Principal: c.principal})
	for _, cluster := range w.clusters {
		cluster.deps.Monitors.Serving(func(m *serving.Monitor) { m.ClientStarted(name, c.clocks.Clocks(sandbox.New())) })
	}
	cfg := workload.Config{Plan: w.plan, Client: name, Incarnation: int(c.incarnation)}
	go c.run(ctx, g, w.net.hosts[name].enter(), cfg, c.orders)
	return nil
}

// run executes one client process.
func (c *process) run(ctx context.Context, g *sandbox.Sandbox, host transport.Network, cfg workload.Config, orders <-chan fault.Order) {
	w := c.world
	leakcheck.Label(c.label(uint64(cfg.Incarnation)))
	network := g.Network(host, w.delays.here)
	err := workload.Run(ctx, cfg, workload.Deps{
		Open: func(ctx context.Context, only string) (*client.Client, error) {
			return c.open(ctx, g, network, uint64(cfg.Incarnation), only)
		},
		Network:     network,
		Serves:      c.world.serves,
		Tours:       c.tours,
		Rushes:      c.rushes,
		Principal:   c.principal,
		Now:         w.Now,
		Address:     w.address,
		Redis:       func(ctx context.Context, node string) (net.Conn, error) { return c.dial(ctx, g, node, redisPort) },
		HTTP:        func(ctx context.Context, node, _ string) (net.Conn, error) { return c.dial(ctx, g, node, httpPort) },
		Clocks:      c.clocks.Clocks(g),
		Rand:        random.New(w.plan.Seed, random.ForClients, c.number<<16+2*uint64(cfg.Incarnation)),
		Record:      clientEvents{w.record, c},
		NextOp:      func() uint64 { return w.ops.Add(1) },
		Board:       &w.board,
		Act:         w.resources.Act(w.record.Record),
		Orders:      orders,
		Healed:      w.healed,
		Idle:        func(open *client.Client) { c.idle(ctx, g, open) },
		IdleSession: func(s *client.Session) { c.idleSession(ctx, g, s) },
		Crash: func() {
			if w.Crash(c.name, fault.UnsyncedKept) == nil {
				runtime.Goexit()
			}
		},
	})
	c.linger(ctx, g, w.endClients)
	g.Pass()
	w.mu.Lock()
	defer w.mu.Unlock()
	if c.gate != g {
		return
	}
	c.done = err == nil
	reason := ""
	if err != nil {
		reason = err.Error()
	}
	w.recordProcess(c.name, history.ProcessStopped, reason)
	c.end()
}

// open creates a client. If only is set, the client connects to that node exclusively.
func (c *process) open(
	ctx context.Context, g *sandbox.Sandbox, net transport.Network, incarnation uint64, only string,
) (*client.Client, error) {
	w := c.world
	cfg := w.clientConfig(c.name)
	if n, err := w.node(only); err == nil {
		cfg.Endpoints, cfg.OnlyEndpoints = []string{w.address(only)}, true
		incarnation += (n.number + 1) << 10 // give each client distinct request IDs and random streams
	}
	return client.New(ctx, cfg, client.Deps{
		Network:  net,
		Clocks:   c.clocks.Clocks(g),
		Rand:     random.New(w.plan.Seed, random.ForClients, c.number<<16+2*incarnation+1),
		Logger:   slog.New(g.Handler(w.deps.Logger.Handler())).With("client", c.name),
		Observer: trafficlog.New(c.name, incarnation, clientEvents{w.deps.Record, c}, w.Now),
	})
}

// end closes the sandbox and stops the process's goroutines. The caller holds world.mu.
func (c *process) end() {
	c.kill()
	cancel := c.cancel
	c.cancel, c.orders, c.undelivered = nil, nil, nil
	go cancel(errStopped)
}

// stop begins a clean shutdown. The caller holds world.mu.
func (c *process) stop() {
	if c.gate != nil {
		go c.cancel(errStopped)
	}
}

// Tell implements fault.Clients. It drops the order if the queue is full.
func (w *World) Tell(name string, o fault.Order) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	c, err := w.client(name)
	if err != nil || c.gate == nil {
		return err
	}
	c.undelivered = append(c.undelivered, o)
	if !c.gate.Paused() {
		c.deliver()
	}
	return nil
}

// deliver sends the undelivered orders to the process. The caller holds world.mu.
func (c *process) deliver() {
	for _, o := range c.undelivered {
		select {
		case c.orders <- o:
		default:
		}
	}
	c.undelivered = nil
}
