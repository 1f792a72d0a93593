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

// The streams of random.StreamNetwork.
const rngUDP, rngTCP, rngConnFaults = 0, 1, 2

// simNetwork carries TCP and UDP traffic between machines, and applies faults to both. The maps are
// read-only once all machines have joined.
type simNetwork struct {
	tcp *simnet.Net
	udp *datagrams.Net
	// ca is nil when the transport is plan.TransportPlain.
	ca             *certs.CA
	hostsByName    map[string]*networkHost
	namesByAddress map[string]string

	// mu guards rng, lastFaultAt, and the values to which qualityByLink points.
	mu            sync.Mutex
	rng           *rand.Rand
	qualityByLink map[directedLink]*fault.LinkQuality
	// lastFaultAt holds the true time at which a fault last started or healed on each link.
	lastFaultAt map[directedLink]time.Duration
}

func (n *simNetwork) init(p plan.Plan) (err error) {
	s := p.Settings
	deps := func(number uint64) simnet.Deps {
		return simnet.Deps{Clock: clockwork.NewRealClock(), Rand: random.New(p.Seed, random.StreamNetwork, number)}
	}
	udp := datagrams.DefaultConfig()
	udp.Latency, udp.MTU = s.Latency, max(s.MTU, datagrams.MinMTU)
	n.udp = datagrams.New(deps(rngUDP), udp)
	n.tcp = simnet.NewWithDeps(deps(rngTCP), simnet.Config{Latency: s.Latency, SocketBuffer: socketBufferSize(s), TCP: tcpConfig(s)})
	n.rng = random.New(p.Seed, random.StreamNetwork, rngConnFaults)
	n.hostsByName = map[string]*networkHost{}
	n.namesByAddress = map[string]string{}
	n.qualityByLink = map[directedLink]*fault.LinkQuality{}
	n.lastFaultAt = map[directedLink]time.Duration{}
	if s.Transport != plan.TransportPlain {
		n.ca, err = certs.NewCA(clusterName, certValidity())
	}
	return err
}

// attachToNetwork adds a machine to the network with the configured link quality.
func (w *World) attachToNetwork(name string, identity simnet.Identity, clocks *clock.Host) error {
	h := &networkHost{world: w, clocks: clocks, udp: w.net.udp.AddHost(name)}
	hostAddress := name
	if w.plan.Settings.Transport != plan.TransportPlain {
		hostAddress, _, _ = strings.Cut(h.udp.Address(0), ":")
	}
	h.address = hostAddress + nodePort
	h.tcp = w.net.tcp.AddHostWithSpec(simnet.HostSpec{Name: name, Address: hostAddress, Clock: clocks.UnpausableClock()})
	w.net.hostsByName[name], w.net.namesByAddress[hostAddress] = h, name
	for _, other := range append(w.machineNames(), name) {
		for _, link := range []directedLink{{name, other}, {other, name}} {
			w.net.qualityByLink[link] = new(fault.LinkQuality)
			w.applyLinkQuality(link, fault.LinkQuality{})
		}
	}
	return h.setIdentity(identity)
}

// CutLink implements fault.NetworkControl.
func (w *World) CutLink(from, to string) error {
	return w.setLinkCut(directedLink{from, to}, true, simnet.LinkFaults.CutLink)
}

// RestoreLink implements fault.NetworkControl.
func (w *World) RestoreLink(from, to string) error {
	return w.setLinkCut(directedLink{from, to}, false, simnet.LinkFaults.RestoreLink)
}

type directedLink struct{ from, to string }

func (w *World) setLinkCut(link directedLink, cut bool, apply func(links simnet.LinkFaults, from, to string)) error {
	if err := w.checkMachinesExist(link.from, link.to); err != nil {
		return err
	}
	w.recordLinkFault(link)
	w.deps.Recorder.Record(history.Impairment{Name: link.from, Receiver: link.to, Type: history.ImpairmentLinkCut, Ended: !cut})
	apply(w.net.tcp, link.from, link.to)
	apply(w.net.udp, link.from, link.to)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cutLinks[link] = cut
	return nil
}

func (w *World) isPartitioned(a, b string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.cutLinks[directedLink{a, b}] || w.cutLinks[directedLink{b, a}]
}

// isLinkImpaired reports whether a link between two machines is cut or degraded.
func (w *World) isLinkImpaired(a, b string) bool {
	return w.isPartitioned(a, b) || w.net.isDegraded(directedLink{a, b}) || w.net.isDegraded(directedLink{b, a})
}

// SetLinkQuality implements fault.NetworkControl. It degrades one direction of a link relative to the plan's
// baseline link quality.
func (w *World) SetLinkQuality(from, to string, degradation fault.LinkQuality) error {
	if err := w.checkMachinesExist(from, to); err != nil {
		return err
	}
	w.deps.Recorder.Record(history.Impairment{
		Name: from, Receiver: to, Type: "bad link", Ended: degradation == fault.LinkQuality{}, LinkUsable: isUsableAtFullSpeed(degradation),
		BlocksTCP: degradation.BlockTCP,
	})
	w.applyLinkQuality(directedLink{from, to}, degradation)
	return nil
}

func (n *simNetwork) isDegraded(link directedLink) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.qualityByLink[link] != nil && *n.qualityByLink[link] != fault.LinkQuality{}
}

// isUsableAtFullSpeed reports whether at least one transport can use a link at full speed.
func isUsableAtFullSpeed(q fault.LinkQuality) bool {
	if q.MaxPacketSize >= datagrams.MinMTU {
		q.MaxPacketSize = 0
	}
	q.DuplicatePPM = 0
	return q == fault.LinkQuality{BlockUDP: q.BlockUDP} || q == fault.LinkQuality{BlockTCP: true}
}

func (w *World) applyLinkQuality(link directedLink, degradation fault.LinkQuality) {
	w.recordLinkFault(link)
	w.net.tcp.SetLink(link.from, link.to, effectiveLinkQuality(w.plan.Settings, degradation, degradation.BlockTCP))
	w.net.udp.SetLink(link.from, link.to, effectiveLinkQuality(w.plan.Settings, degradation, degradation.BlockUDP))
	w.net.mu.Lock()
	defer w.net.mu.Unlock()
	*w.net.qualityByLink[link] = degradation
}

// ResetConnections implements fault.NetworkControl.
func (w *World) ResetConnections(a, b string) error {
	if err := w.checkMachinesExist(a, b); err != nil {
		return err
	}
	w.recordLinkFault(directedLink{a, b})
	w.deps.Recorder.Record(history.Impairment{Name: a, Receiver: b, Type: "reset", Ended: true})
	w.net.tcp.ResetConnections(a, b)
	w.net.udp.ResetConnections(a, b)
	return nil
}

func (w *World) checkMachinesExist(names ...string) error {
	for _, name := range names {
		if _, err := w.findMachine(name); err != nil {
			return err
		}
	}
	return nil
}
