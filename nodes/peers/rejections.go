package peers

import (
	"log/slog"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/transport"
)

// streamRejectionTracker counts rejected streams. It logs them at most once per rejectionLogInterval, since a rejected
// host may retry at any rate.
type streamRejectionTracker struct {
	clock  clockwork.Clock
	logger *slog.Logger

	mu           sync.Mutex
	countsByCode map[lockstepv1.Code]uint64
	// unloggedCount counts rejections since the log line at lastLoggedAt.
	unloggedCount int
	lastLoggedAt  time.Time
	// lastReportTimes records when Deps.OnNonMemberRejected was last called for each node and host.
	lastReportTimes map[string]time.Time
}

func (r *streamRejectionTracker) recordRejection(peer transport.Peer, hello *lockstepv1.Hello, problem *lockstepv1.Problem) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.countsByCode[problem.GetCode()]++
	r.unloggedCount++
	now := r.clock.Now()
	if !r.lastLoggedAt.IsZero() && now.Sub(r.lastLoggedAt) < rejectionLogInterval {
		return
	}
	r.logger.Warn("rejected a stream",
		"peer", peer.Principal, "address", peer.Address, "agent", hello.GetAgent(),
		"kind", hello.GetKind().String(), "code", problem.GetCode().String(), "problem", problem.GetDetail(),
		"rejected", r.unloggedCount)
	r.unloggedCount, r.lastLoggedAt = 0, now
}

func (r *streamRejectionTracker) copyCounts() map[lockstepv1.Code]uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.countsByCode)
}

// Each node and host is reported at most once per nonMemberReportInterval. maxReportedNonMembers
// limits how many are tracked.
const (
	nonMemberReportInterval = time.Hour
	maxReportedNonMembers   = 1000
)

func (m *Manager) reportNonMember(peer transport.Peer, rejected *lockstepv1.Problem) {
	if m.deps.OnNonMemberRejected != nil && m.rejectionTracker.shouldReport(peer.Principal+" at "+peerHost(peer)) {
		m.deps.OnNonMemberRejected(peer, rejected.GetDetail())
	}
}

// peerHost returns the address of a peer without the port, which may differ for each connection.
func peerHost(peer transport.Peer) string {
	return peer.Address[:max(0, strings.LastIndexByte(peer.Address, ':'))]
}

func (r *streamRejectionTracker) shouldReport(key string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.clock.Now()
	if at, ok := r.lastReportTimes[key]; ok && now.Sub(at) < nonMemberReportInterval {
		return false
	}
	if r.lastReportTimes == nil || len(r.lastReportTimes) >= maxReportedNonMembers {
		r.lastReportTimes = make(map[string]time.Time)
	}
	r.lastReportTimes[key] = now
	return true
}
