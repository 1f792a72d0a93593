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

func TestElectionAndReplication(t *testing.T) {
	for _, size := range []int{1, 3, 5} {
		t.Run(fmt.Sprintf("%d nodes", size), func(t *testing.T) {
			inCluster(t, size, func(t *testing.T, c *cluster) {
				leader := c.leader()
				var last uint64
				for i := range 50 {
					response, index, err := leader.raft.Propose(fmt.Appendf(nil, "value %d", i)).Wait()
					require.NoError(t, err)
					require.Equal(t, fmt.Sprintf("applied value %d", i), response)
					require.Greater(t, index, last)
					last = index
				}
				c.agreed(last)
				for _, n := range c.up() {
					node, address := n.raft.Leader()
					require.Equal(t, leader.name, node)
					require.Equal(t, leader.name+":1", address)
					require.Len(t, n.raft.Voters(), size)
					require.Equal(t, 1, n.machine.state().Notes, "the first configuration is noted")
					require.Equal(t, leader.raft.Term(), n.raft.Term())
					require.Equal(t, leader.raft.Term(), n.raft.LastTerm())
				}
				require.Equal(t, raftwire.Leader, leader.raft.Stats().State)
			})
		})
	}
}

func TestCommitPropagatesPromptly(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		leader := c.leader()
		pass(time.Second)
		_, index, err := leader.raft.Propose([]byte("x")).Wait()
		require.NoError(t, err)
		begun := mono.Now()
		c.agreed(index)
		require.Less(t, mono.Since(begun), 100*time.Millisecond)
	})
}

func TestLeaderLoss(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		for round := range 4 {
			kept := c.propose(fmt.Sprintf("kept %d", round))
			old := c.leader()
			begun := mono.Now()
			old.crash()
			c.leader()
			t.Logf("a new leader commits after %v", mono.Since(begun))
			require.Less(t, mono.Since(begun), 10*time.Second)
			last := c.propose(fmt.Sprintf("after %d", round))
			old.start()
			c.agreed(last)
			for _, n := range c.up() {
				require.True(t, n.machine.has(fmt.Sprintf("kept %d", round)), "%s lost %d", n.name, kept)
			}
		}
	})
}

func TestIsolatedLeaderAcknowledgesNothing(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		old := c.leader()
		c.isolate(old)
		lost := old.raft.Propose([]byte("lost"))
		_, _, err := lost.Wait()
		require.ErrorIs(t, err, raftwire.ErrUnknownOutcome)
		last := c.propose("kept")
		c.net.HealAll()
		last = max(last, c.propose("healed"))
		c.agreed(last)
		require.False(t, old.machine.has("lost"), "it was overwritten by the new leader's entries")
		require.True(t, old.machine.has("kept"))
	})
}

func TestMinorityHasNoLeader(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		c.propose("x")
		alone := c.leader()
		for _, n := range c.up() {
			if n != alone {
				n.crash()
			}
		}
		c.until("it steps down", func() bool { return !alone.raft.Leading() })
		pass(30 * time.Second)
		require.False(t, alone.raft.Leading())
		_, _, err := alone.raft.Propose([]byte("y")).Wait()
		require.ErrorIs(t, err, raftwire.ErrNotLeader)
		for _, n := range c.nodes {
			if n != alone {
				n.start()
			}
		}
		c.agreed(c.propose("z"))
	})
}

func TestClusterRestart(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		for i := range 20 {
			c.propose(fmt.Sprint(i))
		}
		term := c.leader().raft.Term()
		for _, n := range c.up() {
			n.crash()
		}
		c.startAll()
		c.agreed(c.propose("again"))
		for _, n := range c.up() {
			for i := range 20 {
				require.True(t, n.machine.has(fmt.Sprint(i)))
			}
			require.Greater(t, n.raft.Term(), term)
		}
	})
}

