//go:build !probes

package probe

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestProductionHasNoMutantsToActivate(t *testing.T) {
	require.NoError(t, Activate(1))
	require.ErrorContains(t, Activate(1, "canary"), "this build has no mutants")
	Reached(EngineReentered)
	require.Empty(t, Coverage())
}
