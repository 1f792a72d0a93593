package nodestest

import (
	"testing"

	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/transport"
)

// Beater speaks the protocol of heartbeat streams, one bundle at a time.
type Beater struct {
	stream transport.Stream
	frames *transport.FrameReader
	last   uint64
}

// NewBeater opens a heartbeat stream.
func NewBeater(tb testing.TB, conn transport.Conn) *Beater {
	tb.Helper()
	b := &Beater{}
	b.stream, b.frames = OpenStream(tb, conn, transport.PurposeHeartbeat)
	welcome := new(lockstepv1.Welcome)
	require.NoError(tb, transport.ReadMessage(b.frames, welcome))
	require.Nil(tb, welcome.GetProblem())
	return b
}

// Heartbeats returns a request with one heartbeat for each session, with incarnation 1.
func Heartbeats(id uint64, sessions ...uint64) *lockstepv1.ClientFrame {
	bundle := new(lockstepv1.SendHeartbeats)
	for _, session := range sessions {
		bundle.Heartbeats = append(bundle.Heartbeats, &lockstepv1.Heartbeat{Session: session, Incarnation: 1})
	}
	return &lockstepv1.ClientFrame{Id: id, Body: &lockstepv1.ClientFrame_SendHeartbeats{SendHeartbeats: bundle}}
}

// Beat sends Heartbeats and waits for the reply.
func (b *Beater) Beat(sessions ...uint64) (*lockstepv1.NodeFrame, error) {
	return b.Send(Heartbeats(0, sessions...))
}

// Send gives a request the next ID, sends it, and waits for its reply.
func (b *Beater) Send(bundle *lockstepv1.ClientFrame) (*lockstepv1.NodeFrame, error) {
	b.last++
	bundle.Id = b.last
	frame, err := transport.AppendMessage(nil, bundle)
	if err != nil {
		return nil, err
	}
	if _, err := b.stream.Write(frame); err != nil {
		return nil, err
	}
	for {
		reply := new(lockstepv1.NodeFrame)
		if err := transport.ReadMessage(b.frames, reply); err != nil {
			return nil, err
		}
		if reply.GetId() == bundle.Id {
			return reply, nil
		}
	}
}
