//go:build unix

package harness

import (
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// EnvBinDir is the environment variable that points to prebuilt binaries. `make e2e` sets it. If it is
// unset, each test process builds the binaries once.
const EnvBinDir = "LOCKSTEP_E2E_BIN"

var buildBinariesOnce = sync.OnceValues(func() (string, error) {
	if dir := os.Getenv(EnvBinDir); dir != "" {
		return dir, nil
	}
	dir, err := os.MkdirTemp("", "lockstep-e2e-*")
	if err != nil {
		return "", err
	}
	builtBinDir = dir
	out, err := exec.Command("go", "build", "-o", dir+"/", "lockstep/cmd/lockstepd", "lockstep/cmd/lockstep").CombinedOutput()
	if err != nil {
		os.Stderr.Write(out)
	}
	return dir, err
})

// builtBinDir is the build output directory, or empty if this process has not built anything.
var builtBinDir string

// RemoveBinaries removes the built binaries. Call it after all tests.
func RemoveBinaries() { _ = os.RemoveAll(builtBinDir) } // a leftover directory does no harm

// BinaryPath returns the path to the "lockstepd" or "lockstep" binary.
func BinaryPath(t testing.TB, name string) string {
	t.Helper()
	dir, err := buildBinariesOnce()
	require.NoError(t, err, "building the binaries")
	return filepath.Join(dir, name)
}
