//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"time"

	"lockstep/api/health"
	"lockstep/cmd/internal/nodeconfig"
	"lockstep/internal/prose"
	"lockstep/nodes"
	"lockstep/nodes/disk"
)

const (
	hostCheckInterval   = 2 * time.Second
	lowDiskWarningBytes = 1_000_000_000
)

// hostMonitor detects problems with the node's directories and listeners. Checks run in the background, so that
// an idle node still notices problems and a stalled disk cannot block a health probe.
type hostMonitor struct {
	nodeID string

	mu sync.Mutex
	// permanentProblems last until the node restarts.
	permanentProblems health.Problems
	checks            []*hostCheck
}

type hostCheck struct {
	// startedAt is zero between checks. If a check takes longer than nodes.DiskStallThreshold, problemsIfStalled is
	// reported instead of lastProblems.
	startedAt                       time.Time
	lastProblems, problemsIfStalled health.Problems
}

// start monitors the node's directories until ctx is canceled. It calls halt if the node has lost data.
func (m *hostMonitor) start(ctx context.Context, s *nodeconfig.Settings, data *disk.Directory, auditing bool, halt func(error)) {
	m.startPeriodicCheck(ctx, health.DiskStalled, "disk", func() health.Problems {
		if err := data.VerifyFiles(); err != nil && ctx.Err() == nil {
			halt(err)
		}
		return diskProblems(s, data.ProbeWrites(), freeDiskSpace(data))
	})
	if auditing {
		m.watchDirectory(ctx, health.AuditFailing, "audit records", s.AuditDirectory())
	} else if s.Audit.MaxSize > 0 {
		m.addPermanentProblem(health.AuditFailing, m.nodeID+" could not open its audit log", "see its log for the cause, then restart it")
	}
	if s.Backup.Directory != "" {
		m.watchDirectory(ctx, health.BackupFailing, "backups", s.Backup.Directory)
	} else if !s.Backup.SuppressMissingWarning {
		m.addPermanentProblem(health.NoBackups, m.nodeID+" has no backups configured", "set backup.directory on at least one node")
	}
}

func (m *hostMonitor) watchDirectory(ctx context.Context, code health.Code, contents, path string) {
	m.startPeriodicCheck(ctx, code, "directory for "+contents, func() (all health.Problems) {
		if err := disk.CheckWritable(path); err != nil {
			all.Add(code, m.nodeID, fmt.Sprintf("%s cannot write %s to %s: %v", m.nodeID, contents, path, err),
				"check that the directory exists, is writable, and has space")
		}
		return all
	})
}

// startPeriodicCheck runs check in the background. If it hangs, the monitor reports a problem with
// stallCode.
func (m *hostMonitor) startPeriodicCheck(ctx context.Context, stallCode health.Code, subject string, check func() health.Problems) {
	c := new(hostCheck)
	c.problemsIfStalled.Add(stallCode, m.nodeID, "the "+subject+" on "+m.nodeID+" is stalled", "check the volume and the kernel log")
	m.mu.Lock()
	defer m.mu.Unlock()
	m.checks = append(m.checks, c)
	go func() {
		for ctx.Err() == nil {
			m.mu.Lock()
			c.startedAt = time.Now()
			m.mu.Unlock()
			found := check()
			m.mu.Lock()
			c.startedAt, c.lastProblems = time.Time{}, found
			m.mu.Unlock()
			select {
			case <-ctx.Done():
			case <-time.After(hostCheckInterval):
			}
		}
	}()
}

func (m *hostMonitor) addPermanentProblem(code health.Code, message, advice string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.permanentProblems.Add(code, m.nodeID, message, advice)
}

func (m *hostMonitor) currentProblems() health.Problems {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := slices.Clone(m.permanentProblems)
	for _, c := range m.checks {
		if !c.startedAt.IsZero() && time.Since(c.startedAt) > nodes.DiskStallThreshold {
			all = append(all, c.problemsIfStalled...)
		} else {
			all = append(all, c.lastProblems...)
		}
	}
	return all
}

// diskProblems returns any disk health problems, based on the error from a test write and the amount
// of free space.
func diskProblems(s *nodeconfig.Settings, probe error, free nodeconfig.ByteSize) (all health.Problems) {
	subject := "the disk on " + s.NodeID
	errno, _ := errors.AsType[syscall.Errno](probe) // omit the path, since health endpoints are unauthenticated
	switch {
	case errno == syscall.EMFILE, errno == syscall.ENFILE:
		all.Add(health.NoFileDescriptors, s.NodeID, s.NodeID+" has no file descriptors left",
			"raise the open file limit (LimitNOFILE in systemd)")
	case errno == syscall.ENOSPC, errno == syscall.EDQUOT, free < s.Disk.SegmentSize:
		all.Add(health.DiskFull, s.NodeID, subject+" is full", "free some space or inodes; the node halts when it needs a new file")
	case probe != nil:
		all.Add(health.DiskUnwritable, s.NodeID, subject+" is not writable: "+errno.Error(),
			"check the mount, the permissions and the kernel log")
	case free < max(lowDiskWarningBytes, s.Disk.MinFreeSpace):
		all.Add(health.DiskLow, s.NodeID, subject+" is nearly full: "+prose.FormatBytes(int64(free))+" available",
			"free some space"+prose.TextIf(free < s.Disk.MinFreeSpace,
				" before you stop the node, because it cannot restart with less than disk.min-free"))
	}
	return all
}
