package workload

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/chaos/plan"
	"lockstep/client"
	"lockstep/internal/clientapi"
	"lockstep/linearizability/history"
	"lockstep/transport"
)

// hijackTimeout is the timeout for an attempt to hijack a session. A node without a leader may never respond.
const hijackTimeout = 3 * time.Second

// wrongSecret is an invalid secret with the same length as a real one.
var wrongSecret = make([]byte, 32)

// hijackConn is an open connection to one node, with its newest stream.
type hijackConn struct {
	node   string
	conn   transport.Conn
	stream transport.Stream
}

func (c *hijackConn) close() {
	if c.conn != nil {
		_ = c.conn.Close("") // the node may have closed it
	}
	*c = hijackConn{}
}

// runHijackSession sends raw protocol frames, because client.Client cannot produce these requests.
func (w *worker) runHijackSession(ctx context.Context, step *plan.HijackSession) bool {
	victim, found := w.deps.Credentials.Find(step.VictimWorker)
	if !found {
		return false
	}
	if step.RebindOnly {
		ctx, cancel := w.withTimeout(ctx, hijackTimeout)
		defer cancel()
		_, err := w.bindOnNewConn(ctx, step.Node, victim)
		return err == nil
	}
	// The attack needs a valid session. It has no waiters, so diverting its events is harmless.
	ws := newWorkerSession(w.clientProcess, w.name)
	ws.isUnpublished = true
	session := ws.ensureSession(ctx, w.name)
	if session == nil {
		return false
	}
	defer ws.endSession(ctx, w.name)
	op := w.recordCall(history.Call{Worker: w.name, Operation: history.OpStealSession, Session: victim.Session})
	breach, err := w.attemptHijack(ctx, step.Node, victim, clientapi.Of(session).Credential())
	switch {
	case breach != "":
		w.recordReturn(op, history.Return{Outcome: history.OutcomeOK, Detail: breach})
	case err != nil:
		w.recordReturn(op, history.Return{Outcome: history.OutcomeUnknown, Detail: err.Error()})
	default:
		w.recordReturn(op, history.Return{Outcome: history.OutcomeRejected})
	}
	return err == nil
}

// bindOnNewConn binds a session to a new connection, which is closed when ctx is done.
func (w *worker) bindOnNewConn(ctx context.Context, node string, c clientapi.SessionCredential) (*rawStream, error) {
	conn, err := w.deps.Network.Dial(ctx, w.deps.NodeAddress(node))
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close("") })
	opsStream, err := openRawStream(ctx, conn, transport.PurposeOps)
	if err != nil {
		return nil, err
	}
	return opsStream, opsStream.roundTrip(new(lockstepv1.NodeFrame), &lockstepv1.ClientFrame{Id: 1, Body: newBindSessionBody(c, c.Secret)})
}

// attemptHijack sends unauthorized requests for the victim's session and describes any that succeeded. It
// then tries to corrupt the node's session bindings for the next attempt.
func (w *worker) attemptHijack(ctx context.Context, node string, victim, attacker clientapi.SessionCredential) (breach string, err error) {
	ctx, cancel := w.withTimeout(ctx, hijackTimeout)
	defer cancel()
	hijack := &w.lastHijackConn
	if hijack.node != node || hijack.conn == nil {
		hijack.close()
		conn, err := w.deps.Network.Dial(ctx, w.deps.NodeAddress(node))
		if err != nil {
			return "", err
		}
		hijack.node, hijack.conn = node, conn
	}
	defer func() {
		if err != nil {
			hijack.close()
		}
	}()
	conn := hijack.conn
	defer context.AfterFunc(ctx, func() { _ = conn.Close("") })()
	if breach, err := hijackViaHeartbeat(ctx, conn, victim); breach != "" || err != nil {
		return breach, err
	}
	opsStream, err := openRawStream(ctx, conn, transport.PurposeOps)
	if err != nil {
		return "", err
	}
	if breach, err := opsStream.hijackViaRequests(victim, attacker); breach != "" || err != nil {
		return breach, err
	}
	if hijack.stream != nil {
		hijack.stream.Reset()
	}
	hijack.stream = opsStream.stream // keep the stream and its bindings alive
	return opsStream.hijackViaDuplicateID(victim, attacker)
}

