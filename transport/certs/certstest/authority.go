// Package certstest issues credentials for tests.
package certstest

import (
	"slices"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"lockstep/transport/certs"
)

// Authority issues certificates that are valid for an hour.
type Authority struct {
	*certs.Authority
	// Bundle has the authorities that its credentials trust.
	Bundle []byte
}

// New returns an Authority whose credentials trust only itself.
func New(tb testing.TB) Authority {
	tb.Helper()
	a, err := certs.NewAuthority("test", For(time.Hour))
	require.NoError(tb, err)
	pair, err := a.Pair()
	require.NoError(tb, err)
	return Authority{a, pair.Cert}
}

// For returns a validity that begins now.
func For(d time.Duration) certs.Validity {
	return certs.Validity{Now: clockwork.NewRealClock().Now(), For: d}
}

// Trusting returns the same authority, whose credentials also trust another one.
func (a Authority) Trusting(other Authority) Authority {
	return Authority{a.Authority, slices.Concat(a.Bundle, other.Bundle)}
}

// Node returns new credentials of a node.
func (a Authority) Node(tb testing.TB, id string) *certs.Credentials {
	tb.Helper()
	pair, err := a.IssueNode(id, nil, For(time.Hour))
	require.NoError(tb, err)
	return a.Load(tb, pair)
}

// Client returns new credentials of a client.
func (a Authority) Client(tb testing.TB, principal string) *certs.Credentials {
	tb.Helper()
	pair, err := a.IssueClient(principal, For(time.Hour))
	require.NoError(tb, err)
	return a.Load(tb, pair)
}

// Load returns the credentials of a pair.
func (a Authority) Load(tb testing.TB, pair certs.Pair) *certs.Credentials {
	tb.Helper()
	credentials, err := certs.Load(a.Bundle, pair, clockwork.NewRealClock().Now)
	require.NoError(tb, err)
	return credentials
}
