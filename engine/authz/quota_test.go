package authz

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestMostSpecificQuotaWinsPerLimit(t *testing.T) {
	l := ACL{Quotas: []Quota{
		{Principal: "*", Sessions: 1, Locks: 1, Requests: 1},
		{Principal: "ci-*", Sessions: 2, Locks: 2},
		{Principal: "ci-7", Sessions: 3},
		{Principal: "ci-7*", Locks: 4, Watches: 4},
	}}
	assert.Equal(t, Quota{Principal: "x", Sessions: 1, Locks: 1, Requests: 1}, l.PrincipalQuota("x"))
	assert.Equal(t, Quota{Principal: "ci-1", Sessions: 2, Locks: 2, Requests: 1}, l.PrincipalQuota("ci-1"))
	assert.Equal(t, Quota{Principal: "ci-7", Sessions: 3, Locks: 4, Watches: 4, Requests: 1}, l.PrincipalQuota("ci-7"))
	assert.Equal(t, Quota{Principal: "ci-7"}, (*ACL)(nil).PrincipalQuota("ci-7"))
}

func TestPrincipalsSeeTheirOwnEntries(t *testing.T) {
	l := ACL{
		Rules: []Rule{{"a", "/a", Acquire}, {"b", "/b", Acquire}},
		Quotas: []Quota{
			{Namespace: "/a", Locks: 1},
			{Namespace: "/b", Locks: 1},
			{Principal: "*", Locks: 1},
			{Principal: "a", Locks: 2},
			{Principal: "b", Locks: 2},
		},
		Revoked: []Revocation{{Principal: "b", IssuedBefore: 1}},
	}
	assert.Equal(t, ACL{Rules: l.Rules[:1], Quotas: []Quota{l.Quotas[0], l.Quotas[2], l.Quotas[3]}}, l.EntriesFor("a"))
}

func TestNamespacesHaveQuotas(t *testing.T) {
	l := ACL{Quotas: []Quota{{Namespace: "/", Locks: 7}, {Namespace: "/a", Locks: 3}, {Principal: "*", Locks: 9}}}
	assert.EqualValues(t, 3, l.NamespaceQuota("/a").Locks)
	assert.EqualValues(t, 7, l.NamespaceQuota("/b").Locks)
	assert.EqualValues(t, 9, l.PrincipalQuota("x").Locks)
	assert.EqualValues(t, 0, (&ACL{Quotas: l.Quotas[1:]}).NamespaceQuota("/b").Locks)
}

func TestInvalidQuotasAndRevocations(t *testing.T) {
	acceptAnyName := func(string) error { return nil }
	for want, l := range map[string]ACL{
		"": {Quotas: []Quota{{Principal: "*", Locks: 1}}, Revoked: []Revocation{
			{Serial: "1f"}, {Principal: "a", IssuedBefore: 1}, {Principal: "node/n1", IssuedBefore: 1},
		}},
		"can only limit locks":            {Quotas: []Quota{{Namespace: "/a", Sessions: 1}}},
		"invalid quota namespace":         {Quotas: []Quota{{Namespace: "/a/b", Locks: 1}}},
		"sets no limit":                   {Quotas: []Quota{{Principal: "a"}}},
		"is listed twice":                 {Quotas: []Quota{{Principal: "a", Locks: 1}, {Principal: "a", Locks: 2}}},
		"* is allowed only":               {Quotas: []Quota{{Principal: "a*b", Locks: 1}}},
		"exactly one of":                  {Revoked: []Revocation{{Principal: "a"}}},
		"40 lowercase hexadecimal digits": {Revoked: []Revocation{{Serial: "xyz"}}},
		"twice or out of order":           {Revoked: []Revocation{{Principal: "a", IssuedBefore: 1}, {Principal: "a", IssuedBefore: 2}}},
		"maximum 1024":                    {Quotas: make([]Quota, MaxEntries+1)},
	} {
		if err := l.Validate(acceptAnyName); want == "" {
			assert.NoError(t, err)
		} else {
			assert.ErrorContains(t, err, want)
		}
	}
}
