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

// retryAfter is the pause after a failed backup, unless backups are more frequent.
const retryAfter = time.Minute

// epochPollInterval is how often a schedule asks for the epoch.
const epochPollInterval = time.Second

// Schedule writes backups regularly.
type Schedule struct {
	Directory string
	// Series is the prefix of this schedule's file names.
	Series string
	Every  time.Duration
	Keep   int
	// MinFree is the free space that a backup leaves on its disk.
	MinFree uint64
	// Free returns the free bytes on a directory's file system. It is required if MinFree is set.
	Free func(directory string) (uint64, error)
	// Source writes a backup. Report gets the state after each attempt, and must not change it.
	Source func(io.Writer) (backup.Header, error)
	Report func(*lockstepv1.ScheduledBackups)
	// Epoch returns the epoch of the node's state, or 0 while the node cannot serve.
	Epoch  func() uint64
	Logger *slog.Logger
}

// Run writes backups until ctx ends. After a restart it counts the interval from the newest file. A
// failed attempt is repeated, and changes no earlier backup. The first backup of an epoch is written at once.
func (s *Schedule) Run(ctx context.Context) {
	state := &lockstepv1.ScheduledBackups{Directory: s.Directory, EveryNs: int64(s.Every)}
	wait, epoch := s.first(state)
	s.Report(state)
	for s.await(ctx, wait, epoch) {
		next := &lockstepv1.ScheduledBackups{
			Directory: s.Directory, EveryNs: int64(s.Every), Failures: state.GetFailures(),
			LastUnixNs: state.GetLastUnixNs(), LastFile: state.GetLastFile(), LastBytes: state.GetLastBytes(),
		}
		if now := s.Epoch(); now > epoch { // the last one lacks what a restore or a recovery has changed
			epoch = now
			next.LastUnixNs = 0
			next.LastFile = ""
			next.LastBytes = 0
		}
		wait = s.Every
		began := time.Now()
		saved, err := s.once(began)
		if saved.File != "" {
			epoch = max(epoch, saved.Backup.Epoch)
			next.LastUnixNs = saved.Backup.Saved.UnixNano()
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

// await returns true after wait, or as soon as the node serves in a later epoch. It returns false if ctx ends first.
// An earlier epoch does not count: nodes that have lost their disks may form an empty cluster by mistake, and its backup
// must not become the newest one early.
func (s *Schedule) await(ctx context.Context, wait time.Duration, epoch uint64) bool {
	for due := time.After(wait); ; {
		select {
		case <-ctx.Done():
			return false
		case <-due:
			return true
		case <-time.After(epochPollInterval):
			if s.Epoch() > epoch {
				return true
			}
		}
	}
}

// first returns when the next backup is due, and the epoch of the newest existing one, which it also records in state.
func (s *Schedule) first(state *lockstepv1.ScheduledBackups) (wait time.Duration, epoch uint64) {
	files, at, err := List(s.Directory, s.Series)
	if err != nil { // report it at startup, while an operator is watching
		state.Problem = err.Error()
		s.Logger.Error("the directory for backups cannot be used", "error", err)
	}
	if len(files) == 0 {
		return min(retryAfter, s.Every), 0 // until the node takes part in its cluster
	}
	last := len(files) - 1
	state.LastFile, state.LastUnixNs = files[last], at[last].UnixNano()
	return min(max(min(retryAfter, s.Every), time.Until(at[last].Add(s.Every))), s.Every), epochOf(files[last])
}

// epochOf returns the epoch of a backup, or 0 if the file is unreadable or damaged.
func epochOf(file string) uint64 {
	f, err := os.Open(file)
	if err != nil {
		return 0
	}
	defer f.Close()
	h, err := backup.Check(f)
	if err != nil {
		return 0
	}
	return h.Epoch
}

func (s *Schedule) once(now time.Time) (Saved, error) {
	if _, _, err := List(s.Directory, s.Series); err != nil {
		return Saved{}, err
	}
	saved, err := Add(s.Directory, s.Series, now, func(w io.Writer) error {
		if s.MinFree > 0 {
			w = &spaceCheckingWriter{Writer: w, directory: s.Directory, minFree: s.MinFree, free: s.Free}
		}
		_, err := s.Source(w)
		return err
	})
	if err != nil {
		return Saved{}, err
	}
	if _, err := Prune(s.Directory, s.Series, saved.Backup.ClusterID, s.Keep, now); err != nil {
		return saved, fmt.Errorf("the backup is complete, but older ones cannot be removed: %w", err)
	}
	return saved, nil
}
