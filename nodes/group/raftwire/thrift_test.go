package raftwire_test

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// drive commits n entries with a pause before each. It returns how long the slowest commit took, and how often each node has written.
func drive(leader *node, others []*node, n int, pause time.Duration) (slowest time.Duration, writes []int) {
	for _, o := range others {
		o.slowLog().writes.Store(0)
	}
	for range n {
		pass(pause)
		began := mono.Now()
		_, _, err := leader.raft.Propose([]byte("x")).Wait()
		require.NoError(leader.c.t, err)
		slowest = max(slowest, mono.Since(began))
	}
	for _, o := range others {
		writes = append(writes, int(o.slowLog().writes.Load()))
	}
	return slowest, writes
}

// withBusyLeader runs f with followers whose disks are the slower, the later they are in others.
func withBusyLeader(t *testing.T, size int, f func(t *testing.T, leader *node, others []*node)) {
	t.Helper()
	withSlowLogs(t, size, func(t *testing.T, leader *node, others []*node, _ uint64) {
		for i, o := range others {
			o.slowLog().usual.Store(int64(i+1) * int64(50*time.Microsecond))
		}
		drive(leader, others, 100, 0)
		f(t, leader, others)
	})
}

func TestSpareFollowersWriteManyEntriesAtOnce(t *testing.T) {
	for _, size := range []int{2, 3, 4, 5} {
		withBusyLeader(t, size, func(t *testing.T, leader *node, others []*node) {
			slowest, writes := drive(leader, others, 1000, 0)
			require.Less(t, slowest, time.Millisecond)
			total := 0
			for _, n := range writes {
				total += n
			}
			require.Less(t, total, size/2*1000+(size-1)/2*100+10, "%d nodes: %v", size, writes)
		})
	}
}

func TestLeaderWithLittleWorkSendsEachEntryToAll(t *testing.T) {
	withBusyLeader(t, 3, func(t *testing.T, leader *node, others []*node) {
		drive(leader, others, 3, 30*time.Millisecond)
		for range 40 {
			drive(leader, others, 2, 0)
			pass(time.Millisecond)
			require.Equal(t, leader.durable(), min(others[0].durable(), others[1].durable()))
			pass(30 * time.Millisecond)
		}
	})
}

func TestSpareFollowerTakesOverSoon(t *testing.T) {
	for name, fault := range map[string]func(*node){"crash": (*node).crash, "stall": func(n *node) { n.slowLog().slow.Store(true) }} {
		for phase := range 8 {
			withBusyLeader(t, 3, func(t *testing.T, leader *node, others []*node) {
				drive(leader, others, 4*phase, 0)
				fault(others[0])
				slowest, _ := drive(leader, others, 1, 0)
				require.Less(t, slowest, 5*time.Millisecond, name)
				slowest, _ = drive(leader, others, 100, 0)
				require.Less(t, slowest, time.Millisecond, name)
			})
		}
	}
}

func TestFasterFollowerDoesNotStaySpare(t *testing.T) {
	withBusyLeader(t, 3, func(t *testing.T, leader *node, others []*node) {
		others[0].slowLog().usual.Store(int64(time.Millisecond))
		drive(leader, others, 200, 0)
		slowest, _ := drive(leader, others, 100, 0)
		require.Less(t, slowest, time.Millisecond)
	})
}

func TestFollowersOfABusyLeaderStayClose(t *testing.T) {
	for _, pause := range []time.Duration{0, time.Millisecond, 10 * time.Millisecond} {
		withBusyLeader(t, 3, func(t *testing.T, leader *node, others []*node) {
			behind := func() uint64 {
				return slices.MinFunc(others, func(a, b *node) int { return cmp.Compare(a.machine.last(), b.machine.last()) }).machine.last()
			}
			for range 20 {
				for index, began := leader.machine.last(), mono.Now(); behind() < index; drive(leader, others, 1, pause) {
					require.Less(t, mono.Since(began), 27*time.Millisecond+pause)
				}
			}
			pass(101 * time.Millisecond)
			require.Equal(t, leader.machine.last(), behind())
		})
	}
}

func TestSpareFollowerGetsTheLeadershipSoon(t *testing.T) {
	withBusyLeader(t, 3, func(t *testing.T, leader *node, others []*node) {
		began := mono.Now()
		require.NoError(t, leader.raft.Transfer(t.Context(), others[1].name))
		require.Less(t, mono.Since(began), 10*time.Millisecond)
	})
}

func TestPromptedLeaderSendsEachEntryToAll(t *testing.T) {
	withBusyLeader(t, 3, func(t *testing.T, leader *node, others []*node) {
		leader.raft.Prompt()
		drive(leader, others, 6, 0)
		_, writes := drive(leader, others, 30, 0)
		require.InDelta(t, 30, writes[1], 1)
		_, writes = drive(leader, others, 1000, 0)
		require.Less(t, writes[1], 100)
	})
}

func TestGatheredEntriesFitIntoARequestAfterASlowCommit(t *testing.T) {
	withBusyLeader(t, 3, func(t *testing.T, leader *node, others []*node) {
		leader.slowLog().usual.Store(int64(12 * time.Millisecond))
		drive(leader, others, 1, 0)
		leader.slowLog().usual.Store(0)
		for range 200 {
			drive(leader, others, 1, 0)
			require.LessOrEqual(t, int(leader.durable()-others[1].durable()), leader.config().MaxAppendEntries+1)
		}
	})
}

func TestNeededFollowerAppliesManyEntriesAtOnceUnlessItPrompts(t *testing.T) {
	withBusyLeader(t, 2, func(t *testing.T, leader *node, others []*node) {
		steps := func() int {
			applied := map[uint64]bool{}
			for range 30 {
				drive(leader, others, 1, 0)
				applied[others[0].machine.last()] = true
			}
			return len(applied)
		}
		require.LessOrEqual(t, steps(), 2)
		leader.raft.Prompt()
		require.Equal(t, 30, steps())
	})
}
