package stores

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/hashicorp/raft-wal/types"
	"github.com/jonboulle/clockwork"

	"lockstep/internal/testprobe"
)

// segmentFiler wraps raft-wal's segment filer. It tracks rotations, detects lost entries, and can open sealed
// segments that have no index, which raft-wal 0.4.0 cannot read.
type segmentFiler struct {
	types.SegmentFiler
	files           Files
	dir             string
	rotationTracker *rotationTracker
	deletionQueue   *deletionQueue
}

// Delete removes a segment's file, possibly later.
func (f segmentFiler) Delete(baseIndex, id uint64) error {
	return f.deletionQueue.runOrEnqueue(func() error { return f.SegmentFiler.Delete(baseIndex, id) })
}

// Create creates a segment.
func (f segmentFiler) Create(info types.SegmentInfo) (types.SegmentWriter, error) {
	w, err := f.SegmentFiler.Create(info)
	f.rotationTracker.markFinished()
	if err != nil {
		return nil, err
	}
	return sealDetectingWriter{w, f.rotationTracker}, nil
}

// RecoverTail opens the segment that the log was appending to.
func (f segmentFiler) RecoverTail(info types.SegmentInfo) (types.SegmentWriter, error) {
	w, err := f.SegmentFiler.RecoverTail(info)
	if err != nil {
		return nil, f.annotateCorruption(info, err)
	}
	if err := checkRecoveredSegment(f.files, f.dir, info, w.LastIndex()); err != nil {
		return nil, errors.Join(err, w.Close())
	}
	return sealDetectingWriter{w, f.rotationTracker}, nil
}

// Open opens a sealed segment. When the tail of the log is truncated, raft-wal seals the segment without writing
// an index and then cannot read it after a restart. In that case Open rebuilds the index by scanning the frames.
func (f segmentFiler) Open(info types.SegmentInfo) (types.SegmentReader, error) {
	if info.IndexStart != 0 {
		r, err := f.SegmentFiler.Open(info)
		return r, f.annotateCorruption(info, err)
	}
	testprobe.Reached(testprobe.DiskRebuiltSegmentIndex)
	return f.RecoverTail(info)
}

// annotateCorruption adds the file name and advice to raft-wal's error about a damaged segment header.
func (f segmentFiler) annotateCorruption(info types.SegmentInfo, err error) error {
	if errors.Is(err, types.ErrCorrupt) {
		return damagedSegmentError(f.dir, info, err.Error())
	}
	return err
}

// finishInterruptedSeal marks the last segment as sealed if the process crashed between filling it and updating
// the metadata. Without this, raft-wal would reject all future appends. The index in the file may be
// torn, so it is ignored and segmentFiler.Open rebuilds it.
func finishInterruptedSeal(meta types.MetaStore, files types.SegmentFiler, logDir string, clock clockwork.Clock) error {
	state, err := meta.Load(logDir)
	if err != nil || len(state.Segments) == 0 {
		return err
	}
	tail := &state.Segments[len(state.Segments)-1]
	if !tail.SealTime.IsZero() {
		return nil
	}
	sealed, last, err := inspectTailSegment(files, *tail)
	if err != nil || !sealed {
		return err
	}
	testprobe.Reached(testprobe.DiskFinishedInterruptedSeal)
	now := clock.Now() // the timestamps are only informational
	next := types.SegmentInfo{
		ID: state.NextSegmentID, BaseIndex: last + 1, MinIndex: last + 1,
		Codec: tail.Codec, CreateTime: now, SizeLimit: tail.SizeLimit,
	}
	state.NextSegmentID++
	if last < tail.BaseIndex {
		// Nothing in this segment was ever acknowledged, so a new one replaces it.
		next.BaseIndex, next.MinIndex = tail.BaseIndex, tail.BaseIndex
		*tail = next
	} else {
		tail.SealTime, tail.MaxIndex = now, last
		state.Segments = append(state.Segments, next)
	}
	if err := meta.CommitState(state); err != nil {
		return fmt.Errorf("failed to seal the last segment: %w", err)
	}
	return nil
}

// inspectTailSegment reports whether the last segment is full, and returns the index of its last entry.
func inspectTailSegment(files types.SegmentFiler, info types.SegmentInfo) (sealed bool, last uint64, err error) {
	w, err := files.RecoverTail(info)
	if errors.Is(err, fs.ErrNotExist) {
		return false, 0, nil // raft-wal will create the missing file
	}
	if err != nil {
		return false, 0, err
	}
	sealed, _, err = w.Sealed()
	return sealed, w.LastIndex(), errors.Join(err, w.Close())
}
