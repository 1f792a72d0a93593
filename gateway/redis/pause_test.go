package redis

import (
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// pausableNode is a Server with the key "k". A pause moves only its boot clock, so a connection can notice
// the pause before monitorPauses does.
type pausableNode struct {
	fix       *fixture
	name      string
	pausedFor atomic.Int64
}

func withPausableNode(t *testing.T, f func(t *testing.T, n *pausableNode)) {
	t.Helper()
	withFixture(t, func(t *testing.T, b *fixture) {
		n, clocks := &pausableNode{fix: b, name: b.Followers()[0]}, b.Clocks()
		clocks.Boot = func() time.Duration { return b.Clocks().Boot() + time.Duration(n.pausedFor.Load()) }
		b.servers[n.name].Close()
		b.servers[n.name] = New(Config{}, b.Node(n.name), clocks, slog.New(slog.DiscardHandler))
		require.Equal(t, "+OK", n.dial().do("SET k v"))
		f(t, n)
		clock.Sleep(2 * backlogDrainTime)
		require.Equal(t, `"v"`, n.dial().do("GET k"))
	})
}

func (n *pausableNode) dial() *testClient {
	c := n.fix.dial("a", n.name)
	_ = c.SetReadDeadline(clock.Now().Add(time.Hour))
	clock.Sleep(time.Millisecond)
	return c
}

// pause returns when monitorPauses has noticed the pause. That is immediate after a real one.
func (n *pausableNode) pause(d time.Duration) {
	clock.Sleep(time.Millisecond)
	s := n.fix.servers[n.name]
	checkedAt := s.lastCheckAt.Load()
	n.pausedFor.Add(int64(d))
	for s.lastCheckAt.Load() == checkedAt {
		clock.Sleep(10 * time.Millisecond)
	}
}

func TestShortPauseClosesNothing(t *testing.T) {
	withPausableNode(t, func(t *testing.T, n *pausableNode) {
		c := n.dial()
		n.pause(pauseCheckInterval / 2)
		require.Equal(t, `"v"`, c.do("GET k"))
	})
}

func TestInputFromPauseIsNotExecuted(t *testing.T) {
	withPausableNode(t, func(t *testing.T, n *pausableNode) {
		early := n.dial()
		n.pausedFor.Add(int64(pauseThreshold + time.Millisecond))
		require.Equal(t, closedReply, early.do("DEL k"), "before the pause is noticed")
		n.pause(0)
		n.pause(backlogDrainTime + quarantineStep)
		require.Equal(t, closedReply, n.dial().do("DEL k"), "a connection from the backlog, after a second stall")
	})
}

func TestQuarantineOutlastsRetransmission(t *testing.T) {
	for _, c := range []struct{ pause, lastRetransmission, quarantineOver time.Duration }{
		{2500 * time.Millisecond, 3500 * time.Millisecond, 5200 * time.Millisecond},
		{40 * time.Second, 45 * time.Second, 48 * time.Second},
		{8 * time.Hour, 135 * time.Second, 137 * time.Second},
	} {
		withPausableNode(t, func(t *testing.T, n *pausableNode) {
			stale, idle := n.dial(), n.dial()
			n.pause(c.pause)
			clock.Sleep(c.lastRetransmission)
			require.Equal(t, closedReply, stale.do("DEL k"), c.pause)
			require.Equal(t, `"v"`, n.dial().do("GET k"), "a new connection is not quarantined")
			clock.Sleep(c.quarantineOver - c.lastRetransmission)
			require.Equal(t, []string{`"v"`, `"v"`}, idle.doEach("GET k", "GET k"), c.pause)
		})
	}
}

// The second pause loses the first retransmission, and the next one takes twice as long.
func TestSecondPauseExtendsQuarantine(t *testing.T) {
	withPausableNode(t, func(t *testing.T, n *pausableNode) {
		stale := n.dial()
		n.pause(10 * time.Second)
		clock.Sleep(9 * time.Second)
		n.pause(3 * time.Second)
		clock.Sleep(19 * time.Second)
		require.Equal(t, closedReply, stale.do("DEL k"))
	})
}

func TestUnlockAfterQuarantineSparesLaterAcquisition(t *testing.T) {
	const unlock = "EVAL " + releaseScript + " 1 job me"
	for name, reacquire := range map[string][]string{
		"new grant": {"DEL job", "SET job me NX EX 3600"},
		"extension": {"EXPIRE job 3600"}, // how RedisLockRegistry acquires a key that still has its value
	} {
		for _, where := range []string{"before the pause", "on another node", "on this node"} {
			t.Run(name+" "+where, func(t *testing.T) {
				withPausableNode(t, func(t *testing.T, n *pausableNode) {
					stale := n.dial()
					require.Equal(t, "+OK", stale.do("SET job me NX EX 3600"))
					if where == "before the pause" {
						n.dial().doEach(reacquire...)
					}
					n.pause(3 * time.Second)
					clock.Sleep(time.Minute)
					switch where {
					case "on another node":
						n.fix.dial("a", n.fix.AwaitLeader()).doEach(reacquire...)
					case "on this node":
						n.dial().doEach(reacquire...)
					}
					require.Equal(t, []string{"-" + errMayBeStale.Error(), closedReply}, stale.doEach(unlock, "PING"))
					require.Equal(t, `"me"`, n.dial().do("GET job"))
				})
			})
		}
	}
}

func TestInputFromClientThatHasMovedOnIsNotExecuted(t *testing.T) {
	withPausableNode(t, func(t *testing.T, n *pausableNode) {
		multiplexer, jedis := n.dial(), n.dial()
		require.Equal(t, "+OK", jedis.do("CLIENT SETINFO LIB-NAME jedis"))
		n.pause(3 * time.Second)
		clock.Sleep(time.Minute)
		multiplexer.send(encodeCommands("PING"))
		jedis.send(encodeCommands("DEL k"))
		clock.Sleep(200 * time.Millisecond)
		multiplexer.send(encodeCommands("DEL k"))
		require.NoError(t, jedis.Close())
		require.Equal(t, closedReply, multiplexer.receive())
	})
}

func TestJedisUnlocksOnlyKeysThatPredateThePause(t *testing.T) {
	withPausableNode(t, func(t *testing.T, n *pausableNode) {
		pool := []*testClient{n.dial(), n.dial(), n.dial()}
		for _, c := range pool {
			require.Equal(t, "+OK", c.do("CLIENT SETINFO LIB-NAME jedis"))
		}
		n.dial().doEach(numberedCopies(3, "SET job# me NX EX 3600")...)
		clock.Sleep(pauseCheckInterval)
		n.pause(3 * time.Second)
		clock.Sleep(time.Minute)
		require.Equal(t, ":1", n.dial().do("EXPIRE job1 3600"))
		clock.Sleep(time.Minute)
		n.pause(3 * time.Second)
		clock.Sleep(time.Minute)

		require.Equal(t, ":1", pool[0].do("DELEX job0 IFEQ me"))
		require.Equal(t, "-"+errMayBeStale.Error(), pool[1].do("DELEX job1 IFEQ me"), "acquired again between two pauses")
		pool[2].send(encodeCommands("DELEX job2 IFEQ me"))
		require.Equal(t, ":1", n.dial().do("EXPIRE job2 3600"))
		require.Equal(t, "-"+errMayBeStale.Error(), pool[2].receive(), "acquired again during the follow-up wait")
	})
}

func TestIdleConnectionsLockAndUnlockAfterQuarantine(t *testing.T) {
	withPausableNode(t, func(t *testing.T, n *pausableNode) {
		require.Equal(t, "+OK", n.dial().do("SET job me NX EX 3600"))
		unlocker, locker := n.dial(), n.dial()
		n.pause(3 * time.Second)
		clock.Sleep(time.Minute)
		require.Equal(t, "$-1", n.dial().do("SET job other NX"))
		require.Equal(t, ":1", unlocker.do("EVAL "+releaseScript+" 1 job me"))
		require.Equal(t, []string{"+OK", ":1"}, locker.doEach("SET job me NX EX 3600", "DELEX job IFEQ me"))
	})
}

func TestPauseClosesIdleConnectionsOfClientsThatReconnect(t *testing.T) {
	withPausableNode(t, func(t *testing.T, n *pausableNode) {
		goRedis, jedis := n.dial(), n.dial()
		require.Equal(t, "+OK", goRedis.do("CLIENT SETINFO LIB-NAME go-redis(,go1.27)"))
		require.Equal(t, "+OK", jedis.do("CLIENT SETINFO LIB-NAME jedis"))
		n.pause(3 * time.Second)
		require.Equal(t, closedReply, goRedis.receive())
		clock.Sleep(time.Minute)
		require.Equal(t, "+PONG", jedis.do("PING"))
	})
}

func TestConnectionThatWasBusyDuringPauseIsNotIdle(t *testing.T) {
	unlock := encodeCommands("DEL k")
	for name, c := range map[string]struct {
		before     string
		replyCount int
		after      string
	}{
		"open transaction": {encodeCommands("MULTI", "DEL k"), 2, encodeCommands("EXEC")},
		"partial command":  {unlock[:9], 0, unlock[9:]},
		"subscription":     {encodeCommands("SUBSCRIBE +sdown"), 1, encodeCommands("UNSUBSCRIBE", "DEL k")},
	} {
		t.Run(name, func(t *testing.T) {
			withPausableNode(t, func(t *testing.T, n *pausableNode) {
				busy := n.dial()
				busy.send(c.before)
				busy.receiveAll(c.replyCount)
				n.pause(3 * time.Second)
				clock.Sleep(time.Minute)
				busy.send(c.after)
				require.Equal(t, closedReply, busy.receive())
			})
		})
	}
}

// The node reads nothing while it waits for the client to read a reply.
func TestInputThatIsReadAfterQuarantineIsNotExecuted(t *testing.T) {
	withPausableNode(t, func(t *testing.T, n *pausableNode) {
		blocked := n.dial()
		blocked.send(encodeCommands("PING"))
		n.pause(3 * time.Second)
		blocked.send(encodeCommands("DEL k"))
		clock.Sleep(time.Minute)
		require.Equal(t, []string{"+PONG", closedReply}, blocked.receiveAll(2))
	})
}
