//go:build unix

package backupfiles

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/backup"
)

// retryDelay is the delay before a failed backup is retried. It is capped at the backup interval.
const retryDelay = time.Minute

// epochAndMovePollInterval is how often to check whether the epoch has changed or a range has moved to this cluster.
const epochAndMovePollInterval = time.Second

// postMoveBackupSuffix marks the extra backups taken after a range moves to this cluster. Only the newest is
// kept, and it does not count toward Scheduler.MaxBackups, so frequent moves cannot displace regular backups.
const postMoveBackupSuffix = ".arrival"

// Scheduler writes periodic backups.
type Scheduler struct {
	Directory string
	// SeriesName is the prefix of this schedule's file names.
	SeriesName string
	Interval   time.Duration
	MaxBackups int
	// MinFreeBytes is the number of bytes that a backup must leave free on the disk.
	MinFreeBytes uint64
	// FreeBytes returns the free space on a directory's file system. It is required if MinFreeBytes is
	// set.
	FreeBytes func(directory string) (uint64, error)
	// WriteBackup writes a backup. OnStatus receives the state after each attempt and must not modify
	// it.
	WriteBackup func(io.Writer) (backup.Header, error)
	OnStatus    func(*lockstepv1.ScheduledBackups)
	// CurrentEpoch returns the epoch of the node's state, or 0 while the node cannot serve.
	CurrentEpoch func() uint64
	// LastIncomingMoveToken identifies the most recent move of a range to this cluster. A backup includes that
	// range only if its LastToken is at least the returned value.
	LastIncomingMoveToken func() uint64
	Logger                *slog.Logger
}

// Run writes backups until ctx is canceled. After a restart, the interval is measured from the newest
// file. Failed attempts are retried and leave earlier backups intact. A new epoch, or a range arriving
// from another cluster, triggers an immediate backup.
func (s *Scheduler) Run(ctx context.Context) {
	state := &lockstepv1.ScheduledBackups{Directory: s.Directory, IntervalNs: int64(s.Interval)}
	wait, newest := s.computeInitialDelay(state), s.newestHeader(s.SeriesName)
	s.OnStatus(state)
	due := time.Now().Add(wait)
	epoch, token := newest.Epoch, max(newest.LastToken, s.newestHeader(s.SeriesName+postMoveBackupSuffix).LastToken)
	for s.waitUntilDue(ctx, wait, epoch, token) {
		startedAt := time.Now()
		next := &lockstepv1.ScheduledBackups{
			Directory: s.Directory, IntervalNs: int64(s.Interval), Failures: state.GetFailures(),
			LastUnixNs: state.GetLastUnixNs(), LastFile: state.GetLastFile(), LastBytes: state.GetLastBytes(),
		}
		if now := s.CurrentEpoch(); now > epoch { // the last backup predates a restore or recovery
			epoch, due = now, startedAt
			next.LastUnixNs = 0
			next.LastFile = ""
			next.LastBytes = 0
		}
		token = max(token, s.LastIncomingMoveToken()) // if the backup fails, retry on the timer rather than on every poll
		regular := !startedAt.Before(due)
		saved, err := s.backUpAndPrune(startedAt, regular)
		if regular && err == nil {
			due = time.Now().Add(s.Interval)
		}
		wait = time.Until(due)
		if saved.File != "" {
			epoch = max(epoch, saved.BackupHeader.Epoch)
			token = max(token, saved.BackupHeader.LastToken)
			next.LastUnixNs = saved.BackupHeader.SavedAt.UnixNano()
			next.LastFile = saved.File
			next.LastBytes = uint64(saved.SizeBytes)
			s.Logger.Info("wrote a backup", "file", saved.File, "bytes", saved.SizeBytes, "index",
				saved.BackupHeader.Index, "took", time.Since(startedAt))
		}
		if err != nil {
			wait = min(retryDelay, s.Interval)
			next.Problem = err.Error()
			next.Failures++
			s.Logger.Error("backup failed; retrying", "error", err, "directory", s.Directory, "again_in", wait)
		}
		state = next
		s.OnStatus(state)
	}
}

// waitUntilDue blocks until wait has elapsed, s.CurrentEpoch exceeds epoch, or s.LastIncomingMoveToken
// exceeds token. It returns false if ctx is canceled first.
//
// Earlier epochs are ignored. Nodes that lost their disks may form an empty cluster by mistake, and an
// immediate backup would make that empty state the newest backup.
func (s *Scheduler) waitUntilDue(ctx context.Context, wait time.Duration, epoch, token uint64) bool {
	for due := time.After(wait); ; {
		select {
		case <-ctx.Done():
			return false
		case <-due:
			return true
		case <-time.After(epochAndMovePollInterval):
			if s.CurrentEpoch() > epoch || s.LastIncomingMoveToken() > token {
				return true
			}
		}
	}
}

// computeInitialDelay returns the delay until the next backup, and records the newest existing backup in state.
func (s *Scheduler) computeInitialDelay(state *lockstepv1.ScheduledBackups) time.Duration {
	files, timestamps, err := ListSeries(s.Directory, s.SeriesName)
	if err != nil { // report it at startup, while an operator is watching
		state.Problem = err.Error()
		s.Logger.Error("failed to read backup directory", "error", err)
	}
	if len(files) == 0 {
		return min(retryDelay, s.Interval) // allow time for the node to join its cluster
	}
	last := len(files) - 1
	state.LastFile, state.LastUnixNs = files[last], timestamps[last].UnixNano()
	return min(max(min(retryDelay, s.Interval), time.Until(timestamps[last].Add(s.Interval))), s.Interval)
}

// newestHeader returns the header of the newest backup of a series. It is zero if there is none, or
// if the file is unreadable or damaged.
func (s *Scheduler) newestHeader(series string) backup.Header {
	files, _, _ := ListSeries(s.Directory, series)
	if len(files) == 0 {
		return backup.Header{}
	}
	f, err := os.Open(files[len(files)-1])
	if err != nil {
		return backup.Header{}
	}
	defer f.Close()
	h, err := backup.Verify(f)
	if err != nil {
		return backup.Header{}
	}
	return h
}

func (s *Scheduler) backUpAndPrune(now time.Time, regular bool) (SavedFile, error) {
	series, keep := s.SeriesName, s.MaxBackups
	if !regular {
		series, keep = s.SeriesName+postMoveBackupSuffix, 1
	}
	if _, _, err := ListSeries(s.Directory, s.SeriesName); err != nil {
		return SavedFile{}, err
	}
	saved, err := AddToSeries(s.Directory, series, now, func(w io.Writer) error {
		if s.MinFreeBytes > 0 {
			w = &spaceCheckingWriter{Writer: w, directory: s.Directory, minFreeBytes: s.MinFreeBytes, freeBytesFunc: s.FreeBytes}
		}
		_, err := s.WriteBackup(w)
		return err
	})
	if err != nil {
		return SavedFile{}, err
	}
	if _, err := Prune(s.Directory, series, saved.BackupHeader.ClusterID, keep, now); err != nil {
		return saved, fmt.Errorf("backup succeeded, but failed to remove old backups: %w", err)
	}
	return saved, nil
}
