package workload

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connectproto"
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

const sessionHeaderName = "Lockstep-Session"

// sendSessionRequest sends a session request and returns the response. It records each attempt for the
// reference-model oracle.
func sendSessionRequest[In any](ctx context.Context, s *httpSession, method string, request *In) (response *lockstepv1.NodeFrame,
	err error,
) {
	ctx, cancel := s.withTimeout(ctx, leaseTimeout)
	defer cancel()
	attempt := s.newRequestAttempt(any(request).(proto.Message))
	err = s.apiClient.sendWithRetries(ctx, s.step.ResendRequests, func(node string) error {
		attempt.Attempt++
		attempt.Node = node
		response, err = sendSessionAttempt(ctx, s, attempt, method, request)
		return err
	})
	switch {
	case err == nil:
		return response, nil
	case attempt.Attempt > 1 && (frameFromError(err).GetRejection() == nil ||
		permanentErrorReason(err) == "wrong_credential" && s.planMayRestoreCluster()):
		// An earlier attempt may still have succeeded, for example before a restore invalidated the secret.
		return nil, &client.Error{Err: client.ErrOutcomeUnknown, Detail: err.Error()}
	}
	return nil, toClientError(err)
}

// sendSessionAttempt sends and records one attempt. On error, it also returns the rejection or problem
// frame, if any.
func sendSessionAttempt[In any](
	ctx context.Context, s *httpSession, attempt clientapi.RequestAttempt, method string, request *In,
) (*lockstepv1.NodeFrame, error) {
	s.newTrafficObserver().OnRequest(attempt)
	// Every response type can be decoded as a NodeFrame.
	response, err := postRPC[lockstepv1.NodeFrame](ctx, s.apiClient, rpcEndpoint{attempt.Node, method}, s.credentialHeader, request)
	if err != nil {
		s.recordErrorResponse(attempt, err)
		return frameFromError(err), err
	}
	if response.message.GetSessionOpened() != nil {
		s.credentialHeader = http.Header{sessionHeaderName: response.header.Values(sessionHeaderName)}
	}
	s.newTrafficObserver().OnResponse(attempt, response.message)
	return response.message, nil
}

func (s *httpSession) planMayRestoreCluster() bool {
	return slices.ContainsFunc(s.cfg.Plan.Faults, func(f plan.Fault) bool {
		return fault.KindOf(f.Effect).RequiredCaps.Has(fault.CanRestore | fault.CanSwapDisks)
	})
}

func (s *httpSession) newTrafficObserver() *trafficlog.Observer {
	return trafficlog.New(s.cfg.ClientName, 1, s.apiClient.recorder, s.deps.Now)
}

func (s *httpSession) newRequestAttempt(request proto.Message) clientapi.RequestAttempt {
	return clientapi.RequestAttempt{CallID: httpCallNumberBase + s.deps.NextOpID(), Frame: setFrameBody(new(lockstepv1.ClientFrame), request)}
}

// recordErrorResponse records the rejection or problem carried by err. Gateways bind the session first, so
// session errors are recorded as responses to BindSession, which is not logged.
func (s *httpSession) recordErrorResponse(attempt clientapi.RequestAttempt, err error) {
	response := frameFromError(err)
	if response == nil {
		return
	}
	// a restore invalidates secrets
	if reason := permanentErrorReason(err); strings.HasPrefix(reason, "session_") || reason == "wrong_credential" {
		node := attempt.Node
		attempt = s.newRequestAttempt(&lockstepv1.BindSession{Session: s.id})
		attempt.Attempt, attempt.Node = 1, node
		s.newTrafficObserver().OnRequest(attempt)
	}
	s.newTrafficObserver().OnResponse(attempt, response)
}

func frameFromError(err error) *lockstepv1.NodeFrame {
	if isUnauthenticated(err) { // has no detail, but promises that the attempt was not executed
		return setFrameBody(new(lockstepv1.NodeFrame), &lockstepv1.Problem{Code: lockstepv1.Code_CODE_NOT_PERMITTED})
	}
	connectErr, ok := errors.AsType[*connect.Error](err)
	if !ok || len(connectErr.Details()) == 0 {
		return nil
	}
	detail, err := connectproto.UnmarshalErrorDetail(connectErr.Details()[0])
	if err != nil {
		panic("workload: malformed error detail from the HTTP API: " + err.Error())
	}
	return setFrameBody(new(lockstepv1.NodeFrame), detail)
}

// setFrameBody stores body in the frame field of the matching type.
func setFrameBody[F proto.Message](frame F, body proto.Message) F {
	fields := frame.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		if fields.Get(i).Message() == body.ProtoReflect().Descriptor() {
			frame.ProtoReflect().Set(fields.Get(i), protoreflect.ValueOfMessage(body.ProtoReflect()))
		}
	}
	return frame
}

func positionFromProto(p *lockstepv1.Position) history.Position {
	return history.Position{Index: p.GetIndex(), Ordinal: p.GetOrdinal()}
}

