package nodes

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"lockstep/api/health"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/api/routes"
	"lockstep/internal/diagnosis"
	"lockstep/internal/prose"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/identity"
	"lockstep/transport"
)

// StallTime is how long a disk operation can take before the disk is considered stalled.
const StallTime = 5 * time.Second

// Problems returns everything that is wrong with this node. Probes, the status and metrics are all
// derived from this list. Probes are unauthenticated, so only warnings may contain file paths.
func (n *Node) Problems() health.Problems {
	all := n.localProblems()
	if all.Has(health.NotRunning) {
		return all
	}
	node := n.cfg.Node
	leader, _ := n.raft.Load().Leader()
	switch notJoined := cmp.Or(n.identity.Load().LeftOut(), n.identity.Load().NotReadyReason()); {
	case errors.Is(notJoined, identity.ErrDiskRejected):
		all.Add(health.DiskRejected, node, notJoined.Error(), "")
	case notJoined != nil:
		all.Add(health.NotJoined, node, notJoined.Error(), "")
	case leader == "":
		all.Add(health.NoLeader, node, "no leader is known", "if this persists, run `lockstep status`")
	case leader == node && n.tracker.Current() == nil:
		all.Add(health.NoLeader, node, node+" was elected and is becoming leader", "if this persists, run `lockstep status`")
	case !n.server.CaughtUp():
		all.Add(health.Lagging, node, node+" has restarted and is catching up", "wait before you restart another node")
	}
	if leader == node { // a follower's member list may be stale
		all = append(all, n.membershipWarnings()...)
	}
	all.Sort()
	return all
}

// minTolerantVoters is the smallest number of voters that tolerates a failure.
const minTolerantVoters = 3

func (n *Node) membershipWarnings() (all health.Problems) {
	var voters uint64
	var addresses []string
	for _, m := range n.Members() {
		addresses = append(addresses, m.Address)
		if m.Voter || m.Joining { // a disk replacement does not call for another node
			voters++
		}
	}
	if voters < minTolerantVoters && !n.cfg.IsDevelopment {
		all.Add(health.FewVoters, "", "the cluster has only "+prose.Count(voters, "voter")+" and cannot tolerate a node failure",
			"run at least three voters: see `lockstep members add --help`")
	}
	if only := n.raft.Load().Voters(); len(only) == 1 && only[0].Node == n.cfg.Node && only[0].Address != n.cfg.Address {
		all.Add(health.AddressUnreachable, n.cfg.Node,
			fmt.Sprintf("%s advertises %s but is stored as %s, and cannot restart until they match", n.cfg.Node, n.cfg.Address, only[0].Address),
			"update its advertise option, or run `lockstep members set-address`")
	}
	table := n.server.Routes()
	hasOtherClusters := table != nil && table.Active && !table.Removed() && len(table.Clusters.Names()) > 1
	if hasOtherClusters && !slices.Equal(table.Self().Addresses, routes.PublishedAddresses(addresses)) {
		all.Add(health.StaleAddresses, "", "the federation has outdated node addresses for cluster "+n.cfg.Cluster,
			"run `lockstep routes sync` so that clients of the other clusters can reach it")
	}
	return all
}

// localProblems returns the problems that are independent of elections. Unlike Problems, it never
// blocks on the disk.
func (n *Node) localProblems() (all health.Problems) {
	node := n.cfg.Node
	if !n.isRunning() {
		all.Add(health.NotRunning, node, node+" is starting or stopping", "if this persists, restart it")
		return all
	}
	if n.deps.HostProblems != nil {
		all = n.deps.HostProblems()
	}
	if n.listenerClosed.Load() {
		all.Add(health.ListenerFailed, node, node+" is no longer accepting connections", "restart it")
	}
	const checkDisk = "check disk health and I/O load; the node exits if a write exceeds raft.write-deadline"
	switch raft := n.raft.Load(); {
	case all.Has(health.DiskStalled):
	case raft.SlowWrite(0 /* only the current one */) > StallTime:
		all.Add(health.DiskStalled, node, "the disk on "+node+" is stalled", checkDisk)
	case raft.SlowWrite(time.Minute) > n.cfg.HeartbeatTimeout:
		took := raft.SlowWrite(time.Minute).Round(time.Millisecond)
		all.Add(health.DiskSlow, node, fmt.Sprintf("the disk on %s is slow: a write took %v within the last minute", node, took), checkDisk)
	}
	own := n.certificates()
	self := transport.Peer{Principal: "node/" + node, Node: node, Serial: own.GetSerial(), Issued: time.Unix(own.GetIssuedS(), 0)}
	if err := n.Revoked(self); own != nil && err != nil {
		all.Add(health.CertificateRevoked, node, err.Error(), "")
	}
	return slices.Concat(all, diagnosis.Certificates(node, own, n.deps.Clocks.Wall()), n.server.Problems())
}

func (n *Node) isRunning() bool {
	raft := n.raft.Load()
	return raft != nil && n.running.Load() && raft.Status().State != raftwire.Stopped
}

// failing reports whether this node is too unhealthy to count toward quorum in membership safety checks.
func (n *Node) failing() bool { return len(n.localProblems().Failures(n.cfg.Node)) > 0 }

// Healthy is the liveness probe. It returns an error if the node needs a restart.
func (n *Node) Healthy() error { return probeError(n.localProblems().WithSeverity(health.Fatal)) }

// Ready is the readiness probe. It returns an error if the node cannot serve requests or persist data.
func (n *Node) Ready() error {
	if n.isRunning() {
		n.server.RefreshLag()
	}
	return probeError(n.Problems().Failures(n.cfg.Node))
}

func probeError(failures health.Problems) error {
	switch {
	case len(failures) == 0:
		return nil
	case failures.Has(health.NotRunning):
		return ErrStopping
	default:
		return errors.New("nodes: " + failures[0].String())
	}
}

// MayStop reports whether it is safe to stop this node. It returns nil if the node is not a voter, or
// if a majority of the voters would be healthy, up to date and connected to each other without it.
// Otherwise it returns ErrNoQuorum. The check takes one or two seconds and is advisory: two nodes
// that run it concurrently may both pass.
func (n *Node) MayStop() error {
	if !n.isRunning() {
		return ErrStopping
	}
	cluster := n.server.ClusterStatus()
	voters := 0
	for _, m := range cluster.GetNodes() {
		self, votes := m.GetMember().GetNode() == n.cfg.Node, m.GetMember().GetVoter()
		if self && (!votes || m.GetStatus().GetClusterId() == "") { // a node with an empty disk cannot vote
			return nil
		}
		if votes {
			voters++
		}
	}
	if voters > 0 && voters < minTolerantVoters {
		return fmt.Errorf("%w without this node: %w", ErrNoQuorum, ErrFewVoters)
	}
	others := slices.DeleteFunc(diagnosis.HealthyVoters(cluster, diagnosis.Problems(cluster)), func(m *lockstepv1.Cluster_Node) bool {
		return m.GetMember().GetNode() == n.cfg.Node
	})
	if diagnosis.HasConnectedGroup(others, voters/2+1) {
		return nil
	}
	err := fmt.Errorf("%w: without this node, only %d of its %d voters would be healthy; run `lockstep status` for details",
		ErrNoQuorum, len(others), voters)
	if len(others) > voters/2 {
		err = fmt.Errorf("%w without this node: %s; check the network between them", ErrNoQuorum, diagnosis.BrokenLinks(others)[0].Message)
	}
	if leader, _ := n.raft.Load().Leader(); leader != "" {
		return fmt.Errorf("%w, and %w", err, ErrNeeded)
	}
	return err
}
