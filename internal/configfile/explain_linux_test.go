package configfile

import (
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// readAsNobody reads a file with the permissions of user ID 65534.
func readAsNobody(t *testing.T, name string) error {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	// The file system user ID is per thread. The goroutine never unlocks its thread, so the thread exits with it.
	result := make(chan error)
	go func() {
		runtime.LockOSThread()
		err := syscall.Setfsuid(65534)
		if err == nil {
			_, err = Read(name)
		}
		result <- err
	}()
	return <-result
}

func TestPermissionErrorIncludesOwner(t *testing.T) {
	dir := t.TempDir()
	for parent := dir; parent != filepath.Dir(parent) && parent != os.TempDir(); parent = filepath.Dir(parent) {
		require.NoError(t, os.Chmod(parent, 0o755))
	}
	name := filepath.Join(dir, "client.yaml")
	require.NoError(t, os.WriteFile(name, []byte("a: b\n"), 0o600))
	err := readAsNobody(t, name)
	require.ErrorIs(t, err, fs.ErrPermission)
	assert.ErrorContains(t, err, name+" belongs to user root and has mode 0600, but this process runs as ")

	require.NoError(t, os.Chmod(dir, 0o700))
	assert.ErrorContains(t, readAsNobody(t, name), dir+" belongs to user root and has mode 0700")

	require.NoError(t, os.Chmod(dir, 0o755))
	require.NoError(t, os.Chmod(name, 0o644))
	require.NoError(t, readAsNobody(t, name))
}
