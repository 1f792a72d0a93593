package lockcmd

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/cmd/lockstep/internal/cli"
)

// Process arguments are visible to all users. Passing a handle as an argument works, but prints a warning.
func TestHandleInArgumentsPrintsWarning(t *testing.T) {
	h := leaseHandle{Paths: []string{"/a"}, Cluster: "dev", Secret: "0123456789abcdef", Tokens: []client.Token{7}}
	file := filepath.Join(t.TempDir(), "handle")
	require.NoError(t, writeSecretFile(file, h.String()+"\n"))
	require.NoError(t, writeSecretFile(file+".txt", "\ufeff"+h.String()+"\r\n"))
	for _, c := range []struct {
		name, variable string
		args           []string
		warns          bool
	}{
		{"in the arguments", "", []string{h.String()}, true},
		{"in a file", "", []string{"@" + file}, false},
		{"in a file with a BOM and CRLF", "", []string{"@" + file + ".txt"}, false},
		{"in the environment", h.String(), nil, false},
		{"in a file that the environment names", "@" + file, nil, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Setenv(leaseHandleEnvVar, c.variable)
			var stderr bytes.Buffer
			out := cli.Output{Stderr: &stderr}
			got, err := readLeaseHandle(out, renewCommand(nil, out), c.args)
			require.NoError(t, err)
			assert.Equal(t, h, got)
			assert.Equal(t, c.warns, bytes.Contains(stderr.Bytes(), []byte(leaseHandleEnvVar)), stderr.String())
			assert.NotContains(t, stderr.String(), h.String())
		})
	}
}

// The handle file must be private even if it already existed with looser permissions.
func TestHandleFileIsPrivate(t *testing.T) {
	file := filepath.Join(t.TempDir(), "handle")
	require.NoError(t, os.WriteFile(file, []byte("an older handle"), 0o600))
	require.NoError(t, os.Chmod(file, 0o644))
	others, err := os.Open(file)
	require.NoError(t, err)
	defer others.Close()
	require.NoError(t, writeSecretFile(file, "a handle"))
	info, err := os.Stat(file)
	require.NoError(t, err)
	assert.Equal(t, os.FileMode(0o600), info.Mode().Perm())
	seen := make([]byte, 100)
	n, err := others.Read(seen)
	require.NoError(t, err)
	assert.Equal(t, "an older handle", string(seen[:n]))
	require.NoError(t, writeSecretFile(os.DevNull, "a handle"), "not every file can be replaced")
	info, err = os.Stat(os.DevNull)
	require.NoError(t, err)
	assert.False(t, info.Mode().IsRegular())
}
