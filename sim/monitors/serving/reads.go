package serving

import (
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
)

var (
	// A node gives a linearizable answer, or a read index, only after a quorum check that began after the request arrived.
	answeredByTheLeader = newRule("AnsweredByTheLeader")
	// Such a response includes every entry that any node had applied when the request arrived.
	readsAreLinearizable = newRule("ReadsAreLinearizable")
	// A node that states the age of its state, or confirms a watch, has asked for a read index within that time, and has reached it.
	readsFitTheirIndex = newRule("ReadsFitTheirIndex")
	// A new process answers a read of any age only after it has learned that entries are committed.
	readsWaitForRecovery = newRule("ReadsWaitForRecovery")
	// A voter answers a quorum check with a term that is not before that of its log.
	votersStateTheirTerm = newRule("VotersStateTheirTerm")
	// What remains of a hold, a lease or a key is measured after the request arrived.
	remainingTimeIsCurrent = newRule("RemainingTimeIsCurrent")
)

// readIndex is a leader's response to a follower.
type readIndex struct {
	asked, responded instant
	index            uint64
}

// askingPeer collects the proofs that the node gets from a peer.
func (n *node) askingPeer(peer string) *decoder {
	type call struct {
		sent instant
		term uint64
	}
	pending := map[uint64]call{}
	request := func(q *lockstepv1.PeerRequest) {
		term := q.GetConfirm().GetTerm()
		pending[q.GetId()] = call{n.now(), term}
		if term != 0 {
			l := n.leadership(term)
			n.require(leadsAfterItsFirstCommit, l != nil && l.serves, "%s checks its quorum before it has applied an entry of term %d", n.name, term)
		}
	}
	reply := func(r *lockstepv1.PeerReply) {
		q := pending[r.GetId()]
		delete(pending, r.GetId())
		if l := n.leadership(q.term); l != nil && r.GetConfirm().GetTerm() == q.term {
			l.confirmed[peer] = max(l.confirmed[peer], q.sent)
		}
		if r.GetReadIndex() != nil {
			n.readIndexes = append(n.readIndexes, readIndex{q.sent, n.now(), r.GetReadIndex().GetIndex()})
		}
	}
	return &decoder{decoding(request), decoding(reply)}
}

// answeringPeer checks the proofs that the node gives to a peer.
func (n *node) answeringPeer() *decoder {
	pending := map[uint64]arrival{}
	request := func(q *lockstepv1.PeerRequest) { pending[q.GetId()] = n.arrival() }
	reply := func(r *lockstepv1.PeerReply) {
		a := pending[r.GetId()]
		delete(pending, r.GetId())
		if c := r.GetConfirm(); c != nil {
			n.require(votersStateTheirTerm, c.GetTerm() >= a.term, "%s confirms term %d, and has entries of term %d", n.name, c.GetTerm(), a.term)
		}
		if index := r.GetReadIndex(); index != nil {
			n.checkLinearizable(a, index, index.GetIndex())
		}
	}
	return &decoder{decoding(request), decoding(reply)}
}

// checkRead checks the node's own answer to a request without a sequence number.
func (n *node) checkRead(q *request, f *lockstepv1.NodeFrame) {
	switch body := bodyOf(f).(type) {
	case hasInfo:
		if asked, has := bodyOf(q.frame).(hasConsistency); !has || asked.GetConsistency() == nil || asked.GetConsistency().StaleNs == nil {
			n.checkLinearizable(q.arrival, body, positionOf(f).Index)
		} else if age := time.Duration(body.GetInfo().GetAgeNs()); age >= 0 {
			n.checkAge(q.arrival, age, positionOf(f).Index)
		} else {
			n.require(readsWaitForRecovery, n.toldOfCommit || len(n.leaderships) > 0,
				"%s answers a read at index %d, but has learned of no commit since its start", n.name, positionOf(f).Index)
		}
	case *lockstepv1.Validated, *lockstepv1.SessionState, *lockstepv1.Keys, *lockstepv1.Leased, *lockstepv1.SessionOpened:
		n.checkLinearizable(q.arrival, body, positionOf(f).Index)
		n.checkRemainingTime(q.arrival, f)
	case *lockstepv1.Rejection:
		if body.GetReason() == lockstepv1.Reason_REASON_SESSION_UNKNOWN {
			n.checkLinearizable(q.arrival, body, n.applied)
		}
	}
}

func (n *node) checkLinearizable(a arrival, response any, index uint64) {
	n.require(answeredByTheLeader, n.ledSince(a.at), "%s sends a %T without a quorum since the request arrived", n.name, response)
	n.require(readsAreLinearizable, index >= a.committed, "%s sends a %T of index %d, but entry %d was committed when the request arrived",
		n.name, response, index, a.committed)
}

// checkAge checks the age that the node states. It has measured that after it had both the request and the proof.
func (n *node) checkAge(a arrival, age time.Duration, index uint64) {
	proves := func(r readIndex) bool { return r.index <= index && max(a.at, r.responded)-r.asked <= age }
	n.require(readsFitTheirIndex, n.ledSince(a.at-age) || slices.ContainsFunc(n.readIndexes, proves),
		"%s has no proof that its state at index %d is at most %v old", n.name, index, age)
}

func (n *node) checkRemainingTime(a arrival, f *lockstepv1.NodeFrame) {
	if a.term != n.term {
		return // log time stands still between leaderships
	}
	check := func(measured time.Duration) {
		n.require(remainingTimeIsCurrent, measured >= a.logTime, "%s states a remaining time as of log time %v, for a request that arrived at %v",
			n.name, measured, a.logTime)
	}
	hold := func(g *lockstepv1.Grant, remaining int64) {
		if remaining > 1 { // 1 stands for a hold that has run out
			check(time.Duration(g.GetUntilNs()) - time.Duration(remaining))
		}
	}
	hold(f.GetValidated().GetGrant(), f.GetValidated().GetHoldRemainingNs())
	hold(f.GetLeased().GetGrant(), f.GetLeased().GetHoldRemainingNs())
	for _, g := range f.GetSessionState().GetGrants() {
		hold(g.GetGrant(), g.GetHoldRemainingNs())
	}
	if keys := f.GetKeys(); keys != nil {
		check(time.Duration(keys.GetTimeNs()))
	}
}
