package serving

import (
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
)

var (
	// A node serves a linearizable read or read index only after a quorum check that started after the
	// request arrived.
	answeredByTheLeader = newRule("AnsweredByTheLeader")
	// A linearizable response reflects every entry applied on any node before the request arrived.
	readsAreLinearizable = newRule("ReadsAreLinearizable")
	// Before reporting its staleness or confirming a watch, a node must request and apply a sufficiently
	// recent read index.
	readsFitTheirIndex = newRule("ReadsFitTheirIndex")
	// After a restart, a node serves stale reads only once it has observed a commit.
	readsWaitForRecovery = newRule("ReadsWaitForRecovery")
	// A voter never responds to a quorum check with a term lower than the highest term in its log.
	votersStateTheirTerm = newRule("VotersStateTheirTerm")
	// When a node reports the time remaining on a hold limit, lease or key, it must measure that time
	// after the request arrives.
	remainingTimeIsCurrent = newRule("RemainingTimeIsCurrent")
)

// readIndex records a read index that a follower obtained from the leader.
type readIndex struct {
	asked, responded instant
	index            uint64
}

// askingPeer records quorum check and read index responses from a peer.
func (n *node) askingPeer(peer string) *decoder {
	type call struct {
		sent instant
		term uint64
	}
	pending := map[uint64]call{}
	request := func(q *lockstepv1.PeerRequest) {
		term := q.GetQuorumCheck().GetTerm()
		pending[q.GetId()] = call{n.now(), term}
		if term != 0 {
			l := n.leadership(term)
			n.require(leadsAfterItsFirstCommit, l != nil && l.serves, "%s checked quorum before applying an entry from term %d", n.name, term)
		}
	}
	reply := func(r *lockstepv1.PeerReply) {
		q := pending[r.GetId()]
		delete(pending, r.GetId())
		if l := n.leadership(q.term); l != nil && r.GetQuorumCheck().GetTerm() == q.term {
			l.confirmed[peer] = max(l.confirmed[peer], q.sent)
		}
		if r.GetReadIndex() != nil {
			n.readIndexes = append(n.readIndexes, readIndex{q.sent, n.now(), r.GetReadIndex().GetIndex()})
		}
	}
	return &decoder{decoding(request), decoding(reply)}
}

// answeringPeer checks the quorum check and read index responses sent to a peer.
func (n *node) answeringPeer() *decoder {
	pending := map[uint64]arrival{}
	request := func(q *lockstepv1.PeerRequest) { pending[q.GetId()] = n.arrival() }
	reply := func(r *lockstepv1.PeerReply) {
		a := pending[r.GetId()]
		delete(pending, r.GetId())
		if c := r.GetQuorumCheck(); c != nil {
			n.require(votersStateTheirTerm, c.GetTerm() >= a.term,
				"%s confirmed term %d, but has entries from term %d", n.name, c.GetTerm(), a.term)
		}
		if index := r.GetReadIndex(); index != nil {
			n.checkLinearizable(a, index, index.GetIndex())
		}
	}
	return &decoder{decoding(request), decoding(reply)}
}

// checkRead checks a response that this node generated for a request with no sequence number.
func (n *node) checkRead(q *request, f *lockstepv1.NodeFrame) {
	switch body := bodyOf(f).(type) {
	case hasInfo:
		if asked, has := bodyOf(q.frame).(hasConsistency); !has || asked.GetConsistency() == nil || asked.GetConsistency().MaxStalenessNs == nil {
			n.checkLinearizable(q.arrival, body, positionOf(f).Index)
		} else if age := time.Duration(body.GetReadInfo().GetStalenessNs()); age >= 0 {
			n.checkAge(q.arrival, age, positionOf(f).Index)
		} else {
			n.require(readsWaitForRecovery, n.receivedCommit || len(n.leaderships) > 0,
				"%s served a read at index %d without having seen a commit since startup", n.name, positionOf(f).Index)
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
	n.require(answeredByTheLeader, n.ledSince(a.at), "%s sent a %T without a quorum check after the request arrived", n.name, response)
	n.require(readsAreLinearizable, index >= a.committed, "%s sent a %T at index %d, but entry %d was committed when the request arrived",
		n.name, response, index, a.committed)
}

// checkAge checks the reported staleness, which the node measures after receiving both the request and
// the read index.
func (n *node) checkAge(a arrival, age time.Duration, index uint64) {
	proves := func(r readIndex) bool { return r.index <= index && max(a.at, r.responded)-r.asked <= age }
	n.require(readsFitTheirIndex, n.ledSince(a.at-age) || slices.ContainsFunc(n.readIndexes, proves),
		"%s has no proof that its state at index %d is at most %v old", n.name, index, age)
}

func (n *node) checkRemainingTime(a arrival, f *lockstepv1.NodeFrame) {
	if a.term != n.term {
		return // log time does not advance without a leader
	}
	check := func(measured time.Duration) {
		n.require(remainingTimeIsCurrent, measured >= a.logTime, "%s reported time remaining at log time %v for a request that arrived at %v",
			n.name, measured, a.logTime)
	}
	hold := func(g *lockstepv1.Grant, remaining int64) {
		if remaining > 1 { // 1 means that the hold limit has expired
			check(time.Duration(g.GetExpiresAtNs()) - time.Duration(remaining))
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
