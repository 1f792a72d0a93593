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

// hush appears in the victim's principal, label, values and paths. It must never appear in a response
// to another principal.
const hush = "hush"

func aclFrame(g *rawClient, version uint64, rules ...*lockstepv1.AccessRule) *lockstepv1.ClientFrame {
	return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetAcl{SetAcl: &lockstepv1.SetACL{
		Header: g.header(), Version: version, Acl: &lockstepv1.ACL{Rules: rules},
	}}}
}

func allow(principal, path string, verbs authz.Permissions) *lockstepv1.AccessRule {
	return &lockstepv1.AccessRule{Principal: principal, Path: path, Permissions: uint32(verbs)}
}

// governed sets an ACL in which "ops" is the operator, "hush" has access to /victim, and "stranger"
// has access to /mine.
func governed(t *testing.T, c *nodestest.Cluster) (ops, victim *rawClient) {
	t.Helper()
	ops = newRawClient(t, c, "ops", c.Leader())
	done := ops.ops.Must(aclFrame(ops, 0, allow("ops", "/", authz.Admin),
		allow(hush, "/victim", authz.Acquire|authz.Value), allow("stranger", "/mine", authz.Acquire)))
	require.NotNil(t, done.GetDone(), "%v", done)
	index := c.Node(c.Leader()).Stats().Index
	for _, name := range c.Names() {
		c.Await(name+" knows the permissions", func() bool { return c.Node(name).Stats().Index >= index })
	}
	return ops, newRawClient(t, c, hush, c.Leader())
}

// An authenticated client cannot read or change anything outside its permissions, either directly or
// through a relay.
func TestUnauthorizedRequestsAreDenied(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		_, victim := governed(t, c)
		grant := victim.acquire("/victim/1")
		victim.acquire("/victim/" + hush)
		victim.queue("/victim/1")
		set := victim.ops.Must(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetValue{SetValue: &lockstepv1.SetValue{
			Header: victim.header(), Path: "/victim/1", Token: grant.GetToken(), Data: []byte(hush),
		}}})
		require.NotNil(t, set.GetValueSet(), "%v", set)
		waits := victim.acquireFrame("/victim/"+hush, -1, 0)
		waits.GetAcquire().Owner = 3
		require.NotNil(t, victim.ops.Must(waits).GetQueued())

		require.NotNil(t, victim.ops.Must(leaseFrame("/victim/leased/"+hush, leaked)).GetLeased())
		require.True(t, victim.ops.Must(keysFrame(1, putKey("/victim/key", hush))).GetKeys().GetChanged())
		require.NotNil(t, victim.ops.Must(scriptFrame(&lockstepv1.ShareScript{Text: []byte(hush)})).GetScript())
		a := &attacker{rawClient: newRawClient(t, c, "stranger", c.Leader()), victim: victim.session, grant: grant}
		a.acquire("/mine/1")
		body := new(lockstepv1.ClientFrame).ProtoReflect().Descriptor().Oneofs().ByName("body").Fields()
		for _, node := range []string{c.Leader(), c.Followers()[0]} {
			c.Await(node+" knows the leader", func() bool { return c.Node(node).Ready() == nil })
			a.move(node)
			sleep(c, time.Second) // refills the request quota
			for i := range body.Len() {
				name := body.Get(i).Name()
				try, listed := attacks[name]
				require.True(t, listed, "%s is new: say in attacks what a principal without permissions gets for it", name)
				request := try.ask(a)
				require.Equal(t, name, request.ProtoReflect().WhichOneof(body.Get(i).ContainingOneof()).Name())
				response := a.ops.Must(request)
				assert.True(t, try.sound(response), "%s at %s: %v", name, node, response)
				assert.NotContains(t, prototext.Format(response), hush, "%s at %s", name, node)
			}
		}
		held := victim.state().GetSessionState()
		require.Len(t, held.GetGrants(), 2)
		require.Len(t, held.GetWaiters(), 2)
		assert.Equal(t, grant.GetToken(), held.GetGrants()[0].GetGrant().GetToken())
		list := victim.ops.Must(listLocks(nil, "/victim/1", "", 0)).GetLockList()
		assert.Equal(t, hush, string(list.GetLocks()[0].GetValue().GetData()))
	})
}

