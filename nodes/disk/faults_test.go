//go:build unix

package disk

import (
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/types"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

type faultyFiles struct {
	types.VFS
	createErr, writeErr, syncErr atomic.Pointer[error]
}

func loadInjectedError(injected *atomic.Pointer[error]) error {
	if err := injected.Load(); err != nil {
		return *err
	}
	return nil
}

func (ff *faultyFiles) Create(dir, name string, size uint64) (types.WritableFile, error) {
	if err := loadInjectedError(&ff.createErr); err != nil {
		return nil, err
	}
	f, err := ff.VFS.Create(dir, name, size)
	return &faultyFile{f, ff}, err
}

func (ff *faultyFiles) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := ff.VFS.OpenWriter(dir, name)
	return &faultyFile{f, ff}, err
}

type faultyFile struct {
	types.WritableFile
	vfs *faultyFiles
}

// WriteAt writes half of the data when it fails, as a full disk does.
func (f *faultyFile) WriteAt(p []byte, offset int64) (int, error) {
	if err := loadInjectedError(&f.vfs.writeErr); err != nil {
		n, _ := f.WritableFile.WriteAt(p[:len(p)/2], offset)
		return n, err
	}
	return f.WritableFile.WriteAt(p, offset)
}

func (f *faultyFile) Sync() error {
	if err := loadInjectedError(&f.vfs.syncErr); err != nil {
		return err
	}
	return f.WritableFile.Sync()
}

func testLogEntry(index uint64) *raft.Log {
	return &raft.Log{Index: index, Term: 1, Data: []byte(strings.Repeat("x", 3000))}
}

// TestAcknowledgedEntriesSurviveDiskFaults fills the log on a failing disk, opens the directory again without
// the fault, and checks that all acknowledged entries are there.
func TestAcknowledgedEntriesSurviveDiskFaults(t *testing.T) {
	noSpace, broken := error(syscall.ENOSPC), error(syscall.EIO)
	for name, c := range map[string]struct {
		fault       func(v *faultyFiles)
		wantMessage string
	}{
		"disk full while writing":    {func(v *faultyFiles) { v.writeErr.Store(&noSpace) }, "no space left on device"},
		"disk full at a new segment": {func(v *faultyFiles) { v.createErr.Store(&noSpace) }, "create the next segment: 65536 bytes in "},
		"sync fails":                 {func(v *faultyFiles) { v.syncErr.Store(&broken) }, "input/output error"},
		"write fails":                {func(v *faultyFiles) { v.writeErr.Store(&broken) }, "input/output error"},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := testConfig(t)
			vfs := &faultyFiles{VFS: fs.New()}
			d, err := openWithVFS(cfg, discardLogger(), vfs)
			require.NoError(t, err)
			var acknowledged uint64
			for index := uint64(1); index <= 5; index++ {
				require.NoError(t, d.RaftStores().Log.StoreLog(testLogEntry(index)))
				acknowledged = index
			}
			c.fault(vfs)
			for err == nil && acknowledged < 1000 {
				err = d.RaftStores().Log.StoreLog(testLogEntry(acknowledged + 1))
				if err == nil {
					acknowledged++
				}
			}
			require.ErrorContains(t, err, c.wantMessage)
			require.NoError(t, d.Close())

			d = mustOpen(t, cfg)
			defer d.Close()
			last, err := d.RaftStores().Log.LastIndex()
			require.NoError(t, err)
			require.GreaterOrEqual(t, last, acknowledged)
			for index := uint64(1); index <= acknowledged; index++ {
				var e raft.Log
				require.NoError(t, d.RaftStores().Log.GetLog(index, &e))
				require.Equal(t, testLogEntry(index).Data, e.Data)
			}
			require.NoError(t, d.RaftStores().Log.StoreLog(testLogEntry(last+1)), "and it goes on")
		})
	}
}

const sizeLimitedDirEnv = "DISK_TEST_LIMITED_DIRECTORY"

// TestMain lets the test binary run itself as a child process with a file size limit.
func TestMain(m *testing.M) {
	if directory := os.Getenv(sizeLimitedDirEnv); directory != "" {
		os.Exit(runSizeLimitedChild(directory))
	}
	os.Exit(m.Run())
}

// runSizeLimitedChild writes snapshots under a file size limit and returns an exit code.
func runSizeLimitedChild(directory string) int {
	signal.Ignore(syscall.SIGXFSZ)
	d, err := Open(testConfigForDir(directory), discardLogger())
	if err != nil {
		os.Stdout.WriteString(err.Error())
		return 2
	}
	if err := unix.Setrlimit(unix.RLIMIT_FSIZE, &unix.Rlimit{Cur: 64 << 10, Max: 64 << 10}); err != nil {
		os.Stdout.WriteString(err.Error())
		return 2
	}
	sink, err := d.RaftStores().Snapshots.Create(1, 20, 2, raft.Configuration{}, 1, nil)
	for i := 0; i < 1000 && err == nil; i++ {
		_, err = sink.Write(make([]byte, 10<<10))
	}
	if err == nil {
		err = sink.Close()
	}
	if err == nil {
		return 0
	}
	os.Stdout.WriteString(err.Error())
	return 1
}

// The kernel rejects the snapshot writes because of a file size limit.
func TestOversizedSnapshotKeepsPreviousOne(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs Linux")
	}
	cfg := testConfig(t)
	d := mustOpen(t, cfg)
	writeSnapshot(t, d, 10, "the older state")
	require.NoError(t, d.Close())

	child := exec.CommandContext(t.Context(), os.Args[0])
	child.Env = append(os.Environ(), sizeLimitedDirEnv+"="+cfg.Directory)
	child.WaitDelay = time.Minute
	out, err := child.Output()
	var exit *exec.ExitError
	require.ErrorAs(t, err, &exit, "%s", out)
	require.Equal(t, 1, exit.ExitCode(), "%s", out)
	require.Contains(t, string(out), "file too large")

	d = mustOpen(t, cfg)
	defer d.Close()
	kept, err := d.RaftStores().Snapshots.List()
	require.NoError(t, err)
	require.Len(t, kept, 1)
	require.EqualValues(t, 10, kept[0].Index)
	left, err := filepath.Glob(filepath.Join(cfg.Directory, snapshotDir, "*"+".tmp"))
	require.NoError(t, err)
	require.Empty(t, left)
}
