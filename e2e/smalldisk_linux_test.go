package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// mountSmallDisk mounts an 8 MiB file system at dir and returns a path from which the test can access it.
// Without mount privileges, it uses a private namespace and configures the node to run in it.
func mountSmallDisk(t *testing.T, n *harness.Node, dir string) (accessPath string) {
	t.Helper()
	require.NoError(t, os.MkdirAll(dir, 0o700))
	if syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=8m") == nil {
		t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
		return dir
	}
	n.CommandPrefix = newMountNamespace(t, `mount -t tmpfs -o size=8m tmpfs "$1"`, dir)
	return filepath.Join("/proc", n.CommandPrefix[2], "root", dir)
}

// newMountNamespace runs a mount command in a new namespace, with path as $1, and returns a command prefix for
// entering that namespace. It needs no privileges if user namespaces are enabled.
func newMountNamespace(t *testing.T, mount, path string) (enter []string) {
	t.Helper()
	unshare := testenv.FindBinaryOrSkip(t, "unshare")
	// A separate process keeps the namespace alive while nodes restart.
	holder := harness.StartProcess(t, harness.Command{Path: unshare, Args: []string{
		"--user", "--map-root-user", "--mount", "sh", "-c", mount + " && echo mounted && exec sleep 600", "sh", path,
	}})
	if !holder.WaitExactLine(t, "mounted") {
		t.Skipf("needs unshare and user namespaces: %s", holder.Output())
	}
	nsenter, err := exec.LookPath("nsenter")
	require.NoError(t, err)
	return []string{nsenter, "--target", strconv.Itoa(holder.Pid()), "--user", "--mount", "--preserve-credentials", "--"}
}
