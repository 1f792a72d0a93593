package raftwire

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

var _ raft.StableStore = (*stableStore)(nil)

// These are the only keys that Raft uses. A test verifies this.
const (
	keyCurrentTerm   = "CurrentTerm"
	keyVoteTerm      = "LastVoteTerm"
	keyVoteCandidate = "LastVoteCand"
	// keyVoteRecord stores a vote as a single record: the term (8 bytes, big endian) followed by the
	// candidate. Raft does not access this key directly. The current term is the higher of that term
	// and keyCurrentTerm.
	keyVoteRecord  = "lockstep.vote"
	localKeyPrefix = "lockstep.own."
)

// stableStore wraps the stable store to make votes atomic (rule U2). Raft writes a vote's term and candidate
// separately. A crash in between would pair the new term with the old candidate, who would then get this node's
// vote without a log check. stableStore buffers the term and writes both as one record.
//
// If Raft enters a term in order to vote in it, stableStore writes that record at once, instead of the
// term. This halves the syncs in an election (rule U18).
type stableStore struct {
	inner      raft.StableStore
	storeGuard *storeFailureGuard
	// onBeforeTermWrite, if not nil, is called before a term is written.
	onBeforeTermWrite func()
	// plannedVoteFunc, if not nil, returns the candidate to vote for when entering a term, or nil.
	plannedVoteFunc func(term uint64, request *raft.RequestVoteRequest) []byte
	// lastVoteRequest is the request that Raft is handling, or handled last.
	lastVoteRequest atomic.Pointer[raft.RequestVoteRequest]
	writeTimes      writeTimeTracker

	// mutexCh is the lock for writes and the fields below. A channel lets virtual time advance while
	// a test waits for it.
	mutexCh             chan struct{}
	term                uint64
	vote                voteRecord
	bufferedVoteTerm    uint64
	hasBufferedVoteTerm bool
}

type voteRecord struct {
	term      uint64
	candidate []byte
}

func (v voteRecord) equals(other voteRecord) bool {
	return v.term == other.term && bytes.Equal(v.candidate, other.candidate)
}

func (s *stableStore) lock() (unlock func()) {
	s.mutexCh <- struct{}{}
	return func() { <-s.mutexCh }
}

// resetIncompleteBootstrap resets the term of a node that stopped during Bootstrap, after it wrote the
// term but before it wrote the first configuration. No node votes in the first term, so this is
// safe. Otherwise Bootstrap would reject the node with ErrAlreadyBootstrapped although it has no entries.
func (s *stableStore) resetIncompleteBootstrap() {
	if s.term == 1 && s.vote.term == 0 {
		s.term = 0
	}
}

func openStableStore(inner raft.StableStore, g *storeFailureGuard) (*stableStore, error) {
	s := &stableStore{inner: inner, storeGuard: g, mutexCh: make(chan struct{}, 1)}
	term, err := s.load(keyCurrentTerm, 8)
	if err != nil {
		return nil, err
	}
	if term != nil {
		s.term = binary.BigEndian.Uint64(term)
	}
	record, err := s.load(keyVoteRecord, 9)
	if err != nil {
		return nil, err
	}
	if record != nil {
		s.vote = voteRecord{term: binary.BigEndian.Uint64(record), candidate: record[8:]}
	}
	s.term = max(s.term, s.vote.term)
	return s, nil
}

// load returns the value stored under key, or nil if the key is missing. It fails if the value is
// corrupt or shorter than minBytes.
func (s *stableStore) load(key string, minBytes int) ([]byte, error) {
	withTrailer, err := s.inner.Get([]byte(key))
	// Some stores return an error for a missing key, others an empty value.
	if (err != nil && err.Error() == "not found") || (err == nil && len(withTrailer) == 0) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("raftwire: stable store: failed to read %s: %w", key, err)
	}
	data, err := verifyAndStripValueTrailer(key, withTrailer)
	if err != nil {
		return nil, fmt.Errorf("raftwire: stable store: %s is %w", key, err)
	}
	if len(data) < minBytes {
		return nil, fmt.Errorf("raftwire: stable store: %s is %w: too short (%d bytes)", key, ErrCorrupt, len(data))
	}
	return data, nil
}

