package httpapi

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// mustSendTerraform sends a Terraform request with the given lock ID. If id is empty, it omits the body.
func (c testClient) mustSendTerraform(outcome, verb, id string) testResponse {
	c.t.Helper()
	body := ""
	if id != "" {
		body = fmt.Sprintf(`{"ID":%q,"Operation":"OperationTypeApply","Info":"","Who":"ci@runner","Version":"1.11.5",`+
			`"Created":"2026-12-28T01:02:03.456789Z","Path":""}`, id)
	}
	r := c.withHeader("Content-Type", "application/json").send(verb, "/open/prod", strings.NewReader(body))
	require.Equal(c.t, outcome, r.outcome, r.body)
	return r
}

// mustForceUnlock sends the request of `tofu force-unlock`.
func (c testClient) mustForceUnlock(outcome, id string) {
	c.t.Helper()
	body := fmt.Sprintf(`{"ID":%q,"Operation":"","Info":"","Who":"","Version":"","Created":"0001-01-01T00:00:00Z","Path":""}`, id)
	r := c.send("UNLOCK", "/open/prod", strings.NewReader(body))
	require.Equal(c.t, outcome, r.outcome, r.body)
}

// Terraform resends a request whose response was lost, possibly to another node.
func TestRetriedTerraformRequestsHaveOneEffect(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setUpACL("")
		first, retry, next := b.newClient("a", "n1"), b.newClient("a", "n2"), b.newClient("a", "n3")
		first.mustSendTerraform("200", "LOCK", "one")
		retry.mustSendTerraform("200", "LOCK", "one")
		first.mustSendTerraform("200", "UNLOCK", "one")
		next.mustSendTerraform("200", "LOCK", "two")
		retry.mustSendTerraform("200", "UNLOCK", "one")
		require.Equal(t, "two", first.mustSendTerraform("423 held", "LOCK", "three").jsonField("ID"))
	})
}

func TestTerraformLockAndUnlock(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setUpACL("")
		a, other, root := b.newClient("a", "n1"), b.newClient("b", "n2"), b.newClient("root", "n3")
		a.mustSendTerraform("200", "LOCK", "one")
		a.mustSendTerraform("200", "LOCK", "one")
		clock.Sleep(time.Minute)
		found := root.mustPost("200", "Session/ListSessions", `{"search":{"host":"runner"}}`)
		require.Equal(t, "terraform", found.jsonField("sessionList", "sessions", 0, "clientKind"))
		holder := a.mustSendTerraform("423 held", "LOCK", "two")
		require.JSONEq(t, `{"ID":"one","Operation":"OperationTypeApply","Info":"","Who":"ci@runner","Version":"1.11.5",`+
			`"Created":"2026-12-28T01:02:03.456789Z","Path":"/open/prod/#state"}`, holder.body)
		a.mustForceUnlock("423 held", "two")
		root.mustSendTerraform("400 invalid", "UNLOCK", "")
		other.mustSendTerraform("423 held", "LOCK", "one")
		other.mustSendTerraform("403 forbidden", "UNLOCK", "one")
		b.newClient("c", "n1").mustSendTerraform("403 forbidden", "UNLOCK", "two")
		a.mustSendTerraform("200", "UNLOCK", "one")
		a.mustSendTerraform("200", "UNLOCK", "one")

		a.mustSendTerraform("200", "LOCK", "two")
		root.mustSendTerraform("200", "UNLOCK", "two")

		for _, path := range []string{"/open/prod", "/open/prod/#state"} {
			secret := rand.Text()
			other.mustPost("200", "Lease/Acquire", `{"path":%q,"label":"a script","secret":%q,"value":%q}`,
				path, secret, `{"ID":"four","Secret":"`+secret+`"}`)
			require.Equal(t, "b (a script)", a.mustSendTerraform("423 held", "LOCK", "four").jsonField("Who"))
			root.mustForceUnlock("423 held", "four")
			other.mustPost("200", "Lease/Release", secretBody, secret)
		}
		a.mustSendTerraform("400 invalid", "LOCK", "")
	})
}

func TestOtherPrincipalsCannotOverwriteTerraformLock(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setUpACL("")
		a := b.newClient("a", "n1")
		a.mustSendTerraform("200", "LOCK", "one")
		other, _, header := b.newClient("b", "n2").openSession()
		token := other.mustPost("200", "Lock/Explain", `{"path":"/open/prod/#state"}`).jsonField("explanation", "lock", "value", "grantToken")
		other.mustPost("403 forbidden", "Lock/SetValue", `{%s,"path":"/open/prod/#state","token":%s,"data":"e30="}`, header(1), token)
		a.mustSendTerraform("200", "UNLOCK", "one")
	})
}

func TestDistinctTerraformURLsMapToDistinctLocks(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setUpACL("")
		a := b.newClient("a", "n1")
		names := []string{"", "/p", "/p/net", "/p%2Fnet", "/p%252Fnet", "/p?env=a", "/p?env=a/b", "/p/%23state", "/p/%23state/x", "/p%20q"}
		for _, outcome := range []string{"200", "423 held"} {
			for _, name := range names {
				r := a.send("LOCK", "/open"+name, strings.NewReader(`{"ID":"`+rand.Text()+`"}`))
				require.Equal(t, outcome, r.outcome, "%s: %s", name, r.body)
			}
		}
	})
}
