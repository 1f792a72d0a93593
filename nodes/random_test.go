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
	seedsPlayed = 6
	// stormRequests is how many requests each principal sends.
	stormRequests = 250
)

// FuzzRequestsOnStreams sends arbitrary requests from various principals on all stream types and through Handle.
// No node may halt or panic, and an unrelated client must keep its lock and be able to acquire another.
func FuzzRequestsOnStreams(f *testing.F) {
	for seed := range uint64(seedsPlayed) {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, seed uint64) {
		synctest.Test(t, func(t *testing.T) {
			c := nodestest.Start(t, nodestest.Config{Seed: seed})
			defer func() {
				c.Stop()
				<-c.Clocks().Mono.After(10 * time.Second) // let in-flight reads finish
			}()
			safe, ops := newRawClient(t, c, "safe", c.Leader()), newRawClient(t, c, "ops", c.Leader())
			governed := seed%3 > 0
			if governed {
				require.NotNil(t, ops.ops.Must(aclFrame(ops, 0, nodestest.Cast()...)).GetDone())
			}
			held := safe.ops.Must(safe.acquireFrame("/safe/held", 0, 0)).GetGranted().GetGrant()
			require.NotNil(t, held)
			var storms []*storm
			for i, name := range []string{"nobody", "reader", "user", "team", "ops"} {
				s := &storm{
					t: t, c: c, name: name, operator: !governed || name == "ops", Random: nodestest.Random{Rand: rand.New(rand.NewPCG(seed, uint64(i)))},
				}
				s.network, _ = c.Client(name)
				storms = append(storms, s)
			}
			for range stormRequests {
				for _, s := range storms {
					s.step()
				}
				_, err := safe.beats.Beat(safe.session)
				require.NoError(t, err)
			}
			still := safe.ops.Must(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Validate{Validate: &lockstepv1.Validate{
				Session: safe.session, Owner: held.GetOwner(), Path: held.GetPath(), Token: held.GetToken(),
			}}})
			require.True(t, still.GetValidated().GetHeld(), "%v", still)
			require.NotNil(t, safe.ops.Must(safe.acquireFrame("/safe/next", 0, 0)).GetGranted())
			for _, name := range c.Names() {
				c.Node(name).Replica().Read(func(e *engine.Engine) { require.NoError(t, e.CheckInvariants(), name) })
			}
		})
	})
}

// storm is a client that sends random requests.
type storm struct {
	nodestest.Random
	t       *testing.T
	c       *nodestest.Cluster
	name    string
	network transport.Network
	// operator is set if the client can remove permissions and nodes.
	operator bool
	caller   *nodestest.Caller
	// handled is the caller for Handle. It may be closed.
	handled *serve.Caller
	session uint64
}

func (s *storm) step() {
	s.t.Helper()
	if s.caller == nil || s.IntN(60) == 0 {
		s.connect()
	}
	if s.IntN(10) == 0 {
		s.other()
		return
	}
	f := s.Request()
	if s.operator && (f.GetSetAcl() != nil || f.GetChangeMember() != nil) {
		return
	}
	if s.IntN(5) == 0 {
		s.handle(f)
		return
	}
	answer, err := s.caller.Send(f)
	if err != nil {
		s.caller = nil
		return
	}
	if s.IntN(3) > 0 {
		return
	}
	select {
	case a, open := <-answer:
		if !open {
			s.caller = nil
		}
		s.Notice(a.GetGranted().GetGrant().GetToken())
		s.Notice(a.GetQueued().GetWaiter())
		if s.Ended(a.GetRejection().GetReason()) {
			s.open()
		}
	case <-s.c.Clocks().Mono.After(20 * time.Millisecond):
	}
}

