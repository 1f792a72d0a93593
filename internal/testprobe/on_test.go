//go:build probes

package testprobe

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyActivatedMutantsAct(t *testing.T) {
	t.Cleanup(func(before []string) func() { return func() { woven = before; require.NoError(t, Activate()) } }(woven))
	woven = []string{"one", "other", "third"}
	require.False(t, Active("one"))
	require.NoError(t, Activate("one", "other"))
	require.True(t, Active("one"))
	require.True(t, Active("other"))
	require.False(t, Active("third"))
	require.ErrorContains(t, Activate("fourth"), `no mutant "fourth"`)
	require.NoError(t, Activate())
	require.False(t, Active("one"))
}

func TestMarksCount(t *testing.T) {
	before := Coverage()[EngineReentered].Hits
	Reached(EngineReentered)
	Reached(EngineReentered)
	require.Equal(t, before+2, Coverage()[EngineReentered].Hits)
	require.Len(t, Coverage(), int(lastMark))
}

func TestKeepKeepsByOwnerAndType(t *testing.T) {
	a, b := new(int), new(int)
	*Keep[int](a) = 1
	*Keep[string](a) = "one"
	require.Equal(t, 1, *Keep[int](a))
	require.Equal(t, "one", *Keep[string](a))
	require.Zero(t, *Keep[int](b))
}

func TestListenerReceivesMark(t *testing.T) {
	heard := 0
	Listen(ConfirmAsked, func() { heard++ })
	Reached(ConfirmAsked)
	Reached(EngineReentered)
	require.Equal(t, 1, heard)
}
