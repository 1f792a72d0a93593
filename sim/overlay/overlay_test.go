package overlay

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRuntimeTableIsFoundOrSaidToBeMissing(t *testing.T) {
	o := New()
	root, err := exec.Command("go", "env", "GOROOT").Output() // runtime.GOROOT is empty with -trimpath
	require.NoError(t, err)
	require.NoError(t, o.IdleMutexes(strings.TrimSpace(string(root)), t.TempDir()))
	require.Len(t, o.Replace, 1)

	other := t.TempDir()
	require.NoError(t, os.MkdirAll(filepath.Join(other, "src", "runtime"), 0o755))
	require.NoError(t, os.WriteFile(filepath.Join(other, "src", "runtime", "runtime2.go"), []byte("package runtime\n"), 0o600))
	require.ErrorContains(t, o.IdleMutexes(other, t.TempDir()), "works without the native program")
}

func TestBoundsMatchTheCode(t *testing.T) {
	require.NoError(t, New().WeaveLimits("../..", t.TempDir()))
	require.ErrorContains(t, New().WeaveLimits(t.TempDir(), t.TempDir()), "adapt chaos/tinylimits")
}
