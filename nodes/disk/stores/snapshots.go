package stores

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"log/slog"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/raft"

	"lockstep/internal/testprobe"
)

var (
	_ raft.SnapshotStore = (*snapshotStore)(nil)
	_ raft.SnapshotSink  = (*snapshotSink)(nil)
)

const (
	// SnapshotSuffix is the file extension of a complete snapshot.
	SnapshotSuffix  = ".snapshot"
	temporarySuffix = ".tmp"
)

// snapshotStore keeps the newest two snapshots, each in its own file.
type snapshotStore struct {
	files  Files
	dir    string
	logger *slog.Logger
	// mu is held while the set of files changes.
	mu              sync.Mutex
	tempFileCounter uint64
}

// openSnapshotStore deletes unfinished snapshots and verifies the newest one. It syncs the
// directory first, because the log may already have been truncated for a snapshot whose rename is
// not yet durable.
func openSnapshotStore(files Files, dir string, logger *slog.Logger) (*snapshotStore, error) {
	s := &snapshotStore{files: files, dir: dir, logger: logger}
	if err := files.SyncDir(dir); err != nil {
		return nil, fmt.Errorf("disk: failed to sync %s: %w", dir, err)
	}
	names, err := files.ListDir(dir)
	if err != nil {
		return nil, fmt.Errorf("disk: %w", err)
	}
	for _, name := range names {
		if !strings.HasSuffix(name, temporarySuffix) {
			continue
		}
		testprobe.Reached(testprobe.DiskDeletedUnfinishedSnapshot)
		if err := files.Delete(dir, name); err != nil {
			return nil, fmt.Errorf("disk: %w", err)
		}
	}
	kept, err := s.List()
	if err != nil {
		return nil, err
	}
	if len(kept) > 0 {
		f, err := s.openFile(kept[0].ID + SnapshotSuffix)
		if err != nil {
			return nil, err
		}
		if err := errors.Join(f.verifyChecksum(), f.Close()); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// List returns the snapshots, newest first.
func (s *snapshotStore) List() ([]*raft.SnapshotMeta, error) {
	names, err := s.files.ListDir(s.dir)
	if err != nil {
		return nil, fmt.Errorf("disk: %w", err)
	}
	var kept []*raft.SnapshotMeta
	for _, name := range names {
		if !strings.HasSuffix(name, SnapshotSuffix) {
			continue
		}
		meta, err := s.readMeta(name)
		if errors.Is(err, fs.ErrNotExist) {
			continue // a newer snapshot has just replaced it
		}
		if err != nil {
			return nil, err
		}
		if meta.ID+SnapshotSuffix != name {
			return nil, fmt.Errorf("%w: %s has the wrong snapshot ID %s", ErrCorrupt, path.Join(s.dir, name), meta.ID)
		}
		kept = append(kept, meta)
	}
	slices.SortFunc(kept, func(a, b *raft.SnapshotMeta) int {
		return cmp.Or(cmp.Compare(b.Index, a.Index), cmp.Compare(b.Term, a.Term))
	})
	return kept, nil
}

func (s *snapshotStore) readMeta(name string) (*raft.SnapshotMeta, error) {
	f, err := s.openFile(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.readMeta()
}

// Open verifies the whole snapshot, then opens it.
func (s *snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if id != path.Base(id) {
		return nil, nil, fmt.Errorf("disk: invalid snapshot ID %q", id)
	}
	f, err := s.openFile(id + SnapshotSuffix)
	if err != nil {
		return nil, nil, err
	}
	err = f.verifyChecksum()
	var meta *raft.SnapshotMeta
	if err == nil {
		meta, err = f.readMeta()
	}
	if err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	data := io.NewSectionReader(f, int64(len(snapshotMagic)), meta.Size)
	return meta, &snapshotReader{Reader: bufio.NewReaderSize(data, snapshotBufferSize), Closer: f}, nil
}

type snapshotReader struct {
	io.Reader
	io.Closer
}

// Create begins a snapshot in a temporary file.
func (s *snapshotStore) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, _ raft.Transport,
) (raft.SnapshotSink, error) {
	meta := raft.SnapshotMeta{
		Version: version, ID: fmt.Sprintf("%020d-%020d", index, term), Index: index, Term: term,
		Configuration: configuration, ConfigurationIndex: configurationIndex,
	}
	s.mu.Lock()
	s.tempFileCounter++
	name := fmt.Sprintf("%s-%d%s", meta.ID, s.tempFileCounter, temporarySuffix)
	s.mu.Unlock()
	f, err := s.files.Create(s.dir, name, 0 /* no preallocation */)
	if err != nil {
		return nil, fmt.Errorf("disk: %w", err)
	}
	sink := &snapshotSink{store: s, meta: meta, tempName: name, file: f, checksum: crc32.New(crc32cTable)}
	sink.writer = bufio.NewWriterSize(io.MultiWriter(io.NewOffsetWriter(f, 0), sink.checksum), snapshotBufferSize)
	if _, err := sink.writer.WriteString(snapshotMagic); err != nil {
		return nil, errors.Join(fmt.Errorf("disk: %w", err), sink.Cancel())
	}
	return sink, nil
}

func (s *snapshotStore) deleteOldSnapshots() error {
	kept, err := s.List()
	if err != nil {
		return err
	}
	for _, old := range kept[min(RetainedSnapshots, len(kept)):] {
		if err := s.files.Delete(s.dir, old.ID+SnapshotSuffix); err != nil {
			return fmt.Errorf("disk: %w", err)
		}
		s.logger.Debug("removed an old snapshot", "id", old.ID)
	}
	return nil
}
