package serve

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/testprobe"
	"lockstep/nodes/fairshare"
	"lockstep/nodes/peers"
	"lockstep/transport"
)

// relayTimeout is the time limit for opening a stream to the leader.
const relayTimeout = 750 * time.Millisecond

// relayBytes is the send buffer limit for a relay.
const relayBytes = 8 << 20

// unsent returns a callback that charges buffered relay bytes to an account.
func unsent(a *fairshare.Account) func(change int) {
	return func(change int) { a.Add(fairshare.Frames, int64(change)) }
}

// relay forwards a client's stream to the leader. If either side closes, the client reconnects and
// retries its pending requests.
type relay struct {
	// node is the relay's target, which was the leader when the relay was opened.
	node   string
	out    *peers.Outbound
	writer *transport.FrameWriter
}

// openRelay opens a stream to the leader on behalf of a client.
func (s *Server) openRelay(ctx context.Context, c *conn, purpose transport.Purpose) (*relay, *lockstepv1.Problem) {
	node, _ := s.raft.Leader()
	switch node {
	case "":
		if err := s.cluster.NotReadyReason(); err != nil {
			return nil, s.noLeader(lockstepv1.Code_CODE_NO_LEADER, "no leader: "+err.Error())
		}
		return nil, s.noLeader(lockstepv1.Code_CODE_NO_LEADER,
			"no leader: "+s.id.Node+" has not heard from a leader; if this persists, check that a majority of the nodes are running")
	case s.id.Node:
		err := cmp.Or(s.cluster.NotReadyReason(), errors.New(s.id.Node+" was elected and is becoming leader; try again"))
		return nil, s.noLeader(lockstepv1.Code_CODE_NO_LEADER, err.Error())
	}
	if err := c.account.Take(fairshare.Relays, 1); err != nil {
		return nil, exhausted(err)
	}
	ctx, cancel := context.WithTimeout(ctx, relayTimeout)
	defer cancel()
	out, err := s.peers.Open(ctx, node, lockstepv1.Hello_KIND_RELAY, purpose, &lockstepv1.Hello{
		RelayedPrincipal: c.key.principal, RelayedConnection: c.number, RelayedAddress: c.client.Address,
		RelayedSerial: c.client.Serial, RelayedIssuedS: c.client.Issued.Unix(),
	})
	if err != nil {
		c.account.Add(fairshare.Relays, -1)
		return nil, s.noLeader(lockstepv1.Code_CODE_NO_LEADER, s.id.Node+" cannot reach the leader "+node+": "+err.Error())
	}
	return &relay{node: node, out: out, writer: transport.NewCountedWriter(out.Stream, relayBytes, unsent(c.account))}, nil
}

// leaderMoved reports whether the leader is no longer the relay's target. The target cannot be relied
// on to close the stream, because it may never have served as leader.
func (s *Server) leaderMoved(r *relay) bool {
	node, _ := s.raft.Leader()
	return r != nil && node != "" && node != r.node
}

func (r *relay) close() {
	r.writer.Fail(errRelayEnded)
	r.out.Stream.Reset()
}

// forward relays a frame to the leader, which holds the session bindings. On first use, it opens the
// relay and starts copyResponses. Any error is a *ProblemError.
func (c *Caller) forward(ctx context.Context, payload []byte) error {
	s := c.server
	if c.conn.relay {
		return &ProblemError{s.noLeader(lockstepv1.Code_CODE_NO_LEADER, s.id.Node+" is not the leader")}
	}
	if s.leaderMoved(c.relay) {
		c.relay.close() // also ends the client's stream; the client reconnects
		return nil
	}
	if c.relay == nil {
		opened, problem := s.openRelay(ctx, c.conn, c.purpose)
		if problem != nil {
			return &ProblemError{problem}
		}
		c.relay = opened
		s.track(opened)
		go func() {
			c.copyResponses(opened)
			s.untrack(opened)
			c.conn.account.Add(fairshare.Relays, -1)
		}()
	}
	if c.conn.account.Full(fairshare.Frames) && c.relay.writer.Pending() > slowReaderBytes {
		c.relay.close() // the client is sending faster than the leader can read
		return nil
	}
	if err := c.relay.writer.TryEnqueue(payload); err != nil {
		c.relay.close() // pending requests on the relay have an unknown outcome
	}
	return nil
}

// copyResponses forwards the leader's frames to the client. The frames are only decoded for gateway clients.
func (c *Caller) copyResponses(r *relay) {
	defer func() {
		// Bindings do not carry over to a new leader, so force the client to reconnect and rebind its sessions.
		testprobe.Reached(testprobe.ServeRelayEnded)
		if c.out.Err() == nil {
			c.out.end(errRelayEnded)
		}
	}()
	for {
		payload, err := r.out.Read()
		if errors.Is(err, io.EOF) && c.inbox == nil { // the leader has drained the stream
			c.endOnError(errOverflow)
		}
		if err != nil {
			return
		}
		if c.conn.slowReader(c.out) {
			c.endOnError(errSlowReader)
			return
		}
		if err := c.out.TryEnqueue(payload); err != nil {
			c.endOnError(err)
			return
		}
	}
}
