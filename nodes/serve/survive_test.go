package serve

import (
	"io"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/share"
	"lockstep/transport"
)

// A bug that panics while a request is examined or answered costs the client this answer, and nobody anything else.
func TestNodeSurvivesRequestsThatPanic(t *testing.T) {
	in, out := io.Pipe()
	server := &Server{id: Identity{Node: "n1"}, logger: slog.New(slog.DiscardHandler), making: share.NewTurns(1), operators: everybody{}}
	o := &opsStream{conn: &conn{account: share.New(share.DefaultLimits(), nobody).Enter("p")}, server: server, out: transport.NewFrameWriter(out, answerBytes)}
	defer o.out.Fail(io.ErrClosedPipe)
	frames := transport.NewFrameReader(in, transport.MaxFrame)
	refused := func(id uint64) {
		t.Helper()
		answer := new(lockstepv1.NodeFrame)
		require.NoError(t, transport.ReadMessage(frames, answer))
		assert.Equal(t, id, answer.GetId())
		assert.Equal(t, lockstepv1.Code_CODE_INVALID, answer.GetProblem().GetCode())
		assert.Contains(t, answer.GetProblem().GetDetail(), "n1 cannot answer this request because of a bug")
		assert.Equal(t, id, server.Bugs())
	}
	_, fine := o.examine(&lockstepv1.ClientFrame{Id: 1, Body: (*lockstepv1.ClientFrame_Explain)(nil)}, 0)
	assert.False(t, fine)
	refused(1)
	for id := uint64(2); id < 4; id++ {
		o.large(id, 0, func() { panic("a bug") })
		refused(id)
	}
}
