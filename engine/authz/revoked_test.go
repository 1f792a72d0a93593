package authz

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func anyName(string) error { return nil }

func TestRevocationMatching(t *testing.T) {
	for _, c := range []struct {
		entry     Revoked
		principal string
		want      bool
	}{
		{Revoked{Principal: "ann", IssuedBefore: 101}, "ann", true},
		{Revoked{Principal: "ann", IssuedBefore: 100}, "ann", false},
		{Revoked{Principal: "ann", IssuedBefore: 101}, "anna", false},
		{Revoked{Principal: "Ann", IssuedBefore: 101}, "ann", false},
		{Revoked{Principal: "Bob.example.org", IssuedBefore: 101}, "bob.example.org", true},
		{Revoked{Principal: "spiffe://example.org/*", IssuedBefore: 101}, "spiffe://example.org/shop", true},
		{Revoked{Principal: "*", IssuedBefore: 101}, "ann", true},
		{Revoked{Principal: "*", IssuedBefore: 101}, "node/n1", false},
		{Revoked{Principal: "node/*", IssuedBefore: 101}, "node/n1", true},
		{Revoked{Principal: "bob", Serial: "a1"}, "ann", true},
		{Revoked{Principal: "ann", Serial: "a2"}, "ann", false},
		{Revoked{Principal: "ann", Password: "0123456789ab"}, "ann", false},
	} {
		_, revoked := NewIndex([]Revoked{c.entry}).Revokes(Credential{Principal: c.principal, Serial: "a1", Issued: 100})
		assert.Equal(t, c.want, revoked, "%+v", c)
	}
}

func TestRevocationsThatCannotMatchAreRejected(t *testing.T) {
	wrong := []Revoked{{Serial: "0a"}, {Serial: "A1"}, {Serial: "a1:b2"}, {Principal: "ann", Serial: "a1", IssuedBefore: 1}, {Password: "ann"}}
	for _, name := range []string{"", "*.example.org", "cn:ann", "DNS:ann", "/CN=ann", "ann\n", " ann"} {
		wrong = append(wrong, Revoked{Principal: name, IssuedBefore: 1})
	}
	for _, r := range wrong {
		assert.Error(t, (&List{Revoked: []Revoked{r}}).Check(anyName), "%+v", r)
	}
}

func TestRevocationsOnlyGrow(t *testing.T) {
	p := Password{ID: "0123456789ab", Hash: [32]byte{1}, Principal: "ci", Issued: 5}
	list := List{Passwords: []Password{p}}
	for i := range MaxEntries {
		list.Revoke(Revoked{Serial: fmt.Sprintf("%x", i)})
	}
	for _, before := range []int64{7, 9, 8} {
		list, _ = list.After(&List{Revoked: []Revoked{{Principal: "c*", IssuedBefore: before}}})
	}
	require.NoError(t, list.Check(anyName))
	require.Equal(t, []Revoked{{Principal: "c*", IssuedBefore: 9}, {Principal: "ci", Password: p.ID}}, list.Revoked[MaxEntries:])
	require.Empty(t, list.Passwords)

	p.Principal, p.Issued = "other", 10
	_, err := list.After(&List{Passwords: []Password{p}})
	require.ErrorContains(t, err, "permanently revoked")
}

func TestReissuingOnlyTightensLimits(t *testing.T) {
	limited := func(expires int64, networks ...string) *List {
		return &List{Passwords: []Password{{ID: "0123456789ab", Hash: [32]byte{1}, Principal: "ci", Expires: expires, Networks: networks}}}
	}
	for name, c := range map[string]struct{ a, b, want *List }{
		"no limits": {limited(5, "10.0.0.0/8"), limited(0), limited(5, "10.0.0.0/8")},
		"nested":    {limited(5, "10.0.0.0/8", "::/0"), limited(9, "10.1.0.0/16"), limited(5, "10.1.0.0/16")},
		"disjoint":  {limited(0, "10.0.0.0/8"), limited(0, "::/0"), limited(0, nowhere)},
	} {
		forward, _ := c.a.After(c.b)
		backward, _ := c.b.After(c.a)
		assert.Equal(t, *c.want, forward, name)
		assert.Equal(t, *c.want, backward, name)
	}
}
