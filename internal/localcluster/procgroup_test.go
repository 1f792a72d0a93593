//go:build unix

package localcluster

import (
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func startScript(t *testing.T, script string) (*Process, <-chan string) {
	t.Helper()
	lines := make(chan string, 1)
	p, err := StartProcess(Command{Path: "/bin/sh", Args: []string{"-c", script}, OnLine: func(line []byte) { lines <- string(line) }})
	require.NoError(t, err)
	t.Cleanup(p.Kill)
	return p, lines
}

func TestProcessExitCode(t *testing.T) {
	for _, c := range []struct {
		name, script string
		want         int
	}{
		{"exit code", "exit 3", 3},
		{"signal", "kill -TERM $$", 128 + 15},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, code := runScript(t, c.script)
			assert.Equal(t, c.want, code)
		})
	}
}

func TestKillTerminatesProcessGroup(t *testing.T) {
	p, lines := startScript(t, "sleep 600 & echo $!; wait")
	grandchild, err := strconv.Atoi(strings.TrimSpace(<-lines))
	require.NoError(t, err)
	p.Kill()
	assert.Equal(t, 128+9, p.ExitCode())
	require.Eventually(t, func() bool { return !isProcessRunning(grandchild) }, 10*time.Second, time.Millisecond)
}

func TestStoppedProcessIsNotReportedAsExited(t *testing.T) {
	p, lines := startScript(t, "echo; kill -STOP $$; exit 4")
	<-lines
	select {
	case <-p.ExitedCh():
		require.Fail(t, "it has ended")
	case <-clockwork.NewRealClock().After(100 * time.Millisecond):
	}
	require.Eventually(t, func() bool { p.Signal(syscall.SIGCONT); return !isProcessRunning(p.Pid()) }, 10*time.Second, time.Millisecond)
	<-p.ExitedCh()
	assert.Equal(t, 4, p.ExitCode())
}

func TestStartProcessWithMissingBinary(t *testing.T) {
	_, err := StartProcess(Command{Path: "/no/such/program"})
	require.ErrorIs(t, err, os.ErrNotExist)
}

// isProcessRunning reports whether the process is running. It returns false for zombies.
func isProcessRunning(pid int) bool {
	stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return syscall.Kill(pid, 0) == nil && !os.IsNotExist(err)
	}
	_, after, _ := strings.Cut(string(stat), ") ")
	return !strings.HasPrefix(after, "Z")
}
