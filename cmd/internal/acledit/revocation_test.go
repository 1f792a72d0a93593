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
	testIssueTime = time.Unix(100, 0)
	annCredential = admin.Credential{Principal: "ann.example.org", Serial: "a1b2c", Issued: testIssueTime}
)

func newTestResolver(seen ...admin.Credential) RevocationResolver {
	return RevocationResolver{
		ClusterACLs: []*admin.Access{{ACL: testACL, Passwords: []admin.Password{{ID: "0123456789ab", Principal: "ci", Issued: testIssueTime}}}},
		FindCredentials: func(r admin.RevokedCertificate) []admin.Credential {
			return slices.DeleteFunc(slices.Clone(seen),
				func(c admin.Credential) bool { return !ToAuthzRevocation(r).IsNearMatch(toAuthzCredential(c)) })
		},
	}
}

func revocationByName(name string) admin.RevokedCertificate {
	return admin.RevokedCertificate{Principal: name, IssuedBefore: testIssueTime.Add(time.Second)}
}

func TestRevokeInputFormats(t *testing.T) {
	revokes := func(entered admin.RevokedCertificate, c admin.Credential) {
		all, known, err := newTestResolver(annCredential).Resolve(entered)
		require.NoError(t, err)
		assert.True(t, known && len(all) == 1 && IsRevokedBy(all[0], c), "%+v became %+v", entered, all)
	}
	for _, name := range []string{"ann.*", " Ann.Example.org\n", "dns:ann.example.org", "subject=CN = ann.example.org"} {
		revokes(revocationByName(name), annCredential)
	}
	for _, serial := range []string{"serial=0A1B2C\n", "0a:1b:2c", "0a-1b-2c", "0xA1B2C", "662316", "Serial Number: 662316 (0xa1b2c)"} {
		revokes(admin.RevokedCertificate{Principal: annCredential.Principal, Serial: serial}, annCredential)
	}
	for _, name := range []string{"ci", "0123456789ab", "lockstep_0123456789ab_0123456789abcdef0123456789abcdef"} {
		revokes(revocationByName(name), admin.Credential{Principal: "ci", Password: "0123456789ab"})
	}
	revokes(revocationByName("ops"), admin.Credential{Principal: "ops"})
}

func TestAmbiguousRevocationsFail(t *testing.T) {
	v := newTestResolver(annCredential, admin.Credential{Principal: "bob", Serial: "10"}, admin.Credential{Principal: "bob", Serial: "16"})
	for want, entered := range map[string]admin.RevokedCertificate{
		"looks like a file":      revocationByName("ann/client.pem"),
		"only at the end":        revocationByName("dns:*.example.org"),
		"belongs to":             {Principal: "Ann", Serial: annCredential.Serial},
		"hexadecimal or decimal": {Principal: "bob", Serial: "16"},
		"hexadecimal digits":     {Serial: "-5f"},
		"exactly one of":         {Principal: "bob"},
	} {
		_, _, err := v.Resolve(entered)
		assert.ErrorContains(t, err, want)
	}
	early := admin.RevokedCertificate{Principal: annCredential.Principal, IssuedBefore: testIssueTime}
	for _, entered := range []admin.RevokedCertificate{
		revocationByName("ann"), revocationByName("Bob"), {Serial: "ff"}, {Password: "ba9876543210"}, early,
	} {
		all, known, err := v.Resolve(entered)
		require.NoError(t, err)
		assert.False(t, known, "%+v", entered)
		assert.Equal(t, []admin.RevokedCertificate{entered}, all)
	}
	assert.Equal(t, []admin.RevokedCertificate{{Principal: annCredential.Principal, Serial: annCredential.Serial}},
		v.FindPostdatedCredentials(early))
}

func TestUnseenSerialIsNotMistakenForADecimalOne(t *testing.T) {
	for _, owner := range []string{"bob", "ann"} {
		_, _, err := newTestResolver(admin.Credential{
			Principal: owner, Serial: "10",
		}).Resolve(admin.RevokedCertificate{Principal: "bob", Serial: "16"})
		assert.ErrorContains(t, err, "use 0x16 or 0x10")
	}
}
