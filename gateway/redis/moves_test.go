package redis

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client/clienttest"
	"lockstep/nodes/nodestest"
)

// inFederation runs a test with clusters a and b. Cluster a owns the keys.
func inFederation(t *testing.T, test func(t *testing.T, f *clienttest.Federation, a, b *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := clienttest.StartFederation(t, nodestest.Config{}, "a", "b")
		bedOf := func(name string) *fixture {
			b := &fixture{Cluster: f.Clusters[name].Cluster, t: t, servers: map[string]*Server{}}
			for _, node := range b.Names() {
				b.serve(node, Config{})
				t.Cleanup(b.servers[node].Close)
			}
			return b
		}
		test(t, f, bedOf("a"), bedOf("b"))
	})
}

func (b *fixture) drainFor(d time.Duration) {
	b.request(`drain {HEADER range {prefix: "/redis"} target_cluster: "b" timeout_ns: %d}`, d)
}

func TestHoldersWorkDuringDrain(t *testing.T) {
	inFederation(t, func(t *testing.T, _ *clienttest.Federation, a, _ *fixture) {
		require.Equal(t, "+OK", a.dial("a", a.AwaitLeader()).do("MSET k v l v m v"))
		a.drainFor(time.Minute)
		c := a.dial("a", a.Followers()[0]) // this node has not cached the keys, so it assumes they are free
		c.terse = true
		require.Equal(t, []string{"$-1", "+OK", ":1", "$-1"}, c.oneByOne("SET k w NX", "SET l v EX 9", "EXPIRE m 9", "GET free"))
		require.Less(t, took(func() {
			require.Equal(t, []string{"-LOADING", ":1"}, c.pipeline("SET free w NX", "EVAL "+release+" 1 k v"))
			c.send(encode("SET free w NX"))
			clock.Sleep(2 * movePause)
			c.send(encode("DEL l"))
			require.Equal(t, []string{"-LOADING", ":1"}, c.receiveAll(2))
		}), commandTimeout/2, "a release must not wait behind an attempt")
	})
}

func TestAttemptWaitsForDrain(t *testing.T) {
	inFederation(t, func(t *testing.T, _ *clienttest.Federation, a, _ *fixture) {
		a.drainFor(3 * time.Second)
		c, gone := a.dial("a", a.AwaitLeader()), a.dial("a", a.AwaitLeader())
		require.Regexp(t, "^-LOADING .* is moving", c.do("SET k v NX"))
		gone.send(encode("SET l v NX"))
		clock.Sleep(movePause / 2)
		gone.Close()
		require.Equal(t, "+OK", c.do("SET k v NX"))
		clock.Sleep(time.Second)
		require.Equal(t, ":0", c.do("EXISTS l"))
	})
}

func TestPollersDoNotKeepADrainedKeyBusy(t *testing.T) {
	inFederation(t, func(t *testing.T, _ *clienttest.Federation, a, _ *fixture) {
		holder, pollers := a.inLine("a", "a")
		holder.send(encode("EXPIRE k 70"))
		a.drainFor(time.Minute)
		require.Equal(t, []string{":1", ":1"}, []string{holder.receive(), holder.do("DEL k")})
		for _, c := range pollers {
			require.Regexp(t, `^(\$-1|-LOADING)`, c.receive())
			require.Regexp(t, "^-LOADING", c.do("SET k w NX"))
		}
		require.Equal(t, ":0", holder.do("EXISTS k"))
	})
}

func TestOldClusterRedirectsAndHasNoKeys(t *testing.T) {
	inFederation(t, func(t *testing.T, f *clienttest.Federation, a, b *fixture) {
		f.Move(t, "/redis", "b")
		require.Equal(t, "+OK", b.dial("a", b.AwaitLeader()).do("SET k v NX"))
		for _, command := range []string{
			"SET k w NX", "SET k w XX", "GET k", "MGET k l", "EXISTS k", "TTL k", "TYPE k", "DEL k", "EXPIRE k 9", "WATCH k", "LOCKSTEP.TOKEN k",
			"EVAL " + release + " 1 k v", "EVAL `redis.pcall('get', 'k') return 0` 0", "INCR k", "SCAN 0", "KEYS *", "DBSIZE",
		} {
			c := a.dial("a", a.Followers()[0])
			for _, reply := range c.pipeline(command, command) {
				require.Regexp(t, "^-LOADING .* cluster b, .*"+b.Addresses()[0], reply, command)
			}
			require.Equal(t, closed, c.receive())
		}
	})
}
