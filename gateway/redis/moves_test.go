package redis

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client/clienttest"
	"lockstep/nodes/nodestest"
)

// withFederation runs a test with clusters a and b. Cluster a owns the keys.
func withFederation(t *testing.T, test func(t *testing.T, f *clienttest.Federation, a, b *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := clienttest.StartFederation(t, nodestest.Config{}, "a", "b")
		fixtureOf := func(name string) *fixture {
			b := &fixture{Cluster: f.Clusters[name].Cluster, t: t, servers: map[string]*Server{}}
			for _, node := range b.Names() {
				b.startServer(node, Config{})
				t.Cleanup(b.servers[node].Close)
			}
			return b
		}
		test(t, f, fixtureOf("a"), fixtureOf("b"))
	})
}

func (fix *fixture) startDrain(d time.Duration) {
	fix.sendAsRoot(`drain {HEADER range {prefix: "/redis"} target_cluster: "b" timeout_ns: %d}`, d)
}

func TestHoldersCanExtendAndReleaseDuringDrain(t *testing.T) {
	withFederation(t, func(t *testing.T, _ *clienttest.Federation, a, _ *fixture) {
		require.Equal(t, "+OK", a.dial("a", a.AwaitLeader()).do("MSET k v l v m v"))
		a.startDrain(time.Minute)
		c := a.dial("a", a.Followers()[0]) // this node has not cached the keys, so it assumes they are free
		c.errorCodesOnly = true
		require.Equal(t, []string{"$-1", "+OK", ":1", "$-1"}, c.doEach("SET k w NX", "SET l v EX 9", "EXPIRE m 9", "GET free"))
		require.Less(t, measureDuration(func() {
			require.Equal(t, []string{"-LOADING", ":1"}, c.pipeline("SET free w NX", "EVAL "+releaseScript+" 1 k v"))
			c.send(encodeCommands("SET free w NX"))
			clock.Sleep(2 * keyMoveRetryInterval)
			c.send(encodeCommands("DEL l"))
			require.Equal(t, []string{"-LOADING", ":1"}, c.receiveAll(2))
		}), commandTimeout/2, "a release must not wait behind an attempt")
	})
}

func TestAcquireWaitsForDrainToEnd(t *testing.T) {
	withFederation(t, func(t *testing.T, _ *clienttest.Federation, a, _ *fixture) {
		a.startDrain(3 * time.Second)
		c, gone := a.dial("a", a.AwaitLeader()), a.dial("a", a.AwaitLeader())
		require.Regexp(t, "^-LOADING .* is moving", c.do("SET k v NX"))
		gone.send(encodeCommands("SET l v NX"))
		clock.Sleep(keyMoveRetryInterval / 2)
		gone.Close()
		require.Equal(t, "+OK", c.do("SET k v NX"))
		clock.Sleep(time.Second)
		require.Equal(t, ":0", c.do("EXISTS l"))
	})
}

func TestPollersCannotAcquireDrainingKey(t *testing.T) {
	withFederation(t, func(t *testing.T, _ *clienttest.Federation, a, _ *fixture) {
		holder, pollers := a.startQueuedPollers("a", "a")
		holder.send(encodeCommands("EXPIRE k 70"))
		a.startDrain(time.Minute)
		require.Equal(t, []string{":1", ":1"}, []string{holder.receive(), holder.do("DEL k")})
		for _, c := range pollers {
			require.Regexp(t, `^(\$-1|-LOADING)`, c.receive())
			require.Regexp(t, "^-LOADING", c.do("SET k w NX"))
		}
		require.Equal(t, ":0", holder.do("EXISTS k"))
	})
}

func TestOldClusterRedirectsAllKeyCommandsAfterMove(t *testing.T) {
	withFederation(t, func(t *testing.T, f *clienttest.Federation, a, b *fixture) {
		f.Move(t, "/redis", "b")
		require.Equal(t, "+OK", b.dial("a", b.AwaitLeader()).do("SET k v NX"))
		for _, command := range []string{
			"SET k w NX", "SET k w XX", "GET k", "MGET k l", "EXISTS k", "TTL k", "TYPE k", "DEL k", "EXPIRE k 9", "WATCH k", "LOCKSTEP.TOKEN k",
			"EVAL " + releaseScript + " 1 k v", "EVAL `redis.pcall('get', 'k') return 0` 0", "INCR k", "SCAN 0", "KEYS *", "DBSIZE",
		} {
			c := a.dial("a", a.Followers()[0])
			for _, reply := range c.pipeline(command, command) {
				require.Regexp(t, "^-LOADING .* cluster b, .*"+b.Addresses()[0], reply, command)
			}
			require.Equal(t, closedReply, c.receive())
		}
	})
}
