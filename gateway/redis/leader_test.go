package redis

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/engine"
	"lockstep/nodes"
	"lockstep/nodes/fairshare"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/raftwire/memstore"
	"lockstep/nodes/nodestest"
)

func TestWithoutALeaderCommandsWaitForTwoSeconds(t *testing.T) {
	for _, commands := range [][]string{
		{"GET held"}, {"EVAL " + releaseScript + " 1 held v"}, {"EVALSHA 40*a 0"}, numberedCopies(1000, "SET k# v NX"),
	} {
		withFixture(t, func(t *testing.T, b *fixture) {
			node := b.Followers()[0]
			c, other := b.dial("a", node), b.dial("b", node)
			require.Equal(t, "+OK", other.do("SET held v"))
			b.Isolate(node)
			go func() {
				waited := measureDuration(func() { assert.Regexp(t, "^-ERR the command may have taken effect", other.do("SET sent v NX")) })
				assert.InDelta(t, 2, waited.Seconds(), 0.3)
			}()
			b.Await("the node to miss its leader", func() bool { return b.Node(node).CheckReadiness() != nil })
			var replies []string
			require.InDelta(t, 2, measureDuration(func() { replies = c.pipeline(commands...) }).Seconds(), 0.3, commands[0])
			for _, reply := range replies {
				require.Regexp(t, "^-LOADING", reply)
			}
			require.Equal(t, "+PONG", c.do("PING"))
			b.Net().HealAll()
			clock.Sleep(10 * time.Second)
			require.Equal(t, `["v" $-1 $-1]`, b.dial("a", node).do("MGET held k0 k999"))
		})
	}
}

// stallingLog can stall its next write for longer than the command timeout.
type stallingLog struct {
	*memstore.Store
	stallNextWrite atomic.Bool
}

func (l *stallingLog) StoreLogs(entries []*raft.Log) error {
	if l.stallNextWrite.Swap(false) {
		clock.Sleep(commandTimeout + time.Second/2)
	}
	return l.Store.StoreLogs(entries)
}

// The test uses a single node, which remains leader during the stall, so the connection reuses the
// same serve.Caller.
func TestConnectionWorksAfterACommandHasTimedOut(t *testing.T) {
	disk := &stallingLog{Store: memstore.New()}
	stores := func(string) raftwire.Stores { return raftwire.Stores{Log: disk, Stable: disk, Snapshots: disk} }
	withCluster(t, nodestest.Config{NodeCount: 1, NewStores: stores}, func(t *testing.T, b *fixture) {
		c := b.dial("a", b.AwaitLeader())
		disk.stallNextWrite.Store(true)
		require.Regexp(t, "^-ERR the command may have taken effect", c.do("SET k v"))
		clock.Sleep(time.Second)
		require.Equal(t, []string{"+OK", `"w"`}, c.doEach("SET k w", "GET k"))
	})
}

func TestIdleClusterEvictsOldReceipts(t *testing.T) {
	small := nodestest.Config{ConfigureNode: func(cfg *nodes.Config) { cfg.EngineLimits.Locks = 4 }}
	withCluster(t, small, func(t *testing.T, b *fixture) {
		c := b.dial("a", b.AwaitLeader())
		for range 100 {
			c.doEach("SET k v", "DEL k")
		}
		require.Regexp(t, "^-ERR the limit on memory", c.do("SET k v"))
		clock.Sleep(engine.ReceiptRetention)
		require.Equal(t, "+OK", c.do("SET k v"))
	})
}

func TestPollersEvictOldReceipts(t *testing.T) {
	small := nodestest.Config{ConfigureNode: func(cfg *nodes.Config) { cfg.EngineLimits.Locks = 4 }}
	withCluster(t, small, func(t *testing.T, b *fixture) {
		const pause = 100 * time.Millisecond // stagger the receipts so that a single expiry never frees capacity for both keys
		c := b.dial("a", b.AwaitLeader())
		for range 100 {
			c.do("SET k v")
			clock.Sleep(pause)
			c.do("DEL k")
			clock.Sleep(pause)
		}
		rejected := func() bool {
			return strings.HasPrefix(c.doEach("MULTI", "SET k v", "SET l v", "EXEC")[3], "-")
		}
		require.True(t, rejected())
		for waited := time.Duration(0); rejected(); waited += pause / 4 {
			require.Less(t, waited, engine.ReceiptRetention)
			clock.Sleep(pause / 4)
		}
	})
}

func TestReplyOverMemoryLimitIsUnknownOutcome(t *testing.T) {
	small := nodestest.Config{ConfigureNode: func(cfg *nodes.Config) { cfg.FairShareLimits[fairshare.ResourceRequestBytes] = 16 << 20 }}
	withCluster(t, small, func(t *testing.T, b *fixture) {
		c := b.dial("a", b.AwaitLeader())
		c.doEach("MULTI", "SET k 4096*a")
		c.doEach(slices.Repeat([]string{"MGET" + strings.Repeat(" k", 64)}, 70)...)
		require.Regexp(t, "^-ERR the command may have taken effect", c.do("EXEC"))
		require.Equal(t, ":1", b.dial("a", b.AwaitLeader()).do("EXISTS k"))
	})
}

func TestNodeWithoutALeaderClosesItsConnections(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		node := b.AwaitLeader()
		idle, elsewhere := b.dial("a", node), b.dial("a", b.Followers()[0])
		b.Isolate(node)
		require.InDelta(t, 4.5, measureDuration(func() { require.Equal(t, closedReply, idle.receive()) }).Seconds(), 1.5)
		clock.Sleep(time.Millisecond)
		require.Equal(t, []string{"-" + errNodeUnavailable.Error(), closedReply}, b.dial("a", node).doEach("PING", "PING"))
		require.Equal(t, "+OK", elsewhere.do("SET k v"), "an election closes nothing")
		b.Net().HealAll()
		b.Await("the node to be ready", func() bool { return b.Node(node).CheckReadiness() == nil })
		require.Equal(t, `"v"`, b.dial("a", node).do("GET k"))
	})
}

