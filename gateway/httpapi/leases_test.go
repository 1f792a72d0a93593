package httpapi

import (
	"crypto/rand"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/engine"
	"lockstep/nodes/fairshare"
)

const (
	bySecret = `{"secret":%q}`
	forever  = `{"path":"/x","waitMs":-1,"untilReleased":true,"secret":%q}`
)

func TestLeaseSecretWorksOnEveryNode(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		lease := b.user("a", "n1").want("200", "Lease/Acquire", `{"path":"/x","value":"v","additionalLocks":[{"path":"/a","totalPermits":3}]}`)
		require.Equal(t, []string{"/x", "2", "29405", "0", "/a", "1"}, []string{
			lease.field("path"), lease.field("token"), lease.field("validForMs"), lease.field("waitedMs"),
			lease.field("additionalGrants", 0, "path"), lease.field("additionalGrants", 0, "token"),
		})
		for _, name := range b.Names() {
			b.crash(name)
		}
		clock.Sleep(time.Hour)
		for _, name := range b.Names() {
			b.StartNode(name)
			b.serve(name)
		}
		b.AwaitLeader()
		other, secret := b.user("b", "n2"), lease.field("secret")
		require.Equal(t, "2", other.want("409 held", "Lease/Acquire", `{"path":"/x"}`).field("details", 0, "debug", "holder", "token"))
		require.Equal(t, "dg==", other.want("200", "Lock/ListLocks", `{"prefix":"/x"}`).field("lockList", "locks", 0, "value", "data"))
		require.Equal(t, "58811", other.want("200", "Lease/Extend", `{"secret":%q,"ttlMs":60000}`, secret).field("validForMs"))
		for range 2 {
			b.user("c", "n3").want("200", "Lease/Release", bySecret, secret)
		}
		other.want("200", "Lease/Acquire", `{"path":"/x","ifVersion":0}`)
	})
}

func TestOnlyTheAdopterKeepsALease(t *testing.T) {
	const byAdopter = `{"secret":%q,"adopter":%q}`
	withFixture(t, func(t *testing.T, b *fixture) {
		u, first, second := b.user("a", b.Followers()[0]), rand.Text(), rand.Text()
		lease := u.want("200", "Lease/Acquire", `{"path":"/x"}`)
		secret := lease.field("secret")
		u.want("400 invalid", "Lease/Adopt", bySecret, secret)
		u.want("400 invalid", "Lease/Adopt", byAdopter, secret, "worker-1")
		adopted := u.want("200", "Lease/Adopt", `{"secret":%q,"adopter":%q,"ttlMs":60000}`, secret, first)
		require.Equal(t, lease.field("token"), adopted.field("token"))
		require.Equal(t, "58811", adopted.field("validForMs"))
		b.crash(b.AwaitLeader())
		clock.Sleep(10 * time.Second)
		u.want("409 adopted", "Lease/Acquire", `{"path":"/x","secret":%q}`, secret)
		u.want("409 adopted", "Lease/Extend", bySecret, secret)
		u.want("409 adopted", "Lease/Release", bySecret, secret)
		for _, method := range []string{"Lease/Adopt", "Lease/Extend", "Lease/Release"} {
			u.want("409 adopted", method, byAdopter, secret, second)
			u.want("200", method, byAdopter, secret, first)
		}
	})
}

func TestPollingKeepsQueuePosition(t *testing.T) {
	const poll = `{"path":"/x","waitMs":-1,"poll":true,"secret":%q}`
	withFixture(t, func(t *testing.T, b *fixture) {
		u, holder, first, second := b.user("a", "n1").leavingAfter(5*time.Second), rand.Text(), rand.Text(), rand.Text()
		u.want("400 invalid", "Lease/Acquire", poll, "")
		u.want("200", "Lease/Acquire", forever, holder)
		for _, secret := range []string{first, second, second, first, second, first} {
			r := u.want("200", "Lease/Acquire", poll, secret)
			require.Equal(t, "true", r.field("queued"))
			require.NotContains(t, r.body, "token")
			clock.Sleep(3 * time.Second)
		}
		u.want("200", "Lease/Release", bySecret, holder)
		require.Equal(t, "true", u.want("200", "Lease/Acquire", poll, second).field("queued"))
		clock.Sleep(5 * time.Second)
		require.InDelta(t, 24_500, number(u.want("200", "Lease/Acquire", poll, first).field("validForMs")), 100, "the TTL counts from the grant")
	})
}

