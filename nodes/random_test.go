package nodes_test

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/nodestest"
	"lockstep/nodes/peers"
	"lockstep/nodes/serve"
	"lockstep/transport"
)

// Normal test runs use a few seeds. `make hunt` explores new ones.
const (
	defaultSeedCount      = 6
	requestsPerFuzzClient = 250
)

// FuzzRequestsOnStreams sends arbitrary requests from various principals on all stream types and through HandleRequest.
// No node may halt or panic, and an unrelated client must keep its lock and be able to acquire another.
func FuzzRequestsOnStreams(f *testing.F) {
	for seed := range uint64(defaultSeedCount) {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, seed uint64) {
		synctest.Test(t, func(t *testing.T) {
			c := nodestest.Start(t, nodestest.Config{Seed: seed})
			defer func() {
				c.Stop()
				<-c.Clocks().Mono.After(10 * time.Second) // let in-flight reads finish
			}()
			safe, ops := newRawClient(t, c, "safe", c.AwaitLeader()), newRawClient(t, c, "ops", c.AwaitLeader())
			hasACL := seed%3 > 0
			if hasACL {
				require.NotNil(t, ops.opsStream.MustCall(aclFrame(ops, 0, nodestest.SampleACLRules()...)).GetDone())
			}
			held := safe.opsStream.MustCall(safe.acquireFrame("/safe/held", 0, 0)).GetGranted().GetGrant()
			require.NotNil(t, held)
			var clients []*fuzzClient
			for i, name := range []string{"nobody", "reader", "user", "team", "ops"} {
				s := &fuzzClient{
					t: t, cluster: c, principal: name, isOperator: !hasACL || name == "ops",
					RequestGenerator: nodestest.RequestGenerator{Rand: rand.New(rand.NewPCG(seed, uint64(i)))},
				}
				s.network, _ = c.NewClientHost(name)
				clients = append(clients, s)
			}
			for range requestsPerFuzzClient {
				for _, s := range clients {
					s.sendRandomRequest()
				}
				_, err := safe.heartbeatStream.SendHeartbeats(safe.session)
				require.NoError(t, err)
			}
			still := safe.opsStream.MustCall(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Validate{Validate: &lockstepv1.Validate{
				Session: safe.session, Owner: held.GetOwner(), Path: held.GetPath(), Token: held.GetToken(),
			}}})
			require.True(t, still.GetValidated().GetHeld(), "%v", still)
			require.NotNil(t, safe.opsStream.MustCall(safe.acquireFrame("/safe/next", 0, 0)).GetGranted())
			for _, name := range c.Names() {
				c.Node(name).Replica().WithReadLock(func(e *engine.Engine) { require.NoError(t, e.CheckInvariants(), name) })
			}
		})
	})
}

type fuzzClient struct {
	nodestest.RequestGenerator
	t         *testing.T
	cluster   *nodestest.Cluster
	principal string
	network   transport.Network
	// isOperator is set if the client can remove permissions and nodes.
	isOperator bool
	caller     *nodestest.RawClient
	// gatewayCaller is the caller for HandleRequest. It may be closed.
	gatewayCaller *serve.Caller
	session       uint64
}

func (c *fuzzClient) sendRandomRequest() {
	c.t.Helper()
	if c.caller == nil || c.IntN(60) == 0 {
		c.connect()
	}
	if c.IntN(10) == 0 {
		c.sendOnOtherStream()
		return
	}
	f := c.NextRequest()
	if c.isOperator && (f.GetSetAcl() != nil || f.GetChangeMember() != nil) {
		return
	}
	if c.IntN(5) == 0 {
		c.sendViaGateway(f)
		return
	}
	reply, err := c.caller.Send(f)
	if err != nil {
		c.caller = nil
		return
	}
	if c.IntN(3) > 0 {
		return
	}
	select {
	case a, open := <-reply:
		if !open {
			c.caller = nil
		}
		c.RecordSeenID(a.GetGranted().GetGrant().GetToken())
		c.RecordSeenID(a.GetQueued().GetWaiter())
		if c.IsSessionLost(a.GetRejection().GetReason()) {
			c.openSession()
		}
	case <-c.cluster.Clocks().Mono.After(20 * time.Millisecond):
	}
}

