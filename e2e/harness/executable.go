//go:build unix

package harness

import (
	"os"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// WriteExecutable writes a file that can be executed right away. It blocks forks by parallel tests,
// because a child that inherits the open file causes "text file busy" (go.dev/issue/22315).
func WriteExecutable(t testing.TB, path, content string) {
	t.Helper()
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	require.NoError(t, os.WriteFile(path, []byte(content), 0o700))
}