// handle calls Handle on a random node with a short timeout and checks the response type.
func (s *storm) handle(f *lockstepv1.ClientFrame) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Duration(1+s.IntN(20_000))*time.Microsecond)
	defer cancel()
	if s.handled == nil || s.IntN(10) == 0 {
		var err error
		s.handled, err = s.c.Node(s.c.Names()[s.IntN(3)]).Admit(transport.Peer{Principal: s.name})
		if err != nil {
			return
		}
	}
	if s.IntN(2) == 0 { // move the session's events between the stream and this caller
		_, _ = serve.Handle(ctx, s.handled, bindSession(s.session, s.Secret))
	}
	answer, err := serve.Handle(ctx, s.handled, f)
	if err != nil || answer.GetRejection() != nil {
		return
	}
	s.Notice(answer.GetGranted().GetGrant().GetToken())
	if strings.HasSuffix(string(f.BodyName()), "_lease") { // lease requests have no dedicated method
		require.True(s.t, answer.GetLeased() != nil || answer.GetDone() != nil, "%v", answer)
		return
	}
	if f.GetChangeKeys() != nil && answer.GetKeys() != nil || f.GetShareScript() != nil && answer.GetScript() != nil {
		return // Redis requests have no dedicated method either
	}
	if want, listed := recordResponses[f.BodyName()]; listed {
		require.Equal(s.t, want, bodyField(answer).Name())
		return
	}
	response := bodyField(f).Message().FullName() + "Response"
	fields := lockstepv1.File_lockstep_v1_client_proto.Messages().ByName(response.Name()).Fields()
	require.NotNil(s.t, fields.ByNumber(bodyField(answer).Number()), "%s lacks the response %v", response, answer)
}

// recordResponses maps rate limit and run requests to their response types.
var recordResponses = map[protoreflect.Name]protoreflect.Name{
	"take_permits": "rate_decision", "reset_limiter": "done",
	"get_run": "run_info", "start_run": "run_started", "finish_run": "run_finished", "list_runs": "run_list", "delete_run": "done",
}

func bodyField(frame proto.Message) protoreflect.FieldDescriptor {
	return frame.ProtoReflect().WhichOneof(frame.ProtoReflect().Descriptor().Oneofs().ByName("body"))
}

// connect opens a stream and a session on a random node.
func (s *storm) connect() {
	s.t.Helper()
	s.caller = nodestest.NewCaller(s.t, s.c.Connect(s.network, s.c.Names()[s.IntN(3)]))
	s.open()
}

func (s *storm) open() {
	s.Secret = fmt.Appendf(nil, "%s, with the random number %d", s.name, s.Uint64())
	if opened, err := s.caller.Call(openSession(s.Secret)); err == nil && opened.GetSessionOpened() != nil {
		s.session = opened.GetSessionOpened().GetSession()
		s.Begin(s.session)
	}
}

// other sends frames on a stream other than the ops stream, or sends an arbitrary Hello.
func (s *storm) other() {
	s.t.Helper()
	purpose := transport.Purpose(1 + s.IntN(5))
	conn := s.c.Connect(s.network, s.c.Names()[s.IntN(3)])
	defer conn.Close("done")
	stream, err := conn.OpenStream(s.t.Context(), purpose)
	if err != nil {
		return
	}
	hello := &lockstepv1.Hello{Kind: lockstepv1.Hello_KIND_CLIENT, Version: peers.Version, Cluster: nodestest.Name}
	if s.IntN(4) == 0 {
		s.Fill(hello)
	}
	var data []byte
	for _, m := range append([]proto.Message{hello}, s.frames(purpose)...) {
		data, err = transport.AppendMessage(data, m)
		require.NoError(s.t, err)
	}
	go io.Copy(io.Discard, stream) //nolint:errcheck // the response is irrelevant
	if _, err := stream.Write(data); err == nil {
		<-s.c.Clocks().Mono.After(time.Millisecond)
	}
}

func (s *storm) frames(purpose transport.Purpose) (all []proto.Message) {
	for range s.IntN(8) {
		var m proto.Message = new(lockstepv1.PeerRequest)
		switch purpose {
		case transport.PurposeHeartbeat:
			m = new(lockstepv1.ClientFrame)
		case transport.PurposeWatch:
			m = new(lockstepv1.WatchRequest)
		case transport.PurposeBulk:
			m = new(lockstepv1.BackupRequest)
		}
		s.Fill(m)
		if f, is := m.(*lockstepv1.ClientFrame); is && s.IntN(4) > 0 {
			bundle := new(lockstepv1.SendHeartbeats)
			s.Fill(bundle)
			f.Id, f.Body = 1, &lockstepv1.ClientFrame_SendHeartbeats{SendHeartbeats: bundle}
		}
		all = append(all, m)
	}
	return all
}
