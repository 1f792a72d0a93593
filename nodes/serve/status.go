package serve

import (
	"fmt"
	"time"

	"lockstep/api/health"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/protoconv"
)

// probeQuorum checks whether a quorum is currently reachable.
func (s *Server) probeQuorum() {
	measured := s.measure()
	_ = s.prove()
	if leader, _ := s.raft.Leader(); leader == "" {
		s.await(measured, measureTimeout) // high latency may explain why there is no leader
	}
}

// status replies with this node's status.
func status(q *request) {
	st := q.server.Status()
	q.visibility().filterStatus(st)
	q.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_Status{Status: st}})
}

// hideCounts clears the fields that require read permission on "/".
func hideCounts(st *lockstepv1.Status) {
	st.Sessions, st.Leases, st.Locks, st.Waiters, st.Values, st.LastToken = 0, 0, 0, 0, 0, 0
	st.Digest, st.DigestIndex = "", 0
	for _, ca := range st.GetCertificates().GetCas() {
		ca.Clients = 0
	}
	st.Clients, st.Requests = 0, 0
	st.Backups, st.Capacity = nil, nil
	st.DiskFreeBytes, st.AuditRecordsLost = nil, 0
	st.Problems = health.FromProto(st.GetProblems()).
		Without(health.DiskLow, health.AuditFailing, health.BackupFailing, health.NoBackups).Proto()
	st.CountsHidden = true
}

// Status returns the node's view of itself and the cluster. Quorum is set if a quorum check succeeded
// in roughly the last two seconds.
func (s *Server) Status() *lockstepv1.Status {
	raft := s.raft.Stats()
	digest := s.replica.Digest()
	st := &lockstepv1.Status{
		Node: s.id.Node, Version: s.id.Version, Cluster: s.id.Cluster, Federation: s.id.Federation,
		ClusterId: s.cluster.ClusterID(),
		Role:      raft.State.String(), Term: raft.Term, Leader: s.leader(), Members: s.nodes(),
		CommitIndex: raft.CommitIndex, SnapshotIndex: raft.SnapshotIndex, SlowWriteNs: int64(raft.SlowWrite),
		Digest: fmt.Sprintf("%016x", digest.Sum), DigestIndex: digest.Index,
		UptimeNs: int64(s.clocks.Boot()) - s.started, Backups: s.backups.Load(),
		LagThresholdIndex: s.applyTimes.overdueIndex(s.clocks.Mono.Now()),
	}
	if err := s.cluster.NotReadyReason(); err != nil {
		st.JoinWaitReason = err.Error()
	}
	if s.certificates != nil {
		st.Certificates = s.certificates()
	}
	t := s.tracker.Current()
	st.Serving = t != nil
	if s.counted {
		direct, _ := s.conns.count()
		st.Clients, st.Requests = uint64(direct), s.requests.Load()
	}
	s.describeHealth(st)
	since, _ := s.fresh.last()
	st.Quorum = !since.mono.IsZero() && s.since(since) <= proofTimeout+time.Second
	if s.counted {
		s.describeLag(st)
		s.describeCapacity(st)
	}
	clocks := s.replica.Clocks()
	s.replica.Read(func(e *engine.Engine) {
		if at := clocks.At(e.Time()); !at.IsZero() {
			st.LogWallTimeNs = at.UnixNano()
		}
		c := e.Counts()
		st.Epoch = e.Epoch()
		st.Inactive = e.Routes() != nil && !e.Routes().Active
		st.Sessions, st.Leases, st.Locks, st.Waiters, st.Values = c.Sessions, c.Leases, c.Locks, c.Waiters, c.Values
		st.LastToken = uint64(e.LastToken())
		st.LogTimeNs = uint64(e.Time())
		st.Position = protoconv.Position(after(e.Index()))
	})
	return st
}
