package httpapi

import (
	"crypto/rand"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client/clienttest"
	"lockstep/nodes/nodestest"
)

// inFederation runs a test with one user each for clusters a and b. Cluster a owns all paths.
func inFederation(t *testing.T, test func(t *testing.T, f *clienttest.Federation, a, b user)) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { clock.Sleep(time.Minute) })
		f := clienttest.StartFederation(t, nodestest.Config{}, "a", "b")
		userOf := func(name string) user {
			b := &fixture{Cluster: f.Clusters[name].Cluster, t: t, servers: map[string]*Server{}}
			node := b.Followers()[0]
			b.serve(node)
			t.Cleanup(b.servers[node].Close)
			return b.user("root", node)
		}
		test(t, f, userOf("a"), userOf("b"))
	})
}

func TestMoveIsReported(t *testing.T) {
	inFederation(t, func(t *testing.T, f *clienttest.Federation, a, b user) {
		held := a.want("200", "Lease/Acquire", `{"path":"/open/x"}`).field("secret")
		mover, _, header := a.open()
		mover.want("200", "Cluster/Drain", `{%s,"range":{"prefix":"/open"},"targetCluster":"b","timeoutNs":30e9}`, header(1))
		request := `{"path":"/open/y","secret":"` + rand.Text() + `"}`
		require.Equal(t, "1", a.want("503 moving", "Lease/Acquire", "%s", request).header.Get("Retry-After"))
		a.state("503 moving", "LOCK", "one")
		a.want("200", "Lease/Extend", bySecret, held)
		a.want("200", "Lease/Release", bySecret, held)

		f.Move(t, "/open", "b")
		b.want("200", "Lease/Acquire", "%s", request)
		b.state("200", "LOCK", "one")
		addresses := strings.Join(f.Clusters["b"].Addresses(), ",")
		for _, r := range []reply{
			a.want("421 moved", "Lease/Acquire", "%s", request), a.want("421 moved", "Lock/ListLocks", `{"prefix":"/open"}`),
			a.state("421 moved", "LOCK", "two"), a.state("421 moved", "UNLOCK", "one"),
		} {
			require.Equal(t, addresses, r.header.Get(headerAddresses))
			require.Contains(t, r.field("message"), "cluster b")
		}
		require.Equal(t, "b", a.want("200", "Cluster/GetRoutes", "{}").field("routes", "table", "routes", 1, "cluster"))

		for _, via := range []connect.ClientOption{connect.WithGRPC(), connect.WithGRPCWeb(), connect.WithProtoJSON()} {
			c := connect.NewClient[lockstepv1.LeaseServiceAcquireRequest, lockstepv1.LeaseServiceAcquireResponse](a, "http://node"+acquirePath, via)
			_, err := c.CallUnary(t.Context(), connect.NewRequest(&lockstepv1.LeaseServiceAcquireRequest{Path: "/open/x"}))
			var rejected *connect.Error
			require.ErrorAs(t, err, &rejected)
			require.Equal(t, connect.CodeFailedPrecondition, rejected.Code())
			require.Equal(t, addresses, rejected.Meta().Get(headerAddresses))
		}
	})
}

func TestMoveEndsAWatch(t *testing.T) {
	inFederation(t, func(t *testing.T, f *clienttest.Federation, a, _ user) {
		for range 2 { // the second watch begins after the move
			watch := streamOf[lockstepv1.WatchFrame](a, "LockService/Watch", watchSet("/open"), connect.WithProtoJSON())
			frame := next(t, watch)
			f.Move(t, "/open", "b")
			for began := clock.Now(); frame.GetEnded() == nil && clock.Since(began) < time.Minute; {
				frame = next(t, watch)
			}
			require.Equal(t, lockstepv1.WatchEnded_REASON_MOVED, frame.GetEnded().GetReason())
			require.Equal(t, f.Clusters["b"].Addresses(), frame.GetEnded().GetAddresses())
			require.False(t, watch.Receive())
			require.NoError(t, watch.Close())
		}
	})
}

func TestUnroutableRequests(t *testing.T) {
	inFederation(t, func(t *testing.T, _ *clienttest.Federation, a, _ user) {
		root, _, header := a.open()
		root.want("200", "Cluster/SpreadNamespace", `{%s,"path":"/open"}`, header(1))
		root.want("400 route_conflict", "Cluster/InitRoutes", `{%s,"federation":"other"}`, header(2))
		a.want("400 spread_root", "Lease/Acquire", `{"path":"/open"}`)
		a.want("400 cross_shard", "Lease/Acquire", `{"path":"/open/x","additionalLocks":[{"path":"/open/y"}]}`)
	})
}
