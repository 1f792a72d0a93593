//go:build unix

package backupfiles

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/backup"
	"lockstep/nodes/disk"
)

var errBroken = errors.New("the node stopped")

// state writes a backup of an empty cluster.
func state(w io.Writer) (backup.Header, error) {
	view := engine.New(engine.DefaultConfig(1)).View()
	h := backup.Header{Cluster: "orders", SavedAt: time.Now().UTC()}
	return h, backup.Write(w, h, view)
}

func write(w io.Writer) error {
	_, err := state(w)
	return err
}

func names(t *testing.T, directory string) (all []string) {
	t.Helper()
	files, err := os.ReadDir(directory)
	require.NoError(t, err)
	for _, f := range files {
		all = append(all, f.Name())
	}
	return all
}

func TestFileIsWrittenAtomically(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "x.backup")
	for name, bad := range map[string]func(io.Writer) error{
		"the source fails": func(w io.Writer) error {
			_, err := w.Write([]byte("LOCKSTEP BACKUP 7\n"))
			return errors.Join(err, errBroken)
		},
		"the source stops early": func(w io.Writer) error {
			_, err := w.Write([]byte("LOCKSTEP BACKUP 7\n{}\n"))
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := Save(file, false, bad)
			require.Error(t, err)
			assert.Empty(t, names(t, dir))
		})
	}
	saved, err := Save(file, false, write)
	require.NoError(t, err)
	assert.Equal(t, "orders", saved.Backup.Cluster)
	info, err := os.Stat(file)
	require.NoError(t, err)
	assert.Equal(t, saved.Bytes, info.Size())
	assert.Equal(t, os.FileMode(0o600), info.Mode(), "it contains the values of locks")

	_, err = Save(file, false, write)
	require.ErrorIs(t, err, ErrExists)
	other := filepath.Join(dir, "y.backup")
	_, err = Save(other, false, func(w io.Writer) error { // simulate another process creating the file first
		require.NoError(t, os.WriteFile(other, []byte("precious"), 0o600))
		return write(w)
	})
	require.ErrorIs(t, err, ErrExists)
	kept, err := os.ReadFile(other)
	require.NoError(t, err)
	assert.Equal(t, "precious", string(kept))
	_, err = Save(file, true, func(io.Writer) error { return errBroken })
	require.ErrorIs(t, err, errBroken)
	_, err = Save(file, true, write)
	require.NoError(t, err)
}

func TestSameSecondBackupsAreKept(t *testing.T) {
	dir := t.TempDir()
	at := time.Date(2026, 5, 1, 3, 0, 0, 0, time.UTC)
	for i := range 3 {
		saved, err := Add(dir, "orders", at, write)
		require.NoError(t, err)
		assert.Equal(t, filepath.Join(dir, Name("orders", at.Add(time.Duration(i)*time.Second))), saved.File)
	}
	files, _, err := List(dir, "orders")
	require.NoError(t, err)
	assert.Len(t, files, 3)
}

func TestMissingParentDir(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "backups")
	_, err := Save(filepath.Join(dir, "x.backup"), false, nil)
	require.ErrorIs(t, err, ErrNoDirectory)
	assert.ErrorContains(t, err, dir+": create it first")
	assert.NotContains(t, err.Error(), tempPrefix)
}

func TestNewestBackupOfAnySeries(t *testing.T) {
	dir, at := t.TempDir(), time.Date(2026, 5, 1, 3, 0, 0, 0, time.UTC)
	_, err := Newest(dir, "")
	require.ErrorContains(t, err, "contains no backup file")
	for _, name := range []string{
		Name("orders-n1", at), Name("orders", at.Add(time.Hour)), Name("a", at),
		"orders-notes.backup", "z.backup", tempPrefix + Name("a", at.Add(2*time.Hour)) + "-1",
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
	}
	newest, err := Newest(dir, "")
	require.NoError(t, err)
	assert.Equal(t, filepath.Join(dir, Name("orders", at.Add(time.Hour))), newest)
}

