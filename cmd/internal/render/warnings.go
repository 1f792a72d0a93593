package render

import (
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client/admin"
	"lockstep/internal/diagnosis"
)

// HealthWarnings returns warnings about conditions that will stop a node unless an operator acts.
func (c *Cluster) HealthWarnings() (all []string) {
	for _, w := range diagnosis.Health(c.message()) {
		all = append(all, w.String())
	}
	return all
}

// Expiries returns warnings for the certificates of nodes and CAs that have expired or will do so soon.
func (c *Cluster) Expiries(now time.Time) (all []string) {
	for _, w := range diagnosis.Expiries(c.message(), now) {
		all = append(all, w.What) // WriteStatus prints one remedy for all of them
	}
	return all
}

// message translates the fields that package diagnosis reads.
func (c *Cluster) message() *lockstepv1.Cluster {
	m := &lockstepv1.Cluster{Name: c.Cluster, Leader: c.Leader}
	for _, n := range c.Nodes {
		member := &lockstepv1.Member{Node: n.Node, Voter: !n.Replica}
		m.Nodes = append(m.Nodes, &lockstepv1.Cluster_Node{Member: member, Status: statusMessage(n.Status), Problem: n.Problem})
	}
	return m
}

func statusMessage(s *admin.Status) *lockstepv1.Status {
	if s == nil {
		return nil
	}
	m := &lockstepv1.Status{
		Version: s.Version, ClusterId: s.ClusterID, Waits: s.Waits, Role: s.Role, Term: s.Term, Serving: s.Serving, Quorum: s.Quorum,
		Position: &lockstepv1.Position{Index: indexOf(s)}, DiskFree: s.DiskFree, AuditLost: s.AuditLost,
		SlowWriteNs: int64(s.SlowWrite), HeartbeatTimeoutNs: int64(s.HeartbeatTimeout),
	}
	for _, d := range s.Distances {
		m.Distances = append(m.Distances, &lockstepv1.Distance{Node: d.Node, RoundTripNs: int64(d.RoundTrip)})
	}
	for _, c := range s.Capacity {
		m.Capacity = append(m.Capacity, &lockstepv1.Capacity{Name: c.Name, Used: c.Used, Limit: c.Limit, Subject: c.Subject})
	}
	for _, b := range s.SplitBrain {
		m.SplitBrain = append(m.SplitBrain, &lockstepv1.SplitBrain{Kind: b.Kind, Node: b.Node, Detail: b.Detail})
	}
	if s.Certificates != nil {
		own := &lockstepv1.Certificates{NotAfterS: s.Certificates.ValidUntil.Unix()}
		for _, a := range s.Certificates.CAs {
			own.Cas = append(own.Cas, &lockstepv1.CA{Id: a.ID, Name: a.Name, NotAfterS: a.ValidUntil.Unix()})
		}
		m.Certificates = own
	}
	return m
}

// backupState says when a node wrote its last backup, and why it cannot write another one.
func backupState(node string, b *admin.ScheduledBackups, now time.Time) string {
	m := &lockstepv1.ScheduledBackups{Directory: b.Directory, Problem: b.Problem}
	if b.Last != nil {
		m.LastUnixNs = b.Last.UnixNano()
	}
	return diagnosis.Backups(node, m, now) + "."
}
