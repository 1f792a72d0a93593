package authz

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"lockstep/api/lockpath"
)

func TestRuleMatching(t *testing.T) {
	l := ACL{Rules: []Rule{
		{"ops", "/", Admin},
		{"audit", "/", Read},
		{"team-a", "/team-a", Acquire},
		{"team-a", "/shared/a", Read},
		{"ci-*", "/builds", Acquire | Value},
	}}
	for _, c := range []struct {
		principal string
		verb      Permissions
		path      string
		may       bool
	}{
		{"ops", Admin, "/", true},
		{"ops", Force, "/team-a/x", true},
		{"audit", Read, "/team-a/x", true},
		{"audit", Acquire, "/team-a/x", false},
		{"team-a", Acquire, "/team-a", true},
		{"team-a", Acquire, "/team-a/x/y", true},
		{"team-a", Read, "/team-a/x", true},
		{"team-a", Value, "/team-a/x", false},
		{"team-a", Acquire, "/team-ab", false},
		{"team-a", Acquire, "/team-a-b", false},
		{"team-a", Acquire, "/", false},
		{"team-a", Read, "/shared/a", true},
		{"team-a", Read, "/shared", false},
		{"team-ab", Read, "/team-a", false},
		{"ci-7", Value, "/builds/1", true},
		{"ci-", Value, "/builds/1", true},
		{"ci", Value, "/builds/1", false},
		{"nobody", Read, "/", false},
	} {
		assert.Equal(t, c.may, l.PermissionsOf(c.principal).Allows(c.verb, c.path), "%s %v %s", c.principal, c.verb, c.path)
	}
	assert.False(t, l.PermissionsOf("nobody").HasAnyPermission())
	assert.True(t, l.PermissionsOf("ops").IsOperator())
	assert.False(t, l.PermissionsOf("audit").IsOperator())
	none := ACL{}
	assert.True(t, none.PermissionsOf("nobody").Allows(Admin, "/"), "an empty ACL allows everything")
	assert.True(t, none.PermissionsOf("nobody").HasAnyPermission())
}

func TestInvalidACLsAreRejected(t *testing.T) {
	name := func(string) error { return nil }
	many := make([]Rule, MaxEntries+1)
	for want, rules := range map[string][]Rule{
		"":                    {{"a", "/", Admin}, {"b", "/", Read}, {"a", "/x", Read}},
		"maximum 1024":        many,
		"must not be empty":   {{"", "/", Admin}},
		"only at the end":     {{"a*b", "/", Admin}},
		"no valid permission": {{"a", "/", 0}},
		"has no valid":        {{"a", "/", 64}},
		"must start with":     {{"a", "x", Read}},
		"duplicate rules":     {{"a", "/x", Read}, {"a", "/x", Acquire}},
		"must be sorted":      {{"b", "/x", Read}, {"a", "/x", Acquire}},
	} {
		l := ACL{Rules: rules}
		if err := l.Validate(name); want == "" {
			assert.NoError(t, err)
		} else {
			assert.ErrorContains(t, err, want)
		}
	}
}

func TestPermissionsString(t *testing.T) {
	for v := Permissions(1); v <= allPermissions; v++ {
		var want []string
		for i, one := range []Permissions{Read, Acquire, Value, Force, Admin} {
			if v&one != 0 {
				want = append(want, []string{"read", "acquire", "value", "force", "admin"}[i])
			}
		}
		assert.Equal(t, want, strings.Split(v.String(), ","))
	}
	assert.Equal(t, "read,unknown(64)", (Read | 64).String())
}

var (
	testPrincipals = []string{"a", "ab", "b", "*", "a*", "ab*"}
	testPrefixes   = []string{"/", "/a", "/a-b", "/a/b", "/a/b/c", "/a0", "/b"}
	testPaths      = []string{"/a", "/a/b", "/a/b/c", "/a/bc", "/a-b", "/a-b/c", "/a0", "/a0/x", "/b", "/b/a"}
)

func generateList(t *rapid.T) ACL {
	l := ACL{}
	for _, path := range testPrefixes {
		for _, name := range testPrincipals {
			if rapid.IntRange(0, 9).Draw(t, "rule") == 0 {
				l.Rules = append(l.Rules, Rule{name, path, Permissions(rapid.IntRange(1, int(allPermissions)).Draw(t, "verbs"))})
			}
		}
	}
	l.Sort()
	return l
}

// The ranges contain exactly the paths that a principal may read.
func TestProp_ReadableRangesEqualTheRules(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		l := generateList(t)
		for _, principal := range []string{"a", "ab", "b", "c"} {
			access := l.PermissionsOf(principal)
			for _, prefix := range testPrefixes {
				spans := access.ReadableSpans(prefix)
				for _, path := range testPaths {
					within := 0
					for i, s := range spans {
						if s.From <= path && path < s.To {
							within++
						}
						require.True(t, i == 0 || spans[i-1].To <= s.From, "in order, without overlaps")
					}
					require.Equal(t, access.Allows(Read, path) && lockpath.Contains(prefix, path), within == 1, "%s below %s: %v", path, prefix, spans)
				}
			}
		}
	})
}

// Removing redundant rules does not change any permissions.
func TestProp_RedundantRulesCanBeRemoved(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		l := generateList(t)
		less := ACL{}
		idle := map[Rule]bool{}
		for _, i := range l.RedundantRules() {
			idle[i.Rule] = true
		}
		for _, r := range l.Rules {
			if !idle[r] {
				less.Rules = append(less.Rules, r)
			}
		}
		for _, principal := range []string{"a", "ab", "abc", "b"} {
			for _, path := range append(testPaths, "/") {
				for v := Read; v <= Admin; v <<= 1 {
					require.Equal(t, l.PermissionsOf(principal).Allows(v, path), less.PermissionsOf(principal).Allows(v, path),
						"%s %v %s", principal, v, path)
				}
			}
		}
	})
}
