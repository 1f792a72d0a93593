package httpapi

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// state sends a Terraform request with the given lock ID. If id is empty, it omits the body.
func (u user) state(outcome, verb, id string) reply {
	u.t.Helper()
	body := ""
	if id != "" {
		body = fmt.Sprintf(`{"ID":%q,"Operation":"OperationTypeApply","Info":"","Who":"ci@runner","Version":"1.11.5",`+
			`"Created":"2026-12-28T01:02:03.456789Z","Path":""}`, id)
	}
	r := u.with("Content-Type", "application/json").send(verb, "/open/prod", strings.NewReader(body))
	require.Equal(u.t, outcome, r.outcome, r.body)
	return r
}

func TestTerraformLocksAState(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.allow("")
		a, other, root := b.user("a", "n1"), b.user("b", "n2"), b.user("root", "n3")
		a.state("200", "LOCK", "one")
		a.state("200", "LOCK", "one")
		clock.Sleep(time.Minute)
		found := root.want("200", "Session/ListSessions", `{"search":{"host":"runner"}}`)
		require.Equal(t, "terraform", found.field("sessionList", "sessions", 0, "clientKind"))
		holder := a.state("423 held", "LOCK", "two")
		require.JSONEq(t, `{"ID":"one","Operation":"OperationTypeApply","Info":"","Who":"ci@runner","Version":"1.11.5",`+
			`"Created":"2026-12-28T01:02:03.456789Z","Path":"/open/prod/#state"}`, holder.body)
		a.state("423 held", "UNLOCK", "two")
		root.state("400 invalid", "UNLOCK", "")
		other.state("423 held", "LOCK", "one")
		other.state("403 forbidden", "UNLOCK", "one")
		b.user("c", "n1").state("403 forbidden", "UNLOCK", "two")
		a.state("200", "UNLOCK", "one")
		a.state("200", "UNLOCK", "one")

		a.state("200", "LOCK", "two")
		root.state("200", "UNLOCK", "two")

		for _, path := range []string{"/open/prod", "/open/prod/#state"} {
			secret := rand.Text()
			other.want("200", "Lease/Acquire", `{"path":%q,"label":"a script","secret":%q,"value":%q}`,
				path, secret, `{"ID":"four","Secret":"`+secret+`"}`)
			require.Equal(t, "b (a script)", a.state("423 held", "LOCK", "four").field("Who"))
			root.state("423 held", "UNLOCK", "four")
			other.want("200", "Lease/Release", bySecret, secret)
		}
		a.state("400 invalid", "LOCK", "")
	})
}

func TestOthersCannotRewriteTerraformsLock(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.allow("")
		a := b.user("a", "n1")
		a.state("200", "LOCK", "one")
		other, _, header := b.user("b", "n2").open()
		token := other.want("200", "Lock/Explain", `{"path":"/open/prod/#state"}`).field("explanation", "lock", "value", "grantToken")
		other.want("403 forbidden", "Lock/SetValue", `{%s,"path":"/open/prod/#state","token":%s,"data":"e30="}`, header(1), token)
		a.state("200", "UNLOCK", "one")
	})
}

func TestDifferentStatesAreDifferentLocks(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.allow("")
		a := b.user("a", "n1")
		names := []string{"", "/p", "/p/net", "/p%2Fnet", "/p%252Fnet", "/p?env=a", "/p?env=a/b", "/p/%23state", "/p/%23state/x", "/p%20q"}
		for _, outcome := range []string{"200", "423 held"} {
			for _, name := range names {
				r := a.send("LOCK", "/open"+name, strings.NewReader(`{"ID":"`+rand.Text()+`"}`))
				require.Equal(t, outcome, r.outcome, "%s: %s", name, r.body)
			}
		}
	})
}
