package federation_test

import (
	"errors"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/api/routes"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/admin/federation"
	"lockstep/client/clienttest"
	"lockstep/internal/clientapi"
	"lockstep/nodes/nodestest"
)

var ordersRange = routes.Range{Prefix: "/orders"}

// fixture is a federation of the single-node clusters a, b and c. Its clients ignore routing so that
// tests can observe each cluster directly.
type fixture struct {
	*clienttest.Federation
	t *testing.T
}

func withFixture(t *testing.T, test func(t *testing.T, b *fixture)) {
	withFixtureConfig(t, nodestest.Config{NodeCount: 1}, test)
}

func withFixtureConfig(t *testing.T, cfg nodestest.Config, test func(t *testing.T, b *fixture)) {
	synctest.Test(t, func(t *testing.T) { test(t, &fixture{clienttest.StartFederation(t, cfg, "a", "b", "c"), t}) })
}

func (b *fixture) dialCluster(cluster string) *client.Cluster {
	routing, _ := b.Clusters[cluster].Connect(b.t)
	c, disconnect, err := clientapi.Of(routing).Dial(b.Clusters[cluster].Name(), nil)
	require.NoError(b.t, err)
	b.t.Cleanup(disconnect)
	return c
}

func (b *fixture) newSession(cluster string) *client.Session {
	s, err := b.dialCluster(cluster).NewSession(b.t.Context())
	require.NoError(b.t, err)
	return s
}

func (b *fixture) mustAcquire(cluster, path string, opts ...client.LockOption) *client.Grant {
	b.t.Helper()
	g, err := b.newSession(cluster).Lock(path, append(opts, client.WithWait(0))...).Acquire(b.t.Context())
	require.NoError(b.t, err)
	return g
}

func (b *fixture) setValue(cluster, path, data string) client.Version {
	b.t.Helper()
	version, err := b.newSession(cluster).SetValue(b.t.Context(), path, []byte(data))
	require.NoError(b.t, err)
	return version
}

// readValue reads a value from one cluster, without following the routes.
func (b *fixture) readValue(cluster, path string) (client.Value, error) {
	locks, err := b.dialCluster(cluster).ListLocks(b.t.Context(), path).Collect()
	if len(locks) == 0 || locks[0].Path != path || locks[0].Value == nil {
		return client.Value{}, err
	}
	return *locks[0].Value, nil
}

func (b *fixture) mustReadValue(cluster, path string) string {
	b.t.Helper()
	v, err := b.readValue(cluster, path)
	require.NoError(b.t, err)
	return string(v.Data)
}

// servingClusters returns the clusters that serve a path.
func (b *fixture) servingClusters(path string) (names []string) {
	for _, name := range []string{"a", "b", "c"} {
		_, err := b.readValue(name, path)
		if !errors.Is(err, client.ReasonMoved) && !errors.Is(err, client.ReasonMoving) {
			require.NoError(b.t, err)
			names = append(names, name)
		}
	}
	return names
}

func (b *fixture) rangeState(cluster string, r routes.Range) admin.RangeState {
	state, err := admin.New(b.dialCluster(cluster)).RangeState(b.t.Context(), r)
	require.NoError(b.t, err)
	return state
}

func (b *fixture) sleep(d time.Duration) { <-b.Clusters["a"].Clocks().Mono.After(d) }

// moveWithHook moves /orders using a new Operator. It calls hook the first time the move reaches the
// given phase.
func (b *fixture) moveWithHook(to string, phase federation.Phase, hook func()) error {
	return b.NewOperator(b.t, "a").Move(b.t.Context(), ordersRange, to, federation.MoveOptions{OnProgress: func(s federation.Step) {
		if s.Phase == phase {
			phase = ""
			hook()
		}
	}})
}

// abandonMoveAt starts moving /orders and abandons the move at the given phase.
func (b *fixture) abandonMoveAt(to string, phase federation.Phase) {
	dead := make(chan struct{})
	go func() {
		defer close(dead)
		b.t.Errorf("the mover has survived: %v", b.moveWithHook(to, phase, runtime.Goexit))
	}()
	<-dead
}

func (b *fixture) syncFederation(home string) error {
	return b.NewOperator(b.t, home).Sync(b.t.Context(), federation.SyncOptions{})
}

func (b *fixture) activate(home, name string, clusters ...string) error {
	return b.NewOperator(b.t, home).Activate(b.t.Context(), name, federation.ActivateOptions{OldClusterStopped: true, Clusters: clusters})
}
