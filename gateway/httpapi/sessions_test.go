package httpapi

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"
	"connectrpc.com/connect/v2/connectproto"
	"connectrpc.com/grpcreflect/v2"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
)

const exclusiveAcquireBody = `{%s,"owner":1,"path":"/x","mode":"MODE_EXCLUSIVE","waitNs":-1}`

func TestSessionWorksOnAnyNodeDuringFollow(t *testing.T) {
	for name, via := range map[string]connecthttp.Option{
		"gRPC": connecthttp.WithGRPC(), "gRPC-Web": connecthttp.WithGRPCWeb(), "JSON": connecthttp.WithProtoJSON(),
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(t *testing.T, b *fixture) {
				u, _, header := b.newClient("a", "n1").openSession()
				at := func(node string) testClient {
					return b.newClient("a", node).withHeader(sessionHeader, u.header.Get(sessionHeader))
				}
				streaming := at("n2")
				if name == "gRPC" {
					streaming = streaming.withHTTP2()
				}
				u.mustPost("200", "Lease/Acquire", `{"path":"/x","ttlMs":40000}`)
				events := openStream[lockstepv1.FollowResponse](streaming, "SessionService/Follow", &lockstepv1.FollowRequest{}, via)
				defer events.Close()
				require.Equal(t, "a", receiveNext(t, events).GetSessionState().GetSession().GetPrincipal())
				watch := openStream[lockstepv1.WatchFrame](streaming, "LockService/Watch", newWatchSet("/y"), via)
				defer watch.Close()
				require.NotNil(t, receiveNext(t, watch).GetStarted())
				for range 7 {
					for _, node := range b.Names() {
						require.Equal(t, "1", at(node).mustPost("200", "Lock/Acquire", exclusiveAcquireBody, header(1)).jsonField("queued", "waiter"))
						heartbeat := at(node).mustPost("200", "Session/SendHeartbeats", "{}")
						require.Equal(t, "STATE_ALIVE", heartbeat.jsonField("heartbeatReply", "results", 0, "state"))
						clock.Sleep(2 * time.Second)
					}
				}
				var granted []uint64
				for range 7*len(b.Names()) + 1 { // every retry gets a response
					if response := receiveNext(t, events).GetResponse(); response != nil {
						require.EqualValues(t, 1, response.GetQueued().GetWaiter())
					} else {
						granted = append(granted, events.Msg().GetSessionEvents().GetEvents()[0].GetToken())
					}
				}
				require.Equal(t, []uint64{2}, granted)
				u.mustPost("200", "Lease/Acquire", `{"path":"/y"}`)
				for len(receiveNext(t, watch).GetEvents().GetEvents()) == 0 {
					require.True(t, watch.Msg().GetEvents().GetThroughPosition() != nil || watch.Msg().GetConfirmed() != nil)
				}
				require.Equal(t, "/y", watch.Msg().GetEvents().GetEvents()[0].GetPath())
				u.mustPost("200", "Session/EndSession", `{"header":{"sequence":2}}`)
				receiveNext(t, events)
				require.False(t, events.Receive())
				require.NoError(t, events.Err())
			})
		})
	}
}

func TestFollowStreamsResponsesAndKeepalives(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		u, _, header := b.newClient("a", b.Followers()[0]).openSession()
		follow := func(ms uint32) *testStream[lockstepv1.FollowResponse] {
			request := &lockstepv1.FollowRequest{KeepaliveMs: ms}
			return openStream[lockstepv1.FollowResponse](u, "SessionService/Follow", request, connecthttp.WithProtoJSON())
		}
		tooFrequent := follow(249)
		defer tooFrequent.Close()
		require.False(t, tooFrequent.Receive())
		require.Equal(t, connect.CodeInvalidArgument, connect.CodeOf(tooFrequent.Err()))
		require.Equal(t, "invalid", tooFrequent.info.ResponseTrailer().Get(errorReasonHeader))

		u.mustPost("200", "Lock/Acquire", exclusiveAcquireBody, header(1))
		stream := follow(500)
		defer stream.Close()
		require.Len(t, receiveNext(t, stream).GetSessionState().GetResponses(), 1)
		u.mustPost("200", "Lock/Acquire", exclusiveAcquireBody, header(1)) // the snapshot includes this response
		u.mustPost("200", "Lock/Release", `{%s,"owner":1,"path":"/x","token":1}`, header(2))
		require.EqualValues(t, 2, receiveNext(t, stream).GetResponse().GetSequence())
		began := clock.Now()
		require.Nil(t, receiveNext(t, stream).GetBody())
		require.InDelta(t, 500, clock.Since(began).Milliseconds(), 50)
	})
}

func TestFollowFreesQuotaOnRelayLoss(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		node := b.Followers()[0]
		u, _, _ := b.newClient("a", node).openSession()
		stream := openStream[lockstepv1.FollowResponse](u, "SessionService/Follow", &lockstepv1.FollowRequest{}, connecthttp.WithProtoJSON())
		receiveNext(t, stream)
		b.Net().ResetConnections(b.AwaitLeader(), node)
		require.False(t, stream.Receive())
		require.NoError(t, stream.Close())
		u.CloseIdleConnections()
		clock.Sleep(5 * time.Second)
		for kind, usage := range b.Node(node).Stats().Peers.ResourceUsage {
			require.Zero(t, usage.Used, kind)
		}
	})
}

