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
	// queueBytes is the size of the send queue for each peer.
	queueBytes = 256 << 10
	// historyBytes is the queue length above which large replies are rejected, to leave space for quorum
	// checks on the same stream.
	historyBytes = queueBytes / 4
	// openTimeout is the time limit for opening a stream to a peer.
	openTimeout = time.Second
)

// ErrNoResponse means that a node is unreachable or did not respond.
var ErrNoResponse = errors.New("peerrpc: no response")

// Peers opens and accepts streams between nodes. *peers.Manager implements it.
type Peers interface {
	Open(
		ctx context.Context, node string, kind lockstepv1.Hello_Kind, purpose transport.Purpose, hello *lockstepv1.Hello,
	) (*peers.Outbound, error)
	Handle(kind lockstepv1.Hello_Kind, purpose transport.Purpose, h peers.Handler)
}

// Responder handles requests from other nodes.
type Responder interface {
	// Term returns this node's current, durable term. It returns false if Raft has not loaded its
	// state yet, or has stopped.
	Term() (uint64, bool)
	// ReadIndex runs a quorum check and calls done with the commit index, or with a problem if the check fails.
	ReadIndex(done func(*lockstepv1.ReadIndexReply, *lockstepv1.Problem))
	// View returns this node's view of the leader, or nil if Raft has not loaded its state yet.
	View() *lockstepv1.LeaderProbeReply
	// History searches the local audit log and calls done once with the results or a problem. Canceling
	// ctx stops the search.
	History(ctx context.Context, q *lockstepv1.ListHistory, done func(*lockstepv1.History, *lockstepv1.Problem))
	// Abilities returns this node's supported cluster version, certificates, digests and health.
	Abilities() *lockstepv1.CapabilitiesReply
	// ProbedStatus returns this node's status, or nil if Raft has not loaded its state yet. It may block briefly.
	ProbedStatus() *lockstepv1.Status
	// FindCredentials closes all revoked connections, and returns the matching credentials that this node has seen.
	FindCredentials(find *lockstepv1.RevokedCertificate) *lockstepv1.NodeCredentials
}

// Caller sends and serves peer requests, using one stream per node. It is safe for concurrent use.
type Caller struct {
	peers     Peers
	responses Responder
	logger    *slog.Logger
	ctx       context.Context

	mu      sync.Mutex
	streams map[string]*peerStream
	next    uint64
}

// New returns a Caller and registers its handler with p. Canceling ctx closes all streams.
func New(ctx context.Context, p Peers, responses Responder, logger *slog.Logger) *Caller {
	a := &Caller{peers: p, responses: responses, logger: logger, ctx: ctx, streams: map[string]*peerStream{}}
	p.Handle(lockstepv1.Hello_KIND_PEER, transport.PurposeHeartbeat, a.serve)
	return a
}

// Reply receives the reply to a request, or nil if there is none.
type Reply func(*lockstepv1.PeerReply)

// Ask sends a request and calls reply exactly once. It passes nil if the stream fails or the peer has
// not loaded its state yet.
func (a *Caller) Ask(node string, q *lockstepv1.PeerRequest, reply Reply) {
	a.mu.Lock()
	a.next++
	q.Id = a.next
	l := a.streams[node]
	if l == nil {
		l = &peerStream{asker: a, node: node, open: map[uint64]Reply{}}
		a.streams[node] = l
		go l.run()
	}
	l.enqueue(q, reply)
	a.mu.Unlock()
}

func (a *Caller) drop(l *peerStream) {
	a.mu.Lock()
	if a.streams[l.node] == l {
		delete(a.streams, l.node)
	}
	a.mu.Unlock()
}

// peerStream carries requests to one node. If it closes, the next request opens a new stream.
type peerStream struct {
	asker *Caller
	node  string

	mu     sync.Mutex
	early  []*lockstepv1.PeerRequest // queued until the stream is open
	writer *transport.FrameWriter
	open   map[uint64]Reply
	ended  bool
	out    *peers.Outbound
	// probeDone stops the stall timer. It is non-nil while a padding frame is waiting to be echoed.
	probeDone func()
}

// writeLocked queues a request. View requests act as liveness probes, so they are preceded by a
// padding frame. One padding frame in flight is enough, because the stream is ordered.
func (l *peerStream) writeLocked(q *lockstepv1.PeerRequest) error {
	if q.GetLeaderProbe() != nil && l.probeDone == nil {
		if err := l.writer.TryEnqueue(peers.Padding()); err != nil {
			return err
		}
		l.probeDone = l.out.Expect()
	}
	return l.writer.TryEnqueueMessage(q)
}

func (l *peerStream) endProbe() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.probeDone != nil {
		l.probeDone()
		l.probeDone = nil
	}
}

func (l *peerStream) enqueue(q *lockstepv1.PeerRequest, reply Reply) {
	l.mu.Lock()
	ended := l.ended
	if !ended {
		l.open[q.GetId()] = reply
		switch {
		case l.writer == nil:
			l.early = append(l.early, q)
		case l.writeLocked(q) != nil:
			delete(l.open, q.GetId())
			ended = true
		}
	}
	l.mu.Unlock()
	if ended {
		go reply(nil) // the caller may hold locks
	}
}

