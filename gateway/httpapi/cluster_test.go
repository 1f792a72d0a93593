package httpapi

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestPingReturnsPayloadWithoutQuorum(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		a := b.newClient("a", b.AwaitLeader())
		for _, node := range b.Followers() {
			b.Crash(node)
		}
		began, payload := clock.Now(), strings.Repeat("A", 3000)
		require.Equal(t, payload, a.mustPost("200", "Cluster/Ping", `{"payload":%q}`, payload).jsonField("payload"))
		require.Zero(t, clock.Since(began))
	})
}

func TestMembershipChangeWithStaleVersionIsRejected(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		const (
			add    = `{"change":"CHANGE_ADD_REPLICA","node":"n4","address":"n4:1"}`
			remove = `{"change":"CHANGE_REMOVE","node":"n4","version":{"index":%s}}`
		)
		root := b.newClient("root", b.Followers()[0])
		index := root.mustPost("200", "Cluster/ChangeMember", add).jsonField("memberList", "version", "index")
		root.mustPost("200", "Cluster/ChangeMember", remove, index)
		root.mustPost("200", "Cluster/ChangeMember", add)
		root.mustPost("400 membership_changed", "Cluster/ChangeMember", remove, index)
	})
}

func TestGatewayRetryDoesNotRepeatMembershipChange(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		leader, relay := b.Node(b.AwaitLeader()), b.Followers()[0]
		require.NoError(t, leader.AddReplica(t.Context(), "n4", "n4:1"))
		b.Net().SetLatency(b.AwaitLeader(), relay, 100*time.Millisecond)
		response := b.newClient("root", relay).postAsync("Cluster/ChangeMember", `{"change":"CHANGE_REMOVE","node":"n4"}`)
		b.Await("the removal", func() bool { return len(leader.Members()) == 3 })
		b.Net().CutConnections(b.AwaitLeader(), relay)
		require.NoError(t, leader.AddReplica(t.Context(), "n4", "n4:1"))
		require.Contains(t, (<-response).body, "check ListMembers")
		require.Len(t, leader.Members(), 4)
	})
}
