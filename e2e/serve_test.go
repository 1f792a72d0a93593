//go:build unix

package e2e

import (
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
)

// A node that cannot start must print a one-line actionable error. Its exit code indicates whether a
// retry could help.
func TestNodeStartupErrors(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	layout, plan := harness.WriteClusterFiles(t, root, 3)
	serve := func(t *testing.T, args ...string) (int, string) {
		t.Helper()
		p := harness.StartProcess(t, harness.Command{Path: harness.BinaryPath(t, "lockstepd"), Args: append([]string{"serve"}, args...)})
		return p.Wait(t), p.Output()
	}
	config := layout.NodeConfigPath("n1")

	t.Run("port in use", func(t *testing.T) {
		conn, err := net.ListenPacket("udp", plan.Members[0].Address)
		require.NoError(t, err)
		defer conn.Close()
		code, out := serve(t, "--config", config)
		assert.Equal(t, 75, code, out)
		assert.Contains(t, out, plan.Members[0].Address)
		assert.Contains(t, out, "in use")
	})
	t.Run("admin port in use", func(t *testing.T) {
		listener, err := net.Listen("tcp", plan.Members[0].AdminAddress)
		require.NoError(t, err)
		defer listener.Close()
		code, out := serve(t, "--config", config)
		assert.Equal(t, 75, code, out)
		assert.Contains(t, out, plan.Members[0].AdminAddress)
	})
	t.Run("typo in the file", func(t *testing.T) {
		data, err := os.ReadFile(config)
		require.NoError(t, err)
		file := filepath.Join(t.TempDir(), "typo.yaml")
		require.NoError(t, os.WriteFile(file, append(data, "raft:\n  heartbeat-timeot: 1s\n"...), 0o600))
		code, out := serve(t, "--config", file)
		assert.Equal(t, 78, code, out)
		assert.Contains(t, out, `raft.heartbeat-timeot: no such option (did you mean "raft.heartbeat-timeout"?)`)
	})
	t.Run("no file", func(t *testing.T) {
		code, out := serve(t, "--config", "/no/such/file.yaml")
		assert.Equal(t, 78, code, out)
	})
	t.Run("nothing configured", func(t *testing.T) {
		code, out := serve(t)
		assert.Equal(t, 78, code, out)
		assert.Contains(t, out, "node: is missing")
	})
	t.Run("certificate of another node", func(t *testing.T) {
		code, out := serve(t, "--config", config, "--tls-certificate", filepath.Join(layout.NodeDir("n2"), "node.pem"),
			"--tls-key", filepath.Join(layout.NodeDir("n2"), "node-key.pem"))
		assert.Equal(t, 78, code, out)
		assert.Contains(t, out, "belongs to node n2, but this is node n1")
	})
	t.Run("certificate of a client", func(t *testing.T) {
		code, out := serve(t, "--config", config, "--tls-certificate", filepath.Join(layout.ClientDir(), "client.pem"),
			"--tls-key", filepath.Join(layout.ClientDir(), "client-key.pem"))
		assert.Equal(t, 78, code, out)
		assert.Contains(t, out, "belongs to a client")
	})
	t.Run("unreadable certificate", func(t *testing.T) {
		code, out := serve(t, "--config", config, "--tls-ca", filepath.Join(root, "no.pem"))
		assert.Equal(t, 78, code, out)
		assert.Contains(t, out, "no.pem")
	})
	t.Run("key that others can read", func(t *testing.T) {
		key, err := os.ReadFile(filepath.Join(layout.NodeDir("n1"), "node-key.pem"))
		require.NoError(t, err)
		open := filepath.Join(t.TempDir(), "open.pem")
		require.NoError(t, os.WriteFile(open, key, 0o600))
		require.NoError(t, os.Chmod(open, 0o644))
		code, out := serve(t, "--config", config, "--tls-key", open)
		assert.Equal(t, 78, code, out)
		assert.Contains(t, out, "chmod 600")
	})
	t.Run("too little space", func(t *testing.T) {
		for _, check := range []string{"--check=true", "--check=false"} {
			code, out := serve(t, "--config", config, "--disk-min-free", "1048576GiB", check)
			assert.Equal(t, 73, code, out)
			assert.Contains(t, out, "free some space")
		}
	})
	t.Run("check explains", func(t *testing.T) {
		code, out := serve(t, "--config", config, "--raft-heartbeat-timeout", "600ms", "--raft-leader-lease", "600ms", "--check")
		assert.Equal(t, 0, code, out)
		assert.Contains(t, out, "--raft-heartbeat-timeout;")
		assert.Contains(t, out, "The configuration is valid")
	})
	t.Run("check of root uses the permissions of the node", func(t *testing.T) {
		if os.Getuid() != 0 {
			return // the remaining checks require root
		}
		token := filepath.Join(t.TempDir(), "token")
		require.NoError(t, os.WriteFile(token, []byte("0123456789abcdef0123456789abcdef"), 0o600))
		code, out := serve(t, "--config", config, "--admin-token", token, "--check")
		assert.Zero(t, code, out)
		data := filepath.Join(t.TempDir(), "data")
		require.NoError(t, os.Mkdir(data, 0o700))
		require.NoError(t, os.Chown(data, 65534, 65534))
		code, out = serve(t, "--config", config, "--data", data, "--check")
		assert.Equal(t, 78, code, out)
		assert.Contains(t, out, "permission denied")
	})
	t.Run("check misses the directory for backups", func(t *testing.T) {
		code, out := serve(t, "--config", config, "--backup-directory", filepath.Join(t.TempDir(), "none"), "--check")
		assert.Equal(t, 78, code, out)
		assert.Contains(t, out, "create it")
	})
	t.Run("check names all problems", func(t *testing.T) {
		none := filepath.Join(t.TempDir(), "none")
		code, out := serve(t, "--config", config, "--tls-ca", none, "--admin-token", none,
			"--backup-directory", none, "--disk-min-free", "1048576GiB", "--check")
		assert.Equal(t, 78, code, out)
		assert.Regexp(t, "tls.ca: .*\nadmin.token: .*\nbackup.directory: .*\ndata: .*free some space", out)
	})
	t.Run("data directory in use", func(t *testing.T) {
		first := harness.StartProcess(t, harness.Command{Path: harness.BinaryPath(t, "lockstepd"), Args: []string{"serve", "--config", config}})
		harness.Eventually(t, "the node to run", func() bool { return containsAll(first.Output(), "node started") })
		spare := harness.FreeAddress(t)
		code, out := serve(t, "--config", config, "--listen", spare, "--advertise", plan.Members[0].Address, "--admin-listen", "")
		assert.Equal(t, 75, code, out)
		assert.Contains(t, out, "in use by another process")
		first.Kill(t)
	})
	t.Run("data directory of another node", func(t *testing.T) {
		code, out := serve(t, "--config", layout.NodeConfigPath("n2"), "--data", filepath.Join(layout.NodeDir("n1"), "data"))
		assert.Equal(t, 78, code, out)
		assert.Contains(t, out, "n1")
	})
	t.Run("data directory of another cluster", func(t *testing.T) {
		for _, check := range []string{"--check=true", "--check=false"} {
			code, out := serve(t, "--config", config, "--cluster", "other", check)
			assert.Equal(t, 78, code, out)
			assert.Contains(t, out, `but this is node n1 of cluster "other"`)
		}
	})
	t.Run("check warns of listening on loopback", func(t *testing.T) {
		_, out := serve(t, "--config", config, "--check")
		assert.NotContains(t, out, "Warning:")
		code, out := serve(t, "--config", config, "--advertise", "n1.example.com:7411", "--check")
		assert.Zero(t, code, out)
		assert.Regexp(t, "Warning: .* this node cannot talk to other machines", out)
	})
}
