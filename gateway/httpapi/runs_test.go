package httpapi

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Simulated time starts on January 1, 2000.
func TestEquivalentScheduledTimesShareRunID(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		const (
			daily = `"path":"/open/job","schedule":"@daily","timeZone":"Europe/Berlin","startTime":"2000-01-01T00:00:00Z"`
			byID  = `"path":"/open/job","id":"2000-01-01 00:00:00.000+01:00"`
		)
		b.setUpACL("")
		u, root := b.newClient("a", b.Followers()[0]), b.newClient("root", "n1")
		token := u.mustPost("200", "Lease/Acquire", `{"path":"/open/job"}`).jsonField("token")
		require.Equal(t, "2000-01-01T23:00:00Z", u.mustPost("200", "Run/GetRun", `{%s}`, daily).jsonField("nextTime"))
		b.newClient("b", "n1").mustPost("404 not_holder", "Run/StartRun", `{%s,"token":%s}`, daily, token)
		started := u.mustPost("200", "Run/StartRun", `{%s,"token":%s}`, daily, token)
		require.Equal(t, "1999-12-31T23:00:00Z", started.jsonField("run", "id"))

		skipped := u.mustPost("409 already_run", "Run/StartRun", `{%s,"token":%s}`, byID, token)
		require.Equal(t, "RUN_STATE_RUNNING", skipped.jsonField("details", 0, "debug", "run", "state"))
		root.mustPost("409 run_active", "Run/DeleteRun", `{%s}`, byID)
		u.mustPost("400 invalid", "Run/FinishRun", `{%s,"nonce":%q}`, byID, started.jsonField("nonce"))
		u.mustPost("200", "Run/FinishRun", `{%s,"nonce":%q,"outcome":"RUN_STATE_FAILED"}`, byID, started.jsonField("nonce"))

		u.mustPost("200", "Run/StartRun", `{"path":"/open/job","id":"v1","token":%s}`, token)
		page := u.mustPost("200", "Run/ListRuns", `{"limit":1}`)
		require.Equal(t, []string{"v1", "true"}, []string{page.jsonField("runs", 0, "id"), page.jsonField("more")})
		page = u.mustPost("200", "Run/ListRuns", `{"prefix":"/open/","afterPath":"/open/job","afterId":"v1"}`)
		require.Equal(t, "RUN_STATE_FAILED", page.jsonField("runs", 0, "state"))
		require.NotContains(t, u.mustPost("200", "Run/ListRuns", `{"prefix":"/open","exact":true}`).body, "v1")

		u.mustPost("403 forbidden", "Run/DeleteRun", `{%s}`, byID)
		for range 2 {
			root.mustPost("200", "Run/DeleteRun", `{%s}`, byID)
		}
		require.NotContains(t, u.mustPost("200", "Run/GetRun", `{%s}`, daily).body, "RUN_STATE")
	})
}

func TestInvalidRunSelectors(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		for _, fields := range []string{
			`"id":""`,
			`"id":"v1","schedule":"@daily"`,
			`"id":"2000-01-01T00:00:00"`,
			`"schedule":"@daily","timeZone":"UTC"`,
			`"schedule":"@daily","startTime":"2000-01-01T00:00:00Z"`,
			`"schedule":"@daily","startTime":"2000-01-04T00:00:00Z","timeZone":"UTC"`,
			`"schedule":"@daily","startTime":"2000-01-01T00:00:00Z","timeZone":"Mars/Olympus"`,
			`"schedule":"0 0 30 2 *","timeZone":"UTC","startTime":"2000-01-01T00:00:00Z"`,
		} {
			b.newClient("a", "n1").mustPost("400 invalid", "Run/GetRun", `{"path":"/job",%s}`, fields)
			b.newClient("a", "n1").mustPost("400 invalid", "Run/StartRun", `{"path":"/job","token":1,%s}`, fields)
		}
	})
}
