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
	assert.Empty(t, diskProblems(s, nil, lowDisk))
	assert.True(t, diskProblems(s, nil, lowDisk-1).HasCode(health.DiskLow))
	assert.Contains(t, diskProblems(s, nil, s.Disk.MinFree-1)[0].Advice, "cannot restart")
	assert.True(t, diskProblems(s, nil, s.Disk.SegmentSize-1).HasCode(health.DiskFull))
	for errno, want := range map[error]health.Code{
		syscall.ENOSPC: health.DiskFull, syscall.EROFS: health.DiskUnwritable, syscall.EMFILE: health.NoFileDescriptors,
	} {
		found := diskProblems(s, &fs.PathError{Path: "/secret", Err: errno}, lowDisk)[0]
		assert.Equal(t, want, found.Code)
		assert.NotContains(t, found.String(), "/secret")
	}
}

func TestHangingCheckIsAProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, resume := &hostMonitor{node: "n1"}, make(chan health.Problems)
		m.watch(t.Context(), health.DiskStalled, "disk", func() health.Problems { return <-resume })
		<-time.After(nodes.DiskStallThreshold)
		assert.Empty(t, m.problems())
		<-time.After(time.Second)
		assert.True(t, m.problems().HasCode(health.DiskStalled))
		close(resume)
		synctest.Wait()
		assert.Empty(t, m.problems())
	})
}
