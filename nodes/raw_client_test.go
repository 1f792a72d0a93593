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
	opsStream       *nodestest.Caller
	heartbeatStream *nodestest.HeartbeatCaller
}

const (
	sessionTTL   = 10 * time.Second
	sessionGrace = 4 * time.Second
)

// newRawClient opens a session at a node.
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
func (g *rawClient) connect(node string) {
	g.t.Helper()
	g.conn = g.cluster.Connect(g.network, node)
	g.opsStream = nodestest.NewCaller(g.t, g.conn)
	g.heartbeatStream = nodestest.NewHeartbeatCaller(g.t, g.conn)
}

// reconnectAndBind connects to a node and binds the session there as soon as the cluster has a leader.
func (g *rawClient) reconnectAndBind(node string) {
	g.t.Helper()
	g.cluster.Await(g.principal+" binds its session at "+node, func() bool {
		g.connect(node)
		f, err := g.opsStream.Call(g.bindFrame())
		return err == nil && f.GetSessionBound() != nil
	})
}

func (g *rawClient) bindFrame() *lockstepv1.ClientFrame { return bindSessionFrame(g.session, g.secret) }

func bindSessionFrame(session uint64, secret []byte) *lockstepv1.ClientFrame {
	return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_BindSession{BindSession: &lockstepv1.BindSession{
		Session: session, Secret: secret,
	}}}
}

func (g *rawClient) nextHeader() *lockstepv1.RequestHeader {
	g.sequence++
	return &lockstepv1.RequestHeader{Session: g.session, Sequence: g.sequence}
}

func (g *rawClient) acquireFrame(path string, wait, hold time.Duration) *lockstepv1.ClientFrame {
	return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Acquire{Acquire: &lockstepv1.Acquire{
		Header: g.nextHeader(), Owner: 1, Path: path, Mode: lockstepv1.Mode_MODE_EXCLUSIVE, WaitNs: int64(wait), HoldNs: int64(hold),
	}}}
}

// acquire acquires a lock and requires an immediate grant. No other requests may be pending.
func (g *rawClient) acquire(path string) *lockstepv1.Grant {
	g.t.Helper()
	request := g.acquireFrame(path, 0, 0)
	request.GetAcquire().Header.AckedThrough = g.sequence - 1
	f := g.opsStream.MustCall(request)
	require.NotNil(g.t, f.GetGranted(), "%v", f)
	return f.GetGranted().GetGrant()
}

// acquireQueued requests a lock with no timeout and asserts that the request is queued.
func (g *rawClient) acquireQueued(path string) *lockstepv1.Queued {
	g.t.Helper()
	request := g.acquireFrame(path, -1, 0)
	request.GetAcquire().Owner = 2 // a waiting owner cannot make other requests
	f := g.opsStream.MustCall(request)
	require.NotNil(g.t, f.GetQueued(), "%v", f)
	return f.GetQueued()
}

func (g *rawClient) release(grant *lockstepv1.Grant) {
	g.t.Helper()
	f := g.opsStream.MustCall(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Release{Release: &lockstepv1.Release{
		Header: g.nextHeader(), Owner: 1, Path: grant.GetPath(), Token: grant.GetToken(),
	}}})
	require.NotNil(g.t, f.GetReleased(), "%v", f)
}

// getSessionState reads everything that the session holds.
func (g *rawClient) getSessionState() *lockstepv1.NodeFrame {
	g.t.Helper()
	return g.opsStream.MustCall(&lockstepv1.ClientFrame{
		Body: &lockstepv1.ClientFrame_GetSession{GetSession: &lockstepv1.GetSession{Session: g.session}},
	})
}

// sendHeartbeat sends one heartbeat and returns its state.
func (g *rawClient) sendHeartbeat() lockstepv1.HeartbeatResult_State {
	g.t.Helper()
	reply, err := g.heartbeatStream.SendHeartbeats(g.session)
	if err != nil || reply.GetProblem() != nil {
		return lockstepv1.HeartbeatResult_STATE_UNDECIDED
	}
	require.Len(g.t, reply.GetHeartbeatReply().GetResults(), 1)
	return reply.GetHeartbeatReply().GetResults()[0].GetState()
}

// awaitGrantEvent waits until a grant on path has been pushed to the session.
func (g *rawClient) awaitGrantEvent(path string) *lockstepv1.Event {
	g.t.Helper()
	var found *lockstepv1.Event
	g.cluster.Await(g.principal+" hears of its grant on "+path, func() bool {
		for _, pushed := range g.opsStream.TakePushedEvents() {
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

// sleep waits for d on the cluster's clock.
func sleep(c *nodestest.Cluster, d time.Duration) { <-c.Clocks().Mono.After(d) }

const heartbeatAlive = lockstepv1.HeartbeatResult_STATE_ALIVE
