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

// retryAfter is the delay before a failed backup is retried. It is capped at the backup interval.
const retryAfter = time.Minute

// pollInterval is how often to check whether the epoch has changed or a range has moved to this cluster.
const pollInterval = time.Second

// arrivalSuffix marks the extra backups taken after a range moves to this cluster. Only the newest is
// kept, and it does not count toward Schedule.Keep, so frequent moves cannot displace regular backups.
const arrivalSuffix = ".arrival"

// Schedule writes periodic backups.
type Schedule struct {
	Directory string
	// Series is the prefix of this schedule's file names.
	Series string
	Every  time.Duration
	Keep   int
	// MinFree is the number of bytes that a backup must leave free on the disk.
	MinFree uint64
	// Free returns the number of free bytes on a directory's file system. It is required if MinFree is set.
	Free func(directory string) (uint64, error)
	// Source writes a backup. Report receives the state after each attempt and must not modify it.
	Source func(io.Writer) (backup.Header, error)
	Report func(*lockstepv1.ScheduledBackups)
	// Epoch returns the epoch of the node's state, or 0 while the node cannot serve.
	Epoch func() uint64
	// LastArrival identifies the most recent move of a range to this cluster. A backup includes that
	// range only if its LastToken is at least the returned value.
	LastArrival func() uint64
	Logger      *slog.Logger
}

// Run writes backups until ctx is canceled. After a restart, the interval is measured from the newest
// file. Failed attempts are retried and leave earlier backups intact. A new epoch, or a range arriving
// from another cluster, triggers an immediate backup.
func (s *Schedule) Run(ctx context.Context) {
	state := &lockstepv1.ScheduledBackups{Directory: s.Directory, IntervalNs: int64(s.Every)}
	wait, newest := s.first(state), s.newestHeader(s.Series)
	s.Report(state)
	due := time.Now().Add(wait)
	epoch, token := newest.Epoch, max(newest.LastToken, s.newestHeader(s.Series+arrivalSuffix).LastToken)
	for s.await(ctx, wait, epoch, token) {
		began := time.Now()
		next := &lockstepv1.ScheduledBackups{
			Directory: s.Directory, IntervalNs: int64(s.Every), Failures: state.GetFailures(),
			LastUnixNs: state.GetLastUnixNs(), LastFile: state.GetLastFile(), LastBytes: state.GetLastBytes(),
		}
		if now := s.Epoch(); now > epoch { // the last backup predates a restore or recovery
			epoch, due = now, began
			next.LastUnixNs = 0
			next.LastFile = ""
			next.LastBytes = 0
		}
		token = max(token, s.LastArrival()) // if the backup fails, retry on the timer rather than on every poll
		regular := !began.Before(due)
		saved, err := s.once(began, regular)
		if regular && err == nil {
			due = time.Now().Add(s.Every)
		}
		wait = time.Until(due)
		if saved.File != "" {
			epoch = max(epoch, saved.Backup.Epoch)
			token = max(token, saved.Backup.LastToken)
			next.LastUnixNs = saved.Backup.SavedAt.UnixNano()
			next.LastFile = saved.File
			next.LastBytes = uint64(saved.Bytes)
			s.Logger.Info("wrote a backup", "file", saved.File, "bytes", saved.Bytes, "index", saved.Backup.Index, "took", time.Since(began))
		}
		if err != nil {
			wait = min(retryAfter, s.Every)
			next.Problem = err.Error()
			next.Failures++
			s.Logger.Error("backup failed; retrying", "error", err, "directory", s.Directory, "again_in", wait)
		}
		state = next
		s.Report(state)
	}
}

// await blocks until the next backup is due. That happens when wait has elapsed, s.Epoch exceeds
// epoch, or s.LastArrival exceeds token. It returns false if ctx is canceled first.
//
// Earlier epochs are ignored. Nodes that lost their disks may form an empty cluster by mistake, and an
// immediate backup would make that empty state the newest backup.
func (s *Schedule) await(ctx context.Context, wait time.Duration, epoch, token uint64) bool {
	for due := time.After(wait); ; {
		select {
		case <-ctx.Done():
			return false
		case <-due:
			return true
		case <-time.After(pollInterval):
			if s.Epoch() > epoch || s.LastArrival() > token {
				return true
			}
		}
	}
}

// first returns the delay until the next backup, and records the newest existing backup in state.
func (s *Schedule) first(state *lockstepv1.ScheduledBackups) time.Duration {
	files, at, err := List(s.Directory, s.Series)
	if err != nil { // report it at startup, while an operator is watching
		state.Problem = err.Error()
		s.Logger.Error("failed to read backup directory", "error", err)
	}
	if len(files) == 0 {
		return min(retryAfter, s.Every) // allow time for the node to join its cluster
	}
	last := len(files) - 1
	state.LastFile, state.LastUnixNs = files[last], at[last].UnixNano()
	return min(max(min(retryAfter, s.Every), time.Until(at[last].Add(s.Every))), s.Every)
}

// newestHeader returns the header of the newest backup of a series. It is zero if there is none, or
// if the file is unreadable or damaged.
func (s *Schedule) newestHeader(series string) backup.Header {
	files, _, _ := List(s.Directory, series)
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

func (s *Schedule) once(now time.Time, regular bool) (Saved, error) {
	series, keep := s.Series, s.Keep
	if !regular {
		series, keep = s.Series+arrivalSuffix, 1
	}
	if _, _, err := List(s.Directory, s.Series); err != nil {
		return Saved{}, err
	}
	saved, err := Add(s.Directory, series, now, func(w io.Writer) error {
		if s.MinFree > 0 {
			w = &spaceCheckingWriter{Writer: w, directory: s.Directory, minFree: s.MinFree, free: s.Free}
		}
		_, err := s.Source(w)
		return err
	})
	if err != nil {
		return Saved{}, err
	}
	if _, err := Prune(s.Directory, series, saved.Backup.ClusterID, keep, now); err != nil {
		return saved, fmt.Errorf("backup succeeded, but failed to remove old backups: %w", err)
	}
	return saved, nil
}
