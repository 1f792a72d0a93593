package peers

import (
	"errors"
	"io"
	"time"

	"lockstep/internal/ratelimit"
	"lockstep/nodes/fairshare"
	"lockstep/transport"
)

// shortStreamLimit rate-limits client streams that last less than a second. Normal clients reuse their
// streams, and opening one is more expensive for the server than for the client.
var shortStreamLimit = ratelimit.Limit{PerSecond: 20, Burst: 200}

// Once a connection has used freeShortStreams tokens from its shortStreamLimit bucket, each new stream
// also counts as streamOverhead bytes against the principal's rate limit, like a canceled HTTP
// request. This prevents clients from evading the per-connection limit by reconnecting.
const freeShortStreams, streamOverhead = 20, 4 << 10

// acceptor serves a connection's streams concurrently. It stops accepting at MaxStreams, at which
// point the transport's stream limit applies backpressure to the peer.
type acceptor struct {
	*Manager
	conn transport.Conn
	// account is the client's account, or nil for a node.
	account      *fairshare.Account
	slots        chan struct{}
	shortStreams ratelimit.TokenBucket
	ended        func()
}

// acceptStreams serves conn in the background. It runs the ended callback after the connection closes.
func (m *Manager) acceptStreams(conn transport.Conn, account *fairshare.Account, ended func()) {
	limit := m.cfg.MaxStreams
	if account == nil {
		limit = max(limit, nodeStreams)
	}
	(&acceptor{Manager: m, conn: conn, account: account, slots: make(chan struct{}, limit), ended: ended}).resume()
}

func (a *acceptor) resume() { a.readers.Go(a.run) }

func (a *acceptor) run() {
	for parker, can := a.conn.(transport.Parker); !can || !parker.Park(a.resume); {
		if !a.next() {
			a.ended()
			return
		}
	}
}

// next accepts one stream. It returns false if the connection has ended.
func (a *acceptor) next() bool {
	ctx, clock := a.conn.Context(), a.deps.Clocks.Mono
	select {
	case a.slots <- struct{}{}:
	case <-ctx.Done():
		return false
	}
	stream, err := a.conn.AcceptStream(ctx)
	if err != nil {
		return false
	}
	if len(a.slots) > outsiderStreams {
		a.dropOutsider(a.conn)
	}
	in := &Inbound{Conn: a.conn, Stream: stream, Peer: a.conn.Peer(), Account: a.account, Writers: &a.writers}
	if a.account != nil {
		a.pause(ctx, a.chargeStream(clock.Now()))
		if ctx.Err() != nil {
			stream.Reset()
			return false
		}
		if err := a.account.Take(fairshare.Streams, 1); err != nil {
			a.rejectFull(in, err) // synchronous, so that rejections cannot pile up
			<-a.slots
			return true
		}
	}
	a.counts.streams.Add(1)
	began := clock.Now()
	a.readers.Go(func() {
		a.serveStream(ctx, in)
		in.follow(&a.readers, func() { a.release(in, began) })
	})
	return true
}

// chargeStream returns how long a client's new stream has to wait.
func (a *acceptor) chargeStream(now time.Time) time.Duration {
	left := a.shortStreams.Tokens(shortStreamLimit, now)
	if left >= shortStreamLimit.Burst-freeShortStreams {
		return 0
	}
	return max(shortStreamLimit.TimeFor(-left), a.account.ChargeOverhead(streamOverhead, now))
}

// release frees a stream's resources.
func (a *acceptor) release(in *Inbound, began time.Time) {
	if in.Account != nil && in.Frames != nil {
		in.Frames.Drop()
	}
	if now := a.deps.Clocks.Mono.Now(); now.Sub(began) < time.Second {
		a.shortStreams.Take(shortStreamLimit, 1, now)
	}
	if in.Account != nil {
		a.finish(in.Stream)
	}
	if a.account != nil {
		a.account.Add(fairshare.Streams, -1)
	} else if in.Account != nil {
		in.Account.Leave() // balances the Enter call in Manager.handle
	}
	a.counts.streams.Add(-1)
	<-a.slots
}

// finish waits until a client stream is fully closed, regardless of what the handler did. Otherwise
// the client could keep filling a stream that no longer counts toward its limits. An immediate reset
// could discard the last response before the client reads it.
func (a *acceptor) finish(stream transport.Stream) {
	_ = stream.SetReadDeadline(time.Time{}) // only fails if the stream is already closed
	switch _, err := io.CopyN(io.Discard, stream, rejectedDrain); {
	case errors.Is(err, io.EOF) && stream.CloseWrite() == nil:
		return
	case err == nil:
		a.pause(a.conn.Context(), helloTimeout)
	}
	stream.Reset()
}

// dropOutsider closes conn if its certificate belongs to a revoked or non-member node. The transports give node
// connections large buffers, so these peers only get enough time and streams to receive the rejection.
func (m *Manager) dropOutsider(conn transport.Conn) {
	if peer := conn.Peer(); peer.Node != "" && !m.introduced(conn) && (m.revoked(peer) != nil || m.identity.NonMember(peer.Node)) {
		conn.Close("node " + peer.Node + " is not a member")
	}
}