func hijackViaHeartbeat(ctx context.Context, conn transport.Conn, victim clientapi.SessionCredential) (breach string, err error) {
	r, err := openRawStream(ctx, conn, transport.PurposeHeartbeat)
	if err != nil {
		return "", err
	}
	defer r.stream.Reset()
	heartbeat := &lockstepv1.Heartbeat{Session: victim.Session}
	batch := &lockstepv1.SendHeartbeats{Heartbeats: []*lockstepv1.Heartbeat{heartbeat}}
	reply := new(lockstepv1.NodeFrame)
	err = r.roundTrip(reply, &lockstepv1.ClientFrame{Id: 1, Body: &lockstepv1.ClientFrame_SendHeartbeats{SendHeartbeats: batch}})
	for _, result := range reply.GetHeartbeatReply().GetResults() {
		if v := result.GetState(); v != lockstepv1.HeartbeatResult_STATE_NOT_BOUND {
			breach = "heartbeat returned " + v.String()
		}
	}
	return breach, err
}

// hijackViaRequests tries to read, end and bind the victim's session with wrong secrets.
func (r *rawStream) hijackViaRequests(victim, attacker clientapi.SessionCredential) (breach string, err error) {
	session := victim.Session
	header := &lockstepv1.RequestHeader{Session: session, Sequence: 1}
	for _, f := range []*lockstepv1.ClientFrame{
		{Id: 1, Body: &lockstepv1.ClientFrame_GetSession{GetSession: &lockstepv1.GetSession{Session: session}}},
		{Id: 2, Body: &lockstepv1.ClientFrame_EndSession{EndSession: &lockstepv1.EndSession{Header: header}}},
		{Id: 3, Body: newBindSessionBody(victim, wrongSecret)},
		{Id: 4, Body: newBindSessionBody(victim, attacker.Secret)},
	} {
		response := new(lockstepv1.NodeFrame)
		if err := r.roundTrip(response, f); err != nil {
			return "", err
		}
		rejected := response.GetRejection() != nil && f.GetBindSession() != nil // other request types must fail with a Problem
		if response.GetProblem() == nil && !rejected {
			return fmt.Sprintf("%T returned %T", f.GetBody(), response.GetBody()), nil
		}
	}
	return "", nil
}

func newBindSessionBody(c clientapi.SessionCredential, secret []byte) *lockstepv1.ClientFrame_BindSession {
	return &lockstepv1.ClientFrame_BindSession{BindSession: &lockstepv1.BindSession{
		Session: c.Session, Secret: secret,
	}}
}

// rawStream is a protocol stream that bypasses the client.
type rawStream struct {
	stream      transport.Stream
	frameReader *transport.FrameReader
}

func openRawStream(ctx context.Context, conn transport.Conn, purpose transport.StreamPurpose) (*rawStream, error) {
	stream, err := conn.OpenStream(ctx, purpose)
	if err != nil {
		return nil, err
	}
	r := &rawStream{stream, transport.NewFrameReader(stream, transport.MaxFrameSize)}
	return r, r.roundTrip(new(lockstepv1.Welcome), &lockstepv1.Hello{Kind: lockstepv1.Hello_KIND_CLIENT, Version: client.ProtocolVersion})
}

func (r *rawStream) roundTrip(response, request proto.Message) error {
	if err := r.send(request); err != nil {
		return err
	}
	return r.readResponse(response)
}

func (r *rawStream) send(requests ...proto.Message) error {
	var frames []byte
	for _, m := range requests {
		var err error
		frames, err = transport.AppendMessage(frames, m)
		if err != nil {
			return err
		}
	}
	_, err := r.stream.Write(frames)
	return err
}

// readResponse reads the next response, skipping pushed messages.
func (r *rawStream) readResponse(response proto.Message) error {
	for {
		if err := transport.ReadMessage(r.frameReader, response); err != nil {
			return err
		}
		if f, ok := response.(*lockstepv1.NodeFrame); !ok || f.GetId() != 0 {
			return nil
		}
	}
}

// hijackViaDuplicateID sends two requests with the same ID. The first binds the attacker's own session, the
// second the victim's with a wrong secret.
func (r *rawStream) hijackViaDuplicateID(victim, attacker clientapi.SessionCredential) (breach string, err error) {
	const id = 7
	if err := r.send(
		&lockstepv1.ClientFrame{Id: id, Body: newBindSessionBody(attacker, attacker.Secret)},
		&lockstepv1.ClientFrame{Id: id, Body: newBindSessionBody(victim, wrongSecret)},
	); err != nil {
		return "", err
	}
	boundCount := 0
	for range 2 {
		response := new(lockstepv1.NodeFrame)
		if err := r.readResponse(response); err != nil {
			return "", err
		}
		if response.GetSessionBound() != nil {
			boundCount++
		}
	}
	if boundCount == 2 {
		return "session bound with a wrong secret", nil
	}
	return "", nil
}
