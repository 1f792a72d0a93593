package redis

import (
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/client/clienttest"
)

const queryMaster = "SENTINEL get-master-addr-by-name mymaster"

func TestOnlyReadyNodeAdvertisesItself(t *testing.T) {
	for _, victim := range []func(*fixture) string{(*fixture).AwaitLeader, func(b *fixture) string { return b.Followers()[0] }} {
		withFixture(t, func(t *testing.T, b *fixture) {
			node := victim(b)
			b.Isolate(node)
			asking := map[string]*client{}
			for _, name := range b.Names() { // no node has detected the partition yet
				asking[name] = b.dial("a", name)
				asking[name].send(encode(queryMaster))
			}
			for name, c := range asking {
				if name == node {
					require.Regexp(t, "^-LOADING", c.receive())
				} else {
					require.Equal(t, `["`+name+`" "6379"]`, c.receive())
				}
			}
			require.Regexp(t, "^-LOADING", b.dial("a", node).do("SENTINEL masters"))
			b.Net().HealAll()
			b.Await("the node to be ready", func() bool { return b.Node(node).CheckReadiness() == nil })
			require.Contains(t, b.dial("a", node).do(queryMaster), "6379")
		})
	}
}

func TestDiscoveryNeedsALoginButNeitherPermissionsNorQuota(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.allow(`quotas {principal: "a" requests: 10}`, "" /* change */)
		b.dial("a", "n1").pipeline(numbered(64, "GET k#")...)
		require.Equal(t, `["n1" "6379"]`, b.dial("a", "n1").do(queryMaster))
		require.Equal(t, `["n1" "6379"]`, b.dial("stranger", "n1").do(queryMaster))
		require.Regexp(t, "^-NOAUTH", b.dial("", "n1").do(queryMaster))
	})
}

func TestOnlyOwningClusterReportsMaster(t *testing.T) {
	inFederation(t, func(t *testing.T, f *clienttest.Federation, a, b *fixture) {
		require.Regexp(t, "^-LOADING .* cluster a", b.dial("a", b.AwaitLeader()).do(queryMaster))
		f.Move(t, "/redis", "b")
		require.Regexp(t, "^-LOADING .* cluster b", a.dial("a", a.AwaitLeader()).do(queryMaster))
		require.Contains(t, b.dial("a", b.AwaitLeader()).do(queryMaster), "6379")
	})
}

func TestSentinelsDescribeThemselves(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.serve("n1", Config{Address: "[::1]:1", Sentinels: []string{"[::1]:1", "b:2"}})
		c := b.dial("a", "n1")
		c.terse = true
		require.Regexp(t, `^\[\["name" "mymaster" "ip" "::1" "port" "1" "flags" "master" .*-sentinels" "1"\]\]$`, c.do("SENTINEL masters"))
		c.do("HELLO 3")
		require.Regexp(t, `^{"name" "locks" "ip" "::1"`, c.do("SENTINEL master locks"))
		require.Equal(t, []string{`[{"name" "b:2" "ip" "b" "port" "2" "flags" "sentinel"}]`, "[]", "-ERR", "-ERR", "-ERR", "-ERR"}, c.oneByOne(
			"SENTINEL sentinels m", "SENTINEL replicas m", "SENTINEL master", "SENTINEL failover m", "SUBSCRIBE +sdown freed", "PSUBSCRIBE *"))
	})
}

func TestSubscribeRepliesMatchRedis(t *testing.T) {
	theirs := newClient(startRedis(t))
	withFixture(t, func(t *testing.T, b *fixture) {
		ours := b.dial("a", "n1")
		ours.terse, theirs.terse = true, true
		for _, hello := range []string{"HELLO 2", "HELLO 3"} {
			commands := []string{
				hello, "ROLE", "UNSUBSCRIBE", "SUBSCRIBE +switch-master", "SUBSCRIBE +switch-master", "PSUBSCRIBE [-+]sdown", "PING", "PING x",
				"GET k", "UNSUBSCRIBE other", "UNSUBSCRIBE", "PUNSUBSCRIBE [-+]sdown", "PING",
			}
			require.Equal(t, theirs.pipeline(commands...)[1:], ours.pipeline(commands...)[1:])
		}
	})
}
