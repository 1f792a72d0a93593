//go:build unix

package auditlog

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"lockstep/nodes/audit"
	"lockstep/nodes/disk"
)

const (
	// activeFileName is recreated if an operator moves or deletes it.
	activeFileName = "audit.log"
	// positionFileName stores the epoch and index of the last log entry that the node has seen.
	positionFileName = "position"
	maxFileAge       = 24 * time.Hour
)

var errLowDiskSpace = errors.New("the disk is nearly full")

// fileStore manages the audit log directory. It supports a single writer concurrently with searches.
type fileStore struct {
	cfg       Config
	startedAt time.Time

	// mu is held while renaming or deleting a file.
	mu             sync.Mutex
	activeFile     *os.File
	activeFileSize int64
	activeOpenedAt time.Time

	// uncompressedBlockIndex may only be accessed by the search that is currently running.
	uncompressedBlockIndex blockIndexCache

	positionFile  *os.File
	savedPosition audit.Position

	// isMaintenanceRunning is set while the maintenance goroutine is compressing and removing old files.
	// uncompressedFileCount counts the rotated files that it may not have compressed yet.
	isMaintenanceRunning  atomic.Bool
	maintenanceWG         sync.WaitGroup
	uncompressedFileCount int
	lastMaintenanceAt     time.Time
	// throttleSleepFunc pauses compression. It returns an error if the log is closing.
	throttleSleepFunc func(time.Duration) error
}

// openFileStore opens the audit log directory. Closing stop signals shutdown.
func openFileStore(cfg Config, stop chan struct{}) (*fileStore, error) {
	f := &fileStore{
		cfg: cfg, uncompressedBlockIndex: blockIndexCache{}, startedAt: time.Now(),
		lastMaintenanceAt: time.Now(), throttleSleepFunc: func(d time.Duration) error {
			select {
			case <-time.After(d):
				return nil
			case <-stop:
				return errLogClosing
			}
		},
	}
	tempFiles, err := filepath.Glob(joinPath(cfg.Directory, "audit.*.tmp")) // left behind by a crash
	for _, tempFile := range tempFiles {
		os.Remove(tempFile)
	}
	if err != nil {
		return nil, err
	}
	f.positionFile, err = os.OpenFile(joinPath(cfg.Directory, positionFileName), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	f.savedPosition = f.loadPosition()
	if err := f.reopenActiveFile(); err != nil {
		return nil, errors.Join(err, f.positionFile.Close())
	}
	return f, nil
}

// reopenActiveFile opens the active file and adds a newline if a crash left a partial line.
func (f *fileStore) reopenActiveFile() error {
	file, err := os.OpenFile(joinPath(f.cfg.Directory, activeFileName), os.O_CREATE|os.O_RDWR|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	info, err := file.Stat()
	if err != nil {
		return errors.Join(err, file.Close())
	}
	if f.activeFile != nil {
		f.activeFile.Close()
	}
	f.activeFile = file
	f.activeFileSize = info.Size()
	f.activeOpenedAt = time.Now()
	var end [1]byte
	if _, err := file.ReadAt(end[:], f.activeFileSize-1); err == nil && end[0] != '\n' {
		return f.appendLines([]byte("\n"))
	}
	return nil
}

// lastRecordPosition returns the position of the last record, or zero if there is none.
func (f *fileStore) lastRecordPosition() (audit.Position, error) {
	chunks, done, err := f.candidateChunks(&audit.Query{PathPrefix: "/"})
	if err != nil {
		return audit.Position{}, err
	}
	defer done()
	for text := range chunks {
		if r := audit.LastRecord(text); r.Action != "" {
			return r.Position, nil
		}
	}
	return audit.Position{}, nil
}

// loadPosition returns the position saved in the position file, or zero if the file is empty or invalid.
func (f *fileStore) loadPosition() audit.Position { return readPosition(f.positionFile) }

func readPosition(file io.ReaderAt) audit.Position {
	var text [64]byte
	n, _ := file.ReadAt(text[:], 0) // a short file is not an error here
	var p audit.Position
	if _, err := fmt.Sscanf(string(text[:n]), "%d %d", &p.Epoch, &p.Index); err != nil {
		return audit.Position{}
	}
	return p
}

func (f *fileStore) savePosition(through audit.Position) {
	if through != f.savedPosition && through.Index > 0 { // a wiped node must not overwrite its previous cluster's position
		// Ignore errors, because a stale position only causes a spurious gap record.
		_, _ = f.positionFile.WriteAt(fmt.Appendf(nil, "%20d %20d\n", through.Epoch, through.Index), 0)
		f.savedPosition = through
	}
}

// prepareActiveFile prepares the active file for writing. It starts a new file if the current one is too large, is
// too old, or has been moved.
func (f *fileStore) prepareActiveFile() error {
	free, err := disk.FreeBytes(f.cfg.Directory)
	if err != nil {
		return err
	}
	if free < f.cfg.MinFreeBytes {
		return fmt.Errorf("%w: %d MiB free, %d MiB reserved for the Raft log", errLowDiskSpace, free>>20, f.cfg.MinFreeBytes>>20)
	}
	onDisk, err := os.Stat(joinPath(f.cfg.Directory, activeFileName))
	own, ownErr := f.activeFile.Stat()
	if err != nil || ownErr != nil || !os.SameFile(onDisk, own) {
		return f.reopenActiveFile()
	}
	f.activeFileSize = own.Size() // it may have been truncated externally
	if f.activeFileSize < int64(f.cfg.rotationBytes()) && (f.activeFileSize == 0 || time.Since(f.activeOpenedAt) < maxFileAge) {
		return nil
	}
	return f.rotate()
}

// appendLines appends lines, rolling back a partial write on failure.
func (f *fileStore) appendLines(lines []byte) error {
	n, err := f.activeFile.Write(lines)
	if err != nil {
		return errors.Join(err, f.activeFile.Truncate(f.activeFileSize))
	}
	f.activeFileSize += int64(n)
	return nil
}

// rotate renames the active file and starts a new one. It blocks if compression has fallen behind, so
// that the backlog builds up in memory, where per-account limits apply, rather than on disk.
func (f *fileStore) rotate() error {
	if f.uncompressedFileCount == maxUncompressedFiles {
		f.maintenanceWG.Wait()
		f.uncompressedFileCount = 0
	}
	f.uncompressedFileCount++
	if err := f.renameActiveFile(); err != nil {
		return err
	}
	f.startMaintenance()
	return nil
}

// renameActiveFile gives the active file the next sequence number.
func (f *fileStore) renameActiveFile() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	old, err := f.listRotatedFiles()
	if err != nil {
		return err
	}
	next := 1
	if len(old) > 0 {
		next = old[len(old)-1].lastSequence + 1
	}
	rotatedPath := joinPath(f.cfg.Directory, fmt.Sprintf("audit.%06d.log", next))
	if err := os.Rename(joinPath(f.cfg.Directory, activeFileName), rotatedPath); err != nil {
		return err
	}
	_ = os.Chtimes(rotatedPath, time.Now(), time.Now()) // use the same clock as the retention check
	return f.reopenActiveFile()
}

func (f *fileStore) close() error {
	f.maintenanceWG.Wait()
	return errors.Join(f.activeFile.Close(), f.positionFile.Close())
}

func joinPath(directory, name string) string { return filepath.Join(directory, name) }
