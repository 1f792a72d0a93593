package world

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"runtime"
	"strconv"
	"sync/atomic"

	"lockstep/chaos/fault"
	"lockstep/chaos/random"
	"lockstep/chaos/trafficlog"
	"lockstep/chaos/workload"
	"lockstep/client"
	"lockstep/internal/clientapi"
	"lockstep/internal/clientext"
	"lockstep/linearizability/history"
	"lockstep/sim/leakcheck"
	"lockstep/sim/monitors/serving"
	"lockstep/sim/sandbox"
	"lockstep/transport"
	"lockstep/transport/simnet"
)

type clientMachine struct {
	machine
	index uint64
	// principal is the name in the client's certificate.
	principal string
	// burstCount is the number of gateway bursts that the client has started.
	burstCount atomic.Int64

	// Guarded by world.mu.
	cancel         context.CancelCauseFunc
	faultCommandCh chan fault.ClientCommand
	// pendingFaultCommands holds the fault injection commands that arrived while the process was paused.
	pendingFaultCommands []fault.ClientCommand
	workloadDone         bool
	// certSerial identifies the certificate for the Go client and HTTP. Redis requests use a separate
	// credential, which is never revoked. certCount is the number of certificates issued so far.
	certSerial string
	certCount  uint64
}

const maxQueuedFaultCommands = 64

// errStopped is the cancellation cause of a client process that was stopped.
var errStopped = errors.New("world: process stopped on request")

func (w *World) newClient(name, principal string, number uint64) (*clientMachine, error) {
	c := &clientMachine{machine: w.newMachine(name), index: number, principal: principal}
	return c, c.issueCertificate(func(identity simnet.Identity) error { return w.attachToNetwork(name, identity, c.clocks) })
}

// issueCertificate passes an identity with a new serial number to install.
func (c *clientMachine) issueCertificate(install func(simnet.Identity) error) error {
	c.certCount++
	c.certSerial = strconv.FormatUint((c.index+1)<<16+c.certCount, 16)
	identity := simnet.Identity{Principal: c.principal, CertSerial: c.certSerial, IssuedAt: fakeCertIssueTime()}
	if err := install(identity); err != nil {
		return err
	}
	if h := c.world.net.hostsByName[c.name]; h.credentials != nil {
		c.certSerial = h.credentials.Serial // with TLS, the CA chooses it
		identity.CertSerial = c.certSerial
		h.tcp.SetIdentity(identity) // for httpConn
	}
	return nil
}

func (w *World) countClientCertificates() (n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.clients {
		n += int(c.certCount)
	}
	return n
}

// ReplaceCertificate implements fault.ACLControl.
func (w *World) ReplaceCertificate(name string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	c, err := w.findClient(name)
	if err != nil {
		return err
	}
	w.deps.Recorder.Record(history.Impairment{Name: name, Type: impairmentRevoked, Ended: true})
	return c.issueCertificate(w.net.hostsByName[name].setIdentity)
}

// StartClient implements fault.ClientControl.
func (w *World) StartClient(name string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	c, err := w.findClient(name)
	if err != nil || c.sandbox != nil {
		return err
	}
	c.incarnation++
	sb := sandbox.New()
	ctx, cancel := context.WithCancelCause(context.Background())
	c.sandbox = sb
	c.cancel = cancel
	c.workloadDone = false
	c.faultCommandCh, c.pendingFaultCommands = make(chan fault.ClientCommand, maxQueuedFaultCommands), nil
	w.deps.Recorder.Record(history.Process{Name: name, Transition: history.ProcessStarted, Principal: c.principal, CertSerial: c.certSerial})
	for _, cluster := range w.clusters {
		cluster.deps.Monitors.WithServingMonitor(func(m *serving.Monitor) { m.RegisterClient(name, c.clocks.Clocks(sandbox.New())) })
	}
	cfg := workload.Config{Plan: w.plan, ClientName: name, Incarnation: int(c.incarnation)}
	native := sb.WrapNetwork(w.net.hostsByName[name].openProcessNetwork(), w.ioDelays.maybeSleep)
	goClientNetwork := native
	if c.usesWebSockets() {
		goClientNetwork = sb.WrapNetwork(c.openWebSocketNetwork(), w.ioDelays.maybeSleep)
	}
	go c.runProcess(ctx, sb, native, goClientNetwork, cfg, c.faultCommandCh)
	return nil
}

