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

// CA issues certificates that are valid for an hour.
type CA struct {
	*certs.CA
	// Bundle holds the CA certificates that issued credentials will trust.
	Bundle []byte
}

// New returns a new, self-signed CA.
func New(tb testing.TB) CA {
	tb.Helper()
	a, err := certs.NewCA("test", ValidFor(time.Hour))
	require.NoError(tb, err)
	pair, err := a.KeyPair()
	require.NoError(tb, err)
	return CA{a, pair.Cert}
}

// ValidFor returns a validity period of length d, starting now.
func ValidFor(d time.Duration) certs.Validity {
	return certs.Validity{IssuedAt: clockwork.NewRealClock().Now(), Lifetime: d}
}

// WithTrustedCA returns a copy of a whose credentials also trust other.
func (c CA) WithTrustedCA(other CA) CA {
	return CA{c.CA, slices.Concat(c.Bundle, other.Bundle)}
}

// NodeCredentials issues node credentials.
func (c CA) NodeCredentials(tb testing.TB, id string) *certs.Credentials {
	tb.Helper()
	pair, err := c.IssueNode(id, nil, ValidFor(time.Hour))
	require.NoError(tb, err)
	return c.LoadCredentials(tb, pair)
}

// ClientCredentials issues client credentials.
func (c CA) ClientCredentials(tb testing.TB, principal string) *certs.Credentials {
	tb.Helper()
	pair, err := c.IssueClient(principal, ValidFor(time.Hour))
	require.NoError(tb, err)
	return c.LoadCredentials(tb, pair)
}

// LoadCredentials loads pair with the CA's trust bundle.
func (c CA) LoadCredentials(tb testing.TB, pair certs.KeyPair) *certs.Credentials {
	tb.Helper()
	credentials, err := certs.Load(c.Bundle, pair, clockwork.NewRealClock().Now)
	require.NoError(tb, err)
	return credentials
}
