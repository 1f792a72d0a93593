package raftwire_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/nodes/group/raftwire"
)

const anyIndex = raftwire.AnyMembersIndex

func TestElectionAndReplication(t *testing.T) {
	for _, size := range []int{1, 3, 5} {
		t.Run(fmt.Sprintf("%d nodes", size), func(t *testing.T) {
			withCluster(t, size, func(t *testing.T, c *testCluster) {
				leader := c.waitForLeader()
				var last uint64
				for i := range 50 {
					response, index, err := leader.raft.Propose(fmt.Appendf(nil, "value %d", i)).Wait()
					require.NoError(t, err)
					require.Equal(t, fmt.Sprintf("applied value %d", i), response)
					require.Greater(t, index, last)
					last = index
				}
				c.requireConverged(last)
				for _, n := range c.runningNodes() {
					node, address := n.raft.Leader()
					require.Equal(t, leader.name, node)
					require.Equal(t, leader.name+":1", address)
					require.Len(t, n.raft.Voters(), size)
					require.Equal(t, 1, n.machine.state().ConfigCount, "the first configuration is noted")
					require.Equal(t, leader.raft.Term(), n.raft.Term())
					require.Equal(t, leader.raft.Term(), n.raft.LastTerm())
				}
				require.Equal(t, raftwire.StateLeader, leader.raft.Stats().State)
			})
		})
	}
}

func TestCommitPropagatesPromptly(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader := c.waitForLeader()
		sleep(time.Second)
		_, index, err := leader.raft.Propose([]byte("x")).Wait()
		require.NoError(t, err)
		begun := monoClock.Now()
		c.requireConverged(index)
		require.Less(t, monoClock.Since(begun), 100*time.Millisecond)
	})
}

func TestCommittedEntriesSurviveLeaderLoss(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		for round := range 4 {
			kept := c.propose(fmt.Sprintf("kept %d", round))
			old := c.waitForLeader()
			begun := monoClock.Now()
			old.crash()
			c.waitForLeader()
			t.Logf("a new leader commits after %v", monoClock.Since(begun))
			require.Less(t, monoClock.Since(begun), 10*time.Second)
			last := c.propose(fmt.Sprintf("after %d", round))
			old.start()
			c.requireConverged(last)
			for _, n := range c.runningNodes() {
				require.True(t, n.machine.hasApplied(fmt.Sprintf("kept %d", round)), "%s lost %d", n.name, kept)
			}
		}
	})
}

func TestIsolatedLeaderAcknowledgesNothing(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		old := c.waitForLeader()
		c.isolate(old)
		lost := old.raft.Propose([]byte("lost"))
		_, _, err := lost.Wait()
		require.ErrorIs(t, err, raftwire.ErrUnknownOutcome)
		last := c.propose("kept")
		c.net.HealAll()
		last = max(last, c.propose("healed"))
		c.requireConverged(last)
		require.False(t, old.machine.hasApplied("lost"), "it was overwritten by the new leader's entries")
		require.True(t, old.machine.hasApplied("kept"))
	})
}

func TestMinorityHasNoLeader(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.propose("x")
		isolated := c.waitForLeader()
		for _, n := range c.runningNodes() {
			if n != isolated {
				n.crash()
			}
		}
		c.waitUntil("it steps down", func() bool { return !isolated.raft.IsLeader() })
		sleep(30 * time.Second)
		require.False(t, isolated.raft.IsLeader())
		_, _, err := isolated.raft.Propose([]byte("y")).Wait()
		require.ErrorIs(t, err, raftwire.ErrNotLeader)
		for _, n := range c.nodes {
			if n != isolated {
				n.start()
			}
		}
		c.requireConverged(c.propose("z"))
	})
}

func TestClusterRestart(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		for i := range 20 {
			c.propose(fmt.Sprint(i))
		}
		term := c.waitForLeader().raft.Term()
		for _, n := range c.runningNodes() {
			n.crash()
		}
		c.startAll()
		c.requireConverged(c.propose("again"))
		for _, n := range c.runningNodes() {
			for i := range 20 {
				require.True(t, n.machine.hasApplied(fmt.Sprint(i)))
			}
			require.Greater(t, n.raft.Term(), term)
		}
	})
}

