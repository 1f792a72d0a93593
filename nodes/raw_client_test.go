package nodes_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/nodestest"
	"lockstep/transport"
)

// rawClient is a single-session client that gives the test full control over the frames it sends.
type rawClient struct {
	t         *testing.T
	cluster   *nodestest.Cluster
	principal string
	network   transport.Network
	host      string
	secret    []byte

	session         uint64
	sequence        uint64
	conn            transport.Conn
	opsStream       *nodestest.RawClient
	heartbeatStream *nodestest.HeartbeatClient
}

const (
	sessionTTL   = 10 * time.Second
	sessionGrace = 4 * time.Second
)

func newRawClient(t *testing.T, c *nodestest.Cluster, name, node string) *rawClient {
	t.Helper()
	g := &rawClient{t: t, cluster: c, principal: name, secret: []byte("the secret of " + name + ", long enough")}
	g.network, g.host = c.NewClientHost(name)
	g.connect(node)
	opened := g.opsStream.MustCall(openSessionFrame(g.secret)).GetSessionOpened()
	require.NotNil(t, opened)
	g.session = opened.GetSession()
	return g
}

func openSessionFrame(secret []byte) *lockstepv1.ClientFrame {
	return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_OpenSession{OpenSession: &lockstepv1.OpenSession{
		Secret: secret, TtlNs: int64(sessionTTL), GraceNs: int64(sessionGrace), Label: "test",
	}}}
}

// connect connects to a node without binding the session.
func (c *rawClient) connect(node string) {
	c.t.Helper()
	c.conn = c.cluster.Connect(c.network, node)
	c.opsStream = nodestest.NewRawClient(c.t, c.conn)
	c.heartbeatStream = nodestest.NewHeartbeatClient(c.t, c.conn)
}

// reconnectAndBind connects to a node and binds the session there as soon as the cluster has a leader.
func (c *rawClient) reconnectAndBind(node string) {
	c.t.Helper()
	c.cluster.Await(c.principal+" binds its session at "+node, func() bool {
		c.connect(node)
		f, err := c.opsStream.Call(c.bindFrame())
		return err == nil && f.GetSessionBound() != nil
	})
}

func (c *rawClient) bindFrame() *lockstepv1.ClientFrame { return bindSessionFrame(c.session, c.secret) }

func bindSessionFrame(session uint64, secret []byte) *lockstepv1.ClientFrame {
	return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_BindSession{BindSession: &lockstepv1.BindSession{
		Session: session, Secret: secret,
	}}}
}

func (c *rawClient) nextHeader() *lockstepv1.RequestHeader {
	c.sequence++
	return &lockstepv1.RequestHeader{Session: c.session, Sequence: c.sequence}
}

func (c *rawClient) acquireFrame(path string, wait, hold time.Duration) *lockstepv1.ClientFrame {
	return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Acquire{Acquire: &lockstepv1.Acquire{
		Header: c.nextHeader(), Owner: 1, Path: path, Mode: lockstepv1.Mode_MODE_EXCLUSIVE, WaitNs: int64(wait), HoldNs: int64(hold),
	}}}
}

// acquire acquires a lock and requires an immediate grant. No other requests may be pending.
func (c *rawClient) acquire(path string) *lockstepv1.Grant {
	c.t.Helper()
	request := c.acquireFrame(path, 0, 0)
	request.GetAcquire().Header.AckedThrough = c.sequence - 1
	f := c.opsStream.MustCall(request)
	require.NotNil(c.t, f.GetGranted(), "%v", f)
	return f.GetGranted().GetGrant()
}

// acquireQueued requests a lock with no timeout and asserts that the request is queued.
func (c *rawClient) acquireQueued(path string) *lockstepv1.Queued {
	c.t.Helper()
	request := c.acquireFrame(path, -1, 0)
	request.GetAcquire().Owner = 2 // a waiting owner cannot make other requests
	f := c.opsStream.MustCall(request)
	require.NotNil(c.t, f.GetQueued(), "%v", f)
	return f.GetQueued()
}

func (c *rawClient) release(grant *lockstepv1.Grant) {
	c.t.Helper()
	f := c.opsStream.MustCall(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Release{Release: &lockstepv1.Release{
		Header: c.nextHeader(), Owner: 1, Path: grant.GetPath(), Token: grant.GetToken(),
	}}})
	require.NotNil(c.t, f.GetReleased(), "%v", f)
}

// getSessionState reads everything that the session holds.
func (c *rawClient) getSessionState() *lockstepv1.NodeFrame {
	c.t.Helper()
	return c.opsStream.MustCall(&lockstepv1.ClientFrame{
		Body: &lockstepv1.ClientFrame_GetSession{GetSession: &lockstepv1.GetSession{Session: c.session}},
	})
}

func (c *rawClient) sendHeartbeat() lockstepv1.HeartbeatResult_State {
	c.t.Helper()
	reply, err := c.heartbeatStream.SendHeartbeats(c.session)
	if err != nil || reply.GetProblem() != nil {
		return lockstepv1.HeartbeatResult_STATE_UNDECIDED
	}
	require.Len(c.t, reply.GetHeartbeatReply().GetResults(), 1)
	return reply.GetHeartbeatReply().GetResults()[0].GetState()
}

func (c *rawClient) awaitGrantEvent(path string) *lockstepv1.Event {
	c.t.Helper()
	var found *lockstepv1.Event
	c.cluster.Await(c.principal+" hears of its grant on "+path, func() bool {
		for _, pushed := range c.opsStream.TakePushedEvents() {
			for _, e := range pushed.GetEvents() {
				if e.GetKind() == lockstepv1.EventKind_EVENT_KIND_GRANTED && e.GetPath() == path {
					found = e
				}
			}
		}
		return found != nil
	})
	return found
}

func sleep(c *nodestest.Cluster, d time.Duration) { <-c.Clocks().Mono.After(d) }

const heartbeatAlive = lockstepv1.HeartbeatResult_STATE_ALIVE
