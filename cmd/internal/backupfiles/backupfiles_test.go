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

var errSourceFailed = errors.New("the node stopped")

func writeEmptyBackup(w io.Writer) (backup.Header, error) {
	view := engine.New(engine.DefaultConfig(1)).View()
	h := backup.Header{Cluster: "orders", SavedAt: time.Now().UTC()}
	return h, backup.Write(w, h, view)
}

func writeTestBackup(w io.Writer) error {
	_, err := writeEmptyBackup(w)
	return err
}

func listFileNames(t *testing.T, directory string) (all []string) {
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
			return errors.Join(err, errSourceFailed)
		},
		"the source stops early": func(w io.Writer) error {
			_, err := w.Write([]byte("LOCKSTEP BACKUP 7\n{}\n"))
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := Save(file, false, bad)
			require.Error(t, err)
			assert.Empty(t, listFileNames(t, dir))
		})
	}
	saved, err := Save(file, false, writeTestBackup)
	require.NoError(t, err)
	assert.Equal(t, "orders", saved.BackupHeader.Cluster)
	info, err := os.Stat(file)
	require.NoError(t, err)
	assert.Equal(t, saved.SizeBytes, info.Size())
	assert.Equal(t, os.FileMode(0o600), info.Mode(), "it contains the values of locks")

	_, err = Save(file, false, writeTestBackup)
	require.ErrorIs(t, err, ErrExists)
	other := filepath.Join(dir, "y.backup")
	_, err = Save(other, false, func(w io.Writer) error { // simulate another process creating the file first
		require.NoError(t, os.WriteFile(other, []byte("precious"), 0o600))
		return writeTestBackup(w)
	})
	require.ErrorIs(t, err, ErrExists)
	kept, err := os.ReadFile(other)
	require.NoError(t, err)
	assert.Equal(t, "precious", string(kept))
	_, err = Save(file, true, func(io.Writer) error { return errSourceFailed })
	require.ErrorIs(t, err, errSourceFailed)
	_, err = Save(file, true, writeTestBackup)
	require.NoError(t, err)
}

func TestSameSecondBackupsAreKept(t *testing.T) {
	dir := t.TempDir()
	at := time.Date(2026, 5, 1, 3, 0, 0, 0, time.UTC)
	for i := range 3 {
		saved, err := AddToSeries(dir, "orders", at, writeTestBackup)
		require.NoError(t, err)
		assert.Equal(t, filepath.Join(dir, FileName("orders", at.Add(time.Duration(i)*time.Second))), saved.File)
	}
	files, _, err := ListSeries(dir, "orders")
	require.NoError(t, err)
	assert.Len(t, files, 3)
}

func TestMissingParentDir(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "backups")
	_, err := Save(filepath.Join(dir, "x.backup"), false, nil)
	require.ErrorIs(t, err, ErrNoDirectory)
	assert.ErrorContains(t, err, dir+": create it first")
	assert.NotContains(t, err.Error(), tempFilePrefix)
}

func TestFindNewestSearchesAllSeries(t *testing.T) {
	dir, at := t.TempDir(), time.Date(2026, 5, 1, 3, 0, 0, 0, time.UTC)
	_, err := FindNewest(dir, "")
	require.ErrorContains(t, err, "contains no backup file")
	for _, name := range []string{
		FileName("orders-n1", at), FileName("orders", at.Add(time.Hour)), FileName("a", at),
		"orders-notes.backup", "z.backup", tempFilePrefix + FileName("a", at.Add(2*time.Hour)) + "-1",
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
	}
	newest, err := FindNewest(dir, "")
	require.NoError(t, err)
	assert.Equal(t, filepath.Join(dir, FileName("orders", at.Add(time.Hour))), newest)
}

func TestNewestBackupInSharedDirectory(t *testing.T) {
	dir, at := t.TempDir(), time.Date(2026, 5, 1, 3, 0, 0, 0, time.UTC)
	files := map[string]string{}
	for i, cluster := range []string{"orders", "orders-eu", "billing"} {
		saved, err := AddToSeries(dir, cluster+"-n1", at.Add(time.Duration(i)*time.Minute), func(w io.Writer) error {
			return backup.Write(w, backup.Header{Cluster: cluster}, engine.New(engine.DefaultConfig(1)).View())
		})
		require.NoError(t, err)
		files[cluster] = saved.File
	}
	files["billing"] = filepath.Join(dir, FileName("billing-n1", at.Add(time.Hour)))
	require.NoError(t, os.WriteFile(files["billing"], []byte("damaged, but must not be skipped"), 0o600))
	for cluster, want := range files {
		newest, err := FindNewest(dir, cluster)
		require.NoError(t, err)
		assert.Equal(t, want, newest)
	}
	_, err := FindNewest(dir, "")
	require.ErrorIs(t, err, ErrMultipleClusters)
	_, err = FindNewest(dir, "users")
	require.ErrorIs(t, err, ErrOtherCluster)
}