func (c *clientMachine) runProcess(
	ctx context.Context, sb *sandbox.Sandbox, native, goClientNetwork transport.Network, cfg workload.Config,
	commandCh <-chan fault.ClientCommand,
) {
	w := c.world
	leakcheck.LabelGoroutine(c.goroutineLabel(uint64(cfg.Incarnation)))
	err := workload.Run(ctx, cfg, workload.Deps{
		OpenClient: func(ctx context.Context, onlyNode string) (*client.Client, error) {
			return c.openClient(ctx, sb, goClientNetwork, uint64(cfg.Incarnation), onlyNode)
		},
		Network:           native,
		IsNodeServing:     c.world.isServingAfterHeal,
		RunsFinalAPICheck: c.shouldVerifyAllAPIs,
		AllowBurst:        c.reportRequestBurst,
		Principal:         c.principal,
		Now:               w.Now,
		NodeAddress:       w.nodeAddress,
		DialRedis: func(ctx context.Context, node string) (net.Conn, error) {
			return c.dialGateway(ctx, sb, node, redisPort)
		},
		DialHTTP: func(ctx context.Context, node, _ string) (net.Conn, error) {
			return c.dialGateway(ctx, sb, node, httpPort)
		},
		Clocks:        c.clocks.Clocks(sb),
		Rand:          random.New(w.plan.Seed, random.StreamClients, c.index<<16+2*uint64(cfg.Incarnation)),
		Recorder:      clientActivityReporter{processRecorder{w.recorder, sb}, c},
		NextOpID:      func() uint64 { return w.lastOpID.Add(1) },
		Credentials:   &w.workloadCredentials,
		WriteResource: w.guardedResources.NewWriteFunc(w.recorder.Record),
		Commands:      commandCh,
		HealedCh:      w.faultsHealedCh,
		OnClientIdle:  func(open *client.Client) { c.keepClientOpen(ctx, sb, open) },
		OnSessionIdle: func(s *client.Session) { c.checkSessionLeaks(ctx, sb, s) },
		CrashProcess: func() {
			if w.Crash(c.name, fault.UnsyncedWritesKept) == nil {
				runtime.Goexit()
			}
		},
	})
	c.waitForLeakCheck(ctx, sb, w.exitClientsCh)
	sb.WaitIfPaused()
	w.mu.Lock()
	defer w.mu.Unlock()
	if c.sandbox != sb {
		return
	}
	c.workloadDone = err == nil
	reason := ""
	if err != nil {
		reason = err.Error()
	}
	w.recordProcessEvent(c.name, history.ProcessStopped, reason)
	c.terminateProcess()
}

// processRecorder drops the events of a crashed process. Its goroutines keep running until their next call
// into the sandbox, so their events could otherwise be attributed to a process that has replaced it.
type processRecorder struct {
	next    history.Recorder
	sandbox *sandbox.Sandbox
}

// Record implements history.Recorder.
func (r processRecorder) Record(e history.Event) {
	if !r.sandbox.IsClosed() {
		r.next.Record(e)
	}
}

// openClient creates a client. If onlyNode is set, the client connects to that node exclusively.
func (c *clientMachine) openClient(
	ctx context.Context, sb *sandbox.Sandbox, net transport.Network, incarnation uint64, onlyNode string,
) (*client.Client, error) {
	w := c.world
	cfg := w.clientConfig(c.name)
	if n, err := w.findNode(onlyNode); err == nil {
		cfg.Endpoints, cfg.OnlyEndpoints = []string{w.nodeAddress(onlyNode)}, true
		incarnation += (n.index + 1) << 10 // give each client distinct request IDs and random streams
	}
	return clientext.New(ctx, cfg, clientapi.Deps{
		Network:  net,
		Clocks:   c.clocks.Clocks(sb),
		Rand:     random.New(w.plan.Seed, random.StreamClients, c.index<<16+2*incarnation+1),
		Logger:   slog.New(sb.WrapLogHandler(w.deps.Logger.Handler())).With("client", c.name),
		Observer: trafficlog.New(c.name, incarnation, clientActivityReporter{w.deps.Recorder, c}, w.Now),

		LoadClusters: w.newClusterListLoader(c.name),
	})
}

// newClusterListLoader returns a client's Deps.LoadClusters. A client whose cluster was wiped before it had a routing
// table cannot verify the new cluster, so the operator adds the other clusters to its configuration after healing.
// This applies to every client in a plan with a wipe. In other plans, clients must find the clusters by themselves.
func (w *World) newClusterListLoader(clientName string) func() []clientapi.ConfiguredCluster {
	if !w.plan.WipesCluster() {
		return nil
	}
	var others []clientapi.ConfiguredCluster
	for _, cluster := range w.clusters {
		if cluster != w {
			others = append(others, clientapi.ConfiguredCluster{Name: cluster.clusterName, Endpoints: cluster.clientConfig(clientName).Endpoints})
		}
	}
	return func() []clientapi.ConfiguredCluster {
		select {
		case <-w.faultsHealedCh:
			return others
		default:
			return nil
		}
	}
}

// terminateProcess closes the sandbox and stops the process's goroutines. The caller holds world.mu.
func (c *clientMachine) terminateProcess() {
	c.kill()
	cancel := c.cancel
	c.cancel, c.faultCommandCh, c.pendingFaultCommands = nil, nil, nil
	go cancel(errStopped)
}

// beginShutdown begins a clean shutdown. The caller holds world.mu.
func (c *clientMachine) beginShutdown() {
	if c.sandbox != nil {
		go c.cancel(errStopped)
	}
}

// SendCommand implements fault.ClientControl. It drops the order if the queue is full.
func (w *World) SendCommand(name string, o fault.ClientCommand) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	c, err := w.findClient(name)
	if err != nil || c.sandbox == nil {
		return err
	}
	c.pendingFaultCommands = append(c.pendingFaultCommands, o)
	if !c.sandbox.IsPaused() {
		c.deliverFaultCommands()
	}
	return nil
}

// deliverFaultCommands sends the pending commands to the process. The caller holds world.mu.
func (c *clientMachine) deliverFaultCommands() {
	for _, o := range c.pendingFaultCommands {
		select {
		case c.faultCommandCh <- o:
		default:
		}
	}
	c.pendingFaultCommands = nil
}
