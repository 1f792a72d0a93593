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

// DiskStallThreshold is how long a disk operation can take before the disk is considered stalled.
const DiskStallThreshold = 5 * time.Second

// HealthProblems returns everything that is wrong with this node. Probes, the status and metrics are all
// derived from this list. Probes are unauthenticated, so only warnings may contain file paths.
func (n *Node) HealthProblems() health.Problems {
	problems := n.localProblems()
	if problems.HasCode(health.NodeNotRunning) {
		return problems
	}
	node := n.cfg.Node
	leader, _ := n.raft.Load().Leader()
	switch notJoined := cmp.Or(n.identity.Load().RemovalReason(), n.identity.Load().NotReadyReason()); {
	case errors.Is(notJoined, identity.ErrDiskRejected):
		problems.Add(health.DiskRejected, node, notJoined.Error(), "")
	case notJoined != nil:
		problems.Add(health.NodeNotJoined, node, notJoined.Error(), "")
	case leader == "":
		problems.Add(health.NoLeader, node, "no leader is known", "if this persists, run `lockstep status`")
	case leader == node && n.leaderTracker.Current() == nil:
		problems.Add(health.NoLeader, node, node+" was elected and is becoming leader", "if this persists, run `lockstep status`")
	case !n.server.HasCaughtUp():
		problems.Add(health.NodeLagging, node, node+" has restarted and is catching up", "wait before you restart another node")
	}
	if leader == node { // a follower's member list may be stale
		problems = append(problems, n.membershipWarnings()...)
	}
	problems.SortBySeverity()
	return problems
}

const minFaultTolerantVoters = 3

func (n *Node) membershipWarnings() (problems health.Problems) {
	var voters uint64
	var addresses []string
	for _, m := range n.Members() {
		addresses = append(addresses, m.Address)
		if m.IsVoter || m.IsJoining { // a disk replacement does not call for another node
			voters++
		}
	}
	if voters < minFaultTolerantVoters && !n.cfg.IsDevelopment {
		problems.Add(health.TooFewVoters, "", "the cluster has only "+prose.Pluralize(voters, "voter")+" and cannot tolerate a node failure",
			"run at least three voters: see `lockstep members add --help`")
	}
	if voterList := n.raft.Load().Voters(); len(voterList) == 1 && voterList[0].Node == n.cfg.Node && voterList[0].Address != n.cfg.Address {
		problems.Add(health.AddressUnreachable, n.cfg.Node,
			fmt.Sprintf("%s advertises %s but is stored as %s, and cannot restart until they match",
				n.cfg.Node, n.cfg.Address, voterList[0].Address),
			"update its advertise option, or run `lockstep members set-address`")
	}
	table := n.server.Routes()
	hasOtherClusters := table != nil && table.Active && !table.IsClusterRemoved() && len(table.Clusters.Names()) > 1
	if hasOtherClusters && !slices.Equal(table.LocalCluster().Addresses, routes.PublishedAddresses(addresses)) {
		problems.Add(health.StaleAddresses, "", "the federation has outdated node addresses for cluster "+n.cfg.Cluster,
			"run `lockstep routes sync` so that clients of the other clusters can reach it")
	}
	return problems
}

