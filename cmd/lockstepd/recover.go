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
	"net"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"lockstep/cmd/internal/nodeconfig"
	"lockstep/cmd/lockstepd/internal/exitcode"
	"lockstep/cmd/lockstepd/internal/livenodes"
	"lockstep/internal/prose"
	"lockstep/nodes/disk"
	"lockstep/nodes/disk/offline"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/recovery"
	"lockstep/transport/certs"
	"lockstep/transport/clocks/system"
)

// visibleRecoverFlags lists the node options shown in the help for recover. The rest are accepted but hidden.
var visibleRecoverFlags = []string{"node", "cluster", "data", "listen", "advertise", "tls-ca", "tls-certificate", "tls-key"}

type recoverOptions struct {
	acceptDataLoss, oldClusterStopped bool
	knownIssuedToken                  uint64
	leaseRetention                    *time.Duration
}

func recoverCommand(stdout io.Writer) *cobra.Command {
	nodeCfg := nodeconfig.New()
	var file string
	var o recoverOptions
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Recover a cluster from one node after quorum loss or a move",
		Long: `Rebuild the cluster from this node's data after a majority of disks is permanently lost, or after
a majority of the voters has moved to new addresses. Recent changes may be lost. If you can still
start a majority of the voters with their own disks and addresses, do that instead.

By default, this is a dry run. Stop every surviving node, do a dry run on each, and choose the
one with the highest term, breaking ties by log index. Rerun with --accept-loss on that
node only. It becomes a single-node cluster, and you can then add the others with empty data
directories.

All "lockstepd serve" flags are accepted. See docs/troubleshoot/disaster-recovery.md for details.`,
		Example: `  lockstepd recover --config node.yaml                                        # dry run
  lockstepd recover --config node.yaml --accept-loss --old-cluster-stopped    # on one node only`,
		Args: noArgs,
	}
	o.leaseRetention = nodeconfig.AddKeepLeasesFlag(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := loadAndValidateConfig(nodeCfg, file); err != nil {
			return err
		}
		return recoverCluster(cmd.Context(), &nodeCfg.Settings, file, o, stdout)
	}
	cmd.Flags().StringVar(&file, "config", "", "node configuration file (YAML)")
	cmd.Flags().BoolVar(&o.oldClusterStopped, oldClusterStoppedFlag, false, oldClusterStoppedFlagHelp)
	cmd.Flags().BoolVar(&o.acceptDataLoss, "accept-loss", false,
		"recover from this node's data, accepting possible data loss; use on one node only")
	cmd.Flags().Uint64Var(&o.knownIssuedToken, aboveTokenFlag, 0, aboveTokenFlagHelp)
	nodeCfg.Flags.VisitAll(func(f *pflag.Flag) { f.Hidden = !slices.Contains(visibleRecoverFlags, f.Name) })
	cmd.Flags().AddFlagSet(nodeCfg.Flags)
	return cmd
}

