package serving

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
)

var (
	// Each request gets exactly one response with a matching sequence number. A stream that is serving
	// later requests must not drop earlier ones.
	ruleOneResponsePerRequest = newRule("OneResponsePerRequest")
	// A node proposes each attempt at most once, and never proposes an attempt that it reports as not executed.
	ruleResponsesMatchEffects = newRule("ResponsesMatchEffects")
	// Retries of a key change with an unknown outcome must set is_retry.
	ruleKeyRetriesAreMarked = newRule("KeyRetriesAreMarked")
)

// maxPendingSeconds is how many seconds a leader may serve later requests before a pending request is
// considered dropped. AwaitLease can take four seconds.
const maxPendingSeconds = 7

type requestKey struct {
	session, sequence uint64
}

type pendingRequest struct {
	requestArrival
	frame *lockstepv1.ClientFrame
	// key is zero if the request has no header.
	key requestKey
	// secondsPending is the number of seconds the leader has spent serving other requests.
	secondsPending int
}

type serverStream struct {
	*nodeMonitor
	pendingRequests []*pendingRequest
	// lastPendingTickAt is when pendingRequest.secondsPending was last incremented.
	lastPendingTickAt bootTime
	sessionFeeds      []*sessionFeed
}

func (n *nodeMonitor) newRequestObserver() *streamObserver {
	s := &serverStream{nodeMonitor: n}
	return &streamObserver{decodeAndObserve(s.observeRequest), func(payload []byte) {
		decodeAndObserve(func(f *lockstepv1.NodeFrame) { s.observeNodeFrame(f, n.relayedAtByPayload[string(payload)]) })(payload)
	}}
}

func (s *serverStream) observeRequest(f *lockstepv1.ClientFrame) {
	q := &pendingRequest{requestArrival: s.newRequestArrival(), frame: f}
	if h := requestHeader(f); h != nil {
		q.key = requestKey{h.GetSession(), h.GetSequence()}
		s.undecidedAttemptCounts[q.key]++
	}
	s.pendingRequests = append(s.pendingRequests, q)
}

// observeNodeFrame checks a response frame. relayedAt is when the node last received the same frame from a leader,
// where it was already checked.
func (s *serverStream) observeNodeFrame(f *lockstepv1.NodeFrame, relayedAt bootTime) {
	s.checkFeedOrder(f)
	q := s.popPendingRequest(f)
	if q == nil {
		return
	}
	if session, isBind := sessionIDBoundBy(q.frame, f); isBind {
		s.beginFeed(session, responsePosition(f).Index)
	}
	results := f.GetHeartbeatReply().GetResults()
	if f.GetSession() != 0 || len(results) > 0 && results[0].GetState() == lockstepv1.HeartbeatResult_STATE_ALIVE {
		s.checkNoDroppedRequests()
	}
	switch {
	case reportsNotExecuted(f):
		s.resolveRequestAttempt(q.key, "denies")
	case relayedAt >= q.arrivedAt, q.key.sequence != 0:
	case len(results) > 0:
		for i, h := range q.frame.GetSendHeartbeats().GetHeartbeats() {
			responded := i < len(results) && results[i].GetSession() == h.GetSession()
			if s.require(ruleOneResponsePerRequest, responded, "%s has no result for the heartbeat of session %d", s.name, h.GetSession()) {
				s.checkHeartbeatResult(q.requestArrival, h, results[i])
			}
		}
	default:
		s.checkRead(q, f)
	}
}

// popPendingRequest removes and returns the pending request that matches f, or nil.
func (s *serverStream) popPendingRequest(f *lockstepv1.NodeFrame) *pendingRequest {
	if f.GetId() == 0 {
		return nil
	}
	i := slices.IndexFunc(s.pendingRequests, func(q *pendingRequest) bool {
		return q.frame.GetId() == f.GetId() && (f.GetSession() == 0 || q.key.session == f.GetSession() && q.key.sequence == f.GetSequence())
	})
	if !s.require(ruleOneResponsePerRequest, i >= 0, "%s sent a %T with ID %d, which matches no pending request",
		s.name, f.GetBody(), f.GetId()) {
		return nil
	}
	q := s.pendingRequests[i]
	s.pendingRequests = slices.Delete(s.pendingRequests, i, i+1)
	if reportsNotExecuted(f) {
		s.attributeRejectionToNewest(q)
	}
	return q
}

// attributeRejectionToNewest attributes a denial to the newest pending copy of a request. Responses to
// identical frames are indistinguishable, and a node may deny a duplicate while serving the original.
func (s *serverStream) attributeRejectionToNewest(rejected *pendingRequest) {
	for _, q := range s.pendingRequests {
		if q.frame.GetId() == rejected.frame.GetId() && proto.Equal(q.frame, rejected.frame) {
			q.requestArrival, rejected.requestArrival = rejected.requestArrival, q.requestArrival
		}
	}
}

// checkNoDroppedRequests checks that no request remains pending for too long while the leader serves later
// ones. It is called when the leader sends a response.
func (s *serverStream) checkNoDroppedRequests() {
	if s.now()-s.lastPendingTickAt < time.Second {
		return
	}
	s.lastPendingTickAt = s.now()
	for _, q := range s.pendingRequests {
		q.secondsPending++
		s.require(ruleOneResponsePerRequest, q.secondsPending != maxPendingSeconds || q.frame.GetChangeMember() != nil,
			"%s left a %T pending for %v while serving later requests", s.name, q.frame.GetBody(), s.now()-q.arrivedAt)
	}
}

// resolveRequestAttempt checks that a node does not propose or reject a request more often than it received it.
// Gateway sessions are skipped because the monitor cannot observe their requests.
func (n *nodeMonitor) resolveRequestAttempt(key requestKey, action string) {
	if n.clientSessions[key.session] == nil {
		return
	}
	n.undecidedAttemptCounts[key]--
	n.require(ruleResponsesMatchEffects, n.undecidedAttemptCounts[key] >= 0,
		"%s %s request %d of session %d, but has already proposed or denied each copy",
		n.name, action, key.sequence, key.session)
}

func (n *nodeMonitor) newLeaderRelayObserver() *streamObserver {
	secrets := map[uint64]string{}
	request := func(f *lockstepv1.ClientFrame) {
		keys := f.GetChangeKeys()
		if keys.GetIsRetry() || !slices.ContainsFunc(keys.GetKeys(), func(k *lockstepv1.KeyChange) bool { return k.GetAction() != 0 }) {
			return
		}
		secret := string(keys.GetSecret())
		n.require(ruleKeyRetriesAreMarked, !n.inDoubtKeyChanges[secret], "%s retried a change to %s without is_retry",
			n.name, keys.GetKeys()[0].GetPath())
		n.inDoubtKeyChanges[secret] = true
		secrets[f.GetId()] = secret
	}
	reply := decodeAndObserve(func(f *lockstepv1.NodeFrame) {
		if reportsNotExecuted(f) {
			delete(n.inDoubtKeyChanges, secrets[f.GetId()])
		}
		delete(secrets, f.GetId())
	})
	return &streamObserver{decodeAndObserve(request), func(payload []byte) {
		n.relayedAtByPayload[string(payload)] = n.now()
		if len(secrets) > 0 {
			reply(payload)
		}
	}}
}
