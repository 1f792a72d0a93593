package nodes_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/nodestest"
)

// withCluster runs f with a cluster in virtual time.
func withCluster(t *testing.T, cfg nodestest.Config, f func(t *testing.T, c *nodestest.Cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := nodestest.Start(t, cfg)
		defer c.Stop()
		f(t, c)
	})
}

var testSecret = []byte("a secret of thirty-two bytes, ok")

func defaultOpenSessionFrame() *lockstepv1.ClientFrame {
	return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_OpenSession{OpenSession: &lockstepv1.OpenSession{
		Secret: testSecret, TtlNs: int64(10 * time.Second), GraceNs: int64(4 * time.Second), Label: "test",
	}}}
}

func newRequestHeader(session, sequence uint64) *lockstepv1.RequestHeader {
	return &lockstepv1.RequestHeader{Session: session, Sequence: sequence}
}

func newAcquireFrame(session, sequence uint64, path string, wait time.Duration) *lockstepv1.ClientFrame {
	return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Acquire{Acquire: &lockstepv1.Acquire{
		Header: newRequestHeader(session, sequence), Owner: 1, Path: path, Mode: lockstepv1.Mode_MODE_EXCLUSIVE, WaitNs: int64(wait),
	}}}
}

func TestClusterServesClientsOnEveryNode(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader := c.AwaitLeader()
		for i, name := range c.Names() {
			network, _ := c.NewClientHost("someone")
			caller := nodestest.NewRawClient(t, c.Connect(network, name))
			frame := defaultOpenSessionFrame()
			frame.GetOpenSession().Secret = append([]byte(name), testSecret...)
			c.Await(name+" knows the leader", func() bool { return c.Node(name).CheckReadiness() == nil })
			opened := caller.MustCall(frame).GetSessionOpened()
			require.NotNil(t, opened, "at %s, leader %s", name, leader)
			granted := caller.MustCall(newAcquireFrame(opened.GetSession(), 1, "/a/"+name, 0)).GetGranted()
			require.NotNil(t, granted)
			assert.EqualValues(t, i+1, granted.GetGrant().GetToken())
		}
	})
}