// recoverCluster prints a summary of the data directory. If --accept-loss is set, it also recovers the
// cluster in a new epoch.
func recoverCluster(ctx context.Context, s *nodeconfig.Settings, file string, o recoverOptions, out io.Writer) error {
	discardLogger := slog.New(slog.DiscardHandler)
	stored, err := offline.Read(s.DataDir, discardLogger)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, recovery.ErrNoData):
		return exitErrorf(exitcode.InvalidConfig, "recover: %s contains no cluster data: run this on a node whose disk survived", s.DataDir)
	case errors.Is(err, disk.ErrLocked):
		return fmt.Errorf("recover: %w: a node is running on it; "+
			"if `lockstep status` confirms that quorum is lost, stop this node first", err)
	case errors.Is(err, raftwire.ErrCorrupt):
		return fmt.Errorf("recover: %w; %s", err, raftwire.DamagedDiskAdvice(s.NodeID))
	case err != nil:
		return fmt.Errorf("recover: %w", err)
	case stored.Identity.Node != s.NodeID || stored.Identity.Cluster != s.ClusterName:
		return exitErrorf(exitcode.InvalidConfig,
			"recover: %s belongs to node %s of cluster %s, but the configuration is for node %s of cluster %s: check both",
			s.DataDir, stored.Identity.Node, stored.Identity.Cluster, s.NodeID, s.ClusterName)
	}
	others := slices.DeleteFunc(slices.Clone(stored.LogEnd.Servers), func(m raftwire.Server) bool { return !m.IsVoter || m.Node == s.NodeID })
	address := recoveredNodeAddress(s, stored.LogEnd.Servers)
	voters, err := locateVoters(s, stored.LogEnd.Servers)
	if err != nil {
		return err
	}
	liveNodes, err := livenodes.Find(ctx, "lockstepd recover", s.ClusterName,
		func() (*certs.Credentials, error) { return loadNodeCredentials(s) }, voters.expected, voters.configured, voters.fromRaftLog)
	if err != nil {
		return err
	}
	self := livenodes.RunningNode{
		LastLogTerm: stored.LogEnd.Term, LastLogIndex: stored.LogEnd.Index, Epoch: stored.Engine.Epoch(),
		HasChangedAddress: voters.fromRaftLog != nil,
	}
	counts := stored.Engine.Counts()
	fmt.Fprintf(out, `Node %s of cluster %s, data directory %s:
  log       ends at entry %d of term %d, last used %s
  state     epoch %d, %s, %s, %s, %s, last token %d
  members   %s
`, s.NodeID, s.ClusterName, s.DataDir, stored.LogEnd.Index, stored.LogEnd.Term, stored.SavedAt.UTC().Format("2006-01-02 15:04:05 MST"),
		stored.Engine.Epoch(), prose.Pluralize(counts.Locks, "lock"), prose.Pluralize(counts.Sessions, "session"),
		prose.Pluralize(counts.Leases, "lease"), prose.Pluralize(counts.Values, "value"), stored.Engine.LastToken(),
		formatMemberStatuses(stored.LogEnd.Servers, liveNodes))
	if err := checkRecoveryNeeded(s.NodeID, self, others, liveNodes); err != nil {
		return err
	}
	fmt.Fprintf(out, `
Recovery loses all changes after this entry, including grants, releases, values and run records, so
jobs with named run IDs may run again.
If other nodes still have their data, run this command on each and recover the one with the newest
log.
`)
	if !o.acceptDataLoss {
		_, err := fmt.Fprintf(out, `
Nothing has been changed. To recover from this data, stop the other nodes permanently, and
stop the lock holders or wait for the longest TTL. Then run, on this node only:
  lockstepd recover%s --accept-loss --old-cluster-stopped
`, formatConfigFlag(file))
		return err
	}
	federated := s.FederationName != "" || stored.Engine.Routes() != nil
	if !federated && !o.oldClusterStopped {
		return usageErrorf("recover: %s", stopOldClusterAdvice)
	}
	begun, old, err := offline.StartEpochInPlace(s.DataDir, recovery.Config{
		Cluster: s.ClusterName, Node: s.NodeID, Members: map[string]string{s.NodeID: address}, Federation: s.FederationName,
		FormerMembers: voters.expected, FormerAddresses: voters.fromRaftLog, Now: time.Now(),
		KnownIssuedToken: o.knownIssuedToken, MinLeaseRetention: *o.leaseRetention, Rand: system.Rand(),
	}, discardLogger)
	if errors.Is(err, recovery.ErrClockBehind) {
		return exitErrorf(exitcode.InvalidConfig, "recover: %w; if the clock is correct now and was ahead before, use --%s with the highest "+
			"token that any client or resource has seen (this node's last token is %d)", err, aboveTokenFlag, max(1, stored.Engine.LastToken()))
	}
	if err != nil {
		return fmt.Errorf("recover: %w", err)
	}
	time.Sleep(time.Second) // ensure that another recovery gets different tokens; see recovery.NextEpoch
	_, err = fmt.Fprintf(out, `
Cluster %s was recovered in epoch %d with ID %s. Its first token is %d.
The old data is in %s. You can delete it once you no longer need it.

%s
What to do next:
  1. Start this node:  lockstepd serve%s
     If you installed a package, use "systemctl start lockstepd" instead.
  2. On every other node, move the data directory aside. The cluster rejects the old data.
  3. Add each of them:  lockstep members add NODE ADDRESS
     and start it with its empty data directory.
`, s.ClusterName, begun.Epoch, begun.ClusterID, begun.FirstToken, old,
		begun.ExplainLostRuns()+begun.LockRetention.Explain(*o.leaseRetention),
		formatConfigFlag(file))
	if err == nil && federated {
		_, err = fmt.Fprintf(out, "\n%s%sAfter step 3, publish the new addresses:  lockstep routes sync\n",
			formatOwnedRanges(ownedRangeNames(stored.Engine.Routes())), formatActivationSteps(s.ClusterName, address))
	}
	return err
}

type voterAddresses struct {
	// expected is where they should be running, and configured is what the members option says.
	expected, configured map[string]string
	// fromRaftLog holds the addresses in the log, including this node's. It is nil unless this node has moved.
	fromRaftLog map[string]string
}

// locateVoters returns the addresses of the other voters. If this node has moved, they may have too, so
// the configuration must list them. A second recovery would otherwise go unnoticed.
func locateVoters(s *nodeconfig.Settings, members []raftwire.Server) (voterAddresses, error) {
	stored, configured := make(map[string]string), make(map[string]string)
	address, movedFrom := recoveredNodeAddress(s, members), ""
	for _, m := range members {
		switch {
		case m.Node == s.NodeID && m.Address != address:
			movedFrom = m.Address
		case m.Node != s.NodeID && m.IsVoter:
			stored[m.Node] = m.Address
			if s.Members[m.Node] != "" {
				configured[m.Node] = s.Members[m.Node]
			}
		}
	}
	if movedFrom == "" {
		return voterAddresses{expected: stored, configured: configured}, nil
	}
	if len(stored) > 0 && (len(configured) < len(stored) || s.Members[s.NodeID] != address) {
		return voterAddresses{}, exitErrorf(exitcode.InvalidConfig,
			"recover: %s has moved from %s to %s, and cannot find the other voters (%s): "+
				"set the members option to the current addresses of all voters, using the old address for any that is lost",
			s.NodeID, movedFrom, address, formatMembers(stored))
	}
	stored[s.NodeID] = movedFrom
	return voterAddresses{expected: configured, configured: configured, fromRaftLog: stored}, nil
}