func TestPruneRemovesOnlyOldFilesOfItsSeries(t *testing.T) {
	dir := t.TempDir()
	at := time.Date(2026, 5, 1, 3, 0, 0, 0, time.UTC)
	others := []string{
		FileName("orders-n1", at), FileName("other", at), "orders-notes.backup", "orders-20260501T030000Z.txt", "readme",
		tempFilePrefix + FileName("other", at) + "-1",
	}
	for i := range 4 {
		others = append(others, FileName("orders", at.Add(time.Duration(i)*time.Hour)))
	}
	abandoned := tempFilePrefix + FileName("orders", at) + "-1"
	for _, name := range append(others, abandoned) {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
	}
	removed, err := Prune(dir, "orders", "", 2, time.Now())
	require.NoError(t, err)
	assert.Len(t, removed, 2)
	assert.Contains(t, listFileNames(t, dir), abandoned, "a process may still write it")
	_, err = Prune(dir, "orders", "", 2, time.Now().Add(tempFileMaxAge+time.Hour))
	require.NoError(t, err)
	assert.ElementsMatch(t, append(others[:6], others[8:]...), listFileNames(t, dir))
}

// runScheduler runs a schedule for d and returns the last reported state.
func runScheduler(t *testing.T, s *Scheduler, d time.Duration) (last *lockstepv1.ScheduledBackups) {
	t.Helper()
	s.Logger, s.OnStatus = slog.New(slog.DiscardHandler), func(state *lockstepv1.ScheduledBackups) { last = state }
	if s.CurrentEpoch == nil {
		s.CurrentEpoch = func() uint64 { return 0 }
	}
	if s.LastIncomingMoveToken == nil {
		s.LastIncomingMoveToken = func() uint64 { return 0 }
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
		s := &Scheduler{
			Directory: dir, SeriesName: "orders-n1",
			Interval: 6 * time.Hour, MaxBackups: 3, WriteBackup: func(w io.Writer) (backup.Header, error) {
				if broken {
					return backup.Header{}, errSourceFailed
				}
				return writeEmptyBackup(w)
			},
		}
		last := runScheduler(t, s, 25*time.Hour)
		assert.Len(t, listFileNames(t, dir), 3)
		assert.Empty(t, last.GetProblem())
		assert.NotZero(t, last.GetLastBytes())

		// The last backup is an hour old, so a restart must not trigger a new one early.
		kept := listFileNames(t, dir)
		runScheduler(t, s, 4*time.Hour)
		assert.Equal(t, kept, listFileNames(t, dir))

		broken = true
		last = runScheduler(t, s, 90*time.Minute)
		assert.Contains(t, last.GetProblem(), errSourceFailed.Error())
		assert.Greater(t, last.GetFailures(), uint64(20), "it tries again every minute")
		assert.Equal(t, filepath.Join(dir, kept[2]), last.GetLastFile())
		assert.Equal(t, kept, listFileNames(t, dir), "a failure removes nothing")

		broken = false
		last = runScheduler(t, s, 2*time.Minute)
		assert.Empty(t, last.GetProblem())
		assert.NotEqual(t, kept, listFileNames(t, dir))
	})
}

func TestMissingDirectoryFailsFast(t *testing.T) {
	s := &Scheduler{Directory: filepath.Join(t.TempDir(), "not mounted"), SeriesName: "x", Interval: time.Hour, MaxBackups: 1}
	assert.Contains(t, runScheduler(t, s, time.Millisecond).GetProblem(), "no such file")
}

