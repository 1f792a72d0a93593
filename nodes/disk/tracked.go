//go:build unix

package disk

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/types"

	"lockstep/nodes/disk/stores"
)

// requiredFileTracker tracks the files needed for a restart. Writes to an open file still succeed after it
// has been deleted, moved or mounted over, so each sync also checks that the paths are intact.
type requiredFileTracker struct {
	stores.Files
	metaStore types.MetaStore

	mu             sync.Mutex
	permanentFiles []*trackedFile
	segmentsByName map[string]*trackedFile
	// newestSnapshot may be nil. Older snapshots are not needed for a restart.
	newestSnapshot *trackedFile
}

type trackedFile struct {
	path      string
	info      fs.FileInfo
	lastWrite atomic.Pointer[writeFingerprint]
}

// writeFingerprint holds the final bytes of a segment's latest write, which include a checksum. It is used to
// detect that the segment was overwritten in place with an older copy.
type writeFingerprint struct {
	file   types.ReadableFile
	offset int64
	data   []byte
}

const fingerprintBytes = 16

func newTrackedFile(path string) (*trackedFile, error) {
	info, err := os.Stat(path)
	return &trackedFile{path: path, info: info}, err
}

func (f *trackedFile) verifyPath() error {
	if isFileUnchangedFast(f.path, f.info) {
		return nil
	}
	switch now, err := os.Stat(f.path); {
	case err != nil:
		return fmt.Errorf("%w: %w", ErrDataLost, err)
	case !os.SameFile(now, f.info):
		return fmt.Errorf("%w: %s was replaced", ErrDataLost, f.path)
	case !now.IsDir() && now.Size() < f.info.Size():
		return fmt.Errorf("%w: %s was truncated", ErrDataLost, f.path)
	}
	return nil
}

func (f *trackedFile) verifyLastWrite() error {
	last := f.lastWrite.Load()
	if last == nil {
		return nil
	}
	found := make([]byte, len(last.data))
	n, err := last.file.ReadAt(found, last.offset)
	if !errors.Is(err, fs.ErrClosed) && !bytes.Equal(found[:n], last.data) {
		return errors.Join(fmt.Errorf("%w: %s was overwritten", ErrDataLost, f.path), err)
	}
	return nil
}

func (t *requiredFileTracker) trackPermanentFiles(directory string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, name := range []string{identityFile, lockFile, snapshotDir, filepath.Join(logDir, metadb.FileName)} {
		f, err := newTrackedFile(filepath.Join(directory, name))
		if err != nil {
			return err
		}
		t.permanentFiles = append(t.permanentFiles, f)
	}
	return nil
}

// track remembers a file if it is a segment or the newest snapshot.
func (t *requiredFileTracker) track(dir, name string) (*trackedFile, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f, err := newTrackedFile(filepath.Join(dir, name))
	switch {
	case err != nil:
		return nil, err
	case filepath.Base(dir) == logDir:
		t.segmentsByName[name] = f
	case filepath.Ext(name) == stores.SnapshotSuffix && (t.newestSnapshot == nil || f.path > t.newestSnapshot.path): // names sort by index
		t.newestSnapshot = f
	}
	return f, nil
}

// verifyNonSegmentFiles checks all tracked files except the segments, since there can be any number of those.
func (t *requiredFileTracker) verifyNonSegmentFiles() (err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, f := range t.permanentFiles {
		err = cmp.Or(err, f.verifyPath())
	}
	if t.newestSnapshot != nil {
		err = cmp.Or(err, t.newestSnapshot.verifyPath())
	}
	return err
}

func (t *requiredFileTracker) verifyAll() error {
	err := t.verifyNonSegmentFiles()
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, f := range t.segmentsByName {
		err = cmp.Or(err, f.verifyPath(), f.verifyLastWrite())
	}
	return err
}

// untrack stops tracking a file. It must be called before deliberately removing or replacing one.
func (t *requiredFileTracker) untrack(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.segmentsByName, name)
	if t.newestSnapshot != nil && filepath.Base(t.newestSnapshot.path) == name {
		t.newestSnapshot = nil
	}
}

// Create implements stores.Files.
func (t *requiredFileTracker) Create(dir, name string, size uint64) (types.WritableFile, error) {
	file, err := t.Files.Create(dir, name, size)
	if err != nil {
		return nil, err
	}
	return t.newTrackedWriter(dir, name, file)
}

// OpenWriter implements stores.Files.
func (t *requiredFileTracker) OpenWriter(dir, name string) (types.WritableFile, error) {
	file, err := t.Files.OpenWriter(dir, name)
	if err != nil {
		return nil, err
	}
	return t.newTrackedWriter(dir, name, file)
}

func (t *requiredFileTracker) newTrackedWriter(dir, name string, file types.WritableFile) (types.WritableFile, error) {
	tracked, err := t.track(dir, name)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return &trackedWriter{WritableFile: file, trackedFile: tracked, tracker: t, mustSaveTailSegment: filepath.Base(dir) == logDir}, nil
}

// OpenReader implements stores.Files.
func (t *requiredFileTracker) OpenReader(dir, name string) (types.ReadableFile, error) {
	if _, err := t.track(dir, name); err != nil {
		return nil, err
	}
	return t.Files.OpenReader(dir, name)
}

// Rename implements stores.Files.
func (t *requiredFileTracker) Rename(dir, from, to string) error {
	t.untrack(to)
	if err := t.Files.Rename(dir, from, to); err != nil {
		return err
	}
	_, err := t.track(dir, to)
	return err
}

// Delete implements stores.Files.
func (t *requiredFileTracker) Delete(dir, name string) error {
	t.untrack(name)
	return t.Files.Delete(dir, name)
}

// trackedWriter rejects writes that would be lost on restart.
type trackedWriter struct {
	types.WritableFile
	trackedFile *trackedFile
	tracker     *requiredFileTracker
	// mustSaveTailSegment is set for a segment until its tailSegmentRecord is stored.
	mustSaveTailSegment bool
}

// WriteAt implements io.WriterAt.
func (w *trackedWriter) WriteAt(p []byte, offset int64) (int, error) {
	if err := w.trackedFile.verifyLastWrite(); err != nil {
		return 0, err
	}
	n, err := w.WritableFile.WriteAt(p, offset)
	from := max(0, n-fingerprintBytes)
	w.trackedFile.lastWrite.Store(&writeFingerprint{w.WritableFile, offset + int64(from), bytes.Clone(p[from:n])})
	return n, err
}

// Sync implements types.WritableFile.
func (w *trackedWriter) Sync() error {
	err := w.WritableFile.Sync()
	err = cmp.Or(w.trackedFile.verifyPath(), w.tracker.verifyNonSegmentFiles(), err)
	if err == nil && w.mustSaveTailSegment && w.trackedFile.lastWrite.Load() != nil {
		err = saveTailSegment(w.tracker.metaStore, w.trackedFile)
		w.mustSaveTailSegment = err != nil
	}
	return err
}

// trackedMetaStore wraps the metadata store to verify the tracked files whenever the term or vote is updated.
type trackedMetaStore struct {
	types.MetaStore
	tracker *requiredFileTracker
}

// SetStable implements types.MetaStore.
func (m trackedMetaStore) SetStable(key, value []byte) error {
	if err := m.tracker.verifyNonSegmentFiles(); err != nil { // bbolt crashes on a truncated file
		return err
	}
	return cmp.Or(m.MetaStore.SetStable(key, value), m.tracker.verifyAll())
}
