package client

import (
	"bytes"
	"maps"
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// handleRequest handles a request synchronously.
func (fs *fakeStream) handleRequest(node string, f *lockstepv1.ClientFrame) {
	s := fs.service
	s.mu.Lock()
	defer s.mu.Unlock()
	if st := f.GetGetStatus(); st != nil {
		status := &lockstepv1.Status{Node: node, Cluster: "test", Epoch: s.epoch}
		for _, m := range s.nodes {
			if m.GetNode() == s.leader && node != s.removedNode {
				status.Leader = m
			}
		}
		fs.send(&lockstepv1.NodeFrame{Id: f.GetId(), Body: &lockstepv1.NodeFrame_Status{Status: status}})
		return
	}
	if f.GetListMembers() != nil && node != s.removedNode && (s.dropRequest == nil || !s.dropRequest(f)) {
		fs.send(&lockstepv1.NodeFrame{Id: f.GetId(), Body: &lockstepv1.NodeFrame_MemberList{MemberList: &lockstepv1.MemberList{}}})
		return
	}
	if s.removedNodeProblem != nil && node == s.removedNode {
		fs.send(&lockstepv1.NodeFrame{Id: f.GetId(), Body: &lockstepv1.NodeFrame_Problem{Problem: s.removedNodeProblem}})
		return
	}
	if s.injectedProblem != nil {
		fs.send(&lockstepv1.NodeFrame{Id: f.GetId(), Body: &lockstepv1.NodeFrame_Problem{Problem: s.injectedProblem}})
		return
	}
	if node == s.unresponsiveNode || s.dropRequest != nil && s.dropRequest(f) {
		return
	}
	response := fs.execute(f)
	response.Id = f.GetId()
	fs.send(response)
}

func rejectionFrame(reason lockstepv1.Reason) *lockstepv1.NodeFrame {
	return &lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_Rejection{Rejection: &lockstepv1.Rejection{Reason: reason}}}
}

func (fs *fakeStream) execute(f *lockstepv1.ClientFrame) *lockstepv1.NodeFrame {
	s := fs.service
	switch b := f.GetBody().(type) {
	case *lockstepv1.ClientFrame_OpenSession:
		return fs.openSession(b.OpenSession)
	case *lockstepv1.ClientFrame_BindSession:
		x := s.sessions[b.BindSession.GetSession()]
		if x == nil {
			return rejectionFrame(lockstepv1.Reason_REASON_SESSION_UNKNOWN)
		}
		fs.bindSession(x)
		return &lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_SessionBound{SessionBound: &lockstepv1.SessionBound{
			TtlNs: x.info.GetTtlNs(), GraceNs: x.info.GetGraceNs(), Position: &lockstepv1.Position{Index: s.logIndex, Ordinal: ^uint32(0)},
		}}}
	case *lockstepv1.ClientFrame_GetSession:
		x := s.sessions[b.GetSession.GetSession()]
		if x == nil {
			return rejectionFrame(lockstepv1.Reason_REASON_SESSION_UNKNOWN)
		}
		return &lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_SessionState{SessionState: s.sessionState(x)}}
	case *lockstepv1.ClientFrame_Validate:
		v := b.Validate
		response := &lockstepv1.Validated{Held: s.findGrant(v.GetPath(), v.GetToken()) != nil}
		if end, ok := s.getOrCreateLock(v.GetPath()).holdExpiryByToken[v.GetToken()]; ok {
			response.HoldRemainingNs = int64(testClock.Until(end))
		}
		return &lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_Validated{Validated: response}}
	case *lockstepv1.ClientFrame_ListLocks:
		return s.listLocks(b.ListLocks)
	case *lockstepv1.ClientFrame_Acquire:
		return fs.executeOnce(b.Acquire.GetHeader(), func(x *fakeSession) *lockstepv1.NodeFrame { return s.acquire(x, b.Acquire) })
	case *lockstepv1.ClientFrame_Release:
		return fs.executeOnce(b.Release.GetHeader(), func(x *fakeSession) *lockstepv1.NodeFrame { return s.release(x, b.Release) })
	case *lockstepv1.ClientFrame_Cancel:
		return fs.executeOnce(b.Cancel.GetHeader(),
			func(x *fakeSession) *lockstepv1.NodeFrame { return s.cancel(x, b.Cancel.GetTargetSequence()) })
	case *lockstepv1.ClientFrame_Revoke:
		return fs.executeOnce(b.Revoke.GetHeader(), func(*fakeSession) *lockstepv1.NodeFrame { return s.handleRevoke(b.Revoke) })
	case *lockstepv1.ClientFrame_AckRevocation:
		return fs.executeOnce(b.AckRevocation.GetHeader(), func(x *fakeSession) *lockstepv1.NodeFrame {
			return s.handleRevocationSeen(x, b.AckRevocation.GetRevocationNumber())
		})
	case *lockstepv1.ClientFrame_EndSession:
		return fs.executeOnce(b.EndSession.GetHeader(), func(x *fakeSession) *lockstepv1.NodeFrame {
			s.expireSession(x, lockstepv1.EndReason_END_REASON_SESSION_ENDED)
			return &lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_Done{Done: &lockstepv1.Done{Position: s.nextPosition()}}}
		})
	}
	return &lockstepv1.NodeFrame{
		Body: &lockstepv1.NodeFrame_Problem{Problem: &lockstepv1.Problem{Code: lockstepv1.Code_CODE_INVALID, Detail: "not served here"}},
	}
}

