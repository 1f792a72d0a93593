package clientconfig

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

// runAsNobody calls do with the file permissions of user ID 65534.
func runAsNobody(t *testing.T, do func()) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	failed := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread ends with this goroutine
		err := syscall.Setfsuid(65534)
		if err == nil {
			do()
		}
		failed <- err
	}()
	require.NoError(t, <-failed)
}

func TestUnreadableFileFailsWithoutFallback(t *testing.T) {
	system, user := writeConfigFile(t, "", "x:1", "a"), writeConfigFile(t, "", "x:1", "b")
	for _, file := range []string{system, user} {
		require.NoError(t, os.Chmod(file, 0o644))
		require.NoError(t, os.Chmod(filepath.Dir(file), 0o755))
		require.NoError(t, os.Chmod(filepath.Dir(filepath.Dir(file)), 0o755))
	}
	read := func() (all *ClusterSet, err error) {
		runAsNobody(t, func() { all, err = ReadFiles(system, user) })
		return all, err
	}
	require.NoError(t, os.Chmod(filepath.Dir(system), 0o700))
	all, err := read()
	require.NoError(t, err)
	assert.Equal(t, []string{"b"}, all.Names())
	_, err = all.SelectCluster("a")
	require.ErrorContains(t, err, "there may be more: cannot read the configuration file: open "+system)

	require.NoError(t, os.Remove(user))
	_, err = read()
	require.ErrorIs(t, err, fs.ErrPermission, "this may be the file that the user needs")

	// HOME points to another user's directory.
	require.NoError(t, os.Chmod(filepath.Dir(system), 0o755))
	require.NoError(t, os.Chmod(filepath.Dir(user), 0o700))
	all, err = read()
	require.NoError(t, err)
	assert.Equal(t, []string{"a"}, all.Names())
}