func TestPipelineReleasesWindowSlotDuringOutage(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		node := b.Followers()[0]
		c := b.dial("a", node)
		require.Equal(t, "+OK", c.do("SET k v"))
		all := &b.servers[node].callerPool
		all.mu.Lock()
		slots := all.windowsByPrincipal["a"].txnSemaphore
		all.mu.Unlock()
		b.Isolate(node)
		b.Await("the node to miss its leader", func() bool { return b.Node(node).CheckReadiness() != nil })
		clock.Sleep(outageFailureThreshold*readyCheckInterval - 3*commandTimeout/4) // the outage begins while the pipeline waits for a leader
		require.Contains(t, c.pipeline(numberedCopies(minThrottledPipeline, "GET k#")...), "-"+errNodeUnavailable.Error())
		require.Empty(t, slots)
	})
}

func TestOverloadHasDefiniteOutcome(t *testing.T) {
	for length, want := range map[int]string{50: `^\+OK$`, 5: `^(\+OK|-TRYAGAIN .*(quota|was not executed))`} {
		withFixture(t, func(t *testing.T, b *fixture) {
			b.setUpACL(fmt.Sprintf(`quotas {principal: "a" requests: %d}`, 20*length), "")
			b.addLatency()
			var clients sync.WaitGroup
			for i := range 200 {
				c := b.dial("a", b.Names()[i%3])
				clients.Go(func() {
					replies := c.pipeline(numberedCopies(length, fmt.Sprintf("SET k%d-# v NX", i))...)
					for _, reply := range slices.Compact(replies) {
						assert.Regexp(t, want, reply)
						assert.NotContains(t, reply, "may have")
					}
				})
			}
			clients.Wait()
		})
	}
}

func TestPartitionedLeaderServesNoLocalReads(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		c := b.dial("a", b.AwaitLeader())
		require.Equal(t, "+OK", c.do("SET k v"))
		b.Isolate(b.AwaitLeader())
		require.Regexp(t, "^-(LOADING|ERR the command may have taken effect)", c.do("SET k w NX"))
	})
}

// addLatency adds 10 ms of latency between nodes.
func (fix *fixture) addLatency() {
	for _, from := range fix.Names() {
		for _, to := range fix.Names() {
			fix.Net().SetLatency(from, to, 10*time.Millisecond)
		}
	}
}

func TestCommandInFlightTakesEffectOnceWhenTheLeaderDies(t *testing.T) {
	const count = "EVAL `return redis.call('getset', 'n', (redis.call('get', 'n') or 0) + 1)` 0"
	for _, after := range []time.Duration{5, 15, 25, 35} {
		withFixture(t, func(t *testing.T, b *fixture) {
			leader, node := b.AwaitLeader(), b.Followers()[0]
			counter, acquirer, releaser := b.dial("a", node), b.dial("a", node), b.dial("a", node)
			counter.doEach(count, "SET held v")
			b.addLatency()
			counter.send(encodeCommands(count))
			acquirer.send(encodeCommands("SET k v NX", "LOCKSTEP.TOKEN k v"))
			releaser.send(encodeCommands("DELEX held IFEQ v"))
			clock.Sleep(after * time.Millisecond)
			b.Crash(leader)
			require.Equal(t, []string{`"1"`, "+OK", ":1"}, []string{counter.receive(), acquirer.receive(), releaser.receive()}, after)
			require.Equal(t, []string{acquirer.receive(), `"2"`}, counter.doEach("LOCKSTEP.TOKEN k", "GET n"))
		})
	}
}

func TestLateReplyOmitsNextHoldersToken(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		leader, node := b.AwaitLeader(), b.Followers()[0]
		c := b.dial("a", node)
		c.do("GET k")
		b.Net().PartitionOneWay(leader, node)
		c.send(encodeCommands("SET k v NX", "LOCKSTEP.TOKEN k v"))
		clock.Sleep(time.Millisecond)
		require.Equal(t, []string{":1", "+OK"}, b.dial("a", leader).doEach("DEL k", "SET k v NX"))
		b.Net().ResetConnections(leader, node)
		b.Net().HealAll()
		require.Contains(t, c.receiveAll(2)[1], "the token is unknown")
	})
}

func TestCloseLetsCommandsFinish(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		busy, idle, nonReading := b.dial("a", "n1"), b.dial("", "n1"), b.dial("a", "n1")
		b.addLatency()
		busy.send(encodeCommands("SET k v NX"))
		nonReading.send(encodeCommands("ECHO 100000*x"))
		clock.Sleep(time.Millisecond)
		closing := make(chan time.Duration, 1)
		go func() { closing <- measureDuration(b.servers["n1"].Close) }()
		require.Less(t, measureDuration(func() {
			require.Equal(t, []string{"+OK", closedReply, closedReply}, append(busy.receiveAll(2), idle.receive()))
		}), time.Second)
		require.Less(t, <-closing, 3*time.Second)
		require.Equal(t, closedReply, b.dial("a", "n1").do("PING"))
	})
}

func TestMaxSizeWriteViaFollower(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		c, key := b.dial("a", b.Followers()[0]), strings.Repeat("k", 500)+"#"
		require.Equal(t, ":1", c.do("MSETNX "+strings.Join(numberedCopies(64, key+" 4096*v"), " ")))
		require.Equal(t, ":64", c.do("DEL "+strings.Join(numberedCopies(64, key), " ")))
	})
}