// bindSession moves the events of a session to this stream.
func (fs *fakeStream) bindSession(x *fakeSession) {
	if x.eventStream != fs {
		x.interruptEvents()
	}
	x.eventStream, fs.boundSessions[x.info.GetSession()] = fs, true
}

func (s *fakeSession) interruptEvents() {
	if s.eventStream != nil {
		events := &lockstepv1.SessionEvents{Session: s.info.GetSession(), Interrupted: true}
		s.eventStream.send(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_SessionEvents{SessionEvents: events}})
		s.eventStream = nil
	}
}

func (fs *fakeStream) openSession(m *lockstepv1.OpenSession) *lockstepv1.NodeFrame {
	s := fs.service
	var x *fakeSession
	for _, other := range s.sessions {
		if bytes.Equal(other.secret, m.GetSecret()) {
			x = other
		}
	}
	if x == nil {
		s.lastID++
		x = &fakeSession{
			info:   &lockstepv1.SessionInfo{Session: s.lastID, TtlNs: m.GetTtlNs(), GraceNs: m.GetGraceNs(), Label: m.GetLabel()},
			secret: m.GetSecret(), responses: make(map[uint64]*lockstepv1.NodeFrame), canceledSequences: make(map[uint64]bool),
		}
		x.lastGrantChange = s.nextPosition()
		s.sessions[s.lastID] = x
		x.expiryTimer = testClock.AfterFunc(time.Duration(m.GetTtlNs()), func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.expireSession(x, lockstepv1.EndReason_END_REASON_SESSION_EXPIRED)
		})
	}
	fs.bindSession(x)
	return &lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_SessionOpened{SessionOpened: &lockstepv1.SessionOpened{
		Session: x.info.GetSession(), TtlNs: m.GetTtlNs(), GraceNs: m.GetGraceNs(),
		Position: &lockstepv1.Position{Index: s.logIndex, Ordinal: ^uint32(0)},
	}}}
}

// executeOnce executes a request at most once, and saves its response for retries.
func (fs *fakeStream) executeOnce(h *lockstepv1.RequestHeader, do func(*fakeSession) *lockstepv1.NodeFrame) *lockstepv1.NodeFrame {
	s := fs.service
	x := s.sessions[h.GetSession()]
	switch {
	case x == nil:
		return rejectionFrame(lockstepv1.Reason_REASON_SESSION_EXPIRED)
	case !fs.boundSessions[h.GetSession()]:
		return &lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_Problem{Problem: &lockstepv1.Problem{Code: lockstepv1.Code_CODE_NOT_BOUND}}}
	}
	for x.ackedThrough < h.GetAckedThrough() {
		x.ackedThrough++
		delete(x.responses, x.ackedThrough)
	}
	seen := positionFromProto(h.GetEventsSeenThrough())
	x.waitOutcomes = slices.DeleteFunc(x.waitOutcomes,
		func(w *lockstepv1.WaitOutcome) bool { return positionFromProto(w.GetPosition()).Compare(seen) <= 0 })
	if h.GetSequence() <= x.ackedThrough {
		return rejectionFrame(lockstepv1.Reason_REASON_SEQUENCE_ACKNOWLEDGED)
	}
	if h.GetSequence() > x.ackedThrough+maxInFlightWrites {
		return rejectionFrame(lockstepv1.Reason_REASON_SEQUENCE_TOO_HIGH)
	}
	if a := x.responses[h.GetSequence()]; a != nil {
		return cloneFrame(a)
	}
	if x.canceledSequences[h.GetSequence()] {
		return rejectionFrame(lockstepv1.Reason_REASON_CANCELLED)
	}
	s.executionCounts[[2]uint64{h.GetSession(), h.GetSequence()}]++
	a := do(x)
	a.Session, a.Sequence = h.GetSession(), h.GetSequence()
	x.responses[h.GetSequence()] = a
	if x.eventStream != fs && x.eventStream != nil {
		x.eventStream.send(cloneFrame(a))
	}
	return cloneFrame(a)
}

