package httpapi

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"connectrpc.com/grpcreflect"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
)

const exclusive = `{%s,"owner":1,"path":"/x","mode":"MODE_EXCLUSIVE","waitNs":-1}`

func streamOf[Response, Request any](u user, method string, m *Request, via connect.ClientOption) *connect.ServerStreamForClient[Response] {
	request := connect.NewRequest(m)
	request.Header()[headerSession] = u.header[headerSession]
	stream, err := connect.NewClient[Request, Response](u, "http://node/lockstep.v1."+method, via).CallServerStream(u.t.Context(), request)
	require.NoError(u.t, err)
	return stream
}

func next[Response any](t *testing.T, stream *connect.ServerStreamForClient[Response]) *Response {
	t.Helper()
	require.True(t, stream.Receive(), "%v", stream.Err())
	return stream.Msg()
}

func TestSessionMovesBetweenNodesWhileItsEventsStream(t *testing.T) {
	for name, via := range map[string]connect.ClientOption{
		"gRPC": connect.WithGRPC(), "gRPC-Web": connect.WithGRPCWeb(), "JSON": connect.WithProtoJSON(),
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(t *testing.T, b *fixture) {
				u, _, header := b.user("a", "n1").open()
				at := func(node string) user { return b.user("a", node).with(headerSession, u.header.Get(headerSession)) }
				streaming := at("n2")
				if name == "gRPC" {
					streaming = streaming.overHTTP2()
				}
				u.want("200", "Lease/Acquire", `{"path":"/x","ttlMs":40000}`)
				events := streamOf[lockstepv1.FollowResponse](streaming, "SessionService/Follow", &lockstepv1.FollowRequest{}, via)
				defer events.Close()
				require.Equal(t, "a", next(t, events).GetSessionState().GetSession().GetPrincipal())
				watch := streamOf[lockstepv1.WatchFrame](streaming, "LockService/Watch", watchSet("/y"), via)
				defer watch.Close()
				require.NotNil(t, next(t, watch).GetStarted())
				for range 7 {
					for _, node := range b.Names() {
						require.Equal(t, "1", at(node).want("200", "Lock/Acquire", exclusive, header(1)).field("queued", "waiter"))
						beat := at(node).want("200", "Session/SendHeartbeats", "{}")
						require.Equal(t, "STATE_ALIVE", beat.field("heartbeatReply", "results", 0, "state"))
						clock.Sleep(2 * time.Second)
					}
				}
				var granted []uint64
				for range 7*len(b.Names()) + 1 { // every retry gets a response
					if response := next(t, events).GetResponse(); response != nil {
						require.EqualValues(t, 1, response.GetQueued().GetWaiter())
					} else {
						granted = append(granted, events.Msg().GetSessionEvents().GetEvents()[0].GetToken())
					}
				}
				require.Equal(t, []uint64{2}, granted)
				u.want("200", "Lease/Acquire", `{"path":"/y"}`)
				for len(next(t, watch).GetEvents().GetEvents()) == 0 {
					require.True(t, watch.Msg().GetEvents().GetThroughPosition() != nil || watch.Msg().GetConfirmed() != nil)
				}
				require.Equal(t, "/y", watch.Msg().GetEvents().GetEvents()[0].GetPath())
				u.want("200", "Session/EndSession", `{"header":{"sequence":2}}`)
				next(t, events)
				require.False(t, events.Receive())
				require.NoError(t, events.Err())
			})
		})
	}
}

func TestFollowHasAnswersAndKeepalives(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		u, _, header := b.user("a", b.Followers()[0]).open()
		follow := func(ms uint32) *connect.ServerStreamForClient[lockstepv1.FollowResponse] {
			request := &lockstepv1.FollowRequest{KeepaliveMs: ms}
			return streamOf[lockstepv1.FollowResponse](u, "SessionService/Follow", request, connect.WithProtoJSON())
		}
		hasty := follow(249)
		defer hasty.Close()
		require.False(t, hasty.Receive())
		require.Equal(t, connect.CodeInvalidArgument, connect.CodeOf(hasty.Err()))

		u.want("200", "Lock/Acquire", exclusive, header(1))
		stream := follow(500)
		defer stream.Close()
		require.Len(t, next(t, stream).GetSessionState().GetResponses(), 1)
		u.want("200", "Lock/Acquire", exclusive, header(1)) // the snapshot includes this response
		u.want("200", "Lock/Release", `{%s,"owner":1,"path":"/x","token":1}`, header(2))
		require.EqualValues(t, 2, next(t, stream).GetResponse().GetSequence())
		began := clock.Now()
		require.Nil(t, next(t, stream).GetBody())
		require.InDelta(t, 500, clock.Since(began).Milliseconds(), 50)
	})
}

