package peers

import (
	"context"
	"errors"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/fairshare"
	"lockstep/transport"
)

// rejectFull rejects a stream from a client that has reached its stream limit.
func (m *Manager) rejectFull(in *Inbound, why error) {
	rejected := problem(lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, "%v", why)
	rejected.RetryAfterNs = int64(time.Second)
	m.rejections.note(in.Peer, nil, rejected)
	if m.setDeadlines(in.Stream, m.deps.Clocks.Mono.Now().Add(helloTimeout)) != nil {
		in.Stream.Reset()
		return
	}
	m.respondAndClose(in, rejected, nil /* introduction */)
	m.pause(in.Conn.Context(), rejectionPause) // slow down clients that retry immediately
}

func (m *Manager) pause(ctx context.Context, d time.Duration) {
	if d <= 0 {
		return
	}
	timer := m.deps.Clocks.Mono.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.Chan():
	case <-ctx.Done():
	}
}

func (m *Manager) serveStream(ctx context.Context, in *Inbound) {
	conn, stream := in.Conn, in.Stream
	h, rejected, err := m.handshake(in)
	switch {
	case err != nil:
		stream.Reset()
	case rejected != nil:
		m.rejections.note(in.Peer, in.Hello, rejected)
		if intro := in.Hello.GetHandshake(); intro != nil && in.Hello.GetCluster() == m.cfg.Cluster && in.Peer.Node != "" {
			m.identity.Overhear(in.Peer.Node, intro)
		}
		revoked := m.revoked(in.Peer)
		if in.Peer.Node != "" && (revoked != nil || m.identity.NonMember(in.Peer.Node)) {
			m.outsider(in.Peer, rejected)
		}
		m.respondAndClose(in, rejected, nil /* introduction */)
		if revoked != nil {
			conn.Close(revoked.Error()) // the client has read the reason
		}
		if in.Peer.Node != "" && !m.introduced(conn) {
			conn.Close(rejected.GetDetail())
		}
	case in.Hello.GetHandshake() != nil:
		m.serveIntroduction(ctx, in)
	default:
		m.handle(ctx, in, h)
	}
}

// handle runs the stream's handler. Memory for client requests, including relayed ones, is charged to
// the principal's account until acceptor.release is called.
func (m *Manager) handle(ctx context.Context, in *Inbound, h Handler) {
	if kind := in.Hello.GetKind(); in.Account == nil && kind != lockstepv1.Hello_KIND_PEER {
		principal := in.Peer.Principal
		if kind == lockstepv1.Hello_KIND_RELAY {
			principal = in.Hello.GetRelayedPrincipal()
		}
		in.Account = m.shares.Enter(principal)
	}
	if in.Account != nil {
		in.Frames.SetMeter(&frameMeter{in: in, manager: m, direct: in.Hello.GetKind() == lockstepv1.Hello_KIND_CLIENT})
	}
	h(ctx, in)
	if in.Next != nil {
		in.Hello = nil
	}
}

// frameMeter limits the memory and time that a stream spends on partially received requests.
type frameMeter struct {
	in      *Inbound
	manager *Manager
	direct  bool
}

// Keep implements transport.Meter.
func (f *frameMeter) Keep(change int) error {
	if change <= 0 {
		f.in.Account.Add(fairshare.Frames, int64(change))
		return nil
	}
	return f.in.Account.Take(fairshare.Frames, int64(change))
}

// heartbeatFrame is the maximum size of a heartbeat batch. Heartbeats are limited separately, so that
// large requests cannot delay them.
const heartbeatFrame = 20 << 10

// Expect implements transport.Meter. Large frames are rate-limited even if they fit in the buffer,
// because decoding time is proportional to size.
func (f *frameMeter) Expect(length int) {
	switch {
	case !f.direct: // already rate-limited by the relaying node
	case f.in.Stream.Purpose() == transport.PurposeHeartbeat && length <= heartbeatFrame:
	default:
		f.manager.pause(f.in.Conn.Context(), f.in.Account.ChargeBytes(length, f.manager.deps.Clocks.Mono.Now()))
	}
}

// Await implements transport.Meter. If setting the deadline fails, the next Read returns the error.
func (f *frameMeter) Await(rest bool) {
	var until time.Time
	if rest {
		until = f.manager.deps.Clocks.Mono.Now().Add(frameTimeout)
	}
	_ = f.in.Stream.SetReadDeadline(until)
}

// handshake reads the Hello and sends the Welcome. If it returns an error, the handler and the
// problem are nil.
func (m *Manager) handshake(in *Inbound) (Handler, *lockstepv1.Problem, error) {
	// The deadline also applies while the other side reads a rejection.
	if err := m.setDeadlines(in.Stream, m.deps.Clocks.Mono.Now().Add(helloTimeout)); err != nil {
		return nil, nil, err
	}
	first := transport.NewFrameReader(in.Stream, MaxHello)
	in.Hello = new(lockstepv1.Hello)
	switch err := transport.ReadMessage(first, in.Hello); {
	case errors.Is(err, transport.ErrMalformed):
		return nil, problem(lockstepv1.Code_CODE_INVALID, "the first frame is not a Hello"), nil
	case errors.Is(err, transport.ErrFrameTooLarge):
		return nil, problem(lockstepv1.Code_CODE_INVALID, "the Hello is larger than %d bytes", MaxHello), nil
	case err != nil:
		return nil, nil, err
	}
	if rejected := m.check(in.Peer, in.Hello, in.Stream.Purpose()); rejected != nil {
		return nil, rejected, nil
	}
	if in.Hello.GetHandshake() != nil {
		return nil, nil, nil // serveIntroduction sends the Welcome
	}
	switch kind := in.Hello.GetKind(); {
	case kind == lockstepv1.Hello_KIND_CLIENT:
	case !m.introduced(in.Conn) || m.identity.NonMember(in.Peer.Node):
		return nil, problem(lockstepv1.Code_CODE_NOT_JOINED, "node %s has not completed the peer handshake", in.Peer.Node), nil
	case kind == lockstepv1.Hello_KIND_RELAY && !m.identity.Relays(in.Peer.Node):
		return nil, problem(lockstepv1.Code_CODE_NO_LEADER, "%s cannot confirm yet that %s is a member", m.cfg.Node, in.Peer.Node), nil
	}
	if err := m.respond(in, nil /* rejected */, nil /* introduction */); err != nil {
		return nil, nil, err
	}
	if err := m.setDeadlines(in.Stream, time.Time{}); err != nil {
		return nil, nil, err
	}
	kind, purpose := in.Hello.GetKind(), in.Stream.Purpose()
	first.SetLimit(maxFrame(kind, purpose))
	in.Frames = first
	return m.handler(kind, purpose), nil, nil
}

func (m *Manager) handler(kind lockstepv1.Hello_Kind, purpose transport.Purpose) Handler {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.handlers[route{kind, purpose}]
}

func (m *Manager) setDeadlines(stream transport.Stream, at time.Time) error {
	return errors.Join(stream.SetReadDeadline(at), stream.SetWriteDeadline(at))
}