func TestNewestBackupInSharedDirectory(t *testing.T) {
	dir, at := t.TempDir(), time.Date(2026, 5, 1, 3, 0, 0, 0, time.UTC)
	files := map[string]string{}
	for i, cluster := range []string{"orders", "orders-eu", "billing"} {
		saved, err := Add(dir, cluster+"-n1", at.Add(time.Duration(i)*time.Minute), func(w io.Writer) error {
			return backup.Write(w, backup.Header{Cluster: cluster}, engine.New(engine.DefaultConfig(1)).View())
		})
		require.NoError(t, err)
		files[cluster] = saved.File
	}
	files["billing"] = filepath.Join(dir, Name("billing-n1", at.Add(time.Hour)))
	require.NoError(t, os.WriteFile(files["billing"], []byte("damaged, but must not be skipped"), 0o600))
	for cluster, want := range files {
		newest, err := Newest(dir, cluster)
		require.NoError(t, err)
		assert.Equal(t, want, newest)
	}
	_, err := Newest(dir, "")
	require.ErrorIs(t, err, ErrSeveralClusters)
	_, err = Newest(dir, "users")
	require.ErrorIs(t, err, ErrOtherCluster)
}

func TestPruneRemovesOnlyOldFilesOfItsSeries(t *testing.T) {
	dir := t.TempDir()
	at := time.Date(2026, 5, 1, 3, 0, 0, 0, time.UTC)
	others := []string{
		Name("orders-n1", at), Name("other", at), "orders-notes.backup", "orders-20260501T030000Z.txt", "readme",
		tempPrefix + Name("other", at) + "-1",
	}
	for i := range 4 {
		others = append(others, Name("orders", at.Add(time.Duration(i)*time.Hour)))
	}
	left := tempPrefix + Name("orders", at) + "-1"
	for _, name := range append(others, left) {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
	}
	removed, err := Prune(dir, "orders", "", 2, time.Now())
	require.NoError(t, err)
	assert.Len(t, removed, 2)
	assert.Contains(t, names(t, dir), left, "a process may still write it")
	_, err = Prune(dir, "orders", "", 2, time.Now().Add(tempMaxAge+time.Hour))
	require.NoError(t, err)
	assert.ElementsMatch(t, append(others[:6], others[8:]...), names(t, dir))
}

// run runs a schedule for d and returns the last reported state.
func run(t *testing.T, s *Schedule, d time.Duration) (last *lockstepv1.ScheduledBackups) {
	t.Helper()
	s.Logger, s.Report = slog.New(slog.DiscardHandler), func(state *lockstepv1.ScheduledBackups) { last = state }
	if s.Epoch == nil {
		s.Epoch = func() uint64 { return 0 }
	}
	if s.LastArrival == nil {
		s.LastArrival = func() uint64 { return 0 }
	}
	ctx, stop := context.WithTimeout(t.Context(), d)
	defer stop()
	s.Run(ctx)
	return last
}

func TestScheduleKeepsItsIntervalAndReportsFailures(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		broken := false
		s := &Schedule{Directory: dir, Series: "orders-n1", Every: 6 * time.Hour, Keep: 3, Source: func(w io.Writer) (backup.Header, error) {
			if broken {
				return backup.Header{}, errBroken
			}
			return state(w)
		}}
		last := run(t, s, 25*time.Hour)
		assert.Len(t, names(t, dir), 3)
		assert.Empty(t, last.GetProblem())
		assert.NotZero(t, last.GetLastBytes())

		// The last backup is an hour old, so a restart must not trigger a new one early.
		kept := names(t, dir)
		run(t, s, 4*time.Hour)
		assert.Equal(t, kept, names(t, dir))

		broken = true
		last = run(t, s, 90*time.Minute)
		assert.Contains(t, last.GetProblem(), errBroken.Error())
		assert.Greater(t, last.GetFailures(), uint64(20), "it tries again every minute")
		assert.Equal(t, filepath.Join(dir, kept[2]), last.GetLastFile())
		assert.Equal(t, kept, names(t, dir), "a failure removes nothing")

		broken = false
		last = run(t, s, 2*time.Minute)
		assert.Empty(t, last.GetProblem())
		assert.NotEqual(t, kept, names(t, dir))
	})
}

func TestMissingDirectoryFailsFast(t *testing.T) {
	s := &Schedule{Directory: filepath.Join(t.TempDir(), "not mounted"), Series: "x", Every: time.Hour, Keep: 1}
	assert.Contains(t, run(t, s, time.Millisecond).GetProblem(), "no such file")
}

