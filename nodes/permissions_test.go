package nodes_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/prototext"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine/authz"
	"lockstep/nodes"
	"lockstep/nodes/nodestest"
	"lockstep/nodes/peers"
	"lockstep/transport"
)

// victimName appears in the victim's principal, label, values and paths. It must never appear in a response
// to another principal.
const victimName = "hush"

func aclFrame(g *rawClient, version uint64, rules ...*lockstepv1.AccessRule) *lockstepv1.ClientFrame {
	return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetAcl{SetAcl: &lockstepv1.SetACL{
		Header: g.nextHeader(), Version: version, Acl: &lockstepv1.ACL{Rules: rules},
	}}}
}

func allowRule(principal, path string, permissions authz.Permissions) *lockstepv1.AccessRule {
	return &lockstepv1.AccessRule{Principal: principal, Path: path, Permissions: uint32(permissions)}
}

// setUpACL sets an ACL in which "ops" is the operator, "hush" has access to /victim, and "stranger"
// has access to /mine.
func setUpACL(t *testing.T, c *nodestest.Cluster) (ops, victim *rawClient) {
	t.Helper()
	ops = newRawClient(t, c, "ops", c.AwaitLeader())
	done := ops.opsStream.MustCall(aclFrame(ops, 0, allowRule("ops", "/", authz.Admin),
		allowRule(victimName, "/victim", authz.Acquire|authz.Value), allowRule("stranger", "/mine", authz.Acquire)))
	require.NotNil(t, done.GetDone(), "%v", done)
	index := c.Node(c.AwaitLeader()).Stats().AppliedIndex
	for _, name := range c.Names() {
		c.Await(name+" knows the permissions", func() bool { return c.Node(name).Stats().AppliedIndex >= index })
	}
	return ops, newRawClient(t, c, victimName, c.AwaitLeader())
}

// An authenticated client cannot read or change anything outside its permissions, either directly or
// through a relay.
func TestUnauthorizedRequestsAreDenied(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		_, victim := setUpACL(t, c)
		grant := victim.acquire("/victim/1")
		victim.acquire("/victim/" + victimName)
		victim.acquireQueued("/victim/1")
		set := victim.opsStream.MustCall(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetValue{SetValue: &lockstepv1.SetValue{
			Header: victim.nextHeader(), Path: "/victim/1", Token: grant.GetToken(), Data: []byte(victimName),
		}}})
		require.NotNil(t, set.GetValueSet(), "%v", set)
		victim.opsStream.MustCall(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_StartRun{StartRun: &lockstepv1.StartRun{
			Path: "/victim/1", Id: "v1", Host: victimName, Token: grant.GetToken(), Nonce: string(leakedLeaseSecret),
		}}})
		waits := victim.acquireFrame("/victim/"+victimName, -1, 0)
		waits.GetAcquire().Owner = 3
		require.NotNil(t, victim.opsStream.MustCall(waits).GetQueued())

		require.NotNil(t, victim.opsStream.MustCall(leaseFrame("/victim/leased/"+victimName, leakedLeaseSecret)).GetLeased())
		require.True(t, victim.opsStream.MustCall(keysFrame(1, putKeyChange("/victim/key", victimName))).GetKeys().GetChanged())
		require.NotNil(t, victim.opsStream.MustCall(scriptFrame(&lockstepv1.ShareScript{Text: []byte(victimName)})).GetScript())
		a := &attacker{rawClient: newRawClient(t, c, "stranger", c.AwaitLeader()), victimSession: victim.session, victimGrant: grant}
		a.acquire("/mine/1")
		body := new(lockstepv1.ClientFrame).ProtoReflect().Descriptor().Oneofs().ByName("body").Fields()
		for _, node := range []string{c.AwaitLeader(), c.Followers()[0]} {
			c.Await(node+" knows the leader", func() bool { return c.Node(node).CheckReadiness() == nil })
			a.reconnectAndBind(node)
			sleep(c, time.Second) // refills the request quota
			for i := range body.Len() {
				name := body.Get(i).Name()
				try, listed := attacksByRequestType[name]
				require.True(t, listed, "%s is new: say in attacksByRequestType what a principal without permissions gets for it", name)
				request := try.newRequest(a)
				require.Equal(t, name, request.ProtoReflect().WhichOneof(body.Get(i).ContainingOneof()).Name())
				response := a.opsStream.MustCall(request)
				assert.True(t, try.isExpectedResponse(response), "%s at %s: %v", name, node, response)
				assert.NotContains(t, prototext.Format(response), victimName, "%s at %s", name, node)
			}
		}
		held := victim.getSessionState().GetSessionState()
		require.Len(t, held.GetGrants(), 2)
		require.Len(t, held.GetWaiters(), 2)
		assert.Equal(t, grant.GetToken(), held.GetGrants()[0].GetGrant().GetToken())
		list := victim.opsStream.MustCall(listLocksFrame(nil, "/victim/1", "", 0)).GetLockList()
		assert.Equal(t, victimName, string(list.GetLocks()[0].GetValue().GetData()))
	})
}

