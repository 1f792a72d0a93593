//go:build unix

package disk

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestWritesFailAfterExternalFileChange(t *testing.T) {
	// Each change is passed a path and its counterpart in an older copy of the directory.
	remove := func(path, _ string) error { return os.RemoveAll(path) }
	replace := func(path, old string) error { return errors.Join(os.Rename(path, old+".moved"), os.Rename(old, path)) }
	truncate := func(path, _ string) error { return os.Truncate(path, 0) }
	overwrite := func(path, old string) error {
		data, err := os.ReadFile(old)
		return errors.Join(err, os.WriteFile(path, data, 0o600))
	}
	for name, c := range map[string]struct {
		pattern string
		change  func(path, old string) error
	}{
		"directory deleted":   {".", remove},
		"directory replaced":  {".", replace},
		"identity deleted":    {identityFile, remove},
		"lock replaced":       {lockFile, replace},
		"votes deleted":       {"log/*.db", remove},
		"segment deleted":     {"log/*.wal", remove},
		"segment replaced":    {"log/*.wal", replace},
		"segment overwritten": {"log/*.wal", overwrite},
		"snapshot deleted":    {"snapshots/*", remove},
		"snapshot truncated":  {"snapshots/*", truncate},
	} {
		t.Run(name, func(t *testing.T) {
			cfg, old := testConfig(t), t.TempDir()
			d := mustOpen(t, cfg)
			require.NoError(t, d.RaftStores().Log.StoreLog(testLogEntry(1)))
			writeSnapshot(t, d, 1, "state")
			require.NoError(t, os.CopyFS(old, os.DirFS(cfg.Directory)))
			require.NoError(t, d.RaftStores().Log.StoreLog(testLogEntry(2)))
			require.NoError(t, errors.Join(d.ProbeWrites(), d.VerifyFiles()))

			names, err := fs.Glob(os.DirFS(old), c.pattern)
			require.NoError(t, err)
			require.NoError(t, c.change(filepath.Join(cfg.Directory, names[0]), filepath.Join(old, names[0])))
			assert.ErrorIs(t, d.VerifyFiles(), ErrDataLost)
			assert.ErrorIs(t, d.RaftStores().Stable.SetUint64([]byte("term"), 2), ErrDataLost)
			assert.ErrorIs(t, d.RaftStores().Log.StoreLog(testLogEntry(3)), ErrDataLost)
		})
	}
}

func TestOlderSnapshotMayBeDeleted(t *testing.T) {
	cfg := testConfig(t)
	d := mustOpen(t, cfg)
	older := writeSnapshot(t, d, 1, "state")
	writeSnapshot(t, d, 2, "state")
	require.NoError(t, os.Remove(filepath.Join(cfg.Directory, snapshotDir, older+".snapshot")))
	assert.NoError(t, d.VerifyFiles())
}

func TestOpenFailsWithMissingLogFile(t *testing.T) {
	for name, c := range map[string]struct {
		pattern string
		change  func(path string) error
	}{
		"last segment deleted":   {"*.wal", os.Remove},
		"last segment truncated": {"*.wal", func(path string) error { return os.Truncate(path, 0) }},
		"older segment deleted":  {"*1.wal", os.Remove},
		"segment list deleted":   {"*.db", os.Remove},
	} {
		t.Run(name, func(t *testing.T) {
			const entries = 50 // two full segments and part of a third
			cfg := testConfig(t)
			d := mustOpen(t, cfg)
			for index := range uint64(entries) {
				require.NoError(t, d.RaftStores().Log.StoreLog(testLogEntry(index+1)))
			}
			require.NoError(t, errors.Join(d.RaftStores().Log.DeleteRange(1, 30), d.Close()))
			paths, err := filepath.Glob(filepath.Join(cfg.Directory, logDir, c.pattern))
			require.NoError(t, err)
			path := paths[len(paths)-1]
			saved, err := os.ReadFile(path)
			require.NoError(t, errors.Join(err, c.change(path)))
			for range 2 {
				requireOpenFails(t, cfg, ErrCorrupt, path)
			}

			require.NoError(t, os.WriteFile(path, saved, 0o600))
			d = mustOpen(t, cfg)
			last, err := d.RaftStores().Log.LastIndex()
			require.NoError(t, errors.Join(err, d.Close()))
			assert.EqualValues(t, entries, last)
		})
	}
}
