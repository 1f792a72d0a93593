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
	secretBody      = `{"secret":%q}`
	waitForeverBody = `{"path":"/x","waitMs":-1,"untilReleased":true,"secret":%q}`
)

func TestLeaseSecretWorksOnEveryNode(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		lease := b.newClient("a", "n1").mustPost("200", "Lease/Acquire",
			`{"path":"/x","value":"v","additionalLocks":[{"path":"/a","totalPermits":3}]}`)
		require.Equal(t, []string{"/x", "2", "29405", "0", "/a", "1"}, []string{
			lease.jsonField("path"), lease.jsonField("token"), lease.jsonField("validForMs"), lease.jsonField("waitedMs"),
			lease.jsonField("additionalGrants", 0, "path"), lease.jsonField("additionalGrants", 0, "token"),
		})
		for _, name := range b.Names() {
			b.crashNode(name)
		}
		clock.Sleep(time.Hour)
		for _, name := range b.Names() {
			b.StartNode(name)
			b.startServer(name)
		}
		b.AwaitLeader()
		other, secret := b.newClient("b", "n2"), lease.jsonField("secret")
		require.Equal(t, "2", other.mustPost("409 held", "Lease/Acquire", `{"path":"/x"}`).jsonField("details", 0, "debug", "holder", "token"))
		require.Equal(t, "dg==", other.mustPost("200", "Lock/ListLocks", `{"prefix":"/x"}`).jsonField("lockList", "locks", 0, "value", "data"))
		require.Equal(t, "58811", other.mustPost("200", "Lease/Extend", `{"secret":%q,"ttlMs":60000}`, secret).jsonField("validForMs"))
		for range 2 {
			b.newClient("c", "n3").mustPost("200", "Lease/Release", secretBody, secret)
		}
		other.mustPost("200", "Lease/Acquire", `{"path":"/x","ifVersion":0}`)
	})
}

func TestOnlyAdopterCanUseAdoptedLease(t *testing.T) {
	const byAdopter = `{"secret":%q,"adopter":%q}`
	withFixture(t, func(t *testing.T, b *fixture) {
		u, first, second := b.newClient("a", b.Followers()[0]), rand.Text(), rand.Text()
		lease := u.mustPost("200", "Lease/Acquire", `{"path":"/x"}`)
		secret := lease.jsonField("secret")
		u.mustPost("400 invalid", "Lease/Adopt", secretBody, secret)
		u.mustPost("400 invalid", "Lease/Adopt", byAdopter, secret, "worker-1")
		adopted := u.mustPost("200", "Lease/Adopt", `{"secret":%q,"adopter":%q,"ttlMs":60000}`, secret, first)
		require.Equal(t, lease.jsonField("token"), adopted.jsonField("token"))
		require.Equal(t, "58811", adopted.jsonField("validForMs"))
		b.crashNode(b.AwaitLeader())
		clock.Sleep(10 * time.Second)
		u.mustPost("409 adopted", "Lease/Acquire", `{"path":"/x","secret":%q}`, secret)
		u.mustPost("409 adopted", "Lease/Extend", secretBody, secret)
		u.mustPost("409 adopted", "Lease/Release", secretBody, secret)
		for _, method := range []string{"Lease/Adopt", "Lease/Extend", "Lease/Release"} {
			u.mustPost("409 adopted", method, byAdopter, secret, second)
			u.mustPost("200", method, byAdopter, secret, first)
		}
	})
}

func TestPollingKeepsQueuePosition(t *testing.T) {
	const poll = `{"path":"/x","waitMs":-1,"poll":true,"secret":%q}`
	withFixture(t, func(t *testing.T, b *fixture) {
		u, holder, first, second := b.newClient("a", "n1").withTimeout(5*time.Second), rand.Text(), rand.Text(), rand.Text()
		u.mustPost("400 invalid", "Lease/Acquire", poll, "")
		u.mustPost("200", "Lease/Acquire", waitForeverBody, holder)
		for _, secret := range []string{first, second, second, first, second, first} {
			r := u.mustPost("200", "Lease/Acquire", poll, secret)
			require.Equal(t, "true", r.jsonField("queued"))
			require.NotContains(t, r.body, "token")
			clock.Sleep(3 * time.Second)
		}
		u.mustPost("200", "Lease/Release", secretBody, holder)
		require.Equal(t, "true", u.mustPost("200", "Lease/Acquire", poll, second).jsonField("queued"))
		clock.Sleep(5 * time.Second)
		require.InDelta(t, 24_500, atoi(u.mustPost("200", "Lease/Acquire", poll, first).jsonField("validForMs")), 100,
			"the TTL counts from the grant")
	})
}

