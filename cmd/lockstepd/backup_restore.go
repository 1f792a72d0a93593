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

var errUnusableDataDir = errors.New("the data directory cannot be used")

var errOldClusterRunning = errors.New("nodes of the old cluster are still running")

// The operator passes oldClusterStoppedFlag to confirm that the old cluster is stopped, because
// restore and recover cannot verify that. In a federation, the flag is passed to
// "lockstep routes activate" instead.
const (
	oldClusterStoppedFlag     = "old-cluster-stopped"
	oldClusterStoppedFlagHelp = "confirm that the old nodes are permanently stopped and their lock holders have exited"
	stopOldClusterAdvice      = "unreachable nodes of the old cluster may still be running, and both clusters would grant the same locks; " +
		"stop the old nodes permanently, stop their lock holders or wait for the longest TTL, and then add --" + oldClusterStoppedFlag
)

const (
	aboveTokenFlag     = "above-token"
	aboveTokenFlagHelp = "start issuing fencing tokens above this `token`"
)

type restoreFlags struct {
	configFile, membersSource string
	testRestoreDir            string
	oldClusterStopped         bool
	knownIssuedToken          uint64
	leaseRetention            *time.Duration
	format                    *render.Format
}

// restoreResult is the result of a restore or a rehearsal.
type restoreResult struct {
	recovery.EpochInfo
	Node         string        `json:"node"`
	Directory    string        `json:"directory"`
	BackupHeader backup.Header `json:"backup"`
	// OwnedRanges is nil unless the backup is from a federation.
	OwnedRanges []string `json:"ranges,omitzero"`
	// NodeConfigFile and ClientConfigFile are the configuration files created for a rehearsal.
	NodeConfigFile   string `json:"node_config,omitempty"`
	ClientConfigFile string `json:"client_config,omitempty"`
}

// Valid values for --members.
const (
	membersSourceBackup = "backup"
	membersSourceConfig = "config"
)

// chooseMembers returns the restored cluster's members. The configuration lists the initial members, which
// may be long out of date, so the user must choose if it differs from the backup.
func (f *restoreFlags) chooseMembers(s *nodeconfig.Config, h backup.Header) (map[string]string, error) {
	configured, saved := s.Members, make(map[string]string)
	if len(configured) == 0 {
		configured = map[string]string{s.NodeID: s.AdvertiseAddress()}
	}
	for _, m := range h.Members {
		if m.IsVoter {
			saved[m.Node] = m.Address
		}
	}
	switch f.membersSource {
	case membersSourceBackup:
		return saved, nil
	case membersSourceConfig:
		return configured, nil
	case "":
		if maps.Equal(configured, saved) {
			return configured, nil
		}
		return nil, usageErrorf("backup restore: which members should the restored cluster have?\n"+
			"  --members %s  %s\n  --members %s  %s, as in %s",
			membersSourceBackup, formatMembers(saved), membersSourceConfig, formatMembers(configured), f.configFile)
	default:
		return nil, usageErrorf("backup restore: --members %s: must be %s or %s", f.membersSource, membersSourceBackup, membersSourceConfig)
	}
}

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
		Args: requireArgCount(1, 1, "FILE"),
	}
	f.format = render.AddOutputFlag(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.configFile, "config", nodeconfig.DefaultFilePath, "node configuration `file`")
	for _, option := range []string{"node", "advertise"} { // needed if several nodes share a configuration file
		flags.AddFlag(s.Flags.Lookup(option))
	}
	flags.StringVar(&f.membersSource, "members", "", "member `list` to use if the backup and configuration differ: backup or config")
	_ = cmd.RegisterFlagCompletionFunc("members",
		cobra.FixedCompletions([]string{membersSourceBackup, membersSourceConfig}, cobra.ShellCompDirectiveNoFileComp))
	flags.BoolVar(&f.oldClusterStopped, oldClusterStoppedFlag, false, oldClusterStoppedFlagHelp)
	flags.StringVar(&f.testRestoreDir, "rehearse", "", "restore to a separate test cluster in this new `directory`")
	flags.Uint64Var(&f.knownIssuedToken, aboveTokenFlag, 0, aboveTokenFlagHelp)
	f.leaseRetention = nodeconfig.AddKeepLeasesFlag(flags)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !flags.Changed("rehearse") {
			return f.restore(cmd.Context(), s, args[0], stdout, stderr)
		}
		for _, name := range []string{"config", "node", "advertise", "members", oldClusterStoppedFlag} {
			if flags.Changed(name) {
				return usageErrorf("backup restore: --rehearse creates a separate cluster with its own configuration: remove --%s", name)
			}
		}
		return f.runTestRestore(args[0], stdout)
	}
	return cmd
}

