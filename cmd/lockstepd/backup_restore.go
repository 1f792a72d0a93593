//go:build unix

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"lockstep/api/routes"
	"lockstep/cmd/internal/nodeconfig"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstepd/internal/livenodes"
	"lockstep/internal/prose"
	"lockstep/nodes/audit/auditlog"
	"lockstep/nodes/backup"
	"lockstep/nodes/disk"
	"lockstep/nodes/disk/offline"
	"lockstep/nodes/group/recovery"
	"lockstep/transport/certs"
	"lockstep/transport/clocks/system"
)

// errDirectory is returned if the node's data directory is unusable.
var errDirectory = errors.New("the data directory cannot be used")

// errOldCluster is returned if the cluster being replaced still has running nodes.
var errOldCluster = errors.New("nodes of the old cluster are still running")

// The operator passes stoppedFlag to confirm that the old cluster is stopped, because restore and recover cannot
// verify that. In a federation, the flag is passed to "lockstep routes activate" instead.
const (
	stoppedFlag   = "old-cluster-stopped"
	stoppedUsage  = "confirm that the old nodes are permanently stopped and their lock holders have exited"
	stoppedAdvice = "unreachable nodes of the old cluster may still be running, and both clusters would grant the same locks; " +
		"stop the old nodes permanently, stop their lock holders or wait for the longest TTL, and then add --" + stoppedFlag
)

type restoreFlags struct {
	config, members string
	rehearsal       string
	stopped         bool
	above           uint64
	keepLeases      *time.Duration
	format          *render.Format
}

// restored is the result of a restore or a rehearsal.
type restored struct {
	recovery.EpochInfo
	Node      string        `json:"node"`
	Directory string        `json:"directory"`
	Backup    backup.Header `json:"backup"`
	// Ranges is nil unless the backup is from a federation.
	Ranges []string `json:"ranges,omitzero"`
	// NodeConfig and ClientConfig are the configuration files created for a rehearsal.
	NodeConfig   string `json:"node_config,omitempty"`
	ClientConfig string `json:"client_config,omitempty"`
}

// Valid values for --members.
const (
	fromBackup = "backup"
	fromConfig = "config"
)

// membersOf returns the restored cluster's members. The configuration lists the initial members, which
// may be long out of date, so the user must choose if it differs from the backup.
func (f *restoreFlags) membersOf(s *nodeconfig.Loaded, h backup.Header) (map[string]string, error) {
	configured, saved := s.Members, make(map[string]string)
	if len(configured) == 0 {
		configured = map[string]string{s.Node: s.AdvertiseAddress()}
	}
	for _, m := range h.Members {
		if m.Voter {
			saved[m.Node] = m.Address
		}
	}
	switch f.members {
	case fromBackup:
		return saved, nil
	case fromConfig:
		return configured, nil
	case "":
		if maps.Equal(configured, saved) {
			return configured, nil
		}
		return nil, usagef("backup restore: which members should the restored cluster have?\n"+
			"  --members %s  %s\n  --members %s  %s, as in %s",
			fromBackup, formatMembers(saved), fromConfig, formatMembers(configured), f.config)
	default:
		return nil, usagef("backup restore: --members %s: must be %s or %s", f.members, fromBackup, fromConfig)
	}
}

// formatMembers returns the members with their addresses.
func formatMembers(members map[string]string) string {
	var all []string
	for _, node := range slices.Sorted(maps.Keys(members)) {
		all = append(all, node+" at "+members[node])
	}
	return strings.Join(all, ", ")
}

func backupRestoreCommand(stdout, stderr io.Writer) *cobra.Command {
	var f restoreFlags
	s := nodeconfig.New()
	cmd := &cobra.Command{
		Use:   "restore FILE | DIRECTORY | -",
		Short: "Restore a cluster from a backup",
		Long: `Restore a backup into the empty data directory of one stopped node. Then start that node, and
start the other members with empty data directories. Pass a directory to restore the configured
cluster's newest backup.

Changes made after the backup are lost, but fencing tokens keep increasing. Stop the old nodes and
their lock holders before you restore. To test a backup while the cluster is running, use
--rehearse.

If only one node has lost its disk, use "lockstep members replace" instead. See
docs/operate/backup-and-restore.md for the full procedure.`,
		Example: `  lockstepd backup restore orders.backup --config /etc/lockstep/node.yaml --old-cluster-stopped
  lockstepd backup restore orders.backup --rehearse rehearsal`,
		Args: rangeArgs(1, 1, "FILE"),
	}
	f.format = render.OutputFlag(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.config, "config", nodeconfig.StandardFile, "node configuration `file`")
	for _, option := range []string{"node", "advertise"} { // needed if several nodes share a configuration file
		flags.AddFlag(s.Flags.Lookup(option))
	}
	flags.StringVar(&f.members, "members", "", "member `list` to use if the backup and configuration differ: backup or config")
	_ = cmd.RegisterFlagCompletionFunc("members", cobra.FixedCompletions([]string{fromBackup, fromConfig}, cobra.ShellCompDirectiveNoFileComp))
	flags.BoolVar(&f.stopped, stoppedFlag, false, stoppedUsage)
	flags.StringVar(&f.rehearsal, "rehearse", "", "restore to a separate test cluster in this new `directory`")
	flags.Uint64Var(&f.above, "above-token", 0, "start issuing fencing tokens above this `token`")
	f.keepLeases = nodeconfig.KeepLeasesFlag(flags)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !flags.Changed("rehearse") {
			return f.restore(cmd.Context(), s, args[0], stdout, stderr)
		}
		for _, name := range []string{"config", "node", "advertise", "members", stoppedFlag} {
			if flags.Changed(name) {
				return usagef("backup restore: --rehearse creates a separate cluster with its own configuration: remove --%s", name)
			}
		}
		return f.dryRun(args[0], stdout)
	}
	return cmd
}

