package peers

import (
	"errors"
	"io"
	"time"

	"lockstep/internal/ratelimit"
	"lockstep/nodes/fairshare"
	"lockstep/transport"
)

// shortLivedStreamRateLimit rate-limits client streams that last less than a second. Normal clients reuse their
// streams, and opening one is more expensive for the server than for the client.
var shortLivedStreamRateLimit = ratelimit.Limit{PerSecond: 20, Burst: 200}

// Once a connection has used unchargedShortLivedStreams tokens from its shortLivedStreamRateLimit
// bucket, each new stream also counts as streamOverheadBytes bytes against the principal's rate
// limit, like a canceled HTTP request. This prevents clients from evading the per-connection limit
// by reconnecting.
const unchargedShortLivedStreams, streamOverheadBytes = 20, 4 << 10

// streamAcceptor serves a connection's streams concurrently. It stops accepting at MaxStreams, at which
// point the transport's stream limit applies backpressure to the peer.
type streamAcceptor struct {
	*Manager
	conn transport.Conn
	// usageAccount is the client's account, or nil for a node.
	usageAccount           *fairshare.Account
	streamSem              chan struct{}
	shortLivedStreamBucket ratelimit.TokenBucket
	onConnClosed           func()
}

// acceptStreams serves conn in the background. It calls onClosed after the connection closes.
func (m *Manager) acceptStreams(conn transport.Conn, account *fairshare.Account, onClosed func()) {
	limit := m.cfg.MaxStreams
	if account == nil {
		limit = max(limit, minPeerStreamLimit)
	}
	(&streamAcceptor{
		Manager: m, conn: conn, usageAccount: account, streamSem: make(chan struct{}, limit), onConnClosed: onClosed,
	}).scheduleAcceptLoop()
}

func (a *streamAcceptor) scheduleAcceptLoop() { a.readerPool.Go(a.runAcceptLoop) }

func (a *streamAcceptor) runAcceptLoop() {
	for parker, canPark := a.conn.(transport.Parker); !canPark || !parker.Park(a.scheduleAcceptLoop); {
		if !a.acceptNextStream() {
			a.onConnClosed()
			return
		}
	}
}

// acceptNextStream accepts one stream. It returns false if the connection has ended.
func (a *streamAcceptor) acceptNextStream() bool {
	ctx, clock := a.conn.Context(), a.deps.Clocks.Mono
	select {
	case a.streamSem <- struct{}{}:
	case <-ctx.Done():
		return false
	}
	stream, err := a.conn.AcceptStream(ctx)
	if err != nil {
		return false
	}
	if len(a.streamSem) > maxNonMemberStreams {
		a.closeIfNonMember(a.conn)
	}
	in := &InboundStream{Conn: a.conn, Stream: stream, Peer: a.conn.Peer(), UsageAccount: a.usageAccount, WriterPool: &a.writerPool}
	if a.usageAccount != nil {
		a.sleep(ctx, a.chargeNewStream(clock.Now()))
		if ctx.Err() != nil {
			stream.Reset()
			return false
		}
		if err := a.usageAccount.Allocate(fairshare.ResourceStreams, 1); err != nil {
			a.rejectOverStreamLimit(in, err) // synchronous, so that rejections cannot pile up
			<-a.streamSem
			return true
		}
	}
	a.counters.streams.Add(1)
	startedAt := clock.Now()
	a.readerPool.Go(func() {
		a.serveStream(ctx, in)
		in.runFrameLoop(&a.readerPool, func() { a.releaseStream(in, startedAt) })
	})
	return true
}

// chargeNewStream returns how long a client's new stream has to wait.
func (a *streamAcceptor) chargeNewStream(now time.Time) time.Duration {
	left := a.shortLivedStreamBucket.Tokens(shortLivedStreamRateLimit, now)
	if left >= shortLivedStreamRateLimit.Burst-unchargedShortLivedStreams {
		return 0
	}
	return max(shortLivedStreamRateLimit.RefillTime(-left), a.usageAccount.ChargeOverheadBytes(streamOverheadBytes, now))
}

func (a *streamAcceptor) releaseStream(in *InboundStream, startedAt time.Time) {
	if in.UsageAccount != nil && in.FrameReader != nil {
		in.FrameReader.ReleaseBuffer()
	}
	if now := a.deps.Clocks.Mono.Now(); now.Sub(startedAt) < time.Second {
		a.shortLivedStreamBucket.Take(shortLivedStreamRateLimit, 1, now)
	}
	if in.UsageAccount != nil {
		a.drainAndClose(in.Stream)
	}
	if a.usageAccount != nil {
		a.usageAccount.AdjustUsage(fairshare.ResourceStreams, -1)
	} else if in.UsageAccount != nil {
		in.UsageAccount.Unref() // balances the RefAccount call in Manager.runHandler
	}
	a.counters.streams.Add(-1)
	<-a.streamSem
}

// drainAndClose waits until a client stream is fully closed, regardless of what the handler did. Otherwise
// the client could keep filling a stream that no longer counts toward its limits. An immediate reset
// could discard the last response before the client reads it.
func (a *streamAcceptor) drainAndClose(stream transport.Stream) {
	_ = stream.SetReadDeadline(time.Time{}) // only fails if the stream is already closed
	switch _, err := io.CopyN(io.Discard, stream, maxRejectedDrainBytes); {
	case errors.Is(err, io.EOF) && stream.CloseWrite() == nil:
		return
	case err == nil:
		a.sleep(a.conn.Context(), helloTimeout)
	}
	stream.Reset()
}

// closeIfNonMember closes conn if its certificate belongs to a revoked or non-member node. The
// transports give node connections large buffers, so these peers only get enough time and streams
// to receive the rejection.
func (m *Manager) closeIfNonMember(conn transport.Conn) {
	if peer := conn.Peer(); peer.Node != "" && !m.hasCompletedHandshake(conn) &&
		(m.revocationReason(peer) != nil || m.identity.IsNonMember(peer.Node)) {
		conn.Close("node " + peer.Node + " is not a member")
	}
}
