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

// service is a fake cluster whose nodes share a single state. It can inject faults that are hard to
// trigger in a real cluster.
type service struct {
	ctx       context.Context
	mu        sync.Mutex
	net       *simnet.Net
	index     uint64
	epoch     uint64
	clusterID string
	// hello is the last Hello that a client sent.
	hello     *lockstepv1.Hello
	lastToken uint64
	lastID    uint64
	leader    string
	nodes     []*lockstepv1.Member
	sessions  map[uint64]*fakeSession
	locks     map[string]*fakeLock
	// executed counts how often each write was applied, by session and sequence number.
	executed map[[2]uint64]int

	// intercept, if set, is called for every request. If it returns true, the request is dropped without
	// being executed.
	intercept func(*lockstepv1.ClientFrame) bool
	// swallow, if set, is called for every response. If it returns true, the response is dropped.
	swallow func(*lockstepv1.NodeFrame) bool
	// beat, if set, is called for every batch of heartbeats. If it returns false, no response is sent.
	beat func(*lockstepv1.SendHeartbeats) bool
	// forgets drops all session bindings once, as a leader change does.
	forgets bool
	// silent is a node that ignores requests and heartbeats.
	silent string
	// removed is a node that reports no leader.
	removed string
	// reject, if set, returns the error for a new stream, or nil to accept it.
	reject func(transport.Purpose) *lockstepv1.Problem
	// misleading, if set, is the removed node's response to every request.
	misleading *lockstepv1.Problem
	// problem, if set, is the response to every request.
	problem *lockstepv1.Problem
	// mute interrupts a session's event stream instead of sending the next event.
	mute bool
	// onWatch, if set, handles each new watch.
	onWatch func(*fakeStream, *lockstepv1.StartWatch)
}

type fakeSession struct {
	info      *lockstepv1.SessionInfo
	secret    []byte
	responses map[uint64]*lockstepv1.NodeFrame
	acked     uint64
	cancelled map[uint64]bool
	ended     []*lockstepv1.WaitOutcome
	on        *fakeStream
	expiry    clockwork.Timer
	grantsAt  *lockstepv1.Position
}

type fakeLock struct {
	holders []*lockstepv1.Grant
	ends    map[uint64]time.Time // hold expiry by token
	queue   []*fakeWaiter
}

type fakeWaiter struct {
	waiter *lockstepv1.Waiter
	hold   time.Duration
	timer  clockwork.Timer
}

type fakeStream struct {
	s     *service
	out   *transport.FrameWriter
	bound map[uint64]bool
}

func newService(t *testing.T, nodes ...string) *service {
	t.Helper()
	s := &service{
		ctx:      t.Context(),
		net:      simnet.New(realClocks(), simnet.DefaultConfig()),
		epoch:    fakeEpoch,
		sessions: make(map[uint64]*fakeSession), locks: make(map[string]*fakeLock), executed: make(map[[2]uint64]int),
	}
	t.Cleanup(s.net.Close)
	for _, n := range nodes {
		s.nodes = append(s.nodes, &lockstepv1.Member{Node: n, Address: n + ":1", Voter: true})
		s.start(n)
	}
	s.leader = nodes[0]
	return s
}

// start starts a node that listens on a host of the same name.
func (s *service) start(node string) {
	host := s.net.Host(node, simnet.AsNode(node))
	s.listen(host)
}

func (s *service) listen(host *simnet.Host) {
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
			go s.accept(host.Name(), c)
		}
	}()
}

func (s *service) accept(node string, c transport.Conn) {
	bound := make(map[uint64]bool)
	for {
		stream, err := c.AcceptStream(s.ctx)
		if err != nil {
			return
		}
		go s.serve(node, stream, bound)
	}
}

