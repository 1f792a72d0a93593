package engine

import (
	"bytes"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"lockstep/api/lockpath"
	"lockstep/engine/authz"
	"lockstep/engine/cow"
)

func TestViewMatchesEngine(t *testing.T) {
	e := newPopulatedEngine(t)
	v := e.View()
	want := []any{e.Index(), e.Term(), e.Time(), e.Epoch(), e.Counts()}
	sessions := slices.Collect(e.Sessions(0))
	c, held := e.Lock("/c")
	require.True(t, held)

	e.Apply(Entry{Index: e.Index() + 1, Term: 2, Batch: Batch{Time: MaxLogTime, Commands: []Command{newOpenCommand(9), &Tick{Term: 2}}}})
	e.AdvanceIndex(1000)
	e.AdvanceIndex(3)
	assert.EqualValues(t, 1000, e.Index(), "an index never goes back")
	assert.Equal(t, want, []any{v.Index(), v.Term(), v.Time(), v.Epoch(), v.Counts()})
	assert.Equal(t, sessions, slices.Collect(v.Sessions(0)))
	assert.Equal(t, sessions[1:], slices.Collect(v.Sessions(1)))
	assert.Empty(t, slices.Collect(v.Sessions(^SessionID(0))))
	assert.Equal(t, []LockInfo{c}, slices.Collect(v.Locks("/c", "")))
	assert.NotEqual(t, sessions, slices.Collect(e.Sessions(0)))
}

func TestListingsStopEarly(t *testing.T) {
	e := newPopulatedEngine(t)
	v := e.View()
	for range v.Locks("", "") {
		break
	}
	for range v.Locks("/a", "") {
		break
	}
	for range v.Sessions(0) {
		break
	}
	for range e.Sessions(0) {
		break
	}
	n := 0
	for w := range v.Waiters("", "", 0) {
		assert.Equal(t, "/a", w.Path)
		n++
		break
	}
	assert.Equal(t, 1, n)
	_, found := e.FindGrant("/nowhere", 1, 1)
	assert.False(t, found)
	_, found = e.FindGrant("/b", 99, 1)
	assert.False(t, found)
	_, found = e.FindGrant("/b", 2, 1)
	assert.False(t, found)
}

// Concatenating all pages gives the same result as an unpaginated listing.
func TestProp_PagesMatchListing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		e := newEngineWithSessions(&noopHelperTB{}, 3)
		names := []string{"a", "a-b", "b", "b!", "c"}
		q := map[SessionID]uint64{}
		for range randomInt(t, 60, "requests") {
			path := "/" + randomElement(t, names, "name")
			for range randomInt(t, 3, "depth") {
				path += "/" + randomElement(t, names, "name")
			}
			id := SessionID(1 + randomInt(t, 3, "session"))
			q[id]++
			e.Apply(Entry{Index: e.Index() + 1, Term: 1, Batch: Batch{Commands: []Command{&Acquire{
				Request: Request{Session: id, Sequence: q[id], AckedThrough: q[id] - 1},
				Owner:   OwnerID(q[id]), Path: path, Mode: Exclusive, Wait: WaitForever,
			}}}})
		}
		v := e.View()
		prefix := randomElement(t, []string{"", "/", "/a", "/a/b", "/b", "/a-b"}, "prefix")
		var want []string
		for l := range v.Locks("", "") {
			if lockpath.Contains(prefix, l.Path) {
				want = append(want, l.Path)
			}
		}
		slices.SortStableFunc(want, func(a, b string) int { // the prefix itself comes first
			return boolInt(b == prefix) - boolInt(a == prefix)
		})
		var got []string
		for after := ""; ; {
			n := 0
			for l := range v.Locks(prefix, after) {
				if n == 3 {
					break
				}
				n++
				got, after = append(got, l.Path), l.Path
			}
			if n == 0 {
				break
			}
		}
		require.Equal(t, want, got)
		waiters := slices.Collect(v.Waiters(prefix, "", 0))
		var paged []Waiter
		for path, id := "", WaiterID(0); ; {
			n := 0
			for w := range v.Waiters(prefix, path, id) {
				if n == 2 {
					break
				}
				n++
				paged = append(paged, w)
				path, id = w.Path, w.ID
			}
			if n == 0 {
				break
			}
		}
		require.Equal(t, waiters, paged)
	})
}

func boolInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// noopHelperTB makes test helpers usable inside rapid.
type noopHelperTB struct{ testing.TB }

func (*noopHelperTB) Helper() {}

// Views can be read concurrently with Apply. Run with -race.
func TestReadViewsDuringApply(t *testing.T) {
	const sessions = 16
	e := newEngineWithSessions(t, sessions)
	p := newAcquireReleaseLoad(sessions)
	var wg sync.WaitGroup
	for n := range 300 {
		e.Apply(Entry{Index: e.Index() + 1, Term: 1, Batch: p.nextBatch(n, LogTime(n)*LogTime(time.Second))})
		if n%10 != 0 {
			continue
		}
		v, counts := e.View(), e.Counts()
		var at bytes.Buffer
		require.NoError(t, v.WriteSnapshot(&at))
		wg.Go(func() {
			grants := uint64(0)
			for l := range v.Locks("", "") {
				grants += uint64(len(l.Holders))
			}
			assert.Equal(t, counts.Grants, grants)
			var later bytes.Buffer
			assert.NoError(t, v.WriteSnapshot(&later))
			assert.True(t, bytes.Equal(at.Bytes(), later.Bytes()))
		})
	}
	wg.Wait()
	require.NoError(t, e.CheckInvariants())
}

