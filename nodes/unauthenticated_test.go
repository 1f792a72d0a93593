package nodes_test

import (
	"context"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/api/health"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/audit"
	"lockstep/nodes/nodestest"
	"lockstep/nodes/peers"
	"lockstep/transport"
	"lockstep/transport/simnet"
)

type stolenKeyAttacker struct {
	t       *testing.T
	cluster *nodestest.Cluster
	node    string
	host    *simnet.Host
}

func stealNodeKey(t *testing.T, c *nodestest.Cluster, node string) *stolenKeyAttacker {
	t.Helper()
	return &stolenKeyAttacker{t, c, node, c.Net().AddHost("holder of the key of "+node, simnet.NodeIdentity(node))}
}

func (k *stolenKeyAttacker) dial(to string) transport.Conn {
	k.t.Helper()
	conn, err := k.host.Dial(k.t.Context(), k.cluster.Address(to))
	require.NoError(k.t, err)
	return conn
}

// sendHello opens a stream and returns the response to its Hello, or nil if the node closes the connection instead.
func (k *stolenKeyAttacker) sendHello(
	conn transport.Conn, to string, purpose transport.StreamPurpose, hello *lockstepv1.Hello,
) *lockstepv1.Welcome {
	k.t.Helper()
	ctx, cancel := context.WithTimeout(k.t.Context(), 10*time.Second)
	defer cancel()
	hello.Version, hello.Cluster = peers.ProtocolVersion, nodestest.DefaultClusterName
	hello.Epoch, hello.FromNode, hello.ToNode = 1, k.node, to
	welcome, err := peers.SendHello(ctx, conn, purpose, hello)
	if err != nil {
		return nil
	}
	return welcome
}

// forgeHandshake returns a forged handshake with the newest log, in which the attacker and the target are
// the only voters.
func (k *stolenKeyAttacker) forgeHandshake(to string) *lockstepv1.PeerHandshake {
	disk := ""
	for _, m := range k.cluster.Node(to).Members() {
		if m.Node == to {
			disk = m.DiskID
		}
	}
	return &lockstepv1.PeerHandshake{
		DiskId: "the disk of " + k.node, ClusterId: k.cluster.Node(to).ClusterID(), StartCount: 1, ProcessId: 77,
		Term: math.MaxUint64 / 2, LastTerm: math.MaxUint64 / 2, LastIndex: math.MaxUint64 / 2, Epoch: 99,
		Members: []*lockstepv1.HandshakeMember{
			{Node: k.node, Address: "elsewhere:1", DiskId: "the disk of " + k.node, Voter: true},
			{Node: to, Address: k.cluster.Address(to), DiskId: disk, Voter: true},
		},
		ReceiverDiskState: &lockstepv1.PeerDiskState{
			DiskId: disk, StartCount: 1 << 40, ProcessId: 5, Term: math.MaxUint64 / 2, AckedIndex: math.MaxUint64 / 2,
		},
	}
}

