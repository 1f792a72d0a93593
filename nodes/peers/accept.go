package peers

import (
	"context"
	"errors"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/fairshare"
	"lockstep/transport"
)

func (m *Manager) rejectOverStreamLimit(in *InboundStream, reason error) {
	rejected := newProblem(lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, "%v", reason)
	rejected.RetryAfterNs = int64(time.Second)
	m.rejectionTracker.recordRejection(in.Peer, nil, rejected)
	if m.setDeadlines(in.Stream, m.deps.Clocks.Mono.Now().Add(helloTimeout)) != nil {
		in.Stream.Reset()
		return
	}
	m.sendWelcomeAndClose(in, rejected, nil /* handshake */)
	m.sleep(in.Conn.Context(), streamRejectionDelay) // slow down clients that retry immediately
}

func (m *Manager) sleep(ctx context.Context, d time.Duration) {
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

func (m *Manager) serveStream(ctx context.Context, in *InboundStream) {
	conn, stream := in.Conn, in.Stream
	h, rejected, err := m.acceptHello(in)
	switch {
	case err != nil:
		stream.Reset()
	case rejected != nil:
		m.rejectionTracker.recordRejection(in.Peer, in.Hello, rejected)
		if hs := in.Hello.GetHandshake(); hs != nil && in.Hello.GetCluster() == m.cfg.Cluster && in.Peer.Node != "" {
			m.identity.RecordMisdirectedHandshake(in.Peer.Node, hs)
		}
		revoked := m.revocationReason(in.Peer)
		if in.Peer.Node != "" && (revoked != nil || m.identity.IsNonMember(in.Peer.Node)) {
			m.reportNonMember(in.Peer, rejected)
		}
		m.sendWelcomeAndClose(in, rejected, nil /* handshake */)
		if revoked != nil {
			conn.Close(revoked.Error()) // the client has read the reason
		}
		if in.Peer.Node != "" && !m.hasCompletedHandshake(conn) {
			conn.Close(rejected.GetDetail())
		}
	case in.Hello.GetHandshake() != nil:
		m.serveHandshake(ctx, in)
	default:
		m.runHandler(ctx, in, h)
	}
}

// runHandler runs the stream's handler. Memory for client requests, including relayed ones, is charged to
// the principal's account until streamAcceptor.releaseStream is called.
func (m *Manager) runHandler(ctx context.Context, in *InboundStream, h StreamHandler) {
	if kind := in.Hello.GetKind(); in.UsageAccount == nil && kind != lockstepv1.Hello_KIND_PEER {
		principal := in.Peer.Principal
		if kind == lockstepv1.Hello_KIND_RELAY {
			principal = in.Hello.GetRelayedPrincipal()
		}
		in.UsageAccount = m.usageTable.RefAccount(principal)
	}
	if in.UsageAccount != nil {
		in.FrameReader.SetMeter(&partialFrameLimiter{inbound: in, manager: m, isDirectClient: in.Hello.GetKind() == lockstepv1.Hello_KIND_CLIENT})
	}
	h(ctx, in)
	if in.ServeNextFrame != nil {
		in.Hello, in.WelcomeMembers = nil, nil
	}
}

// partialFrameLimiter limits the memory and time that a stream spends on partially received requests.
type partialFrameLimiter struct {
	inbound        *InboundStream
	manager        *Manager
	isDirectClient bool
}

// ReserveMemory implements transport.ReadMeter.
func (f *partialFrameLimiter) ReserveMemory(change int) error {
	if change <= 0 {
		f.inbound.UsageAccount.AdjustUsage(fairshare.ResourceRequestBytes, int64(change))
		return nil
	}
	return f.inbound.UsageAccount.Allocate(fairshare.ResourceRequestBytes, int64(change))
}

// maxHeartbeatFrameBytes is the maximum size of a heartbeat batch. Heartbeats are limited separately, so that
// large requests cannot delay them.
const maxHeartbeatFrameBytes = 20 << 10

// OnLargeFrame implements transport.ReadMeter. Large frames are rate-limited even if they fit in the buffer,
// because decoding time is proportional to size.
func (f *partialFrameLimiter) OnLargeFrame(length int) {
	switch {
	case !f.isDirectClient: // already rate-limited by the relaying node
	case f.inbound.Stream.Purpose() == transport.PurposeHeartbeat && length <= maxHeartbeatFrameBytes:
	default:
		f.manager.sleep(f.inbound.Conn.Context(), f.inbound.UsageAccount.ChargeRequestBytes(length, f.manager.deps.Clocks.Mono.Now()))
	}
}

// SetAwaitingPayload implements transport.ReadMeter. If setting the deadline fails, the next Read
// returns the error.
func (f *partialFrameLimiter) SetAwaitingPayload(awaiting bool) {
	var deadline time.Time
	if awaiting {
		deadline = f.manager.deps.Clocks.Mono.Now().Add(partialFrameTimeout)
	}
	_ = f.inbound.Stream.SetReadDeadline(deadline)
}

// acceptHello reads the Hello and sends the Welcome. If it returns an error, the handler and the
// problem are nil.
func (m *Manager) acceptHello(in *InboundStream) (StreamHandler, *lockstepv1.Problem, error) {
	// The deadline also applies while the other side reads a rejection.
	if err := m.setDeadlines(in.Stream, m.deps.Clocks.Mono.Now().Add(helloTimeout)); err != nil {
		return nil, nil, err
	}
	frames := transport.NewFrameReader(in.Stream, MaxHelloBytes)
	switch err := readHello(in, frames); {
	case errors.Is(err, transport.ErrMalformed):
		return nil, newProblem(lockstepv1.Code_CODE_INVALID, "the first frame is not a Hello"), nil
	case errors.Is(err, transport.ErrFrameTooLarge):
		return nil, newProblem(lockstepv1.Code_CODE_INVALID, "the Hello is larger than %d bytes", MaxHelloBytes), nil
	case err != nil:
		return nil, nil, err
	}
	if rejected := m.checkHello(in.Peer, in.Hello, in.Stream.Purpose()); rejected != nil {
		return nil, rejected, nil
	}
	if in.Hello.GetHandshake() != nil {
		return nil, nil, nil // serveHandshake sends the Welcome
	}
	switch kind := in.Hello.GetKind(); {
	case kind == lockstepv1.Hello_KIND_CLIENT:
	case !m.hasCompletedHandshake(in.Conn) || m.identity.IsNonMember(in.Peer.Node):
		return nil, newProblem(lockstepv1.Code_CODE_NOT_JOINED, "node %s has not completed the peer handshake", in.Peer.Node), nil
	case kind == lockstepv1.Hello_KIND_RELAY && !m.identity.MayRelayRequests(in.Peer.Node):
		return nil, newProblem(lockstepv1.Code_CODE_NO_LEADER, "%s cannot confirm yet that %s is a member", m.cfg.Node, in.Peer.Node), nil
	}
	if err := m.sendWelcome(in, nil /* rejected */, nil /* handshake */); err != nil {
		return nil, nil, err
	}
	if err := m.setDeadlines(in.Stream, time.Time{}); err != nil {
		return nil, nil, err
	}
	kind, purpose := in.Hello.GetKind(), in.Stream.Purpose()
	frames.SetMaxFrameSize(maxFrameBytes(kind, purpose))
	in.FrameReader = frames
	return m.findHandler(kind, purpose), nil, nil
}

// readHello reads the stream's first frame, unless ServeGatewayStream has supplied the Hello.
func readHello(in *InboundStream, frames *transport.FrameReader) error {
	if in.Hello != nil {
		return nil
	}
	in.Hello = new(lockstepv1.Hello)
	return transport.ReadMessage(frames, in.Hello)
}

func (m *Manager) findHandler(kind lockstepv1.Hello_Kind, purpose transport.StreamPurpose) StreamHandler {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.streamHandlers[handlerKey{kind, purpose}]
}

func (m *Manager) setDeadlines(stream transport.Stream, deadline time.Time) error {
	return errors.Join(stream.SetReadDeadline(deadline), stream.SetWriteDeadline(deadline))
}
