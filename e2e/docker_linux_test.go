package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestDockerGuide builds the image and runs the examples in docs/deploy/docker.md under private Docker daemons.
func TestDockerGuide(t *testing.T) {
	if os.Getenv("LOCKSTEP_E2E_DOCKER") == "" {
		t.Skip("needs make docker")
	}
	require.Zero(t, os.Geteuid(), "the Docker daemons need root")
	root, err := filepath.Abs("..")
	require.NoError(t, err)
	shell := exec.CommandContext(t.Context(), "unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc",
		"bash", root+"/e2e/testdata/docker_guide.sh", root)
	shell.Dir = t.TempDir()
	shell.Stdout, shell.Stderr = t.Output(), t.Output()
	// Stop the daemons if the test times out. The signal is tied to this thread, not the process.
	shell.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	require.NoError(t, shell.Run())
}