func TestFollowFreesQuotaOnRelayLoss(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		node := b.Followers()[0]
		u, _, _ := b.user("a", node).open()
		stream := streamOf[lockstepv1.FollowResponse](u, "SessionService/Follow", &lockstepv1.FollowRequest{}, connect.WithProtoJSON())
		next(t, stream)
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

func TestBusyPrincipalCanFollowItsSession(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.allow(`{"principal":"a","requests":1}`)
		u, _, _ := b.user("a", b.AwaitLeader()).open()
		u.want("503 busy", "Cluster/GetStatus", "{}")
		for _, admitted := range []bool{true, false} {
			stream := streamOf[lockstepv1.FollowResponse](u, "SessionService/Follow", &lockstepv1.FollowRequest{}, connect.WithProtoJSON())
			defer stream.Close()
			require.Equal(t, admitted, stream.Receive(), stream.Err())
		}
	})
}

func TestSessionRequestsRequireSecret(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		proxy := b.user("a", b.Followers()[0])
		u, id, header := proxy.open()
		second, secondID, _ := proxy.open()
		wrong := id + "." + strings.Repeat("ab", 18)
		proxy.want("403 not_bound", "Lock/Acquire", exclusive, header(1))
		second.want("403 not_bound", "Session/GetSession", `{"session":%s}`, id)
		u.want("200", "Lock/Acquire", exclusive, header(1))
		proxy.with(headerSession, wrong).want("403 wrong_credential", "Lock/Acquire", exclusive, header(1))
		proxy.with(headerSession, "7").want("400 invalid", "Lock/Acquire", exclusive, header(1))
		beats := second.with(headerSession, wrong).want("200", "Session/SendHeartbeats",
			`{"heartbeats":[{"session":%s},{"session":%s}]}`, id, secondID)
		require.Regexp(t, `"`+id+`".*STATE_NOT_BOUND.*"`+secondID+`".*STATE_ALIVE`, beats.body)
		lease := u.want("200", "Lease/Acquire", `{"path":"/y"}`)
		proxy.with(headerSession, session{uint64(number(lease.field("lease"))), lease.field("secret")}.String()).
			want("404 session_unknown", "Session/GetSession", `{"session":%s}`, lease.field("lease"))

		b.crash(b.AwaitLeader())
		require.Equal(t, "1", u.want("200", "Lock/Acquire", exclusive, header(1)).field("granted", "grant", "holdCount"))
	})
}

func TestGRPCHasErrorsReflectionAndBackups(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		u := b.user("a", "n1").overHTTP2()
		acquire := connect.NewClient[lockstepv1.LeaseServiceAcquireRequest, lockstepv1.LeaseServiceAcquireResponse](
			u, "http://node/lockstep.v1.LeaseService/Acquire", connect.WithGRPC())
		lease, err := acquire.CallUnary(t.Context(), connect.NewRequest(&lockstepv1.LeaseServiceAcquireRequest{Path: "/x"}))
		require.NoError(t, err)
		_, err = acquire.CallUnary(t.Context(), connect.NewRequest(&lockstepv1.LeaseServiceAcquireRequest{Path: "/x"}))
		var rejected *connect.Error
		require.ErrorAs(t, err, &rejected)
		require.Equal(t, "held", rejected.Meta().Get(headerReason))
		detail, err := rejected.Details()[0].Value()
		require.NoError(t, err)
		require.Equal(t, lease.Msg.GetToken(), detail.(*lockstepv1.Rejection).GetHolder().GetToken())

		reflection := grpcreflect.NewClient(u, "http://node", connect.WithGRPC()).NewStream(t.Context())
		defer reflection.Close()
		services, err := reflection.ListServices()
		require.NoError(t, err)
		require.Len(t, services, 6)

		backup := streamOf[lockstepv1.BackupFrame](u, "ClusterService/Backup", &lockstepv1.BackupRequest{}, connect.WithGRPC())
		defer backup.Close()
		var file bytes.Buffer
		for !next(t, backup).GetDone() {
			file.Write(backup.Msg().GetData())
		}
		require.Greater(t, file.Len(), 100)
		b.allow("")
		denied := streamOf[lockstepv1.BackupFrame](u, "ClusterService/Backup", &lockstepv1.BackupRequest{}, connect.WithGRPC())
		defer denied.Close()
		require.False(t, denied.Receive())
		require.Equal(t, connect.CodePermissionDenied, connect.CodeOf(denied.Err()))
	})
}

// The first attempt ends the session, so the node's retry is rejected. That rejection must not suggest that the request had no effect.
func TestRejectionAfterLostResponseIsUnknownOutcome(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		leader, node := b.AwaitLeader(), b.Followers()[0]
		u, _, header := b.user("a", node).open()
		u.want("200", "Session/GetSession", `{}`)
		b.Net().PartitionOneWay(leader, node)
		response := u.begin("Session/EndSession", `{%s}`, header(1))
		b.Net().ResetConnections(leader, node)
		b.Net().HealAll()
		got := <-response
		require.Equal(t, "503 unknown_outcome", got.outcome)
		require.Contains(t, got.body, "open a new ")
	})
}
