//go:build unix

package main

import (
	"io/fs"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/api/health"
	"lockstep/cmd/internal/nodeconfig"
	"lockstep/nodes"
)

func TestDiskProblems(t *testing.T) {
	s := &nodeconfig.New().Settings
	assert.Empty(t, diskProblems(s, nil, lowDiskWarningBytes))
	assert.True(t, diskProblems(s, nil, lowDiskWarningBytes-1).HasCode(health.DiskLow))
	assert.Contains(t, diskProblems(s, nil, s.Disk.MinFreeSpace-1)[0].Advice, "cannot restart")
	assert.True(t, diskProblems(s, nil, s.Disk.SegmentSize-1).HasCode(health.DiskFull))
	for errno, want := range map[error]health.Code{
		syscall.ENOSPC: health.DiskFull, syscall.EROFS: health.DiskUnwritable, syscall.EMFILE: health.NoFileDescriptors,
	} {
		found := diskProblems(s, &fs.PathError{Path: "/secret", Err: errno}, lowDiskWarningBytes)[0]
		assert.Equal(t, want, found.Code)
		assert.NotContains(t, found.String(), "/secret")
	}
}

func TestStalledHostCheckIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, resume := &hostMonitor{nodeID: "n1"}, make(chan health.Problems)
		m.startPeriodicCheck(t.Context(), health.DiskStalled, "disk", func() health.Problems { return <-resume })
		<-time.After(nodes.DiskStallThreshold)
		assert.Empty(t, m.currentProblems())
		<-time.After(time.Second)
		assert.True(t, m.currentProblems().HasCode(health.DiskStalled))
		close(resume)
		synctest.Wait()
		assert.Empty(t, m.currentProblems())
	})
}
