package peerrpc

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"sync"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/testprobe"
	"lockstep/nodes/peers"
	"lockstep/transport"
)

const (
	sendQueueBytes = 256 << 10
	// largeReplyQueueLimit is the queue length above which large replies are rejected, to leave space for quorum
	// checks on the same stream.
	largeReplyQueueLimit = sendQueueBytes / 4
	streamOpenTimeout    = time.Second
)

// ErrNoResponse means that a node is unreachable or did not respond.
var ErrNoResponse = errors.New("peerrpc: no response")

// StreamManager opens and accepts streams between nodes. *peers.Manager implements it.
type StreamManager interface {
	OpenStream(
		ctx context.Context, node string, kind lockstepv1.Hello_Kind, purpose transport.StreamPurpose, hello *lockstepv1.Hello,
	) (*peers.OutboundStream, error)
	RegisterHandler(kind lockstepv1.Hello_Kind, purpose transport.StreamPurpose, h peers.StreamHandler)
}

// RequestHandler handles requests from other nodes.
type RequestHandler interface {
	// Term returns this node's current, durable term. It returns false if Raft has not loaded its
	// state yet, or has stopped.
	Term() (uint64, bool)
	// ReadIndex runs a quorum check and calls done with the commit index, or with a problem if the check fails.
	ReadIndex(done func(*lockstepv1.ReadIndexReply, *lockstepv1.Problem))
	// LeaderView returns this node's view of the leader, or nil if Raft has not loaded its state yet.
	LeaderView() *lockstepv1.LeaderProbeReply
	// SearchHistory searches the local audit log and calls done once with the results or a problem. Canceling
	// ctx stops the search.
	SearchHistory(ctx context.Context, q *lockstepv1.ListHistory, done func(*lockstepv1.History, *lockstepv1.Problem))
	// Capabilities returns this node's supported cluster version, certificates, digests and health.
	Capabilities() *lockstepv1.CapabilitiesReply
	// StatusForPeer returns this node's status, or nil if Raft has not loaded its state yet. It may block briefly.
	StatusForPeer() *lockstepv1.Status
	// FindCredentials closes all revoked connections, and returns the matching credentials that this node has seen.
	FindCredentials(find *lockstepv1.RevokedCertificate) *lockstepv1.NodeCredentials
}

// Endpoint sends and serves peer requests, using one stream per node. It is safe for concurrent use.
type Endpoint struct {
	peers   StreamManager
	handler RequestHandler
	logger  *slog.Logger
	ctx     context.Context

	mu            sync.Mutex
	streamsByNode map[string]*peerStream
	lastRequestID uint64
}

// New returns an Endpoint and registers its handler with p. Canceling ctx closes all streams.
func New(ctx context.Context, p StreamManager, handler RequestHandler, logger *slog.Logger) *Endpoint {
	a := &Endpoint{peers: p, handler: handler, logger: logger, ctx: ctx, streamsByNode: map[string]*peerStream{}}
	p.RegisterHandler(lockstepv1.Hello_KIND_PEER, transport.PurposeHeartbeat, a.serveStream)
	return a
}

// ReplyFunc receives the reply to a request, or nil if there is none.
type ReplyFunc func(*lockstepv1.PeerReply)

// SendRequest sends a request and calls reply exactly once. It passes nil if the stream fails or the peer has
// not loaded its state yet.
func (e *Endpoint) SendRequest(node string, q *lockstepv1.PeerRequest, reply ReplyFunc) {
	e.mu.Lock()
	e.lastRequestID++
	q.Id = e.lastRequestID
	l := e.streamsByNode[node]
	if l == nil {
		l = &peerStream{endpoint: e, node: node, pendingReplies: map[uint64]ReplyFunc{}}
		e.streamsByNode[node] = l
		go l.run()
	}
	l.enqueue(q, reply)
	e.mu.Unlock()
}

