//go:build unix

package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"lockstep/cmd/internal/render"
	"lockstep/internal/localcluster"
	"lockstep/internal/prose"
	"lockstep/nodes/disk/offline"
	"lockstep/nodes/group/recovery"
	"lockstep/transport/certs/pki"
	"lockstep/transport/clocks/system"
)

// runTestRestore restores a backup as a separate single-node cluster. The cluster gets a new name and CA, so
// the original cluster rejects its node, data directory and backups.
func (f *restoreFlags) runTestRestore(file string, stdout io.Writer) error {
	switch entries, err := os.ReadDir(f.testRestoreDir); {
	case f.testRestoreDir == "", len(entries) > 0:
		return usageErrorf("backup restore: --rehearse needs a new or empty directory, not %q", f.testRestoreDir)
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return err
	}
	saved, state, err := readBackup(file, "" /* cluster */)
	if err != nil {
		return err
	}
	random := system.Rand()
	layout := localcluster.DirLayout{RootDir: f.testRestoreDir, ClusterName: fmt.Sprintf("rehearsal-%08x", random.Uint32())}
	port := 20_000 + random.IntN(10_000) // avoid the default ports, which a stopped production node will need
	plan, err := layout.Prepare(1, localcluster.BasePorts{ListenPort: port, AdminPort: port})
	if err != nil {
		return err
	}
	if err := writeClientConfig(layout.ClientDir(), plan.Cluster, plan.Addresses()); err != nil {
		return err
	}
	node := plan.Members[0]
	result := restoreResult{
		Node: node.Node, Directory: layout.NodeDataDir(node.Node), BackupHeader: saved.BackupHeader,
		OwnedRanges:    ownedRangeNames(state.Engine.Routes()),
		NodeConfigFile: layout.NodeConfigPath(node.Node), ClientConfigFile: filepath.Join(layout.ClientDir(), pki.ClientConfigFile),
	}
	state.Engine.DetachForRehearsal(localcluster.ClientPrincipal)
	result.EpochInfo, err = offline.Create(result.Directory, state, recovery.Config{
		Cluster: plan.Cluster, Node: node.Node, Members: map[string]string{node.Node: node.Address},
		Now: time.Now(), KnownIssuedToken: f.knownIssuedToken, MinLeaseRetention: *f.leaseRetention, Rand: random,
	}, slog.New(slog.DiscardHandler))
	if err != nil {
		return withOfflineDataDirHint(err)
	}
	if *f.format != render.FormatTable {
		return render.EncodeDocument(stdout, *f.format, result)
	}
	text := fmt.Sprintf(`Restored cluster %s (backup taken %s) as the separate cluster %s.
%sIt listens on %s and uses its own CA. Passwords and federation routes were removed.
Never use its locks or fencing tokens with production resources.

Next:
  1. Start it:       lockstepd serve --config %s
  2. Read its data:  LOCKSTEP_CONFIG=%s lockstep locks
  3. Stop it, and delete %s.
`, saved.BackupHeader.Cluster, saved.BackupHeader.SavedAt.UTC().Format("2006-01-02 15:04:05 MST"),
		plan.Cluster, formatOwnedRanges(result.OwnedRanges), node.Address,
		prose.SafeShellArg(result.NodeConfigFile, "DIR/"+node.Node+"/node.yaml"),
		prose.SafeShellArg(result.ClientConfigFile, "DIR/client/client.yaml"), f.testRestoreDir)
	return render.Fprintf(stdout, "%s", render.EscapedLines(text))
}
