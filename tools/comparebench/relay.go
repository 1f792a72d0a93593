package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/netip"
	"time"

	"lockstep/chaos/process/relay"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/internal/localcluster"
)

const clusterSize = 3

// startRelay starts a proxy for the traffic between nodes, which adds half of roundTripDelay in each
// direction. For every address in targets, it returns the address at which the proxy accepts UDP and
// TCP. The caller must close the relay, unless there is an error.
func startRelay(roundTrip time.Duration, targets []string) (*relay.Relay, []string, error) {
	proxies, err := freeAddresses(len(targets))
	if err != nil {
		return nil, nil, err
	}
	r := relay.New(relay.LinkQuality{Latency: roundTrip / 2}, rand.New(rand.NewPCG(1, 0)))
	r.RegisterProcess("peer", netip.MustParseAddr("127.0.0.1"))
	for i, target := range targets {
		if err := r.StartProxy(target, proxies[i], target); err != nil {
			r.Close()
			return nil, nil, err
		}
	}
	return r, proxies, nil
}

// relayedLockstepCluster is a Lockstep cluster whose nodes advertise the addresses of a relay. The nodes have
// the same settings as under `lockstepd dev`, and clients bypass the relay.
type relayedLockstepCluster struct {
	*lockstepCluster
	relay *relay.Relay
}

func startRelayedLockstep(s serviceSetup) (service, error) {
	free, err := freeAddresses(2 * clusterSize)
	if err != nil {
		return nil, err
	}
	listen, admins := free[:clusterSize], free[clusterSize:]
	r, advertised, err := startRelay(s.roundTripDelay, listen)
	if err != nil {
		return nil, err
	}
	// The relay does not delay the TCP handshake, which would give TCP a head start over QUIC.
	r.BlockProtocol(relay.TCP)
	c := &relayedLockstepCluster{newLockstepCluster(s.dir), r}
	for i := range clusterSize {
		c.listenAddresses[advertised[i]] = listen[i]
	}
	if err := c.startNodes(s, newLockstepTopology(advertised, admins)); err != nil {
		c.stop()
		return nil, err
	}
	return c, nil
}

func (l *relayedLockstepCluster) startNodes(s serviceSetup, plan *localcluster.Topology) error {
	layout := localcluster.DirLayout{RootDir: l.dataDir}
	if err := layout.WriteFiles(plan); err != nil {
		return err
	}
	for _, m := range plan.Members {
		args := layout.ServeArgs(m.Node, "--listen", l.listenAddresses[m.Address], "--advertise", m.Address)
		if err := l.start(s.dir, "lockstep-"+m.Node, append([]string{s.lockstepdPath}, args...)...); err != nil {
			return err
		}
	}
	return nil
}

// checkReady also creates the cluster, which `lockstepd serve` leaves to the operator.
func (l *relayedLockstepCluster) checkReady(ctx context.Context) error {
	operator, err := l.newClient(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = operator.Close() }()
	if err := admin.New(operator).InitCluster(ctx); err != nil && !errors.Is(err, client.ReasonClusterExists) {
		return err
	}
	return l.lockstepCluster.checkReady(ctx)
}

func (l *relayedLockstepCluster) stop() {
	l.kill()
	l.relay.Close()
}
