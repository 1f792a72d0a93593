package world

import (
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/chaos/fault"
	"lockstep/chaos/plan"
	"lockstep/chaos/random"
	"lockstep/linearizability/history"
	"lockstep/sim/clock"
	"lockstep/transport/certs"
	"lockstep/transport/simnet"
	"lockstep/transport/simnet/datagrams"
)

// The streams of random.ForNetwork.
const streamUDP, streamTCP, streamConnFaults = 0, 1, 2

// network carries TCP and UDP traffic between machines, and applies faults to both. The maps are
// read-only once all machines have joined.
type network struct {
	tcp *simnet.Net
	udp *datagrams.Net
	// ca is nil when the transport is plan.Plain.
	ca    *certs.CA
	hosts map[string]*host
	// names maps host addresses to machine names.
	names map[string]string

	// mu guards chance, disturbed, and the values to which worse points.
	mu     sync.Mutex
	chance *rand.Rand
	worse  map[direction]*fault.LinkQuality
	// disturbed holds the true time at which a fault last started or healed on each link.
	disturbed map[direction]time.Duration
}

func (n *network) build(p plan.Plan) (err error) {
	s := p.Settings
	deps := func(number uint64) simnet.Deps {
		return simnet.Deps{Mono: clockwork.NewRealClock(), Rand: random.New(p.Seed, random.ForNetwork, number)}
	}
	udp := datagrams.DefaultConfig()
	udp.Latency, udp.MTU = s.Latency, max(s.MTU, datagrams.MinMTU)
	n.udp = datagrams.New(deps(streamUDP), udp)
	n.tcp = simnet.NewWith(deps(streamTCP), simnet.Config{Latency: s.Latency, SocketBuffer: socketBuffer(s), TCP: tcpConfig(s)})
	n.chance = random.New(p.Seed, random.ForNetwork, streamConnFaults)
	n.hosts = map[string]*host{}
	n.names = map[string]string{}
	n.worse = map[direction]*fault.LinkQuality{}
	n.disturbed = map[direction]time.Duration{}
	if s.Transport != plan.Plain {
		n.ca, err = certs.NewCA(clusterName, validity())
	}
	return err
}

// join adds a machine to the network with the configured link quality.
func (w *World) join(name string, who simnet.Identity, clocks *clock.Host) error {
	h := &host{world: w, clocks: clocks, udp: w.net.udp.Host(name)}
	at := name
	if w.plan.Settings.Transport != plan.Plain {
		at, _, _ = strings.Cut(h.udp.Address(0), ":")
	}
	h.address, h.tcp = at+port, w.net.tcp.Add(simnet.Machine{Name: name, Address: at, Clock: clocks.UnpausableClock()})
	w.net.hosts[name], w.net.names[at] = h, name
	for _, other := range append(w.hosts(), name) {
		for _, one := range []direction{{name, other}, {other, name}} {
			w.net.worse[one] = new(fault.LinkQuality)
			w.setLink(one, fault.LinkQuality{})
		}
	}
	return h.setIdentity(who)
}

// Cut implements fault.Network.
func (w *World) Cut(from, to string) error {
	return w.setCut(direction{from, to}, true, simnet.Links.Cut)
}

// Join implements fault.Network.
func (w *World) Join(from, to string) error {
	return w.setCut(direction{from, to}, false, simnet.Links.Join)
}

// direction is one direction of a link.
type direction struct{ from, to string }

func (w *World) setCut(one direction, cut bool, apply func(of simnet.Links, from, to string)) error {
	if err := w.know(one.from, one.to); err != nil {
		return err
	}
	w.disturb(one)
	w.deps.Record.Record(history.Impairment{Name: one.from, Receiver: one.to, Type: history.ImpairmentCut, Ended: !cut})
	apply(w.net.tcp, one.from, one.to)
	apply(w.net.udp, one.from, one.to)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cuts[one] = cut
	return nil
}

// partitioned reports whether two machines cannot communicate.
func (w *World) partitioned(a, b string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.cuts[direction{a, b}] || w.cuts[direction{b, a}]
}

// poorlyLinked reports whether a link between two machines is cut or degraded.
func (w *World) poorlyLinked(a, b string) bool {
	return w.partitioned(a, b) || w.net.degraded(direction{a, b}) || w.net.degraded(direction{b, a})
}

// SetLink implements fault.Network. It degrades one direction of a link relative to the plan's
// baseline link quality.
func (w *World) SetLink(from, to string, worse fault.LinkQuality) error {
	if err := w.know(from, to); err != nil {
		return err
	}
	w.deps.Record.Record(history.Impairment{
		Name: from, Receiver: to, Type: "bad link", Ended: worse == fault.LinkQuality{}, LinkUsable: usable(worse),
	})
	w.setLink(direction{from, to}, worse)
	return nil
}

func (n *network) degraded(one direction) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.worse[one] != nil && *n.worse[one] != fault.LinkQuality{}
}

// usable reports whether at least one transport can use a link at full speed.
func usable(q fault.LinkQuality) bool {
	if q.MaxPacket >= datagrams.MinMTU {
		q.MaxPacket = 0
	}
	q.Duplicate = 0
	return q == fault.LinkQuality{NoUDP: q.NoUDP} || q == fault.LinkQuality{NoTCP: true}
}

func (w *World) setLink(one direction, worse fault.LinkQuality) {
	w.disturb(one)
	w.net.tcp.SetLink(one.from, one.to, quality(w.plan.Settings, worse, worse.NoTCP))
	w.net.udp.SetLink(one.from, one.to, quality(w.plan.Settings, worse, worse.NoUDP))
	w.net.mu.Lock()
	defer w.net.mu.Unlock()
	*w.net.worse[one] = worse
}

// ResetConnections implements fault.Network.
func (w *World) ResetConnections(a, b string) error {
	if err := w.know(a, b); err != nil {
		return err
	}
	w.disturb(direction{a, b})
	w.deps.Record.Record(history.Impairment{Name: a, Receiver: b, Type: "reset", Ended: true})
	w.net.tcp.ResetConnections(a, b)
	w.net.udp.ResetConnections(a, b)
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
