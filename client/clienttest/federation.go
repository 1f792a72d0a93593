package clienttest

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/api/routes"
	"lockstep/client/admin/federation"
	"lockstep/nodes"
	"lockstep/nodes/nodestest"
)

// Federation is a federation named "test" whose clusters share an in-memory network.
type Federation struct {
	Clusters map[string]*Cluster
	// Operator finds the federation through the first cluster.
	Operator    *federation.Operator
	cfg         nodestest.Config
	clientCount atomic.Uint64
}

// StartFederation starts one cluster per name and stops them when the test ends. The first cluster
// owns all paths.
func StartFederation(tb testing.TB, cfg nodestest.Config, names ...string) *Federation {
	tb.Helper()
	f := &Federation{Clusters: map[string]*Cluster{}, cfg: cfg}
	f.cfg.ShareNetworkWith = f.StartCluster(tb, names[0]).Cluster
	for _, name := range names[1:] {
		f.StartCluster(tb, name)
	}
	f.Operator = f.NewOperator(tb, names[0])
	require.NoError(tb, f.Operator.Activate(tb.Context(), names[0], federation.ActivateOptions{NewFederation: true}))
	for _, name := range names[1:] {
		_, err := f.Operator.Add(tb.Context(), f.Clusters[name].Addresses(), federation.SyncOptions{})
		require.NoError(tb, err)
	}
	return f
}

// StartCluster starts a cluster that is configured for the federation, but does not add it.
func (f *Federation) StartCluster(tb testing.TB, name string) *Cluster {
	tb.Helper()
	cfg := f.cfg
	cfg.Name = name
	cfg.Seed += uint64(len(f.Clusters))
	cfg.ConfigureNode = func(node *nodes.Config) {
		node.Federation = nodestest.DefaultClusterName
		node.FirstToken = 0 // derive it from the clock
		if f.cfg.ConfigureNode != nil {
			f.cfg.ConfigureNode(node)
		}
	}
	f.Clusters[name] = Start(tb, cfg)
	f.Clusters[name].clientCount = &f.clientCount
	return f.Clusters[name]
}

// NewOperator returns a new Operator connected to the named home cluster.
func (f *Federation) NewOperator(tb testing.TB, home string) *federation.Operator {
	tb.Helper()
	c, _ := f.Clusters[home].Connect(tb)
	o := federation.New(c)
	tb.Cleanup(o.Close)
	return o
}

// Activate activates a wiped or restored cluster through the named home cluster. The old cluster must
// be stopped.
func (f *Federation) Activate(tb testing.TB, home, name string) {
	tb.Helper()
	require.NoError(tb, f.NewOperator(tb, home).Activate(tb.Context(), name, federation.ActivateOptions{OldClusterStopped: true}))
}

// Move moves a namespace, or the default route "/", to the named cluster.
func (f *Federation) Move(tb testing.TB, prefix, to string) {
	tb.Helper()
	require.NoError(tb, f.Operator.Move(tb.Context(), routes.Range{Prefix: prefix}, to, federation.MoveOptions{}))
}
