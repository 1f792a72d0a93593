package serve

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"lockstep/api/health"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/diagnosis"
)

const (
	// auditLossWindow is how long the status keeps showing a warning after audit records were lost.
	auditLossWindow = 24 * time.Hour
	// rttProbeTimeout limits how long a status request waits for other nodes when there is no leader.
	rttProbeTimeout = 3 * time.Second
)

const minRTTProbeInterval = time.Second

type statusMeasurements struct {
	mu                sync.Mutex
	rttProbeStartedAt time.Time
	rttProbeDoneCh    chan struct{}
	rttByVoter        map[string]time.Duration
	// auditRecordsLost is the count at the last check, and lastAuditLossAt is when it last changed.
	auditRecordsLost uint64
	lastAuditLossAt  time.Time
}

// measureRoundTrips measures the round-trip time to the other voters. The returned channel is closed once all
// have responded or failed.
func (s *Server) measureRoundTrips() <-chan struct{} {
	h, now := &s.statusMeasurements, s.clocks.Mono.Now()
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.rttProbeDoneCh != nil && now.Sub(h.rttProbeStartedAt) < minRTTProbeInterval {
		return h.rttProbeDoneCh
	}
	done := make(chan struct{})
	h.rttProbeStartedAt, h.rttProbeDoneCh = now, done
	var pending sync.WaitGroup
	for _, v := range s.raft.Voters() {
		if v.Node == s.identity.Node {
			continue
		}
		pending.Add(1)
		s.pingNode(v.Node, func(_ time.Duration, responded bool) { // warm up first, since this may have to open a stream
			if !responded {
				h.recordRoundTrip(v.Node, 0)
				pending.Done()
				return
			}
			s.pingNode(v.Node, func(took time.Duration, responded bool) {
				if responded {
					h.recordRoundTrip(v.Node, took)
				}
				pending.Done()
			})
		})
	}
	go func() {
		pending.Wait()
		close(done)
	}()
	return done
}

func (s *Server) otherVoters() (names []string) {
	for _, v := range s.raft.Voters() {
		if v.Node != s.identity.Node {
			names = append(names, v.Node)
		}
	}
	return names
}

// findUnreachableVoters returns the voters that do not respond before timeoutCh is closed. An open
// connection is not enough, because it outlives a partition by several seconds. View requests are
// padded like votes, so they also fail on a link that drops large packets.
func (s *Server) findUnreachableVoters(timeoutCh <-chan struct{}) (unreachable []string) {
	voters := s.otherVoters()
	type result struct {
		node      string
		responded bool
	}
	results := make(chan result, len(voters))
	for _, node := range voters {
		request := &lockstepv1.PeerRequest{Body: &lockstepv1.PeerRequest_LeaderProbe{LeaderProbe: &lockstepv1.LeaderProbeRequest{}}}
		s.peerRPC.SendRequest(node, request, func(r *lockstepv1.PeerReply) { results <- result{node, r != nil} })
	}
	unreachable = slices.Clone(voters)
	for range voters {
		select {
		case r := <-results:
			unreachable = slices.DeleteFunc(unreachable, func(node string) bool { return r.responded && node == r.node })
		case <-timeoutCh:
			return unreachable
		}
	}
	return unreachable
}

func (s *Server) waitWithTimeout(done <-chan struct{}, timeout time.Duration) {
	timer := s.clocks.Mono.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-done:
	case <-timer.Chan():
	}
}

// pingNode pings a node and passes the round-trip time to the callback.
func (s *Server) pingNode(node string, responded func(took time.Duration, ok bool)) {
	begun := s.clocks.Mono.Now()
	s.peerRPC.SendRequest(node, &lockstepv1.PeerRequest{
		Body: &lockstepv1.PeerRequest_Capabilities{Capabilities: &lockstepv1.CapabilitiesRequest{}},
	}, func(r *lockstepv1.PeerReply) {
		responded(s.clocks.Mono.Since(begun), r != nil)
	})
}

func (m *statusMeasurements) recordRoundTrip(node string, took time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.rttByVoter == nil {
		m.rttByVoter = map[string]time.Duration{}
	}
	m.rttByVoter[node] = took
}

func (s *Server) addHealthToStatus(st *lockstepv1.Status) {
	for _, f := range s.splitBrainMonitor.Findings() {
		st.SplitBrain = append(st.SplitBrain, &lockstepv1.SplitBrain{Kind: string(f.Kind), Node: f.Node, Detail: f.Detail})
	}
	if s.freeDiskBytes != nil {
		if free, err := s.freeDiskBytes(); err == nil {
			st.DiskFreeBytes = &free
		}
	}
	st.HeartbeatTimeoutNs = int64(s.heartbeatTimeout)
	st.AuditRecordsLost = s.recentAuditLoss()
	st.Problems = s.healthProblems().ToProto()
	st.UnreachableVoters = slices.DeleteFunc(s.otherVoters(), s.peers.IsConnected)
	h := &s.statusMeasurements
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, m := range st.GetMembers() {
		if d := h.rttByVoter[m.GetNode()]; d > 0 {
			st.PeerLatencies = append(st.PeerLatencies, &lockstepv1.PeerLatency{Node: m.GetNode(), RoundTripNs: int64(d)})
		}
	}
}

// recentAuditLoss returns the number of lost audit records, or 0 if none was lost recently.
func (s *Server) recentAuditLoss() uint64 {
	lost, now := s.AuditRecordsLost(), s.clocks.Mono.Now()
	h := &s.statusMeasurements
	h.mu.Lock()
	defer h.mu.Unlock()
	if lost > h.auditRecordsLost {
		h.auditRecordsLost, h.lastAuditLossAt = lost, now
	}
	if now.Sub(h.lastAuditLossAt) >= auditLossWindow {
		return 0
	}
	return lost
}

// HealthProblems returns the health problems detected by the server. It does not block.
func (s *Server) HealthProblems() (all health.Problems) {
	node := s.identity.Node
	if entries, isLagging := s.lagTracker.currentLag(); isLagging {
		all = diagnosis.LagProblems(node, entries)
	}
	if lost := s.recentAuditLoss(); lost > 0 {
		all.Add(health.AuditFailing, node, fmt.Sprintf("%s dropped audit records (%d in total)", node, lost), "see its log for the cause")
	}
	if b := s.backupStatus.Load(); b.GetProblem() != "" {
		all.Add(health.BackupFailing, node, fmt.Sprintf("the last backup on %s failed: %s", node, b.GetProblem()),
			"fix the cause; the node retries every minute")
	}
	for _, f := range s.splitBrainMonitor.Findings() {
		all.Add(health.SplitBrain, "", "split brain: "+f.Detail, diagnosis.SplitBrainAdvice)
	}
	switch table := s.Routes(); {
	case table == nil:
	case table.IsClusterRemoved():
		all.Add(health.ClusterRemoved, "", "cluster "+s.identity.Cluster+" was removed from its federation and only redirects clients",
			"point its clients to another cluster, then stop its nodes")
	case !table.Active:
		all.Add(health.ClusterInactive, "", "cluster "+s.identity.Cluster+" is inactive and is not serving any paths",
			"if it is new, see `lockstep routes add --help`; if it was wiped, restored or recovered, see `lockstep routes activate --help`")
	}
	return all
}
