package acledit

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client/admin"
)

var (
	issued = time.Unix(100, 0)
	ann    = admin.Credential{Principal: "ann.example.org", Serial: "a1b2c", Issued: issued}
)

func resolver(seen ...admin.Credential) Resolver {
	return Resolver{
		Lists: []*admin.Access{{ACL: list, Passwords: []admin.Password{{ID: "0123456789ab", Principal: "ci", Issued: issued}}}},
		Find: func(r admin.RevokedCertificate) []admin.Credential {
			return slices.DeleteFunc(slices.Clone(seen), func(c admin.Credential) bool { return !Revocation(r).LooselyCovers(credential(c)) })
		},
	}
}

func byName(name string) admin.RevokedCertificate {
	return admin.RevokedCertificate{Principal: name, IssuedBefore: issued.Add(time.Second)}
}

func TestRevokeInputFormats(t *testing.T) {
	revokes := func(typed admin.RevokedCertificate, c admin.Credential) {
		all, known, err := resolver(ann).Resolve(typed)
		require.NoError(t, err)
		assert.True(t, known && len(all) == 1 && Covers(all[0], c), "%+v became %+v", typed, all)
	}
	for _, name := range []string{"ann.*", " Ann.Example.org\n", "dns:ann.example.org", "subject=CN = ann.example.org"} {
		revokes(byName(name), ann)
	}
	for _, serial := range []string{"serial=0A1B2C\n", "0a:1b:2c", "0a-1b-2c", "0xA1B2C", "662316", "Serial Number: 662316 (0xa1b2c)"} {
		revokes(admin.RevokedCertificate{Principal: ann.Principal, Serial: serial}, ann)
	}
	for _, name := range []string{"ci", "0123456789ab", "lockstep_0123456789ab_0123456789abcdef0123456789abcdef"} {
		revokes(byName(name), admin.Credential{Principal: "ci", Password: "0123456789ab"})
	}
	revokes(byName("ops"), admin.Credential{Principal: "ops"})
}

func TestAmbiguousRevocationsFail(t *testing.T) {
	v := resolver(ann, admin.Credential{Principal: "bob", Serial: "10"}, admin.Credential{Principal: "bob", Serial: "16"})
	for want, typed := range map[string]admin.RevokedCertificate{
		"looks like a file":      byName("ann/client.pem"),
		"only at the end":        byName("dns:*.example.org"),
		"belongs to":             {Principal: "Ann", Serial: ann.Serial},
		"hexadecimal or decimal": {Principal: "bob", Serial: "16"},
		"hexadecimal digits":     {Serial: "-5f"},
		"exactly one of":         {Principal: "bob"},
	} {
		_, _, err := v.Resolve(typed)
		assert.ErrorContains(t, err, want)
	}
	early := admin.RevokedCertificate{Principal: ann.Principal, IssuedBefore: issued}
	for _, typed := range []admin.RevokedCertificate{byName("ann"), byName("Bob"), {Serial: "ff"}, {Password: "ba9876543210"}, early} {
		all, known, err := v.Resolve(typed)
		require.NoError(t, err)
		assert.False(t, known, "%+v", typed)
		assert.Equal(t, []admin.RevokedCertificate{typed}, all)
	}
	assert.Equal(t, []admin.RevokedCertificate{{Principal: ann.Principal, Serial: ann.Serial}}, v.Postdated(early))
}

func TestUnseenSerialIsNotMistakenForADecimalOne(t *testing.T) {
	for _, owner := range []string{"bob", "ann"} {
		_, _, err := resolver(admin.Credential{Principal: owner, Serial: "10"}).Resolve(admin.RevokedCertificate{Principal: "bob", Serial: "16"})
		assert.ErrorContains(t, err, "use 0x16 or 0x10")
	}
}