func (e *Endpoint) removeStream(l *peerStream) {
	e.mu.Lock()
	if e.streamsByNode[l.node] == l {
		delete(e.streamsByNode, l.node)
	}
	e.mu.Unlock()
}

// peerStream carries requests to one node. If it closes, the next request opens a new stream.
type peerStream struct {
	endpoint *Endpoint
	node     string

	mu             sync.Mutex
	queuedRequests []*lockstepv1.PeerRequest // queued until the stream is open
	writer         *transport.FrameWriter
	pendingReplies map[uint64]ReplyFunc
	closed         bool
	outbound       *peers.OutboundStream
	// stopStallTimer is non-nil while a padding frame is waiting to be echoed.
	stopStallTimer func()
}

// writeLocked queues a request. View requests act as liveness probes, so they are preceded by a
// padding frame. One padding frame in flight is enough, because the stream is ordered.
func (s *peerStream) writeLocked(q *lockstepv1.PeerRequest) error {
	if q.GetLeaderProbe() != nil && s.stopStallTimer == nil {
		if err := s.writer.TryEnqueue(peers.PaddingFrame()); err != nil {
			return err
		}
		s.stopStallTimer = s.outbound.StartStallTimer()
	}
	return s.writer.TryEnqueueMessage(q)
}

func (s *peerStream) cancelStallTimer() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopStallTimer != nil {
		s.stopStallTimer()
		s.stopStallTimer = nil
	}
}

func (s *peerStream) enqueue(q *lockstepv1.PeerRequest, reply ReplyFunc) {
	s.mu.Lock()
	ended := s.closed
	if !ended {
		s.pendingReplies[q.GetId()] = reply
		switch {
		case s.writer == nil:
			s.queuedRequests = append(s.queuedRequests, q)
		case s.writeLocked(q) != nil:
			delete(s.pendingReplies, q.GetId())
			ended = true
		}
	}
	s.mu.Unlock()
	if ended {
		go reply(nil) // the caller may hold locks
	}
}

func (s *peerStream) run() {
	err := s.openAndReadReplies()
	s.endpoint.removeStream(s)
	s.mu.Lock()
	s.closed = true
	pending := s.pendingReplies
	s.pendingReplies = nil
	s.mu.Unlock()
	s.cancelStallTimer()
	if err != nil && !errors.Is(err, io.EOF) && s.endpoint.ctx.Err() == nil {
		s.endpoint.logger.Debug("peer RPC stream failed", "to", s.node, "reason", err)
	}
	for _, reply := range pending {
		testprobe.Reached(testprobe.PeerRPCStreamFailedMidCall)
		reply(nil)
	}
}

func (s *peerStream) openAndReadReplies() error {
	ctx, cancel := context.WithTimeout(s.endpoint.ctx, streamOpenTimeout)
	defer cancel()
	out, err := s.endpoint.peers.OpenStream(ctx, s.node, lockstepv1.Hello_KIND_PEER, transport.PurposeHeartbeat, nil)
	if err != nil {
		return err
	}
	defer out.Stream.Reset()
	writer := transport.NewFrameWriter(out.Stream, sendQueueBytes)
	defer writer.Fail(ErrNoResponse)
	s.mu.Lock()
	s.writer, s.outbound = writer, out
	for _, q := range s.queuedRequests {
		if err := s.writeLocked(q); err != nil {
			s.mu.Unlock()
			return err
		}
	}
	s.queuedRequests = nil
	s.mu.Unlock()
	for {
		frame, err := out.Read()
		if err != nil {
			return err
		}
		if peers.IsPaddingFrame(frame) {
			s.cancelStallTimer()
			continue
		}
		reply := &lockstepv1.PeerReply{}
		if err := transport.DecodeMessage(frame, reply); err != nil {
			return err
		}
		s.mu.Lock()
		done := s.pendingReplies[reply.GetId()]
		delete(s.pendingReplies, reply.GetId())
		s.mu.Unlock()
		if reply.GetBody() == nil {
			reply = nil
		}
		if done != nil {
			done(reply)
		}
	}
}

