package httpapi

import (
	"crypto/rand"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client/clienttest"
	"lockstep/nodes/nodestest"
)

// withFederation runs a test with one user each for clusters a and b. Cluster a owns all paths.
func withFederation(t *testing.T, test func(t *testing.T, f *clienttest.Federation, a, b testClient)) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { clock.Sleep(time.Minute) })
		f := clienttest.StartFederation(t, nodestest.Config{}, "a", "b")
		clock.Sleep(time.Second) // let the followers apply the activation, because they serve watches from their own state
		userOf := func(name string) testClient {
			b := &fixture{Cluster: f.Clusters[name].Cluster, t: t, servers: map[string]*Server{}}
			node := b.Followers()[0]
			b.startServer(node)
			t.Cleanup(b.servers[node].Close)
			return b.newClient("root", node)
		}
		test(t, f, userOf("a"), userOf("b"))
	})
}

func TestRangeMoveReturnsMovingThenMoved(t *testing.T) {
	withFederation(t, func(t *testing.T, f *clienttest.Federation, a, b testClient) {
		held := a.mustPost("200", "Lease/Acquire", `{"path":"/open/x"}`).jsonField("secret")
		mover, _, header := a.openSession()
		mover.mustPost("200", "Cluster/Drain", `{%s,"range":{"prefix":"/open"},"targetCluster":"b","timeoutNs":30e9}`, header(1))
		request := `{"path":"/open/y","secret":"` + rand.Text() + `"}`
		require.Equal(t, "1", a.mustPost("503 moving", "Lease/Acquire", "%s", request).header.Get("Retry-After"))
		a.mustSendTerraform("503 moving", "LOCK", "one")
		a.mustPost("200", "Lease/Extend", secretBody, held)
		a.mustPost("200", "Lease/Release", secretBody, held)

		f.Move(t, "/open", "b")
		b.mustPost("200", "Lease/Acquire", "%s", request)
		b.mustSendTerraform("200", "LOCK", "one")
		addresses := strings.Join(f.Clusters["b"].Addresses(), ",")
		for _, r := range []testResponse{
			a.mustPost("421 moved", "Lease/Acquire", "%s", request), a.mustPost("421 moved", "Lock/ListLocks", `{"prefix":"/open"}`),
			a.mustSendTerraform("421 moved", "LOCK", "two"), a.mustSendTerraform("421 moved", "UNLOCK", "one"),
		} {
			require.Equal(t, addresses, r.header.Get(movedAddressesHeader))
			require.Contains(t, r.jsonField("message"), "cluster b")
		}
		require.Equal(t, "b", a.mustPost("200", "Cluster/GetRoutes", "{}").jsonField("routes", "table", "routes", 1, "cluster"))

		for _, via := range []connecthttp.Option{connecthttp.WithGRPC(), connecthttp.WithGRPCWeb(), connecthttp.WithProtoJSON()} {
			_, info, err := a.acquireOverRPC("/open/x", via)
			require.Equal(t, connect.CodeFailedPrecondition, connect.CodeOf(err))
			metadata := info.ResponseTrailer()
			if info.Protocol == connect.ProtocolNameConnect {
				metadata = info.ResponseHeader()
			}
			require.Equal(t, addresses, metadata.Get(movedAddressesHeader))
		}
	})
}

func TestRangeMoveEndsWatch(t *testing.T) {
	withFederation(t, func(t *testing.T, f *clienttest.Federation, a, _ testClient) {
		for range 2 { // the second watch begins after the move
			watch := openStream[lockstepv1.WatchFrame](a, "LockService/Watch", newWatchSet("/open"), connecthttp.WithProtoJSON())
			frame := receiveNext(t, watch)
			f.Move(t, "/open", "b")
			for began := clock.Now(); frame.GetEnded() == nil && clock.Since(began) < time.Minute; {
				frame = receiveNext(t, watch)
			}
			require.Equal(t, lockstepv1.WatchEnded_REASON_MOVED, frame.GetEnded().GetReason())
			require.Equal(t, f.Clusters["b"].Addresses(), frame.GetEnded().GetAddresses())
			require.False(t, watch.Receive())
			require.NoError(t, watch.Close())
		}
	})
}

func TestUnroutableRequests(t *testing.T) {
	withFederation(t, func(t *testing.T, _ *clienttest.Federation, a, _ testClient) {
		root, _, header := a.openSession()
		root.mustPost("200", "Cluster/SpreadNamespace", `{%s,"path":"/open"}`, header(1))
		root.mustPost("400 route_conflict", "Cluster/InitRoutes", `{%s,"federation":"other"}`, header(2))
		a.mustPost("400 spread_root", "Lease/Acquire", `{"path":"/open"}`)
		a.mustPost("400 cross_shard", "Lease/Acquire", `{"path":"/open/x","additionalLocks":[{"path":"/open/y"}]}`)
	})
}
