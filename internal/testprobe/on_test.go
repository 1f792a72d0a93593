//go:build probes

package testprobe

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyActivatedMutantsAreActive(t *testing.T) {
	t.Cleanup(func(before []string) func() {
		return func() { compiledMutants = before; require.NoError(t, ActivateMutants()) }
	}(compiledMutants))
	compiledMutants = []string{"one", "other", "third"}
	require.False(t, IsMutantActive("one"))
	require.NoError(t, ActivateMutants("one", "other"))
	require.True(t, IsMutantActive("one"))
	require.True(t, IsMutantActive("other"))
	require.False(t, IsMutantActive("third"))
	require.ErrorContains(t, ActivateMutants("fourth"), `no mutant "fourth"`)
	require.NoError(t, ActivateMutants())
	require.False(t, IsMutantActive("one"))
}

func TestReachedIncrementsMarkCount(t *testing.T) {
	before := MarkCounts()[EngineReentrantAcquire].Hits
	Reached(EngineReentrantAcquire)
	Reached(EngineReentrantAcquire)
	require.Equal(t, before+2, MarkCounts()[EngineReentrantAcquire].Hits)
	require.Len(t, MarkCounts(), int(markCount))
}

func TestMutantStateIsKeyedByOwnerAndType(t *testing.T) {
	a, b := new(int), new(int)
	*MutantState[int](a) = 1
	*MutantState[string](a) = "one"
	require.Equal(t, 1, *MutantState[int](a))
	require.Equal(t, "one", *MutantState[string](a))
	require.Zero(t, *MutantState[int](b))
}

func TestCallbackRunsOnlyForItsMark(t *testing.T) {
	calls := 0
	OnReached(QuorumCheckRequestSent, func() { calls++ })
	Reached(QuorumCheckRequestSent)
	Reached(EngineReentrantAcquire)
	require.Equal(t, 1, calls)
}
