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

// stealTimeout is the timeout for an attempt to hijack a session. A node without a leader may never respond.
const stealTimeout = 3 * time.Second

// wrongSecret is an invalid secret with the same length as a real one.
var wrongSecret = make([]byte, 32)

// hijackConn is an open connection to one node, with its newest stream.
type hijackConn struct {
	node   string
	conn   transport.Conn
	stream transport.Stream
}

func (t *hijackConn) end() {
	if t.conn != nil {
		_ = t.conn.Close("") // the node may have closed it
	}
	*t = hijackConn{}
}

// steal sends raw protocol frames, because client.Client cannot produce these requests.
func (w *worker) steal(ctx context.Context, a *plan.HijackSession) bool {
	victim, found := w.deps.Board.Find(a.VictimWorker)
	if !found {
		return false
	}
	if a.RebindOnly {
		ctx, cancel := w.within(ctx, stealTimeout)
		defer cancel()
		_, err := w.bind(ctx, a.Node, victim)
		return err == nil
	}
	// The attack needs a valid session. It has no waiters, so diverting its events is harmless.
	own := newSlot(w.process, w.name)
	own.secret = true
	session := own.session(ctx, w.name)
	if session == nil {
		return false
	}
	defer own.end(ctx, w.name)
	op := w.call(history.Call{Worker: w.name, Operation: history.OpStealSession, Session: victim.Session})
	got, err := w.speakFor(ctx, a.Node, victim, clientapi.Of(session).Credential())
	switch {
	case got != "":
		w.returned(op, history.Return{Outcome: history.OutcomeOK, Detail: got})
	case err != nil:
		w.returned(op, history.Return{Outcome: history.OutcomeUnknown, Detail: err.Error()})
	default:
		w.returned(op, history.Return{Outcome: history.OutcomeRejected})
	}
	return err == nil
}

// bind binds a session to a new connection, which is closed when ctx is done.
func (w *worker) bind(ctx context.Context, node string, c clientapi.SessionCredential) (*raw, error) {
	conn, err := w.deps.Network.Dial(ctx, w.deps.Address(node))
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close("") })
	ops, err := openRaw(ctx, conn, transport.PurposeOps)
	if err != nil {
		return nil, err
	}
	return ops, ops.ask(new(lockstepv1.NodeFrame), &lockstepv1.ClientFrame{Id: 1, Body: binding(c, c.Secret)})
}

// speakFor sends unauthorized requests for the victim's session and describes any that succeeded. It
// then tries to corrupt the node's session bindings for the next attempt.
func (w *worker) speakFor(ctx context.Context, node string, victim, own clientapi.SessionCredential) (got string, err error) {
	ctx, cancel := w.within(ctx, stealTimeout)
	defer cancel()
	t := &w.theft
	if t.node != node || t.conn == nil {
		t.end()
		conn, err := w.deps.Network.Dial(ctx, w.deps.Address(node))
		if err != nil {
			return "", err
		}
		t.node, t.conn = node, conn
	}
	defer func() {
		if err != nil {
			t.end()
		}
	}()
	conn := t.conn
	defer context.AfterFunc(ctx, func() { _ = conn.Close("") })()
	if got, err := beatFor(ctx, conn, victim); got != "" || err != nil {
		return got, err
	}
	ops, err := openRaw(ctx, conn, transport.PurposeOps)
	if err != nil {
		return "", err
	}
	if got, err := ops.askFor(victim, own); got != "" || err != nil {
		return got, err
	}
	if t.stream != nil {
		t.stream.Reset()
	}
	t.stream = ops.stream // keep the stream and its bindings alive
	return ops.confuse(victim, own)
}

