package nodestest

import (
	"testing"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/transport"
)

// HeartbeatClient is a RawClient on a heartbeat stream.
type HeartbeatClient struct{ *RawClient }

// NewHeartbeatClient opens a heartbeat stream.
func NewHeartbeatClient(tb testing.TB, conn transport.Conn) *HeartbeatClient {
	tb.Helper()
	return &HeartbeatClient{newRawClient(tb, conn, transport.PurposeHeartbeat)}
}

// HeartbeatFrame returns a request with one heartbeat for each session.
func HeartbeatFrame(id uint64, sessions ...uint64) *lockstepv1.ClientFrame {
	bundle := new(lockstepv1.SendHeartbeats)
	for _, session := range sessions {
		bundle.Heartbeats = append(bundle.Heartbeats, &lockstepv1.Heartbeat{Session: session})
	}
	return &lockstepv1.ClientFrame{Id: id, Body: &lockstepv1.ClientFrame_SendHeartbeats{SendHeartbeats: bundle}}
}

// SendHeartbeats sends one heartbeat for each session and waits for the reply.
func (c *HeartbeatClient) SendHeartbeats(sessions ...uint64) (*lockstepv1.NodeFrame, error) {
	return c.Call(HeartbeatFrame(0, sessions...))
}
