package client

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/transport"
	"lockstep/transport/simnet"
)

// fakeEpoch is the epoch in which the fake cluster starts.
const fakeEpoch = 7

// fakeService is a fake cluster whose nodes share a single state. It can inject faults that are hard to
// trigger in a real cluster.
type fakeService struct {
	ctx       context.Context
	mu        sync.Mutex
	net       *simnet.Net
	logIndex  uint64
	epoch     uint64
	clusterID string
	lastHello *lockstepv1.Hello
	lastToken uint64
	lastID    uint64
	leader    string
	nodes     []*lockstepv1.Member
	sessions  map[uint64]*fakeSession
	locks     map[string]*fakeLock
	// executionCounts counts how often each write was applied, by session and sequence number.
	executionCounts map[[2]uint64]int

	// dropRequest, if set, is called for every request. If it returns true, the request is dropped without
	// being executed.
	dropRequest func(*lockstepv1.ClientFrame) bool
	// dropResponse, if set, is called for every response. If it returns true, the response is dropped.
	dropResponse func(*lockstepv1.NodeFrame) bool
	// onHeartbeats, if set, is called for every batch of heartbeats. If it returns false, no response is sent.
	onHeartbeats func(*lockstepv1.SendHeartbeats) bool
	// dropBindingsOnce drops all session bindings once, as a leader change does.
	dropBindingsOnce bool
	// unresponsiveNode is a node that ignores requests and heartbeats.
	unresponsiveNode string
	// followersResetStreams makes followers reset the stream on every request, as they do if their relay fails.
	followersResetStreams bool
	// removedNode is a node that reports no leader.
	removedNode string
	// rejectStream, if set, returns the error for a new stream, or nil to accept it.
	rejectStream func(transport.StreamPurpose) *lockstepv1.Problem
	// removedNodeProblem, if set, is the removed node's response to every request.
	removedNodeProblem *lockstepv1.Problem
	// injectedProblem, if set, is the response to every request.
	injectedProblem *lockstepv1.Problem
	// dropEvents interrupts a session's event stream instead of sending the next event.
	dropEvents bool
	// onWatch, if set, handles each new watch.
	onWatch func(*fakeStream, *lockstepv1.StartWatch)
}

type fakeSession struct {
	info              *lockstepv1.SessionInfo
	secret            []byte
	responses         map[uint64]*lockstepv1.NodeFrame
	ackedThrough      uint64
	canceledSequences map[uint64]bool
	waitOutcomes      []*lockstepv1.WaitOutcome
	eventStream       *fakeStream
	expiryTimer       clockwork.Timer
	lastGrantChange   *lockstepv1.Position
}

type fakeLock struct {
	holders           []*lockstepv1.Grant
	holdExpiryByToken map[uint64]time.Time // hold expiry by token
	queue             []*fakeWaiter
}

type fakeWaiter struct {
	waiter    *lockstepv1.Waiter
	holdLimit time.Duration
	timer     clockwork.Timer
}

type fakeStream struct {
	service       *fakeService
	writer        *transport.FrameWriter
	boundSessions map[uint64]bool
}

func newFakeService(t *testing.T, nodes ...string) *fakeService {
	t.Helper()
	s := &fakeService{
		ctx:      t.Context(),
		net:      simnet.New(unskewedClocks(), simnet.DefaultConfig()),
		epoch:    fakeEpoch,
		sessions: make(map[uint64]*fakeSession), locks: make(map[string]*fakeLock), executionCounts: make(map[[2]uint64]int),
	}
	t.Cleanup(s.net.Close)
	for _, n := range nodes {
		s.nodes = append(s.nodes, &lockstepv1.Member{Node: n, Address: n + ":1", Voter: true})
		s.startNode(n)
	}
	s.leader = nodes[0]
	return s
}

// startNode starts a node that listens on a host of the same name.
func (s *fakeService) startNode(node string) {
	host := s.net.AddHost(node, simnet.NodeIdentity(node))
	s.listen(host)
}

func (s *fakeService) listen(host *simnet.Host) {
	l, err := host.Listen(host.Name() + ":1")
	if err != nil {
		panic(err)
	}
	go func() {
		for {
			c, err := l.Accept(s.ctx)
			if err != nil {
				return
			}
			go s.acceptStreams(host.Name(), c)
		}
	}()
}

func (s *fakeService) acceptStreams(node string, c transport.Conn) {
	bound := make(map[uint64]bool)
	for {
		stream, err := c.AcceptStream(s.ctx)
		if err != nil {
			return
		}
		go s.serveStream(node, stream, bound)
	}
}

