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
	// hostCheckInterval is the interval between directory checks.
	hostCheckInterval = 2 * time.Second
	// lowDisk is the threshold for the low disk space warning, in bytes.
	lowDisk = 1_000_000_000
)

// hostMonitor detects problems with the node's directories and listeners. Checks run in the background, so that
// an idle node still notices problems and a stalled disk cannot block a health probe.
type hostMonitor struct {
	node string

	mu sync.Mutex
	// permanent problems last until the node restarts.
	permanent health.Problems
	checks    []*hostCheck
}

// hostCheck is the state of one periodic check.
type hostCheck struct {
	// began is the start time of the check in progress, or zero between checks. found holds the last
	// result. If a check takes longer than nodes.DiskStallThreshold, stalled is reported instead.
	began          time.Time
	found, stalled health.Problems
}

// start monitors the node's directories until ctx is canceled. It calls halt if the node has lost data.
func (m *hostMonitor) start(ctx context.Context, s *nodeconfig.Settings, data *disk.Directory, auditing bool, halt func(error)) {
	m.watch(ctx, health.DiskStalled, "disk", func() health.Problems {
		if err := data.VerifyFiles(); err != nil && ctx.Err() == nil {
			halt(err)
		}
		return diskProblems(s, data.ProbeWrites(), free(data))
	})
	if auditing {
		m.watchDirectory(ctx, health.AuditFailing, "audit records", s.AuditDirectory())
	} else if s.Audit.Size > 0 {
		m.report(health.AuditFailing, m.node+" could not open its audit log", "see its log for the cause, then restart it")
	}
	if s.Backup.Directory != "" {
		m.watchDirectory(ctx, health.BackupFailing, "backups", s.Backup.Directory)
	} else if !s.Backup.Optional {
		m.report(health.NoBackups, m.node+" has no backups configured", "set backup.directory on at least one node")
	}
}

func (m *hostMonitor) watchDirectory(ctx context.Context, code health.Code, contents, path string) {
	m.watch(ctx, code, "directory for "+contents, func() (all health.Problems) {
		if err := disk.CheckWritable(path); err != nil {
			all.Add(code, m.node, fmt.Sprintf("%s cannot write %s to %s: %v", m.node, contents, path, err),
				"check that the directory exists, is writable, and has space")
		}
		return all
	})
}

// watch runs check periodically in the background. If a check hangs, the monitor reports a problem
// whose code is given by stalled.
func (m *hostMonitor) watch(ctx context.Context, stalled health.Code, subject string, check func() health.Problems) {
	c := new(hostCheck)
	c.stalled.Add(stalled, m.node, "the "+subject+" on "+m.node+" is stalled", "check the volume and the kernel log")
	m.mu.Lock()
	defer m.mu.Unlock()
	m.checks = append(m.checks, c)
	go func() {
		for ctx.Err() == nil {
			m.mu.Lock()
			c.began = time.Now()
			m.mu.Unlock()
			found := check()
			m.mu.Lock()
			c.began, c.found = time.Time{}, found
			m.mu.Unlock()
			select {
			case <-ctx.Done():
			case <-time.After(hostCheckInterval):
			}
		}
	}()
}

// report adds a problem that lasts until the node restarts.
func (m *hostMonitor) report(code health.Code, message, advice string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.permanent.Add(code, m.node, message, advice)
}

func (m *hostMonitor) problems() health.Problems {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := slices.Clone(m.permanent)
	for _, c := range m.checks {
		if !c.began.IsZero() && time.Since(c.began) > nodes.DiskStallThreshold {
			all = append(all, c.stalled...)
		} else {
			all = append(all, c.found...)
		}
	}
	return all
}

// diskProblems returns any disk health problems, based on the error from a test write and the amount
// of free space.
func diskProblems(s *nodeconfig.Settings, probe error, free nodeconfig.Bytes) (all health.Problems) {
	subject := "the disk on " + s.Node
	errno, _ := errors.AsType[syscall.Errno](probe) // omit the path, since health endpoints are unauthenticated
	switch {
	case errno == syscall.EMFILE, errno == syscall.ENFILE:
		all.Add(health.NoFileDescriptors, s.Node, s.Node+" has no file descriptors left", "raise the open file limit (LimitNOFILE in systemd)")
	case errno == syscall.ENOSPC, errno == syscall.EDQUOT, free < s.Disk.SegmentSize:
		all.Add(health.DiskFull, s.Node, subject+" is full", "free some space or inodes; the node halts when it needs a new file")
	case probe != nil:
		all.Add(health.DiskUnwritable, s.Node, subject+" is not writable: "+errno.Error(), "check the mount, the permissions and the kernel log")
	case free < max(lowDisk, s.Disk.MinFree):
		all.Add(health.DiskLow, s.Node, subject+" is nearly full: "+prose.FormatBytes(int64(free))+" available",
			"free some space"+prose.TextIf(free < s.Disk.MinFree,
				" before you stop the node, because it cannot restart with less than disk.min-free"))
	}
	return all
}