// localProblems returns the problems that are independent of elections. Unlike HealthProblems, it never
// blocks on the disk.
func (n *Node) localProblems() (problems health.Problems) {
	node := n.cfg.Node
	if !n.isRunning() {
		problems.Add(health.NodeNotRunning, node, node+" is starting or stopping", "if this persists, restart it")
		return problems
	}
	if n.deps.HostProblems != nil {
		problems = n.deps.HostProblems()
	}
	if n.listenerClosed.Load() {
		problems.Add(health.ListenerFailed, node, node+" is no longer accepting connections", "restart it")
	}
	const diskAdvice = "check disk health and I/O load; the node exits if a write exceeds raft.write-deadline"
	switch raft := n.raft.Load(); {
	case problems.HasCode(health.DiskStalled):
	case raft.SlowestRecentWrite(0 /* only the current one */) > DiskStallThreshold:
		problems.Add(health.DiskStalled, node, "the disk on "+node+" is stalled", diskAdvice)
	case raft.SlowestRecentWrite(time.Minute) > n.cfg.HeartbeatTimeout:
		took := raft.SlowestRecentWrite(time.Minute).Round(time.Millisecond)
		problems.Add(health.DiskSlow, node, fmt.Sprintf("the disk on %s is slow: a write took %v within the last minute", node, took), diskAdvice)
	}
	ownCerts := n.certificates()
	self := transport.Peer{
		Principal: "node/" + node, Node: node, Credential: ownCerts.GetSerial(), IssuedAt: time.Unix(ownCerts.GetIssuedS(), 0),
	}
	if err := n.CheckCertificateRevoked(self); ownCerts != nil && err != nil {
		problems.Add(health.CertificateRevoked, node, err.Error(), "")
	}
	return slices.Concat(problems, diagnosis.CertificateProblems(node, ownCerts, n.deps.Clocks.Wall()), n.server.HealthProblems())
}

func (n *Node) isRunning() bool {
	raft := n.raft.Load()
	return raft != nil && n.running.Load() && raft.Status().State != raftwire.StateStopped
}

// hasLocalFailure reports whether this node is too unhealthy to count toward quorum in membership safety checks.
func (n *Node) hasLocalFailure() bool { return len(n.localProblems().NodeFailures(n.cfg.Node)) > 0 }

// CheckLiveness is the liveness probe. It returns an error if the node needs a restart.
func (n *Node) CheckLiveness() error {
	return healthProbeError(n.localProblems().WithSeverity(health.SeverityFatal))
}

// CheckReadiness is the readiness probe. It returns an error if the node cannot serve requests or persist data.
func (n *Node) CheckReadiness() error {
	if n.isRunning() {
		n.server.RefreshLag()
	}
	return healthProbeError(n.HealthProblems().NodeFailures(n.cfg.Node))
}

func healthProbeError(failures health.Problems) error {
	switch {
	case len(failures) == 0:
		return nil
	case failures.HasCode(health.NodeNotRunning):
		return ErrNotRunning
	default:
		return errors.New("nodes: " + failures[0].String())
	}
}

// CheckSafeToStop reports whether it is safe to stop this node. It returns nil if the node is not a voter, or
// if a majority of the voters would be healthy, up to date and connected to each other without it.
// Otherwise it returns ErrWouldLoseQuorum. The check takes one or two seconds and is advisory: two nodes
// that run it concurrently may both pass.
func (n *Node) CheckSafeToStop() error {
	if !n.isRunning() {
		return ErrNotRunning
	}
	cluster := n.server.ClusterStatus()
	voters := 0
	for _, m := range cluster.GetNodes() {
		isSelf, isVoter := m.GetMember().GetNode() == n.cfg.Node, m.GetMember().GetVoter()
		if isSelf && (!isVoter || m.GetStatus().GetClusterId() == "") { // a node with an empty disk cannot vote
			return nil
		}
		if isVoter {
			voters++
		}
	}
	if voters > 0 && voters < minFaultTolerantVoters {
		return fmt.Errorf("%w without this node: %w", ErrWouldLoseQuorum, ErrTooFewVoters)
	}
	others := slices.DeleteFunc(diagnosis.HealthyVoters(cluster, diagnosis.ClusterProblems(cluster)), func(m *lockstepv1.Cluster_Node) bool {
		return m.GetMember().GetNode() == n.cfg.Node
	})
	if diagnosis.HasFullyConnectedVoters(others, voters/2+1) {
		return nil
	}
	err := fmt.Errorf("%w: without this node, only %d of its %d voters would be healthy; run `lockstep status` for details",
		ErrWouldLoseQuorum, len(others), voters)
	if len(others) > voters/2 {
		err = fmt.Errorf("%w without this node: %s; check the network between them",
			ErrWouldLoseQuorum, diagnosis.BrokenLinkWarnings(others)[0].Message)
	}
	if leader, _ := n.raft.Load().Leader(); leader != "" {
		return fmt.Errorf("%w, and %w", err, ErrNeededForQuorum)
	}
	return err
}
