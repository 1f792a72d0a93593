package disk

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestZeroFillPreservesDataAndSegmentSize(t *testing.T) {
	const step = len(zeroFillBuffer)
	dir, want := t.TempDir(), make([]byte, 4*step)
	file, err := newLogVFS().Create(dir, "segment", uint64(len(want)))
	require.NoError(t, err)
	defer file.Close()
	for i, write := range []struct{ offset, length int }{{0, 9}, {9, 2 * step}, {1, 1}, {3 * step, 99}, {4*step - 1, 9}, {4 * step, 1}} {
		data := bytes.Repeat([]byte{byte(i + 1)}, write.length)
		_, err := file.WriteAt(data, int64(write.offset))
		require.NoError(t, err)
		require.NoError(t, file.Sync())
		want = append(want, data[copy(want[write.offset:], data):]...)
		got, err := os.ReadFile(filepath.Join(dir, "segment"))
		require.NoError(t, err)
		require.True(t, bytes.Equal(want, got), "after write %d", i)
	}
	require.NoError(t, file.Close())
	require.Error(t, file.Sync())
}

func TestWritingReopenedSegmentKeepsLaterData(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "segment"), []byte("old data"), 0o600))
	file, err := newLogVFS().OpenWriter(dir, "segment")
	require.NoError(t, err)
	require.IsType(t, reopenedSegment{}, file)
	_, err = file.WriteAt([]byte("new"), 0)
	require.NoError(t, err)
	require.NoError(t, file.Sync())
	got, err := os.ReadFile(filepath.Join(dir, "segment"))
	require.NoError(t, err)
	require.Equal(t, "new data", string(got))
	require.NoError(t, file.Close())
	require.Error(t, file.Sync())
}