// restore writes a backup to the data directory of the configured node.
func (f *restoreFlags) restore(ctx context.Context, s *nodeconfig.Config, file string, stdout, stderr io.Writer) error {
	if err := s.ReadFile(f.configFile); err != nil {
		return fmt.Errorf("%w; specify the file with --config", err)
	}
	if err := s.Validate(); err != nil {
		return err
	}
	discardLogger := slog.New(slog.DiscardHandler)
	if isNodeRunning(s.DataDir) {
		return fmt.Errorf("%w: %w: a node is running on %s: %s; to restore the backup, stop all nodes first",
			errUnusableDataDir, disk.ErrNotEmpty, s.DataDir, replaceMemberHint)
	}
	if err := offline.CheckDirUnused(s.DataDir, discardLogger); err != nil { // fail before reading a large backup
		return withOfflineDataDirHint(err)
	}
	_, statErr := os.Stat(s.DataDir)
	saved, state, err := readBackup(file, s.ClusterName)
	if err != nil {
		return err
	}
	h, table := saved.BackupHeader, state.Engine.Routes()
	if err := checkBackupSourceCluster(s, saved.File, h.Cluster, table); err != nil {
		return err
	}
	members, err := f.chooseMembers(s, h)
	if err != nil {
		return err
	}
	if err := checkClusterStopped(ctx, stderr, s, h, members); err != nil {
		return err
	}
	federated := table != nil || s.FederationName != ""
	if !federated && !f.oldClusterStopped {
		return usageErrorf("backup restore: %s; %s", stopOldClusterAdvice, testRestoreHint)
	}
	if listed := members[s.NodeID]; listed != "" && listed != s.AdvertiseAddress() {
		return usageErrorf("backup restore: the member list has %s at %s, but it advertises %s: "+
			"set the members option to the current addresses of all nodes, and use --members %s",
			s.NodeID, listed, s.AdvertiseAddress(), membersSourceConfig)
	}
	result := restoreResult{Node: s.NodeID, Directory: s.DataDir, BackupHeader: h, OwnedRanges: ownedRangeNames(table)}
	state.LatestKnownEpoch = auditlog.ReadLastEpoch(s.AuditDirectory())
	result.EpochInfo, err = offline.Create(s.DataDir, state, recovery.Config{
		Cluster: s.ClusterName, Node: s.NodeID, Members: members, Now: time.Now(),
		KnownIssuedToken: f.knownIssuedToken, MinLeaseRetention: *f.leaseRetention,
		Federation: s.FederationName, Rand: system.Rand(),
	}, discardLogger)
	if err != nil {
		return withOfflineDataDirHint(err)
	}
	time.Sleep(time.Second) // ensure that another restore gets different tokens; see recovery.NextEpoch
	if *f.format != render.FormatTable {
		return render.EncodeDocument(stdout, *f.format, result)
	}
	text := formatRestoreResult(s, h, result.EpochInfo, *f.leaseRetention, members)
	if federated {
		text += "\n" + formatOwnedRanges(result.OwnedRanges) + formatActivationSteps(s.ClusterName, members[s.NodeID])
	}
	if statErr != nil && os.Geteuid() == 0 {
		text += fmt.Sprintf("\n%s was created as root. If the node runs as another user, run: chown -R USER %s\n",
			s.DataDir, prose.SafeShellArg(s.DataDir, "DIR"))
	}
	return render.Fprintf(stdout, "%s", render.EscapedLines(text))
}

const testRestoreHint = "to test the backup, use --rehearse DIR instead of --config"

func checkBackupSourceCluster(s *nodeconfig.Config, file, cluster string, table *routes.Table) error {
	const mismatch = "backup restore: %s is from %s %q, but %s is for %[2]s %[5]q: choose the matching backup or configuration; %s"
	switch {
	case cluster != s.ClusterName:
		return usageErrorf(mismatch, file, "cluster", cluster, s.File, s.ClusterName, testRestoreHint)
	case table != nil && s.FederationName != "" && table.Federation != s.FederationName:
		return usageErrorf(mismatch, file, "federation", table.Federation, s.File, s.FederationName, testRestoreHint)
	}
	return nil
}

