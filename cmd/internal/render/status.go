package render

import (
	"cmp"
	"io"
	"slices"
	"time"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/internal/diagnosis"
	"lockstep/internal/logpos"
)

// Node is the status of one node in `lockstep status`.
type Node struct {
	Node    string        `json:"node"`
	Address string        `json:"address"`
	Status  *admin.Status `json:"status,omitempty"`
	// Problem is why the node does not answer or does not participate in the cluster.
	Problem string `json:"problem,omitempty"`
	// Unreachable is set if nothing answers at the node's address, not even with a rejection.
	Unreachable bool `json:"-"`
	// OtherProtocol is set if the node speaks another version of the protocol.
	OtherProtocol bool `json:"other_protocol,omitempty"`
	// Lag is how many log entries the node is behind the most advanced node.
	Lag uint64 `json:"lag"`
	// Replica is set if the node has no vote, as far as the most advanced node knows.
	Replica bool `json:"replica,omitempty"`
}

// Cluster is the output of `lockstep status`.
type Cluster struct {
	Cluster   string `json:"cluster"`
	ClusterID string `json:"cluster_id,omitempty"`
	Epoch     uint64 `json:"epoch"`
	// Quorum reports whether a leader is serving and reached a quorum within the last seconds.
	Quorum bool   `json:"quorum"`
	Leader string `json:"leader,omitempty"`
	Nodes  []Node `json:"nodes"`
	// CAs lists the certificate authorities that any node trusts.
	CAs []CA `json:"cas,omitempty"`
	// SplitBrain is empty unless a node sees a split brain.
	SplitBrain []SplitBrain `json:"split_brain,omitempty"`
	// Warnings says what needs an operator soon: certificates that expire, disks that get full, and the like.
	Warnings []string `json:"warnings,omitempty"`
	// Federation is nil unless the other clusters of a federation were asked. Problem says why such a cluster has not answered.
	Federation *Federation `json:"federation,omitempty"`
	Problem    string      `json:"problem,omitempty"`
	// AllLimits selects a table row for every limit instead of a summary.
	AllLimits bool `json:"-"`
}

// NewCluster combines the responses of the nodes.
func NewCluster(nodes []Node) Cluster {
	c := Cluster{Nodes: nodes, SplitBrain: splitBrains(nodes)}
	var furthest uint64
	for i, n := range nodes {
		if n.Status == nil {
			continue
		}
		furthest = max(furthest, indexOf(n.Status))
		if c.Cluster == "" {
			c.Cluster, c.Epoch = n.Status.Cluster, n.Status.Epoch
		}
		c.ClusterID = cmp.Or(c.ClusterID, n.Status.ClusterID)
		if n.Status.Waits != "" {
			nodes[i].Problem = n.Status.Waits
		}
	}
	c.Leader = diagnosis.Leader(c.message())
	c.Quorum = c.Leader != ""
	members, replicas := make(map[string]bool), make(map[string]bool)
	for i, n := range nodes {
		if n.Status == nil {
			continue
		}
		nodes[i].Lag = furthest - indexOf(n.Status)
		if nodes[i].Lag == 0 {
			for _, m := range n.Status.Members {
				members[m.Node], replicas[m.Node] = true, !m.Voter
			}
		}
	}
	for i, n := range nodes {
		nodes[i].Replica = replicas[n.Node]
		if c.Quorum && members[c.Leader] && n.Status != nil && !members[n.Node] { // it may never learn of its removal
			nodes[i].Problem = cmp.Or(n.Problem, n.Node+" is no longer a member of the cluster, but is still running: stop it")
		}
	}
	c.CAs = cas(nodes)
	return c
}

// Position returns the position that the most advanced node has reached.
func (c *Cluster) Position() (furthest client.Position) {
	for _, n := range c.Nodes {
		if n.Status != nil && n.Status.Position.Compare(furthest) > 0 {
			furthest = n.Status.Position
		}
	}
	return furthest
}

// indexOf returns the index in the log that a node has reached.
func indexOf(s *admin.Status) uint64 { return logpos.Position(s.Position).Index() }

// WriteStatus prints the status of the cluster.
func WriteStatus(w io.Writer, f Format, c Cluster) error {
	if f != Table {
		return Document(w, f, c)
	}
	if c.Federation != nil {
		return writeFederation(w, c)
	}
	t := newTable("NODE", "ADDRESS", "ROLE", "TERM>", "POSITION>", "LAG>", "SNAPSHOT>", "UP>", "CERTIFICATE", "VERSION")
	var leader *admin.Status
	for _, n := range c.Nodes {
		s := n.Status
		if s == nil {
			t.add(n.Node, n.Address, cmp.Or(onlyIf(n.OtherProtocol, "other protocol"), "no answer"))
			continue
		}
		if n.Node == c.Leader {
			leader = s
		}
		role := s.Role
		switch {
		case s.Waits != "":
			role = "waits"
		case n.Replica:
			role = "replica"
		}
		t.add(n.Node, n.Address, role, number(s.Term), s.Position.String(), number(n.Lag),
			number(s.SnapshotIndex), span(s.Uptime), validity(s.Certificates), s.Version)
	}
	var p page
	p.table(t)
	p.printf("\n")
	for _, n := range c.Nodes {
		if problem := onlyIf(n.Status == nil, n.Node+": ") + n.Problem; problem != "" {
			p.printf("%s\n", problem)
		}
		if n.Status != nil && n.Status.Backups != nil {
			p.printf("%s\n", backupState(n.Node, n.Status.Backups, time.Now()))
		}
	}
	p.capacity(c)
	p.certificates(c)
	switch {
	case leader != nil && leader.CountsHidden:
		p.printf("Cluster %s with ID %s, epoch %d: %s leads and a quorum answers. "+
			"Counts are shown only to clients that may read everything.\n",
			c.Cluster, c.ClusterID, c.Epoch, c.Leader)
	case leader != nil:
		p.printf("Cluster %s with ID %s, epoch %d: %s leads and a quorum answers; %s, %s, %s, last token %v.\n",
			c.Cluster, c.ClusterID, c.Epoch, c.Leader, counted(leader.Sessions, "session")+andLeases(", ", leader.Leases),
			counted(leader.Locks, "lock"), counted(leader.Waiters, "waiter"), leader.LastToken)
	case c.Quorum:
		p.printf("Cluster %s with ID %s, epoch %d: %s leads and a quorum answers. This machine reaches it only through another node.\n",
			c.Cluster, c.ClusterID, c.Epoch, c.Leader)
	case slices.ContainsFunc(c.Nodes, func(n Node) bool { return n.OtherProtocol }):
		p.printf("Some nodes speak another version of the protocol. They may serve clients of their own version. Run the same version\n" +
			"on all nodes and clients. See \"Upgrading\" in docs/run.md.\n")
	case !slices.ContainsFunc(c.Nodes, func(n Node) bool { return n.Status != nil }):
		p.printf("No node answers. If the nodes are far away or busy, raise --timeout. Otherwise start the cluster, or point to it with\n" +
			"--endpoints or --data.\n")
	default:
		what, remedy := diagnosis.Outage(c.message())
		p.printf("%s\n%s\n", what, remedy)
	}
	if leader != nil && leader.Unconfirmed {
		p.printf("It SERVES NO PATH until its routes are confirmed: see `lockstep routes`.\n")
	}
	p.splitBrain(c)
	return p.print(w)
}