// requireNoAccess checks that the attacker can do nothing beyond getting a response to its handshake.
func (k *stolenKeyAttacker) requireNoAccess(to string) {
	k.t.Helper()
	for _, copies := range []int{1, 3} { // the attacker may list itself several times
		handshake := k.forgeHandshake(to)
		handshake.Members = slices.Concat(slices.Repeat(handshake.GetMembers()[:1], copies), handshake.GetMembers()[1:])
		conn := k.dial(to)
		response := k.sendHello(conn, to, transport.PurposeHeartbeat, &lockstepv1.Hello{Kind: lockstepv1.Hello_KIND_PEER, Handshake: handshake})
		require.Contains(k.t, response.GetProblem().GetDetail(), "does not recognize "+k.node)
		sleep(k.cluster, time.Second)
		require.Error(k.t, conn.Context().Err(), "the connection is closed")
	}
	for name, h := range map[string]struct {
		purpose transport.StreamPurpose
		hello   *lockstepv1.Hello
	}{
		"relay": {
			transport.PurposeOps, &lockstepv1.Hello{Kind: lockstepv1.Hello_KIND_RELAY, RelayedPrincipal: "operator", RelayedConnection: 1},
		},
		"Raft":           {transport.PurposeRaft, &lockstepv1.Hello{Kind: lockstepv1.Hello_KIND_PEER}},
		"snapshot":       {transport.PurposeBulk, &lockstepv1.Hello{Kind: lockstepv1.Hello_KIND_PEER}},
		"question":       {transport.PurposeHeartbeat, &lockstepv1.Hello{Kind: lockstepv1.Hello_KIND_PEER}},
		"client request": {transport.PurposeOps, &lockstepv1.Hello{Kind: lockstepv1.Hello_KIND_CLIENT}},
	} {
		for _, introduced := range []bool{false, true} {
			conn := k.dial(to)
			if introduced {
				k.sendHello(conn, to, transport.PurposeHeartbeat, &lockstepv1.Hello{Kind: lockstepv1.Hello_KIND_PEER, Handshake: k.forgeHandshake(to)})
			}
			response := k.sendHello(conn, to, h.purpose, h.hello)
			require.True(k.t, response == nil || response.GetProblem() != nil, "%s, introduced %v: %v", name, introduced, response)
		}
	}
}

func TestNodesRejectTheKeyOfANonMember(t *testing.T) {
	auditLog := new(nodestest.MemoryAuditLog)
	withCluster(t, nodestest.Config{AuditLog: auditLog}, func(t *testing.T, c *nodestest.Cluster) {
		g := newRawClient(t, c, "holder", c.AwaitLeader())
		token := g.acquire("/held").GetToken()
		term := c.Node(c.AwaitLeader()).Stats().Raft.Term
		never := stealNodeKey(t, c, "n9")
		for _, to := range c.Names() {
			never.requireNoAccess(to)
			recorded := auditLog.TakeRecords(audit.ActionConnectionRejected)
			require.Len(t, recorded, 1, "operators learn of it, but not from each attempt")
			assert.Equal(t, "node/n9", recorded[0].Principal)
			assert.Equal(t, "holder of the key of n9", recorded[0].Host)
		}
		requireLockStillHeld(t, g, "/held", token)
		assert.Equal(t, term, c.Node(c.AwaitLeader()).Stats().Raft.Term)
	})
}

func TestNonMemberKeyUseIsAudited(t *testing.T) {
	auditLog := new(nodestest.MemoryAuditLog)
	withCluster(t, nodestest.Config{AuditLog: auditLog}, func(t *testing.T, c *nodestest.Cluster) {
		for node, kind := range map[string]lockstepv1.Hello_Kind{
			"n7": lockstepv1.Hello_KIND_CLIENT, "n8": lockstepv1.Hello_KIND_RELAY, "n9": lockstepv1.Hello_KIND_PEER,
		} {
			k := stealNodeKey(t, c, node)
			for range 2 {
				require.NotNil(t, k.sendHello(k.dial(c.AwaitLeader()), c.AwaitLeader(), transport.PurposeOps,
					&lockstepv1.Hello{Kind: kind}).GetProblem())
			}
			recorded := auditLog.TakeRecords(audit.ActionConnectionRejected)
			require.Len(t, recorded, 1, "%s", kind)
			assert.Equal(t, "node/"+node, recorded[0].Principal)
		}
		member := stealNodeKey(t, c, c.Followers()[0])
		require.NotNil(t, member.sendHello(member.dial(c.AwaitLeader()), c.AwaitLeader(), transport.PurposeOps,
			&lockstepv1.Hello{Kind: lockstepv1.Hello_KIND_CLIENT}).GetProblem())
		assert.Empty(t, auditLog.TakeRecords(audit.ActionConnectionRejected))
	})
}

