package oracle_test

import (
	"testing"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

// buildFencingHistory returns a run in which lock holders write to a fenced resource.
func buildFencingHistory(t *testing.T) (r *historyBuilder, a, b *testClient, first, second history.Grant) {
	t.Helper()
	r = newHistoryBuilder(t)
	a, b = r.startClient("c1"), r.startClient("c2")
	first = a.acquire(1, "/x", history.Exclusive)
	a.writeToResource(first, true)
	a.release(first)
	second = b.acquire(1, "/x", history.Exclusive)
	b.writeToResource(second, true)
	a.writeToResource(first, false) // a late write after a pause
	b.writeToResource(second, true)
	return r, a, b, first, second
}

func TestFencingAcceptsValidHistory(t *testing.T) {
	r, _, _, _, _ := buildFencingHistory(t)
	r.requirePasses(oracle.Fencing)
}

func TestFencingDetectsViolations(t *testing.T) {
	cases := map[string]struct {
		corrupt func(r *historyBuilder, a, b *testClient, first, second history.Grant)
		want    string
	}{
		"a resource that accepts the past": {func(r *historyBuilder, a, _ *testClient, first, _ history.Grant) {
			a.writeToResource(first, true)
		}, "having seen floor"},
		"a resource that rejects the present": {func(r *historyBuilder, _, b *testClient, _, second history.Grant) {
			b.writeToResource(second, false)
		}, "rejects token 2"},
		"a holder that carries another floor": {func(r *historyBuilder, _, b *testClient, _, second history.Grant) {
			second.Floor--
			b.writeToResource(second, true)
		}, "was granted on /x with floor 1"},
		"a holder that carries another token": {func(r *historyBuilder, _, b *testClient, _, second history.Grant) {
			second.Token = 77
			b.writeToResource(second, true)
		}, "the log has not granted"},
		"a token that begins anew": {func(r *historyBuilder, a, _ *testClient, _, _ history.Grant) {
			a.acquire(2, "/y", history.Shared)
			mutateEvent(r, 2, func(e *history.Entry) bool {
				if len(e.Changes) != 1 || e.Changes[0].Kind != history.ChangeGranted {
					return false
				}
				e.Changes = []history.Change{e.Changes[0]}
				e.Changes[0].Token = 1
				return true
			})
		}, "is granted with token 1 after"},
		"a floor that leaves the last holder out": {func(r *historyBuilder, _, _ *testClient, _, _ history.Grant) {
			mutateEvent(r, 1, func(e *history.Entry) bool {
				if len(e.Changes) != 1 || e.Changes[0].Kind != history.ChangeGranted {
					return false
				}
				e.Changes = []history.Change{e.Changes[0]}
				e.Changes[0].Floor = 0
				return true
			})
		}, "below token 1"},
		"a floor that is no floor": {func(r *historyBuilder, _, _ *testClient, _, _ history.Grant) {
			mutateEvent(r, 0, func(e *history.Entry) bool {
				if len(e.Changes) != 1 || e.Changes[0].Kind != history.ChangeGranted {
					return false
				}
				e.Changes = []history.Change{e.Changes[0]}
				e.Changes[0].Floor = 1
				return true
			})
		}, "is not above its floor"},
		"a write of a reader that a later writer excludes": {func(r *historyBuilder, a, b *testClient, _, second history.Grant) {
			b.release(second)
			reader := a.acquire(1, "/x", history.Shared)
			a.release(reader)
			writer := b.acquire(1, "/x", history.Exclusive)
			writer.Floor = 2 // below the reader's token
			b.writeToResource(writer, true)
			a.writeToResource(reader, true)
		}, "after a later holder, exclusive"},
		"a caller told of another's token": {func(r *historyBuilder, _, b *testClient, first, _ history.Grant) {
			b.fakeAcquire(7, "/z", history.Shared, okReturn(first.Token, first.Floor))
		}, "which session 1 was granted on /x"},
		"a caller told of a token below its floor": {func(r *historyBuilder, _, b *testClient, _, _ history.Grant) {
			b.fakeAcquire(7, "/z", history.Shared, okReturn(90, 90))
		}, "not above its floor"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			r, a, b, first, second := buildFencingHistory(t)
			c.corrupt(r, a, b, first, second)
			r.requireViolation(oracle.Fencing, c.want)
		})
	}
}

func TestFencingChecksReturnedTokensWithoutLog(t *testing.T) {
	r, a, b, first, second := buildFencingHistory(t)
	r.log.Lines = withoutEntries(r.log.Lines)
	r.requirePasses(oracle.Fencing)
	b.fakeAcquire(9, "/z", history.Exclusive, okReturn(second.Token+1, second.Token))
	r.requirePasses(oracle.Fencing)
	a.fakeAcquire(9, "/y", history.Exclusive, okReturn(second.Token, first.Token))
	r.requireViolation(oracle.Fencing, "was granted on /x")

	r, a, _, _, _ = buildFencingHistory(t)
	r.log.Lines = withoutEntries(r.log.Lines)
	a.fakeAcquire(9, "/y", history.Exclusive, okReturn(200, 0))
	a.fakeAcquire(8, "/y2", history.Exclusive, okReturn(100, 0))
	r.requireViolation(oracle.Fencing, "after token 200 had been reported")
}

func withoutEntries(lines []history.Line) []history.Line {
	var kept []history.Line
	for _, l := range lines {
		if _, ok := l.Event.(history.Entry); !ok {
			l.Seq = uint64(len(kept)) + 1
			kept = append(kept, l)
		}
	}
	return kept
}
