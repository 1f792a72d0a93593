package disk

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Later writes do not affect a copy, and ReplaceContents replaces all of the disk's data.
func TestCopyAndReplaceContents(t *testing.T) {
	b := newFixture(t, Config{})
	put := func(value string, from, to uint64) {
		h := b.open()
		require.NoError(t, h.Stores().Log.StoreLogs(newLogEntries(from, to)))
		require.NoError(t, h.Stores().Stable.Set([]byte("key"), []byte(value)))
		require.NoError(t, h.Close())
	}
	requireContents := func(value string, last uint64) {
		t.Helper()
		b.SetCrashKind(CrashLosesWrites)
		b.Crash()
		h := b.open()
		assert.Equal(t, last, lastIndex(t, h))
		got, _ := h.Stores().Stable.Get([]byte("key")) // stores return different errors for a missing key
		assert.Equal(t, value, string(got))
		require.NoError(t, h.Close())
	}
	put("old", 1, 5)
	old := b.CopyContents()
	put("new", 6, 9)
	own := b.CopyContents()
	b.ReplaceContents(Contents{})
	requireContents("", 0)
	put("another", 1, 3)
	b.ReplaceContents(old)
	requireContents("old", 5)
	put("written to the copy", 6, 6)
	b.ReplaceContents(old)
	requireContents("old", 5)
	b.ReplaceContents(own)
	requireContents("new", 9)
}
