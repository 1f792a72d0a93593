package httpapi

import (
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestPageNeedsNoCredentialsAndIsRationed(t *testing.T) {
	inBed(t, func(t *testing.T, b *bed) {
		stranger := b.user("", "n1")
		require.Contains(t, stranger.send(http.MethodGet, "/", nil).body, "<title>Lockstep</title>")
		for range pageBurst - 1 {
			require.Equal(t, "200", stranger.send(http.MethodHead, "/", nil).outcome)
		}
		require.Equal(t, "429", stranger.send(http.MethodGet, "/", nil).outcome)
		b.user("a", "n1").want("200", "Lease/Acquire", `{"path":"/x"}`)
		require.True(t, b.servers["n1"].pages.allow("192.0.2.1:1", clock.Now()), "another host")
		clock.Sleep(time.Second)
		require.Equal(t, "200", stranger.send(http.MethodGet, "/", nil).outcome)
	})
}

func TestOnlyTheOwnPageNeedsNoListedOrigin(t *testing.T) {
	inBed(t, func(t *testing.T, b *bed) {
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
