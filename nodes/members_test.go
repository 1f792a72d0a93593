package nodes_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/nodestest"
)

func changeMemberFrame(change lockstepv1.ChangeMember_Change, node, address string) *lockstepv1.ClientFrame {
	return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ChangeMember{ChangeMember: &lockstepv1.ChangeMember{
		Change: change, Node: node, Address: address,
	}}}
}

func memberOnLeader(c *nodestest.Cluster, name string) (member raftwire.Server) {
	for _, m := range c.Node(c.AwaitLeader()).Members() {
		if m.Node == name {
			member = m
		}
	}
	return member
}

func awaitVoter(c *nodestest.Cluster, name string) {
	c.Await(name+" has a vote", func() bool {
		m := memberOnLeader(c, name)
		return m.IsVoter && !m.IsJoining && c.Node(name).CheckReadiness() == nil
	})
}

func TestNodeIsAdded(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		c.AwaitLeader()
		c.PrepareNode(nodestest.NodeSpec{Host: "n4"})
		c.StartNode("n4")
		c.Await("n4 says what to do", func() bool {
			status := c.Node("n4").Status()
			return status.GetClusterId() == "" && status.GetJoinWaitReason() != ""
		})
		assert.Contains(t, c.Node("n4").Status().GetJoinWaitReason(), "lockstep members add n4")

		network, _ := c.NewClientHost("operator")
		caller := nodestest.NewRawClient(t, c.Connect(network, c.Followers()[0]))
		add := changeMemberFrame(lockstepv1.ChangeMember_CHANGE_ADD, "n4", "n4:1")
		for range 2 { // must be idempotent
			list := caller.MustCall(add).GetMemberList().GetMembers()
			require.Len(t, list, 4)
			assert.Equal(t, "n4", list[3].GetMember().GetNode())
		}
		awaitVoter(c, "n4")
		status := c.Node("n4").Status()
		assert.Equal(t, c.Node("n1").Status().GetClusterId(), status.GetClusterId())
		assert.Empty(t, status.GetJoinWaitReason())

		list := caller.MustCall(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListMembers{ListMembers: &lockstepv1.ListMembers{}}})
		leading := 0
		for _, m := range list.GetMemberList().GetMembers() {
			assert.True(t, m.GetConnected() && m.GetDiskId() != "" && !m.GetJoining(), m)
			if m.GetLeader() {
				leading++
				assert.Equal(t, c.AwaitLeader(), m.GetMember().GetNode())
			}
		}
		assert.Equal(t, 1, leading)
	})
}

func TestAddInvalidMembers(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		network, _ := c.NewClientHost("operator")
		caller := nodestest.NewRawClient(t, c.Connect(network, c.AwaitLeader()))
		for name, rejected := range map[string]struct{ node, address, reason string }{
			"another address": {
				"n1", "elsewhere:1", "already a member: n1 is at n1:1; to move it, run `lockstep members set-address n1 ADDRESS`",
			},
			"address of another":   {"n4", "n1:1", "each node needs a unique address"},
			"mark in the address":  {"n4", "n4:1#", "use host:port with no # or + characters"},
			"mark in the address ": {"n4", "n+4:1", "use host:port with no # or + characters"},
			"no port":              {"n4", "n4", "use host:port"},
			"no name":              {"", "n4:1", "invalid node name"},
			"shell syntax":         {"n4;id", "n4:1", "invalid node name"},
		} {
			problem := caller.MustCall(changeMemberFrame(lockstepv1.ChangeMember_CHANGE_ADD, rejected.node, rejected.address)).GetProblem()
			assert.Equal(t, lockstepv1.Code_CODE_MEMBERSHIP_REJECTED, problem.GetCode(), name)
			assert.Contains(t, problem.GetDetail(), rejected.reason, name)
		}
		assert.Contains(t, caller.MustCall(changeMemberFrame(99, "n4", "n4:1")).GetProblem().GetDetail(), "newer than the server")
		assert.Len(t, c.Node(c.AwaitLeader()).Members(), 3)
	})
}

