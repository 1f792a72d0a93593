package fault

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestKindsAreValid(t *testing.T) {
	assert.GreaterOrEqual(t, len(Kinds()), 30)
	seen := map[string]bool{}
	families := map[string]int{}
	for _, k := range Kinds() {
		assert.False(t, seen[k.Name], "%s stands twice", k.Name)
		seen[k.Name] = true
		families[k.Family]++
		assert.NotEmpty(t, k.Description, k.Name)
		assert.NotEmpty(t, k.HealDescription, k.Name)
		assert.NotZero(t, k.RequiredCaps, k.Name)
		assert.Equal(t, k.Name, k.Trigger.TriggeredKindName(NewEffect(k.Name).KindName()))
		assert.NotNil(t, k.inject, k.Name)
		assert.Regexp(t, `^(on=[a-z-]+ )?[a-z-]+( [a-z]+=[a-z-]+)?$`, k.Name)
	}
	for _, family := range []string{"network", "process", "disk", "clock", "membership", "client"} {
		assert.GreaterOrEqual(t, families[family], 7, family)
	}
}

func TestSelectKindsByName(t *testing.T) {
	selected := func(name string) int {
		return len(slices.DeleteFunc(Kinds(), func(k Kind) bool { return !k.MatchesAnyName([]string{name}) }))
	}
	assert.Equal(t, 11, selected("partition"))
	assert.Equal(t, 1, selected("shape=isolate"))
	assert.Equal(t, 1, selected("partition shape=isolate"))
	assert.Equal(t, 1, selected("crash"))
	assert.Equal(t, 3, selected("on=elected"))
}

func TestEventCausesAreKnownKinds(t *testing.T) {
	require.Len(t, eventSpecs, len(eventNames))
	for e, spec := range eventSpecs {
		_, known := Event(e).CausingKind()
		assert.Equal(t, spec.causingKind != "", known, Event(e))
	}
}