func TestScheduledBackupsDoNotFillTheDisk(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		s := &Scheduler{
			Directory: dir, SeriesName: "x", Interval: time.Hour, MaxBackups: 1, MinFreeBytes: 1 << 60,
			FreeBytes: disk.FreeBytes, WriteBackup: writeEmptyBackup,
		}
		last := runScheduler(t, s, 2*time.Hour)
		assert.Contains(t, last.GetProblem(), "free some space")
	})
	assert.Empty(t, listFileNames(t, dir))
}

func TestBackupOnNewEpoch(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		var epoch uint64
		var servingAt time.Time
		var broken error
		s := &Scheduler{Directory: dir, SeriesName: "x", Interval: 6 * time.Hour, MaxBackups: 9}
		s.CurrentEpoch = func() uint64 {
			if time.Now().Before(servingAt) {
				return 0
			}
			return epoch
		}
		s.WriteBackup = func(w io.Writer) (backup.Header, error) {
			h := backup.Header{Cluster: "orders", Epoch: epoch, SavedAt: time.Now().UTC()}
			return h, errors.Join(broken, backup.Write(w, h, engine.New(engine.DefaultConfig(epoch)).View()))
		}
		for _, c := range []struct {
			name  string
			epoch uint64
			files int
		}{{"a new cluster", 1, 1}, {"a restart", 1, 1}, {"a restore", 7, 2}, {"an empty cluster that was formed by mistake", 1, 2}} {
			epoch, servingAt = c.epoch, time.Now().Add(10*time.Second)
			last := runScheduler(t, s, 15*time.Second)
			require.Len(t, listFileNames(t, dir), c.files, c.name)
			assert.Equal(t, filepath.Join(dir, listFileNames(t, dir)[c.files-1]), last.GetLastFile(), c.name)
		}
		epoch, broken = 8, errSourceFailed
		last := runScheduler(t, s, 90*time.Second)
		assert.Empty(t, last.GetLastFile(), "this epoch has no backup")
		assert.EqualValues(t, 2, last.GetFailures(), "it tries again after a minute")
	})
}

func TestBackupsOfAnotherClusterAreNeverPruned(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		for _, id := range []string{"old", "new"} {
			runScheduler(t, &Scheduler{
				Directory: dir, SeriesName: "x",
				Interval: time.Hour, MaxBackups: 2, WriteBackup: func(w io.Writer) (backup.Header, error) {
					h := backup.Header{Cluster: "orders", ClusterID: id, SavedAt: time.Now()}
					return h, backup.Write(w, h, engine.New(engine.DefaultConfig(1)).View())
				},
			}, 5*time.Hour)
		}
	})
	var ids []string
	for _, name := range listFileNames(t, dir) {
		ids = append(ids, peekHeader(filepath.Join(dir, name)).ClusterID)
	}
	assert.Equal(t, []string{"old", "old", "new", "new"}, ids)
}

func TestRangeArrivalBackupKeepsRegularBackups(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		var broken error
		s := &Scheduler{Directory: dir, SeriesName: "x", Interval: time.Hour, MaxBackups: 2}
		s.WriteBackup = func(w io.Writer) (backup.Header, error) {
			h := backup.Header{Cluster: "orders", LastToken: s.LastIncomingMoveToken(), SavedAt: time.Now()}
			return h, errors.Join(broken, backup.Write(w, h, engine.New(engine.DefaultConfig(1)).View()))
		}
		runScheduler(t, s, 70*time.Minute)
		regular, began := listFileNames(t, dir), time.Now()
		require.Len(t, regular, 2)
		check := func(token uint64, when string) {
			newest, err := FindNewest(dir, "")
			require.NoError(t, err)
			assert.Equal(t, token, peekHeader(newest).LastToken, when)
			assert.ElementsMatch(t, []string{regular[0], regular[1], filepath.Base(newest)}, listFileNames(t, dir), when)
		}
		s.LastIncomingMoveToken = func() uint64 { return min(5, uint64(time.Since(began)/(3*time.Second))) }
		runScheduler(t, s, time.Minute)
		check(5, "after five moves")

		s.LastIncomingMoveToken = func() uint64 { return 6 }
		broken = errSourceFailed
		assert.EqualValues(t, 2, runScheduler(t, s, 90*time.Second).GetFailures(), "it retries after a minute")
		broken = nil
		runScheduler(t, s, 5*time.Second)
		check(6, "after a restart")

		kept := listFileNames(t, dir)
		runScheduler(t, s, 5*time.Minute)
		assert.Equal(t, kept, listFileNames(t, dir), "no range has arrived")
	})
}
