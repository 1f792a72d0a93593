package engine

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWaitGraphRanksStuckLocksFirstAndStandbysLast(t *testing.T) {
	d := newTestDriver(t, 9, SetRules{DeadlockScheme: Timeout, Hierarchy: On})
	roots := func(now LogTime, limit int) (paths []string) {
		q := WaitQuery{Prefix: "/", Limit: limit, Now: now, Ignore: IgnoredPaths{"/elections"}, Step: func() {}}
		for _, l := range wholeView(d.e).WaitGraph(q).Roots {
			if l.Stuck {
				l.Path += " stuck"
			}
			if l.LongWaitExpected {
				l.Path += " expected"
			}
			paths = append(paths, l.Path)
		}
		return paths
	}
	d.want(1, "/elections/a", Exclusive)
	d.want(2, "/config", Exclusive)
	d.want(2, "/elections/a", Exclusive)
	d.want(3, "/elections/a", Exclusive)
	d.want(4, "/deploy", Exclusive)
	threshold := d.now + LogTime(StuckAfter)
	d.want(5, "/busy", Exclusive)
	d.want(6, "/busy", Exclusive)
	d.want(7, "/deploy", Exclusive)
	require.Equal(t, []string{"/busy", "/deploy", "/elections/a expected"}, roots(threshold, 9))
	require.Equal(t, []string{"/deploy stuck", "/busy", "/elections/a expected"}, roots(threshold+1, 9))
	require.Equal(t, []string{"/deploy stuck"}, roots(threshold+1, 1))

	// A standby that holds an ordinary lock can block other clients indefinitely.
	d.want(8, "/config", Exclusive)
	require.Equal(t, []string{"/elections/a"}, roots(d.now, 1))
	require.Equal(t, []string{"/elections/a stuck"}, roots(threshold, 1))
}

func TestDeadlockOnIgnoredPathsIsNotExpected(t *testing.T) {
	d := newTestDriver(t, 2, SetRules{DeadlockScheme: Timeout, Hierarchy: On})
	d.want(1, "/elections/a", Exclusive)
	d.want(2, "/elections/b", Exclusive)
	d.want(1, "/elections/b", Exclusive)
	d.want(2, "/elections/a", Exclusive)
	q := WaitQuery{Prefix: "/", Limit: 9, Now: d.now, Ignore: IgnoredPaths{"/elections"}, Step: func() {}}
	roots := wholeView(d.e).WaitGraph(q).Roots
	require.Len(t, roots, 1)
	require.True(t, roots[0].InDeadlock)
	require.False(t, roots[0].LongWaitExpected)
}
