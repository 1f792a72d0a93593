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

// unreachable is a network on which no stream can be opened.
type unreachable struct{ Peers }

func (unreachable) Open(context.Context, string, lockstepv1.Hello_Kind, transport.Purpose, *lockstepv1.Hello) (*peers.Outbound, error) {
	return nil, transport.ErrLost
}

func TestFailedRelayIsNotCharged(t *testing.T) {
	s := &Server{raft: &electingRaft{leader: "n2"}, cluster: member{}, peers: unreachable{}}
	shares := fairshare.New(fairshare.DefaultLimits(), nobody)
	_, problem := s.openRelay(t.Context(), &conn{account: shares.Enter("p")}, transport.PurposeOps)
	assert.Contains(t, problem.GetDetail(), "cannot reach the leader n2")
	assert.Zero(t, shares.Usage(fairshare.Relays).Used)
}

// resettable is a fake stream that records whether Reset was called.
type resettable struct {
	transport.Stream
	reset bool
}

func (r *resettable) Reset() { r.reset = true }

func TestRelayClosesOnlyOnLeaderChange(t *testing.T) {
	for leader, ends := range map[string]bool{"": false, "n2": false, "n3": true} {
		for name, notice := range map[string]func(*Caller){
			"a change of leadership": func(c *Caller) { c.server.LeadershipChanged() },
			"a request":              func(c *Caller) { _ = c.forward(t.Context(), []byte("x")) },
		} {
			stream := new(resettable)
			r := &relay{node: "n2", out: &peers.Outbound{Stream: stream}, writer: transport.NewFrameWriter(io.Discard, relayBytes)}
			s := &Server{raft: &electingRaft{leader: leader}, relays: map[*relay]struct{}{r: {}}, changed: make(chan struct{})}
			notice(&Caller{server: s, relay: r, conn: &conn{account: fairshare.New(fairshare.DefaultLimits(), nobody).Enter("p")}})
			assert.Equal(t, ends, stream.reset, "after %s, with the leader %q", name, leader)
			r.close()
		}
	}
}

// If a relayed stream has too many pending heartbeats, the next one must be rejected, because relayed
// streams cannot block.
func TestRelayedHeartbeatWithoutRoomIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sent bytes.Buffer
		s, account := &Server{raft: &electingRaft{}, clocks: clocks.Steady()}, fairshare.New(fairshare.DefaultLimits(), nobody).Enter("p")
		c := s.newCaller(&conn{account: account, relay: true}, piped{transport.NewFrameWriter(&sent, maxUnsentBytes)})
		defer c.out.end(io.ErrClosedPipe)
		for range cap(c.reads) {
			c.reads <- struct{}{}
		}
		heartbeats(requestOf(t, c, &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SendHeartbeats{
			SendHeartbeats: &lockstepv1.SendHeartbeats{Heartbeats: []*lockstepv1.Heartbeat{{Session: 1}}},
		}}))
		synctest.Wait()
		response := new(lockstepv1.NodeFrame)
		require.NoError(t, transport.ReadMessage(transport.NewFrameReader(&sent, transport.MaxFrame), response))
		assert.Equal(t, lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, response.GetProblem().GetCode())
	})
}
