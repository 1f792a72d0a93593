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

// NodeStatus is the status of one node in `lockstep status`.
type NodeStatus struct {
	Node    string        `json:"node"`
	Address string        `json:"address"`
	Status  *admin.Status `json:"status,omitempty"`
	// ConnectionProblem is the error from contacting the node, if any.
	ConnectionProblem string `json:"problem,omitempty"`
	// Unreachable is set if there was no response at all, as opposed to a rejection.
	Unreachable bool `json:"-"`
	// UsesOtherProtocol is set if the node uses a different protocol version.
	UsesOtherProtocol bool `json:"other_protocol,omitempty"`
	// HasOldData is set if the node is running with data from before a restore or recovery.
	HasOldData bool `json:"old_data,omitempty"`
	// LagEntries is the number of log entries by which the node trails the most up-to-date node.
	LagEntries uint64 `json:"lag_entries"`
	// IsReplica is set if the node is a non-voter according to the most up-to-date node.
	IsReplica bool `json:"replica,omitempty"`
}

// ClusterStatus is the output of `lockstep status`.
type ClusterStatus struct {
	// If Federation is set, Health and Summary cover the whole federation. Problems always covers only
	// this cluster.
	Health    health.State    `json:"health"`
	Summary   string          `json:"summary"`
	Problems  health.Problems `json:"problems"`
	Cluster   string          `json:"cluster"`
	ClusterID string          `json:"cluster_id,omitempty"`
	Epoch     uint64          `json:"epoch"`
	// HasQuorum reports whether a leader is serving and has contacted a quorum in the last few seconds.
	HasQuorum bool         `json:"quorum"`
	Leader    string       `json:"leader,omitempty"`
	Nodes     []NodeStatus `json:"nodes"`
	// CAs lists the certificate authorities that any node trusts.
	CAs []TrustedCA `json:"cas,omitempty"`
	// SplitBrain is empty unless a node sees a split brain.
	SplitBrain []SplitBrainReport `json:"split_brain,omitempty"`
	// Federation is nil unless the other federation members were queried. ConnectionProblem holds the
	// error for a member that did not respond.
	Federation        *FederationStatus `json:"federation,omitempty"`
	ConnectionProblem string            `json:"problem,omitempty"`
	// ShowAllLimits prints a table of all capacity limits instead of a one-line summary.
	ShowAllLimits bool `json:"-"`
}

// NewClusterStatus builds the cluster status from the node responses.
func NewClusterStatus(nodes []NodeStatus) ClusterStatus {
	c := ClusterStatus{Nodes: nodes, SplitBrain: collectSplitBrains(nodes)}
	var maxIndex uint64
	for _, n := range nodes {
		if n.Status == nil {
			continue
		}
		maxIndex = max(maxIndex, logIndex(n.Status))
		if c.Cluster == "" {
			c.Cluster, c.Epoch = n.Status.Cluster, n.Status.Epoch
		}
		c.ClusterID = cmp.Or(c.ClusterID, n.Status.ClusterID)
	}
	c.Leader = diagnosis.FindLeader(c.toProto())
	c.HasQuorum = c.Leader != ""
	replicas := make(map[string]bool)
	for i, n := range nodes {
		if n.Status == nil {
			continue
		}
		nodes[i].LagEntries = maxIndex - logIndex(n.Status)
		if nodes[i].LagEntries == 0 {
			for _, m := range n.Status.Members {
				replicas[m.Node] = !m.Voter
			}
		}
	}
	for i, n := range nodes {
		nodes[i].IsReplica = replicas[n.Node]
	}
	c.CAs = mergeCAs(nodes)
	c.Diagnose()
	return c
}

// HighestLogPosition returns the highest log position among the nodes.
func (c *ClusterStatus) HighestLogPosition() (furthest client.Position) {
	for _, n := range c.Nodes {
		if n.Status != nil && n.Status.Position.Compare(furthest) > 0 {
			furthest = n.Status.Position
		}
	}
	return furthest
}

func logIndex(s *admin.Status) uint64 { return logpos.Position(s.Position).Index() }

// WriteStatus prints the status of the cluster.
func WriteStatus(w io.Writer, f Format, c ClusterStatus) error {
	if f != FormatTable {
		return EncodeDocument(w, f, c)
	}
	if c.Federation != nil {
		return writeFederationStatus(w, c)
	}
	var p textBuffer
	p.printHealthSummary(c.Health, c.Summary, c.Problems)
	if c.ConnectionProblem != "" {
		p.printf("Error: %s\n", c.ConnectionProblem)
	}
	if len(c.Nodes) == 0 {
		return p.flushTo(w)
	}
	t := newTable("NODE", "ADDRESS", "ROLE", "TERM>", "POSITION>", "LAG>", "SNAPSHOT>", "UP>", "CERTIFICATE", "VERSION")
	var leader *admin.Status
	for _, n := range c.Nodes {
		s := n.Status
		if s == nil {
			t.addRow(n.Node, n.Address, cmp.Or(textIf(n.UsesOtherProtocol, "other protocol"), textIf(n.HasOldData, "old data"), "no response"))
			continue
		}
		if n.Node == c.Leader {
			leader = s
		}
		role := s.Role
		switch {
		case s.JoinWaitReason != "":
			role = "waiting"
		case n.IsReplica:
			role = "replica"
		}
		t.addRow(n.Node, n.Address, role, formatNumber(s.Term), s.Position.String(), formatNumber(n.LagEntries),
			formatNumber(s.SnapshotIndex), formatDuration(s.Uptime), formatCertExpiry(s.Certificates), s.Version)
	}
	p.printf("\n")
	p.printTable(t)
	p.printf("\n")
	for _, n := range c.Nodes {
		if n.Status != nil && n.Status.Backups != nil {
			p.printf("%s\n", formatBackupStatus(n.Node, n.Status.Backups, time.Now()))
		}
	}
	p.printCapacity(c)
	p.printCATable(c)
	switch {
	case leader == nil:
	case leader.CountsHidden:
		p.printf("Cluster %s with ID %s, epoch %d. Viewing counts requires the read permission on /.\n", c.Cluster, c.ClusterID, c.Epoch)
	default:
		p.printf("Cluster %s with ID %s, epoch %d: %s, %s, %s, last token %v.\n",
			c.Cluster, c.ClusterID, c.Epoch, formatCount(leader.Sessions, "session")+formatLeaseCountSuffix(", ", leader.Leases),
			formatCount(leader.Locks, "lock"), formatCount(leader.Waiters, "waiter"), leader.LastToken)
	}
	return p.flushTo(w)
}
