package queue

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"lockstep/engine/mode"
)

func TestPoliciesOrder(t *testing.T) {
	early := Arrival{Index: 7, Waiter: 1, Since: 1000, Deadline: 9000, Priority: 1}
	late := Arrival{Index: 8, Waiter: 2, Since: 2000, Deadline: 5000, Priority: 3}
	for _, c := range []struct {
		policy Policy
		step   time.Duration
		first  Arrival
	}{
		{FIFO, 0, early},
		{Priority, 0, late},
		{Deadline, 0, late},
		{Hybrid, 499, early}, // arriving 1000 earlier outweighs two priority levels (998)
		{Hybrid, 501, late},
	} {
		ahead := c.policy.Key(early, c.step, 0).Compare(c.policy.Key(late, c.step, 0)) < 0
		assert.Equal(t, c.first == early, ahead, "%v with a step of %v", c.policy, c.step)
		assert.Zero(t, c.policy.Key(early, c.step, 5).Compare(c.policy.Key(early, c.step, 5)))
		conversion := Conversion(Arrival{Index: 9, Waiter: 4})
		assert.Negative(t, conversion.Compare(c.policy.Key(early, c.step, 0)), "conversions go first")
		assert.Positive(t, c.policy.Key(early, c.step, 0).Compare(conversion))
	}
	early.Priority, late.Priority = late.Priority, early.Priority
	assert.Negative(t, Deadline.Key(early, 0, 0).Compare(Deadline.Key(Arrival{Index: 1, Waiter: 1}, 0, 0)), "who waits forever goes last")
	assert.Equal(t, 1, FIFO.Key(Arrival{Index: 7, Waiter: 2}, 0, 0).Compare(FIFO.Key(Arrival{Index: 7, Waiter: 1}, 0, 0)),
		"ties: the order of the log")
}

// A request with a FIFO key never overtakes a simultaneous request under another policy.
func TestProp_NoOvertakingAcrossPolicies(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a := Arrival{
			Index: rapid.Uint64Range(1, 1<<60).Draw(t, "index"), Waiter: rapid.Uint64().Draw(t, "waiter"),
			Since: rapid.Int64Range(0, 1<<62).Draw(t, "since"), Deadline: rapid.Int64Range(0, 1<<62).Draw(t, "deadline"),
			Priority: rapid.Uint32Range(0, MaxPriority).Draw(t, "priority"),
		}
		step := time.Duration(rapid.Int64Range(0, int64(time.Hour)).Draw(t, "step"))
		seed := rapid.Uint64().Draw(t, "seed")
		a.Since = max(a.Since, int64(2*time.Second))
		hurried := Arrival{Waiter: a.Waiter, Since: a.Since, Deadline: a.Since + 1}
		a.Waiter %= 1 << 60
		mixed := FIFO.Key(Arrival{Waiter: a.Waiter + 1, Since: a.Since}, 0, 0)
		for _, p := range []Policy{FIFO, Priority, Hybrid, Random} {
			require.Positive(t, mixed.Compare(p.Key(a, step, seed)), "%v", p)
		}
		require.Equal(t, mixed.Rank, Deadline.Key(hurried, max(step, 1), seed).Rank)
	})
}

func TestSeedsScatter(t *testing.T) {
	order := func(seed uint64) (ids []uint64) {
		for i := range uint64(20) {
			ids = append(ids, i)
		}
		slices.SortFunc(ids, func(a, b uint64) int {
			return Random.Key(Arrival{Waiter: a}, 0, seed).Compare(Random.Key(Arrival{Waiter: b}, 0, seed))
		})
		return ids
	}
	assert.Equal(t, order(1), order(1))
	assert.NotEqual(t, order(1), order(2))
	assert.False(t, slices.IsSorted(order(1)))
}