func TestGetLockRejectsHiddenLocks(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		root, _, header := b.user("root", b.AwaitLeader()).open()
		root.want("200", "Lease/Acquire", `{"path":"/deploy/web/1","value":"v"}`)
		root.want("200", "Cluster/SetACL", `{%s,"acl":{"rules":[{"principal":"root","path":"/","permissions":16},
			{"principal":"a","path":"/deploy/web","permissions":1}]}}`, header(1))
		a := b.user("a", b.AwaitLeader())
		a.want("200", "Lock/ListLocks", `{"prefix":"/deploy"}`)
		a.want("403 forbidden", "Lock/GetLock", `{"path":"/deploy"}`)
		require.NotContains(t, a.want("200", "Lock/GetLock", `{"path":"/deploy/web"}`).body, "/deploy/web/1")
		require.Equal(t, "dg==", a.want("200", "Lock/GetLock", `{"path":"/deploy/web/1"}`).field("lockInfo", "lock", "value", "data"))
	})
}

func TestLeaseHostIsNotTakenFromLabel(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		a := b.user("a", "n1")
		a.want("200", "Lease/Acquire", `{"path":"/x","label":"ci@build-7[1] make"}`)
		a.want("200", "Lease/Acquire", `{"path":"/y","label":"importer","host":"build-7"}`)
		found := a.want("200", "Session/ListSessions", `{"search":{"host":"build-7"}}`)
		require.Equal(t, "1", found.field("sessionList", "total"))
		require.Equal(t, "importer", found.field("sessionList", "sessions", 0, "label"))
	})
}

func TestOldAndForeignSecretsHaveNoEffect(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.allow(`{"principal":"b","locks":1}`)
		a, other, outsider := b.user("a", "n1"), b.user("b", "n2"), b.user("c", "n3")
		old := a.want("200", "Lease/Acquire", `{"path":"/open/x","ttlMs":1000}`).field("secret")
		clock.Sleep(time.Second)
		a.want("404 lease_ended", "Lease/Extend", bySecret, old)
		dedicated := other.want("200", "Lease/Acquire", `{"path":"/open/x","secret":"own:0123456789abcdef"}`).field("secret")
		a.want("404 lease_ended", "Lease/Release", bySecret, old)
		a.want("404 lease_unknown", "Lease/Release", bySecret, dedicated)
		mine := a.want("200", "Lease/Acquire", `{"path":"/open/y"}`).field("secret")
		a.want("404 not_holder", "Lease/Release", `{"secret":%q,"path":"/open/x"}`, mine)
		a.want("400 secret_reused", "Lease/Acquire", `{"secret":%q,"path":"/open/z"}`, mine)
		require.NotContains(t, outsider.want("403 forbidden", "Lease/Release", bySecret, mine).body, "/open")
		outsider.want("403 forbidden", "Lease/Acquire", `{"path":"/open/x"}`)
		other.want("429 quota", "Lease/Acquire", `{"path":"/open/z"}`)
		other.want("200", "Lease/Extend", bySecret, dedicated)
		a.want("200", "Lease/Extend", bySecret, mine)
	})
}

func TestIdempotencyKey(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		key := rand.Text()
		first, second := b.user("a", "n1").with(headerKey, key), b.user("a", "n2").with(headerKey, key)
		secret := first.want("200", "Lease/Acquire", `{"path":"/x"}`).field("secret")
		first.want("200", "Lease/Extend", bySecret, secret)
		clock.Sleep(10 * time.Second)
		again := second.want("200", "Lease/Acquire", `{"path":"/x"}`)
		require.Equal(t, secret, again.field("secret"))
		require.InDelta(t, 19_600, number(again.field("validForMs")), 50)
		require.InDelta(t, 19_600, number(second.want("200", "Lease/Extend", bySecret, secret).field("validForMs")), 50)
		b.user("b", "n1").with(headerKey, key).want("409 held", "Lease/Acquire", `{"path":"/x"}`)
		b.user("b", "n1").want("404 lease_unknown", "Lease/Release", bySecret, secret) // anyone can derive the secret from the key
		first.want("200", "Lease/Release", bySecret, secret)
		second.want("404 lease_ended", "Lease/Acquire", `{"path":"/x"}`)
	})
}

func number(text string) int {
	n, _ := strconv.Atoi(text)
	return n
}

