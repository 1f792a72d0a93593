//go:build unix

package main

import (
	"bytes"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/nodes/disk"
)

// Whoever wants to restore a running node probably means another machine, and must not be told to move its data away.
func TestRestoreOnARunningNodeIsNoReasonToMoveItsData(t *testing.T) {
	logger := slog.New(slog.DiscardHandler)
	cfg := disk.DefaultConfig()
	cfg.Directory, cfg.Identity, cfg.MinFree = t.TempDir(), disk.Identity{Cluster: "orders", Node: "n1"}, 0
	config := filepath.Join(t.TempDir(), "node.yaml")
	require.NoError(t,
		os.WriteFile(config, []byte("node: n1\ncluster: orders\ndata: "+cfg.Directory+"\ntls: {ca: a, certificate: b, key: c}\n"), 0o600))
	restore := func() string {
		var out bytes.Buffer
		code, _ := run([]string{"backup", "restore", "x.backup", "--node-config", config}, io.Discard, &out)
		assert.Equal(t, cli.ExitFailure, code)
		assert.Contains(t, out.String(), "lockstep members replace")
		return out.String()
	}
	d, err := disk.Open(cfg, logger)
	require.NoError(t, err)
	require.NoError(t, d.Stores().Log.StoreLog(&raft.Log{Index: 1, Term: 1}))
	running := restore()
	assert.Contains(t, running, "not empty: a node runs on")
	assert.NotContains(t, running, "move")
	require.NoError(t, d.Close())
	assert.Contains(t, restore(), "move the old data away")
}

// TestRestoreAsInKubernetes gives the command the configuration and the flags of packaging/kubernetes. All nodes share that
// configuration, so it names none of them.
func TestRestoreAsInKubernetes(t *testing.T) {
	packaged := func(name string) string {
		data, err := os.ReadFile(filepath.Join("../../packaging/kubernetes", name))
		require.NoError(t, err)
		return string(data)
	}
	_, config, _ := strings.Cut(packaged("lockstep.yaml"), "node.yaml: |\n")
	config, _, _ = strings.Cut(config, "\n---")
	dir := t.TempDir()
	file := filepath.Join(dir, "node.yaml")
	require.NoError(t, os.WriteFile(file, []byte(strings.Replace(config, "/var/lib/lockstep", filepath.Join(dir, "data"), 1)), 0o600))
	args := []string{"backup", "restore", dir}
	for _, flag := range regexp.MustCompile(`- (--\S+)`).FindAllStringSubmatch(packaged("restore.yaml"), -1) {
		args = append(args, strings.Replace(flag[1], "/etc/lockstep/node.yaml", file, 1))
	}
	var out bytes.Buffer
	code, _ := run(args, io.Discard, &out)
	assert.Equal(t, cli.ExitFailure, code)
	assert.Contains(t, out.String(), dir+" contains no backup file")
}
