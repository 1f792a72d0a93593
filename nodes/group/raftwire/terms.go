package raftwire

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// MaxTermsAhead is how far a term may be ahead of this node's. Each election takes one term, so two nodes of a cluster
// are never that far apart. Without the bound, a single message with the last possible term would end all elections.
const MaxTermsAhead = 1 << 32

// possible returns an error if another node names a term that this cluster cannot have reached.
func (t *Transport) possible(node string, term uint64) error {
	running := t.dispatcher.voters.raft.Load()
	if running == nil || term <= running.CurrentTerm()+MaxTermsAhead {
		return nil
	}
	return fmt.Errorf("%w: %s is in term %d, and this node in term %d; %s is damaged: %s",
		errMalformed, node, term, running.CurrentTerm(), node, ReplaceDiskAdvice(node))
}

var errLeftTerm = errors.New("raftwire: this node no longer leads in the term of the request")

// hasLeft reports whether this node must drop a request that it has made as the leader of a term. Raft's goroutines of that term
// may read the log while a later leader replaces its end (rule U17). The term rises before the log changes, so a request that is
// complete before that has only entries of this leader's log.
func (t *Transport) hasLeft(term uint64) bool {
	running := t.dispatcher.voters.raft.Load()
	return t.hasResigned(term) || running != nil && running.CurrentTerm() > term
}

// decode decodes the response of another node into a response, and rejects it if its term is not possible.
func (t *Transport) decode(frame []byte, node string, response any) error {
	term, err := decodeReply(frame, response)
	if err != nil {
		return err
	}
	return t.possible(node, term)
}

// termOf returns the term of a request, or 0 if it has none.
func termOf(request any) uint64 {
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