func (s *fakeService) serveStream(node string, stream transport.Stream, bound map[uint64]bool) {
	frames := transport.NewFrameReader(stream, 1<<20)
	hello := new(lockstepv1.Hello)
	if transport.ReadMessage(frames, hello) != nil {
		return
	}
	out := &fakeStream{service: s, writer: transport.NewFrameWriter(stream, 1<<24), boundSessions: bound}
	defer out.writer.Fail(transport.ErrClosed)
	if !out.sendWelcome(node, hello, stream.Purpose()) {
		_ = out.writer.Close(s.ctx)
		_ = stream.CloseWrite()
		return
	}
	for {
		payload, err := frames.Read()
		if err != nil {
			return
		}
		switch stream.Purpose() {
		case transport.PurposeOps:
			s.mu.Lock()
			resets := s.followersResetStreams && node != s.leader
			s.mu.Unlock()
			if resets {
				stream.Reset()
				return
			}
			f := new(lockstepv1.ClientFrame)
			panicOnError(transport.DecodeMessage(payload, f))
			out.handleRequest(node, f)
		case transport.PurposeHeartbeat:
			f := new(lockstepv1.ClientFrame)
			panicOnError(transport.DecodeMessage(payload, f))
			out.handleHeartbeats(node, f.GetId(), f.GetSendHeartbeats())
		case transport.PurposeWatch:
			f := new(lockstepv1.WatchRequest)
			panicOnError(transport.DecodeMessage(payload, f))
			s.mu.Lock()
			on := s.onWatch
			s.mu.Unlock()
			if start := f.GetStart(); start != nil && on != nil {
				on(out, start)
			}
		case transport.PurposeRaft, transport.PurposeBulk:
		}
	}
}

func panicOnError(err error) {
	if err != nil {
		panic(err)
	}
}

func (fs *fakeStream) sendWelcome(node string, hello *lockstepv1.Hello, purpose transport.StreamPurpose) bool {
	fs.service.mu.Lock()
	defer fs.service.mu.Unlock()
	fs.service.lastHello = hello
	w := &lockstepv1.Welcome{
		Version: ProtocolVersion, Cluster: "test", ClusterId: fs.service.clusterID, Epoch: fs.service.epoch,
		Node: node, Members: fs.service.nodes,
	}
	for _, m := range fs.service.nodes {
		if m.GetNode() == fs.service.leader && node != fs.service.removedNode {
			w.Leader = m
		}
	}
	switch {
	case hello.GetCluster() != "" && hello.GetCluster() != "test":
		w.Problem = &lockstepv1.Problem{Code: lockstepv1.Code_CODE_WRONG_CLUSTER}
	case hello.GetEpoch() != 0 && hello.GetEpoch() != fs.service.epoch:
		w.Problem = &lockstepv1.Problem{Code: lockstepv1.Code_CODE_WRONG_EPOCH}
	case fs.service.rejectStream != nil:
		w.Problem = fs.service.rejectStream(purpose)
	}
	_ = fs.writer.TryEnqueueMessage(w)
	return w.GetProblem() == nil
}

func (fs *fakeStream) send(f *lockstepv1.NodeFrame) {
	if f.GetId() != 0 && fs.service.dropResponse != nil && fs.service.dropResponse(f) {
		return
	}
	_ = fs.writer.TryEnqueueMessage(f)
}

func (fs *fakeStream) handleHeartbeats(node string, id uint64, r *lockstepv1.SendHeartbeats) {
	s := fs.service
	s.mu.Lock()
	defer s.mu.Unlock()
	if node == s.unresponsiveNode || s.onHeartbeats != nil && !s.onHeartbeats(r) {
		return
	}
	if s.dropBindingsOnce {
		clear(fs.boundSessions)
		s.dropBindingsOnce = false
	}
	reply := &lockstepv1.HeartbeatReply{}
	for _, h := range r.GetHeartbeats() {
		result := &lockstepv1.HeartbeatResult{Session: h.GetSession(), State: lockstepv1.HeartbeatResult_STATE_ALIVE}
		x := s.sessions[h.GetSession()]
		switch {
		case x == nil:
			result.State = lockstepv1.HeartbeatResult_STATE_GONE
		case !fs.boundSessions[h.GetSession()]:
			result.State = lockstepv1.HeartbeatResult_STATE_NOT_BOUND
		default:
			result.TtlNs, result.GraceNs, result.LastGrantChange = x.info.GetTtlNs(), x.info.GetGraceNs(), x.lastGrantChange
			if s.injectedProblem == nil {
				x.expiryTimer.Reset(time.Duration(x.info.GetTtlNs()))
			}
		}
		reply.Results = append(reply.Results, result)
	}
	f := &lockstepv1.NodeFrame{Id: id, Body: &lockstepv1.NodeFrame_HeartbeatReply{HeartbeatReply: reply}}
	if s.injectedProblem != nil {
		f.Body = &lockstepv1.NodeFrame_Problem{Problem: s.injectedProblem}
	}
	_ = fs.writer.TryEnqueueMessage(f)
}

func (s *fakeService) nextPosition() *lockstepv1.Position {
	s.logIndex++
	return &lockstepv1.Position{Index: s.logIndex, Ordinal: 1}
}

func (s *fakeService) withMutex(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *fakeService) holderCount(path string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.getOrCreateLock(path).holders)
}

func (s *fakeService) waiterCount(path string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.getOrCreateLock(path).queue)
}

func (s *fakeService) requireAtMostOnce(t *testing.T) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, n := range s.executionCounts {
		require.Equal(t, 1, n, "session %d sequence %d", id[0], id[1])
	}
}
