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
	oneResponse = newRule("OneResponse")
	// A node proposes each attempt at most once, and never proposes an attempt that it reports as not executed.
	responsesAreTrue = newRule("ResponsesAreTrue")
	// Retries of a key change with an unknown outcome must set is_retry.
	retriesAreMarked = newRule("RetriesAreMarked")
)

// patience is how many seconds a leader may serve later requests before a pending request is
// considered dropped. AwaitLease can take four seconds.
const patience = 7

type requestKey struct {
	session, sequence uint64
}

// request is a request that a node has read.
type request struct {
	arrival
	frame *lockstepv1.ClientFrame
	// key is zero if the request has no header.
	key requestKey
	// overtaken is the number of seconds the leader has spent serving other requests.
	overtaken int
}

// requestStream is the server side of a request stream from a client or a forwarding node.
type requestStream struct {
	*node
	pending []*request
	// served is when request.overtaken was last incremented.
	served instant
	feeds  []*feed
}

func (n *node) servingRequests() *decoder {
	s := &requestStream{node: n}
	return &decoder{decoding(s.request), func(payload []byte) {
		decoding(func(f *lockstepv1.NodeFrame) { s.reply(f, n.relayed[string(payload)]) })(payload)
	}}
}

func (s *requestStream) request(f *lockstepv1.ClientFrame) {
	q := &request{arrival: s.arrival(), frame: f}
	if h := headerOf(f); h != nil {
		q.key = requestKey{h.GetSession(), h.GetSequence()}
		s.unspent[q.key]++
	}
	s.pending = append(s.pending, q)
}

// reply checks a response frame. relayed is when the node last received the same frame from a leader,
// where it was already checked.
func (s *requestStream) reply(f *lockstepv1.NodeFrame, relayed instant) {
	s.checkOrder(f)
	q := s.take(f)
	if q == nil {
		return
	}
	if session, binds := boundBy(q.frame, f); binds {
		s.beginFeed(session, positionOf(f).Index)
	}
	results := f.GetHeartbeatReply().GetResults()
	if f.GetSession() != 0 || len(results) > 0 && results[0].GetState() == lockstepv1.HeartbeatResult_STATE_ALIVE {
		s.checkForgotten()
	}
	switch {
	case denies(f):
		s.spend(q.key, "denies")
	case relayed >= q.at, q.key.sequence != 0:
	case len(results) > 0:
		for i, h := range q.frame.GetSendHeartbeats().GetHeartbeats() {
			responded := i < len(results) && results[i].GetSession() == h.GetSession()
			if s.require(oneResponse, responded, "%s has no result for the heartbeat of session %d", s.name, h.GetSession()) {
				s.checkHeartbeat(q.arrival, h, results[i])
			}
		}
	default:
		s.checkRead(q, f)
	}
}

// take removes and returns the pending request that matches f, or nil.
func (s *requestStream) take(f *lockstepv1.NodeFrame) *request {
	if f.GetId() == 0 {
		return nil
	}
	i := slices.IndexFunc(s.pending, func(q *request) bool {
		return q.frame.GetId() == f.GetId() && (f.GetSession() == 0 || q.key.session == f.GetSession() && q.key.sequence == f.GetSequence())
	})
	if !s.require(oneResponse, i >= 0, "%s sent a %T with ID %d, which matches no pending request", s.name, f.GetBody(), f.GetId()) {
		return nil
	}
	q := s.pending[i]
	s.pending = slices.Delete(s.pending, i, i+1)
	if denies(f) {
		s.keepEarliestArrivals(q)
	}
	return q
}

// keepEarliestArrivals attributes a denial to the newest pending copy of a request. Responses to
// identical frames are indistinguishable, and a node may deny a duplicate while serving the original.
func (s *requestStream) keepEarliestArrivals(denied *request) {
	for _, q := range s.pending {
		if q.frame.GetId() == denied.frame.GetId() && proto.Equal(q.frame, denied.frame) {
			q.arrival, denied.arrival = denied.arrival, q.arrival
		}
	}
}

// checkForgotten checks that no request remains pending for too long while the leader serves later
// ones. It is called when the leader sends a response.
func (s *requestStream) checkForgotten() {
	if s.now()-s.served < time.Second {
		return
	}
	s.served = s.now()
	for _, q := range s.pending {
		q.overtaken++
		s.require(oneResponse, q.overtaken != patience || q.frame.GetChangeMember() != nil,
			"%s left a %T pending for %v while serving later requests", s.name, q.frame.GetBody(), s.now()-q.at)
	}
}

// spend checks that a node does not propose or reject a request more often than it received it.
// Gateway sessions are skipped because the monitor cannot observe their requests.
func (n *node) spend(key requestKey, how string) {
	if n.tenants[key.session] == nil {
		return
	}
	n.unspent[key]--
	n.require(responsesAreTrue, n.unspent[key] >= 0, "%s %s request %d of session %d, but has already proposed or denied each copy",
		n.name, how, key.sequence, key.session)
}

// relaying observes a stream on which the node relays requests to a leader.
func (n *node) relaying() *decoder {
	secrets := map[uint64]string{}
	request := func(f *lockstepv1.ClientFrame) {
		keys := f.GetChangeKeys()
		if keys.GetIsRetry() || !slices.ContainsFunc(keys.GetKeys(), func(k *lockstepv1.KeyChange) bool { return k.GetAction() != 0 }) {
			return
		}
		secret := string(keys.GetSecret())
		n.require(retriesAreMarked, !n.inDoubt[secret], "%s retried a change to %s without is_retry", n.name, keys.GetKeys()[0].GetPath())
		n.inDoubt[secret] = true
		secrets[f.GetId()] = secret
	}
	reply := decoding(func(f *lockstepv1.NodeFrame) {
		if denies(f) {
			delete(n.inDoubt, secrets[f.GetId()])
		}
		delete(secrets, f.GetId())
	})
	return &decoder{decoding(request), func(payload []byte) {
		n.relayed[string(payload)] = n.now()
		if len(secrets) > 0 {
			reply(payload)
		}
	}}
}
