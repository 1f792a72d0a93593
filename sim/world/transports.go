package world

import (
	"io"
	"time"

	"lockstep/chaos/plan"
	"lockstep/sim/clock"
	"lockstep/sim/monitors"
	"lockstep/transport"
	"lockstep/transport/authn"
	"lockstep/transport/certs"
	"lockstep/transport/quic"
	"lockstep/transport/quictcp"
	"lockstep/transport/simnet"
	"lockstep/transport/simnet/datagrams"
	"lockstep/transport/tcp"
)

// validFor is the certificate lifetime, which is longer than any run.
const validFor = 10 * 365 * 24 * time.Hour

// host is a machine's connection to the network.
type host struct {
	world  *World
	clocks *clock.Host
	tcp    *simnet.Host
	udp    *datagrams.Host
	// address is the node's listen address.
	address string

	// Guarded by world.mu. credentials is used for new processes and is nil with plan.Plain. present is
	// the current process's network.
	credentials *certs.Credentials
	present     io.Closer
	// monitor checks the current process's network.
	monitor *monitors.Transport
	// paused is set while the process is paused. resumed is the last resume time on its clock.
	paused  bool
	resumed time.Time
	// disturbed is the true time at which a process was last started, paused or resumed.
	disturbed time.Duration
}

// setIdentity sets the identity of future processes on the machine. Certificates are checked against true time, because runs do not
// test the effect of wrong wall clocks on certificates.
func (h *host) setIdentity(who simnet.Identity) error {
	ca := h.world.net.ca
	if ca == nil {
		h.tcp.Become(who)
		return nil
	}
	root, err := ca.Pair()
	if err != nil {
		return err
	}
	own, err := issue(ca, who)
	if err != nil {
		return err
	}
	h.credentials, err = certs.Load(root.Cert, own, trueWall)
	if err != nil {
		return err
	}
	h.udp.SetResetKey(h.credentials.ResetKey())
	return nil
}

// enter sets up networking for a new process. The caller holds world.mu.
func (h *host) enter() transport.Network {
	h.monitor = h.world.transports.Transport(h.environment())
	h.setPaused(false)
	checked := h.monitor.Network(h.transport())
	return &faultyNetwork{Network: checked, net: &h.world.net, host: h.tcp.Name(), world: h.world, process: h.world.serials.Add(1)}
}

func (h *host) transport() transport.Network {
	s, own := h.world.plan.Settings, h.credentials
	if s.Transport == plan.Plain {
		return h.overTCP(simnet.Trusting())
	}
	security := authn.New(authn.Deps{Credentials: func() *certs.Credentials { return own }, Logger: h.world.deps.Logger})
	if s.Transport == plan.TCP {
		return h.overTCP(tcp.TLS(security))
	}
	net, err := quictcp.New(
		quictcp.Config{Dial: transport.Name(s.Transport.String()), QUIC: quicConfig(s), TCP: tcpConfig(s)},
		quictcp.Deps{Auth: security, UDP: h.udp.Sockets, TCP: h.tcp.Sockets()},
	)
	if err != nil {
		panic("world: invalid transport settings: " + err.Error()) // unreachable for valid plan settings
	}
	h.present = net
	return clock.WithDeadlinesOnClock(net, h.clocks.UnpausableClock()) // quic-go runs on true time
}

func (h *host) overTCP(security tcp.Security) transport.Network {
	net := h.tcp.Transport(h.monitor.Security(security))
	h.present = net
	return net
}

// leave shuts down the current process's transport.
func (h *host) leave() {
	if h.present != nil {
		go h.present.Close() //nolint:errcheck // the process is gone, and its sockets with it
	}
	h.present, h.monitor = nil, nil
}

func issue(a *certs.CA, who simnet.Identity) (certs.Pair, error) {
	if who.Node != "" {
		return a.IssueNode(who.Node, nil, validity())
	}
	return a.IssueClient(who.Principal, validity())
}

func validity() certs.Validity {
	return certs.Validity{Now: trueWall().Add(-time.Hour), For: validFor}
}

// fakeIssueTime returns the issue time of client identities without TLS. It is later than the revocations in a run.
func fakeIssueTime() time.Time { return time.Date(1999, time.January, 1, 0, 0, 0, 0, time.UTC) }

// trueWall returns the accurate wall-clock time.
func trueWall() time.Time {
	return time.Now() //nolint:forbidigo // runs in virtual time
}

// socketBuffer returns a buffer size that causes frequent short writes in runs with small windows or
// queues. It still allows 250 kB/s on a healthy link.
func socketBuffer(s plan.Settings) int {
	const smallWindow, minBuffer = 16 << 10, 64
	if s.StreamWindow > smallWindow && s.Bounds.Or("tcp.record", 0) == 0 {
		return 4 * s.StreamWindow
	}
	return minBuffer + int((s.Latency+s.Jitter).Microseconds()/4)
}

func tcpConfig(s plan.Settings) tcp.Config {
	cfg := tcp.DefaultConfig()
	cfg.IdleTimeout, cfg.HandshakeTimeout = s.IdleTimeout, s.HandshakeTimeout
	cfg.KeepAlive = min(cfg.KeepAlive, s.IdleTimeout/2)
	cfg.StreamWindow, cfg.MaxStreamWindow = s.StreamWindow, max(cfg.MaxStreamWindow, s.StreamWindow)
	cfg.MaxStreams, cfg.Backlog = s.MaxStreams, s.Bounds.Or("tcp.Backlog", backlog)
	return cfg
}

func quicConfig(s plan.Settings) quic.Config {
	cfg := quic.DefaultConfig()
	cfg.IdleTimeout, cfg.HandshakeTimeout = s.IdleTimeout, s.HandshakeTimeout
	cfg.KeepAlive = min(cfg.KeepAlive, s.IdleTimeout/3)
	cfg.StreamWindow, cfg.MaxStreamWindow = s.StreamWindow, max(cfg.MaxStreamWindow, s.StreamWindow)
	cfg.MaxStreams, cfg.Backlog = s.MaxStreams, s.Bounds.Or("tcp.Backlog", backlog)
	cfg.DialFrom = ":0"
	return cfg
}
