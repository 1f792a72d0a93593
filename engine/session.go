package engine

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"lockstep/api/lockpath"
	"lockstep/engine/cow"
	"lockstep/engine/mode"
)

// session is the record of a session, or of a lease.
type session struct {
	record
	id    SessionID
	state SessionState
	// ended is set if the client ended the session; only with SessionExpired.
	ended bool
	// lost is why a lease lost its wait or the first of its grants, or 0. It is stored here because it fits into padding.
	lost       EndReason
	dirty      uint32
	secretHash [32]byte
	// client has the principal and the label. Events share it.
	client     *Client
	ttl        time.Duration
	grace      time.Duration
	silence    time.Duration
	opened     Position
	openedTime LogTime
	// within is nil in most sessions; see outers.
	within *[]Outer
	// grantsChanged is the position of the last change to the grants.
	grantsChanged Position

	lastSequence uint64
	ackedThrough uint64
	// replies holds the responses above ackedThrough, by sequence.
	replies []reply
	// endedWaits holds the outcomes that the client has not acknowledged as seen, by position.
	endedWaits []WaitOutcome
	// ages holds the ages of owners that had to yield and have been granted nothing since, by the time at
	// which they yielded.
	ages []ownerAge
	// lease is nil in the record of a session.
	lease *lease
	// longestHold is the longest hold that a lease has had besides its current ttl. A new epoch keeps it for as long. It is stored here
	// because this record has room in its size class.
	longestHold time.Duration
	// adopter is the ID of the caller that adopted a lease, or 0. It is stored here for the same reason.
	adopter uint64

	// The following fields follow from the locks and are not encoded.
	grants uint32
	// waiters counts waiting requests, and wanted the locks that they ask for.
	waiters uint32
	wanted  uint32
	// memory is what the replies and the ended waits take; see Limits.Memory.
	memory int32
	// own indexes the session's grants and waiters. Whoever adds one calls growing.
	own *holdings
	// user tracks the principal's usage.
	user *user
}

// reply is a response kept for retries.
type reply struct {
	sequence uint64
	// fingerprint identifies the request, or is anyRequest.
	fingerprint uint64
	result      Result
}

// anyRequest marks the response kept for a request that was cancelled before it arrived. Whatever the
// request contains, it is not executed.
const anyRequest = 0

// holdings indexes a session's grants by token and by owner, and its waiters by ID, by owner and by
// the sequence of the request.
type holdings struct {
	grants cow.Tree[Token, string]
	owned  cow.Tree[ownKey, Token]
	waits  cow.Tree[WaiterID, *waiter]
	asking cow.Tree[OwnerID, *waiter]
	asked  cow.Tree[uint64, *waiter]
	// revocations holds the tokens of the grants that are being revoked, by the number of the
	// revocation.
	revocations cow.Tree[uint64, Token]
}

func (p *holdings) add(generation uint64, l *lock, g *grant) {
	p.grants.Insert(generation, g.token, l.path)
	p.owned.Insert(generation, ownKey{g.owner, mode.Intent(g.mode), l.path}, g.token)
	if g.terms().revocation != 0 {
		p.revocations.Insert(generation, g.terms().revocation, g.token)
	}
}

func (p *holdings) remove(generation uint64, l *lock, g *grant) {
	p.grants.Delete(generation, g.token)
	p.owned.Delete(generation, ownKey{g.owner, mode.Intent(g.mode), l.path})
	if g.terms().revocation != 0 {
		p.revocations.Delete(generation, g.terms().revocation)
	}
}

// ownKey finds an owner's grant on a path, and counts the owner's grants below a path.
type ownKey struct {
	owner OwnerID
	// intent is the mode that announces the grant on the locks above.
	intent Mode
	path   string
}

func (k ownKey) compare(l ownKey) int {
	if c := cmp.Compare(k.owner, l.owner); c != 0 {
		return c
	}
	if c := cmp.Compare(k.intent, l.intent); c != 0 {
		return c
	}
	return strings.Compare(k.path, l.path)
}

// noHoldings is shared by all sessions that have never held or waited for a lock. It stays empty.
var noHoldings holdings

// growing returns the holdings of a touched session, to which the caller may add.
func (s *session) growing() *holdings {
	if s.own == &noHoldings {
		s.own = newHoldings()
	}
	return s.own
}

func newHoldings() *holdings {
	return &holdings{
		grants:      cow.New[Token, string](cmp.Compare[Token]),
		owned:       cow.New[ownKey, Token](ownKey.compare),
		waits:       cow.New[WaiterID, *waiter](cmp.Compare[WaiterID]),
		asking:      cow.New[OwnerID, *waiter](cmp.Compare[OwnerID]),
		asked:       cow.New[uint64, *waiter](cmp.Compare[uint64]),
		revocations: cow.New[uint64, Token](cmp.Compare[uint64]),
	}
}

// holds returns the token of an owner's grant on a lock.
func (s *session) holds(owner OwnerID, path string) (Token, bool) {
	if s.grants == 0 {
		return 0, false
	}
	if token, held := s.own.owned.Get(ownKey{owner, IntentExclusive, path}); held {
		return token, true
	}
	return s.own.owned.Get(ownKey{owner, IntentShared, path})
}

// asks reports whether an owner has a waiting request.
func (s *session) asks(owner OwnerID) bool {
	if s.waiters == 0 {
		return false
	}
	_, asks := s.own.asking.Get(owner)
	return asks
}