// A removed node keeps running with its disk and key.
func TestRemovedNodeLosesPeerAccess(t *testing.T) {
	withCluster(t, nodestest.Config{NodeCount: 4}, func(t *testing.T, c *nodestest.Cluster) {
		removed := c.Followers()[0]
		leader := c.AwaitLeader()
		g := newRawClient(t, c, "holder", leader)
		token := g.acquire("/held").GetToken()
		relayed := nodestest.NewRawClient(t, c.Connect(g.network, removed))
		require.NotNil(t, relayed.MustCall(listLocksFrame(nil, "/", "", 0)).GetLockList())

		require.NoError(t, c.Node(leader).Remove(t.Context(), removed))
		sleep(c, 100*time.Millisecond)
		for _, name := range c.Names() {
			if name != removed {
				assert.Zero(t, c.Net().CountConnections(removed, name), name)
			}
		}
		wantMessage := removed + " is not a member of cluster"
		sleep(c, 2250*time.Millisecond) // Raft forgets its leader within three heartbeat timeouts
		require.ErrorContains(t, c.Node(removed).CheckReadiness(), wantMessage)
		require.False(t, c.Node(removed).HealthProblems().HasCode(health.NoLeader), "the others may have one")
		<-relayed.Done() // the client must be disconnected, or its watches would hang
		_, watch := nodestest.OpenStream(t, c.Connect(g.network, removed), transport.PurposeWatch)
		err := transport.ReadMessage(watch, new(lockstepv1.Welcome))
		if err == nil {
			_, err = watch.Read()
		}
		require.ErrorContains(t, err, wantMessage)
		assert.Contains(t, c.Node(removed).Status().GetJoinWaitReason(), wantMessage)
		response := nodestest.NewRawClient(t, c.Connect(g.network, removed)).MustCall(listLocksFrame(nil, "/", "", 0))
		assert.Contains(t, response.GetProblem().GetDetail(), wantMessage)

		c.Crash(removed)
		stealNodeKey(t, c, removed).requireNoAccess(leader)
		requireLockStillHeld(t, g, "/held", token)
		c.StartNode(removed)
		sleep(c, 5*time.Second)
		require.ErrorContains(t, c.Node(removed).CheckReadiness(), wantMessage, "after a restart, too")

		require.NoError(t, c.Node(leader).AddVoter(t.Context(), removed, c.Address(removed)))
		awaitVoter(c, removed)
	})
}

// replaceNodes permanently replaces the given nodes, one at a time.
func replaceNodes(t *testing.T, c *nodestest.Cluster, replacements map[string]string) {
	t.Helper()
	for old, fresh := range replacements {
		c.PrepareNode(nodestest.NodeSpec{Host: fresh})
		c.StartNode(fresh)
		c.Await(fresh+" takes the place of "+old, func() bool {
			_ = c.Node(c.AwaitLeader()).ReplaceVoter(t.Context(), old, fresh, c.Address(fresh))
			return memberOnLeader(c, old).Node == "" && memberOnLeader(c, fresh).IsVoter && memberOnLeader(c, fresh).ReplacesNode == ""
		})
		c.Crash(old)
	}
}

// All of a node's peers are replaced while it is down, so it has to catch up from unknown members.
func TestRestartedNodeRejoinsAfterAllPeersReplaced(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		g := newRawClient(t, c, "holder", c.AwaitLeader())
		away := c.Followers()[0]
		c.Crash(away)
		others := slices.DeleteFunc(c.Names(), func(name string) bool { return name == away })
		replaceNodes(t, c, map[string]string{others[0]: "n4", others[1]: "n5"})
		g.reconnectAndBind(c.AwaitLeader())
		token := g.acquire("/held").GetToken()

		c.StartNode(away)
		c.Await("it is back", func() bool { return c.Node(away).CheckReadiness() == nil && len(c.Node(away).Members()) == 3 })
		c.Crash(c.AwaitLeader())
		requireLockStillHeld(t, g, "/held", token)
	})
}

