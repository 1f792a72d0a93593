package engine

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	lockstepv1 "lockstep/api/lockstep/v1"
)

func TestEveryEnumValueHasAName(t *testing.T) {
	seen := map[string]bool{}
	check := func(set, name string) {
		t.Helper()
		assert.NotContains(t, name, "unknown ", set)
		assert.False(t, seen[set+name], "%s: %s", set, name)
		seen[set+name] = true
	}
	// The enum values for commands, events and reasons are not contiguous.
	for _, c := range commandsOfEveryKind() {
		assert.NotContains(t, c.Kind().String(), "unknown ")
	}
	for number := range lockstepv1.EventKind_name {
		if number != 0 {
			check("event ", EventKind(number).String())
		}
	}
	for r := EndReleased; r <= EndGrantGone; r++ {
		check("end ", r.String())
	}
	for s := SessionAlive; s <= SessionExpired; s++ {
		check("state ", s.String())
	}
	for o := NeverExecuted; o <= WasLost; o++ {
		check("outcome ", o.String())
	}
	for r := ReasonSessionUnknown; r <= ReasonNotExclusive; r++ {
		if lockstepv1.Reason_name[int32(r)] == "" {
			continue
		}
		check("reason ", r.String())
		check("detail ", strings.ReplaceAll(DefaultLimits().rejectionDetail(r, Cause{Limit: "x"}), "unknown ", ""))
	}
	assert.Equal(t, "unknown 0", CommandKind(0).String())
	assert.Equal(t, "unknown 99", Reason(99).String())
	assert.Equal(t, "rejected", DefaultLimits().rejectionDetail(99, Cause{}))
}

func TestPositionsAreOrdered(t *testing.T) {
	order := []Position{{}, {1, 0}, {1, 1}, {1, 2}, {2, 0}}
	for i, p := range order {
		for j, q := range order {
			want := 0
			if i != j {
				want = (i - j) / max(i-j, j-i)
			}
			assert.Equal(t, want, p.Compare(q), "%v %v", p, q)
		}
	}
	assert.Equal(t, "3.7", Position{3, 7}.String())
}
