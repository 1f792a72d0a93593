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
	// retiredTimeout is the timeout for routine probes of former addresses and removed clusters. They
	// normally do not respond, so every status command waits this long.
	retiredTimeout = time.Second
)

// endpoint is a candidate address for the named cluster.
type endpoint struct{ name, address string }

// probeResult is one node's response to a probe.
type probeResult struct {
	endpoint
	clusterID, federation string
	// table is the node's routing table, which may be stale. It is nil if the node has no table or could not read it.
	table *routes.Table
	// standalone is set if the node's cluster serves all paths without a routing table.
	standalone bool
}

func (n probeResult) isActive() bool {
	return n.table != nil && n.table.Active && !n.table.IsClusterRemoved()
}

// survey probes each address separately to detect clusters with the same name. A regular connection
// would miss them, because it uses whichever node responds first.
type survey struct {
	home                    *client.Cluster
	timeout, retiredTimeout time.Duration
	probed                  map[endpoint]bool
	nodes                   []probeResult
}

func (o *Operator) newSurvey() *survey {
	return &survey{home: o.home, timeout: probeTimeout, retiredTimeout: probeTimeout, probed: map[endpoint]bool{}}
}

// quickSurvey probes all known addresses with short timeouts. It is not used for activation.
func (o *Operator) quickSurvey(ctx context.Context) *survey {
	v := o.newSurvey()
	v.timeout, v.retiredTimeout = statusTimeout, retiredTimeout
	v.extend(ctx, o.known...)
	return v
}

// extend probes any new addresses of the given clusters and the configured clusters.
func (v *survey) extend(ctx context.Context, clusters ...routes.Cluster) {
	var pending []endpoint
	timeouts := map[endpoint]time.Duration{}
	add := func(name string, addresses []string, timeout time.Duration) {
		for _, address := range addresses {
			at := endpoint{name, address}
			timeouts[at] = max(timeouts[at], timeout)
			if !v.probed[at] {
				v.probed[at] = true
				pending = append(pending, at)
			}
		}
	}
	for _, c := range clusters {
		add(c.Name, c.AllAddresses(), v.retiredTimeout) // an old copy of a removed cluster may still be running
		if c.State() != routes.StateRemoved {
			add(c.Name, c.Addresses, v.timeout)
		}
	}
	for _, c := range clientapi.Of(v.home).ConfiguredClusters() {
		add(c.Name, c.Endpoints, v.timeout)
	}
	found := make([]probeResult, len(pending))
	var probing sync.WaitGroup
	for i, at := range pending {
		probing.Go(func() { found[i] = v.probe(ctx, at, timeouts[at]) })
	}
	probing.Wait()
	// Ignore nodes that reported no cluster ID. They are either unreachable or have an empty disk.
	v.nodes = append(v.nodes, slices.DeleteFunc(found, func(n probeResult) bool { return n.clusterID == "" })...)
}

func (v *survey) probe(ctx context.Context, at endpoint, timeout time.Duration) probeResult {
	ctx, cancel := clockwork.WithTimeout(ctx, clientapi.Of(v.home).Clock(), timeout)
	defer cancel()
	welcome, table, err := clientapi.Of(v.home).ProbeNode(ctx, at.name, at.address)
	n := probeResult{endpoint: at, clusterID: welcome.GetClusterId(), federation: welcome.GetFederation(), table: table}
	// A node without a leader may not have applied its table yet.
	n.standalone = err == nil && table == nil && n.federation == "" && welcome.GetLeader() != nil
	return n
}

// checkUnique returns an error if another cluster with the same name has any running nodes.
func (v *survey) checkUnique(c *cluster) error {
	for _, n := range v.nodes {
		if n.name == c.name && n.clusterID != c.id && !n.table.IsClusterRemoved() {
			return reject("another cluster named %s is running at %s: permanently shut down one of the two clusters", c.name, n.address)
		}
	}
	return nil
}