func cloneFrame(f *lockstepv1.NodeFrame) *lockstepv1.NodeFrame {
	return &lockstepv1.NodeFrame{Session: f.GetSession(), Sequence: f.GetSequence(), Body: f.GetBody()}
}

func (s *fakeService) sessionState(x *fakeSession) *lockstepv1.SessionState {
	st := &lockstepv1.SessionState{
		Session: x.info, WaitOutcomes: x.waitOutcomes, Position: &lockstepv1.Position{Index: s.logIndex, Ordinal: ^uint32(0)},
	}
	for _, sequence := range slices.Sorted(maps.Keys(x.responses)) {
		st.Responses = append(st.Responses, x.responses[sequence])
	}
	for _, l := range s.locks {
		for _, h := range l.holders {
			if h.GetSession() == x.info.GetSession() {
				hg := &lockstepv1.HeldGrant{Grant: h}
				if end, ok := l.holdExpiryByToken[h.GetToken()]; ok {
					hg.HoldRemainingNs = int64(testClock.Until(end))
				}
				st.Grants = append(st.Grants, hg)
			}
		}
		for _, w := range l.queue {
			if w.waiter.GetSession() == x.info.GetSession() {
				st.Waiters = append(st.Waiters, w.waiter)
			}
		}
	}
	return st
}

func (s *fakeService) listLocks(m *lockstepv1.ListLocks) *lockstepv1.NodeFrame {
	var paths []string
	for p := range s.locks {
		if p > m.GetAfterPath() {
			paths = append(paths, p)
		}
	}
	slices.Sort(paths)
	list := &lockstepv1.LockList{
		ReadInfo: &lockstepv1.ReadInfo{
			Node: s.leader, Linearizable: m.GetConsistency() == nil, Position: &lockstepv1.Position{Index: s.logIndex, Ordinal: 9},
		},
	}
	for i, p := range paths {
		if uint32(i) == m.GetLimit() {
			list.More = true
			break
		}
		list.Locks = append(list.Locks, &lockstepv1.Lock{Path: p, Holders: s.locks[p].holders})
	}
	return &lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_LockList{LockList: list}}
}

func (s *fakeService) expireSession(x *fakeSession, reason lockstepv1.EndReason) {
	delete(s.sessions, x.info.GetSession())
	x.expiryTimer.Stop()
	for _, l := range s.locks {
		l.queue = slices.DeleteFunc(l.queue, func(w *fakeWaiter) bool { return w.waiter.GetSession() == x.info.GetSession() })
		for _, h := range slices.Clone(l.holders) {
			if h.GetSession() == x.info.GetSession() {
				s.endGrant(h, reason)
			}
		}
	}
	s.pushEvent(x, &lockstepv1.Event{Kind: lockstepv1.EventKind_EVENT_KIND_SESSION_EXPIRED, Position: s.nextPosition()})
}

func (s *fakeService) pushEvent(x *fakeSession, e *lockstepv1.Event) {
	if s.dropEvents {
		x.interruptEvents()
	}
	if x.eventStream == nil {
		return
	}
	e.Session = x.info.GetSession()
	x.eventStream.send(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_SessionEvents{SessionEvents: &lockstepv1.SessionEvents{
		Session: e.GetSession(), Events: []*lockstepv1.Event{e},
	}}})
}