func TestGetLockRejectsHiddenLocks(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		root, _, header := b.newClient("root", b.AwaitLeader()).openSession()
		root.mustPost("200", "Lease/Acquire", `{"path":"/deploy/web/1","value":"v"}`)
		root.mustPost("200", "Cluster/SetACL", `{%s,"acl":{"rules":[{"principal":"root","path":"/","permissions":16},
			{"principal":"a","path":"/deploy/web","permissions":1}]}}`, header(1))
		a := b.newClient("a", b.AwaitLeader())
		a.mustPost("200", "Lock/ListLocks", `{"prefix":"/deploy"}`)
		a.mustPost("403 forbidden", "Lock/GetLock", `{"path":"/deploy"}`)
		require.NotContains(t, a.mustPost("200", "Lock/GetLock", `{"path":"/deploy/web"}`).body, "/deploy/web/1")
		require.Equal(t, "dg==", a.mustPost("200", "Lock/GetLock", `{"path":"/deploy/web/1"}`).jsonField("lockInfo", "lock", "value", "data"))
	})
}

func TestLeaseHostIsNotTakenFromLabel(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		a := b.newClient("a", "n1")
		a.mustPost("200", "Lease/Acquire", `{"path":"/x","label":"ci@build-7[1] make"}`)
		a.mustPost("200", "Lease/Acquire", `{"path":"/y","label":"importer","host":"build-7"}`)
		found := a.mustPost("200", "Session/ListSessions", `{"search":{"host":"build-7"}}`)
		require.Equal(t, "1", found.jsonField("sessionList", "total"))
		require.Equal(t, "importer", found.jsonField("sessionList", "sessions", 0, "label"))
	})
}

func TestExpiredAndForeignSecretsAreRejected(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setUpACL(`{"principal":"b","locks":1}`)
		a, other, outsider := b.newClient("a", "n1"), b.newClient("b", "n2"), b.newClient("c", "n3")
		old := a.mustPost("200", "Lease/Acquire", `{"path":"/open/x","ttlMs":1000}`).jsonField("secret")
		clock.Sleep(time.Second)
		a.mustPost("404 lease_ended", "Lease/Extend", secretBody, old)
		dedicated := other.mustPost("200", "Lease/Acquire", `{"path":"/open/x","secret":"own:0123456789abcdef"}`).jsonField("secret")
		a.mustPost("404 lease_ended", "Lease/Release", secretBody, old)
		a.mustPost("404 lease_unknown", "Lease/Release", secretBody, dedicated)
		mine := a.mustPost("200", "Lease/Acquire", `{"path":"/open/y"}`).jsonField("secret")
		a.mustPost("404 not_holder", "Lease/Release", `{"secret":%q,"path":"/open/x"}`, mine)
		a.mustPost("400 secret_reused", "Lease/Acquire", `{"secret":%q,"path":"/open/z"}`, mine)
		require.NotContains(t, outsider.mustPost("403 forbidden", "Lease/Release", secretBody, mine).body, "/open")
		outsider.mustPost("403 forbidden", "Lease/Acquire", `{"path":"/open/x"}`)
		other.mustPost("429 quota", "Lease/Acquire", `{"path":"/open/z"}`)
		other.mustPost("200", "Lease/Extend", secretBody, dedicated)
		a.mustPost("200", "Lease/Extend", secretBody, mine)
	})
}

func TestIdempotencyKey(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		key := rand.Text()
		first := b.newClient("a", "n1").withHeader(idempotencyKeyHeader, key)
		second := b.newClient("a", "n2").withHeader(idempotencyKeyHeader, key)
		secret := first.mustPost("200", "Lease/Acquire", `{"path":"/x"}`).jsonField("secret")
		first.mustPost("200", "Lease/Extend", secretBody, secret)
		clock.Sleep(10 * time.Second)
		again := second.mustPost("200", "Lease/Acquire", `{"path":"/x"}`)
		require.Equal(t, secret, again.jsonField("secret"))
		require.InDelta(t, 19_600, atoi(again.jsonField("validForMs")), 50)
		require.InDelta(t, 19_600, atoi(second.mustPost("200", "Lease/Extend", secretBody, secret).jsonField("validForMs")), 50)
		b.newClient("b", "n1").withHeader(idempotencyKeyHeader, key).mustPost("409 held", "Lease/Acquire", `{"path":"/x"}`)
		b.newClient("b", "n1").mustPost("404 lease_unknown", "Lease/Release", secretBody, secret) // anyone can derive the secret from the key
		first.mustPost("200", "Lease/Release", secretBody, secret)
		second.mustPost("404 lease_ended", "Lease/Acquire", `{"path":"/x"}`)
	})
}

func atoi(text string) int {
	n, _ := strconv.Atoi(text)
	return n
}

