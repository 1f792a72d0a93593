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

const relayOpenTimeout = 750 * time.Millisecond

const relaySendBufferBytes = 8 << 20

func newRelayBytesTracker(a *fairshare.Account) func(change int) {
	return func(change int) { a.AdjustUsage(fairshare.ResourceRequestBytes, int64(change)) }
}

// leaderRelay forwards a client's stream to the leader. If either side closes, the client reconnects and
// retries its pending requests.
type leaderRelay struct {
	// targetNode was the leader when the relay was opened.
	targetNode string
	outbound   *peers.OutboundStream
	writer     *transport.FrameWriter
}

func (s *Server) openRelay(ctx context.Context, c *clientConn, purpose transport.StreamPurpose) (*leaderRelay, *lockstepv1.Problem) {
	node, _ := s.raft.Leader()
	switch node {
	case "":
		if err := s.clusterInfo.NotReadyReason(); err != nil {
			return nil, s.problemWithLeader(lockstepv1.Code_CODE_NO_LEADER, "no leader: "+err.Error())
		}
		return nil, s.problemWithLeader(lockstepv1.Code_CODE_NO_LEADER,
			"no leader: "+s.identity.Node+" has not heard from a leader; if this persists, check that a majority of the nodes are running")
	case s.identity.Node:
		err := cmp.Or(s.clusterInfo.NotReadyReason(), errors.New(s.identity.Node+" was elected and is becoming leader; try again"))
		return nil, s.problemWithLeader(lockstepv1.Code_CODE_NO_LEADER, err.Error())
	}
	if err := c.usageAccount.Allocate(fairshare.ResourceRelayStreams, 1); err != nil {
		return nil, resourceExhaustedProblem(err)
	}
	ctx, cancel := context.WithTimeout(ctx, relayOpenTimeout)
	defer cancel()
	go s.cancelIfLeaderIsReplaced(ctx, node, cancel) // a dial to a dead leader can outlast the election
	out, err := s.peers.OpenStream(ctx, node, lockstepv1.Hello_KIND_RELAY, purpose, &lockstepv1.Hello{
		RelayedPrincipal: c.key.principal, RelayedConnection: c.localID, RelayedAddress: c.peer.Address,
		RelayedSerial: c.peer.Credential, RelayedIssuedS: c.peer.IssuedAt.Unix(),
	})
	if err != nil {
		c.usageAccount.AdjustUsage(fairshare.ResourceRelayStreams, -1)
		return nil, s.problemWithLeader(lockstepv1.Code_CODE_NO_LEADER, s.identity.Node+" cannot reach the leader "+node+": "+err.Error())
	}
	return &leaderRelay{
			targetNode: node, outbound: out,
			writer: transport.NewMeteredWriter(out.Stream, relaySendBufferBytes, newRelayBytesTracker(c.usageAccount)),
		},
		nil
}

// cancelIfLeaderIsReplaced calls cancel once a node other than oldLeader is the leader. It returns when ctx is done.
func (s *Server) cancelIfLeaderIsReplaced(ctx context.Context, oldLeader string, cancel context.CancelFunc) {
	for ctx.Err() == nil {
		s.mu.Lock()
		changed := s.leaderChangedCh
		s.mu.Unlock()
		if leader, _ := s.raft.Leader(); leader != "" && leader != oldLeader {
			cancel()
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// isRelayStale reports whether the leader is no longer the relay's target. The target cannot be relied
// on to close the stream, because it may never have served as leader.
func (s *Server) isRelayStale(r *leaderRelay) bool {
	node, _ := s.raft.Leader()
	return r != nil && node != "" && node != r.targetNode
}

func (r *leaderRelay) close() {
	r.writer.Fail(errRelayClosed)
	r.outbound.Stream.Reset()
}

// relayToLeader sends a frame to the leader, which holds the session bindings. On first use, it opens
// the relay and starts relayResponses. Any error is a *ProblemError.
func (c *Caller) relayToLeader(ctx context.Context, payload []byte) error {
	s := c.server
	if c.conn.isRelayed {
		return &ProblemError{s.problemWithLeader(lockstepv1.Code_CODE_NO_LEADER, s.identity.Node+" is not the leader")}
	}
	if s.isRelayStale(c.leaderRelay) {
		c.leaderRelay.close() // also ends the client's stream; the client reconnects
		return nil
	}
	if c.leaderRelay == nil {
		opened, problem := s.openRelay(ctx, c.conn, c.streamPurpose)
		if problem != nil {
			return &ProblemError{problem}
		}
		c.leaderRelay = opened
		s.registerRelay(opened)
		go func() {
			c.relayResponses(opened)
			s.unregisterRelay(opened)
			c.conn.usageAccount.AdjustUsage(fairshare.ResourceRelayStreams, -1)
		}()
	}
	if c.conn.usageAccount.IsAtLimit(fairshare.ResourceRequestBytes) && c.leaderRelay.writer.PendingBytes() > slowReaderBacklogBytes {
		c.leaderRelay.close() // the client is sending faster than the leader can read
		return nil
	}
	if err := c.leaderRelay.writer.TryEnqueue(payload); err != nil {
		c.leaderRelay.close() // pending requests on the relay have an unknown outcome
	}
	return nil
}

// relayResponses forwards the leader's frames to the client. The frames are only decoded for gateway clients.
func (c *Caller) relayResponses(r *leaderRelay) {
	defer func() {
		// Bindings do not carry over to a new leader, so force the client to reconnect and rebind its sessions.
		testprobe.Reached(testprobe.ServeLeaderRelayEnded)
		if c.frameSink.Err() == nil {
			c.frameSink.disconnect(errRelayClosed)
		}
	}()
	for {
		payload, err := r.outbound.Read()
		if errors.Is(err, io.EOF) && c.gatewayInbox == nil { // the leader has drained the stream
			c.disconnectOnSendError(errSendBufferFull)
		}
		if err != nil {
			return
		}
		if c.conn.isSlowReader(c.frameSink) {
			c.disconnectOnSendError(errSlowReader)
			return
		}
		if err := c.frameSink.TryEnqueue(payload); err != nil {
			c.disconnectOnSendError(err)
			return
		}
	}
}