// The node becomes a voter with its new disk, and can never vote with the old one again.
func TestLostDiskIsReplaced(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader, lost := c.AwaitLeader(), c.Followers()[0]
		require.ErrorIs(t, c.Node(leader).ReplaceDisk(t.Context(), lost), nodes.ErrDiskStillInUse)
		running := c.Node(leader).ReplaceDisk(t.Context(), leader)
		require.ErrorIs(t, running, nodes.ErrDiskStillInUse)
		require.ErrorContains(t, running, "is also configured as "+leader, "must not advise stopping a healthy node")
		require.ErrorIs(t, c.Node(leader).ReplaceDisk(t.Context(), "n9"), nodes.ErrMemberNotFound)
		require.ErrorIs(t, c.Node(lost).ReplaceDisk(t.Context(), leader), raftwire.ErrNotLeader)

		c.Crash(lost)
		old := c.SwapDisk(lost, nil)
		c.StartNode(lost)
		for range 2 { // must be idempotent
			require.NoError(t, c.Node(leader).ReplaceDisk(t.Context(), lost), "the leader may still have a connection to the old process")
		}
		awaitVoter(c, lost)

		c.Crash(lost)
		c.SwapDisk(lost, old)
		c.StartNode(lost)
		c.Await("the old disk is rejected", func() bool { return c.Node(lost).Status().GetJoinWaitReason() != "" })
		assert.Contains(t, c.Node(lost).Status().GetJoinWaitReason(), "is using a disk that has been replaced")
	})
}

// The leader remembers the node's old disk ID, and must not register it as the replacement.
func TestDiskIsReplacedBeforeItsNodeStarts(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader, lost := c.AwaitLeader(), c.Followers()[0]
		c.Crash(lost)
		c.SwapDisk(lost, nil)
		require.NoError(t, c.Node(leader).ReplaceDisk(t.Context(), lost))
		c.Await("the old disk has lost its vote", func() bool { return !memberOnLeader(c, lost).IsVoter })
		<-c.Clocks().Mono.After(5 * time.Second)
		m := memberOnLeader(c, lost)
		assert.True(t, m.IsJoining && !m.IsVoter && m.DiskID == "", m)
		c.StartNode(lost)
		awaitVoter(c, lost)
	})
}

// If the leader changes after it has accepted a replacement, the next leader completes it.
func TestDiskReplacementSurvivesLeaderChange(t *testing.T) {
	withCluster(t, nodestest.Config{NodeCount: 5}, func(t *testing.T, c *nodestest.Cluster) {
		leader, lost := c.AwaitLeader(), c.Followers()[0]
		c.Crash(lost)
		c.SwapDisk(lost, nil)
		c.StartNode(lost)
		require.NoError(t, c.Node(leader).ReplaceDisk(t.Context(), lost))
		require.True(t, memberOnLeader(c, lost).IsVoter, "the leader is to be lost before the vote is withdrawn")
		c.Crash(leader)
		awaitVoter(c, lost)
	})
}

func TestMemberRemovalMustPreserveQuorum(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader, followers := c.AwaitLeader(), c.Followers()
		c.Crash(followers[0])
		err := c.Node(leader).Remove(t.Context(), followers[1])
		require.ErrorIs(t, err, nodes.ErrWouldLoseQuorum)
		assert.ErrorContains(t, err, "only 1 of its 2 voters would be healthy; start or repair "+followers[0]+" first")
		require.NoError(t, c.Node(leader).Remove(t.Context(), followers[0]))
		require.NoError(t, c.Node(leader).Remove(t.Context(), followers[0]), "it may be repeated")

		network, _ := c.NewClientHost("operator")
		caller := nodestest.NewRawClient(t, c.Connect(network, leader))
		problem := caller.MustCall(changeMemberFrame(lockstepv1.ChangeMember_CHANGE_REMOVE, leader, "")).GetProblem()
		assert.Equal(t, lockstepv1.Code_CODE_NO_LEADER, problem.GetCode(), "it hands over, and the client asks the next one")
		c.Await("the other one leads", func() bool { return c.CurrentLeader() == followers[1] })
		require.NoError(t, c.Node(followers[1]).Remove(t.Context(), leader))
		require.ErrorIs(t, c.Node(followers[1]).Remove(t.Context(), followers[1]), nodes.ErrWouldLoseQuorum)
	})
}

