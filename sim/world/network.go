package world

import (
	"io"
	"log/slog"

	"github.com/jonboulle/clockwork"

	"lockstep/chaos/fault"
	"lockstep/chaos/plan"
	"lockstep/chaos/random"
	"lockstep/sim/clock"
	"lockstep/transport"
	"lockstep/transport/simnet"
)

// network is the world's network, at either depth.
type network struct {
	faults simnet.Faults
	hosts  map[string]*host
	// add connects a machine.
	add func(name string, who simnet.Identity, clocks *clock.Process) (*host, error)
}

// host is a machine's connection to the network.
type host struct {
	// address is the one on which the machine's node listens.
	address string
	// network returns the network for a new process on the machine.
	network func() transport.Network
	// become sets the identity of future processes on the machine.
	become func(who simnet.Identity) error
	// present is the network of the current process; guarded by world.mu.
	present transport.Network
}

// enter creates the network of a new process. The caller holds world.mu.
func (h *host) enter() transport.Network {
	h.present = h.network()
	return h.present
}

// leave stops the parts of a network that run inside its process.
func (h *host) leave() {
	if closer, ok := h.present.(io.Closer); ok {
		go closer.Close() //nolint:errcheck // the process is gone, and its sockets with it
	}
	h.present = nil
}

func newNetwork(p plan.Plan, logger *slog.Logger) (network, error) {
	if p.Settings.Network == plan.Datagrams {
		return newDatagrams(p, logger)
	}
	net := simnet.NewWith(simnet.Deps{
		Mono: clockwork.NewRealClock(), Rand: random.New(p.Seed, random.ForNetwork, 0),
	}, networkConfig(p.Settings))
	add := func(name string, who simnet.Identity, clocks *clock.Process) (*host, error) {
		h := net.Host(name, who)
		h.UseClock(clocks.Ungated())
		become := func(who simnet.Identity) error {
			h.Become(who)
			return nil
		}
		return &host{address: name + port, network: func() transport.Network { return h }, become: become}, nil
	}
	return network{faults: net, hosts: map[string]*host{}, add: add}, nil
}

// join adds a machine to the network, with the link quality of the settings.
func (w *World) join(name string, who simnet.Identity, clocks *clock.Process) error {
	h, err := w.net.add(name, who, clocks)
	if err != nil {
		return err
	}
	others := w.hosts()
	w.net.hosts[name] = h
	q := quality(w.plan.Settings, fault.LinkQuality{})
	for _, other := range others {
		if other != name {
			w.net.faults.SetLink(name, other, q)
			w.net.faults.SetLink(other, name, q)
		}
	}
	return nil
}

// Cut implements fault.Network.
func (w *World) Cut(from, to string) error { return w.setCut(way{from, to}, true, w.net.faults.Cut) }

// Join implements fault.Network.
func (w *World) Join(from, to string) error { return w.setCut(way{from, to}, false, w.net.faults.Join) }

// way is one direction of a link.
type way struct{ from, to string }

func (w *World) setCut(one way, cut bool, apply func(from, to string)) error {
	if err := w.know(one.from, one.to); err != nil {
		return err
	}
	apply(one.from, one.to)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cuts[one] = cut
	return nil
}

// apart reports whether two machines cannot communicate.
func (w *World) apart(a, b string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.cuts[way{a, b}] || w.cuts[way{b, a}]
}

// SetLink implements fault.Network. It degrades one direction of a link relative to the settings.
func (w *World) SetLink(from, to string, worse fault.LinkQuality) error {
	if err := w.know(from, to); err != nil {
		return err
	}
	w.net.faults.SetLink(from, to, quality(w.plan.Settings, worse))
	return nil
}

// ResetConnections implements fault.Network.
func (w *World) ResetConnections(a, b string) error {
	if err := w.know(a, b); err != nil {
		return err
	}
	w.net.faults.ResetConnections(a, b)
	return nil
}

func (w *World) know(names ...string) error {
	for _, name := range names {
		if _, err := w.machine(name); err != nil {
			return err
		}
	}
	return nil
}
