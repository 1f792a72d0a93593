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

	"lockstep/cmd/internal/nodeconfig"
	"lockstep/cmd/lockstepd/internal/exitcode"
	"lockstep/nodes/backup"
	"lockstep/nodes/disk"
)

func TestRestoreUsesIntendedMembers(t *testing.T) {
	formed := map[string]string{"n1": "a:1", "n2": "a:2", "n3": "a:3"}
	later := map[string]string{"n1": "a:1", "n4": "a:4", "n5": "a:5"}
	single := map[string]string{"n1": "a:1"}
	for name, c := range map[string]struct {
		flags      restoreFlags
		configured map[string]string
		saved      map[string]string
		want       map[string]string
	}{
		"equal":               {saved: formed, configured: formed, want: formed},
		"another list":        {saved: later, configured: formed},
		"no list":             {saved: later},
		"no list, one node":   {saved: single, want: single},
		"those of the backup": {flags: restoreFlags{membersSource: "backup"}, saved: later, configured: formed, want: later},
		"a new list":          {flags: restoreFlags{membersSource: "config"}, saved: later, configured: formed, want: formed},
		"a typo":              {flags: restoreFlags{membersSource: "both"}, saved: formed, configured: formed},
	} {
		t.Run(name, func(t *testing.T) {
			s := nodeconfig.New()
			s.NodeID, s.Advertise, s.Members = "n1", "a:1", c.configured
			h := backup.Header{Members: []backup.Member{{Node: "n9", Address: "a:9"}}} // a replica
			for node, address := range c.saved {
				h.Members = append(h.Members, backup.Member{Node: node, Address: address, IsVoter: true})
			}
			members, err := c.flags.chooseMembers(s, h)
			assert.Equal(t, c.want, members)
			if c.want == nil {
				require.ErrorContains(t, err, "--members")
			}
		})
	}
}

// An operator who restores onto a running node is probably on the wrong machine, so the error must not
// suggest moving the data.
func TestRestoreOnRunningNodeOmitsMoveHint(t *testing.T) {
	logger := slog.New(slog.DiscardHandler)
	cfg := disk.DefaultConfig()
	cfg.Directory, cfg.Identity, cfg.MinFreeBytes = t.TempDir(), disk.Identity{Cluster: "orders", Node: "n1"}, 0
	config := filepath.Join(t.TempDir(), "node.yaml")
	require.NoError(t,
		os.WriteFile(config, []byte("node: n1\ncluster: orders\ndata: "+cfg.Directory+"\ntls: {ca: a, certificate: b, key: c}\n"), 0o600))
	restore := func() string {
		var out bytes.Buffer
		code := runCommandLine([]string{"backup", "restore", "x.backup", "--config", config}, io.Discard, &out)
		assert.Equal(t, exitcode.Failure, code)
		assert.Contains(t, out.String(), "lockstep members replace")
		return out.String()
	}
	d, err := disk.Open(cfg, logger)
	require.NoError(t, err)
	require.NoError(t, d.RaftStores().Log.StoreLog(&raft.Log{Index: 1, Term: 1}))
	running := restore()
	assert.Contains(t, running, "not empty: a node is running on")
	assert.NotContains(t, running, "move")
	require.NoError(t, d.Close())
	assert.Contains(t, restore(), "move everything except audit/ elsewhere")
}
