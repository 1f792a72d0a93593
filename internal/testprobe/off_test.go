//go:build !probes

package testprobe

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestProductionHasNoMutantsToActivate(t *testing.T) {
	require.NoError(t, Activate())
	require.ErrorContains(t, Activate("any"), "this build has no mutants")
	Reached(EngineReentered)
	require.Empty(t, Coverage())
}
