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

func TestPolicyOrdering(t *testing.T) {
	early := RequestAttributes{LogIndex: 7, WaiterID: 1, QueuedAt: 1000, Deadline: 9000, Priority: 1}
	late := RequestAttributes{LogIndex: 8, WaiterID: 2, QueuedAt: 2000, Deadline: 5000, Priority: 3}
	for _, c := range []struct {
		policy Policy
		step   time.Duration
		first  RequestAttributes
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
		conversion := ConversionKey(RequestAttributes{LogIndex: 9, WaiterID: 4})
		assert.Negative(t, conversion.Compare(c.policy.Key(early, c.step, 0)), "conversions go first")
		assert.Positive(t, c.policy.Key(early, c.step, 0).Compare(conversion))
	}
	early.Priority, late.Priority = late.Priority, early.Priority
	assert.Negative(t, Deadline.Key(early, 0, 0).Compare(Deadline.Key(RequestAttributes{LogIndex: 1, WaiterID: 1}, 0, 0)),
		"who waits forever goes last")
	assert.Equal(t, 1, FIFO.Key(RequestAttributes{LogIndex: 7, WaiterID: 2}, 0,
		0).Compare(FIFO.Key(RequestAttributes{LogIndex: 7, WaiterID: 1}, 0, 0)),
		"ties: the order of the log")
}

// A request with a FIFO key never overtakes a simultaneous request under another policy.
func TestProp_NoOvertakingAcrossPolicies(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a := RequestAttributes{
			LogIndex: rapid.Uint64Range(1, 1<<60).Draw(t, "index"), WaiterID: rapid.Uint64().Draw(t, "waiter"),
			QueuedAt: rapid.Int64Range(0, 1<<62).Draw(t, "since"), Deadline: rapid.Int64Range(0, 1<<62).Draw(t, "deadline"),
			Priority: rapid.Uint32Range(0, MaxPriority).Draw(t, "priority"),
		}
		step := time.Duration(rapid.Int64Range(0, int64(time.Hour)).Draw(t, "step"))
		seed := rapid.Uint64().Draw(t, "seed")
		a.QueuedAt = max(a.QueuedAt, int64(2*time.Second))
		hurried := RequestAttributes{WaiterID: a.WaiterID, QueuedAt: a.QueuedAt, Deadline: a.QueuedAt + 1}
		a.WaiterID %= 1 << 60
		mixed := FIFO.Key(RequestAttributes{WaiterID: a.WaiterID + 1, QueuedAt: a.QueuedAt}, 0, 0)
		for _, p := range []Policy{FIFO, Priority, Hybrid, Random} {
			require.Positive(t, mixed.Compare(p.Key(a, step, seed)), "%v", p)
		}
		require.Equal(t, mixed.Rank, Deadline.Key(hurried, max(step, 1), seed).Rank)
	})
}

func TestRandomOrderDependsOnSeed(t *testing.T) {
	order := func(seed uint64) (ids []uint64) {
		for i := range uint64(20) {
			ids = append(ids, i)
		}
		slices.SortFunc(ids, func(a, b uint64) int {
			return Random.Key(RequestAttributes{WaiterID: a}, 0, seed).Compare(Random.Key(RequestAttributes{WaiterID: b}, 0, seed))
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

// Admit and BlockingModes must agree on which earlier waiters block a request.
func TestBlockingModesMatchCanGrant(t *testing.T) {
	for m := range mode.All.All() {
		for ahead := range mode.All.All() {
			assert.Equal(t, BlockingModes(m).Has(ahead), !CanGrant(m, 0, mode.SetOf(ahead)), "%v behind %v", m, ahead)
		}
	}
}

func TestEmptyQueue(t *testing.T) {
	l := New[string]()
	assert.Zero(t, Len(&l))
	assert.Zero(t, ModesAhead(&l, Key{Rank: 9, WaiterID: 9}))
	_, found := Get(&l, Key{Rank: 1, WaiterID: 1})
	assert.False(t, found)
}

func TestAllStopsEarly(t *testing.T) {
	l := New[int]()
	for i := range 5 {
		Insert(&l, 0, Key{Rank: int64(i)}, mode.Shared, i)
	}
	for k, r := range All(&l) {
		assert.Equal(t, k.Rank, int64(r))
		if r == 3 {
			break
		}
	}
}

type testRequest struct {
	key  Key
	mode mode.Mode
}

func TestProp_QueueMatchesSortedList(t *testing.T) {
	modes := rapid.SampledFrom([]mode.Mode{
		mode.IntentShared, mode.IntentExclusive, mode.Shared, mode.SharedIntentExclusive, mode.Exclusive, mode.Permit,
	})
	rapid.Check(t, func(t *rapid.T) {
		l := New[testRequest]()
		var line []testRequest
		for i := range rapid.IntRange(0, 60).Draw(t, "arrivals") {
			r := testRequest{
				key:  Key{IsConversion: rapid.IntRange(0, 9).Draw(t, "front") == 0, Rank: rapid.Int64Range(0, 9).Draw(t, "rank"), WaiterID: uint64(i)},
				mode: modes.Draw(t, "mode"),
			}
			Insert(&l, 1, r.key, r.mode, r)
			line = append(line, r)
		}
		slices.SortFunc(line, func(a, b testRequest) int { return a.key.Compare(b.key) })
		for len(line) > 0 && rapid.IntRange(0, 3).Draw(t, "leave") > 0 {
			i := rapid.IntRange(0, len(line)-1).Draw(t, "who")
			Remove(&l, 1, line[i].key)
			line = slices.Delete(line, i, i+1)
		}
		require.Equal(t, len(line), Len(&l))
		for i, r := range line {
			var ahead mode.Set
			for _, before := range line[:i] {
				ahead = ahead.With(before.mode)
			}
			require.Equal(t, i, CountAhead(&l, r.key))
			require.Equal(t, ahead, ModesAhead(&l, r.key))
			found, ok := Get(&l, r.key)
			require.True(t, ok)
			require.Equal(t, r, found)
			for m := range mode.All.All() {
				inMode := func(other testRequest) bool { return other.mode == m }
				var before []testRequest
				for _, other := range line[:i] {
					if inMode(other) {
						before = append(before, other)
					}
				}
				require.Equal(t, before, slices.Collect(AheadInMode(&l, m, r.key)))
				_, last, some := LastAheadInMode(&l, m, r.key)
				require.Equal(t, slices.ContainsFunc(line[:i], inMode), some)
				if some {
					require.Equal(t, m, last.mode)
					require.NotContains(t, modesBetween(line, last.key, r.key), m)
				}
			}
			for first := range AheadInMode(&l, r.mode, Key{Rank: 10}) {
				require.Equal(t, r.mode, first.mode)
				break
			}
		}
	})
}

func modesBetween(line []testRequest, from, to Key) (modes []mode.Mode) {
	for _, r := range line {
		if r.key.Compare(from) > 0 && r.key.Compare(to) < 0 {
			modes = append(modes, r.mode)
		}
	}
	return modes
}
