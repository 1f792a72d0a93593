package serve

import (
	"context"
	"slices"
	"sync"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/group/raftwire"
)

// OnMembersChanged makes clients reconnect, and so fetch the member list, if they know too few of the
// current members to fail over.
func (s *Server) OnMembersChanged() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.signalMembersChanged()
	s.membersCtx, s.signalMembersChanged = context.WithCancel(context.Background())
}

// memberListWatch resets a client's stream once the member list in its Welcome is outdated.
type memberListWatch struct {
	server    *Server
	stream    *streamSink
	addresses []string

	mu        sync.Mutex
	isStopped bool
	// cancelNextCheck is nil until a check has been scheduled.
	cancelNextCheck func() bool
}

// watchMemberList starts a watch. The caller must stop it when the stream ends.
func (s *Server) watchMemberList(stream *streamSink, welcomeMembers []*lockstepv1.Member) *memberListWatch {
	w := &memberListWatch{server: s, stream: stream, addresses: make([]string, len(welcomeMembers))}
	for i, m := range welcomeMembers {
		w.addresses[i] = m.GetAddress()
	}
	w.resetIfOutdated() // the members may have changed since the Welcome
	return w
}

// resetIfOutdated resets the stream, or schedules another check for the next membership change.
func (w *memberListWatch) resetIfOutdated() {
	w.server.mu.Lock()
	membersCtx := w.server.membersCtx // read before the members, so that no change is missed
	w.server.mu.Unlock()
	if isMemberListOutdated(w.addresses, w.server.raft.Members()) {
		w.stream.disconnect(errMemberListOutdated)
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.isStopped {
		w.cancelNextCheck = context.AfterFunc(membersCtx, w.resetIfOutdated)
	}
}

func (w *memberListWatch) stopWatching() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isStopped = true
	if w.cancelNextCheck != nil {
		w.cancelNextCheck()
	}
}

// isMemberListOutdated reports whether the addresses fail to cover a majority of the voters. A client that
// knows a majority can reach a member of every quorum.
//
// An unknown joining node already counts as a voter, because the node that it replaces is removed right
// after its promotion. A known one does not, because it may never start.
func isMemberListOutdated(addresses []string, members []raftwire.Server) bool {
	var knownCount, unknownCount int
	for _, m := range members {
		switch isKnown := slices.Contains(addresses, m.Address); {
		case isKnown && m.IsVoter:
			knownCount++
		case !isKnown && (m.IsVoter || m.IsJoining):
			unknownCount++
		}
	}
	return unknownCount > 0 && unknownCount >= knownCount
}