func (l *peerStream) run() {
	err := l.converse()
	l.asker.drop(l)
	l.mu.Lock()
	l.ended = true
	open := l.open
	l.open = nil
	l.mu.Unlock()
	l.endProbe()
	if err != nil && !errors.Is(err, io.EOF) && l.asker.ctx.Err() == nil {
		l.asker.logger.Debug("peer RPC stream failed", "to", l.node, "reason", err)
	}
	for _, reply := range open {
		testprobe.Reached(testprobe.PeerCallsLost)
		reply(nil)
	}
}

func (l *peerStream) converse() error {
	ctx, cancel := context.WithTimeout(l.asker.ctx, openTimeout)
	defer cancel()
	out, err := l.asker.peers.Open(ctx, l.node, lockstepv1.Hello_KIND_PEER, transport.PurposeHeartbeat, nil)
	if err != nil {
		return err
	}
	defer out.Stream.Reset()
	writer := transport.NewFrameWriter(out.Stream, queueBytes)
	defer writer.Fail(ErrNoResponse)
	l.mu.Lock()
	l.writer, l.out = writer, out
	for _, q := range l.early {
		if err := l.writeLocked(q); err != nil {
			l.mu.Unlock()
			return err
		}
	}
	l.early = nil
	l.mu.Unlock()
	for {
		frame, err := out.Read()
		if err != nil {
			return err
		}
		if peers.IsPadding(frame) {
			l.endProbe()
			continue
		}
		reply := &lockstepv1.PeerReply{}
		if err := transport.DecodeMessage(frame, reply); err != nil {
			return err
		}
		l.mu.Lock()
		done := l.open[reply.GetId()]
		delete(l.open, reply.GetId())
		l.mu.Unlock()
		if reply.GetBody() == nil {
			reply = nil
		}
		if done != nil {
			done(reply)
		}
	}
}

// serve handles an inbound request stream.
func (a *Caller) serve(ctx context.Context, in *peers.Inbound) {
	defer in.Stream.Reset()
	writer := transport.NewFrameWriter(in.Stream, queueBytes)
	defer writer.Fail(ErrNoResponse)
	for {
		frame, err := in.Frames.Read()
		if err != nil {
			return
		}
		if peers.IsPadding(frame) {
			if writer.TryEnqueue(frame) != nil {
				return
			}
			continue
		}
		q := &lockstepv1.PeerRequest{}
		if err := transport.DecodeMessage(frame, q); err != nil {
			return
		}
		a.respond(ctx, responder{in.Stream, writer, q.GetId()}, q)
	}
}

// responder sends the reply to one request.
type responder struct {
	stream transport.Stream
	writer *transport.FrameWriter
	id     uint64
}

// send queues a reply. If the queue is full, it resets the stream so that the peer does not wait forever.
func (r responder) send(reply *lockstepv1.PeerReply) {
	reply.Id = r.id
	if r.writer.TryEnqueueMessage(reply) != nil {
		r.stream.Reset()
	}
}

// respond handles a request and sends exactly one reply, possibly asynchronously. The reply has no
// body if Raft has not loaded its state yet.
func (a *Caller) respond(ctx context.Context, r responder, q *lockstepv1.PeerRequest) {
	reply := &lockstepv1.PeerReply{}
	switch body := q.GetBody().(type) {
	case *lockstepv1.PeerRequest_QuorumCheck:
		term, ready := a.responses.Term()
		if ready {
			reply.Body = &lockstepv1.PeerReply_QuorumCheck{QuorumCheck: &lockstepv1.QuorumCheckReply{Term: term, Nonce: body.QuorumCheck.GetNonce()}}
		}
		r.send(reply)
	case *lockstepv1.PeerRequest_ReadIndex:
		a.responses.ReadIndex(func(index *lockstepv1.ReadIndexReply, problem *lockstepv1.Problem) {
			if problem != nil {
				reply.Body = &lockstepv1.PeerReply_Problem{Problem: problem}
			} else {
				reply.Body = &lockstepv1.PeerReply_ReadIndex{ReadIndex: index}
			}
			r.send(reply)
		})
	case *lockstepv1.PeerRequest_Capabilities:
		reply.Body = &lockstepv1.PeerReply_Capabilities{Capabilities: a.responses.Abilities()}
		r.send(reply)
	case *lockstepv1.PeerRequest_LeaderProbe:
		if view := a.responses.View(); view != nil {
			reply.Body = &lockstepv1.PeerReply_LeaderProbe{LeaderProbe: view}
		}
		r.send(reply)
	case *lockstepv1.PeerRequest_Status:
		go func() { // do not block urgent requests on the same stream
			if status := a.responses.ProbedStatus(); status != nil {
				reply.Body = &lockstepv1.PeerReply_Status{Status: status}
			}
			r.send(reply)
		}()
	case *lockstepv1.PeerRequest_FindCredentials:
		go func() {
			found := a.responses.FindCredentials(body.FindCredentials)
			if r.writer.Pending() <= historyBytes {
				reply.Body = &lockstepv1.PeerReply_Credentials{Credentials: found}
			}
			r.send(reply)
		}()
	case *lockstepv1.PeerRequest_History:
		a.responses.History(ctx, body.History, func(found *lockstepv1.History, problem *lockstepv1.Problem) {
			reply.Body = &lockstepv1.PeerReply_History{History: found}
			if problem == nil && r.writer.Pending() > historyBytes {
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