// NO_LEADER and NO_QUORUM would tell the operator that the change had no effect.
func TestUnconfirmedChangeHasUnknownOutcome(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader, followers := c.AwaitLeader(), c.Followers()
		network, _ := c.NewClientHost("operator")
		caller := nodestest.NewRawClient(t, c.Connect(network, leader))
		require.NoError(t, c.Node(leader).Remove(t.Context(), followers[0]))
		c.Crash(followers[1])
		problem := caller.MustCall(changeMemberFrame(lockstepv1.ChangeMember_CHANGE_REMOVE, followers[0], "")).GetProblem()
		assert.Equal(t, lockstepv1.Code_CODE_UNKNOWN_OUTCOME, problem.GetCode(), problem.GetDetail())
	})
}

func TestReplicaIsPromotedAndDemoted(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader := c.Node(c.AwaitLeader())
		c.PrepareNode(nodestest.NodeSpec{Host: "n4"})
		c.StartNode("n4")
		for range 2 { // must be idempotent
			require.NoError(t, leader.AddReplica(t.Context(), "n4", "n4:1"))
		}
		c.Await("n4 has joined", func() bool { return c.Node("n4").CheckReadiness() == nil })
		<-c.Clocks().Mono.After(5 * time.Second)
		assert.False(t, memberOnLeader(c, "n4").IsVoter, "a replica gets no vote by itself")
		require.ErrorIs(t, leader.TransferChecked(t.Context(), c.AwaitLeader(), "n4"), nodes.ErrNotVoter)

		require.NoError(t, leader.Promote(t.Context(), "n4"))
		awaitVoter(c, "n4")
		require.ErrorIs(t, leader.AddReplica(t.Context(), "n4", "n4:1"), nodes.ErrAlreadyMember)
		for range 2 {
			require.NoError(t, leader.Demote(t.Context(), "n4"))
		}
		<-c.Clocks().Mono.After(5 * time.Second)
		m := memberOnLeader(c, "n4")
		assert.True(t, !m.IsVoter && !m.IsJoining && m.DiskID != "", m)

		// A replica that has lost its disk stays a replica.
		c.Crash("n4")
		c.SwapDisk("n4", nil)
		require.NoError(t, leader.ReplaceDisk(t.Context(), "n4"))
		c.StartNode("n4")
		c.Await("it is back", func() bool { return c.Node("n4").CheckReadiness() == nil })
		<-c.Clocks().Mono.After(5 * time.Second)
		assert.False(t, memberOnLeader(c, "n4").IsVoter)
	})
}

// Fault tolerance must not drop at any point during a replacement.
func TestReplaceMember(t *testing.T) {
	for name, lost := range map[string]bool{"lost": true, "working": false} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
				old := c.Followers()[0]
				if !lost {
					old = c.AwaitLeader() // replacing the leader is the hardest case
				}
				if lost {
					c.Crash(old)
				}
				caller := newOperatorCaller(t, c)
				replace := changeMemberFrame(lockstepv1.ChangeMember_CHANGE_REPLACE, "n4", "n4:1")
				replace.GetChangeMember().ReplacedNode = old
				for range 2 { // must be idempotent
					require.Nil(t, caller.MustCall(replace).GetProblem())
				}
				<-c.Clocks().Mono.After(5 * time.Second)
				assert.True(t, memberOnLeader(c, old).IsVoter, "the vote stays until the new node has caught up")
				require.ErrorIs(t, c.Node(c.AwaitLeader()).ReplaceVoter(t.Context(), c.AwaitLeader(), "n5", "n5:1"), nodes.ErrChangeInProgress)

				c.PrepareNode(nodestest.NodeSpec{Host: "n4"})
				c.StartNode("n4")
				c.Await("the new node has taken over", func() bool {
					var voters, working int
					leader := c.CurrentLeader()
					if leader == "" {
						return false
					}
					for _, m := range c.Node(leader).Members() {
						if m.IsVoter {
							voters++
						}
						if m.IsVoter && c.Node(m.Node) != nil {
							working++
						}
					}
					tolerated := working - (voters/2 + 1)
					require.True(t, tolerated >= 1 || lost && tolerated >= 0, "%d of %d voters", working, voters)
					require.True(t, voters <= 3 || !lost, "the new node could be lost next")
					m := memberOnLeader(c, "n4")
					return m.IsVoter && m.ReplacesNode == "" && !m.IsJoining
				})
				assert.Len(t, c.Node(c.AwaitLeader()).Members(), 3)
				require.NoError(t, c.Node(c.AwaitLeader()).ReplaceVoter(t.Context(), old, "n4", "n4:1"), "it may be repeated afterwards")
			})
		})
	}
}