func (s *service) serve(node string, stream transport.Stream, bound map[uint64]bool) {
	frames := transport.NewFrameReader(stream, 1<<20)
	hello := new(lockstepv1.Hello)
	if transport.ReadMessage(frames, hello) != nil {
		return
	}
	out := &fakeStream{s: s, out: transport.NewFrameWriter(stream, 1<<24), bound: bound}
	defer out.out.Fail(transport.ErrClosed)
	if !out.welcome(node, hello, stream.Purpose()) {
		_ = out.out.Close(s.ctx)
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
			f := new(lockstepv1.ClientFrame)
			must(transport.DecodeMessage(payload, f))
			out.request(node, f)
		case transport.PurposeHeartbeat:
			f := new(lockstepv1.ClientFrame)
			must(transport.DecodeMessage(payload, f))
			out.heartbeats(node, f.GetId(), f.GetSendHeartbeats())
		case transport.PurposeWatch:
			f := new(lockstepv1.WatchRequest)
			must(transport.DecodeMessage(payload, f))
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

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func (o *fakeStream) welcome(node string, hello *lockstepv1.Hello, purpose transport.Purpose) bool {
	o.s.mu.Lock()
	defer o.s.mu.Unlock()
	o.s.hello = hello
	w := &lockstepv1.Welcome{
		Version: ProtocolVersion, Cluster: "test", ClusterId: o.s.clusterID, Epoch: o.s.epoch, Node: node, Members: o.s.nodes,
	}
	for _, m := range o.s.nodes {
		if m.GetNode() == o.s.leader && node != o.s.removed {
			w.Leader = m
		}
	}
	switch {
	case hello.GetCluster() != "" && hello.GetCluster() != "test":
		w.Problem = &lockstepv1.Problem{Code: lockstepv1.Code_CODE_WRONG_CLUSTER}
	case hello.GetEpoch() != 0 && hello.GetEpoch() != o.s.epoch:
		w.Problem = &lockstepv1.Problem{Code: lockstepv1.Code_CODE_WRONG_EPOCH}
	case o.s.reject != nil:
		w.Problem = o.s.reject(purpose)
	}
	_ = o.out.TryEnqueueMessage(w)
	return w.GetProblem() == nil
}

func (o *fakeStream) send(f *lockstepv1.NodeFrame) {
	if f.GetId() != 0 && o.s.swallow != nil && o.s.swallow(f) {
		return
	}
	_ = o.out.TryEnqueueMessage(f)
}

func (o *fakeStream) heartbeats(node string, id uint64, r *lockstepv1.SendHeartbeats) {
	s := o.s
	s.mu.Lock()
	defer s.mu.Unlock()
	if node == s.silent || s.beat != nil && !s.beat(r) {
		return
	}
	if s.forgets {
		clear(o.bound)
		s.forgets = false
	}
	reply := &lockstepv1.HeartbeatReply{}
	for _, h := range r.GetHeartbeats() {
		result := &lockstepv1.HeartbeatResult{Session: h.GetSession(), State: lockstepv1.HeartbeatResult_STATE_ALIVE}
		x := s.sessions[h.GetSession()]
		switch {
		case x == nil:
			result.State = lockstepv1.HeartbeatResult_STATE_GONE
		case !o.bound[h.GetSession()]:
			result.State = lockstepv1.HeartbeatResult_STATE_NOT_BOUND
		default:
			result.TtlNs, result.GraceNs, result.LastGrantChange = x.info.GetTtlNs(), x.info.GetGraceNs(), x.grantsAt
			if s.problem == nil {
				x.expiry.Reset(time.Duration(x.info.GetTtlNs()))
			}
		}
		reply.Results = append(reply.Results, result)
	}
	f := &lockstepv1.NodeFrame{Id: id, Body: &lockstepv1.NodeFrame_HeartbeatReply{HeartbeatReply: reply}}
	if s.problem != nil {
		f.Body = &lockstepv1.NodeFrame_Problem{Problem: s.problem}
	}
	_ = o.out.TryEnqueueMessage(f)
}

func (s *service) at() *lockstepv1.Position {
	s.index++
	return &lockstepv1.Position{Index: s.index, Ordinal: 1}
}

// with calls f while holding the mutex.
func (s *service) with(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// holders returns the number of holders of a lock.
func (s *service) holders(path string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.lock(path).holders)
}

func (s *service) waiters(path string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.lock(path).queue)
}

// exactlyOnce fails unless every request took effect at most once.
func (s *service) exactlyOnce(t *testing.T) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, n := range s.executed {
		require.Equal(t, 1, n, "session %d sequence %d", id[0], id[1])
	}
}
