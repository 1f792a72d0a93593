package guard

import (
	"os"
	"runtime"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/internal/testenv"
)

// The time to signal a command must not depend on the number of other processes on the host.
func TestScanReadsOnlyTheCommandsProcesses(t *testing.T) {
	testenv.FindBinaryOrSkip(t, "setsid")
	if !canListChildren() {
		t.Skip("the kernel does not list children")
	}
	p, out := startShellWithSpec(t, CommandSpec{KillDaemons: true}, farDeadline,
		`(sleep 600 &); (setsid sleep 600 &); sh -c 'sleep 600 & echo $!; wait' & wait`)
	readOutputInt(t, out)
	table, err := readProcessTable(p.guardPID)
	require.NoError(t, err)
	assert.Len(t, table, 5)

	all, err := readAllProcesses()
	require.NoError(t, err)
	var want []int
	for _, process := range p.processes.selectProcesses(all) {
		want = append(want, process.pid)
	}
	assert.ElementsMatch(t, want, p.processes.listPIDs(), "the walk differs from a scan of all processes")
}

// The kernel lists children per thread, and a Go program starts them from any thread.
func TestWalkFindsChildrenOfAllThreads(t *testing.T) {
	if !canListChildren() {
		t.Skip("the kernel does not list children")
	}
	for range 4 {
		t.Run("", func(t *testing.T) {
			runtime.LockOSThread() // never unlocked, so each subtest uses another thread
			p, _ := startShell(t, farDeadline, "exec sleep 600")
			assert.Contains(t, readChildPIDs(os.Getpid()), p.guardPID)
		})
	}
}

func TestProcessWithRunningThreadsIsNotAZombie(t *testing.T) {
	for threads, want := range map[string]bool{"1": true, "2": false} {
		p, ok := parseProcStat(7, []byte("7 (a) b) Z 1 7 7 0 -1 0 0 0 0 0 0 0 0 0 20 0 "+threads+" 0 5\n"))
		require.True(t, ok)
		assert.Equal(t, processEntry{pid: 7, parentPID: 1, unixSessionID: 7, name: "a) b", isZombie: want}, p)
	}
}
