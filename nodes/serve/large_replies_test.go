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

func newReplicaWithMaxHolders(t *testing.T) (r *replica.Replica, path string, holders int) {
	t.Helper()
	r, err := replica.New(engine.DefaultConfig(1), slog.New(slog.DiscardHandler), func(reason error) { t.Fatal(reason) })
	require.NoError(t, err)
	apply := func(commands ...engine.Command) {
		r.Apply(r.AppliedIndex()+1, 1, replica.AppendEntry(nil, 1, engine.Batch{Commands: commands}))
	}
	path, holders = "/"+strings.Repeat("p", lockpath.MaxBytes-1), int(engine.DefaultLimits().RequestsPerLock)
	for session := range 2 {
		apply(&engine.OpenSession{SecretHash: [32]byte{1, byte(session)}, TTL: time.Hour, Grace: time.Hour / 2, Principal: "p"})
		var id engine.SessionID
		r.WithReadLock(func(e *engine.Engine) {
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

type everyoneIsOperator struct{ AccessController }

func (everyoneIsOperator) IsOperator(string) bool { return true }

func neverOperator(string) bool { return false }

type writerSink struct{ *transport.FrameWriter }

func (s writerSink) disconnect(cause error) { s.Fail(cause) }

func newTestRequest(t *testing.T, c *Caller, f *lockstepv1.ClientFrame) *request {
	t.Helper()
	req, err := parseFrame(f, "")
	require.NoError(t, err)
	req.Caller = c
	return req
}

func TestLockWithMaxHoldersFitsSendBuffer(t *testing.T) {
	r, path, holders := newReplicaWithMaxHolders(t)
	in, out := io.Pipe()
	s, account := &Server{replica: r, clocks: clocks.AllMonotonic()}, fairshare.New(fairshare.DefaultLimits(), neverOperator).RefAccount("p")
	c := s.newCaller(&clientConn{usageAccount: account}, writerSink{transport.NewFrameWriter(out, maxUnsentBytes)})
	defer c.frameSink.disconnect(io.ErrClosedPipe)
	defer in.Close()
	frames := transport.NewFrameReader(in, transport.MaxFrameSize)
	for id, f := range []*lockstepv1.ClientFrame{
		{Body: &lockstepv1.ClientFrame_ListLocks{ListLocks: &lockstepv1.ListLocks{Prefix: "/"}}},
		{Body: &lockstepv1.ClientFrame_Explain{Explain: &lockstepv1.Explain{Path: path}}},
	} {
		f.Id = uint64(id) + 1
		newTestRequest(t, c, f).respondToRead()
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
func TestUnreadResponseMemoryIsLimited(t *testing.T) {
	r, path, _ := newReplicaWithMaxHolders(t)
	s := &Server{
		replica: r, clocks: clocks.AllMonotonic(), accessControl: everyoneIsOperator{},
		largeReplySem: fairshare.NewFairSemaphore(maxConcurrentLargeReplies()),
	}
	shares := fairshare.New(fairshare.DefaultLimits(), neverOperator)
	sendRead := func(principal string) *lockstepv1.Problem {
		account := shares.RefAccount(principal)
		in, out := io.Pipe()
		t.Cleanup(func() { in.Close() })
		c := s.newCaller(&clientConn{usageAccount: account},
			writerSink{transport.NewMeteredWriter(out, maxUnsentBytes, newResponseBytesTracker(account))})
		req := newTestRequest(t, c,
			&lockstepv1.ClientFrame{Id: 1, Body: &lockstepv1.ClientFrame_Explain{Explain: &lockstepv1.Explain{Path: path}}})
		responded, r := make(chan struct{}), *req.spec
		r.handler = func(req *request) {
			explainLock(req)
			close(responded)
		}
		req.spec = &r
		go req.respondToLargeRead(0)
		select {
		case <-responded:
			return nil
		case problem := <-readFirstProblem(in):
			return problem
		}
	}
	limit := fairshare.DefaultLimits()[fairshare.ResourceResponseBytes]
	shares.RefAccount("p").AdjustUsage(fairshare.ResourceResponseBytes, limit-2*maxUnsentBytes) // simulate unread responses on other streams
	sent := 1
	for ; sendRead("p") == nil; sent++ {
		require.Less(t, sent, 5)
	}
	require.Greater(t, sent, 1)
	require.Nil(t, sendRead("q"))
}

// readFirstProblem returns a channel that receives the first reply if it is small.
func readFirstProblem(in io.Reader) <-chan *lockstepv1.Problem {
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