// SetUint64 writes the current term, or buffers a vote's term until Set is called.
func (s *stableStore) SetUint64(key []byte, value uint64) error {
	if s.onBeforeTermWrite != nil && string(key) == keyCurrentTerm {
		s.onBeforeTermWrite()
	}
	defer s.lock()()
	switch string(key) {
	case keyCurrentTerm:
		if value < s.term {
			s.storeGuard.haltf("stable store: refusing to decrease the term from %d to %d", s.term, value)
		}
		if value == s.term {
			return nil
		}
		s.saveTerm(value)
	case keyVoteTerm:
		s.bufferedVoteTerm, s.hasBufferedVoteTerm = value, true
	default:
		s.storeGuard.haltf("stable store: write to unknown key %q", key)
	}
	return nil
}

// saveTerm enters a later term. The caller must hold the lock.
func (s *stableStore) saveTerm(term uint64) {
	var candidate []byte
	if s.plannedVoteFunc != nil {
		candidate = s.plannedVoteFunc(term, s.lastVoteRequest.Load())
	}
	if len(candidate) > 0 {
		s.saveVote(voteRecord{term, candidate})
	} else {
		s.save(keyCurrentTerm, binary.BigEndian.AppendUint64(nil, term))
	}
	s.term = term
}

// saveVote writes a vote unless it is already stored. The caller must hold the lock.
func (s *stableStore) saveVote(next voteRecord) {
	if !s.vote.equals(next) {
		s.save(keyVoteRecord, append(binary.BigEndian.AppendUint64(nil, next.term), next.candidate...))
		s.vote = next
	}
}

// Set writes a vote, using the term buffered by SetUint64.
func (s *stableStore) Set(key, value []byte) error {
	defer s.lock()()
	if string(key) != keyVoteCandidate || !s.hasBufferedVoteTerm || len(value) == 0 {
		s.storeGuard.haltf("stable store: out-of-order write to key %q", key)
	}
	next := voteRecord{term: s.bufferedVoteTerm, candidate: append([]byte(nil), value...)}
	if next.term < s.vote.term || next.term == s.vote.term && !next.equals(s.vote) {
		s.storeGuard.haltf("stable store: vote in term %d for %s conflicts with earlier vote in term %d for %s",
			next.term, next.candidate, s.vote.term, s.vote.candidate)
	}
	s.saveVote(next)
	s.hasBufferedVoteTerm = false
	return nil
}

// save writes a value. The value is durable when save returns.
func (s *stableStore) save(key string, data []byte) {
	watchdog := s.storeGuard.startWatchdog("writing to the stable store")
	s.writeTimes.beginWrite(s.storeGuard.clock.Now())
	err := s.inner.Set([]byte(key), addValueTrailer(key, data))
	s.writeTimes.endWrite(s.storeGuard.clock.Now())
	watchdog.Stop()
	if err != nil {
		s.storeGuard.haltWithStoreError("stable store: failed to write %s: %w", key, err)
	}
}

// LoadLocalValue returns a value that SaveLocalValue wrote, or nil if the key is missing.
func (r *Raft) LoadLocalValue(key string) ([]byte, error) {
	return r.stableStore.load(localKeyPrefix+key, 0)
}

// SaveLocalValue durably stores a node-local value in the stable store. Raft does not use these values.
func (r *Raft) SaveLocalValue(key string, data []byte) {
	defer r.stableStore.lock()()
	r.stableStore.save(localKeyPrefix+key, data)
}

// GetUint64 returns the current term or the term of the last vote, or 0 if it is not set.
func (s *stableStore) GetUint64(key []byte) (uint64, error) {
	defer s.lock()()
	switch string(key) {
	case keyCurrentTerm:
		return s.term, nil
	case keyVoteTerm:
		if request := s.lastVoteRequest.Load(); request != nil && s.vote.equals(voteRecord{request.Term, request.Addr}) {
			return 0, nil // Raft would grant this vote as a duplicate, without restarting its heartbeat timer
		}
		return s.vote.term, nil
	}
	s.storeGuard.haltf("stable store: read of unknown key %q", key)
	return 0, nil
}

// Get returns the candidate of the last vote, or nil if the node never voted.
func (s *stableStore) Get(key []byte) ([]byte, error) {
	defer s.lock()()
	if string(key) != keyVoteCandidate {
		s.storeGuard.haltf("stable store: read of unknown key %q", key)
	}
	return s.vote.candidate, nil
}