func (e *Endpoint) serveStream(ctx context.Context, in *peers.InboundStream) {
	defer in.Stream.Reset()
	writer := transport.NewFrameWriter(in.Stream, sendQueueBytes)
	defer writer.Fail(ErrNoResponse)
	for {
		frame, err := in.FrameReader.Read()
		if err != nil {
			return
		}
		if peers.IsPaddingFrame(frame) {
			if writer.TryEnqueue(frame) != nil {
				return
			}
			continue
		}
		q := &lockstepv1.PeerRequest{}
		if err := transport.DecodeMessage(frame, q); err != nil {
			return
		}
		e.handleRequest(ctx, replySender{in.Stream, writer, q.GetId()}, q)
	}
}

type replySender struct {
	stream    transport.Stream
	writer    *transport.FrameWriter
	requestID uint64
}

// send queues a reply. If the queue is full, it resets the stream so that the peer does not wait forever.
func (r replySender) send(reply *lockstepv1.PeerReply) {
	reply.Id = r.requestID
	if r.writer.TryEnqueueMessage(reply) != nil {
		r.stream.Reset()
	}
}

// handleRequest handles a request and sends exactly one reply, possibly asynchronously. The reply has no
// body if Raft has not loaded its state yet.
func (e *Endpoint) handleRequest(ctx context.Context, r replySender, q *lockstepv1.PeerRequest) {
	reply := &lockstepv1.PeerReply{}
	switch body := q.GetBody().(type) {
	case *lockstepv1.PeerRequest_QuorumCheck:
		term, ready := e.handler.Term()
		if ready {
			reply.Body = &lockstepv1.PeerReply_QuorumCheck{QuorumCheck: &lockstepv1.QuorumCheckReply{Term: term, Nonce: body.QuorumCheck.GetNonce()}}
		}
		r.send(reply)
	case *lockstepv1.PeerRequest_ReadIndex:
		e.handler.ReadIndex(func(index *lockstepv1.ReadIndexReply, problem *lockstepv1.Problem) {
			if problem != nil {
				reply.Body = &lockstepv1.PeerReply_Problem{Problem: problem}
			} else {
				reply.Body = &lockstepv1.PeerReply_ReadIndex{ReadIndex: index}
			}
			r.send(reply)
		})
	case *lockstepv1.PeerRequest_Capabilities:
		reply.Body = &lockstepv1.PeerReply_Capabilities{Capabilities: e.handler.Capabilities()}
		r.send(reply)
	case *lockstepv1.PeerRequest_LeaderProbe:
		if view := e.handler.LeaderView(); view != nil {
			reply.Body = &lockstepv1.PeerReply_LeaderProbe{LeaderProbe: view}
		}
		r.send(reply)
	case *lockstepv1.PeerRequest_Status:
		go func() { // do not block urgent requests on the same stream
			if status := e.handler.StatusForPeer(); status != nil {
				reply.Body = &lockstepv1.PeerReply_Status{Status: status}
			}
			r.send(reply)
		}()
	case *lockstepv1.PeerRequest_FindCredentials:
		go func() {
			found := e.handler.FindCredentials(body.FindCredentials)
			if r.writer.PendingBytes() <= largeReplyQueueLimit {
				reply.Body = &lockstepv1.PeerReply_Credentials{Credentials: found}
			}
			r.send(reply)
		}()
	case *lockstepv1.PeerRequest_History:
		e.handler.SearchHistory(ctx, body.History, func(found *lockstepv1.History, problem *lockstepv1.Problem) {
			reply.Body = &lockstepv1.PeerReply_History{History: found}
			if problem == nil && r.writer.PendingBytes() > largeReplyQueueLimit {
				problem = &lockstepv1.Problem{
					Code: lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, Detail: "send queue is full; try again",
				}
			}
			if problem != nil {
				reply.Body = &lockstepv1.PeerReply_Problem{Problem: problem}
			}
			r.send(reply)
		})
	default:
		r.stream.Reset()
	}
}