// restore writes a backup to the data directory of the configured node.
func (f *restoreFlags) restore(ctx context.Context, s *nodeconfig.Loaded, file string, stdout, stderr io.Writer) error {
	if err := s.ReadFile(f.config); err != nil {
		return fmt.Errorf("%w; specify the file with --config", err)
	}
	if err := s.Validate(); err != nil {
		return err
	}
	quiet := slog.New(slog.DiscardHandler)
	if isNodeRunning(s.Data) {
		return fmt.Errorf("%w: %w: a node is running on %s: %s; to restore the backup, stop all nodes first",
			errDirectory, disk.ErrNotEmpty, s.Data, replaceHint)
	}
	if err := offline.CheckUnused(s.Data, quiet); err != nil { // fail before reading a large backup
		return offlineDirectoryError(err)
	}
	_, missing := os.Stat(s.Data)
	saved, state, err := readBackup(file, s.Cluster)
	if err != nil {
		return err
	}
	h, table := saved.Backup, state.Engine.Routes()
	if err := checkBackupOrigin(s, saved.File, h.Cluster, table); err != nil {
		return err
	}
	members, err := f.membersOf(s, h)
	if err != nil {
		return err
	}
	if err := checkClusterStopped(ctx, stderr, s, h, members); err != nil {
		return err
	}
	federated := table != nil || s.Federation != ""
	if !federated && !f.stopped {
		return usagef("backup restore: %s; %s", stoppedAdvice, rehearseHint)
	}
	if listed := members[s.Node]; listed != "" && listed != s.AdvertiseAddress() {
		return usagef("backup restore: the member list has %s at %s, but it advertises %s: "+
			"set the members option to the current addresses of all nodes, and use --members %s", s.Node, listed, s.AdvertiseAddress(), fromConfig)
	}
	result := restored{Node: s.Node, Directory: s.Data, Backup: h, Ranges: savedRanges(table)}
	state.LatestKnownEpoch = auditlog.ReadLastEpoch(s.AuditDirectory())
	result.EpochInfo, err = offline.Create(s.Data, state, recovery.Config{
		Cluster: s.Cluster, Node: s.Node, Members: members, Now: time.Now(), KnownIssuedToken: f.above, MinLeaseRetention: *f.keepLeases,
		Federation: s.Federation, Rand: system.Rand(),
	}, quiet)
	if err != nil {
		return offlineDirectoryError(err)
	}
	time.Sleep(time.Second) // ensure that another restore gets different tokens; see recovery.NextEpoch
	if *f.format != render.Table {
		return render.Document(stdout, *f.format, result)
	}
	text := restoredText(s, h, result.EpochInfo, *f.keepLeases, members)
	if federated {
		text += "\n" + rangesText(result.Ranges) + activationText(s.Cluster, members[s.Node])
	}
	if missing != nil && os.Geteuid() == 0 {
		text += fmt.Sprintf("\n%s was created as root. If the node runs as another user, run: chown -R USER %s\n",
			s.Data, prose.SafeShellArg(s.Data, "DIR"))
	}
	return render.Fprintf(stdout, "%s", render.Lines(text))
}

const rehearseHint = "to test the backup, use --rehearse DIR instead of --config"

// checkBackupOrigin rejects a backup from a different cluster or federation.
func checkBackupOrigin(s *nodeconfig.Loaded, file, cluster string, table *routes.Table) error {
	const mismatch = "backup restore: %s is from %s %q, but %s is for %[2]s %[5]q: choose the matching backup or configuration; %s"
	switch {
	case cluster != s.Cluster:
		return usagef(mismatch, file, "cluster", cluster, s.File, s.Cluster, rehearseHint)
	case table != nil && s.Federation != "" && table.Federation != s.Federation:
		return usagef(mismatch, file, "federation", table.Federation, s.File, s.Federation, rehearseHint)
	}
	return nil
}

// savedRanges returns the ranges for which the cluster has data, or nil if table is nil.
func savedRanges(table *routes.Table) []string {
	if table == nil {
		return nil
	}
	ranges := []string{}
	for _, route := range table.Routes.OwnedBy(table.Cluster) {
		if !route.IsPending() {
			ranges = append(ranges, route.String())
		}
	}
	return ranges
}