func TestProposalErrors(t *testing.T) {
	for name, run := range map[string]func(t *testing.T, c *cluster, leader, follower *node){
		"on a follower": func(t *testing.T, c *cluster, leader, follower *node) {
			t.Helper()
			p := follower.raft.Propose([]byte("x"))
			_, _, err := p.Wait()
			require.ErrorIs(t, err, raftwire.ErrNotLeader)
			<-p.Done()
		},
		"too large": func(t *testing.T, c *cluster, leader, follower *node) {
			t.Helper()
			_, _, err := leader.raft.Propose(make([]byte, raftwire.DefaultConfig().MaxEntry+1)).Wait()
			require.ErrorIs(t, err, raftwire.ErrTooLarge)
		},
		"the largest": func(t *testing.T, c *cluster, leader, follower *node) {
			t.Helper()
			_, index, err := leader.raft.Propose(make([]byte, raftwire.DefaultConfig().MaxEntry)).Wait()
			require.NoError(t, err)
			c.agreed(index)
		},
		"after the end": func(t *testing.T, c *cluster, leader, follower *node) {
			t.Helper()
			r := leader.raft
			leader.stop()
			_, _, err := r.Propose([]byte("x")).Wait()
			require.ErrorIs(t, err, raftwire.ErrNotLeader)
			require.ErrorIs(t, r.Snapshot(t.Context()), raftwire.ErrStopped)
			require.Equal(t, raftwire.Stopped, r.Stats().State)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 3, func(t *testing.T, c *cluster) {
				follower, leader := c.follower(), c.leader()
				run(t, c, leader, follower)
			})
		})
	}
}

// If Apply never returns, Raft completes the proposal without a response.
func TestHaltDuringApply(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		leader := c.leader()
		p := leader.raft.Propose([]byte(halting))
		pass(time.Second) // wait for Raft to commit the entry and respond
		leader.crash()
		_, _, err := p.Wait()
		require.ErrorIs(t, err, raftwire.ErrUnknownOutcome)
	})
}

// On shutdown, Raft drops entries that are committed but not applied. Their callers must not block
// forever. A leaked goroutine fails the test.
func TestShutdownFailsDroppedRequests(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		n := c.leader()
		n.machine.held = make(chan struct{})
		proposals := []*raftwire.Proposal{n.raft.Propose([]byte(holding))}
		for range 50 {
			proposals = append(proposals, n.raft.Propose([]byte("behind it")))
			pass(time.Millisecond)
		}
		stopped := make(chan error, 1)
		go func() { stopped <- n.raft.Shutdown(t.Context()) }()
		pass(time.Millisecond)
		close(n.machine.held)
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
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		n := c.leader()
		require.NoError(t, n.raft.Shutdown(t.Context()))
		for range 20 {
			require.ErrorIs(t, n.raft.Transfer(t.Context(), ""), raftwire.ErrUnknownOutcome)
		}
	})
}

func TestU10_ProposalReturnsTerm(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		leader := c.leader()
		p := leader.raft.Propose([]byte("x"))
		_, index, err := p.Wait()
		require.NoError(t, err)
		require.Equal(t, leader.raft.Term(), p.Term())
		applied := leader.machine.state().Entries
		require.Equal(t, entry{Index: index, Term: p.Term(), Data: "x"}, applied[len(applied)-1])
	})
}

func TestU11_PreVoteIsOn(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		alone, leader := c.follower(), c.leader()
		term := leader.raft.Term()
		c.isolate(alone)
		pass(time.Minute)
		require.Equal(t, term, alone.raft.Term(), "without pre-vote a lonely node raises its term at each election")
		c.net.HealAll()
		c.agreed(c.propose("x"))
		pass(10 * time.Second)
		require.Equal(t, term, leader.raft.Term())
		require.True(t, leader.raft.Leading(), "and would depose the leader when it comes back")
	})
}

// A node that suspects the leader grants its vote, even though Raft still has a known leader.
func TestSuspectedLeaderIsReplaced(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		leader := c.leader()
		term := leader.raft.Term()
		others := slices.DeleteFunc(c.up(), func(n *node) bool { return n == leader })
		c.net.Partition(others[0].name, leader.name)
		pass(10 * time.Second)
		require.Equal(t, term, others[0].raft.Term(), "its pre-votes are rejected")
		others[1].raft.Suspect(true)
		c.until("it is elected", others[0].raft.Leading)
	})
}

