package redis

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/transport/password"
)

func (fix *fixture) issuePassword(principal string) (text, id string) {
	text, id = password.New()
	fix.setUpACL("", fmt.Sprintf("password {id: %q principal: %q issued: 1 hash: %+q}", id, principal, password.Hash(text)))
	return text, id
}

func TestPasswordWorksUntilItIsRevoked(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		text, id := b.issuePassword("a")
		for _, login := range []string{"AUTH ", "AUTH a ", "AUTH default ", "HELLO 3 AUTH a "} {
			c := b.dial("", b.Followers()[0])
			c.errorCodesOnly = true
			require.Equal(t, []string{"-NOAUTH", "-NOAUTH", "-WRONGPASS", "-WRONGPASS", "-NOAUTH"},
				c.pipeline("GET k", "HELLO 3", login+"wrong", "AUTH root "+text, "MULTI"))
			require.Equal(t, []string{"+OK", "+OK", "-NOPERM"}, c.pipeline(login+text, "SET k v", "SELECT 1", "GET k")[1:])
		}
		idle := b.dial("b", "n1")
		require.Equal(t, []string{"+OK", "+OK", ":1"}, idle.doEach("WATCH k", "AUTH "+text, "DEL k"))
		b.setUpACL("", fmt.Sprintf("password {id: %q revoke: true}", id))
		require.Equal(t, closedReply, idle.receive())
		require.Regexp(t, "^-WRONGPASS", b.dial("", "n1").do("AUTH "+text))
	})
}

func TestAnonymousClientsHaveThePermissionsOfTheirPrincipal(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.startServer("n1", Config{AnonymousPrincipal: "reader"})
		b.setUpACL("", "")
		c := b.dial("", "n1")
		c.errorCodesOnly = true
		require.Equal(t, []string{"$-1", "-NOPERM"}, c.doEach("GET k", "SET k v"))
		b.setUpACL(fmt.Sprintf(`revoked {principal: "reader" issued_before: %d}`, clock.Now().Unix()), "")
		require.Equal(t, closedReply, c.receive())
		require.Regexp(t, "^-NOAUTH", b.dial("", "n1").do("GET k"))
	})
}

func TestClientsThatFailToAuthenticateAreDisconnected(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		require.Equal(t, maxUnauthCommands+1, slices.Index(b.dial("", "n1").doEach(numberedCopies(100, "PING")...), closedReply))
		for _, principal := range []string{"", "a"} {
			require.Equal(t, maxAuthFailures, slices.Index(b.dial(principal, "n1").doEach(numberedCopies(100, "AUTH #")...), closedReply))
		}
	})
}
