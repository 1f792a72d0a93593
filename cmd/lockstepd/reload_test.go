//go:build unix

package main

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/api/health"
	"lockstep/cmd/internal/nodeconfig"
)

func TestReloadReportsChangedSettings(t *testing.T) {
	file := filepath.Join(t.TempDir(), "node.yaml")
	write := func(extra string) {
		require.NoError(t, os.WriteFile(file, []byte("node: n1\ndata: data\ntls: {ca: a, certificate: b, key: c}\n"+extra), 0o600))
	}
	write("")
	started := nodeconfig.New()
	require.NoError(t, started.Flags.Parse([]string{"--backup-keep=3"}))
	require.NoError(t, loadAndValidateConfig(started, file))
	var log bytes.Buffer
	r := &configReloader{startupConfig: started, logLevel: new(slog.LevelVar), logger: slog.New(slog.NewTextHandler(&log, nil))}
	r.hasUnusableCertFiles = func() bool { return false }
	const changed = "log: {level: debug}\nadmin: {token: hunter2}\noperators: [ops]"
	for _, step := range []struct{ name, extra, want string }{
		{"a flag overrides the change", "backup: {keep: 9}", "applied=none\n"},
		{"changed", changed, "applied=log.level restart_required=operators,admin.token\n"},
		{"still pending", changed, "applied=none restart_required=operators,admin.token\n"},
		{"invalid", "listen: nowhere", "no setting was changed"},
		{"reverted", "", "applied=log.level\n"},
	} {
		log.Reset()
		write(step.extra)
		r.reload()
		assert.Contains(t, log.String(), step.want, step.name)
		assert.NotContains(t, log.String(), "hunter2", step.name)
		assert.Equal(t, step.extra == changed, r.currentProblems().HasCode(health.RestartRequired), step.name)
		assert.Equal(t, step.name == "invalid", r.currentProblems().HasCode(health.ConfigInvalid), step.name)
	}
	r.hasUnusableCertFiles = func() bool { return true }
	assert.True(t, r.currentProblems().HasCode(health.ConfigInvalid))
}