// The digest does not depend on when or how often dirty records are rehashed.
func TestDigestIndependentOfCallTiming(t *testing.T) {
	often, seldom := newEngineWithSessions(t, 2), newEngineWithSessions(t, 2)
	for i := range 2*maxDirtyRecords + 100 {
		entry := Entry{Index: often.Index() + 1, Term: 1, Batch: Batch{Commands: []Command{&Acquire{
			Request: Request{Session: 1, Sequence: uint64(i + 1), AckedThrough: uint64(i)},
			Owner:   1, Path: fmt.Sprintf("/a/%d", i), Mode: Exclusive,
		}}}}
		often.Apply(entry)
		seldom.Apply(entry)
		require.LessOrEqual(t, len(seldom.digest.dirtyLocks), maxDirtyRecords)
		if i%7 == 0 {
			often.Digest()
		}
	}
	require.Equal(t, often.Digest(), seldom.Digest())
	require.NoError(t, seldom.CheckInvariants())
}

// Changing any field must change the digest.
func TestDigestCoversHeaderFields(t *testing.T) {
	seen := map[uint64]int{}
	note := func(step int, e *Engine) {
		before, again := seen[e.Digest()]
		require.False(t, again, "steps %d and %d", before, step)
		seen[e.Digest()] = step
	}
	e := newPopulatedEngine(t)
	note(0, e)
	for i, limit := range e.limits.encodedFields() {
		*limit++
		note(1+i, e)
	}
	for i, change := range []func(){
		func() { e.epoch++ }, func() { e.appliedIndex++ }, func() { e.appliedTerm++ }, func() { e.logTime++ },
		func() { e.leadership.Node = "other" }, func() { e.leadership.Term++ }, func() { e.leadership.StartedAt++ },
		func() { e.lastSessionID++ }, func() { e.lastWaiterID++ }, func() { e.lastToken++ },
	} {
		change()
		note(10+i, e)
	}
}

func newDriverWithSharedLocks(t *testing.T, holders int, paths ...string) *testDriver {
	t.Helper()
	d := newTestDriver(t, 1, SetRules{DeadlockScheme: SchemeDetect})
	for _, path := range paths {
		for i := range holders {
			d.mustApply(&Acquire{Request: d.nextHeader(0), Owner: OwnerID(i + 1), Path: path, Mode: Shared})
		}
	}
	return d
}

func TestDigestDoesNotEncodeUnchangedHolders(t *testing.T) {
	const holders = 2_000
	e := newDriverWithSharedLocks(t, holders, "/a").e
	e.Digest()
	require.Less(t, max(cap(e.digest.scratch), cap(e.buffers.encodedBytes)), holders)
}

func TestDigestDetectsDivergedLocks(t *testing.T) {
	reenter := func(g *grant) { g.holdCount++ }
	for _, holders := range []int{1, 3} {
		seen := map[uint64]string{}
		for name, diverge := range map[string]func(e *Engine, a, b *lock){
			"nothing":         func(*Engine, *lock, *lock) {},
			"first holder":    func(e *Engine, a, _ *lock) { a.holders.updateGrant(e.viewGeneration, a.baseToken+1, reenter) },
			"last holder":     func(e *Engine, _, b *lock) { b.holders.updateGrant(e.viewGeneration, e.lastToken, reenter) },
			"missing holder":  func(e *Engine, _, b *lock) { b.holders.remove(e.viewGeneration, e.lastToken) },
			"swapped holders": func(_ *Engine, a, b *lock) { a.holders, b.holders = b.holders, a.holders },
			"permits":         func(_ *Engine, a, _ *lock) { a.totalPermits++ },
			"value":           func(_ *Engine, a, _ *lock) { a.value = &Value{Data: "v"} },
		} {
			e := newDriverWithSharedLocks(t, holders, "/a", "/b").e
			e.Digest()
			diverge(e, e.ensureMutableLock("/a"), e.ensureMutableLock("/b"))
			require.NoError(t, checkDigest(e), name)
			require.Empty(t, seen[e.Digest()], "has the same digest as: %s", name)
			seen[e.Digest()] = name
		}
	}
}

func TestVisibleCountsScanSessionsUntilFullScanIsCheaper(t *testing.T) {
	e := New(Config{Epoch: 1, Limits: DefaultLimits()})
	commands := []Command{&BecomeLeader{Node: "n1", Term: 1}}
	for i, prefix := range []string{"/shown/a", "/shown/b", "/hidden/c"} {
		commands = append(commands, newOpenCommand(byte(i+1)))
		for k := range uint64(10) {
			request := Request{Session: SessionID(i + 1), Sequence: k + 1}
			commands = append(commands, &Acquire{Request: request, Owner: 1, Path: fmt.Sprint(prefix, k), Mode: Exclusive})
		}
	}
	e.Apply(Entry{Index: 1, Term: 1, Batch: Batch{Time: 1, Commands: commands}})
	require.EqualValues(t, 30, e.Counts().Locks)
	rules := []authz.Rule{{Principal: "q", Path: "/shown", Permissions: authz.Read}}
	e.acl = &versionedACL{ACL: authz.ACL{Rules: rules}, version: 1}
	v := e.View().FilterFor("q")
	var counter visibleCounter
	for id, record := range cow.All(&v.view.sessions) {
		assert.Equal(t, v.allVisibleCounts()[id], v.visibleCountsOf(record, &counter))
		assert.Equal(t, id == 3, counter.allCounts != nil, "session %d", id)
	}
	assert.Len(t, counter.allCounts, 2)
}