// A rejection only identifies the holder if the client can read that path.
func TestRejectionsHideUnreadableNames(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		ops := newRawClient(t, c, "ops", c.Leader())
		require.NotNil(t, ops.ops.Must(aclFrame(ops, 0,
			allow("ops", "/", authz.Admin), allow(hush, "/shared", authz.Acquire), allow("stranger", "/shared/mine", authz.Acquire),
		)).GetDone())
		victim, stranger := newRawClient(t, c, hush, c.Leader()), newRawClient(t, c, "stranger", c.Leader())

		above := victim.acquire("/shared")
		assert.Equal(t, above.GetToken(), ops.ops.Must(ops.acquireFrame("/shared/mine/1", 0, 0)).GetRejection().GetHolder().GetToken())
		held := stranger.ops.Must(stranger.acquireFrame("/shared/mine/1", 0, 0))
		assert.Equal(t, lockstepv1.Reason_REASON_HELD, held.GetRejection().GetReason())
		assert.Nil(t, held.GetRejection().GetHolder())
		victim.release(above)
		explain := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Explain{Explain: &lockstepv1.Explain{Path: "/shared"}}}
		assert.True(t, forbidden(stranger.ops.Must(explain)), "it may read only what is below")

		victim.acquire("/shared/mine/2")
		ops.acquire("/shared/" + hush)
		stranger.acquire("/shared/mine/1") // the youngest owner is the deadlock victim
		require.NotNil(t, victim.ops.Must(victim.acquireFrame("/shared/"+hush, -1, 0)).GetQueued())
		require.NotNil(t, ops.ops.Must(ops.acquireFrame("/shared/mine/1", -1, 0)).GetQueued())
		deadlock := stranger.ops.Must(stranger.acquireFrame("/shared/mine/2", -1, 0))
		assert.Equal(t, lockstepv1.Reason_REASON_DEADLOCK, deadlock.GetRejection().GetReason(), "%v", deadlock)
		assert.Contains(t, deadlock.GetRejection().GetDetail(), "locks that you do not have permission to see")
		assert.NotContains(t, prototext.Format(deadlock), hush)
	})
}

// A node that has just started may not have the access control list yet.
func TestHistoryUnavailableUntilACLIsLoaded(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		governed(t, c)
		node := c.Followers()[0]
		for _, name := range c.Names() {
			c.Crash(name)
		}
		c.Restart(node)
		settle(c, time.Second)
		network, _ := c.Client("stranger")
		history := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListHistory{ListHistory: &lockstepv1.ListHistory{Prefix: "/victim"}}}
		response := nodestest.NewCaller(t, c.Connect(network, node)).Must(history)
		assert.Equal(t, lockstepv1.Code_CODE_NO_LEADER, response.GetProblem().GetCode(), "%v", response)
		for _, name := range c.Names() {
			if name != node {
				c.Restart(name)
			}
		}
		c.Leader()
		c.Await("it knows the permissions", func() bool {
			return forbidden(nodestest.NewCaller(t, c.Connect(network, node)).Must(history))
		})
	})
}

func TestRestartedNodeReportsTheClusterWithoutCounts(t *testing.T) {
	inCluster(t, nodestest.Config{Nodes: 5}, func(t *testing.T, c *nodestest.Cluster) {
		governed(t, c)
		for _, name := range c.Names()[:4] {
			c.Crash(name)
		}
		c.Restart("n1")
		sleep(c, 5*time.Second)
		network, _ := c.Client("stranger")
		stranger := nodestest.NewCaller(t, c.Connect(network, "n1"))
		survivor := func() *lockstepv1.Cluster_Node {
			request := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_GetCluster{GetCluster: &lockstepv1.GetCluster{}}}
			return stranger.Must(request).GetCluster().GetNodes()[4]
		}
		assert.Contains(t, survivor().GetProblem(), "running, but not connected to n1: n1 has restarted")

		c.Restart("n2")
		c.Await("n1 has heard a majority", func() bool { return c.Node("n1").Status().GetJoinWaitReason() == "" })
		c.Crash("n2") // crash before an election, so that n1 never loads the ACL
		c.Await("n5 responds to n1", func() bool { return survivor().GetStatus() != nil })
		assert.Zero(t, survivor().GetStatus().GetSessions())
	})
}

// Only nodes can send requests on behalf of another principal.
func TestOnlyNodesCanImpersonate(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		governed(t, c)
		network, _ := c.Client("stranger")
		conn := c.Connect(network, c.Leader())
		stream, err := conn.OpenStream(t.Context(), transport.PurposeOps)
		require.NoError(t, err)
		frame, err := transport.AppendMessage(nil, &lockstepv1.Hello{
			Kind: lockstepv1.Hello_KIND_RELAY, Version: peers.Version, Cluster: nodestest.Name, Epoch: nodestest.Epoch,
			FromNode: c.Followers()[0], ToNode: c.Leader(), RelayedPrincipal: "ops",
		})
		require.NoError(t, err)
		_, err = stream.Write(frame)
		require.NoError(t, err)
		welcome := new(lockstepv1.Welcome)
		require.NoError(t, transport.ReadMessage(transport.NewFrameReader(stream, transport.MaxFrame), welcome))
		assert.Equal(t, lockstepv1.Code_CODE_NOT_PERMITTED, welcome.GetProblem().GetCode())
	})
}