// A rejection only identifies the holder if the client can read that path.
func TestRejectionsHideUnreadableNames(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		ops := newRawClient(t, c, "ops", c.AwaitLeader())
		require.NotNil(t, ops.opsStream.MustCall(aclFrame(ops, 0,
			allowRule("ops", "/", authz.Admin), allowRule(victimName, "/shared", authz.Acquire),
			allowRule("stranger", "/shared/mine", authz.Acquire),
		)).GetDone())
		victim, outsider := newRawClient(t, c, victimName, c.AwaitLeader()), newRawClient(t, c, "stranger", c.AwaitLeader())

		above := victim.acquire("/shared")
		assert.Equal(t, above.GetToken(), ops.opsStream.MustCall(ops.acquireFrame("/shared/mine/1", 0, 0)).GetRejection().GetHolder().GetToken())
		held := outsider.opsStream.MustCall(outsider.acquireFrame("/shared/mine/1", 0, 0))
		assert.Equal(t, lockstepv1.Reason_REASON_HELD, held.GetRejection().GetReason())
		assert.Nil(t, held.GetRejection().GetHolder())
		assert.NotContains(t, held.GetRejection().GetDetail(), "/", "the message must not name the holder's path either")
		victim.release(above)
		explain := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Explain{Explain: &lockstepv1.Explain{Path: "/shared"}}}
		assert.True(t, isForbidden(outsider.opsStream.MustCall(explain)), "it may read only what is below")

		victim.acquire("/shared/mine/2")
		ops.acquire("/shared/" + victimName)
		outsider.acquire("/shared/mine/1") // the youngest owner is the deadlock victim
		require.NotNil(t, victim.opsStream.MustCall(victim.acquireFrame("/shared/"+victimName, -1, 0)).GetQueued())
		require.NotNil(t, ops.opsStream.MustCall(ops.acquireFrame("/shared/mine/1", -1, 0)).GetQueued())
		deadlock := outsider.opsStream.MustCall(outsider.acquireFrame("/shared/mine/2", -1, 0))
		assert.Equal(t, lockstepv1.Reason_REASON_DEADLOCK, deadlock.GetRejection().GetReason(), "%v", deadlock)
		assert.Contains(t, deadlock.GetRejection().GetDetail(), "locks that you do not have permission to see")
		assert.NotContains(t, prototext.Format(deadlock), victimName)
	})
}

