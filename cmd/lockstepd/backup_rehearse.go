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

// dryRun restores a backup as a separate single-node cluster. The cluster gets a new name and CA, so
// the original cluster rejects its node, data directory and backups.
func (f *restoreFlags) dryRun(file string, stdout io.Writer) error {
	switch entries, err := os.ReadDir(f.rehearsal); {
	case f.rehearsal == "", len(entries) > 0:
		return usagef("backup restore: --rehearse needs a new or empty directory, not %q", f.rehearsal)
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return err
	}
	saved, state, err := readBackup(file, "" /* cluster */)
	if err != nil {
		return err
	}
	random := system.Rand()
	layout := localcluster.DirLayout{RootDir: f.rehearsal, ClusterName: fmt.Sprintf("rehearsal-%08x", random.Uint32())}
	port := 20_000 + random.IntN(10_000) // avoid the default ports, which a stopped production node will need
	plan, err := layout.Prepare(1, localcluster.BasePorts{ListenPort: port, AdminPort: port})
	if err != nil {
		return err
	}
	if err := clientConfig(layout.ClientDir(), plan.Cluster, plan.Addresses()); err != nil {
		return err
	}
	node := plan.Members[0]
	result := restored{
		Node: node.Node, Directory: layout.NodeDataDir(node.Node), Backup: saved.Backup, Ranges: savedRanges(state.Engine.Routes()),
		NodeConfig: layout.NodeConfigPath(node.Node), ClientConfig: filepath.Join(layout.ClientDir(), pki.ClientConfigFile),
	}
	state.Engine.DetachForRehearsal(localcluster.ClientPrincipal)
	result.EpochInfo, err = offline.Create(result.Directory, state, recovery.Config{
		Cluster: plan.Cluster, Node: node.Node, Members: map[string]string{node.Node: node.Address},
		Now: time.Now(), KnownIssuedToken: f.above, MinLeaseRetention: *f.keepLeases, Rand: random,
	}, slog.New(slog.DiscardHandler))
	if err != nil {
		return offlineDirectoryError(err)
	}
	if *f.format != render.Table {
		return render.Document(stdout, *f.format, result)
	}
	text := fmt.Sprintf(`Restored cluster %s (backup taken %s) as the separate cluster %s.
%sIt listens on %s and uses its own CA. Passwords and federation routes were removed.
Never use its locks or fencing tokens with production resources.

Next:
  1. Start it:       lockstepd serve --config %s
  2. Read its data:  LOCKSTEP_CONFIG=%s lockstep locks
  3. Stop it, and delete %s.
`, saved.Backup.Cluster, saved.Backup.SavedAt.UTC().Format("2006-01-02 15:04:05 MST"), plan.Cluster, rangesText(result.Ranges), node.Address,
		prose.SafeShellArg(result.NodeConfig, "DIR/"+node.Node+"/node.yaml"),
		prose.SafeShellArg(result.ClientConfig, "DIR/client/client.yaml"), f.rehearsal)
	return render.Fprintf(stdout, "%s", render.Lines(text))
}