func TestProposalErrors(t *testing.T) {
	for name, run := range map[string]func(t *testing.T, c *testCluster, leader, follower *testNode){
		"on a follower": func(t *testing.T, c *testCluster, leader, follower *testNode) {
			t.Helper()
			p := follower.raft.Propose([]byte("x"))
			_, _, err := p.Wait()
			require.ErrorIs(t, err, raftwire.ErrNotLeader)
			<-p.Done()
		},
		"too large": func(t *testing.T, c *testCluster, leader, follower *testNode) {
			t.Helper()
			_, _, err := leader.raft.Propose(make([]byte, raftwire.DefaultConfig().MaxEntryBytes+1)).Wait()
			require.ErrorIs(t, err, raftwire.ErrEntryTooLarge)
		},
		"the largest": func(t *testing.T, c *testCluster, leader, follower *testNode) {
			t.Helper()
			_, index, err := leader.raft.Propose(make([]byte, raftwire.DefaultConfig().MaxEntryBytes)).Wait()
			require.NoError(t, err)
			c.requireConverged(index)
		},
		"after the end": func(t *testing.T, c *testCluster, leader, follower *testNode) {
			t.Helper()
			r := leader.raft
			leader.stop()
			_, _, err := r.Propose([]byte("x")).Wait()
			require.ErrorIs(t, err, raftwire.ErrNotLeader)
			require.ErrorIs(t, r.Snapshot(t.Context()), raftwire.ErrStopped)
			require.Equal(t, raftwire.StateStopped, r.Stats().State)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, 3, func(t *testing.T, c *testCluster) {
				follower, leader := c.anyFollower(), c.waitForLeader()
				run(t, c, leader, follower)
			})
		})
	}
}

// If Apply never returns, Raft completes the proposal without a response.
func TestHaltDuringApply(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader := c.waitForLeader()
		p := leader.raft.Propose([]byte(haltingEntry))
		sleep(time.Second) // wait for Raft to commit the entry and respond
		leader.crash()
		_, _, err := p.Wait()
		require.ErrorIs(t, err, raftwire.ErrUnknownOutcome)
	})
}

// On shutdown, Raft drops entries that are committed but not applied. Their callers must not block
// forever. A leaked goroutine fails the test.
func TestShutdownFailsDroppedRequests(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *testCluster) {
		n := c.waitForLeader()
		n.machine.unblockApplyCh = make(chan struct{})
		proposals := []*raftwire.Proposal{n.raft.Propose([]byte(blockingEntry))}
		for range 50 {
			proposals = append(proposals, n.raft.Propose([]byte("behind it")))
			sleep(time.Millisecond)
		}
		stopped := make(chan error, 1)
		go func() { stopped <- n.raft.Shutdown(t.Context()) }()
		sleep(time.Millisecond)
		close(n.machine.unblockApplyCh)
		require.NoError(t, <-stopped)
		dropped := 0
		for _, p := range proposals {
			if _, _, err := p.Wait(); err != nil {
				require.ErrorIs(t, err, raftwire.ErrUnknownOutcome)
				dropped++
			}
		}
		require.Positive(t, dropped)
	})
}

// Raft never resolves a transfer that is queued after shutdown. synctest fails if a goroutine keeps waiting for it.
func TestTransferAfterShutdownDoesNotLeak(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *testCluster) {
		n := c.waitForLeader()
		require.NoError(t, n.raft.Shutdown(t.Context()))
		for range 20 {
			require.ErrorIs(t, n.raft.TransferLeadership(t.Context(), ""), raftwire.ErrUnknownOutcome)
		}
	})
}

func TestU10_ProposalReturnsTerm(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader := c.waitForLeader()
		p := leader.raft.Propose([]byte("x"))
		_, index, err := p.Wait()
		require.NoError(t, err)
		require.Equal(t, leader.raft.Term(), p.Term())
		applied := leader.machine.state().Entries
		require.Equal(t, appliedEntry{Index: index, Term: p.Term(), Data: "x"}, applied[len(applied)-1])
	})
}

func TestU11_PreVoteIsOn(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		isolated, leader := c.anyFollower(), c.waitForLeader()
		term := leader.raft.Term()
		c.isolate(isolated)
		sleep(time.Minute)
		require.Equal(t, term, isolated.raft.Term(), "without pre-vote a lonely node raises its term at each election")
		c.net.HealAll()
		c.requireConverged(c.propose("x"))
		sleep(10 * time.Second)
		require.Equal(t, term, leader.raft.Term())
		require.True(t, leader.raft.IsLeader(), "and would depose the leader when it comes back")
	})
}

// A node that suspects the leader grants its vote, even though Raft still has a known leader.
func TestSuspectedLeaderIsReplaced(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader := c.waitForLeader()
		term := leader.raft.Term()
		others := slices.DeleteFunc(c.runningNodes(), func(n *testNode) bool { return n == leader })
		c.net.Partition(others[0].name, leader.name)
		sleep(10 * time.Second)
		require.Equal(t, term, others[0].raft.Term(), "its pre-votes are rejected")
		others[1].raft.SetLeaderSuspected(true)
		c.waitUntil("it is elected", others[0].raft.IsLeader)
	})
}