// A node is removed while another is down. When that node restarts, an attacker with the removed key
// reaches it first and tries to make it halt, abstain or follow a false leader.
func TestRemovedNodeKeyCannotMisleadRestartedNode(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		away, removed := c.Followers()[0], c.Followers()[1]
		lie := stealNodeKey(t, c, removed).forgeHandshake(away)
		c.Crash(away)
		replaceNodes(t, c, map[string]string{removed: "n4"})
		thief := &stolenKeyAttacker{t, c, removed, c.Net().AddHost("again the holder", simnet.NodeIdentity(removed))}
		c.StartNode(away)
		for range 400 {
			if conn, err := thief.host.Dial(t.Context(), c.Address(away)); err == nil {
				thief.sendHello(conn, away, transport.PurposeHeartbeat, &lockstepv1.Hello{Kind: lockstepv1.Hello_KIND_PEER, Handshake: lie})
				conn.Close("next")
			}
			sleep(c, 5*time.Millisecond)
		}
		c.Await("it is back", func() bool { return c.Node(away).CheckReadiness() == nil && len(c.Node(away).Members()) == 3 })
		for _, name := range c.Followers() {
			if name != away {
				c.Crash(name) // makes the restarted node necessary for quorum
			}
		}
		g := newRawClient(t, c, "holder", c.AwaitLeader())
		g.acquire("/held")
		assert.Less(t, c.Node(away).Stats().Raft.Term, uint64(100))
	})
}

// A partitioned node cannot verify a membership change, so it must not accept one.
func TestNonMemberCannotHijackIsolatedNode(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		isolated := c.Followers()[0]
		c.Isolate(isolated)
		outsider := stealNodeKey(t, c, "n9")
		for _, wait := range []time.Duration{0, time.Minute} {
			sleep(c, wait)
			outsider.requireNoAccess(isolated)
		}
		c.Crash(isolated)
		c.StartNode(isolated)
		sleep(c, time.Second)
		outsider.requireNoAccess(isolated)
		c.Net().HealAll()
		c.Await("it follows the others again", func() bool { return c.Node(isolated).CheckReadiness() == nil })
	})
}

// A node is partitioned from the leader, but not from the other follower, while the leader adds a
// member and transfers leadership to it.
func TestNodeFollowsUnknownLeader(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader, lags := c.AwaitLeader(), c.Followers()[0]
		c.PrepareNode(nodestest.NodeSpec{Host: "n4"})
		c.Net().Partition(lags, leader)
		c.Net().Partition(lags, "n4")
		require.NoError(t, c.Node(leader).AddVoter(t.Context(), "n4", c.Address("n4")))
		c.StartNode("n4")
		awaitVoter(c, "n4")
		require.NoError(t, c.Node(leader).TransferLeadership(t.Context(), "n4"))
		c.Await("n4 leads", func() bool { return c.CurrentLeader() == "n4" })
		require.Len(t, c.Node(lags).Members(), 3)
		c.Net().Heal(lags, "n4")
		c.Await("it follows", func() bool { return c.Node(lags).CheckReadiness() == nil && len(c.Node(lags).Members()) == 4 })
		require.Equal(t, "n4", c.CurrentLeader())
	})
}

// Two of three nodes remain, and each has a different uncommitted removal in its log. If a node
// stopped talking to the member that it was removing, the two could never elect a leader.
func TestConnectWithDivergentMembership(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		first := c.AwaitLeader()
		second, third := c.Followers()[0], c.Followers()[1]
		begin := func(on, gone string) {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			require.Error(t, c.Node(on).RemoveUnchecked(ctx, gone))
			require.Len(t, c.Node(on).Members(), 2)
		}
		c.Isolate(first)
		begin(first, second)
		c.Await("another node leads", func() bool { return c.CurrentLeader() == second || c.CurrentLeader() == third })
		if c.CurrentLeader() == third {
			require.NoError(t, c.Node(third).TransferLeadership(t.Context(), second))
			c.Await("it leads", func() bool { return c.CurrentLeader() == second })
		}
		g := newRawClient(t, c, "holder", second)
		g.acquire("/held")
		c.Isolate(second)
		begin(second, third)
		for _, name := range []string{third, first, second} {
			c.Crash(name)
		}
		c.Net().HealAll()
		c.StartNode(first)
		c.StartNode(second)
		c.Await("they elect a leader", func() bool { return c.CurrentLeader() == second })
	})
}
