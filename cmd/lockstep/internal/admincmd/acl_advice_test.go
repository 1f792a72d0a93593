package admincmd

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client/admin"
)

func TestRevocationAdviceDescribesRemainingAccess(t *testing.T) {
	byName := func(name string) admin.RevokedCertificate {
		return admin.RevokedCertificate{Principal: name, IssuedBefore: time.Unix(100, 0)}
	}
	lists := []*admin.Access{{
		Principal: "ops",
		ACL: admin.ACL{Rules: []admin.AccessRule{
			{Principal: "ops*", Path: "/", Permissions: admin.PermissionAdmin},
			{Principal: "team-*", Path: "/shared", Permissions: admin.PermissionAdmin},
		}},
		Usage: []admin.Usage{
			{Principal: "team-a", Locks: 2, Waiters: 2}, {Principal: "team-b", Locks: 1}, {Principal: "ops", Locks: 1, Waiters: 1},
		},
	}}
	for name, c := range map[string]struct {
		revoked admin.RevokedCertificate
		want    []string
	}{
		"principal with waiters": {byName("team-a"), nil},
		"pattern with a holder":  {byName("team-*"), []string{"`lockstep locks --client team-b`"}},
		"password":               {admin.RevokedCertificate{Principal: "team-a", Password: "1"}, []string{"`lockstep acl revoke team-a`"}},
		"certificate":            {admin.RevokedCertificate{Principal: "team-a", Serial: "1"}, []string{"`lockstep acl revoke team-a`"}},
		"own old certificate": {
			admin.RevokedCertificate{Principal: "ops", Serial: "1"}, []string{"ops --before TIME`", revokedOperatorAdvice},
		},
		"operator by pattern": {byName("ops-2"), []string{revokedOperatorAdvice}},
		"former operator":     {byName("ann"), []string{revokedOperatorAdvice}},
		"node":                {byName("node/n1"), nil},
	} {
		advice := revocationAdvice(lists, []admin.RevokedCertificate{c.revoked})
		require.Len(t, advice, len(c.want), name)
		for i, want := range c.want {
			assert.Contains(t, advice[i], want, name)
		}
	}
}
