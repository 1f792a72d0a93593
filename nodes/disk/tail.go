//go:build unix

package disk

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"

	"github.com/hashicorp/raft-wal/metadb"
	walsegment "github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

const tailSegmentKey = "disk/tail"

// tailSegmentRecord identifies the newest segment that may contain acknowledged entries. raft-wal
// adds a segment to its metadata before creating the file, so the metadata alone cannot distinguish
// a crash from a lost file.
type tailSegmentRecord struct {
	Name string `json:"name"`
	Size int64  `json:"size"`
}

func saveTailSegment(meta types.MetaStore, f *trackedFile) error {
	if err := SyncDir(filepath.Dir(f.path)); err != nil {
		return err
	}
	value, err := json.Marshal(tailSegmentRecord{f.info.Name(), f.info.Size()})
	if err != nil {
		return err
	}
	return meta.SetStable([]byte(tailSegmentKey), value)
}

// checkLogFiles returns ErrCorrupt if a log file is missing. Without this check, raft-wal would
// silently recreate a missing last segment, or delete all segments if the metadata file was lost.
func checkLogFiles(meta types.MetaStore, logPath string) (err error) {
	missingFileError := func(name string) error {
		return fmt.Errorf("%w: %s is missing or truncated: put it back if it was moved; "+
			"otherwise treat the disk as lost and see docs/troubleshoot/disaster-recovery.md", ErrCorrupt, filepath.Join(logPath, name))
	}
	if info, err := os.Stat(filepath.Join(logPath, metadb.FileName)); err == nil && !isValidBoltFileSize(info.Size()) {
		return missingFileError(metadb.FileName)
	}
	// bbolt maps the metadata file into memory, and panics or faults if it lacks a page that is in use.
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("%w (%v)", missingFileError(metadb.FileName), cause)
		}
	}()
	state, err := meta.Load(logPath)
	if err != nil {
		return fmt.Errorf("disk: failed to open the log in %s: %w", logPath, err)
	}
	if len(state.Segments) == 0 {
		files, err := os.ReadDir(logPath)
		if slices.ContainsFunc(files, func(f fs.DirEntry) bool { return filepath.Ext(f.Name()) == ".wal" }) {
			return missingFileError(metadb.FileName)
		}
		return err
	}
	var tail tailSegmentRecord
	value, err := meta.GetStable([]byte(tailSegmentKey))
	if len(value) > 0 {
		err = json.Unmarshal(value, &tail)
	}
	if err != nil {
		return fmt.Errorf("%w: %s: %w", ErrCorrupt, filepath.Join(logPath, metadb.FileName), err)
	}
	for _, s := range state.Segments {
		name := walsegment.FileName(s)
		if s.SealTime.IsZero() && name != tail.Name {
			continue // it has no acknowledged entries yet
		}
		info, err := os.Stat(filepath.Join(logPath, name))
		if errors.Is(err, fs.ErrNotExist) || err == nil && name == tail.Name && info.Size() < tail.Size {
			return missingFileError(name)
		}
	}
	return nil
}

// isValidBoltFileSize reports whether bbolt could have written a file of this size. It starts with
// four pages and only adds whole pages. Larger page sizes are multiples of minPageSize.
func isValidBoltFileSize(size int64) bool {
	const minPageSize = 4096
	return size >= 4*minPageSize && size%minPageSize == 0
}
