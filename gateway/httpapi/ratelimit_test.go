package httpapi

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRateLimitRequestIsChargedOnce(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		const daily = `{"path":"/x","key":%q,"rate":3,"periodMs":86400000,"cost":%d}`
		key := "../" + strings.Repeat("k", 10_000)
		as := func(principal, node string) testClient {
			return b.newClient(principal, node).withHeader(idempotencyKeyHeader, "0123456789abcdef")
		}
		for _, node := range b.Names() {
			require.JSONEq(t, `{"allowed":true,"remaining":2,"retryAfterMs":0}`, as("a", node).mustPost("200", "RateLimit/Take", daily, key, 1).body)
		}
		// Reusing the ID for a different principal or request is not treated as a retry.
		require.Equal(t, "1", as("b", "n1").mustPost("200", "RateLimit/Take", daily, key, 1).jsonField("remaining"))
		require.Equal(t, "false", as("a", "n1").mustPost("200", "RateLimit/Take", daily, key, 2).jsonField("allowed"))

		u := b.newClient("a", "n2")
		require.Equal(t, "true", u.mustPost("200", "RateLimit/Take", daily, "other", 3).jsonField("allowed"))
		u.mustPost("400 invalid", "RateLimit/Reset", `{"path":"/x","key":%q}`, key)
		u.mustPost("200", "RateLimit/Reset", `{"path":"/x","key":%q,"periodMs":86400000}`, key)
		require.Equal(t, "true", u.mustPost("200", "RateLimit/Take", daily, key, 3).jsonField("allowed"))
	})
}

func TestGatewayWaitsForPermits(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		const take = `{"path":"/x","rate":1,"periodMs":12000,"waitMs":%d}`
		u, began := b.newClient("a", b.Followers()[0]), clock.Now()
		u.mustPost("200", "RateLimit/Take", take, 0)
		u.withTimeout(time.Second).mustPost("none", "RateLimit/Take", take, -1)
		clock.Sleep(100 * time.Millisecond)
		first := u.postAsync("RateLimit/Take", take, 12_000) // succeeds only if the last request was withdrawn
		second := u.postAsync("RateLimit/Take", take, -1)
		require.Equal(t, "false", u.mustPost("200", "RateLimit/Take", take, 30_000).jsonField("allowed"))
		require.JSONEq(t, `{"allowed":false,"remaining":0,"retryAfterMs":5000,"queued":true}`,
			u.mustPost("200", "RateLimit/Take",
				`{"path":"/x","rate":1,"periodMs":12000,"waitMs":-1,"poll":true,"requestId":"0123456789abcdef"}`).body)
		for i, waiter := range []<-chan testResponse{first, second} {
			require.Equal(t, "true", (<-waiter).jsonField("allowed"))
			require.InDelta(t, 12*(i+1), clock.Since(began).Seconds(), 0.1)
		}
	})
}

func TestInvalidRateLimits(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		for fields, message := range map[string]string{
			`"periodMs":1`:                              "invalid rate 0",
			`"rate":1`:                                  "invalid periodMs 0",
			`"rate":1e16,"periodMs":1`:                  "invalid rate",
			`"rate":1,"periodMs":18446744073711`:        "invalid periodMs",
			`"rate":1,"periodMs":1,"cost":0`:            "invalid cost 0",
			`"rate":1,"periodMs":1,"cost":-1`:           "invalid cost -1: must be an integer between 0 and",
			`"rate":1,"periodMs":1,"waitMs":2592000000`: "between 0 and 2147483647",
			`"rate":1,"periodMs":1,"cost":2`:            "invalid cost 2",
			`"rate":1,"periodMs":1,"burst":0`:           "invalid burst 0",
			`"rate":1,"periodMs":1,"burst":1e15`:        "to refill",
			`"rate":1,"periodMs":1,"poll":true`:         "requestId",
			`"rate":1,"periodMs":1,"requestId":"1"`:     "random bytes",
		} {
			require.Contains(t, b.newClient("a", "n1").mustPost("400 invalid", "RateLimit/Take", `{"path":"/x",%s}`, fields).body, message)
		}
	})
}
