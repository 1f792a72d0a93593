package federation

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/api/routes"
	"lockstep/client"
	"lockstep/internal/clientapi"
)

const (
	// probeTimeout is the timeout for each probe that is sent before activating a cluster.
	probeTimeout = 10 * time.Second
	// oldAddressProbeTimeout is the timeout for routine probes of former addresses and removed clusters. They
	// normally do not respond, so every status command waits this long.
	oldAddressProbeTimeout = time.Second
)

type probeTarget struct{ clusterName, address string }

type probeResult struct {
	probeTarget
	clusterID, federationName string
	// table is the node's routing table, which may be stale. It is nil if the node has no table or could not read it.
	table *routes.Table
	// isStandalone is set if the node's cluster serves all paths without a routing table.
	isStandalone bool
}

func (r probeResult) isActive() bool {
	return r.table != nil && r.table.Active && !r.table.IsClusterRemoved()
}

// addressProber probes each address separately to detect clusters with the same name. A regular connection
// would miss them, because it uses whichever node responds first.
type addressProber struct {
	homeCluster                *client.Cluster
	timeout, oldAddressTimeout time.Duration
	probedTargets              map[probeTarget]bool
	results                    []probeResult
}

func (o *Operator) newAddressProber() *addressProber {
	return &addressProber{
		homeCluster: o.homeCluster, timeout: probeTimeout, oldAddressTimeout: probeTimeout, probedTargets: map[probeTarget]bool{},
	}
}

// probeKnownAddresses probes all known addresses with short timeouts. It is not used for activation.
func (o *Operator) probeKnownAddresses(ctx context.Context) *addressProber {
	prober := o.newAddressProber()
	prober.timeout, prober.oldAddressTimeout = statusTimeout, oldAddressProbeTimeout
	prober.probeClusters(ctx, o.knownClusters...)
	return prober
}

// probeClusters probes any new addresses of the given clusters and the configured clusters.
func (p *addressProber) probeClusters(ctx context.Context, clusters ...routes.Cluster) {
	var pending []probeTarget
	timeouts := map[probeTarget]time.Duration{}
	add := func(name string, addresses []string, timeout time.Duration) {
		for _, address := range addresses {
			target := probeTarget{name, address}
			timeouts[target] = max(timeouts[target], timeout)
			if !p.probedTargets[target] {
				p.probedTargets[target] = true
				pending = append(pending, target)
			}
		}
	}
	for _, c := range clusters {
		add(c.Name, c.AllAddresses(), p.oldAddressTimeout) // an old copy of a removed cluster may still be running
		if c.State() != routes.StateRemoved {
			add(c.Name, c.Addresses, p.timeout)
		}
	}
	for _, c := range clientapi.Of(p.homeCluster).ConfiguredClusters() {
		add(c.Name, c.Endpoints, p.timeout)
	}
	found := make([]probeResult, len(pending))
	var wg sync.WaitGroup
	for i, target := range pending {
		wg.Go(func() { found[i] = p.probe(ctx, target, timeouts[target]) })
	}
	wg.Wait()
	// Ignore nodes that reported no cluster ID. They are either unreachable or have an empty disk.
	p.results = append(p.results, slices.DeleteFunc(found, func(n probeResult) bool { return n.clusterID == "" })...)
}

func (p *addressProber) probe(ctx context.Context, target probeTarget, timeout time.Duration) probeResult {
	ctx, cancel := clockwork.WithTimeout(ctx, clientapi.Of(p.homeCluster).Clock(), timeout)
	defer cancel()
	welcome, table, err := clientapi.Of(p.homeCluster).ProbeNode(ctx, target.clusterName, target.address)
	n := probeResult{probeTarget: target, clusterID: welcome.GetClusterId(), federationName: welcome.GetFederation(), table: table}
	// A node without a leader may not have applied its table yet.
	n.isStandalone = err == nil && table == nil && n.federationName == "" && welcome.GetLeader() != nil
	return n
}

// checkNameUnique returns an error if another cluster with the same name has any running nodes.
func (p *addressProber) checkNameUnique(c *clusterConn) error {
	for _, n := range p.results {
		if n.clusterName == c.name && n.clusterID != c.clusterID && !n.table.IsClusterRemoved() {
			return newRouteConflictError("another cluster named %s is running at %s: permanently shut down one of the two clusters",
				c.name, n.address)
		}
	}
	return nil
}
