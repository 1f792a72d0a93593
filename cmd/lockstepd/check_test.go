//go:build unix

package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/cmd/internal/nodeconfig"
)

func TestCheckRunsAsTheService(t *testing.T) {
	unit := readPackagingFile(t, "systemd/lockstepd.service")
	command := buildSystemdRunCommand(unit, nodeconfig.DefaultFilePath)
	assert.Equal(t, []string{"--", "/usr/bin/lockstepd", "serve", "--config", nodeconfig.DefaultFilePath, "--check"}, command[len(command)-6:])
	for _, property := range []string{
		"User=lockstep", "ProtectHome=yes", "ProtectSystem=full", "StateDirectory=lockstep", "CapabilityBoundingSet=",
	} {
		assert.Contains(t, command, "--property="+property)
	}
	assert.False(t, slices.ContainsFunc(command, func(arg string) bool {
		return strings.HasPrefix(arg, "--property=Exec") ||
			strings.HasPrefix(arg, "--property=Restart") || strings.HasPrefix(arg, "--property=Wanted")
	}), command)

	// Overrides added with `systemctl edit` also apply.
	more := buildSystemdRunCommand(unit+
		"\n# /etc/systemd/system/lockstepd.service.d/override.conf\n[Service]\nReadOnlyPaths=/srv\nExecStart=\n"+
		"ExecStart=/opt/lockstepd serve --config "+nodeconfig.DefaultFilePath+" --log-level debug\n", nodeconfig.DefaultFilePath)
	assert.Contains(t, more, "--property=ReadOnlyPaths=/srv")
	assert.Contains(t, more, "/opt/lockstepd")

	assert.Nil(t, buildSystemdRunCommand(unit, "/etc/other.yaml"), "the service does not use this file")
	assert.Nil(t, buildSystemdRunCommand(unit+"\n[Service]\nUser=root\n", nodeconfig.DefaultFilePath), "root can check that itself")
}

func TestCheckWritable(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(dir, "data"), 0o700))
	file := filepath.Join(dir, "file")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	for path, ok := range map[string]bool{
		filepath.Join(dir, "data"): true, filepath.Join(dir, "new/one"): true, filepath.Join(file, "data"): false,
	} {
		err := checkWritable("data", path)
		assert.Equal(t, ok, err == nil, "%s: %v", path, err)
	}
}
