package serve

import (
	"fmt"
	"time"

	"lockstep/api/health"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/protoconv"
)

func (s *Server) probeQuorum() {
	measured := s.measureRoundTrips()
	_ = s.syncWithLeader()
	if leader, _ := s.raft.Leader(); leader == "" {
		s.waitWithTimeout(measured, rttProbeTimeout) // high latency may explain why there is no leader
	}
}

func getStatus(req *request) {
	st := req.server.Status()
	req.newVisibilityFilter().filterStatus(st)
	req.reply(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_Status{Status: st}})
}

func redactClusterCounts(st *lockstepv1.Status) {
	st.Sessions, st.Leases, st.Locks, st.Waiters, st.Values, st.LastToken = 0, 0, 0, 0, 0, 0
	st.Digest, st.DigestIndex = "", 0
	for _, ca := range st.GetCertificates().GetCas() {
		ca.Clients = 0
	}
	st.Clients, st.Requests = 0, 0
	st.Backups, st.Capacity = nil, nil
	st.DiskFreeBytes, st.AuditRecordsLost = nil, 0
	st.Problems = health.FromProto(st.GetProblems()).
		WithoutCodes(health.DiskLow, health.AuditFailing, health.BackupFailing, health.NoBackups).ToProto()
	st.CountsHidden = true
}

// Status returns the node's view of itself and the cluster. Quorum is set if a quorum check succeeded
// in roughly the last two seconds.
func (s *Server) Status() *lockstepv1.Status {
	raft := s.raft.Stats()
	digest := s.replica.LastDigest()
	st := &lockstepv1.Status{
		Node: s.identity.Node, Version: s.identity.Version, Cluster: s.identity.Cluster, Federation: s.identity.Federation,
		ClusterId: s.clusterInfo.ClusterID(),
		Role:      raft.State.String(), Term: raft.Term, Leader: s.currentLeader(), Members: s.clusterMembers(),
		CommitIndex: raft.CommitIndex, SnapshotIndex: raft.SnapshotIndex, SlowWriteNs: int64(raft.SlowestRecentWrite),
		Digest: fmt.Sprintf("%016x", digest.Sum), DigestIndex: digest.Index,
		UptimeNs: int64(s.clocks.Boot()) - s.startBootTimeNs, Backups: s.backupStatus.Load(),
		LagThresholdIndex: s.applyTimeHistory.lagThresholdIndex(s.clocks.Mono.Now()),
	}
	if err := s.clusterInfo.NotReadyReason(); err != nil {
		st.JoinWaitReason = err.Error()
	}
	if s.certificates != nil {
		st.Certificates = s.certificates()
	}
	current := s.leaderTracker.Current()
	st.Serving = current != nil
	if s.includeStatusCounts {
		direct, _ := s.clientConns.countConns()
		st.Clients, st.Requests = uint64(direct), s.requestCount.Load()
	}
	s.addHealthToStatus(st)
	syncedAt, _ := s.freshnessTracker.lastSync()
	st.Quorum = !syncedAt.monoTime.IsZero() && s.elapsedSince(syncedAt) <= readIndexTimeout+time.Second
	if s.includeStatusCounts {
		s.addLagToStatus(st)
		s.addCapacityToStatus(st)
	}
	clocks := s.replica.WallClockMap()
	s.replica.WithReadLock(func(e *engine.Engine) {
		if at := clocks.WallTimeAt(e.Time()); !at.IsZero() {
			st.LogWallTimeNs = at.UnixNano()
		}
		c := e.Counts()
		st.Epoch = e.Epoch()
		st.Inactive = e.Routes() != nil && !e.Routes().Active
		st.Sessions, st.Leases, st.Locks, st.Waiters, st.Values = c.Sessions, c.Leases, c.Locks, c.Waiters, c.Values
		st.LastToken = uint64(e.LastToken())
		st.LogTimeNs = uint64(e.Time())
		st.Position = protoconv.Position(positionAfterEntry(e.Index()))
	})
	return st
}