// rangesText formats the result of savedRanges as a line.
func rangesText(ranges []string) string {
	if ranges == nil {
		return ""
	}
	return "Ranges in the saved data: " + cmp.Or(strings.Join(ranges, ", "), "none") + "\n"
}

// activationText returns instructions for activating a restored or recovered cluster in its federation.
func activationText(cluster, address string) string {
	return fmt.Sprintf(`This cluster is part of a federation and will not serve any paths until you activate it. Once it is
running, run this command against another cluster, if there is one:
  lockstep routes activate %s --address %s
It lists any ranges with missing data and the confirmations required. See docs/operate/sharding.md.
`, cluster, prose.SafeShellArg(address, "ADDRESS"))
}

// checkClusterStopped returns an error if a node of the old cluster is still running, because clients would keep using it.
func checkClusterStopped(ctx context.Context, stderr io.Writer, s *nodeconfig.Loaded, h backup.Header, members map[string]string) error {
	addresses := make(map[string]string)
	for _, m := range h.Members {
		addresses[m.Node] = m.Address
	}
	run, err := livenodes.Find(ctx, "lockstepd backup restore", s.Cluster, func() (*certs.Credentials, error) {
		files, err := s.TLS.Read()
		if err != nil {
			return nil, err
		}
		own, err := s.TLS.Load(files, s.Node)
		if errors.Is(err, certs.ErrWrongType) { // the node is being renamed, but its old certificate works for this check
			own, err = certs.Load(files.CA, certs.KeyPair{Cert: files.Cert, Key: files.Key}, time.Now)
		}
		if err != nil {
			return nil, err
		}
		return own, own.Validate()
	}, addresses, members, s.Members)
	switch {
	case err != nil: // the certificate may not be installed yet
		notef(stderr, "could not check whether nodes of the old cluster are still running: %s", err.Error())
		return nil
	case len(run) > 0:
		return fmt.Errorf("%w: %s; if they still have a quorum, do not restore (lockstep status); otherwise stop them first",
			errOldCluster, strings.Join(slices.Sorted(maps.Keys(run)), ", "))
	}
	return nil
}

// restoredText formats the result of a restore, followed by the next steps and caveats.
func restoredText(s *nodeconfig.Loaded, h backup.Header, begun recovery.EpochInfo, keepLeases time.Duration, members map[string]string) string {
	text := fmt.Sprintf("Restored cluster %s on %s (backup taken %s) to %s.\n"+
		"The cluster is now in epoch %d with ID %s. Fencing tokens start at %d.\n\n",
		s.Cluster, s.Node, h.SavedAt.UTC().Format("2006-01-02 15:04:05 MST"), s.Data, begun.Epoch, begun.ClusterID, begun.FirstToken)
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(members)), func(node string) bool { return node == s.Node })
	if len(others) == 0 {
		text += fmt.Sprintf("Next: start %s. Then add more nodes with \"lockstep members add\".\n"+
			"If you installed a package, start the node with \"systemctl start lockstepd\".\n", s.Node)
	} else {
		text += fmt.Sprintf(`Next:
  1. Make sure the other members have empty data directories: %s. Do not restore the backup on them.
  2. Start %s, then the others. They replicate the data automatically.
     If you installed a package, use "systemctl start lockstepd".
  3. Run "lockstep status". The cluster is available as soon as %d members have the data.
`, strings.Join(others, ", "), s.Node, len(members)/2+1)
	}
	return text + `
Before clients reconnect:
  - If you revoked certificates or passwords after the backup, revoke them again.
  - Check "lockstep runs". Runs started after the backup were lost, so run-once jobs may run again.
  - If a resource has seen a higher fencing token, empty the directory and restore again with --above-token.

` + begun.LockRetention.Explain(keepLeases) + render.RestoredLeases(h.Leases)
}

// replaceHint points to the right procedure for a single lost node.
const replaceHint = "if only one node has lost its disk, do not restore: run \"lockstep members replace\""

// isNodeRunning reports whether another process has locked the data directory.
func isNodeRunning(directory string) bool {
	f, err := os.Open(filepath.Join(directory, "lock"))
	if err != nil {
		return false
	}
	defer f.Close()
	return errors.Is(unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB), unix.EWOULDBLOCK)
}

// offlineDirectoryError adds a suggested fix to a data directory error.
func offlineDirectoryError(err error) error {
	next := ""
	switch {
	case errors.Is(err, disk.ErrNotEmpty):
		next = ": move everything except audit/ elsewhere, and keep it until the restored cluster is healthy; " + replaceHint
	case errors.Is(err, disk.ErrLocked):
		next = ": stop the node first"
	case errors.Is(err, fs.ErrNotExist):
		next = ": it contains no node data"
	case errors.Is(err, recovery.ErrClockBehind):
		next = "; if the backup has the wrong time, use --above-token (pass 1 if no lock was ever granted)"
	}
	return fmt.Errorf("%w: %w%s", errDirectory, err, next)
}
