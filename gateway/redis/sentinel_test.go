package redis

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/client/clienttest"
)

const masterAddrCommand = "SENTINEL get-master-addr-by-name mymaster"

func TestOnlyReadyNodeAdvertisesItself(t *testing.T) {
	for _, victim := range []func(*fixture) string{(*fixture).AwaitLeader, func(b *fixture) string { return b.Followers()[0] }} {
		withFixture(t, func(t *testing.T, b *fixture) {
			node := victim(b)
			b.Isolate(node)
			clients := map[string]*testClient{}
			for _, name := range b.Names() { // no node has detected the partition yet
				clients[name] = b.dial("a", name)
				clients[name].send(encodeCommands(masterAddrCommand))
			}
			for name, c := range clients {
				if name == node {
					require.Regexp(t, "^-LOADING", c.receive())
				} else {
					require.Equal(t, `["`+name+`" "6379"]`, c.receive())
				}
			}
			require.Regexp(t, "^-LOADING", b.dial("a", node).do("SENTINEL masters"))
			b.Net().HealAll()
			b.Await("the node to be ready", func() bool { return b.Node(node).CheckReadiness() == nil })
			require.Contains(t, b.dial("a", node).do(masterAddrCommand), "6379")
		})
	}
}

func TestSentinelDiscoveryRequiresOnlyLogin(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setUpACL(`quotas {principal: "a" requests: 10}`, "" /* change */)
		b.dial("a", "n1").pipeline(numberedCopies(64, "GET k#")...)
		require.Equal(t, `["n1" "6379"]`, b.dial("a", "n1").do(masterAddrCommand))
		require.Equal(t, `["n1" "6379"]`, b.dial("stranger", "n1").do(masterAddrCommand))
		require.Regexp(t, "^-NOAUTH", b.dial("", "n1").do(masterAddrCommand))
	})
}

func TestOnlyOwningClusterReportsMaster(t *testing.T) {
	withFederation(t, func(t *testing.T, f *clienttest.Federation, a, b *fixture) {
		require.Regexp(t, "^-LOADING .* cluster a", b.dial("a", b.AwaitLeader()).do(masterAddrCommand))
		f.Move(t, "/redis", "b")
		require.Regexp(t, "^-LOADING .* cluster b", a.dial("a", a.AwaitLeader()).do(masterAddrCommand))
		require.Contains(t, b.dial("a", b.AwaitLeader()).do(masterAddrCommand), "6379")
	})
}

func TestLeaderAnnouncesItselfOnDiscoveryConnections(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		const subscribe = "SUBSCRIBE +switch-master"
		leader, listeners := b.AwaitLeader(), map[string]*testClient{}
		for _, name := range b.Names() {
			listeners[name] = b.dial("a", name)
			listeners[name].doEach("SENTINEL get-master-addr-by-name locks", subscribe)
		}
		announcement := func(node string) string {
			return fmt.Sprintf(`["message" "+switch-master" "locks %[1]s 6379 %[1]s 6379"]`, node)
		}
		onlySubscribed := b.dial("a", leader)
		onlySubscribed.do(subscribe)
		for range 3 {
			require.Equal(t, announcement(leader), listeners[leader].receive())
		}
		for _, silent := range []*testClient{onlySubscribed, listeners[b.Followers()[0]]} {
			require.Equal(t, `["pong" ""]`, silent.do("PING"))
		}

		successor := b.Followers()[0]
		require.NoError(t, b.Node(leader).TransferLeadership(t.Context(), successor))
		require.Equal(t, announcement(successor), listeners[successor].receive())
	})
}

func TestSentinelSubcommandReplies(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.startServer("n1", Config{AdvertisedAddress: "[::1]:1", SentinelAddresses: []string{"[::1]:1", "b:2"}})
		c := b.dial("a", "n1")
		c.errorCodesOnly = true
		require.Regexp(t, `^\[\["name" "mymaster" "ip" "::1" "port" "1" "flags" "master" .*-sentinels" "1"\]\]$`, c.do("SENTINEL masters"))
		c.do("HELLO 3")
		require.Regexp(t, `^{"name" "locks" "ip" "::1"`, c.do("SENTINEL master locks"))
		require.Equal(t, []string{`[{"name" "b:2" "ip" "b" "port" "2" "flags" "sentinel"}]`, "[]", "-ERR", "-ERR", "-ERR", "-ERR"}, c.doEach(
			"SENTINEL sentinels m", "SENTINEL replicas m", "SENTINEL master", "SENTINEL failover m", "SUBSCRIBE +sdown freed", "PSUBSCRIBE *"))
	})
}

func TestSubscribeRepliesMatchRedis(t *testing.T) {
	realRedis := newClient(startRedis(t))
	withFixture(t, func(t *testing.T, b *fixture) {
		gateway := b.dial("a", "n1")
		gateway.errorCodesOnly, realRedis.errorCodesOnly = true, true
		for _, hello := range []string{"HELLO 2", "HELLO 3"} {
			commands := []string{
				hello, "ROLE", "UNSUBSCRIBE", "SUBSCRIBE +switch-master", "SUBSCRIBE +switch-master", "PSUBSCRIBE [-+]sdown", "PING", "PING x",
				"GET k", "UNSUBSCRIBE other", "UNSUBSCRIBE", "PUNSUBSCRIBE [-+]sdown", "PING",
			}
			require.Equal(t, realRedis.pipeline(commands...)[1:], gateway.pipeline(commands...)[1:])
		}
	})
}
