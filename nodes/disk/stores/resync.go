package stores

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// resyncLogTail flushes log writes that the previous process may not have synced.
//
// A process that is killed between a write and its sync leaves entries that the next process reads.
// Raft would acknowledge them, since it only checks that they are in the log, and a power failure
// would then lose them. A later sync does not help if an earlier one failed, because Linux marks
// the bytes as clean after the failure and does not write them again. They are therefore written
// once more.
//
// Only the last segment can contain such bytes, because a segment is recorded as full only after it
// was synced. If raft-wal created a file and was killed, the file's name may not be durable either.
func resyncLogTail(meta types.MetaStore, files Files, logDir string) error {
	state, err := meta.Load(logDir)
	if err != nil {
		return err
	}
	if len(state.Segments) > 0 {
		tail := state.Segments[len(state.Segments)-1]
		err := rewriteAndSync(files, logDir, segment.FileName(tail))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("failed to sync the last segment: %w", err)
		}
	}
	if err := files.SyncDir(logDir); err != nil {
		return fmt.Errorf("failed to sync the directory: %w", err)
	}
	return nil
}

// rewriteAndSync rewrites a file in place and syncs it, skipping regions that were never written.
func rewriteAndSync(files Files, dir, name string) (err error) {
	f, err := files.OpenWriter(dir, name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	chunk := make([]byte, resyncChunkSize)
	for offset := int64(0); ; offset += resyncChunkSize {
		n, err := f.ReadAt(chunk, offset)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if slices.ContainsFunc(chunk[:n], func(b byte) bool { return b != 0 }) {
			if _, err := f.WriteAt(chunk[:n], offset); err != nil {
				return err
			}
		}
		if n < len(chunk) {
			return f.Sync()
		}
	}
}