// sendViaGateway calls HandleRequest on a random node with a short timeout and checks the response type.
func (c *fuzzClient) sendViaGateway(f *lockstepv1.ClientFrame) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Duration(1+c.IntN(20_000))*time.Microsecond)
	defer cancel()
	if c.gatewayCaller == nil || c.IntN(10) == 0 {
		var err error
		c.gatewayCaller, err = c.cluster.Node(c.cluster.Names()[c.IntN(3)]).AdmitGatewayClient(transport.Peer{Principal: c.principal})
		if err != nil {
			return
		}
	}
	if c.IntN(2) == 0 { // move the session's events between the stream and this caller
		_, _ = serve.HandleRequest(ctx, c.gatewayCaller, bindSessionFrame(c.session, c.SessionSecret))
	}
	reply, err := serve.HandleRequest(ctx, c.gatewayCaller, f)
	if err != nil || reply.GetRejection() != nil {
		return
	}
	c.RecordSeenID(reply.GetGranted().GetGrant().GetToken())
	if strings.HasSuffix(string(f.BodyName()), "_lease") { // lease requests have no dedicated method
		require.True(c.t, reply.GetLeased() != nil || reply.GetDone() != nil, "%v", reply)
		return
	}
	if f.GetChangeKeys() != nil && reply.GetKeys() != nil || f.GetShareScript() != nil && reply.GetScript() != nil {
		return // Redis requests have no dedicated method either
	}
	if want, listed := responseFieldsByRequest[f.BodyName()]; listed {
		require.Equal(c.t, want, bodyField(reply).Name())
		return
	}
	response := bodyField(f).Message().FullName() + "Response"
	fields := lockstepv1.File_lockstep_v1_client_proto.Messages().ByName(response.Name()).Fields()
	require.NotNil(c.t, fields.ByNumber(bodyField(reply).Number()), "%s lacks the response %v", response, reply)
}

var responseFieldsByRequest = map[protoreflect.Name]protoreflect.Name{
	"take_permits": "rate_decision", "reset_limiter": "done", "ping": "pong",
	"get_run": "run_info", "start_run": "run_started", "finish_run": "run_finished", "list_runs": "run_list", "delete_run": "done",
	"list_jobs": "job_list", "search_runs": "run_matches", "list_limiters": "limiter_list",
}

func bodyField(frame proto.Message) protoreflect.FieldDescriptor {
	return frame.ProtoReflect().WhichOneof(frame.ProtoReflect().Descriptor().Oneofs().ByName("body"))
}

// connect opens a stream and a session on a random node.
func (c *fuzzClient) connect() {
	c.t.Helper()
	c.caller = nodestest.NewRawClient(c.t, c.cluster.Connect(c.network, c.cluster.Names()[c.IntN(3)]))
	c.openSession()
}

func (c *fuzzClient) openSession() {
	c.SessionSecret = fmt.Appendf(nil, "%s, with the random number %d", c.principal, c.Uint64())
	if opened, err := c.caller.Call(openSessionFrame(c.SessionSecret)); err == nil && opened.GetSessionOpened() != nil {
		c.session = opened.GetSessionOpened().GetSession()
		c.SetSession(c.session)
	}
}

// sendOnOtherStream sends frames on a stream other than the ops stream, or sends an arbitrary Hello.
func (c *fuzzClient) sendOnOtherStream() {
	c.t.Helper()
	purpose := transport.StreamPurpose(1 + c.IntN(5))
	conn := c.cluster.Connect(c.network, c.cluster.Names()[c.IntN(3)])
	defer conn.Close("done")
	stream, err := conn.OpenStream(c.t.Context(), purpose)
	if err != nil {
		return
	}
	hello := &lockstepv1.Hello{Kind: lockstepv1.Hello_KIND_CLIENT, Version: peers.ProtocolVersion, Cluster: nodestest.DefaultClusterName}
	if c.IntN(4) == 0 {
		c.FillMessage(hello)
	}
	var data []byte
	for _, m := range append([]proto.Message{hello}, c.randomFrames(purpose)...) {
		data, err = transport.AppendMessage(data, m)
		require.NoError(c.t, err)
	}
	go io.Copy(io.Discard, stream) //nolint:errcheck // the response is irrelevant
	if _, err := stream.Write(data); err == nil {
		<-c.cluster.Clocks().Mono.After(time.Millisecond)
	}
}

func (c *fuzzClient) randomFrames(purpose transport.StreamPurpose) (all []proto.Message) {
	for range c.IntN(8) {
		var m proto.Message = new(lockstepv1.PeerRequest)
		switch purpose {
		case transport.PurposeHeartbeat:
			m = new(lockstepv1.ClientFrame)
		case transport.PurposeWatch:
			m = new(lockstepv1.WatchRequest)
		case transport.PurposeBulk:
			m = new(lockstepv1.BackupRequest)
		}
		c.FillMessage(m)
		if f, ok := m.(*lockstepv1.ClientFrame); ok && c.IntN(4) > 0 {
			bundle := new(lockstepv1.SendHeartbeats)
			c.FillMessage(bundle)
			f.Id, f.Body = 1, &lockstepv1.ClientFrame_SendHeartbeats{SendHeartbeats: bundle}
		}
		all = append(all, m)
	}
	return all
}
