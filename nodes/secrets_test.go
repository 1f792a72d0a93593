package nodes_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/nodestest"
	"lockstep/transport"
)

func requestsAllowedWithoutSecret(t *testing.T, conn transport.Conn, victim *rawClient) []string {
	t.Helper()
	ops, beats := nodestest.NewRawClient(t, conn), nodestest.NewHeartbeatClient(t, conn)
	var may []string
	for name, f := range map[string]*lockstepv1.ClientFrame{
		"reads": {Body: &lockstepv1.ClientFrame_GetSession{GetSession: &lockstepv1.GetSession{Session: victim.session}}},
		"ends":  {Body: &lockstepv1.ClientFrame_EndSession{EndSession: &lockstepv1.EndSession{Header: newRequestHeader(victim.session, 100)}}},
	} {
		if response := ops.MustCall(f); response.GetProblem().GetCode() != lockstepv1.Code_CODE_NOT_BOUND {
			may = append(may, name+": "+response.String())
		}
	}
	reply, err := beats.SendHeartbeats(victim.session)
	require.NoError(t, err)
	if reply.GetHeartbeatReply().GetResults()[0].GetState() != lockstepv1.HeartbeatResult_STATE_NOT_BOUND {
		may = append(may, "beats: "+reply.String())
	}
	return may
}

// A client sends two requests with the same ID. One binds its own session, and the other tries to bind
// another client's session with the wrong secret. Later, the node that relayed them becomes leader.
func TestDuplicateRequestIDCannotHijackBinding(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		before := c.AwaitLeader()
		victim := newRawClient(t, c, "victim", before)
		victim.acquire("/a")
		thieves := map[string]*rawClient{}
		for _, node := range c.Followers() {
			thief := newRawClient(t, c, "thief at "+node, node)
			thieves[node] = thief
			stream, frames := nodestest.OpenStream(t, thief.conn, transport.PurposeOps)
			require.NoError(t, transport.ReadMessage(frames, new(lockstepv1.Welcome)))
			own, others := thief.bindFrame(), victim.bindFrame()
			own.Id, others.Id = 7, 7
			others.GetBindSession().Secret = thief.secret
			both, err := transport.AppendMessage(nil, own)
			require.NoError(t, err)
			both, err = transport.AppendMessage(both, others)
			require.NoError(t, err)
			_, err = stream.Write(both)
			require.NoError(t, err)
			for range 2 {
				response := new(lockstepv1.NodeFrame)
				require.NoError(t, transport.ReadMessage(frames, response))
				assert.EqualValues(t, 7, response.GetId())
			}
		}
		c.Isolate(before) // the followers do not notice that their relays have closed
		next := before
		c.Await("a follower leads", func() bool {
			next = c.AwaitLeader()
			return next != "" && next != before
		})
		assert.Empty(t, requestsAllowedWithoutSecret(t, thieves[next].conn, victim))
		victim.reconnectAndBind(next)
		assert.NotNil(t, victim.getSessionState().GetSessionState())
	})
}

// A binding is only valid for the term in which the client presented the secret, even if the same node
// is reelected.
func TestBindingIsInvalidAfterReelection(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader := c.AwaitLeader()
		g := newRawClient(t, c, "g", leader)
		c.Isolate(leader)
		c.Await("another node leads", func() bool { next := c.AwaitLeader(); return next != "" && next != leader })
		c.Net().HealAll()
		c.Await("the first one to lead again", func() bool {
			return c.Node(c.AwaitLeader()).TransferLeadership(t.Context(), leader) == nil && c.AwaitLeader() == leader
		})
		assert.Empty(t, requestsAllowedWithoutSecret(t, g.conn, g))
	})
}