func TestDelayAppendsHoldsBackEntriesOfOneTerm(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		leader, follower := c.leader().raft, c.follower().raft
		pass(time.Second)
		follower.DelayAppends(follower.Term(), 150*time.Millisecond)
		_, index, err := leader.Propose([]byte("a")).Wait()
		require.NoError(t, err)
		pass(100 * time.Millisecond)
		require.Less(t, follower.LastIndex(), index)

		follower.DelayAppends(follower.Term(), time.Hour)
		pass(100 * time.Millisecond)
		require.Equal(t, index, follower.LastIndex(), "an append is only delayed once")

		follower.DelayAppends(follower.Term()-1, time.Hour)
		index = c.propose("b")
		pass(100 * time.Millisecond)
		require.Equal(t, index, follower.LastIndex(), "a newer leader is not delayed")
	})
}

func TestCampaignStartsElection(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		leader := c.leader()
		term := leader.raft.Term()
		require.NoError(t, leader.raft.Campaign(), "a leader has nothing to win")
		next := c.follower()
		require.NoError(t, next.raft.Campaign())
		pass(100 * time.Millisecond)
		require.True(t, next.raft.Leading())
		require.Equal(t, term+1, next.raft.Term())
	})
}

// Two of three nodes remain, and only the second can win an election. The first has an uncommitted
// configuration that removes the second.
func TestU12_ElectionWithDivergentMembership(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		first := c.leader()
		others := slices.DeleteFunc(c.up(), func(n *node) bool { return n == first })
		second, third := others[0], others[1]
		notReached := func(on *node, gone string) {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			require.ErrorIs(t, on.raft.Remove(ctx, gone), raftwire.ErrUnknownOutcome)
			require.Len(t, on.raft.Members(), 2)
		}
		c.isolate(first)
		notReached(first, second.name)
		c.until("there is another leader", func() bool { return second.raft.Leading() || third.raft.Leading() })
		if third.raft.Leading() {
			require.NoError(t, third.raft.Transfer(t.Context(), second.name))
			c.until("it leads", second.raft.Leading)
		}
		c.until("it may change the membership", func() bool {
			_, _, err := second.raft.Propose([]byte("x")).Wait()
			return err == nil
		})
		notReached(second, third.name)
		third.crash()
		pass(time.Minute) // drain any messages that second sent as leader
		c.net.CutConnections(first.name, second.name)
		c.net.HealAll()
		require.Equal(t, second.name, c.leader().name)
	})
}

func TestTransfer(t *testing.T) {
	for name, run := range map[string]func(t *testing.T, c *cluster, leader, follower *node){
		"to a named node": func(t *testing.T, c *cluster, leader, follower *node) {
			t.Helper()
			next := follower
			require.NoError(t, leader.raft.Transfer(t.Context(), next.name))
			c.until("it leads", next.raft.Leading)
			require.Equal(t, next, c.leader())
		},
		"to any node": func(t *testing.T, c *cluster, leader, follower *node) {
			t.Helper()
			was := c.leader()
			require.NoError(t, was.raft.Transfer(t.Context(), ""))
			require.NotEqual(t, was, c.leader())
		},
		"to an unknown node": func(t *testing.T, c *cluster, leader, follower *node) {
			t.Helper()
			require.ErrorContains(t, c.leader().raft.Transfer(t.Context(), "n9"), "n9 is not a voter")
		},
		"by a follower": func(t *testing.T, c *cluster, leader, follower *node) {
			t.Helper()
			require.ErrorIs(t, c.follower().raft.Transfer(t.Context(), ""), raftwire.ErrNotLeader)
		},
		"to a node that is gone": func(t *testing.T, c *cluster, leader, follower *node) {
			t.Helper()
			was, gone := c.leader(), c.follower()
			gone.crash()
			require.Error(t, was.raft.Transfer(t.Context(), gone.name))
			c.until("proposals are accepted again", func() bool {
				_, _, err := c.leader().raft.Propose([]byte("x")).Wait()
				return err == nil
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 3, func(t *testing.T, c *cluster) {
				follower, leader := c.follower(), c.leader()
				run(t, c, leader, follower)
			})
		})
	}
}