func TestOverQuotaPrincipalCanFollowSession(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setUpACL(`{"principal":"a","requests":1}`)
		u, _, _ := b.newClient("a", b.AwaitLeader()).openSession()
		u.mustPost("503 busy", "Cluster/GetStatus", "{}")
		for _, admitted := range []bool{true, false} {
			stream := openStream[lockstepv1.FollowResponse](u, "SessionService/Follow", &lockstepv1.FollowRequest{}, connecthttp.WithProtoJSON())
			defer stream.Close()
			require.Equal(t, admitted, stream.Receive(), stream.Err())
		}
	})
}

func TestSessionRequestsRequireSecret(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		proxy := b.newClient("a", b.Followers()[0])
		u, id, header := proxy.openSession()
		second, secondID, _ := proxy.openSession()
		wrong := id + "." + strings.Repeat("ab", 18)
		proxy.mustPost("403 not_bound", "Lock/Acquire", exclusiveAcquireBody, header(1))
		second.mustPost("403 not_bound", "Session/GetSession", `{"session":%s}`, id)
		u.mustPost("200", "Lock/Acquire", exclusiveAcquireBody, header(1))
		proxy.withHeader(sessionHeader, wrong).mustPost("403 wrong_credential", "Lock/Acquire", exclusiveAcquireBody, header(1))
		proxy.withHeader(sessionHeader, "7").mustPost("400 invalid", "Lock/Acquire", exclusiveAcquireBody, header(1))
		heartbeats := second.withHeader(sessionHeader, wrong).mustPost("200", "Session/SendHeartbeats",
			`{"heartbeats":[{"session":%s},{"session":%s}]}`, id, secondID)
		require.Regexp(t, `"`+id+`".*STATE_NOT_BOUND.*"`+secondID+`".*STATE_ALIVE`, heartbeats.body)
		lease := u.mustPost("200", "Lease/Acquire", `{"path":"/y"}`)
		proxy.withHeader(sessionHeader, sessionCredential{uint64(atoi(lease.jsonField("lease"))), lease.jsonField("secret")}.String()).
			mustPost("404 session_unknown", "Session/GetSession", `{"session":%s}`, lease.jsonField("lease"))

		b.crashNode(b.AwaitLeader())
		require.Equal(t, "1", u.mustPost("200", "Lock/Acquire", exclusiveAcquireBody, header(1)).jsonField("granted", "grant", "holdCount"))
	})
}

// The leader drops the binding of an ended session while the gateway still has it cached.
func TestHeartbeatsReportEndedSessionAfterItsBindingIsPruned(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		proxy := b.newClient("a", b.AwaitLeader())
		ended, _, header := proxy.openSession()
		ended.mustPost("200", "Session/EndSession", `{%s}`, header(1))
		for range maxBoundSessions / 2 {
			proxy.openSession()
		}
		require.Contains(t, ended.mustPost("200", "Session/SendHeartbeats", `{}`).body, "STATE_NOT_BOUND")
		ended.mustPost("404 session_unknown", "Session/SendHeartbeats", `{}`)
	})
}

func TestGRPCSupportsErrorsReflectionAndBackups(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		u := b.newClient("a", "n1").withHTTP2()
		lease, _, err := u.acquireOverRPC("/x", connecthttp.WithGRPC())
		require.NoError(t, err)
		_, info, err := u.acquireOverRPC("/x", connecthttp.WithGRPC())
		var rejected *connect.Error
		require.ErrorAs(t, err, &rejected)
		require.Equal(t, "held", info.ResponseTrailer().Get(errorReasonHeader))
		detail, err := connectproto.UnmarshalErrorDetail(rejected.Details()[0])
		require.NoError(t, err)
		require.Equal(t, lease.GetToken(), detail.(*lockstepv1.Rejection).GetHolder().GetToken())

		reflection := grpcreflect.NewClient(u.rpcClient(connecthttp.WithGRPC())).NewStream(t.Context())
		defer reflection.Close()
		services, err := reflection.ListServices()
		require.NoError(t, err)
		require.Len(t, services, 6)

		backup := openStream[lockstepv1.BackupFrame](u, "ClusterService/Backup", &lockstepv1.BackupRequest{}, connecthttp.WithGRPC())
		defer backup.Close()
		var file bytes.Buffer
		for !receiveNext(t, backup).GetDone() {
			file.Write(backup.Msg().GetData())
		}
		require.Greater(t, file.Len(), 100)
		b.setUpACL("")
		denied := openStream[lockstepv1.BackupFrame](u, "ClusterService/Backup", &lockstepv1.BackupRequest{}, connecthttp.WithGRPC())
		defer denied.Close()
		require.False(t, denied.Receive())
		require.Equal(t, connect.CodePermissionDenied, connect.CodeOf(denied.Err()))
	})
}

// The first attempt ends the session, so the node's retry is rejected. That rejection must not suggest that the request had no effect.
func TestRejectionAfterLostResponseIsUnknownOutcome(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		leader, node := b.AwaitLeader(), b.Followers()[0]
		u, _, header := b.newClient("a", node).openSession()
		u.mustPost("200", "Session/GetSession", `{}`)
		b.Net().PartitionOneWay(leader, node)
		response := u.postAsync("Session/EndSession", `{%s}`, header(1))
		b.Net().ResetConnections(leader, node)
		b.Net().HealAll()
		got := <-response
		require.Equal(t, "503 unknown_outcome", got.outcome)
		require.Contains(t, got.body, "open a new ")
	})
}
