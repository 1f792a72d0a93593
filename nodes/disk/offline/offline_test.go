//go:build unix

package offline

import (
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/engine"
	"lockstep/nodes/disk"
	"lockstep/nodes/group/recovery"
)

var (
	testNow       = time.Date(2026, 5, 1, 12, 0, 0, 0, time.UTC)
	discardLogger = slog.New(slog.DiscardHandler)
)

func testRecoveryConfig(now time.Time) recovery.Config {
	return recovery.Config{
		Cluster: "orders", Node: "n1", Members: map[string]string{"n1": "a:1", "n2": "b:1"}, Now: now, Rand: rand.New(rand.NewPCG(1, 2)),
	}
}

func newTestState() recovery.SavedState {
	e := engine.New(engine.DefaultConfig(1))
	e.Apply(engine.Entry{Index: 3, Term: 2, Batch: engine.Batch{Commands: []engine.Command{
		&engine.OpenSession{SecretHash: [32]byte{1}, TTL: engine.DefaultTTL, Grace: engine.DefaultTTL / 2, Principal: "p"},
		&engine.SetValue{Request: engine.Request{Session: 1, Sequence: 1}, Path: "/v", Data: "precious"},
	}}})
	return recovery.SavedState{Engine: e, Index: 3, Term: 2, SavedAt: testNow}
}

func createTestDirectory(t *testing.T) (directory string, begun recovery.EpochInfo) {
	t.Helper()
	directory = filepath.Join(t.TempDir(), "data")
	begun, err := Create(directory, newTestState(), testRecoveryConfig(testNow), discardLogger)
	require.NoError(t, err)
	return directory, begun
}

func TestCreatedDirectoryContainsState(t *testing.T) {
	directory, begun := createTestDirectory(t)
	have, err := Read(directory, discardLogger)
	require.NoError(t, err)
	assert.Equal(t, disk.Identity{Cluster: "orders", Node: "n1", Epoch: begun.Epoch}, have.Identity)
	assert.EqualValues(t, 3, have.Index)
	assert.EqualValues(t, 1, have.Engine.Counts().Values)
	assert.EqualValues(t, begun.FirstToken-1, have.Engine.LastToken())
	require.Len(t, have.LogEnd.Servers, 2)
	assert.True(t, have.LogEnd.Servers[0].IsVoter && !have.LogEnd.Servers[1].IsVoter && have.LogEnd.Servers[1].IsJoining)
	assert.WithinDuration(t, have.SavedAt, modTimeOf(t, directory), time.Minute)
}

func TestReadPreservesModTimes(t *testing.T) {
	directory, _ := createTestDirectory(t)
	require.NoError(t, filepath.WalkDir(directory, func(path string, _ fs.DirEntry, err error) error {
		require.NoError(t, err)
		return os.Chtimes(path, testNow, testNow)
	}))
	for range 2 {
		have, err := Read(directory, discardLogger)
		require.NoError(t, err)
		assert.True(t, have.SavedAt.Equal(testNow), "%v", have.SavedAt)
	}
}

func modTimeOf(t *testing.T, path string) time.Time {
	t.Helper()
	info, err := os.Stat(path)
	require.NoError(t, err)
	return info.ModTime()
}

func TestDirectoryWithContentsIsRejected(t *testing.T) {
	directory, begun := createTestDirectory(t)
	_, err := Create(directory, newTestState(), testRecoveryConfig(testNow), discardLogger)
	require.ErrorIs(t, err, disk.ErrNotEmpty)
	have, err := Read(directory, discardLogger)
	require.NoError(t, err)
	assert.Equal(t, begun.Epoch, have.Identity.Epoch, "nothing has changed")

	other := t.TempDir() // will hold leftovers from mkfs and an interrupted restore
	require.NoError(t, os.Mkdir(filepath.Join(other, "lost+found"), 0o700))
	require.NoError(t, os.MkdirAll(filepath.Join(other, "unfinished", "log"), 0o700))
	require.NoError(t, os.Mkdir(filepath.Join(other, "audit"), 0o700))
	_, err = Create(other, newTestState(), testRecoveryConfig(testNow), discardLogger)
	require.NoError(t, err)
}

func TestFailedRestoreLeavesDirectoryEmpty(t *testing.T) {
	directory := t.TempDir()
	invalidCfg := testRecoveryConfig(testNow)
	invalidCfg.Members = map[string]string{"n1": "no port"}
	_, err := Create(directory, newTestState(), invalidCfg, discardLogger)
	require.ErrorIs(t, err, recovery.ErrInvalidMembers)
	files, err := os.ReadDir(directory)
	require.NoError(t, err)
	assert.Empty(t, files)
}

