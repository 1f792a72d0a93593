package mode

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

var standardModes = []Mode{IntentShared, IntentExclusive, Shared, SharedIntentExclusive, Exclusive}

// The expected matrix is copied from Gray et al. (1975), with the modes in the order IS, IX, S, SIX, X.
func TestCompatibilityMatrix(t *testing.T) {
	for i, row := range []string{
		"yes yes yes yes no",
		"yes yes no no no",
		"yes no yes no no",
		"yes no no no no",
		"no no no no no",
	} {
		for j, want := range strings.Fields(row) {
			a, b := standardModes[i], standardModes[j]
			assert.Equal(t, want == "yes", Compatible(a, b), "%v with %v", a, b)
			assert.Equal(t, want == "yes", CompatibleWithAll(a, SetOf(b)), "%v with %v", a, b)
		}
	}
}

// The join of two modes must be the weakest mode that conflicts with everything that either of them
// conflicts with.
func TestJoinIsTheLeastUpperBound(t *testing.T) {
	for _, a := range standardModes {
		for _, b := range standardModes {
			j := Join(a, b)
			assert.Equal(t, Join(b, a), j)
			assert.True(t, Covers(j, a) && Covers(j, b), "%v joins %v and %v", j, a, b)
			for _, m := range standardModes {
				both := compatibleModes[a] & compatibleModes[b]
				assert.Zero(t, compatibleModes[j]&^both, "%v gets on with more than %v and %v", j, a, b)
				if Covers(m, a) && Covers(m, b) {
					assert.True(t, Covers(m, j), "%v covers both and not %v", m, j)
				}
			}
			// Covers(a, b) must be true if and only if a conflicts with every mode that b conflicts with.
			assert.Equal(t, compatibleModes[a]&^compatibleModes[b] == 0, Covers(a, b), "%v covers %v", a, b)
		}
	}
	assert.Equal(t, SharedIntentExclusive, Join(Shared, IntentExclusive))
}

func TestMatrixIsSymmetric(t *testing.T) {
	for a := range Mode(MaxMode + 1) {
		for b := range Mode(MaxMode + 1) {
			if a.Valid() && b.Valid() {
				assert.Equal(t, Compatible(a, b), Compatible(b, a), "%v %v", a, b)
			}
		}
	}
}

func TestSetsOfModes(t *testing.T) {
	assert.True(t, CompatibleWithAll(Exclusive, 0), "the empty set blocks nothing")
	assert.False(t, CompatibleWithAll(Shared, SetOf(Shared, Exclusive)))
	assert.Equal(t, All, Incompatible(Exclusive))
	assert.Equal(t, SetOf(SharedIntentExclusive, IntentExclusive, Exclusive, Permit), Incompatible(Shared))
	assert.Equal(t, []Mode{Shared, Exclusive}, slices.Collect(SetOf(Exclusive, Shared).All()))
	assert.Equal(t, SetOf(Shared, Exclusive), SetOf(Shared).With(Exclusive))
}

func TestCountsDropRemovedModes(t *testing.T) {
	var c Counts
	c.Add(Shared)
	c.Add(Shared)
	c.Add(Exclusive)
	assert.Equal(t, SetOf(Shared, Exclusive), c.Modes())
	c.Remove(Shared)
	c.Remove(Exclusive)
	assert.Equal(t, SetOf(Shared), c.Modes())
	c.Remove(Shared)
	assert.Zero(t, c.Modes())
}

// An intent conflicts only with ancestor modes that would conflict with the underlying grant.
func TestIntentsBlockConflictingModes(t *testing.T) {
	for m := range All.All() {
		intent := Intent(m)
		assert.False(t, Compatible(Exclusive, intent), "whoever has the whole has %v too", m)
		assert.Equal(t, Compatible(Shared, m) || m == IntentShared, Compatible(Shared, intent), "a reader of the whole and %v", m)
		for other := range All.All() {
			assert.True(t, Compatible(intent, Intent(other)), "brothers do not meet in what is above them")
		}
	}
}

func TestPermitCompatibility(t *testing.T) {
	for m := range All.All() {
		want := m == IntentShared || m == IntentExclusive || m == Permit
		assert.Equal(t, want, Compatible(Permit, m), "%v", m)
		assert.Equal(t, want, Join(Permit, m) == Permit, "%v", m)
		assert.Equal(t, Join(m, Permit), Join(Permit, m))
	}
}

func TestModeNamesAreUnique(t *testing.T) {
	taken := map[string]bool{"invalid": true}
	for v := range Mode(255) {
		assert.Equal(t, v.Valid(), !taken[v.String()], "%d", v)
		assert.Equal(t, v.Valid(), v.String() != "invalid", "%d", v)
		taken[v.String()] = true
	}
}
