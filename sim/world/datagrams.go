package world

import (
	"io"
	"log/slog"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/chaos/plan"
	"lockstep/chaos/random"
	"lockstep/sim/clock"
	"lockstep/transport"
	"lockstep/transport/certs"
	"lockstep/transport/quic"
	"lockstep/transport/secure"
	"lockstep/transport/simnet"
	"lockstep/transport/simnet/datagrams"
)

const (
	// portNumber is the counterpart of port for IP addresses.
	portNumber = 1
	// validFor is the validity of certificates, which is longer than any run.
	validFor = 10 * 365 * 24 * time.Hour
)

// newDatagrams returns a datagram network that carries the production transport, with certificates
// from its own authority. Certificates are checked against true time, because runs do not test the
// effect of wrong wall clocks on certificates.
func newDatagrams(p plan.Plan, logger *slog.Logger) (network, error) {
	s := p.Settings
	cfg := datagrams.DefaultConfig()
	cfg.Latency, cfg.MTU = s.Latency, max(s.MTU, datagrams.LeastMTU)
	net := datagrams.New(simnet.Deps{
		Mono: clockwork.NewRealClock(), Rand: random.New(p.Seed, random.ForNetwork, 0),
	}, cfg)
	authority, err := certs.NewAuthority(clusterName, validity())
	if err != nil {
		return network{}, err
	}
	pair, err := authority.Pair()
	if err != nil {
		return network{}, err
	}
	add := func(name string, who simnet.Identity, clocks *clock.Process) (*host, error) {
		h := net.Host(name)
		var credentials *certs.Credentials
		become := func(who simnet.Identity) error {
			own, err := issue(authority, who)
			if err != nil {
				return err
			}
			if credentials, err = certs.Load(pair.Cert, own, trueWall); err != nil {
				return err
			}
			h.SetResetKey(credentials.ResetKey())
			return nil
		}
		return &host{
			address: h.Address(portNumber),
			network: func() transport.Network { return onClocksOf(clocks, overDatagrams(s, h, credentials, logger)) },
			become:  become,
		}, become(who)
	}
	return network{faults: net, hosts: map[string]*host{}, add: add}, nil
}

func issue(a *certs.Authority, who simnet.Identity) (certs.Pair, error) {
	if who.Node != "" {
		return a.IssueNode(who.Node, nil, validity())
	}
	return a.IssueClient(who.Principal, validity())
}

func validity() certs.Validity {
	return certs.Validity{Now: trueWall().Add(-time.Hour), For: validFor}
}

// trueWall returns the accurate wall-clock time.
func trueWall() time.Time {
	return time.Now() //nolint:forbidigo // the guest's time is the world's
}

// onClocksOf converts deadlines from a process's own clock. The transport itself runs on true time.
func onClocksOf(clocks *clock.Process, net *quic.Network) transport.Network {
	return struct {
		transport.Network
		io.Closer
	}{clock.OnClock(net, clocks.Ungated()), net}
}

// overDatagrams returns the production network of one process.
func overDatagrams(s plan.Settings, h *datagrams.Host, own *certs.Credentials, logger *slog.Logger) *quic.Network {
	cfg := quic.DefaultConfig()
	cfg.IdleTimeout, cfg.HandshakeTimeout = s.IdleTimeout, s.HandshakeTimeout
	cfg.KeepAlive = min(cfg.KeepAlive, s.IdleTimeout/3)
	cfg.StreamWindow = s.StreamWindow
	cfg.MaxStreamWindow = max(cfg.MaxStreamWindow, s.StreamWindow)
	cfg.MaxStreams = s.MaxStreams
	cfg.Backlog = backlog
	cfg.DialFrom = ":0"
	n, err := quic.New(cfg, quic.Deps{
		Sockets: h.Sockets, Gate: secure.New(secure.Deps{Credentials: func() *certs.Credentials { return own }, Logger: logger}),
	})
	if err != nil {
		panic("world: the settings make no transport: " + err.Error()) // the bounds of the settings prevent this
	}
	return n
}