func TestDelayAppendsHoldsBackEntriesOfOneTerm(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, follower := c.waitForLeader().raft, c.anyFollower().raft
		sleep(time.Second)
		follower.DelayAppends(follower.Term(), 150*time.Millisecond)
		_, index, err := leader.Propose([]byte("a")).Wait()
		require.NoError(t, err)
		sleep(100 * time.Millisecond)
		require.Less(t, follower.LastIndex(), index)

		follower.DelayAppends(follower.Term(), time.Hour)
		sleep(100 * time.Millisecond)
		require.Equal(t, index, follower.LastIndex(), "an append is only delayed once")

		follower.DelayAppends(follower.Term()-1, time.Hour)
		index = c.propose("b")
		sleep(100 * time.Millisecond)
		require.Equal(t, index, follower.LastIndex(), "a newer leader is not delayed")
	})
}

func TestCampaignStartsElection(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader := c.waitForLeader()
		term := leader.raft.Term()
		require.NoError(t, leader.raft.Campaign(), "a leader has nothing to win")
		next := c.anyFollower()
		require.NoError(t, next.raft.Campaign())
		sleep(100 * time.Millisecond)
		require.True(t, next.raft.IsLeader())
		require.Equal(t, term+1, next.raft.Term())
	})
}

// Two of three nodes remain, and only the second can win an election. The first has an uncommitted
// configuration that removes the second.
func TestU12_ElectionWithDivergentMembership(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		first := c.waitForLeader()
		others := slices.DeleteFunc(c.runningNodes(), func(n *testNode) bool { return n == first })
		second, third := others[0], others[1]
		removeWithoutCommit := func(on *testNode, gone string) {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			require.ErrorIs(t, on.raft.RemoveMember(ctx, gone, anyIndex), raftwire.ErrUnknownOutcome)
			require.Len(t, on.raft.Members(), 2)
		}
		c.isolate(first)
		removeWithoutCommit(first, second.name)
		c.waitUntil("there is another leader", func() bool { return second.raft.IsLeader() || third.raft.IsLeader() })
		if third.raft.IsLeader() {
			require.NoError(t, third.raft.TransferLeadership(t.Context(), second.name))
			c.waitUntil("it leads", second.raft.IsLeader)
		}
		c.waitUntil("it may change the membership", func() bool {
			_, _, err := second.raft.Propose([]byte("x")).Wait()
			return err == nil
		})
		removeWithoutCommit(second, third.name)
		third.crash()
		sleep(time.Minute) // drain any messages that second sent as leader
		c.net.CutConnections(first.name, second.name)
		c.net.HealAll()
		require.Equal(t, second.name, c.waitForLeader().name)
	})
}

func TestLeadershipTransfer(t *testing.T) {
	for name, run := range map[string]func(t *testing.T, c *testCluster, leader, follower *testNode){
		"to a named node": func(t *testing.T, c *testCluster, leader, follower *testNode) {
			t.Helper()
			next := follower
			require.NoError(t, leader.raft.TransferLeadership(t.Context(), next.name))
			c.waitUntil("it leads", next.raft.IsLeader)
			require.Equal(t, next, c.waitForLeader())
		},
		"to any node": func(t *testing.T, c *testCluster, leader, follower *testNode) {
			t.Helper()
			was := c.waitForLeader()
			require.NoError(t, was.raft.TransferLeadership(t.Context(), ""))
			require.NotEqual(t, was, c.waitForLeader())
		},
		"to an unknown node": func(t *testing.T, c *testCluster, leader, follower *testNode) {
			t.Helper()
			require.ErrorContains(t, c.waitForLeader().raft.TransferLeadership(t.Context(), "n9"), "n9 is not a voter")
		},
		"by a follower": func(t *testing.T, c *testCluster, leader, follower *testNode) {
			t.Helper()
			require.ErrorIs(t, c.anyFollower().raft.TransferLeadership(t.Context(), ""), raftwire.ErrNotLeader)
		},
		"to a node that is gone": func(t *testing.T, c *testCluster, leader, follower *testNode) {
			t.Helper()
			was, gone := c.waitForLeader(), c.anyFollower()
			gone.crash()
			require.Error(t, was.raft.TransferLeadership(t.Context(), gone.name))
			c.waitUntil("proposals are accepted again", func() bool {
				_, _, err := c.waitForLeader().raft.Propose([]byte("x")).Wait()
				return err == nil
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, 3, func(t *testing.T, c *testCluster) {
				follower, leader := c.anyFollower(), c.waitForLeader()
				run(t, c, leader, follower)
			})
		})
	}
}