// ownedRangeNames returns the ranges for which the cluster has data, or nil if table is nil.
func ownedRangeNames(table *routes.Table) []string {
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

func formatOwnedRanges(ranges []string) string {
	if ranges == nil {
		return ""
	}
	return "Ranges in the saved data: " + cmp.Or(strings.Join(ranges, ", "), "none") + "\n"
}

func formatActivationSteps(cluster, address string) string {
	return fmt.Sprintf(`This cluster is part of a federation and will not serve any paths until you activate it. Once it is
running, run this command against another cluster, if there is one:
  lockstep routes activate %s --address %s
It lists any ranges with missing data and the confirmations required. See docs/operate/sharding.md.
`, cluster, prose.SafeShellArg(address, "ADDRESS"))
}

// checkClusterStopped returns an error if a node of the old cluster is still running, because clients would keep using it.
func checkClusterStopped(ctx context.Context, stderr io.Writer, s *nodeconfig.Config, h backup.Header, members map[string]string) error {
	addresses := make(map[string]string)
	for _, m := range h.Members {
		addresses[m.Node] = m.Address
	}
	liveNodes, err := livenodes.Find(ctx, "lockstepd backup restore", s.ClusterName, func() (*certs.Credentials, error) {
		files, err := s.TLS.ReadFiles()
		if err != nil {
			return nil, err
		}
		creds, err := s.TLS.LoadCredentials(files, s.NodeID)
		if errors.Is(err, certs.ErrWrongCertType) { // the node is being renamed, but its old certificate works for this check
			creds, err = certs.Load(files.CA, certs.KeyPair{Cert: files.Cert, Key: files.Key}, time.Now)
		}
		if err != nil {
			return nil, err
		}
		return creds, creds.Validate()
	}, addresses, members, s.Members)
	switch {
	case err != nil: // the certificate may not be installed yet
		printStderrf(stderr, "could not check whether nodes of the old cluster are still running: %s", err.Error())
		return nil
	case len(liveNodes) > 0:
		return fmt.Errorf("%w: %s; if they still have a quorum, do not restore (lockstep status); otherwise stop them first",
			errOldClusterRunning, strings.Join(slices.Sorted(maps.Keys(liveNodes)), ", "))
	}
	return nil
}

func formatRestoreResult(
	s *nodeconfig.Config, h backup.Header, begun recovery.EpochInfo, keepLeases time.Duration, members map[string]string,
) string {
	text := fmt.Sprintf("Restored cluster %s on %s (backup taken %s) to %s.\n"+
		"The cluster is now in epoch %d with ID %s. Fencing tokens start at %d.\n\n",
		s.ClusterName, s.NodeID, h.SavedAt.UTC().Format("2006-01-02 15:04:05 MST"), s.DataDir, begun.Epoch, begun.ClusterID, begun.FirstToken)
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(members)), func(node string) bool { return node == s.NodeID })
	if len(others) == 0 {
		text += fmt.Sprintf("Next: start %s. Then add more nodes with \"lockstep members add\".\n"+
			"If you installed a package, start the node with \"systemctl start lockstepd\".\n", s.NodeID)
	} else {
		text += fmt.Sprintf(`Next:
  1. Make sure the other members have empty data directories: %s. Do not restore the backup on them.
  2. Start %s, then the others. They replicate the data automatically.
     If you installed a package, use "systemctl start lockstepd".
  3. Run "lockstep status". The cluster is available as soon as %d members have the data.
`, strings.Join(others, ", "), s.NodeID, len(members)/2+1)
	}
	return text + `
Before clients reconnect:
  - If you revoked certificates or passwords after the backup, revoke them again.
  - Check "lockstep runs". The records of runs that started after the backup were lost.
  - If a resource has seen a higher fencing token, empty the directory and restore again with --above-token.

` + begun.ExplainLostRuns() + begun.LockRetention.Explain(keepLeases) + render.FormatRestoredLeasesNote(h.LeaseCount)
}

const replaceMemberHint = "if only one node has lost its disk, do not restore: run \"lockstep members replace\""

// isNodeRunning reports whether another process has locked the data directory.
func isNodeRunning(directory string) bool {
	f, err := os.Open(filepath.Join(directory, "lock"))
	if err != nil {
		return false
	}
	defer f.Close()
	return errors.Is(unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB), unix.EWOULDBLOCK)
}

func withOfflineDataDirHint(err error) error {
	hint := ""
	switch {
	case errors.Is(err, disk.ErrNotEmpty):
		hint = ": move everything except audit/ elsewhere, and keep it until the restored cluster is healthy; " + replaceMemberHint
	case errors.Is(err, disk.ErrLocked):
		hint = ": stop the node first"
	case errors.Is(err, fs.ErrNotExist):
		hint = ": it contains no node data"
	case errors.Is(err, recovery.ErrClockBehind):
		hint = "; if the backup has the wrong time, use --above-token (pass 1 if no lock was ever granted)"
	}
	return fmt.Errorf("%w: %w%s", errUnusableDataDir, err, hint)
}