func TestScheduledBackupsDoNotFillTheDisk(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		s := &Schedule{Directory: dir, Series: "x", Every: time.Hour, Keep: 1, MinFree: 1 << 60, Free: disk.FreeBytes, Source: state}
		last := run(t, s, 2*time.Hour)
		assert.Contains(t, last.GetProblem(), "free some space")
	})
	assert.Empty(t, names(t, dir))
}

func TestBackupOnNewEpoch(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		var epoch uint64
		var serves time.Time
		var broken error
		s := &Schedule{Directory: dir, Series: "x", Every: 6 * time.Hour, Keep: 9}
		s.Epoch = func() uint64 {
			if time.Now().Before(serves) {
				return 0
			}
			return epoch
		}
		s.Source = func(w io.Writer) (backup.Header, error) {
			h := backup.Header{Cluster: "orders", Epoch: epoch, SavedAt: time.Now().UTC()}
			return h, errors.Join(broken, backup.Write(w, h, engine.New(engine.DefaultConfig(epoch)).View()))
		}
		for _, c := range []struct {
			name  string
			epoch uint64
			files int
		}{{"a new cluster", 1, 1}, {"a restart", 1, 1}, {"a restore", 7, 2}, {"an empty cluster that was formed by mistake", 1, 2}} {
			epoch, serves = c.epoch, time.Now().Add(10*time.Second)
			last := run(t, s, 15*time.Second)
			require.Len(t, names(t, dir), c.files, c.name)
			assert.Equal(t, filepath.Join(dir, names(t, dir)[c.files-1]), last.GetLastFile(), c.name)
		}
		epoch, broken = 8, errBroken
		last := run(t, s, 90*time.Second)
		assert.Empty(t, last.GetLastFile(), "this epoch has no backup")
		assert.EqualValues(t, 2, last.GetFailures(), "it tries again after a minute")
	})
}

func TestBackupsOfAnotherClusterAreNeverPruned(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		for _, id := range []string{"old", "new"} {
			run(t, &Schedule{Directory: dir, Series: "x", Every: time.Hour, Keep: 2, Source: func(w io.Writer) (backup.Header, error) {
				h := backup.Header{Cluster: "orders", ClusterID: id, SavedAt: time.Now()}
				return h, backup.Write(w, h, engine.New(engine.DefaultConfig(1)).View())
			}}, 5*time.Hour)
		}
	})
	var ids []string
	for _, name := range names(t, dir) {
		ids = append(ids, headerOf(filepath.Join(dir, name)).ClusterID)
	}
	assert.Equal(t, []string{"old", "old", "new", "new"}, ids)
}

func TestArrivingRangesAreSavedWithoutDisplacingOlderBackups(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		var broken error
		s := &Schedule{Directory: dir, Series: "x", Every: time.Hour, Keep: 2}
		s.Source = func(w io.Writer) (backup.Header, error) {
			h := backup.Header{Cluster: "orders", LastToken: s.LastArrival(), SavedAt: time.Now()}
			return h, errors.Join(broken, backup.Write(w, h, engine.New(engine.DefaultConfig(1)).View()))
		}
		run(t, s, 70*time.Minute)
		regular, began := names(t, dir), time.Now()
		require.Len(t, regular, 2)
		check := func(token uint64, when string) {
			newest, err := Newest(dir, "")
			require.NoError(t, err)
			assert.Equal(t, token, headerOf(newest).LastToken, when)
			assert.ElementsMatch(t, []string{regular[0], regular[1], filepath.Base(newest)}, names(t, dir), when)
		}
		s.LastArrival = func() uint64 { return min(5, uint64(time.Since(began)/(3*time.Second))) }
		run(t, s, time.Minute)
		check(5, "after five moves")

		s.LastArrival = func() uint64 { return 6 }
		broken = errBroken
		assert.EqualValues(t, 2, run(t, s, 90*time.Second).GetFailures(), "it retries after a minute")
		broken = nil
		run(t, s, 5*time.Second)
		check(6, "after a restart")

		kept := names(t, dir)
		run(t, s, 5*time.Minute)
		assert.Equal(t, kept, names(t, dir), "no range has arrived")
	})
}