func TestMembershipChanges(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.propose("before")
		fourth := c.addNode("n4")
		_, addresses := c.members()
		fourth.start()
		for _, n := range c.runningNodes() {
			n.peers.SetMembers(addresses)
		}
		leader := c.waitForLeader()
		require.NoError(t, leader.raft.PutMember(t.Context(), raftwire.Server{Node: "n4", Address: "n4:1"}, anyIndex))
		c.requireConverged(c.propose("with a learner"))
		require.Len(t, leader.raft.Voters(), 3)
		require.Len(t, leader.raft.Members(), 4)
		require.NoError(t, leader.raft.PutMember(t.Context(), raftwire.Server{Node: "n4", Address: "n4:1", IsVoter: true}, anyIndex))
		require.Len(t, leader.raft.Voters(), 4)
		require.ErrorIs(t, c.anyFollower().raft.PutMember(t.Context(), raftwire.Server{Node: "n5", Address: "n5:1", IsVoter: true}, anyIndex),
			raftwire.ErrNotLeader)
		c.requireConverged(c.propose("with four"))
		require.True(t, fourth.machine.hasApplied("before"))

		require.ErrorIs(t, leader.raft.RemoveMember(t.Context(), leader.name, anyIndex), raftwire.ErrNotLeader, "it hands over first")
		next := c.waitForLeader()
		require.NotEqual(t, leader, next)
		require.NoError(t, next.raft.RemoveMember(t.Context(), leader.name, anyIndex))
		require.Len(t, c.waitForLeader().raft.Voters(), 3)
	})
}

func TestCallsHonorContext(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader := c.waitForLeader()
		for _, n := range c.runningNodes() {
			if n != leader {
				n.crash()
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		err := leader.raft.PutMember(ctx, raftwire.Server{Node: "n9", Address: "n9:1", IsVoter: true}, anyIndex)
		require.ErrorIs(t, err, raftwire.ErrUnknownOutcome)
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}

func TestLeaderChangesAreSignaled(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		follower, leader := c.anyFollower(), c.waitForLeader()
		sleep(time.Second)
		select {
		case <-follower.raft.LeaderChanges():
		default:
			require.FailNow(t, "the election was not hinted at")
		}
		leader.crash()
		<-follower.raft.LeaderChanges()
	})
}

func TestBootstrapOnlyOnce(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *testCluster) {
		servers, _ := c.members()
		require.ErrorIs(t, c.waitForLeader().raft.Bootstrap(servers), raftwire.ErrAlreadyBootstrapped)
	})
}

// The leader of a four-voter cluster demotes a node and fails. Only the demoted node has the change.
func TestU14_ElectionNeedsDemotedVoter(t *testing.T) {
	withCluster(t, 4, func(t *testing.T, c *testCluster) {
		leader := c.waitForLeader()
		others := slices.DeleteFunc(c.runningNodes(), func(n *testNode) bool { return n == leader })
		c.requireConverged(c.propose("x"))
		c.net.Partition(leader.name, others[0].name)
		c.net.Partition(leader.name, others[1].name)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		require.ErrorIs(t, leader.raft.DemoteVoter(ctx, others[2].name, anyIndex), raftwire.ErrUnknownOutcome)
		require.Len(t, others[2].raft.Voters(), 3, "the change has reached it")
		require.Len(t, others[0].raft.Voters(), 4, "no other voters")
		leader.crash()
		c.requireConverged(c.propose("y"))
		require.Len(t, others[0].raft.Voters(), 3)
		require.False(t, others[2].raft.IsLeader())
	})
}

// A removed node may not know that its removal was committed. It must not disrupt the cluster by
// starting elections.
func TestU14_RemovedNodeDoesNotCampaign(t *testing.T) {
	withCluster(t, 4, func(t *testing.T, c *testCluster) {
		leader := c.waitForLeader()
		others := slices.DeleteFunc(c.runningNodes(), func(n *testNode) bool { return n == leader })
		removed, lagging := others[0], others[1]
		c.requireConverged(c.propose("x"))
		c.isolate(lagging)
		require.NoError(t, leader.raft.DemoteVoter(t.Context(), removed.name, anyIndex))
		c.waitUntil("it has the change", func() bool { return len(removed.raft.Voters()) == 3 })
		for _, n := range []*testNode{leader, others[2]} {
			c.net.Partition(removed.name, n.name)
		}
		c.net.Heal(removed.name, lagging.name) // the lagging node requests the removed node's vote
		term := leader.raft.Term()
		sleep(time.Minute)
		c.net.HealAll()
		c.requireConverged(c.propose("y"))
		require.Equal(t, term, leader.raft.Term())
		require.True(t, leader.raft.IsLeader())
	})
}
