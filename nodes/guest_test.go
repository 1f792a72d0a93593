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
	t       *testing.T
	c       *nodestest.Cluster
	name    string
	network transport.Network
	host    string
	secret  []byte

	session  uint64
	sequence uint64
	conn     transport.Conn
	ops      *nodestest.Caller
	beats    *nodestest.HeartbeatCaller
}

const (
	ttl   = 10 * time.Second
	grace = 4 * time.Second
)

// newRawClient opens a session at a node.
func newRawClient(t *testing.T, c *nodestest.Cluster, name, node string) *rawClient {
	t.Helper()
	g := &rawClient{t: t, c: c, name: name, secret: []byte("the secret of " + name + ", long enough")}
	g.network, g.host = c.Client(name)
	g.connect(node)
	opened := g.ops.Must(openSession(g.secret)).GetSessionOpened()
	require.NotNil(t, opened)
	g.session = opened.GetSession()
	return g
}

func openSession(secret []byte) *lockstepv1.ClientFrame {
	return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_OpenSession{OpenSession: &lockstepv1.OpenSession{
		Secret: secret, TtlNs: int64(ttl), GraceNs: int64(grace), Label: "test",
	}}}
}

// connect connects to a node without binding the session.
func (g *rawClient) connect(node string) {
	g.t.Helper()
	g.conn = g.c.Connect(g.network, node)
	g.ops = nodestest.NewCaller(g.t, g.conn)
	g.beats = nodestest.NewHeartbeatCaller(g.t, g.conn)
}

// move connects to a node and binds the session there as soon as the cluster has a leader.
func (g *rawClient) move(node string) {
	g.t.Helper()
	g.c.Await(g.name+" binds its session at "+node, func() bool {
		g.connect(node)
		f, err := g.ops.Call(g.binding())
		return err == nil && f.GetSessionBound() != nil
	})
}

func (g *rawClient) binding() *lockstepv1.ClientFrame { return bindSession(g.session, g.secret) }

func bindSession(session uint64, secret []byte) *lockstepv1.ClientFrame {
	return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_BindSession{BindSession: &lockstepv1.BindSession{
		Session: session, Secret: secret,
	}}}
}

func (g *rawClient) header() *lockstepv1.RequestHeader {
	g.sequence++
	return &lockstepv1.RequestHeader{Session: g.session, Sequence: g.sequence}
}

func (g *rawClient) acquireFrame(path string, wait, hold time.Duration) *lockstepv1.ClientFrame {
	return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Acquire{Acquire: &lockstepv1.Acquire{
		Header: g.header(), Owner: 1, Path: path, Mode: lockstepv1.Mode_MODE_EXCLUSIVE, WaitNs: int64(wait), HoldNs: int64(hold),
	}}}
}

// acquire acquires a lock and requires an immediate grant. No other requests may be pending.
func (g *rawClient) acquire(path string) *lockstepv1.Grant {
	g.t.Helper()
	request := g.acquireFrame(path, 0, 0)
	request.GetAcquire().Header.AckedThrough = g.sequence - 1
	f := g.ops.Must(request)
	require.NotNil(g.t, f.GetGranted(), "%v", f)
	return f.GetGranted().GetGrant()
}

// queue requests a lock with no timeout and asserts that the request is queued.
func (g *rawClient) queue(path string) *lockstepv1.Queued {
	g.t.Helper()
	request := g.acquireFrame(path, -1, 0)
	request.GetAcquire().Owner = 2 // a waiting owner cannot make other requests
	f := g.ops.Must(request)
	require.NotNil(g.t, f.GetQueued(), "%v", f)
	return f.GetQueued()
}

func (g *rawClient) release(grant *lockstepv1.Grant) {
	g.t.Helper()
	f := g.ops.Must(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Release{Release: &lockstepv1.Release{
		Header: g.header(), Owner: 1, Path: grant.GetPath(), Token: grant.GetToken(),
	}}})
	require.NotNil(g.t, f.GetReleased(), "%v", f)
}

// state reads everything that the session holds.
func (g *rawClient) state() *lockstepv1.NodeFrame {
	g.t.Helper()
	return g.ops.Must(&lockstepv1.ClientFrame{
		Body: &lockstepv1.ClientFrame_GetSession{GetSession: &lockstepv1.GetSession{Session: g.session}},
	})
}

// beat sends one heartbeat and returns its state.
func (g *rawClient) beat() lockstepv1.HeartbeatResult_State {
	g.t.Helper()
	reply, err := g.beats.Beat(g.session)
	if err != nil || reply.GetProblem() != nil {
		return lockstepv1.HeartbeatResult_STATE_UNDECIDED
	}
	require.Len(g.t, reply.GetHeartbeatReply().GetResults(), 1)
	return reply.GetHeartbeatReply().GetResults()[0].GetState()
}

// granted waits until a grant on path has been pushed to the session.
func (g *rawClient) granted(path string) *lockstepv1.Event {
	g.t.Helper()
	var found *lockstepv1.Event
	g.c.Await(g.name+" hears of its grant on "+path, func() bool {
		for _, pushed := range g.ops.Pushed() {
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

const alive = lockstepv1.HeartbeatResult_STATE_ALIVE
