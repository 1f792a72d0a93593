package httpapi

import (
	"context"
	"net"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/transport/authn"
)

type overBudget struct{ pipe }

func (overBudget) Throttle(context.Context, authn.ResponseCost) bool { return false }

func TestPageIsPublicAndRateLimited(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		stranger := b.user("", "n1")
		require.Contains(t, stranger.send(http.MethodGet, "/", nil).body, "<title>Lockstep</title>")
		stranger = b.user("", "n1")
		stranger.Transport.(*http.Transport).DialContext = func(context.Context, string, string) (net.Conn, error) {
			near, far := net.Pipe()
			b.servers["n1"].Serve(overBudget{pipe{far, ""}})
			return near, nil
		}
		require.Equal(t, "429", stranger.send(http.MethodGet, "/", nil).outcome)
	})
}

func TestOnlySameOriginSkipsAllowlist(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		from := func(principal, site string) reply {
			browser := b.user(principal, "n1").with("Origin", "https://proxy.example").with("Sec-Fetch-Site", site)
			return browser.post("Lock/ListLocks", `{"prefix":"/"}`)
		}
		require.Equal(t, "200", from("a", "same-origin").outcome)
		for _, site := range []string{"same-site", "cross-site", "none", ""} {
			require.Equal(t, "403 not_permitted", from("a", site).outcome, site)
		}
		require.Equal(t, `Bearer realm="Lockstep"`, from("", "same-origin").header.Get("WWW-Authenticate"))
	})
}
