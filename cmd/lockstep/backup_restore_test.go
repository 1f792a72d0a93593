//go:build unix

package main

import (
	"bytes"
	"io"
	"log/slog"
	"os"
	"path/filepath"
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