func TestMembershipChanges(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		c.propose("before")
		fourth := c.add("n4")
		_, addresses := c.members()
		fourth.start()
		for _, n := range c.up() {
			n.peers.SetMembers(addresses)
		}
		leader := c.leader()
		require.NoError(t, leader.raft.Put(t.Context(), raftwire.Server{Node: "n4", Address: "n4:1"}))
		c.agreed(c.propose("with a learner"))
		require.Len(t, leader.raft.Voters(), 3)
		require.Len(t, leader.raft.Members(), 4)
		require.NoError(t, leader.raft.Put(t.Context(), raftwire.Server{Node: "n4", Address: "n4:1", Voter: true}))
		require.Len(t, leader.raft.Voters(), 4)
		require.ErrorIs(t, c.follower().raft.Put(t.Context(), raftwire.Server{Node: "n5", Address: "n5:1", Voter: true}), raftwire.ErrNotLeader)
		c.agreed(c.propose("with four"))
		require.True(t, fourth.machine.has("before"))

		require.ErrorIs(t, leader.raft.Remove(t.Context(), leader.name), raftwire.ErrNotLeader, "it hands over first")
		next := c.leader()
		require.NotEqual(t, leader, next)
		require.NoError(t, next.raft.Remove(t.Context(), leader.name))
		require.Len(t, c.leader().raft.Voters(), 3)
	})
}

func TestCallsHonorContext(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		leader := c.leader()
		for _, n := range c.up() {
			if n != leader {
				n.crash()
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		err := leader.raft.Put(ctx, raftwire.Server{Node: "n9", Address: "n9:1", Voter: true})
		require.ErrorIs(t, err, raftwire.ErrUnknownOutcome)
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}

func TestLeaderChangesAreHinted(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		follower, leader := c.follower(), c.leader()
		pass(time.Second)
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
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		servers, _ := c.members()
		require.ErrorIs(t, c.leader().raft.Bootstrap(servers), raftwire.ErrHasState)
	})
}

// The leader of a four-voter cluster demotes a node and fails. Only the demoted node has the change.
func TestU14_ElectionNeedsDemotedVoter(t *testing.T) {
	inCluster(t, 4, func(t *testing.T, c *cluster) {
		leader := c.leader()
		others := slices.DeleteFunc(c.up(), func(n *node) bool { return n == leader })
		c.agreed(c.propose("x"))
		c.net.Partition(leader.name, others[0].name)
		c.net.Partition(leader.name, others[1].name)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		require.ErrorIs(t, leader.raft.Demote(ctx, others[2].name), raftwire.ErrUnknownOutcome)
		require.Len(t, others[2].raft.Voters(), 3, "the change has reached it")
		require.Len(t, others[0].raft.Voters(), 4, "no other voters")
		leader.crash()
		c.agreed(c.propose("y"))
		require.Len(t, others[0].raft.Voters(), 3)
		require.False(t, others[2].raft.Leading())
	})
}

// A removed node may not know that its removal was committed. It must not disrupt the cluster by
// starting elections.
func TestU14_RemovedNodeDoesNotStandIn(t *testing.T) {
	inCluster(t, 4, func(t *testing.T, c *cluster) {
		leader := c.leader()
		others := slices.DeleteFunc(c.up(), func(n *node) bool { return n == leader })
		removed, lagging := others[0], others[1]
		c.agreed(c.propose("x"))
		c.isolate(lagging)
		require.NoError(t, leader.raft.Demote(t.Context(), removed.name))
		c.until("it has the change", func() bool { return len(removed.raft.Voters()) == 3 })
		for _, n := range []*node{leader, others[2]} {
			c.net.Partition(removed.name, n.name)
		}
		c.net.Heal(removed.name, lagging.name) // the lagging node requests the removed node's vote
		term := leader.raft.Term()
		pass(time.Minute)
		c.net.HealAll()
		c.agreed(c.propose("y"))
		require.Equal(t, term, leader.raft.Term())
		require.True(t, leader.raft.Leading())
	})
}