// A voter that stops while being replaced is not removed if the others would have no quorum without it.
func TestVoterNeededForQuorumIsNotRemoved(t *testing.T) {
	withCluster(t, nodestest.Config{Latency: 10 * time.Millisecond}, func(t *testing.T, c *nodestest.Cluster) {
		leader, others := c.Node(c.AwaitLeader()), c.Followers()
		old, lost := others[0], others[1]
		c.PrepareNode(nodestest.NodeSpec{Host: "n4"})
		c.StartNode("n4")
		require.NoError(t, leader.AddReplica(t.Context(), "n4", "n4:1"))
		waitFor(c, 5*time.Second)
		c.Crash(lost)
		require.NoError(t, leader.ReplaceVoter(t.Context(), old, "n4", "n4:1"))
		c.Shutdown(old)
		waitFor(c, 5*time.Second)
		c.StartNode(old)
		c.Await("the new node has taken over", func() bool {
			return c.CurrentLeader() != "" && memberOnLeader(c, "n4").IsVoter && memberOnLeader(c, old).Node == ""
		})
	})
}

// A replaced node can be added back without being removed again.
func TestReplacedNodeJoinsAgain(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader, old := c.Node(c.AwaitLeader()), c.Followers()[0]
		c.PrepareNode(nodestest.NodeSpec{Host: "n4"})
		c.StartNode("n4")
		require.NoError(t, leader.ReplaceVoter(t.Context(), old, "n4", "n4:1"))
		c.Await("the old node is removed", func() bool { return memberOnLeader(c, old).Node == "" })
		require.NotEmpty(t, memberOnLeader(c, "n4").ReplacesNode, "the replacement is about to end")
		require.ErrorIs(t, leader.AddVoter(t.Context(), old, old+":1"), nodes.ErrChangeInProgress)
		require.ErrorIs(t, leader.AddReplica(t.Context(), old, old+":1"), nodes.ErrChangeInProgress)
		c.Await("the replacement has ended", func() bool { return memberOnLeader(c, "n4").ReplacesNode == "" })
		require.NoError(t, leader.AddVoter(t.Context(), old, old+":1"))
		<-c.Clocks().Mono.After(5 * time.Second)
		require.Equal(t, old, memberOnLeader(c, old).Node)
	})
}

// A healthy node is not removed until its replacement has caught up.
func TestRemovalWaitsForSuccessorCatchUp(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader, old := c.Node(c.AwaitLeader()), c.Followers()[0]
		g := newRawClient(t, c, "holder", c.AwaitLeader())
		c.PrepareNode(nodestest.NodeSpec{Host: "n4"})
		c.StartNode("n4")
		require.NoError(t, leader.ReplaceVoter(t.Context(), old, "n4", "n4:1"))
		c.Await("n4 has a vote", func() bool { return memberOnLeader(c, "n4").IsVoter })
		c.Crash("n4")
		for i := range 300 {
			g.acquire(fmt.Sprintf("/%d", i))
		}
		all := leader.Stats().Raft.LastIndex
		c.Net().SetLatency(c.AwaitLeader(), "n4", 200*time.Millisecond)
		c.StartNode("n4")
		c.Await("the old node is removed", func() bool { return memberOnLeader(c, old).Node == "" })
		require.GreaterOrEqual(t, c.Node("n4").Stats().Raft.LastIndex, all)
	})
}

