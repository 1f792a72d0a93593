package httpapi

import (
	"context"
	"net"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/transport/authn"
)

type overBudgetConn struct{ pipeConn }

func (overBudgetConn) Throttle(context.Context, authn.ResponseCost) bool { return false }

func TestWebUIIsPublicAndRateLimited(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		anonymous := b.newClient("", "n1")
		require.Contains(t, anonymous.send(http.MethodGet, "/", nil).body, "<title>Lockstep</title>")
		anonymous = b.newClient("", "n1")
		anonymous.Transport.(*http.Transport).DialContext = func(context.Context, string, string) (net.Conn, error) {
			clientSide, serverSide := net.Pipe()
			b.servers["n1"].Serve(overBudgetConn{pipeConn{serverSide, ""}})
			return clientSide, nil
		}
		require.Equal(t, "429", anonymous.send(http.MethodGet, "/", nil).outcome)
	})
}

func TestOnlySameOriginSkipsAllowlist(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		from := func(principal, site string) testResponse {
			browser := b.newClient(principal, "n1").withHeader("Origin", "https://proxy.example").withHeader("Sec-Fetch-Site", site)
			return browser.post("Lock/ListLocks", `{"prefix":"/"}`)
		}
		require.Equal(t, "200", from("a", "same-origin").outcome)
		for _, site := range []string{"same-site", "cross-site", "none", ""} {
			require.Equal(t, "403 not_permitted", from("a", site).outcome, site)
		}
		require.Equal(t, `Bearer realm="Lockstep"`, from("", "same-origin").header.Get("WWW-Authenticate"))
	})
}