func TestPolicyNamesAreUnique(t *testing.T) {
	taken := map[string]bool{"invalid": true}
	for v := range Policy(255) {
		assert.Equal(t, v.Valid(), !taken[v.String()], "%d", v)
		assert.Equal(t, v.Valid(), v.String() != "invalid", "%d", v)
		taken[v.String()] = true
	}
}

// Admit and Blockers must agree on which earlier waiters block a request.
func TestBlockersMatchAdmit(t *testing.T) {
	for m := range mode.All.All() {
		for ahead := range mode.All.All() {
			assert.Equal(t, Blockers(m).Has(ahead), !Admit(m, 0, mode.Of(ahead)), "%v behind %v", m, ahead)
		}
	}
}

func TestEmptyLine(t *testing.T) {
	l := New[string]()
	assert.Zero(t, Len(&l))
	assert.Zero(t, ModesAhead(&l, Key{Rank: 9, Waiter: 9}))
	_, found := Get(&l, Key{Rank: 1, Waiter: 1})
	assert.False(t, found)
}

func TestAllStopsEarly(t *testing.T) {
	l := New[int]()
	for i := range 5 {
		Enter(&l, 0, Key{Rank: int64(i)}, mode.Shared, i)
	}
	for k, r := range All(&l) {
		assert.Equal(t, k.Rank, int64(r))
		if r == 3 {
			break
		}
	}
}

type request struct {
	key Key
	m   mode.Mode
}

func TestProp_LineIsASortedList(t *testing.T) {
	modes := rapid.SampledFrom([]mode.Mode{
		mode.IntentShared, mode.IntentExclusive, mode.Shared, mode.SharedIntentExclusive, mode.Exclusive, mode.Permit,
	})
	rapid.Check(t, func(t *rapid.T) {
		l := New[request]()
		var line []request
		for i := range rapid.IntRange(0, 60).Draw(t, "arrivals") {
			r := request{
				key: Key{Front: rapid.IntRange(0, 9).Draw(t, "front") == 0, Rank: rapid.Int64Range(0, 9).Draw(t, "rank"), Waiter: uint64(i)},
				m:   modes.Draw(t, "mode"),
			}
			Enter(&l, 1, r.key, r.m, r)
			line = append(line, r)
		}
		slices.SortFunc(line, func(a, b request) int { return a.key.Compare(b.key) })
		for len(line) > 0 && rapid.IntRange(0, 3).Draw(t, "leave") > 0 {
			i := rapid.IntRange(0, len(line)-1).Draw(t, "who")
			Leave(&l, 1, line[i].key)
			line = slices.Delete(line, i, i+1)
		}
		require.Equal(t, len(line), Len(&l))
		for i, r := range line {
			var ahead mode.Set
			for _, before := range line[:i] {
				ahead = ahead.With(before.m)
			}
			require.Equal(t, i, Ahead(&l, r.key))
			require.Equal(t, ahead, ModesAhead(&l, r.key))
			found, ok := Get(&l, r.key)
			require.True(t, ok)
			require.Equal(t, r, found)
			for m := range mode.All.All() {
				inMode := func(other request) bool { return other.m == m }
				var before []request
				for _, other := range line[:i] {
					if inMode(other) {
						before = append(before, other)
					}
				}
				require.Equal(t, before, slices.Collect(InMode(&l, m, r.key)))
				_, last, some := Before(&l, m, r.key)
				require.Equal(t, slices.ContainsFunc(line[:i], inMode), some)
				if some {
					require.Equal(t, m, last.m)
					require.NotContains(t, modesBetween(line, last.key, r.key), m)
				}
			}
			for first := range InMode(&l, r.m, Key{Rank: 10}) {
				require.Equal(t, r.m, first.m)
				break
			}
		}
	})
}

func modesBetween(line []request, from, to Key) (modes []mode.Mode) {
	for _, r := range line {
		if r.key.Compare(from) > 0 && r.key.Compare(to) < 0 {
			modes = append(modes, r.m)
		}
	}
	return modes
}
