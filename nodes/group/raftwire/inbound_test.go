package raftwire

import (
	"io"
	"testing"
	"testing/iotest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"lockstep/transport"
)

type noDeadlineStream struct{ transport.Stream }

func (noDeadlineStream) SetReadDeadline(time.Time) error { return nil }

func TestSnapshotReaderReturnsStreamResetError(t *testing.T) {
	for _, left := range []int64{0, 1} {
		_, err := io.ReadAll(&snapshotReader{
			transport: &Transport{clock: clockwork.NewFakeClock()}, stream: noDeadlineStream{}, remainingBytes: left,
			frames: transport.NewFrameReader(iotest.ErrReader(transport.ErrStreamReset), transport.MaxFrameSize),
		})
		require.ErrorIs(t, err, transport.ErrStreamReset, "%d bytes are left", left)
	}
}

// Open registers the stream handlers before it starts Raft.
func TestRequestMayArriveBeforeRaftRuns(t *testing.T) {
	starting := &Transport{dispatcher: new(rpcDispatcher)}
	require.NoError(t, starting.checkTermPlausible("n2", 7))
}