// A backup contains all data, so only operators may download one.
func TestOnlyOperatorsGetBackups(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		governed(t, c)
		ask := func(principal, node string) *lockstepv1.BackupFrame {
			return firstFrame(t, c, principal, node, new(lockstepv1.BackupRequest))
		}
		for _, node := range c.Names() {
			rejected := ask("stranger", node)
			assert.Equal(t, lockstepv1.Code_CODE_NOT_PERMITTED, rejected.GetProblem().GetCode(), "%s: %v", node, rejected)
			assert.NotEmpty(t, ask("ops", node).GetData(), node)
		}
	})
}

func TestWatchesFilteredByACL(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		ops, victim := governed(t, c)
		victim.acquire("/victim/" + hush)
		stranger := newRawClient(t, c, "stranger", c.Leader())
		for _, node := range c.Names() {
			conn := c.Connect(stranger.network, node)
			no := newWatcher(t, conn, &lockstepv1.StartWatch{Watch: 1, Prefix: "/victim"})
			assert.Equal(t, lockstepv1.WatchEnded_REASON_FORBIDDEN, no.next().GetEnded().GetReason())

			grant := stranger.acquire("/mine/1")
			w := newWatcher(t, conn, &lockstepv1.StartWatch{Watch: 1, Prefix: "/", WithListing: true})
			w.next()
			assert.NotContains(t, prototext.Format(w.next()), hush)
			theirs := victim.acquire("/victim/2")
			victim.release(theirs)
			stranger.release(grant)
			for ended := false; !ended; {
				f := w.next()
				assert.NotContains(t, prototext.Format(f), "victim")
				for _, e := range f.GetEvents().GetEvents() {
					ended = ended || e.GetKind() == lockstepv1.EventKind_EVENT_KIND_GRANT_ENDED && e.GetPath() == "/mine/1"
				}
			}
		}
		watched := newWatcher(t, c.Connect(stranger.network, c.Followers()[0]), &lockstepv1.StartWatch{Watch: 1, Prefix: "/mine"})
		watched.next()
		require.NotNil(t, ops.ops.Must(aclFrame(ops, 1, allow("ops", "/", authz.Admin))).GetDone())
		for {
			if end := watched.next().GetEnded(); end != nil {
				assert.Equal(t, lockstepv1.WatchEnded_REASON_FORBIDDEN, end.GetReason())
				break
			}
		}
	})
}

// Until an ACL is set, operators come from the configuration.
func TestConfiguredOperators(t *testing.T) {
	tune := func(cfg *nodes.Config) { cfg.Operators = []string{"ops-*"} }
	inCluster(t, nodestest.Config{Tune: tune}, func(t *testing.T, c *nodestest.Cluster) {
		ann, bob := newRawClient(t, c, "ops-ann", c.Leader()), newRawClient(t, c, "bob", c.Leader())
		grant := ann.acquire("/x")
		revoke := func(g *rawClient) *lockstepv1.NodeFrame {
			return g.ops.Must(&lockstepv1.ClientFrame{
				Body: &lockstepv1.ClientFrame_Revoke{
					Revoke: &lockstepv1.Revoke{Header: g.header(), Path: "/x", Token: grant.GetToken(), Immediate: true},
				},
			})
		}
		assert.True(t, forbidden(revoke(bob)))
		assert.True(t, forbidden(bob.ops.Must(aclFrame(bob, 0, allow("bob", "/", authz.Admin)))))
		assert.NotNil(t, revoke(ann).GetRevoked())
		require.NotNil(t, ann.ops.Must(aclFrame(ann, 0, allow("ops-ann", "/", authz.Admin), allow("bob", "/bob", authz.Admin))).GetDone())
		assert.False(t, c.Node(c.Leader()).Operator("ops-bert"), "from the first rule on, the permissions decide")
	})
}

// A client with no permissions cannot open a session, and its attempts do not reach the log.
func TestSessionRequiresPermissions(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		governed(t, c)
		leader, some := c.Node(c.Leader()), []string{c.Leader(), c.Followers()[0]}
		for _, node := range some {
			c.Await(node+" knows the leader", func() bool { return c.Node(node).Ready() == nil })
		}
		before := leader.Status().GetCommitIndex()
		network, _ := c.Client("nobody")
		for _, node := range some {
			caller := nodestest.NewCaller(t, c.Connect(network, node))
			for range 20 {
				assert.True(t, forbidden(caller.Must(openSession(secret))))
			}
		}
		assert.Less(t, leader.Status().GetCommitIndex(), before+5, "the leader may write something itself, but 40 attempts nothing")
	})
}