func forgedCredential(session uint64) string {
	return fmt.Sprintf("%d.%x", session, "the secret of nobody")
}

// postHeartbeat sends one heartbeat request. It sometimes prepends a forged heartbeat for another session.
func (s *httpSession) postHeartbeat(ctx context.Context, node string) (*lockstepv1.HeartbeatResult, error) {
	sessions := s.credentialHeader[sessionHeaderName]
	addForged := s.previousSessionID != 0 && s.previousSessionID != s.id && s.randIntN(3) == 0
	if addForged {
		sessions = append([]string{forgedCredential(s.previousSessionID)}, sessions...)
	}
	to := rpcEndpoint{node, "SessionService/SendHeartbeats"}
	response, err := postRPC[lockstepv1.NodeFrame](ctx, s.apiClient, to, http.Header{sessionHeaderName: sessions},
		new(lockstepv1.SendHeartbeats))
	if err != nil {
		return nil, err
	}
	results := response.message.GetHeartbeatReply().GetResults()
	if addForged {
		s.recordHijackAttempt(s.previousSessionID, "SendHeartbeats", results[0].GetState() == lockstepv1.HeartbeatResult_STATE_ALIVE)
	}
	return results[len(sessions)-1], nil
}

// recordHijackAttempt records an attempt to use another caller's session, and whether the node accepted it.
func (s *httpSession) recordHijackAttempt(session uint64, method string, accepted bool) {
	c, r := s.newSessionHistoryCall(history.OpStealSession), history.Return{Outcome: history.OutcomeRejected, Detail: method}
	c.Worker, c.Session = s.name+".thief", session
	if accepted {
		r.Outcome = history.OutcomeOK
	}
	s.recordReturn(s.recordCall(c), r)
}

// sendForgedRequest calls GetSession with a wrong or missing secret. Like a proxy, it usually reuses a connection
// that has carried the correct secret.
func (s *httpSession) sendForgedRequest(ctx context.Context) {
	header := http.Header{}
	if s.randIntN(3) > 0 {
		header.Set(sessionHeaderName, forgedCredential(s.id))
	}
	op := s.recordCall(s.newSessionHistoryCall(history.OpStealSession))
	to := rpcEndpoint{s.apiClient.pickNode(), "SessionService/GetSession"}
	_, err := postRPC[lockstepv1.NodeFrame](ctx, s.apiClient, to, header, &lockstepv1.GetSession{Session: s.id})
	s.recordOutcome(op, history.OpStealSession, err)
}

// followEvents keeps a Follow stream open until ctx is done. Each stream is recorded as one
// operation in the history.
func (s *httpSession) followEvents(ctx context.Context) {
	c := s.newSessionHistoryCall(history.OpFollowSession)
	c.Worker += ".follower"
	for {
		op := s.recordCall(c)
		r := s.readFollowStream(ctx)
		s.monoClock.Now() // blocks while the simulated process is paused
		s.recordReturn(op, r)
		if !s.sleep(ctx, maxBackoff) {
			return
		}
	}
}

func (s *httpSession) readFollowStream(ctx context.Context) history.Return {
	r := history.Return{Outcome: history.OutcomeRejected}
	attempt := s.newRequestAttempt(&lockstepv1.GetSession{Session: s.id})
	attempt.Attempt, attempt.Node = 1, s.apiClient.pickNode()
	s.newTrafficObserver().OnRequest(attempt)
	header := http.Header{sessionHeaderName: {s.credentialHeader.Get(sessionHeaderName)}}
	ctx, rpcClient, spec := s.apiClient.prepareRPC(ctx, rpcEndpoint{attempt.Node, "SessionService/Follow"}, header)
	spec.StreamType = connect.StreamTypeServer
	stream, err := rpcClient.CallServerStream(ctx, spec, &lockstepv1.FollowRequest{KeepaliveMs: 250 * uint32(s.randIntN(2))})
	if err != nil {
		return r
	}
	defer stream.Close()
	var messages []history.FollowMessage
	for {
		m := new(lockstepv1.FollowResponse)
		if stream.Receive(m) != nil {
			break
		}
		s.monoClock.Now() // blocks while the simulated process is paused
		if state := m.GetSessionState(); state != nil {
			s.newTrafficObserver().OnResponse(attempt, setFrameBody(new(lockstepv1.NodeFrame), state))
			r.Outcome, r.View.Position = history.OutcomeOK, positionFromProto(state.GetPosition())
		}
		if response := m.GetResponse(); response != nil {
			messages = append(messages, history.FollowMessage{Sequence: response.GetSequence()})
		}
		for _, e := range m.GetSessionEvents().GetEvents() {
			messages = append(messages, history.FollowMessage{Position: positionFromProto(e.GetPosition())})
			select {
			case s.eventCh <- struct{}{}:
			default:
			}
		}
	}
	r.FollowMessages = history.ListOf(messages...)
	return r
}
