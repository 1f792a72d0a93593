package acledit

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/inspect"
	"lockstep/engine/authz"
)

var testACL = admin.ACL{
	Rules: []admin.AccessRule{
		{Principal: "ops", Path: "/", Permissions: admin.PermissionAdmin},
		{Principal: "a", Path: "/a", Permissions: admin.PermissionAcquire},
		{Principal: "b", Path: "/b", Permissions: admin.PermissionRead},
	},
}

func TestRulesAreAddedAndRemoved(t *testing.T) {
	more := AddPermissions(testACL, admin.AccessRule{Principal: "a", Path: "/a", Permissions: admin.PermissionValue | admin.PermissionRead})
	assert.Equal(t, admin.PermissionAcquire|admin.PermissionValue, more.Rules[1].Permissions, "read is included in the others")
	assert.Equal(t, admin.PermissionAcquire, testACL.Rules[1].Permissions, "the list itself stays as it is")
	assert.Equal(t, admin.PermissionAdmin,
		AddPermissions(more, admin.AccessRule{Principal: "a", Path: "/a", Permissions: admin.PermissionAdmin}).Rules[1].Permissions)
	assert.Len(t, AddPermissions(testACL, admin.AccessRule{Principal: "a", Path: "/c", Permissions: admin.PermissionRead}).Rules, 4)

	assert.Equal(t, []admin.AccessRule{testACL.Rules[0], testACL.Rules[2]}, RemoveRules(testACL, "a", "").Rules)
	assert.Equal(t, testACL, RemoveRules(testACL, "a", "/b"))
}

func TestSetQuotaUpdatesExistingQuota(t *testing.T) {
	one := SetQuota(testACL, "a", func(q *admin.Quota) { q.Locks = 3 })
	two := SetQuota(one, "a", func(q *admin.Quota) { q.Waiters = 4 })
	assert.Equal(t, []admin.Quota{{Principal: "a", Locks: 3, Waiters: 4}}, two.Quotas)
	assert.Empty(t, SetQuota(one, "a", func(q *admin.Quota) { q.Locks = 0 }).Quotas)

	assert.Equal(t, []admin.Quota{{Namespace: "/a", Locks: 3}}, SetQuota(testACL, "/a", func(q *admin.Quota) { q.Locks = 3 }).Quotas)
}

// Converting between the admin and engine ACL types must not change the meaning.
func TestFromAuthzListPreservesAllFields(t *testing.T) {
	assert.Equal(t, admin.ACL{
		Rules:   []admin.AccessRule{{Principal: "a", Path: "/a", Permissions: admin.PermissionAcquire | admin.PermissionValue}},
		Quotas:  []admin.Quota{{Principal: "b", Sessions: 1, Locks: 2, Waiters: 3, Watches: 4, Requests: 5}, {Namespace: "/c", Locks: 6}},
		Revoked: []admin.RevokedCertificate{{Principal: "d", IssuedBefore: time.Unix(7, 0).UTC()}, {Serial: "8f"}},
	}, FromAuthzList(authz.ACL{
		Rules:   []authz.Rule{{Principal: "a", Path: "/a", Permissions: authz.Acquire | authz.Value}},
		Quotas:  []authz.Quota{{Principal: "b", Sessions: 1, Locks: 2, Waiters: 3, Watches: 4, Requests: 5}, {Namespace: "/c", Locks: 6}},
		Revoked: []authz.Revocation{{Principal: "d", IssuedBefore: 7}, {Serial: "8f"}},
	}))
}

func TestLossesListHeldLocksAndWaiters(t *testing.T) {
	sessions := []inspect.SessionInfo{{Session: 1, Principal: "a"}, {Session: 2, Principal: "b"}, {Session: 3, Principal: "ops"}}
	locks := []client.LockInfo{
		{Path: "/a/1", Holders: []client.GrantInfo{{Session: 1}, {Session: 1}}},
		{Path: "/b/1", Holders: []client.GrantInfo{{Session: 3}, {Session: 0}}},
	}
	waiters := []client.WaiterInfo{{Session: 1, Path: "/a/2"}, {Session: 3, Path: "/a/1"}}
	losses := func(before, after admin.ACL) []PermissionLoss {
		p := NewLossPreview(before, after,
			[]admin.Usage{{Principal: "a", Sessions: 1}, {Principal: "b", Leases: 1}, {Principal: "ops", Sessions: 1}})
		p.RecordLosses(sessions, locks, waiters)
		assert.Equal(t, len(p.Losses()) > 0, MayRemovePermissions(before, after))
		return p.Losses()
	}
	assert.Empty(t, losses(testACL, testACL))
	assert.Empty(t, losses(testACL, admin.ACL{}), "an empty ACL allows everything")
	less := admin.ACL{Rules: testACL.Rules[:1]}
	assert.Equal(t, []PermissionLoss{
		{Principal: "a", HeldLocks: []string{"/a/1"}, AwaitedLocks: []string{"/a/2"}, LosesAllPermissions: true},
		{Principal: "b", LosesAllPermissions: true},
	}, losses(testACL, less))
	assert.Equal(t, "b", losses(admin.ACL{}, admin.ACL{Rules: testACL.Rules[:2]})[0].Principal)
}

func TestServerRejectionsArePredicted(t *testing.T) {
	for name, c := range map[string]struct {
		before, after      admin.ACL
		author             string
		want               string
		rejectsIfConfirmed bool
	}{
		"more rules": {
			before: testACL, after: AddPermissions(testACL, admin.AccessRule{Principal: "c", Path: "/c", Permissions: admin.PermissionRead}),
			author: "ops",
		},
		"no admin": {
			before: testACL, after: admin.ACL{Rules: testACL.Rules[1:]}, author: "ops",
			want: "could never be changed again", rejectsIfConfirmed: true,
		},
		"no rules any more":  {before: testACL, author: "ops", want: "disables access control"},
		"no rules as before": {author: "ops"},
		"another operator":   {before: testACL, after: testACL, author: "former", want: "former (you) would lose"},
		"the same twice": {
			before: testACL,
			after:  admin.ACL{Rules: append(testACL.Rules[:3:3], admin.AccessRule{Principal: "a", Path: "/a", Permissions: admin.PermissionRead})},
			author: "ops", want: "duplicate rules", rejectsIfConfirmed: true,
		},
		"quota without use": {
			before: testACL, after: admin.ACL{Rules: testACL.Rules, Quotas: []admin.Quota{{Principal: "a"}}},
			author: "ops", want: "sets no limit", rejectsIfConfirmed: true,
		},
		"no path": {
			before: testACL, after: AddPermissions(testACL, admin.AccessRule{Principal: "a", Path: "a", Permissions: admin.PermissionRead}),
			author: "ops", want: "path", rejectsIfConfirmed: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			if err := PredictRejection(c.before, c.after, c.author, false); c.want == "" {
				assert.NoError(t, err)
			} else {
				assert.ErrorContains(t, err, c.want)
			}
			assert.Equal(t, c.rejectsIfConfirmed, PredictRejection(c.before, c.after, c.author, true) != nil)
		})
	}
}
