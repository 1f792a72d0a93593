package peers

import (
	"errors"
	"io"
	"time"

	"lockstep/internal/ratelimit"
	"lockstep/nodes/fairshare"
	"lockstep/transport"
)

// shortStreamLimit limits the streams of a client that end within a second. Ordinary clients keep their streams, and a new one costs
// the node more than the client.
var shortStreamLimit = ratelimit.Limit{PerSecond: 20, Burst: 200}

// Once a connection has used freeShortStreams of its burst, each stream also counts as streamOverhead
// bytes for its principal, like a canceled HTTP request. Otherwise reconnecting would avoid the limit.
const freeShortStreams, streamOverhead = 20, 4 << 10

// acceptor serves the streams of a connection side by side. While MaxStreams streams are open it accepts no more, and the
// transport's own limit then blocks the opener.
type acceptor struct {
	*Manager
	conn transport.Conn
	// account is the client's account, or nil for a node.
	account      *fairshare.Account
	slots        chan struct{}
	shortStreams ratelimit.TokenBucket
	ended        func()
}

// acceptStreams returns at once, and calls ended when the connection has ended.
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
			a.rejectFull(in, err) // before the next one, so that rejections do not pile up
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

// release gives back what a stream has used.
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
		in.Account.Leave() // see handle
	}
	a.counts.streams.Add(-1)
	<-a.slots
}

// finish returns when the transport has forgotten a client's stream, whatever its handler has done. A stream that counted no longer
// could still be filled with data. A reset would overtake the last response, which the client may take long to read.
func (a *acceptor) finish(stream transport.Stream) {
	_ = stream.SetReadDeadline(time.Time{}) // it fails only if the stream is over
	switch _, err := io.CopyN(io.Discard, stream, rejectedDrain); {
	case errors.Is(err, io.EOF) && stream.CloseWrite() == nil:
		return
	case err == nil:
		a.pause(a.conn.Context(), helloTimeout)
	}
	stream.Reset()
}

// dropOutsider closes a connection with the key of a node that is revoked or not a member. Transports trust the keys of nodes, and give
// them much memory. So such a connection gets just enough streams and time to learn why it is rejected.
func (m *Manager) dropOutsider(conn transport.Conn) {
	if peer := conn.Peer(); peer.Node != "" && !m.introduced(conn) && (m.revoked(peer) != "" || m.identity.NonMember(peer.Node)) {
		conn.Close("node " + peer.Node + " is not a member")
	}
}