func TestWaitSurvivesFailoverAndCountsTowardValidity(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		u, holder := b.user("a", b.Followers()[0]), rand.Text()
		u.want("200", "Lease/Acquire", forever, holder)
		u.want("409 timed_out", "Lease/Acquire", `{"path":"/x","waitMs":10000}`)
		sent := clock.Now()
		waiter := u.begin("Lease/Acquire", `{"path":"/x","waitMs":-1,"ttlMs":5000}`)
		next := u.begin("Lease/Acquire", forever, rand.Text())
		clock.Sleep(20 * time.Second)
		b.crash(b.AwaitLeader())
		clock.Sleep(21 * time.Second)
		u.want("200", "Lease/Release", bySecret, holder)
		released, lease := clock.Now(), <-waiter
		require.Equal(t, "200", lease.outcome, lease.body)
		require.Less(t, clock.Since(released), 50*time.Millisecond)
		waited, valid := number(lease.field("waitedMs")), number(lease.field("validForMs"))
		require.InDelta(t, 40_000, waited, 1500)
		require.InDelta(t, (waited+5000)*99/101, valid, 20)
		require.Equal(t, "200", (<-next).outcome)
		require.Greater(t, clock.Since(sent), time.Duration(valid)*time.Millisecond)
	})
}

func TestCallerDisconnects(t *testing.T) {
	for name, test := range map[string]struct {
		secret  string
		returns bool
		blocks  time.Duration
	}{
		"keeps its place for a repetition": {secret: rand.Text(), returns: true},
		"is withdrawn if it stays away":    {secret: rand.Text(), blocks: 4 * time.Second},
		"is withdrawn at once without key": {},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(t *testing.T, b *fixture) {
				u, holder := b.user("a", "n1"), rand.Text()
				u.want("200", "Lease/Acquire", forever, holder)
				u.leavingAfter(time.Second).want("none", "Lease/Acquire", forever, test.secret)
				next := u.begin("Lease/Acquire", forever, rand.Text())
				clock.Sleep(5 * time.Second)
				u.want("200", "Lease/Release", bySecret, holder)
				released := clock.Now()
				if test.returns {
					require.Equal(t, "2", b.user("a", "n2").want("200", "Lease/Acquire", forever, test.secret).field("token"))
					u.want("200", "Lease/Release", bySecret, test.secret)
				}
				require.Equal(t, "200", (<-next).outcome)
				require.InDelta(t, test.blocks, clock.Since(released), float64(200*time.Millisecond))
			})
		})
	}
}

func TestNoRequestHangsWithoutAQuorum(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		asked := clock.Now()
		var responses []<-chan reply
		b.user("a", "n1").want("200", "Lease/Acquire", forever, rand.Text())
		for _, name := range b.Names() {
			responses = append(responses, b.user("a", name).begin("Lease/Acquire", forever, rand.Text()))
		}
		clock.Sleep(3600 * time.Millisecond) // just before the first retry
		for _, name := range b.Names() {
			b.Isolate(name)
		}
		for _, response := range responses {
			require.Equal(t, "503 unknown_outcome", (<-response).outcome)
		}
		require.Less(t, clock.Since(asked), engine.ClaimTimeout-500*time.Millisecond, "a caller must learn of it while it has its place")
		b.user("a", "n1").want("503 no_leader", "Lease/Acquire", `{"path":"/y"}`)
	})
}

func TestTenThousandWaitersOfOnePrincipalLeaveRoomForOthers(t *testing.T) {
	if testing.Short() {
		t.Skip("not with -short: it takes ten thousand requests")
	}
	withFixture(t, func(t *testing.T, b *fixture) {
		node := b.AwaitLeader()
		greedy, other := b.user("a", node).overHTTP2(), b.user("b", node)
		greedy.Transport.(*http.Transport).HTTP2 = &http.HTTP2Config{StrictMaxConcurrentRequests: true} // as gRPC clients do
		dedicated := greedy.want("200", "Lease/Acquire", `{"path":"/y"}`).field("secret")
		other.want("200", "Lease/Acquire", forever, rand.Text())
		outcomes, counts := make(chan string, 10_000), map[string]int{}
		for i := range cap(outcomes) {
			withoutLength := io.MultiReader(strings.NewReader(`{"path":"/x","waitMs":2000}`))
			go func() { outcomes <- greedy.send(http.MethodPost, acquirePath, withoutLength).outcome }()
			if i%500 == 0 {
				clock.Sleep(20 * time.Millisecond)
			}
		}
		other.want("409 timed_out", "Lease/Acquire", `{"path":"/x","waitMs":100}`)
		greedy.leavingAfter(time.Second).want("200", "Lease/Extend", bySecret, dedicated)
		for range cap(outcomes) {
			counts[<-outcomes]++
		}
		require.Equal(t, map[string]int{"409 timed_out": 2048, "429 resource_exhausted": 7952}, counts)
		clock.Sleep(2 * idleTimeout)
		for _, kind := range fairshare.AllResources() {
			require.Zero(t, b.Node(node).Stats().Peers.ResourceUsage[kind].Used, kind)
		}
	})
}
