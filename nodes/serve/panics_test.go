package serve

import (
	"io"
	"log/slog"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/fairshare"
	"lockstep/transport"
)

// A panic while validating or serving a request only fails that request.
func TestNodeSurvivesRequestsThatPanic(t *testing.T) {
	in, out := io.Pipe()
	server := &Server{
		identity: NodeIdentity{Node: "n1"}, logger: slog.New(slog.DiscardHandler),
		largeReplySem: fairshare.NewFairSemaphore(1), accessControl: everyoneIsOperator{},
	}
	server.clocks.Mono = clockwork.NewFakeClock()
	var reported []string
	server.onPanic = func(what string) { reported = append(reported, what) }
	account := fairshare.New(fairshare.DefaultLimits(), neverOperator).RefAccount("p")
	c := server.newCaller(&clientConn{usageAccount: account}, writerSink{transport.NewFrameWriter(out, maxUnsentBytes)})
	defer c.frameSink.disconnect(io.ErrClosedPipe)
	frames := transport.NewFrameReader(in, transport.MaxFrameSize)
	rejected := func(id uint64) {
		t.Helper()
		response := new(lockstepv1.NodeFrame)
		require.NoError(t, transport.ReadMessage(frames, response))
		assert.Equal(t, id, response.GetId())
		assert.Equal(t, lockstepv1.Code_CODE_INVALID, response.GetProblem().GetCode())
		assert.Contains(t, response.GetProblem().GetDetail(), "internal error on n1")
		assert.Equal(t, id, server.PanicCount())
		assert.Len(t, reported, int(id), "other tests and the simulator learn of panics in this way")
	}
	buggy := &requestSpec{validate: func(*lockstepv1.ClientFrame) error { panic("a bug") }, handler: func(*request) { panic("a bug") }}
	req := &request{Caller: c, id: 1, spec: buggy}
	req.respondWithError(req.parseAndChargeQuota())
	rejected(1)
	for id := uint64(2); id < 4; id++ {
		(&request{Caller: c, ctx: t.Context(), id: id, spec: buggy}).respondToLargeRead(0)
		rejected(id)
	}
}