// The leader of a four-node cluster fails while demoting a node, and only that node has the change.
// The other two cannot elect a leader without it, so it serves as leader until the change commits.
func TestDemotedNodeLeadsUntilItsDemotionCommits(t *testing.T) {
	withCluster(t, nodestest.Config{NodeCount: 4, Latency: 10 * time.Millisecond}, func(t *testing.T, c *nodestest.Cluster) {
		leader, others := c.AwaitLeader(), c.Followers()
		waitFor(c, 5*time.Second)
		node, demoted := c.Node(leader), make(chan error, 1)
		go func() { demoted <- node.Demote(t.Context(), others[0]) }()
		<-c.Clocks().Mono.After(30 * time.Millisecond) // wait for the liveness checks
		for _, other := range others[1:] {
			c.Net().CutLink(leader, other)
		}
		<-c.Clocks().Mono.After(30 * time.Millisecond)
		voters := func(node string) (votes int) {
			for _, m := range c.Node(node).Members() {
				if m.IsVoter {
					votes++
				}
			}
			return votes
		}
		require.Equal(t, []int{3, 4, 4}, []int{voters(others[0]), voters(others[1]), voters(others[2])})
		c.Crash(leader)
		require.Error(t, <-demoted)
		c.Await("a voter leads", func() bool {
			return c.CurrentLeader() != "" && c.CurrentLeader() != others[0] && voters(c.CurrentLeader()) == 3
		})
		term := c.Node(c.AwaitLeader()).Stats().Raft.Term
		waitFor(c, 5*time.Second)
		require.Equal(t, term, c.Node(c.AwaitLeader()).Stats().Raft.Term, "the new leader stays")
		newRawClient(t, c, "holder", c.AwaitLeader()).acquire("/held")
	})
}

// A node may win an election just after the previous leader committed its demotion. Raft does not step
// down in that case, because the change is already committed.
func TestDemotedLeaderStepsDown(t *testing.T) {
	// Without latency, the node could win and hand over between two polls.
	withCluster(t, nodestest.Config{NodeCount: 4, Latency: 5 * time.Millisecond}, func(t *testing.T, c *nodestest.Cluster) {
		leader, replica := c.AwaitLeader(), c.Followers()[0]
		require.NoError(t, c.Node(leader).Demote(t.Context(), replica))
		waitFor(c, 2*time.Second)
		require.NoError(t, c.Node(replica).Campaign())
		c.Await("the replica leads", func() bool { _, leads := c.Node(replica).RaftStatus(); return leads })
		waitFor(c, 5*time.Second)
		require.NotEqual(t, replica, c.AwaitLeader())
	})
}

func newOperatorCaller(t *testing.T, c *nodestest.Cluster) *nodestest.RawClient {
	network, _ := c.NewClientHost("operator")
	return nodestest.NewRawClient(t, c.Connect(network, c.AwaitLeader()))
}

// An operator mistypes the addresses of several nodes, one after the other.
func TestMistypedAddressesCannotBreakQuorum(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader, followers := c.Node(c.AwaitLeader()), c.Followers()
		first, second := followers[0], followers[1]
		require.NoError(t, leader.SetAddress(t.Context(), first, "wrong:1", false /* force */))
		waitFor(c, 2*time.Second)
		err := leader.SetAddress(t.Context(), second, "wrong:2", false /* force */)
		require.ErrorIs(t, err, nodes.ErrWouldLoseQuorum)
		assert.ErrorContains(t, err, "neither is "+first+" at wrong:1")
		assert.Equal(t, c.Address(second), memberOnLeader(c, second).Address)
		force := &lockstepv1.ChangeMember{Change: lockstepv1.ChangeMember_CHANGE_SET_ADDRESS, Node: second, Address: "wrong:2", Force: true}
		made, err := leader.ChangeMember(force)
		require.NoError(t, err)
		assert.True(t, made)
		for _, node := range followers { // correcting an address must always be allowed
			require.NoError(t, leader.SetAddress(t.Context(), node, c.Address(node), false /* force */))
		}
	})
}

