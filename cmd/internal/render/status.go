package render

import (
	"cmp"
	"io"
	"time"

	"lockstep/api/health"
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
	// Problem is the error from contacting the node, if any.
	Problem string `json:"problem,omitempty"`
	// Unreachable is set if there was no response at all, as opposed to a rejection.
	Unreachable bool `json:"-"`
	// OtherProtocol is set if the node uses a different protocol version.
	OtherProtocol bool `json:"other_protocol,omitempty"`
	// LagEntries is the number of log entries by which the node trails the most up-to-date node.
	LagEntries uint64 `json:"lag_entries"`
	// Replica is set if the node is a non-voter according to the most up-to-date node.
	Replica bool `json:"replica,omitempty"`
}

// Cluster is the output of `lockstep status`.
type Cluster struct {
	// If Federation is set, Health and Summary cover the whole federation. Problems always covers only
	// this cluster.
	Health    health.State    `json:"health"`
	Summary   string          `json:"summary"`
	Problems  health.Problems `json:"problems"`
	Cluster   string          `json:"cluster"`
	ClusterID string          `json:"cluster_id,omitempty"`
	Epoch     uint64          `json:"epoch"`
	// Quorum reports whether a leader is serving and has contacted a quorum in the last few seconds.
	Quorum bool   `json:"quorum"`
	Leader string `json:"leader,omitempty"`
	Nodes  []Node `json:"nodes"`
	// CAs lists the certificate authorities that any node trusts.
	CAs []CA `json:"cas,omitempty"`
	// SplitBrain is empty unless a node sees a split brain.
	SplitBrain []SplitBrain `json:"split_brain,omitempty"`
	// Federation is nil unless the other federation members were queried. Problem holds the error for a
	// member that did not respond.
	Federation *Federation `json:"federation,omitempty"`
	Problem    string      `json:"problem,omitempty"`
	// AllLimits prints a table of all capacity limits instead of a one-line summary.
	AllLimits bool `json:"-"`
}

// NewCluster builds the cluster status from the node responses.
func NewCluster(nodes []Node) Cluster {
	c := Cluster{Nodes: nodes, SplitBrain: splitBrains(nodes)}
	var furthest uint64
	for _, n := range nodes {
		if n.Status == nil {
			continue
		}
		furthest = max(furthest, indexOf(n.Status))
		if c.Cluster == "" {
			c.Cluster, c.Epoch = n.Status.Cluster, n.Status.Epoch
		}
		c.ClusterID = cmp.Or(c.ClusterID, n.Status.ClusterID)
	}
	c.Leader = diagnosis.FindLeader(c.message())
	c.Quorum = c.Leader != ""
	replicas := make(map[string]bool)
	for i, n := range nodes {
		if n.Status == nil {
			continue
		}
		nodes[i].LagEntries = furthest - indexOf(n.Status)
		if nodes[i].LagEntries == 0 {
			for _, m := range n.Status.Members {
				replicas[m.Node] = !m.Voter
			}
		}
	}
	for i, n := range nodes {
		nodes[i].Replica = replicas[n.Node]
	}
	c.CAs = cas(nodes)
	c.Diagnose()
	return c
}

// Position returns the highest log position among the nodes.
func (c *Cluster) Position() (furthest client.Position) {
	for _, n := range c.Nodes {
		if n.Status != nil && n.Status.Position.Compare(furthest) > 0 {
			furthest = n.Status.Position
		}
	}
	return furthest
}

// indexOf returns a node's current log index.
func indexOf(s *admin.Status) uint64 { return logpos.Position(s.Position).Index() }

// WriteStatus prints the status of the cluster.
func WriteStatus(w io.Writer, f Format, c Cluster) error {
	if f != Table {
		return Document(w, f, c)
	}
	if c.Federation != nil {
		return writeFederation(w, c)
	}
	var p page
	p.headline(c.Health, c.Summary, c.Problems)
	if c.Problem != "" {
		p.printf("Error: %s\n", c.Problem)
	}
	if len(c.Nodes) == 0 {
		return p.print(w)
	}
	t := newTable("NODE", "ADDRESS", "ROLE", "TERM>", "POSITION>", "LAG>", "SNAPSHOT>", "UP>", "CERTIFICATE", "VERSION")
	var leader *admin.Status
	for _, n := range c.Nodes {
		s := n.Status
		if s == nil {
			t.add(n.Node, n.Address, cmp.Or(onlyIf(n.OtherProtocol, "other protocol"), "no response"))
			continue
		}
		if n.Node == c.Leader {
			leader = s
		}
		role := s.Role
		switch {
		case s.JoinWaitReason != "":
			role = "waiting"
		case n.Replica:
			role = "replica"
		}
		t.add(n.Node, n.Address, role, number(s.Term), s.Position.String(), number(n.LagEntries),
			number(s.SnapshotIndex), span(s.Uptime), validity(s.Certificates), s.Version)
	}
	p.printf("\n")
	p.table(t)
	p.printf("\n")
	for _, n := range c.Nodes {
		if n.Status != nil && n.Status.Backups != nil {
			p.printf("%s\n", backupState(n.Node, n.Status.Backups, time.Now()))
		}
	}
	p.capacity(c)
	p.certificates(c)
	switch {
	case leader == nil:
	case leader.CountsHidden:
		p.printf("Cluster %s with ID %s, epoch %d. Viewing counts requires the read permission on /.\n", c.Cluster, c.ClusterID, c.Epoch)
	default:
		p.printf("Cluster %s with ID %s, epoch %d: %s, %s, %s, last token %v.\n",
			c.Cluster, c.ClusterID, c.Epoch, counted(leader.Sessions, "session")+andLeases(", ", leader.Leases),
			counted(leader.Locks, "lock"), counted(leader.Waiters, "waiter"), leader.LastToken)
	}
	return p.print(w)
}
