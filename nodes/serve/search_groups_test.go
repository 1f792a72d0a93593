package serve

import (
	"io"
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/fairshare"
	"lockstep/transport"
)

func TestIdenticalPendingSearchesShareResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &Server{
			logger: slog.New(slog.DiscardHandler), largeReplySem: fairshare.NewFairSemaphore(1), accessControl: everyoneIsOperator{},
		}
		server.clocks.Mono = clockwork.NewFakeClock()
		account := fairshare.New(fairshare.DefaultLimits(), neverOperator).RefAccount("p")
		proceed := make(chan struct{})
		searches := &requestSpec{handler: func(req *request) { // the total identifies the request that ran the search
			<-proceed
			req.replyAndShareSearch(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_LockList{LockList: &lockstepv1.LockList{Total: req.id}}})
		}}
		var responses []*transport.FrameReader
		for i, s := range []struct{ principal, prefix string }{{"p", "/a"}, {"p", "/a"}, {"p", "/a"}, {"q", "/a"}, {"p", "/b"}} {
			in, out := io.Pipe()
			from := &clientConn{key: connKey{principal: s.principal}, usageAccount: account}
			c := server.newCaller(from, writerSink{transport.NewFrameWriter(out, maxUnsentBytes)})
			defer c.frameSink.disconnect(io.ErrClosedPipe)
			responses = append(responses, transport.NewFrameReader(in, transport.MaxFrameSize))
			f := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListLocks{ListLocks: &lockstepv1.ListLocks{Prefix: s.prefix}}}
			go (&request{Caller: c, ctx: t.Context(), id: uint64(i + 1), spec: searches, frame: f}).respondToSearch(0)
			synctest.Wait()
		}
		close(proceed)
		var searchedBy []uint64
		for i, frames := range responses {
			response := new(lockstepv1.NodeFrame)
			require.NoError(t, transport.ReadMessage(frames, response))
			require.EqualValues(t, i+1, response.GetId())
			searchedBy = append(searchedBy, response.GetLockList().GetTotal())
		}
		require.Equal(t, []uint64{1, 2, 2, 4, 5}, searchedBy)
		synctest.Wait()
		require.Empty(t, server.searchCoalescer.joinableSearches)
	})
}