// checkRecoveryNeeded returns an error if recovery is unnecessary or another node may have newer data.
func checkRecoveryNeeded(
	node string, self livenodes.RunningNode, others []raftwire.Server, liveNodes map[string]livenodes.RunningNode,
) error {
	for _, m := range others {
		if liveNodes[m.Node].Epoch > self.Epoch {
			return exitErrorf(exitcode.InvalidConfig, "recover: %s has already been recovered and is in epoch %d: "+
				"remove the data directory of %s, and run `lockstep members add %s ADDRESS`",
				m.Node, liveNodes[m.Node].Epoch, node, node)
		}
	}
	if reason := liveNodes[node].RejectionReason; reason != "" {
		return exitErrorf(exitcode.InvalidConfig, "recover: an unidentified Lockstep node is running at the old address of %s (%s): "+
			"stop it, or if it belongs to another cluster, block this machine's access to that address", node, reason)
	}
	if _, isRunning := liveNodes[node]; isRunning {
		return exitErrorf(exitcode.InvalidConfig, "recover: %s is still running at its old address, so this data directory is a copy: "+
			"to test with real data, use `lockstepd backup restore FILE --rehearse DIR`", node)
	}
	if len(others) > 0 && canFormQuorum(append(slices.Collect(maps.Values(liveNodes)), self), len(others)+1) {
		return exitErrorf(exitcode.InvalidConfig,
			"recover: a majority of the voters is still available: start %s with its data directory to avoid data loss; "+
				"if a node is waiting because of its address, correct its advertise option; "+
				"once the cluster has a quorum, replace the lost disks: `lockstep members replace --help`", node)
	}
	for _, m := range others {
		peer := liveNodes[m.Node]
		switch {
		case peer.HasLeader:
			return exitErrorf(exitcode.InvalidConfig, "recover: %s has a leader, so the cluster does not need a recovery: start %s, "+
				"and if its address has changed, run `lockstep members set-address %[2]s ADDRESS`", m.Node, node)
		case peer.RejectionReason != "":
			return exitErrorf(exitcode.InvalidConfig, "recover: %s is running, but did not report its data (%s): "+
				"stop it, and compare its data with `lockstepd recover` there; "+
				"if another cluster now has its address, block this machine's access to that address", m.Node, peer.RejectionReason)
		case cmp.Or(cmp.Compare(peer.LastLogTerm, self.LastLogTerm), cmp.Compare(peer.LastLogIndex, self.LastLogIndex)) > 0:
			return exitErrorf(exitcode.InvalidConfig,
				"recover: %s has more data, up to entry %d of term %d: stop it, and run this command there",
				m.Node, peer.LastLogIndex, peer.LastLogTerm)
		}
	}
	return nil
}

// canFormQuorum reports whether the available voters can elect a leader. Those that have moved only
// join if at least half of all voters have not.
func canFormQuorum(available []livenodes.RunningNode, totalVoters int) bool {
	unmoved := 0
	for _, n := range available {
		if !n.HasChangedAddress {
			unmoved++
		}
	}
	return 2*len(available) > totalVoters && 2*unmoved >= totalVoters
}

// recoveredNodeAddress returns the node's advertised address. If that is a wildcard, it uses the address recorded
// in the cluster membership.
func recoveredNodeAddress(s *nodeconfig.Settings, members []raftwire.Server) string {
	advertised := s.AdvertiseAddress()
	if host, _, err := net.SplitHostPort(advertised); err == nil && !nodeconfig.IsWildcardHost(host) {
		return advertised
	}
	if i := slices.IndexFunc(members, func(m raftwire.Server) bool { return m.Node == s.NodeID }); i >= 0 {
		return members[i].Address
	}
	return advertised
}

func formatConfigFlag(file string) string {
	if file == "" {
		return " [node flags]"
	}
	return " --config " + prose.SafeShellArg(file, "FILE")
}

func formatMemberStatuses(members []raftwire.Server, liveNodes map[string]livenodes.RunningNode) string {
	var all []string
	for _, m := range members {
		text := m.Node + " at " + m.Address
		other, isRunning := liveNodes[m.Node]
		switch {
		case !m.IsVoter:
			text += " (non-voter)"
		case other.RejectionReason != "":
			text += " (running, but rejected the query: " + other.RejectionReason + ")"
		case isRunning:
			text += " (running with its data)"
		}
		all = append(all, text)
	}
	return strings.Join(all, ", ")
}