// holdsBehind reports whether an owner holds a lock of the same namespace whose path comes after
// path.
func (s *session) holdsBehind(owner OwnerID, path string) bool {
	for _, intent := range [...]Mode{IntentShared, IntentExclusive} {
		_, end := lockpath.DescendantRange(lockpath.Namespace(path))
		k, _, found := s.own.owned.Before(ownKey{owner, intent, end})
		if found && k.owner == owner && k.intent == intent && k.path > path && lockpath.Namespace(k.path) == lockpath.Namespace(path) {
			return true
		}
	}
	return false
}

// holdsAnything reports whether an owner holds any lock.
func (s *session) holdsAnything(owner OwnerID) bool {
	if s.grants == 0 {
		return false
	}
	for k := range s.own.owned.From(ownKey{owner: owner}) {
		return k.owner == owner
	}
	return false
}

// holdsAny reports whether an owner holds a lock.
func (s *session) holdsAny(owner OwnerID, path string) bool {
	_, held := s.holds(owner, path)
	return held
}

// below counts an owner's grants below a path that are announced above in mode intent.
func (s *session) below(owner OwnerID, intent Mode, path string) uint32 {
	start, end := lockpath.DescendantRange(path)
	from, to := ownKey{owner, intent, start}, ownKey{owner, intent, end}
	return uint32(s.own.owned.Rank(to) - s.own.owned.Rank(from))
}

func (s *session) clone(generation uint64) *session {
	c := *s
	c.generation = generation
	if s.own != &noHoldings {
		own := *s.own
		c.own = &own
	}
	if s.lease != nil {
		c.lease = new(*s.lease)
	}
	c.replies = slices.Clone(s.replies)
	c.endedWaits = slices.Clone(s.endedWaits)
	c.ages = slices.Clone(s.ages)
	return &c
}

// touchSession returns a record that may be changed until the next View. The record passed in must
// not be used any more.
func (e *Engine) touchSession(s *session) *session {
	if s.generation != e.generation {
		s = s.clone(e.generation)
		e.sessions.Replace(e.generation, s.id, s)
	}
	e.digest.session(s)
	return s
}

// becomeJeopardy is the transition to JEOPARDY. It is only possible from ALIVE.
func (s *session) becomeJeopardy() {
	if s.state != SessionAlive {
		bug("session %d: JEOPARDY from state %d", s.id, s.state)
	}
	s.state = SessionJeopardy
}

// becomeAlive is the transition from JEOPARDY back to ALIVE.
func (s *session) becomeAlive() {
	if s.state != SessionJeopardy {
		bug("session %d: ALIVE from state %d", s.id, s.state)
	}
	s.state, s.silence = SessionAlive, 0
}

// becomeExpired is the transition from ALIVE or JEOPARDY to EXPIRED, which is final.
func (s *session) becomeExpired(ended bool) {
	if s.state == SessionExpired {
		bug("session %d: EXPIRED twice", s.id)
	}
	s.state, s.ended = SessionExpired, ended
}

func (s *session) info() SessionInfo {
	return SessionInfo{
		ID:            s.id,
		State:         s.state,
		Ended:         s.ended,
		Lease:         s.lease != nil,
		Principal:     s.client.Principal,
		Label:         s.client.Label,
		Host:          s.client.Host,
		ClientKind:    s.client.Kind,
		SecretHash:    s.secretHash,
		TTL:           s.ttl,
		Grace:         s.grace,
		Unresponsive:  s.silence,
		Grants:        s.grants,
		Waiters:       s.waiters,
		Opened:        s.opened,
		OpenedTime:    s.openedTime,
		GrantsChanged: s.grantsChanged,
		LastSequence:  s.lastSequence,
	}
}

// findReply returns the index at which the response for a sequence is kept, or at which it would be
// inserted.
func (s *session) findReply(sequence uint64) (int, bool) {
	last := len(s.replies) - 1
	if last < 0 || s.replies[last].sequence < sequence {
		return last + 1, false // the usual case: requests arrive in order
	}
	return slices.BinarySearchFunc(s.replies, sequence, func(r reply, q uint64) int {
		return cmp.Compare(r.sequence, q)
	})
}

// keep keeps a response for retries.
func (e *Engine) keep(s *session, sequence, fingerprint uint64, result Result) {
	i, _ := s.findReply(sequence)
	s.replies = slices.Insert(s.replies, i, reply{sequence, fingerprint, result})
	s.lastSequence = max(s.lastSequence, sequence)
	e.keeps(s, memoryOf(result))
}

// conclude keeps the outcome of a wait until the client has seen it.
func (e *Engine) conclude(s *session, o WaitOutcome) {
	s.endedWaits = append(s.endedWaits, o)
	e.keeps(s, memoryOfOutcome)
}

// forgetReplies deletes the responses up to a sequence.
func (e *Engine) forgetReplies(s *session, through uint64) {
	i, memory := 0, 0
	for i < len(s.replies) && s.replies[i].sequence <= through {
		memory += memoryOf(s.replies[i].result)
		i++
	}
	s.replies = slices.Delete(s.replies, 0, i)
	e.keeps(s, -memory)
}

// acknowledge deletes the responses and outcomes that the client no longer needs.
func (e *Engine) acknowledge(s *session, r *Request) {
	if r.AckedThrough > s.ackedThrough {
		s.ackedThrough = r.AckedThrough
		e.forgetReplies(s, s.ackedThrough)
	}
	i := 0
	for i < len(s.endedWaits) && s.endedWaits[i].Position.Compare(r.SeenThrough) <= 0 {
		i++
	}
	s.endedWaits = slices.Delete(s.endedWaits, 0, i)
	e.keeps(s, -i*memoryOfOutcome)
}
