package serve

import (
	"bytes"
	"context"
	"io"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/fairshare"
	"lockstep/nodes/peers"
	"lockstep/transport"
	"lockstep/transport/clocks"
)

type unreachablePeers struct{ PeerManager }

func (unreachablePeers) OpenStream(
	context.Context, string, lockstepv1.Hello_Kind, transport.StreamPurpose, *lockstepv1.Hello,
) (*peers.OutboundStream, error) {
	return nil, transport.ErrConnLost
}

func TestFailedRelayIsNotCharged(t *testing.T) {
	s := &Server{raft: &fakeLeaderRaft{leader: "n2"}, clusterInfo: joinedClusterStub{}, peers: unreachablePeers{}}
	shares := fairshare.New(fairshare.DefaultLimits(), neverOperator)
	_, problem := s.openRelay(t.Context(), &clientConn{usageAccount: shares.RefAccount("p")}, transport.PurposeOps)
	assert.Contains(t, problem.GetDetail(), "cannot reach the leader n2")
	assert.Zero(t, shares.Usage(fairshare.ResourceRelayStreams).Used)
}

type resetRecordingStream struct {
	transport.Stream
	wasReset bool
}

func (r *resetRecordingStream) Reset() { r.wasReset = true }

func TestRelayClosesOnlyOnLeaderChange(t *testing.T) {
	for leader, ends := range map[string]bool{"": false, "n2": false, "n3": true} {
		for name, notice := range map[string]func(*Caller){
			"a change of leadership": func(c *Caller) { c.server.OnLeaderChange() },
			"a request":              func(c *Caller) { _ = c.relayToLeader(t.Context(), []byte("x")) },
		} {
			stream := new(resetRecordingStream)
			r := &leaderRelay{
				targetNode: "n2", outbound: &peers.OutboundStream{Stream: stream}, writer: transport.NewFrameWriter(io.Discard, relaySendBufferBytes),
			}
			s := &Server{raft: &fakeLeaderRaft{leader: leader}, leaderRelays: map[*leaderRelay]struct{}{r: {}}, leaderChangedCh: make(chan struct{})}
			notice(&Caller{
				server: s, leaderRelay: r, conn: &clientConn{usageAccount: fairshare.New(fairshare.DefaultLimits(), neverOperator).RefAccount("p")},
			})
			assert.Equal(t, ends, stream.wasReset, "after %s, with the leader %q", name, leader)
			r.close()
		}
	}
}

// If a relayed stream has too many pending heartbeats, the next one must be rejected, because relayed
// streams cannot block.
func TestRelayedHeartbeatOverLimitIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sent bytes.Buffer
		s := &Server{raft: &fakeLeaderRaft{}, clocks: clocks.AllMonotonic()}
		account := fairshare.New(fairshare.DefaultLimits(), neverOperator).RefAccount("p")
		c := s.newCaller(&clientConn{usageAccount: account, isRelayed: true}, writerSink{transport.NewFrameWriter(&sent, maxUnsentBytes)})
		defer c.frameSink.disconnect(io.ErrClosedPipe)
		for range cap(c.pendingReadSem) {
			c.pendingReadSem <- struct{}{}
		}
		handleHeartbeats(newTestRequest(t, c, &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SendHeartbeats{
			SendHeartbeats: &lockstepv1.SendHeartbeats{Heartbeats: []*lockstepv1.Heartbeat{{Session: 1}}},
		}}))
		synctest.Wait()
		response := new(lockstepv1.NodeFrame)
		require.NoError(t, transport.ReadMessage(transport.NewFrameReader(&sent, transport.MaxFrameSize), response))
		assert.Equal(t, lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, response.GetProblem().GetCode())
	})
}
