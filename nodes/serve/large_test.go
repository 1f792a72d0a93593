package serve

import (
	"bytes"
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"lockstep/api/lockpath"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/fairshare"
	"lockstep/nodes/group/replica"
	"lockstep/transport"
	"lockstep/transport/clocks"
)

// fullLock returns a replica with one lock that has the longest path and the maximum number of
// holders.
func fullLock(t *testing.T) (r *replica.Replica, path string, holders int) {
	t.Helper()
	r, err := replica.New(engine.DefaultConfig(1), slog.New(slog.DiscardHandler), func(reason error) { t.Fatal(reason) })
	require.NoError(t, err)
	apply := func(commands ...engine.Command) {
		r.Apply(r.Index()+1, 1, replica.AppendEntry(nil, 1, engine.Batch{Commands: commands}))
	}
	path, holders = "/"+strings.Repeat("p", lockpath.MaxBytes-1), int(engine.DefaultLimits().RequestsPerLock)
	for session := range 2 {
		apply(&engine.OpenSession{SecretHash: [32]byte{1, byte(session)}, TTL: time.Hour, Grace: time.Hour / 2, Principal: "p"})
		var id engine.SessionID
		r.Read(func(e *engine.Engine) {
			for info := range e.Sessions(0) {
				id = info.ID
			}
		})
		for sequence := 0; sequence < holders/2; {
			acked := uint64(sequence)
			var batch []engine.Command
			for range engine.ResponseWindow {
				sequence++
				batch = append(batch, &engine.Acquire{
					Request: engine.Request{Session: id, Sequence: uint64(sequence), AckedThrough: acked},
					Owner:   1<<63 + engine.OwnerID(sequence), Path: path, Mode: engine.Shared,
				})
			}
			apply(batch...)
		}
	}
	return r, path, holders
}

// allOperators treats every principal as an operator.
type allOperators struct{ Operators }

func (allOperators) Operator(string) bool { return true }

// nobody treats no principal as an operator.
func nobody(string) bool { return false }

// piped is a sink backed by a FrameWriter instead of a stream.
type piped struct{ *transport.FrameWriter }

func (p piped) end(why error) { p.Fail(why) }

// requestOf builds a valid request from the given caller.
func requestOf(t *testing.T, c *Caller, f *lockstepv1.ClientFrame) *request {
	t.Helper()
	q, err := parsed(f, "")
	require.NoError(t, err)
	q.Caller = c
	return q
}

func TestFullLockResponse(t *testing.T) {
	r, path, holders := fullLock(t)
	in, out := io.Pipe()
	s, account := &Server{replica: r, clocks: clocks.Steady()}, fairshare.New(fairshare.DefaultLimits(), nobody).Enter("p")
	c := s.newCaller(&conn{account: account}, piped{transport.NewFrameWriter(out, maxUnsentBytes)})
	defer c.out.end(io.ErrClosedPipe)
	defer in.Close()
	frames := transport.NewFrameReader(in, transport.MaxFrame)
	for id, f := range []*lockstepv1.ClientFrame{
		{Body: &lockstepv1.ClientFrame_ListLocks{ListLocks: &lockstepv1.ListLocks{Prefix: "/"}}},
		{Body: &lockstepv1.ClientFrame_Explain{Explain: &lockstepv1.Explain{Path: path}}},
	} {
		f.Id = uint64(id) + 1
		requestOf(t, c, f).respondToRead()
		response := new(lockstepv1.NodeFrame)
		require.NoError(t, transport.ReadMessage(frames, response))
		assert.Equal(t, f.GetId(), response.GetId())
		assert.Less(t, proto.Size(response), maxUnsentBytes)
		locks := append(response.GetLockList().GetLocks(), response.GetExplanation().GetLock())
		assert.Len(t, locks[0].GetHolders(), holders)
	}
}

// Unread replies must not exhaust the node's memory. Once a principal reaches the limit, its large
// reads are rejected until it drains the backlog. Other principals are unaffected.
func TestUnreadResponsesAreBounded(t *testing.T) {
	r, path, _ := fullLock(t)
	s := &Server{replica: r, clocks: clocks.Steady(), operators: allOperators{}, largeSlots: fairshare.NewFairSemaphore(maxConcurrentLarge())}
	shares := fairshare.New(fairshare.DefaultLimits(), nobody)
	ask := func(principal string) *lockstepv1.Problem {
		account := shares.Enter(principal)
		in, out := io.Pipe()
		t.Cleanup(func() { in.Close() })
		c := s.newCaller(&conn{account: account}, piped{transport.NewCountedWriter(out, maxUnsentBytes, unread(account))})
		q := requestOf(t, c, &lockstepv1.ClientFrame{Id: 1, Body: &lockstepv1.ClientFrame_Explain{Explain: &lockstepv1.Explain{Path: path}}})
		responded, r := make(chan struct{}), *q.row
		r.response = func(q *request) {
			explain(q)
			close(responded)
		}
		q.row = &r
		go q.respondLarge(0)
		select {
		case <-responded:
			return nil
		case problem := <-problems(in):
			return problem
		}
	}
	limit := fairshare.DefaultLimits()[fairshare.Responses]
	shares.Enter("p").Add(fairshare.Responses, limit-2*maxUnsentBytes) // simulate unread responses on other streams
	asked := 1
	for ; ask("p") == nil; asked++ {
		require.Less(t, asked, 5)
	}
	require.Greater(t, asked, 1)
	require.Nil(t, ask("q"))
}

// problems returns a channel that receives the first reply if it is small.
func problems(in io.Reader) <-chan *lockstepv1.Problem {
	c := make(chan *lockstepv1.Problem, 1)
	go func() {
		var first [1]byte
		if _, err := io.ReadFull(in, first[:]); err != nil || first[0] != 0 {
			return // a large reply
		}
		response := new(lockstepv1.NodeFrame)
		if transport.ReadMessage(transport.NewFrameReader(io.MultiReader(bytes.NewReader(first[:]), in), 64<<10), response) == nil {
			c <- response.GetProblem()
		}
	}()
	return c
}
