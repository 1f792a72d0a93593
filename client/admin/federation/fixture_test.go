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

func (f *fixture) dialCluster(cluster string) *client.Cluster {
	routing, _ := f.Clusters[cluster].Connect(f.t)
	c, disconnect, err := clientapi.Of(routing).Dial(f.Clusters[cluster].Name(), nil)
	require.NoError(f.t, err)
	f.t.Cleanup(disconnect)
	return c
}

func (f *fixture) newSession(cluster string) *client.Session {
	s, err := f.dialCluster(cluster).NewSession(f.t.Context())
	require.NoError(f.t, err)
	return s
}

func (f *fixture) mustAcquire(cluster, path string, opts ...client.LockOption) *client.Grant {
	f.t.Helper()
	g, err := f.newSession(cluster).Lock(path, append(opts, client.WithWait(0))...).Acquire(f.t.Context())
	require.NoError(f.t, err)
	return g
}

func (f *fixture) setValue(cluster, path, data string) client.Version {
	f.t.Helper()
	version, err := f.newSession(cluster).SetValue(f.t.Context(), path, []byte(data))
	require.NoError(f.t, err)
	return version
}

// readValue reads a value from one cluster, without following the routes.
func (f *fixture) readValue(cluster, path string) (client.Value, error) {
	locks, err := f.dialCluster(cluster).ListLocks(f.t.Context(), path).Collect()
	if len(locks) == 0 || locks[0].Path != path || locks[0].Value == nil {
		return client.Value{}, err
	}
	return *locks[0].Value, nil
}

func (f *fixture) mustReadValue(cluster, path string) string {
	f.t.Helper()
	v, err := f.readValue(cluster, path)
	require.NoError(f.t, err)
	return string(v.Data)
}

func (f *fixture) servingClusters(path string) (names []string) {
	for _, name := range []string{"a", "b", "c"} {
		_, err := f.readValue(name, path)
		if !errors.Is(err, client.ReasonMoved) && !errors.Is(err, client.ReasonMoving) {
			require.NoError(f.t, err)
			names = append(names, name)
		}
	}
	return names
}

func (f *fixture) rangeState(cluster string, r routes.Range) admin.RangeState {
	state, err := admin.New(f.dialCluster(cluster)).RangeState(f.t.Context(), r)
	require.NoError(f.t, err)
	return state
}

func (f *fixture) sleep(d time.Duration) { <-f.Clusters["a"].Clocks().Mono.After(d) }

// moveWithHook moves /orders using a new Operator. It calls hook the first time the move reaches the
// given phase.
func (f *fixture) moveWithHook(to string, phase federation.Phase, hook func()) error {
	return f.NewOperator(f.t, "a").Move(f.t.Context(), ordersRange, to, federation.MoveOptions{OnProgress: func(s federation.Step) {
		if s.Phase == phase {
			phase = ""
			hook()
		}
	}})
}

// abandonMoveAt starts moving /orders and abandons the move at the given phase.
func (f *fixture) abandonMoveAt(to string, phase federation.Phase) {
	dead := make(chan struct{})
	go func() {
		defer close(dead)
		f.t.Errorf("the mover has survived: %v", f.moveWithHook(to, phase, runtime.Goexit))
	}()
	<-dead
}

func (f *fixture) syncFederation(home string) error {
	return f.NewOperator(f.t, home).Sync(f.t.Context(), federation.SyncOptions{})
}

func (f *fixture) activate(home, name string, clusters ...string) error {
	return f.NewOperator(f.t, home).Activate(f.t.Context(), name, federation.ActivateOptions{OldClusterStopped: true, Clusters: clusters})
}
