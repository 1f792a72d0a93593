//go:build unix

package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

func TestRestoreRehearsalIsIsolatedFromFederation(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "starts three clusters")
	backups, dir := t.TempDir(), t.TempDir()
	f := harness.StartFederation(t, harness.Options{NodeCount: 1, ServeArgs: []string{"--backup-directory", backups}}, "a", "b")
	saved := func(pattern string) string {
		var files []string
		harness.Eventually(t, "the backup "+pattern, func() bool {
			files, _ = filepath.Glob(filepath.Join(backups, pattern))
			return len(files) > 0
		})
		return files[0]
	}
	saved("b-b1-*")
	f["a"].MustRunCLI(t, "set", "/far/x", "saved")
	f["a"].MustRunCLI(t, "routes", "move", "/far", "--to", "b")
	file := saved("b-b1.arrival-*")

	var rehearsal struct {
		Ranges []string `json:"ranges"`
		Node   string   `json:"node_config"`
		Client string   `json:"client_config"`
	}
	result := harness.MustRunLockstepd(t, "backup", "restore", file, "--rehearse", dir, "-o", "json")
	require.NoError(t, json.Unmarshal([]byte(result), &rehearsal))
	assert.Equal(t, []string{"/far"}, rehearsal.Ranges)
	harness.StartProcess(t, harness.Command{Path: harness.BinaryPath(t, "lockstepd"), Args: []string{"serve", "--config", rehearsal.Node}})
	must := func(args ...string) string {
		env := []string{"LOCKSTEP_CONFIG=" + rehearsal.Client}
		p := harness.StartProcess(t, harness.Command{Path: harness.BinaryPath(t, "lockstep"), Args: args, Env: env})
		require.Zero(t, p.Wait(t), p.Output())
		return p.Output()
	}
	must("status", "--wait", "1m")
	assert.Equal(t, "saved", must("get", "/far/x"))
	for _, path := range []string{"/far/x", "/near/x"} {
		f["a"].MustRunCLI(t, "set", path, "production")
		must("set", path, "rehearsal")
		assert.Equal(t, "production", f["a"].MustRunCLI(t, "get", path))
	}
	rehearsed := filepath.Join(dir, "rehearsed.backup")
	must("backup", "save", rehearsed)

	config, err := os.ReadFile(f["b"].FileLayout().NodeConfigPath("b1"))
	require.NoError(t, err)
	other := filepath.Join(dir, "other.yaml")
	changed := strings.Replace(string(config), "  first-token: 1\n", "federation: other\n", 1)
	require.NoError(t, os.WriteFile(other, []byte(changed), 0o600))
	for want, args := range map[string][]string{
		"new or empty directory":     {file, "--rehearse", f["b"].DataDir},
		`is from cluster "a"`:        {saved("a-a1-*"), "--config", other},
		`is from cluster "rehearsal`: {rehearsed, "--config", other},
		`is from federation "test"`:  {file, "--config", other},
	} {
		code, out := harness.RunLockstepd(t, append([]string{"backup", "restore"}, args...)...)
		assert.NotZero(t, code, out)
		assert.Contains(t, out, want)
	}
}
