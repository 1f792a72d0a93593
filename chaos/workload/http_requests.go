package workload

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/chaos/fault"
	"lockstep/chaos/plan"
	"lockstep/chaos/trafficlog"
	"lockstep/client"
	"lockstep/internal/clientapi"
	"lockstep/linearizability/history"
)

const headerSession = "Lockstep-Session"

// askSession sends a session request and returns the response. It records each attempt for the
// reference-model oracle.
func askSession[In any](ctx context.Context, s *httpSession, method string, request *In) (answer *lockstepv1.NodeFrame, err error) {
	ctx, cancel := s.within(ctx, leaseTimeout)
	defer cancel()
	sending := s.sendingOf(any(request).(proto.Message))
	err = s.http.retry(ctx, s.step.ResendRequests, func(node string) error {
		sending.Attempt++
		sending.Node = node
		answer, err = attemptSession(ctx, s, sending, method, request)
		return err
	})
	switch {
	case err == nil:
		return answer, nil
	case sending.Attempt > 1 && (frameIn(err).GetRejection() == nil || reasonOf(err) == "wrong_credential" && s.mayBeRestored()):
		// An earlier attempt may still have succeeded, for example before a restore invalidated the secret.
		return nil, &client.Error{Err: client.ErrOutcomeUnknown, Detail: err.Error()}
	}
	return nil, clientError(err)
}

// attemptSession sends and records one attempt. On error, it also returns the rejection or problem
// frame, if any.
func attemptSession[In any](
	ctx context.Context, s *httpSession, sending clientapi.RequestAttempt, method string, request *In,
) (*lockstepv1.NodeFrame, error) {
	s.observer().OnRequest(sending)
	// Every response type can be decoded as a NodeFrame.
	response, err := post[lockstepv1.NodeFrame](ctx, s.http, urlOf(sending.Node, method), s.header, request)
	if err != nil {
		s.recordError(sending, err)
		return frameIn(err), err
	}
	if response.Msg.GetSessionOpened() != nil {
		s.header = http.Header{headerSession: response.Header()[headerSession]}
	}
	s.observer().OnResponse(sending, response.Msg)
	return response.Msg, nil
}

func (s *httpSession) mayBeRestored() bool {
	return slices.ContainsFunc(s.cfg.Plan.Faults, func(f plan.Fault) bool {
		return fault.KindOf(f.Effect).Needs.Has(fault.CanRestore | fault.CanSwapDisks)
	})
}

func (s *httpSession) observer() *trafficlog.Observer {
	return trafficlog.New(s.cfg.Client, 1, s.http.record, s.deps.Now)
}

func (s *httpSession) sendingOf(request proto.Message) clientapi.RequestAttempt {
	return clientapi.RequestAttempt{CallID: firstHTTPCall + s.deps.NextOp(), Frame: withBody(new(lockstepv1.ClientFrame), request)}
}

// recordError records the rejection or problem carried by err. Gateways bind the session first, so
// session errors are recorded as responses to BindSession, which is not logged.
func (s *httpSession) recordError(sending clientapi.RequestAttempt, err error) {
	answer := frameIn(err)
	if answer == nil {
		return
	}
	if reason := reasonOf(err); strings.HasPrefix(reason, "session_") || reason == "wrong_credential" { // a restore invalidates secrets
		node := sending.Node
		sending = s.sendingOf(&lockstepv1.BindSession{Session: s.id})
		sending.Attempt, sending.Node = 1, node
		s.observer().OnRequest(sending)
	}
	s.observer().OnResponse(sending, answer)
}

// frameIn returns the detail of an error as a frame, or nil.
func frameIn(err error) *lockstepv1.NodeFrame {
	failed, is := errors.AsType[*connect.Error](err)
	if !is || len(failed.Details()) == 0 {
		return nil
	}
	detail, err := failed.Details()[0].Value()
	if err != nil {
		panic("workload: malformed error detail from the HTTP API: " + err.Error())
	}
	return withBody(new(lockstepv1.NodeFrame), detail)
}

// withBody stores body in the frame field of the matching type.
func withBody[F proto.Message](frame F, body proto.Message) F {
	fields := frame.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		if fields.Get(i).Message() == body.ProtoReflect().Descriptor() {
			frame.ProtoReflect().Set(fields.Get(i), protoreflect.ValueOfMessage(body.ProtoReflect()))
		}
	}
	return frame
}