// beatFor sends a heartbeat for the victim.
func beatFor(ctx context.Context, conn transport.Conn, victim clientapi.SessionCredential) (got string, err error) {
	r, err := openRaw(ctx, conn, transport.PurposeHeartbeat)
	if err != nil {
		return "", err
	}
	defer r.stream.Reset()
	beat := &lockstepv1.Heartbeat{Session: victim.Session}
	bundle := &lockstepv1.SendHeartbeats{Heartbeats: []*lockstepv1.Heartbeat{beat}}
	reply := new(lockstepv1.NodeFrame)
	err = r.ask(reply, &lockstepv1.ClientFrame{Id: 1, Body: &lockstepv1.ClientFrame_SendHeartbeats{SendHeartbeats: bundle}})
	for _, result := range reply.GetHeartbeatReply().GetResults() {
		if v := result.GetState(); v != lockstepv1.HeartbeatResult_STATE_NOT_BOUND {
			got = "heartbeat returned " + v.String()
		}
	}
	return got, err
}

// askFor tries to read, end and bind the victim's session with wrong secrets.
func (r *raw) askFor(victim, own clientapi.SessionCredential) (got string, err error) {
	session := victim.Session
	header := &lockstepv1.RequestHeader{Session: session, Sequence: 1}
	for _, f := range []*lockstepv1.ClientFrame{
		{Id: 1, Body: &lockstepv1.ClientFrame_GetSession{GetSession: &lockstepv1.GetSession{Session: session}}},
		{Id: 2, Body: &lockstepv1.ClientFrame_EndSession{EndSession: &lockstepv1.EndSession{Header: header}}},
		{Id: 3, Body: binding(victim, wrongSecret)},
		{Id: 4, Body: binding(victim, own.Secret)},
	} {
		response := new(lockstepv1.NodeFrame)
		if err := r.ask(response, f); err != nil {
			return "", err
		}
		rejected := response.GetRejection() != nil && f.GetBindSession() != nil // other request types must fail with a Problem
		if response.GetProblem() == nil && !rejected {
			return fmt.Sprintf("%T returned %T", f.GetBody(), response.GetBody()), nil
		}
	}
	return "", nil
}

func binding(c clientapi.SessionCredential, secret []byte) *lockstepv1.ClientFrame_BindSession {
	return &lockstepv1.ClientFrame_BindSession{BindSession: &lockstepv1.BindSession{
		Session: c.Session, Secret: secret,
	}}
}

// raw is a protocol stream that bypasses the client.
type raw struct {
	stream transport.Stream
	frames *transport.FrameReader
}

func openRaw(ctx context.Context, conn transport.Conn, purpose transport.Purpose) (*raw, error) {
	stream, err := conn.OpenStream(ctx, purpose)
	if err != nil {
		return nil, err
	}
	r := &raw{stream, transport.NewFrameReader(stream, transport.MaxFrame)}
	return r, r.ask(new(lockstepv1.Welcome), &lockstepv1.Hello{Kind: lockstepv1.Hello_KIND_CLIENT, Version: client.ProtocolVersion})
}

// ask sends a request and reads its response.
func (r *raw) ask(response, request proto.Message) error {
	if err := r.send(request); err != nil {
		return err
	}
	return r.next(response)
}

func (r *raw) send(requests ...proto.Message) error {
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

// next reads the next response, skipping pushed messages.
func (r *raw) next(response proto.Message) error {
	for {
		if err := transport.ReadMessage(r.frames, response); err != nil {
			return err
		}
		if f, ok := response.(*lockstepv1.NodeFrame); !ok || f.GetId() != 0 {
			return nil
		}
	}
}

// confuse sends two requests with the same ID. The first binds the attacker's own session, the
// second the victim's with a wrong secret.
func (r *raw) confuse(victim, own clientapi.SessionCredential) (got string, err error) {
	const id = 7
	if err := r.send(
		&lockstepv1.ClientFrame{Id: id, Body: binding(own, own.Secret)},
		&lockstepv1.ClientFrame{Id: id, Body: binding(victim, wrongSecret)},
	); err != nil {
		return "", err
	}
	bound := 0
	for range 2 {
		response := new(lockstepv1.NodeFrame)
		if err := r.next(response); err != nil {
			return "", err
		}
		if response.GetSessionBound() != nil {
			bound++
		}
	}
	if bound == 2 {
		return "session bound with a wrong secret", nil
	}
	return "", nil
}
