package authz

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func acceptAnyName(string) error { return nil }

func TestRevocationMatching(t *testing.T) {
	for _, c := range []struct {
		entry     Revocation
		principal string
		want      bool
	}{
		{Revocation{Principal: "ann", IssuedBefore: 101}, "ann", true},
		{Revocation{Principal: "ann", IssuedBefore: 100}, "ann", false},
		{Revocation{Principal: "ann", IssuedBefore: 101}, "anna", false},
		{Revocation{Principal: "Ann", IssuedBefore: 101}, "ann", false},
		{Revocation{Principal: "Bob.example.org", IssuedBefore: 101}, "bob.example.org", true},
		{Revocation{Principal: "spiffe://example.org/*", IssuedBefore: 101}, "spiffe://example.org/shop", true},
		{Revocation{Principal: "*", IssuedBefore: 101}, "ann", true},
		{Revocation{Principal: "*", IssuedBefore: 101}, "node/n1", false},
		{Revocation{Principal: "node/*", IssuedBefore: 101}, "node/n1", true},
		{Revocation{Principal: "bob", Serial: "a1"}, "ann", true},
		{Revocation{Principal: "ann", Serial: "a2"}, "ann", false},
		{Revocation{Principal: "ann", Password: "0123456789ab"}, "ann", false},
	} {
		_, revoked := NewRevocationIndex([]Revocation{c.entry}).FindRevocation(Credential{Principal: c.principal, Serial: "a1", IssuedAt: 100})
		assert.Equal(t, c.want, revoked, "%+v", c)
	}
}

func TestRevocationsThatCannotMatchAreRejected(t *testing.T) {
	invalid := []Revocation{
		{Serial: "0a"}, {Serial: "A1"}, {Serial: "a1:b2"}, {Principal: "ann", Serial: "a1", IssuedBefore: 1}, {Password: "ann"},
	}
	for _, name := range []string{"", "*.example.org", "cn:ann", "DNS:ann", "/CN=ann", "ann\n", " ann"} {
		invalid = append(invalid, Revocation{Principal: name, IssuedBefore: 1})
	}
	for _, r := range invalid {
		assert.Error(t, (&ACL{Revoked: []Revocation{r}}).Validate(acceptAnyName), "%+v", r)
	}
}

func TestRevocationsOnlyGrow(t *testing.T) {
	p := Password{ID: "0123456789ab", Hash: [32]byte{1}, Principal: "ci", Issued: 5}
	list := ACL{Passwords: []Password{p}}
	for i := range MaxEntries {
		list.AddRevocations(Revocation{Serial: fmt.Sprintf("%x", i)})
	}
	for _, before := range []int64{7, 9, 8} {
		list, _ = list.WithChange(&ACL{Revoked: []Revocation{{Principal: "c*", IssuedBefore: before}}})
	}
	require.NoError(t, list.Validate(acceptAnyName))
	require.Equal(t, []Revocation{{Principal: "c*", IssuedBefore: 9}, {Principal: "ci", Password: p.ID}}, list.Revoked[MaxEntries:])
	require.Empty(t, list.Passwords)

	p.Principal, p.Issued = "other", 10
	_, err := list.WithChange(&ACL{Passwords: []Password{p}})
	require.ErrorContains(t, err, "permanently revoked")
}

func TestReissuingOnlyTightensLimits(t *testing.T) {
	limited := func(expires int64, networks ...string) *ACL {
		return &ACL{Passwords: []Password{{ID: "0123456789ab", Hash: [32]byte{1}, Principal: "ci", Expires: expires, Networks: networks}}}
	}
	for name, c := range map[string]struct{ a, b, want *ACL }{
		"no limits": {limited(5, "10.0.0.0/8"), limited(0), limited(5, "10.0.0.0/8")},
		"nested":    {limited(5, "10.0.0.0/8", "::/0"), limited(9, "10.1.0.0/16"), limited(5, "10.1.0.0/16")},
		"disjoint":  {limited(0, "10.0.0.0/8"), limited(0, "::/0"), limited(0, unmatchableNetwork)},
	} {
		forward, _ := c.a.WithChange(c.b)
		backward, _ := c.b.WithChange(c.a)
		assert.Equal(t, *c.want, forward, name)
		assert.Equal(t, *c.want, backward, name)
	}
}
