package engine

import (
	"maps"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/engine/cow"
)

func TestInlineGrantMatchesTheTrees(t *testing.T) {
	lookups := func(s *session) (results []any) {
		add := func(values ...any) { results = append(results, values) }
		add(s.firstGrant())
		for token := range Token(4) {
			add(s.grantPath(token))
			add(maps.Collect(s.grantsFrom(token)))
		}
		for owner := range leaseOwner + 2 {
			for _, path := range []string{"/a", "/m", "/m-", "/m/a", "/m/b", "/m/b/c", "/m/c", "/z"} {
				add(s.holds(owner, path))
				add(s.holdsBehind(owner, path), s.holdsAnything(owner))
				for _, intent := range []Mode{IntentShared, IntentExclusive} {
					add(s.below(owner, intent, path), maps.Collect(s.ownedFrom(ownKey{owner, intent, path})))
				}
			}
		}
		return results
	}
	for _, m := range []Mode{Shared, Exclusive} {
		d := &testDriver{tb: t, e: openSessions(t, 0)}
		request := leaseOf(0, "/m/b")
		request.Mode = m
		d.do(request)
		s, _ := d.e.findLease(request.SecretHash)
		require.Same(t, &emptySessionIndex, s.own)
		require.Same(t, &noClientState, s.clientState)
		inline := lookups(s)
		require.Equal(t, 1, cow.Len(&s.growing().byToken))
		require.Equal(t, lookups(s), inline)
	}
}