// A node that has just started may not have the access control list yet.
func TestHistoryUnavailableUntilACLIsLoaded(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		setUpACL(t, c)
		node := c.Followers()[0]
		for _, name := range c.Names() {
			c.Crash(name)
		}
		c.StartNode(node)
		waitFor(c, time.Second)
		network, _ := c.NewClientHost("stranger")
		history := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListHistory{ListHistory: &lockstepv1.ListHistory{Prefix: "/victim"}}}
		response := nodestest.NewRawClient(t, c.Connect(network, node)).MustCall(history)
		assert.Equal(t, lockstepv1.Code_CODE_NO_LEADER, response.GetProblem().GetCode(), "%v", response)
		for _, name := range c.Names() {
			if name != node {
				c.StartNode(name)
			}
		}
		c.AwaitLeader()
		c.Await("it knows the permissions", func() bool {
			return isForbidden(nodestest.NewRawClient(t, c.Connect(network, node)).MustCall(history))
		})
	})
}

func TestRestartedNodeReportsTheClusterWithoutCounts(t *testing.T) {
	withCluster(t, nodestest.Config{NodeCount: 5}, func(t *testing.T, c *nodestest.Cluster) {
		setUpACL(t, c)
		for _, name := range c.Names()[:4] {
			c.Crash(name)
		}
		c.StartNode("n1")
		sleep(c, 5*time.Second)
		network, _ := c.NewClientHost("stranger")
		outsider := nodestest.NewRawClient(t, c.Connect(network, "n1"))
		survivor := func() *lockstepv1.Cluster_Node {
			request := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_GetCluster{GetCluster: &lockstepv1.GetCluster{}}}
			return outsider.MustCall(request).GetCluster().GetNodes()[4]
		}
		assert.Contains(t, survivor().GetProblem(), "running, but not connected to n1: n1 has started")

		c.StartNode("n2")
		c.Await("n1 has heard a majority", func() bool { return c.Node("n1").Status().GetJoinWaitReason() == "" })
		c.Crash("n2") // crash before an election, so that n1 never loads the ACL
		c.Await("n5 responds to n1", func() bool { return survivor().GetStatus() != nil })
		assert.Zero(t, survivor().GetStatus().GetSessions())
	})
}

// Only nodes can send requests on behalf of another principal.
func TestOnlyNodesCanRelayForAPrincipal(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		setUpACL(t, c)
		network, _ := c.NewClientHost("stranger")
		conn := c.Connect(network, c.AwaitLeader())
		stream, err := conn.OpenStream(t.Context(), transport.PurposeOps)
		require.NoError(t, err)
		frame, err := transport.AppendMessage(nil, &lockstepv1.Hello{
			Kind: lockstepv1.Hello_KIND_RELAY, Version: peers.ProtocolVersion, Cluster: nodestest.DefaultClusterName, Epoch: nodestest.DefaultEpoch,
			FromNode: c.Followers()[0], ToNode: c.AwaitLeader(), RelayedPrincipal: "ops",
		})
		require.NoError(t, err)
		_, err = stream.Write(frame)
		require.NoError(t, err)
		welcome := new(lockstepv1.Welcome)
		require.NoError(t, transport.ReadMessage(transport.NewFrameReader(stream, transport.MaxFrameSize), welcome))
		assert.Equal(t, lockstepv1.Code_CODE_NOT_PERMITTED, welcome.GetProblem().GetCode())
	})
}

// A backup contains all data, so only operators may download one.
func TestOnlyOperatorsGetBackups(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		setUpACL(t, c)
		request := func(principal, node string) *lockstepv1.BackupFrame {
			return firstBackupFrame(t, c, principal, node, new(lockstepv1.BackupRequest))
		}
		for _, node := range c.Names() {
			rejected := request("stranger", node)
			assert.Equal(t, lockstepv1.Code_CODE_NOT_PERMITTED, rejected.GetProblem().GetCode(), "%s: %v", node, rejected)
			assert.NotEmpty(t, request("ops", node).GetData(), node)
		}
	})
}

