//go:build unix

package main

import (
	"bytes"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/cmd/lockstepd/internal/exitcode"
)

func TestHealthCommand(t *testing.T) {
	responses := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/readyz" {
			w.WriteHeader(http.StatusServiceUnavailable)
			_, _ = io.WriteString(w, "no leader is known\n")
			return
		}
		_, _ = io.WriteString(w, "ok\n")
	})
	served, encrypted := httptest.NewServer(responses), httptest.NewTLSServer(responses)
	defer served.Close()
	defer encrypted.Close()
	unresponsive, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer unresponsive.Close()
	closed, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	closed.Close()
	address := served.Listener.Addr().String()
	_, port, err := net.SplitHostPort(encrypted.Listener.Addr().String())
	require.NoError(t, err)
	file := filepath.Join(t.TempDir(), "node.yaml")
	require.NoError(t, os.WriteFile(file, []byte("node: n1\nadmin:\n  listen: "+address+"\n"), 0o600))

	for _, c := range []struct {
		name, args, want string
		code             exitcode.Code
	}{
		{"runs", "--config " + file, "ok", exitcode.OK},
		{"not ready", "--config " + file + " --ready", "no leader is known", exitcode.Failure},
		{"listens on all addresses", "--admin-listen 0.0.0.0:" + port, "ok", exitcode.OK},
		{"requires HTTPS", "--admin-listen 127.0.0.1:" + port, "pass the node's configuration with --config", exitcode.Failure},
		{"flag before file", "--admin-listen " + closed.Addr().String() + " --config " + file, "no node is running here", exitcode.Failure},
		{"silent", "--timeout 20ms --admin-listen " + unresponsive.Addr().String(), "did not respond in time", exitcode.Failure},
		{"no admin server", "--admin-listen=", "admin.listen is empty", exitcode.InvalidConfig},
		{"no file", "--config /no/such/file", "cannot read the configuration file", exitcode.InvalidConfig},
		{"two questions", "--ready --may-stop", "cannot be used together", exitcode.Usage},
		{"never ready", "--config " + file + " --ready --wait 20ms", "no leader is known", exitcode.Failure},
		{"no time", "--timeout 0s", "must be positive", exitcode.Usage},
	} {
		t.Run(c.name, func(t *testing.T) {
			var out bytes.Buffer
			assert.Equal(t, c.code, runCommandLine(append([]string{"health"}, strings.Fields(c.args)...), &out, &out), out.String())
			assert.Contains(t, out.String(), c.want)
		})
	}
}

// Packaged installs use the standard configuration file, so the command reads it by default.
func TestHealthReadsDefaultConfigFile(t *testing.T) {
	served := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "ok\n") }))
	defer served.Close()
	address := served.Listener.Addr().String()
	dir := t.TempDir()
	write := func(name, content string) string {
		t.Helper()
		file := filepath.Join(dir, name)
		require.NoError(t, os.WriteFile(file, []byte(content), 0o600))
		return file
	}
	exists := write("node.yaml", "admin:\n  listen: "+address+"\n")
	disabled := write("disabled.yaml", "admin:\n  listen: \"\"\n")
	missing := filepath.Join(dir, "missing.yaml")

	for _, c := range []struct {
		name, defaultFile, want string
		args                    []string
	}{
		{"no flags", exists, "", nil},
		{"a flag names another file", exists, "admin.listen is empty", []string{"--config", disabled}},
		{"a flag has the address", disabled, "", []string{"--admin-listen", address}},
		// The timeout is validated after the file is read, so this error shows that a missing file is tolerated.
		{"the standard file is missing", missing, "--timeout 0s must be positive", []string{"--timeout", "0s"}},
		{"the standard file is wrong", write("wrong.yaml", "admin: 7\n"), "expected `name: value`", nil},
		{"a flag names a missing file", exists, "cannot read the configuration file", []string{"--config", missing}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var out bytes.Buffer
			cmd := healthCommand(&out, c.defaultFile)
			cmd.SetArgs(append([]string{}, c.args...)) // if args is nil, cobra falls back to os.Args
			cmd.SilenceErrors, cmd.SilenceUsage = true, true
			err := cmd.Execute()
			if c.want != "" {
				require.ErrorContains(t, err, c.want)
				return
			}
			require.NoError(t, err)
			assert.Equal(t, "ok\n", out.String())
		})
	}
}
