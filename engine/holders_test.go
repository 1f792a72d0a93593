package engine

import (
	"bytes"
	"cmp"
	"runtime"
	"slices"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"lockstep/engine/mode"
)

// holders behaves like a sorted list of grants, and writes in a later generation do not affect earlier copies.
func TestProp_HolderSetMatchesSortedList(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var h, view holderSet
		var list, viewed []grant
		find := func(token Token) (int, bool) {
			return slices.BinarySearchFunc(list, token, func(g grant, t Token) int { return cmp.Compare(g.token, t) })
		}
		for generation := range uint64(rapid.IntRange(1, 60).Draw(t, "changes")) {
			if rapid.Bool().Draw(t, "view") {
				view, h, viewed = h, h.clone(), slices.Clone(list)
			}
			token := Token(rapid.IntRange(1, 6).Draw(t, "token"))
			switch at, found := find(token); {
			case !found:
				g := grant{token: token, holdCount: 1}
				h.add(generation, g)
				list = slices.Insert(list, at, g)
			case rapid.Bool().Draw(t, "change"):
				h.updateGrant(generation, list[at].token, func(g *grant) { g.holdCount++ })
				list[at].holdCount++
			default:
				h.remove(generation, list[at].token)
				list = slices.Delete(list, at, at+1)
			}
			for _, both := range []struct {
				h    *holderSet
				list []grant
			}{{&h, list}, {&view, viewed}} {
				require.Equal(t, len(both.list), both.h.len())
				var all []grant
				var sum uint64
				for g := range both.h.all() {
					all = append(all, *g)
					sum += g.fingerprint()
				}
				require.Equal(t, sum, both.h.fingerprintSum())
				require.True(t, slices.Equal(both.list, all), "%v, not %v", all, both.list)
				for token := range Token(7) {
					_, held := both.h.get(token)
					require.Equal(t, slices.ContainsFunc(both.list, func(g grant) bool { return g.token == token }), held)
				}
			}
		}
	})
}

// Adding and removing holders of a lock does not copy the other holders, even if views are taken in
// between.
func TestHolderUpdateDoesNotCopyAllHolders(t *testing.T) {
	const n = 4_000
	d := newTestDriver(t, 2, SetRules{DeadlockScheme: SchemeDetect})
	for i := range n {
		d.mustApply(&Acquire{Request: d.nextHeader(0), Owner: OwnerID(i + 1), Path: "/hot", Mode: Shared})
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range 20 {
		d.e.View()
		g := d.mustApply(&Acquire{Request: d.nextHeader(1), Owner: 1, Path: "/hot", Mode: Shared}).(*Granted).Grant
		d.e.View()
		d.mustApply(&Release{Request: d.nextHeader(1), Owner: 1, Path: "/hot", Token: g.Token})
	}
	runtime.ReadMemStats(&after)
	require.Less(t, (after.TotalAlloc-before.TotalAlloc)/40, uint64(n*10), "bytes for each command")
}

// An older owner's upgrade may wait only for younger upgraders that it has wounded. The state must
// stay valid when there are too many to wound in one entry.
func TestUpgradeBlockedByYoungerUpgrades(t *testing.T) {
	skipIfShort(t)
	for _, n := range []int{3, 750, 1_500, 3_000} {
		d := newTestDriver(t, 2, SetRules{DeadlockScheme: SchemeWoundWait})
		convert := func(g Grant, m Mode) *Convert {
			return &Convert{Request: d.nextHeader(int(g.Session) - 1), Owner: g.Owner, Path: g.Path, Token: g.Token, Mode: m, Wait: WaitForever}
		}
		old := d.mustApply(&Acquire{Request: d.nextHeader(0), Owner: 1, Path: "/hot", Mode: IntentExclusive}).(*Granted).Grant
		for i := range n {
			g := d.mustApply(&Acquire{Request: d.nextHeader(1), Owner: OwnerID(i + 1), Path: "/hot", Mode: IntentShared}).(*Granted).Grant
			d.mustApply(convert(g, Shared))
		}
		response := (&randomLockWorkload{t: t, e: d.e}).apply(convert(old, Exclusive)).Results[0]
		if 2*searchStepsPerPreemption*n < SearchStepsPerEntry { // checking the permission to wound costs as much as wounding
			require.IsType(t, &Queued{}, response)
			require.EqualValues(t, 1, d.e.Counts().Waiters)
		} else {
			require.Equal(t, ReasonUpgradeConflict, response.(*Rejected).Reason)
		}
		var snapshot bytes.Buffer
		require.NoError(t, d.e.View().WriteSnapshot(&snapshot))
		_, err := Restore(&snapshot, Config{Limits: DefaultLimits(), Epoch: 1})
		require.NoError(t, err)
	}
}

// These limits are Go allocator size classes. The memory figures in docs/internals/benchmarks.md depend on them.
func TestRecordSizesFitAllocatorClasses(t *testing.T) {
	assert.LessOrEqual(t, int(unsafe.Sizeof(lock{})), 208)
	assert.LessOrEqual(t, int(unsafe.Sizeof(session{})), 192)
	assert.LessOrEqual(t, int(unsafe.Sizeof(leaseState{})), 48)
	assert.LessOrEqual(t, int(unsafe.Sizeof(requestReceipt{})), 96)
}

func TestProp_LastTokensMatchArray(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var plain [mode.MaxMode]Token
		var changed lastTokenByMode
		for range 2 * mode.MaxMode {
			m, token := Mode(rapid.IntRange(1, mode.MaxMode).Draw(t, "mode")), Token(rapid.IntRange(0, 2).Draw(t, "token"))
			plain[m-1] = token
			changed.set(m, token)
			var restored lastTokenByMode
			restored.setAll(plain)
			require.Equal(t, plain, changed.toArray())
			require.Equal(t, plain, restored.toArray())
		}
	})
}
