package raftwire

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// MaxTermsAhead is the maximum amount by which a peer's term may exceed the local term. Terms increase
// by one per election, so healthy nodes never get this far apart. Without a limit, one message with
// the maximum term would make further elections impossible.
const MaxTermsAhead = 1 << 32

func (t *Transport) checkTermPlausible(node string, term uint64) error {
	running := t.dispatcher.voteFilter.raft.Load()
	if running == nil || term <= running.CurrentTerm()+MaxTermsAhead {
		return nil
	}
	return fmt.Errorf("%w: %s is in term %d but this node is in term %d, so the data on %s is damaged; %s",
		errMalformed, node, term, running.CurrentTerm(), node, DamagedDiskAdvice(node))
}

var errStaleTerm = errors.New("raftwire: no longer the leader for the request's term")

// isLeaderTermOver reports whether requests created as the leader of term must be dropped. The old
// replication goroutines may still be reading the log while a new leader overwrites its tail (rule
// U17). The term is updated before the log is, so a request that passes this check only contains
// entries from the old leader's log.
func (t *Transport) isLeaderTermOver(term uint64) bool {
	running := t.dispatcher.voteFilter.raft.Load()
	return t.hasResigned(term) || running != nil && running.CurrentTerm() > term
}

// decodeResponse decodes a peer's response and validates its term.
func (t *Transport) decodeResponse(frame []byte, node string, response any) error {
	term, err := decodeReply(frame, response)
	if err != nil {
		return err
	}
	return t.checkTermPlausible(node, term)
}

// requestTerm returns the term of a request, or 0 if it has none.
func requestTerm(request any) uint64 {
	switch r := request.(type) {
	case *raft.AppendEntriesRequest:
		return r.Term
	case *raft.RequestVoteRequest:
		return r.Term
	case *raft.RequestPreVoteRequest:
		return r.Term
	case *raft.InstallSnapshotRequest:
		return r.Term
	}
	return 0
}