func TestWaitSurvivesFailoverAndCountsTowardValidity(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		u, holder := b.newClient("a", b.Followers()[0]), rand.Text()
		u.mustPost("200", "Lease/Acquire", waitForeverBody, holder)
		u.mustPost("409 timed_out", "Lease/Acquire", `{"path":"/x","waitMs":10000}`)
		sent := clock.Now()
		waiter := u.postAsync("Lease/Acquire", `{"path":"/x","waitMs":-1,"ttlMs":5000}`)
		next := u.postAsync("Lease/Acquire", waitForeverBody, rand.Text())
		clock.Sleep(20 * time.Second)
		b.crashNode(b.AwaitLeader())
		clock.Sleep(21 * time.Second)
		u.mustPost("200", "Lease/Release", secretBody, holder)
		released, lease := clock.Now(), <-waiter
		require.Equal(t, "200", lease.outcome, lease.body)
		require.Less(t, clock.Since(released), 50*time.Millisecond)
		waited, valid := atoi(lease.jsonField("waitedMs")), atoi(lease.jsonField("validForMs"))
		require.InDelta(t, 40_000, waited, 1500)
		require.InDelta(t, (waited+5000)*99/101, valid, 20)
		require.Equal(t, "200", (<-next).outcome)
		require.Greater(t, clock.Since(sent), time.Duration(valid)*time.Millisecond)
	})
}

func TestWaitingLeaseAfterClientDisconnect(t *testing.T) {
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
				u, holder := b.newClient("a", "n1"), rand.Text()
				u.mustPost("200", "Lease/Acquire", waitForeverBody, holder)
				u.withTimeout(time.Second).mustPost("none", "Lease/Acquire", waitForeverBody, test.secret)
				next := u.postAsync("Lease/Acquire", waitForeverBody, rand.Text())
				clock.Sleep(5 * time.Second)
				u.mustPost("200", "Lease/Release", secretBody, holder)
				released := clock.Now()
				if test.returns {
					require.Equal(t, "2", b.newClient("a", "n2").mustPost("200", "Lease/Acquire", waitForeverBody, test.secret).jsonField("token"))
					u.mustPost("200", "Lease/Release", secretBody, test.secret)
				}
				require.Equal(t, "200", (<-next).outcome)
				require.InDelta(t, test.blocks, clock.Since(released), float64(200*time.Millisecond))
			})
		})
	}
}

func TestNoRequestHangsWithoutAQuorum(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		requestedAt := clock.Now()
		var responses []<-chan testResponse
		b.newClient("a", "n1").mustPost("200", "Lease/Acquire", waitForeverBody, rand.Text())
		for _, name := range b.Names() {
			responses = append(responses, b.newClient("a", name).postAsync("Lease/Acquire", waitForeverBody, rand.Text()))
		}
		clock.Sleep(3600 * time.Millisecond) // just before the first retry
		for _, name := range b.Names() {
			b.Isolate(name)
		}
		for _, response := range responses {
			require.Equal(t, "503 unknown_outcome", (<-response).outcome)
		}
		require.Less(t, clock.Since(requestedAt), engine.ClaimTimeout-500*time.Millisecond, "a caller must learn of it while it has its place")
		b.newClient("a", "n1").mustPost("503 no_leader", "Lease/Acquire", `{"path":"/y"}`)
	})
}

func TestWaiterFloodDoesNotStarveOtherPrincipals(t *testing.T) {
	if testing.Short() {
		t.Skip("not with -short: it takes ten thousand requests")
	}
	withFixture(t, func(t *testing.T, b *fixture) {
		node := b.AwaitLeader()
		greedy, other := b.newClient("a", node).withHTTP2(), b.newClient("b", node)
		greedy.Transport.(*http.Transport).HTTP2 = &http.HTTP2Config{StrictMaxConcurrentRequests: true} // as gRPC clients do
		dedicated := greedy.mustPost("200", "Lease/Acquire", `{"path":"/y"}`).jsonField("secret")
		other.mustPost("200", "Lease/Acquire", waitForeverBody, rand.Text())
		outcomes, counts := make(chan string, 10_000), map[string]int{}
		for i := range cap(outcomes) {
			withoutLength := io.MultiReader(strings.NewReader(`{"path":"/x","waitMs":2000}`))
			go func() { outcomes <- greedy.send(http.MethodPost, acquirePath, withoutLength).outcome }()
			if i%500 == 0 {
				clock.Sleep(20 * time.Millisecond)
			}
		}
		other.mustPost("409 timed_out", "Lease/Acquire", `{"path":"/x","waitMs":100}`)
		greedy.withTimeout(time.Second).mustPost("200", "Lease/Extend", secretBody, dedicated)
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