func TestWatchesFilteredByACL(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		ops, victim := setUpACL(t, c)
		victim.acquire("/victim/" + victimName)
		outsider := newRawClient(t, c, "stranger", c.AwaitLeader())
		for _, node := range c.Names() {
			conn := c.Connect(outsider.network, node)
			denied := newRawWatcher(t, conn, &lockstepv1.StartWatch{Watch: 1, Prefix: "/victim"})
			assert.Equal(t, lockstepv1.WatchEnded_REASON_FORBIDDEN, denied.nextFrame().GetEnded().GetReason())

			grant := outsider.acquire("/mine/1")
			w := newRawWatcher(t, conn, &lockstepv1.StartWatch{Watch: 1, Prefix: "/", WithListing: true})
			w.nextFrame()
			assert.NotContains(t, prototext.Format(w.nextFrame()), victimName)
			theirs := victim.acquire("/victim/2")
			victim.release(theirs)
			outsider.release(grant)
			for ended := false; !ended; {
				f := w.nextFrame()
				assert.NotContains(t, prototext.Format(f), "victim")
				for _, e := range f.GetEvents().GetEvents() {
					ended = ended || e.GetKind() == lockstepv1.EventKind_EVENT_KIND_GRANT_ENDED && e.GetPath() == "/mine/1"
				}
			}
		}
		watched := newRawWatcher(t, c.Connect(outsider.network, c.Followers()[0]), &lockstepv1.StartWatch{Watch: 1, Prefix: "/mine"})
		watched.nextFrame()
		require.NotNil(t, ops.opsStream.MustCall(aclFrame(ops, 1, allowRule("ops", "/", authz.Admin))).GetDone())
		for {
			if end := watched.nextFrame().GetEnded(); end != nil {
				assert.Equal(t, lockstepv1.WatchEnded_REASON_FORBIDDEN, end.GetReason())
				break
			}
		}
	})
}

// Until an ACL is set, operators come from the configuration.
func TestConfiguredOperators(t *testing.T) {
	configure := func(cfg *nodes.Config) { cfg.OperatorPrincipals = []string{"ops-*"} }
	withCluster(t, nodestest.Config{ConfigureNode: configure}, func(t *testing.T, c *nodestest.Cluster) {
		ann, bob := newRawClient(t, c, "ops-ann", c.AwaitLeader()), newRawClient(t, c, "bob", c.AwaitLeader())
		grant := ann.acquire("/x")
		revoke := func(g *rawClient) *lockstepv1.NodeFrame {
			return g.opsStream.MustCall(&lockstepv1.ClientFrame{
				Body: &lockstepv1.ClientFrame_Revoke{
					Revoke: &lockstepv1.Revoke{Header: g.nextHeader(), Path: "/x", Token: grant.GetToken(), Immediate: true},
				},
			})
		}
		assert.True(t, isForbidden(revoke(bob)))
		assert.True(t, isForbidden(bob.opsStream.MustCall(aclFrame(bob, 0, allowRule("bob", "/", authz.Admin)))))
		assert.NotNil(t, revoke(ann).GetRevoked())
		require.NotNil(t, ann.opsStream.MustCall(aclFrame(ann, 0, allowRule("ops-ann", "/", authz.Admin),
			allowRule("bob", "/bob", authz.Admin))).GetDone())
		assert.False(t, c.Node(c.AwaitLeader()).IsOperator("ops-bert"), "from the first rule on, the permissions decide")
	})
}

// A client with no permissions cannot open a session, and its attempts do not reach the log.
func TestSessionRequiresPermissions(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		setUpACL(t, c)
		leader, some := c.Node(c.AwaitLeader()), []string{c.AwaitLeader(), c.Followers()[0]}
		for _, node := range some {
			c.Await(node+" knows the leader", func() bool { return c.Node(node).CheckReadiness() == nil })
		}
		before := leader.Status().GetCommitIndex()
		network, _ := c.NewClientHost("nobody")
		for _, node := range some {
			caller := nodestest.NewRawClient(t, c.Connect(network, node))
			for range 20 {
				assert.True(t, isForbidden(caller.MustCall(openSessionFrame(testSecret))))
			}
		}
		assert.Less(t, leader.Status().GetCommitIndex(), before+5, "the leader may write something itself, but 40 attempts nothing")
	})
}
