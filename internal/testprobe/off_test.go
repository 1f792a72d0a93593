//go:build !probes

package testprobe

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestProductionHasNoMutantsToActivate(t *testing.T) {
	require.NoError(t, ActivateMutants())
	require.ErrorContains(t, ActivateMutants("any"), "this build has no mutants")
	Reached(EngineReentrantAcquire)
	require.Empty(t, MarkCounts())
}
