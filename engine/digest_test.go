package engine

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func sharedLocks(t *testing.T, holders int, paths ...string) *testDriver {
	t.Helper()
	d := newTestDriver(t, 1, SetRules{DeadlockScheme: Detect})
	for _, path := range paths {
		for i := range holders {
			d.do(&Acquire{Request: d.header(0), Owner: OwnerID(i + 1), Path: path, Mode: Shared})
		}
	}
	return d
}

func TestDigestDoesNotEncodeUnchangedHolders(t *testing.T) {
	const holders = 2_000
	e := sharedLocks(t, holders, "/a").e
	e.Digest()
	require.Less(t, max(cap(e.digest.scratch), cap(e.buffers.encoded)), holders)
}

func TestDigestDetectsDivergedLocks(t *testing.T) {
	reenter := func(g *grant) { g.count++ }
	for _, holders := range []int{1, 3} {
		seen := map[uint64]string{}
		for name, diverge := range map[string]func(e *Engine, a, b *lock){
			"nothing":         func(*Engine, *lock, *lock) {},
			"first holder":    func(e *Engine, a, _ *lock) { a.holders.change(e.generation, a.base+1, reenter) },
			"last holder":     func(e *Engine, _, b *lock) { b.holders.change(e.generation, e.lastToken, reenter) },
			"missing holder":  func(e *Engine, _, b *lock) { b.holders.remove(e.generation, e.lastToken) },
			"swapped holders": func(_ *Engine, a, b *lock) { a.holders, b.holders = b.holders, a.holders },
			"permits":         func(_ *Engine, a, _ *lock) { a.of++ },
			"value":           func(_ *Engine, a, _ *lock) { a.value = &Value{Data: "v"} },
		} {
			e := sharedLocks(t, holders, "/a", "/b").e
			e.Digest()
			diverge(e, e.lockAt("/a"), e.lockAt("/b"))
			require.NoError(t, digestIsTheSum(e), name)
			require.Empty(t, seen[e.Digest()], "has the same digest as: %s", name)
			seen[e.Digest()] = name
		}
	}
}