func TestMemberKeepsDiskAfterAddressChange(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		g := newRawClient(t, c, "holder", c.AwaitLeader())
		token := g.acquire("/held").GetToken()
		leader, moving := c.Node(c.AwaitLeader()), c.Followers()[0]
		disk := memberOnLeader(c, moving).DiskID
		require.ErrorIs(t, leader.SetAddress(t.Context(), moving, c.Address(c.AwaitLeader()), false /* force */), nodes.ErrAlreadyMember)
		require.ErrorIs(t, leader.SetAddress(t.Context(), "n9", "n9:1", false /* force */), nodes.ErrMemberNotFound)
		for _, node := range []string{moving, c.AwaitLeader()} {
			host := "copy-of-" + node
			c.PrepareNode(nodestest.NodeSpec{Host: host, Node: node, UsesOriginalAddress: true, Disk: c.Store(node).Clone()})
			c.StartNode(host)
			waitFor(c, time.Second)
			gone, cancel := context.WithCancel(t.Context())
			cancel()
			require.ErrorIs(t, leader.SetAddress(gone, node, c.Address(host), false /* force */), context.Canceled)
			require.ErrorIs(t, leader.SetAddress(t.Context(), node, c.Address(host), false /* force */), nodes.ErrDuplicateNode)
			assert.NotEqual(t, c.Address(host), memberOnLeader(c, node).Address)
			c.Crash(host)
		}
		for range 2 {
			require.NoError(t, leader.SetAddress(t.Context(), moving, "elsewhere:1", false /* force */))
		}
		require.NoError(t, c.Node(moving).CheckReadiness(), "it goes on until it is stopped")
		c.Shutdown(moving)
		c.PrepareNode(nodestest.NodeSpec{Host: "elsewhere", Node: moving, Disk: c.Store(moving)})
		c.StartNode("elsewhere")
		c.Await("it is back", func() bool { return c.Node("elsewhere").CheckReadiness() == nil })
		m := memberOnLeader(c, moving)
		assert.True(t, m.IsVoter && m.DiskID == disk && m.Address == "elsewhere:1", m)
		for _, other := range c.Followers() { // the moved node counts toward the quorum
			if other != "elsewhere" && other != moving {
				c.Crash(other)
			}
		}
		requireLockStillHeld(t, g, "/held", token)
	})
}

func TestLeadershipTransfer(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader, followers := c.AwaitLeader(), c.Followers()
		require.ErrorIs(t, c.Node(leader).TransferChecked(t.Context(), leader, "n9"), nodes.ErrMemberNotFound)
		require.NoError(t, c.Node(leader).TransferChecked(t.Context(), leader, leader))
		require.NoError(t, c.Node(leader).TransferChecked(t.Context(), followers[0], ""), "that node does not lead any more")
		c.Crash(followers[0])
		require.ErrorIs(t, c.Node(leader).TransferChecked(t.Context(), leader, followers[0]), nodes.ErrNodeUnresponsive)
		require.ErrorIs(t, c.Node(leader).TransferChecked(t.Context(), leader, ""), raftwire.ErrNotLeader)
		c.Await("the responsive node is the leader", func() bool { return c.CurrentLeader() == followers[1] })
	})
}

func TestMembersChangeOneAtATime(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader, follower := c.Node(c.AwaitLeader()), c.Followers()[0]
		require.NoError(t, leader.AddVoter(t.Context(), "n4", "n4:1"))
		require.ErrorIs(t, leader.Remove(t.Context(), follower), nodes.ErrChangeInProgress)
		require.ErrorIs(t, leader.Demote(t.Context(), follower), nodes.ErrChangeInProgress)
		require.NoError(t, leader.Remove(t.Context(), "n4"))
		require.NoError(t, leader.Demote(t.Context(), follower))
		require.ErrorIs(t, leader.Demote(t.Context(), "n9"), nodes.ErrMemberNotFound)
	})
	withCluster(t, nodestest.Config{NodeCount: 1}, func(t *testing.T, c *nodestest.Cluster) {
		require.ErrorContains(t, c.Node(c.AwaitLeader()).Remove(t.Context(), "n1"), "n1 is the last voter")
	})
}

// A single-node cluster is migrated to another machine.
func TestSingleNodeClusterIsMigrated(t *testing.T) {
	withCluster(t, nodestest.Config{NodeCount: 1}, func(t *testing.T, c *nodestest.Cluster) {
		c.AwaitLeader()
		c.PrepareNode(nodestest.NodeSpec{Host: "n2"})
		c.StartNode("n2")
		require.NoError(t, c.Node("n1").ReplaceVoter(t.Context(), "n1", "n2", "n2:1"))
		c.Await("the new node is alone", func() bool {
			return c.CurrentLeader() == "n2" && len(c.Node("n2").Members()) == 1 && memberOnLeader(c, "n2").ReplacesNode == ""
		})
		require.ErrorIs(t, c.Node("n2").Remove(t.Context(), "n2"), nodes.ErrWouldLoseQuorum)
	})
}