func positionOf(p *lockstepv1.Position) history.Position {
	return history.Position{Index: p.GetIndex(), Ordinal: p.GetOrdinal()}
}

func forged(session uint64) string { return fmt.Sprintf("%d.%x", session, "the secret of nobody") }

// sendHeartbeat sends one heartbeat request. It sometimes prepends a forged heartbeat for another session.
func (s *httpSession) sendHeartbeat(ctx context.Context, node string) (*lockstepv1.HeartbeatResult, error) {
	sessions := s.header[headerSession]
	forges := s.neighbour != 0 && s.neighbour != s.id && s.draw(3) == 0
	if forges {
		sessions = append([]string{forged(s.neighbour)}, sessions...)
	}
	url := urlOf(node, "SessionService/SendHeartbeats")
	response, err := post[lockstepv1.NodeFrame](ctx, s.http, url, http.Header{headerSession: sessions}, new(lockstepv1.SendHeartbeats))
	if err != nil {
		return nil, err
	}
	results := response.Msg.GetHeartbeatReply().GetResults()
	if forges {
		s.recordTheft(s.neighbour, "SendHeartbeats", results[0].GetState() == lockstepv1.HeartbeatResult_STATE_ALIVE)
	}
	return results[len(sessions)-1], nil
}

// recordTheft records an attempt to use another caller's session, and whether the node accepted it.
func (s *httpSession) recordTheft(session uint64, method string, served bool) {
	c, r := s.callOf(history.OpStealSession), history.Return{Outcome: history.OutcomeRejected, Detail: method}
	c.Worker, c.Session = s.name+".thief", session
	if served {
		r.Outcome = history.OutcomeOK
	}
	s.returned(s.call(c), r)
}

// forge calls GetSession with a wrong or missing secret. Like a proxy, it usually reuses a connection
// that has carried the correct secret.
func (s *httpSession) forge(ctx context.Context) {
	header := http.Header{}
	if s.draw(3) > 0 {
		header.Set(headerSession, forged(s.id))
	}
	op := s.call(s.callOf(history.OpStealSession))
	url := urlOf(s.http.node(), "SessionService/GetSession")
	_, err := post[lockstepv1.NodeFrame](ctx, s.http, url, header, &lockstepv1.GetSession{Session: s.id})
	s.concluded(op, history.OpStealSession, err)
}

// follow keeps a Follow stream open until ctx is done. Each stream is recorded as one operation in the history.
func (s *httpSession) follow(ctx context.Context) {
	c := s.callOf(history.OpFollowSession)
	c.Worker += ".follower"
	for {
		op := s.call(c)
		r := s.readStream(ctx)
		s.mono.Now() // blocks while the simulated process is paused
		s.returned(op, r)
		if !s.sleep(ctx, maxPause) {
			return
		}
	}
}

func (s *httpSession) readStream(ctx context.Context) history.Return {
	r := history.Return{Outcome: history.OutcomeRejected}
	sending := s.sendingOf(&lockstepv1.GetSession{Session: s.id})
	sending.Attempt, sending.Node = 1, s.http.node()
	s.observer().OnRequest(sending)
	request := connect.NewRequest(&lockstepv1.FollowRequest{KeepaliveMs: 250 * uint32(s.draw(2))})
	request.Header().Set(headerSession, s.header.Get(headerSession))
	url := urlOf(sending.Node, "SessionService/Follow")
	method := connect.NewClient[lockstepv1.FollowRequest, lockstepv1.FollowResponse](s.http.carrier, url, s.http.encoding)
	stream, err := method.CallServerStream(ctx, request)
	if err != nil {
		return r
	}
	defer stream.Close()
	var all []history.FollowMessage
	for stream.Receive() {
		s.mono.Now() // blocks while the simulated process is paused
		m := stream.Msg()
		if state := m.GetSessionState(); state != nil {
			s.observer().OnResponse(sending, withBody(new(lockstepv1.NodeFrame), state))
			r.Outcome, r.View.Position = history.OutcomeOK, positionOf(state.GetPosition())
		}
		if answer := m.GetResponse(); answer != nil {
			all = append(all, history.FollowMessage{Sequence: answer.GetSequence()})
		}
		for _, e := range m.GetSessionEvents().GetEvents() {
			all = append(all, history.FollowMessage{Position: positionOf(e.GetPosition())})
			select {
			case s.news <- struct{}{}:
			default:
			}
		}
	}
	r.FollowMessages = history.ListOf(all...)
	return r
}
