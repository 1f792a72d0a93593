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

// recoverFlags lists the node options shown in the help for recover. The rest are accepted but hidden.
var recoverFlags = []string{"node", "cluster", "data", "listen", "advertise", "tls-ca", "tls-certificate", "tls-key"}

type recoverOptions struct {
	accept, stopped bool
	keepLeases      *time.Duration
}

func recoverCommand(stdout io.Writer) *cobra.Command {
	loaded := nodeconfig.New()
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
	o.keepLeases = nodeconfig.KeepLeasesFlag(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := load(loaded, file); err != nil {
			return err
		}
		return recoverFrom(cmd.Context(), &loaded.Settings, file, o, stdout)
	}
	cmd.Flags().StringVar(&file, "config", "", "node configuration file (YAML)")
	cmd.Flags().BoolVar(&o.stopped, stoppedFlag, false, stoppedUsage)
	cmd.Flags().BoolVar(&o.accept, "accept-loss", false, "recover from this node's data, accepting possible data loss; use on one node only")
	loaded.Flags.VisitAll(func(f *pflag.Flag) { f.Hidden = !slices.Contains(recoverFlags, f.Name) })
	cmd.Flags().AddFlagSet(loaded.Flags)
	return cmd
}

// recoverFrom prints a summary of the data directory. If --accept-loss is set, it also recovers the
// cluster in a new epoch.
func recoverFrom(ctx context.Context, s *nodeconfig.Settings, file string, o recoverOptions, out io.Writer) error {
	quiet := slog.New(slog.DiscardHandler)
	have, err := offline.Read(s.Data, quiet)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, recovery.ErrNoData):
		return coded(exitcode.Config, "recover: %s contains no cluster data: run this on a node whose disk survived", s.Data)
	case errors.Is(err, disk.ErrLocked):
		return fmt.Errorf("recover: %w: a node is running on it; "+
			"if `lockstep status` confirms that quorum is lost, stop this node first", err)
	case err != nil:
		return fmt.Errorf("recover: %w", err)
	case have.Identity.Node != s.Node || have.Identity.Cluster != s.Cluster:
		return coded(exitcode.Config,
			"recover: %s belongs to node %s of cluster %s, but the configuration is for node %s of cluster %s: check both",
			s.Data, have.Identity.Node, have.Identity.Cluster, s.Node, s.Cluster)
	}
	others := slices.DeleteFunc(slices.Clone(have.LogEnd.Servers), func(m raftwire.Server) bool { return !m.Voter || m.Node == s.Node })
	address := addressOf(s, have.LogEnd.Servers)
	voters, err := locateVoters(s, have.LogEnd.Servers)
	if err != nil {
		return err
	}
	run, err := livenodes.Find(ctx, "lockstepd recover", s.Cluster,
		func() (*certs.Credentials, error) { return credentials(s) }, voters.current, voters.configured, voters.former)
	if err != nil {
		return err
	}
	own := livenodes.Node{Term: have.LogEnd.Term, Index: have.LogEnd.Index, Epoch: have.Engine.Epoch(), HasMoved: voters.former != nil}
	counts := have.Engine.Counts()
	fmt.Fprintf(out, `Node %s of cluster %s, data directory %s:
  log       ends at entry %d of term %d, last used %s
  state     epoch %d, %s, %s, %s, %s, last token %d
  members   %s
`, s.Node, s.Cluster, s.Data, have.LogEnd.Index, have.LogEnd.Term, have.SavedAt.UTC().Format("2006-01-02 15:04:05 MST"),
		have.Engine.Epoch(), prose.Pluralize(counts.Locks, "lock"), prose.Pluralize(counts.Sessions, "session"),
		prose.Pluralize(counts.Leases, "lease"), prose.Pluralize(counts.Values, "value"), have.Engine.LastToken(),
		describeMembers(have.LogEnd.Servers, run))
	if err := checkRecoveryNeeded(s.Node, own, others, run); err != nil {
		return err
	}
	fmt.Fprintf(out, `
Recovery loses all changes after this entry, including grants, releases, values and run records, so
run-once jobs may run again.
If other nodes still have their data, run this command on each and recover the one with the newest
log.
`)
	if !o.accept {
		_, err := fmt.Fprintf(out, `
Nothing has been changed. To recover from this data, stop the other nodes permanently, and
stop the lock holders or wait for the longest TTL. Then run, on this node only:
  lockstepd recover%s --accept-loss --old-cluster-stopped
`, configFlag(file))
		return err
	}
	federated := s.Federation != "" || have.Engine.Routes() != nil
	if !federated && !o.stopped {
		return usagef("recover: %s", stoppedAdvice)
	}
	begun, old, err := offline.StartEpochInPlace(s.Data, recovery.Config{
		Cluster: s.Cluster, Node: s.Node, Members: map[string]string{s.Node: address}, Federation: s.Federation,
		FormerMembers: voters.current, FormerAddresses: voters.former, Now: time.Now(), MinLeaseRetention: *o.keepLeases, Rand: system.Rand(),
	}, quiet)
	if errors.Is(err, recovery.ErrClockBehind) {
		return coded(exitcode.Config, "recover: %w", err)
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
`, s.Cluster, begun.Epoch, begun.ClusterID, begun.FirstToken, old, begun.LockRetention.Explain(*o.keepLeases), configFlag(file))
	if err == nil && federated {
		_, err = fmt.Fprintf(out, "\n%s%sAfter step 3, publish the new addresses:  lockstep routes sync\n",
			rangesText(savedRanges(have.Engine.Routes())), activationText(s.Cluster, address))
	}
	return err
}

// voterAddresses maps the other voters to the addresses at which they may be running.
type voterAddresses struct {
	// current is where they are expected to be, and configured is what the members option says.
	current, configured map[string]string
	// former holds the addresses in the log, including this node's. It is nil unless this node has moved.
	former map[string]string
}

// locateVoters returns the addresses of the other voters. If this node has moved, they may have too, so
// the configuration must list them. A second recovery would otherwise go unnoticed.
func locateVoters(s *nodeconfig.Settings, members []raftwire.Server) (voterAddresses, error) {
	stored, configured := make(map[string]string), make(map[string]string)
	address, movedFrom := addressOf(s, members), ""
	for _, m := range members {
		switch {
		case m.Node == s.Node && m.Address != address:
			movedFrom = m.Address
		case m.Node != s.Node && m.Voter:
			stored[m.Node] = m.Address
			if s.Members[m.Node] != "" {
				configured[m.Node] = s.Members[m.Node]
			}
		}
	}
	if movedFrom == "" {
		return voterAddresses{current: stored, configured: configured}, nil
	}
	if len(stored) > 0 && (len(configured) < len(stored) || s.Members[s.Node] != address) {
		return voterAddresses{}, coded(exitcode.Config, "recover: %s has moved from %s to %s, and cannot find the other voters (%s): "+
			"set the members option to the current addresses of all voters, using the old address for any that is lost",
			s.Node, movedFrom, address, formatMembers(stored))
	}
	stored[s.Node] = movedFrom
	return voterAddresses{current: configured, configured: configured, former: stored}, nil
}

// checkRecoveryNeeded returns an error if recovery is unnecessary or another node may have newer data.
func checkRecoveryNeeded(node string, own livenodes.Node, others []raftwire.Server, run map[string]livenodes.Node) error {
	for _, m := range others {
		if run[m.Node].Epoch > own.Epoch {
			return coded(exitcode.Config, "recover: %s has already been recovered and is in epoch %d: "+
				"remove the data directory of %s, and run `lockstep members add %s ADDRESS`",
				m.Node, run[m.Node].Epoch, node, node)
		}
	}
	if reason := run[node].Rejects; reason != "" {
		return coded(exitcode.Config, "recover: an unidentified Lockstep node is running at the old address of %s (%s): "+
			"stop it, or if it belongs to another cluster, block this machine's access to that address", node, reason)
	}
	if _, isRunning := run[node]; isRunning {
		return coded(exitcode.Config, "recover: %s is still running at its old address, so this data directory is a copy: "+
			"to test with real data, use `lockstepd backup restore FILE --rehearse DIR`", node)
	}
	if len(others) > 0 && canFormQuorum(append(slices.Collect(maps.Values(run)), own), len(others)+1) {
		return coded(exitcode.Config,
			"recover: a majority of the voters is still available: start %s with its data directory to avoid data loss; "+
				"if a node is waiting because of its address, correct its advertise option; "+
				"once the cluster has a quorum, replace the lost disks: `lockstep members replace --help`", node)
	}
	for _, m := range others {
		theirs := run[m.Node]
		switch {
		case theirs.HasLeader:
			return coded(exitcode.Config, "recover: %s has a leader, so the cluster does not need a recovery: start %s, "+
				"and if its address has changed, run `lockstep members set-address %[2]s ADDRESS`", m.Node, node)
		case theirs.Rejects != "":
			return coded(exitcode.Config, "recover: %s is running, but did not report its data (%s): "+
				"stop it, and compare its data with `lockstepd recover` there; "+
				"if another cluster now has its address, block this machine's access to that address", m.Node, theirs.Rejects)
		case cmp.Or(cmp.Compare(theirs.Term, own.Term), cmp.Compare(theirs.Index, own.Index)) > 0:
			return coded(exitcode.Config,
				"recover: %s has more data, up to entry %d of term %d: stop it, and run this command there", m.Node, theirs.Index, theirs.Term)
		}
	}
	return nil
}

// canFormQuorum reports whether the available voters can elect a leader. Those that have moved only
// join if at least half of all voters have not.
func canFormQuorum(available []livenodes.Node, totalVoters int) bool {
	unmoved := 0
	for _, n := range available {
		if !n.HasMoved {
			unmoved++
		}
	}
	return 2*len(available) > totalVoters && 2*unmoved >= totalVoters
}

// addressOf returns the node's advertised address. If that is a wildcard, it uses the address recorded
// in the cluster membership.
func addressOf(s *nodeconfig.Settings, members []raftwire.Server) string {
	own := s.AdvertiseAddress()
	if host, _, err := net.SplitHostPort(own); err == nil && !nodeconfig.Anywhere(host) {
		return own
	}
	if i := slices.IndexFunc(members, func(m raftwire.Server) bool { return m.Node == s.Node }); i >= 0 {
		return members[i].Address
	}
	return own
}

func configFlag(file string) string {
	if file == "" {
		return " [node flags]"
	}
	return " --config " + prose.SafeShellArg(file, "FILE")
}

// describeMembers formats each member's address and status.
func describeMembers(members []raftwire.Server, run map[string]livenodes.Node) string {
	var all []string
	for _, m := range members {
		what := m.Node + " at " + m.Address
		other, runs := run[m.Node]
		switch {
		case !m.Voter:
			what += " (non-voter)"
		case other.Rejects != "":
			what += " (running, but rejected the query: " + other.Rejects + ")"
		case runs:
			what += " (running with its data)"
		}
		all = append(all, what)
	}
	return strings.Join(all, ", ")
}