func TestInPlaceRecoveryKeepsOldContents(t *testing.T) {
	directory, first := createTestDirectory(t)
	next, old, err := StartEpochInPlace(directory, testRecoveryConfig(testNow.Add(40*365*24*time.Hour)), discardLogger)
	require.NoError(t, err)
	assert.Greater(t, next.FirstToken, first.FirstToken)
	assert.NotEqual(t, first.ClusterID, next.ClusterID)
	for path, want := range map[string]uint64{directory: next.Epoch, old: first.Epoch} {
		have, err := Read(path, discardLogger)
		require.NoError(t, err)
		assert.Equal(t, want, have.Identity.Epoch)
		assert.EqualValues(t, 1, have.Engine.Counts().Values)
	}
}

// After a crash at any step of a recovery, the node must not start empty, and a retry must find the data.
func TestInterruptedRecoveryLosesNoData(t *testing.T) {
	names := []string{"lock", "log", "snapshots", "identity.json"} // in the order they are moved into place
	later := testNow.Add(40 * 365 * 24 * time.Hour)
	for steps := 1; steps < 2*len(names); steps++ { // the old files are moved out in reverse order
		directory, first := createTestDirectory(t)
		_, old, err := StartEpochInPlace(directory, testRecoveryConfig(later), discardLogger)
		require.NoError(t, err)
		unfinished := filepath.Join(directory, "unfinished")
		require.NoError(t, os.Mkdir(unfinished, 0o700))
		for i, name := range names {
			if i >= steps-len(names) {
				require.NoError(t, os.Rename(filepath.Join(directory, name), filepath.Join(unfinished, name)))
			}
			if i < len(names)-steps {
				require.NoError(t, os.Rename(filepath.Join(old, name), filepath.Join(directory, name)))
			}
		}
		cfg := disk.DefaultConfig()
		cfg.Directory, cfg.Identity, cfg.MinFreeBytes = directory, disk.Identity{Cluster: "orders", Node: "n1"}, 0
		_, err = disk.Open(cfg, discardLogger)
		require.ErrorIs(t, err, disk.ErrCorrupt)
		require.ErrorContains(t, err, "run the same command again")

		have, err := Read(directory, discardLogger)
		require.NoError(t, err, "after %d steps", steps)
		assert.Equal(t, first.Epoch, have.Identity.Epoch)
		assert.EqualValues(t, 1, have.Engine.Counts().Values)
		next, _, err := StartEpochInPlace(directory, testRecoveryConfig(later), discardLogger)
		require.NoError(t, err)
		have, err = Read(directory, discardLogger)
		require.NoError(t, err)
		assert.Equal(t, next.Epoch, have.Identity.Epoch)
	}
}

func TestRunningAndMissingNodesAreRejected(t *testing.T) {
	directory, _ := createTestDirectory(t)
	cfg := disk.DefaultConfig()
	cfg.Directory, cfg.Identity, cfg.MinFreeBytes = directory, disk.Identity{Cluster: "orders", Node: "n1"}, 0
	running, err := disk.Open(cfg, discardLogger)
	require.NoError(t, err)
	_, err = Read(directory, discardLogger)
	require.ErrorIs(t, err, disk.ErrLocked)
	_, _, err = StartEpochInPlace(directory, testRecoveryConfig(testNow), discardLogger)
	require.ErrorIs(t, err, disk.ErrLocked)
	require.NoError(t, running.Close())
	_, err = Read(t.TempDir(), discardLogger)
	require.ErrorIs(t, err, fs.ErrNotExist)
}

func TestNewFilesInheritDirectoryOwner(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	directory := t.TempDir()
	require.NoError(t, os.Chown(directory, 1234, 1234))
	_, err := Create(directory, newTestState(), testRecoveryConfig(testNow), discardLogger)
	require.NoError(t, err)
	check := func() {
		require.NoError(t, filepath.WalkDir(directory, func(path string, _ fs.DirEntry, err error) error {
			require.NoError(t, err)
			info, err := os.Stat(path)
			require.NoError(t, err)
			assert.EqualValues(t, 1234, ownerUID(info), path)
			return nil
		}))
	}
	check()
	require.NoError(t, os.Remove(filepath.Join(directory, "lock"))) // Read creates it again
	_, err = Read(directory, discardLogger)
	require.NoError(t, err)
	check()
}

func ownerUID(info fs.FileInfo) uint32 { return info.Sys().(*syscall.Stat_t).Uid }

func TestReadIgnoresLostAndFound(t *testing.T) {
	directory, _ := createTestDirectory(t)
	lostAndFound := filepath.Join(directory, disk.LostAndFoundDir)
	file, future := filepath.Join(lostAndFound, "#12"), testNow.AddDate(100, 0, 0)
	require.NoError(t, os.Mkdir(lostAndFound, 0o700))
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	require.NoError(t, os.Chtimes(file, future, future)) // root can read the directory, so check that it does not
	require.NoError(t, os.Chmod(lostAndFound, 0))
	defer func() { require.NoError(t, os.Chmod(lostAndFound, 0o700)) }()
	have, err := Read(directory, discardLogger)
	require.NoError(t, err)
	assert.True(t, have.SavedAt.Before(future))
}
