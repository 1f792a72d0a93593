package model

import (
	"fmt"
	"time"

	"lockstep/linearizability/history"
)

// Service models the lock state machine. It is not safe for concurrent use.
type Service struct {
	limits history.Limits
	// restored is set once the cluster has been restored from a backup.
	restored bool

	// index, term and now are the latest entry's index, term and log time.
	index uint64
	term  uint64
	now   time.Duration
	// told counts changes emitted by this entry. freed counts its session cleanup steps.
	told  uint32
	freed uint32
	// moves is the current log entry's remaining budget for queue processing.
	moves int
	// requeueing is the scan that reorders waiters after a rule change, and reviewing is the scan that
	// rechecks their permissions after an ACL change. reordered is set if the new queue order has not
	// been checked for deadlocks yet.
	requeueing, reviewing pass
	// revokedNames lists the revocations by name. isRevoking is set from such a revocation until reviewing completes.
	revokedNames []history.RevokedCertificate
	isRevoking   bool
	reordered    bool

	lastSession    uint64
	lastWaiter     uint64
	lastToken      uint64
	lastRevocation uint64
	sessions       map[uint64]*session
	lastAge        uint64
	// nested is set once any nested session has been opened.
	nested        bool
	locks         map[string]*lock
	rules         map[string]rules
	acl           ACL
	deadlocks     []history.Deadlock
	pendingChecks map[history.EnclosingOwner]*pendingCheck
	// touched lists the locks whose queues need to be reevaluated.
	touched []*lock
	// ownerless holds persistent grants that have outlived their sessions.
	ownerless *session
	// leases holds the sessions that represent leases, sorted by ID. receipts is sorted by time and hash.
	leases   []*session
	receipts []*receipt
	// ending lists closed or expired sessions awaiting cleanup, sorted by ID.
	ending []*session
	// soonest is a lower bound on the earliest deadline, or 0 if there are no deadlines.
	soonest time.Duration

	// records is sorted by kind, path and ID, and charges by time.
	records     []*record
	charges     []*charge
	lastArrival uint64

	changes []history.Change

	// table is the routing table, or nil for a standalone cluster. copies maps each incoming range to
	// the ID of the latest drain that copied data into it.
	table  *table
	drain  drain
	copies map[history.Range]uint64
}

// New returns an empty Service. Zero limits select the defaults.
func New(limits history.Limits) *Service {
	return &Service{
		limits: withDefaults(limits), sessions: make(map[uint64]*session), locks: make(map[string]*lock),
		rules: make(map[string]rules), pendingChecks: make(map[history.EnclosingOwner]*pendingCheck),
		ownerless: &session{state: history.SessionExpired}, copies: make(map[history.Range]uint64),
	}
}

// Apply executes an entry and returns one result per command, along with the state changes. It uses
// only Index, Term, Time and Commands, and panics if Index does not increase.
func (s *Service) Apply(e history.Entry) ([]history.Result, []history.Change) {
	if e.Index <= s.index {
		panic(fmt.Sprintf("model: entry %d after %d", e.Index, s.index))
	}
	before := s.now
	s.index = e.Index
	s.term = e.Term
	s.now = max(s.now, e.Time)
	s.told = 0
	s.freed = 0
	s.changes = nil
	s.moves = int(s.limits.WorkPerEntry)
	s.lapseDrain()
	s.step(s.settle)
	s.step(s.fireDue)
	s.step(s.freeEnded)
	s.step(func() {
		if before/requeueInterval < s.now/requeueInterval {
			s.requeue(s.limits.RequeuedLater)
		}
	})
	s.step(s.review)
	if before/searchInterval < s.now/searchInterval {
		s.runPendingChecks()
		s.searchReordered()
	}
	s.endEmptyLeases()
	s.forgetReceipts()
	s.interruptRuns()
	s.expireRecords()
	results := make([]history.Result, len(e.Commands))
	s.step(func() {
		for i := range e.Commands {
			results[i] = s.execute(&e.Commands[i])
			s.endEmptyLeases()
			s.interruptRuns()
		}
	})
	return results, s.changes
}

// Now returns the log time.
func (s *Service) Now() time.Duration { return s.now }

// position returns the position of the last change.
func (s *Service) position() history.Position {
	return history.Position{Index: s.index, Ordinal: s.told}
}

// change records a change and returns its position.
func (s *Service) change(c history.Change) history.Position {
	s.told++
	c.Position, c.Time = s.position(), s.now
	s.changes = append(s.changes, c)
	return c.Position
}

func (s *Service) execute(c *history.Command) history.Result {
	if invalid(c) {
		return s.reject(history.ReasonInvalid)
	}
	switch c.Kind { //nolint:exhaustive // the other kinds are session commands
	case history.CommandBecomeLeader, history.CommandTick, history.CommandUnresponsive, history.CommandAlive,
		history.CommandExpireSession, history.CommandRaiseClusterVersion:
		if c.Term != s.term {
			return s.reject(history.ReasonStaleTerm)
		}
		return s.decision(c)
	case history.CommandRequireRoutes:
		return s.putTable(s.ownerless, everything, s.tableFor(c), 0 /* counter */)
	case history.CommandOpenSession:
		return s.open(c)
	case history.CommandAcquireLease:
		return s.acquireLease(c)
	case history.CommandExtendLease:
		return s.extendLease(c)
	case history.CommandReleaseLease:
		return s.releaseLease(c)
	case history.CommandChangeKeys:
		return s.changeKeys(c)
	case history.CommandTakePermits:
		return s.takePermits(c)
	case history.CommandResetLimiter:
		return s.resetLimiter(c)
	case history.CommandStartRun:
		return s.startRun(c)
	case history.CommandFinishRun:
		return s.finishRun(c)
	case history.CommandDeleteRun:
		return s.deleteRun(c)
	default:
		return s.request(c)
	}
}

// decision executes a command generated by the leader rather than by a client.
func (s *Service) decision(c *history.Command) history.Result {
	switch c.Kind { //nolint:exhaustive // only leader commands reach this point
	case history.CommandBecomeLeader:
		if s.lastToken == 0 { // a new cluster
			s.lastToken = c.Token
		}
		s.change(history.Change{Kind: history.ChangeLeadershipBegan, Term: c.Term, Name: c.Node})
		return history.Result{Kind: history.ResultBecameLeader, Time: s.now}
	case history.CommandTick, history.CommandRaiseClusterVersion: // no rule depends on the cluster version yet
		return s.done()
	}
	x, rejection := s.living(c.Session)
	if x == nil {
		return rejection
	}
	switch c.Kind { //nolint:exhaustive // commands without a session are handled above
	case history.CommandUnresponsive:
		x.silence = min(x.silence+c.HeartbeatAge, x.ttl)
		if x.state == history.SessionAlive {
			x.state = history.SessionJeopardy
			s.change(history.Change{Kind: history.ChangeSessionJeopardy, Session: x.id})
		}
	case history.CommandAlive:
		x.silence = 0
		if x.state == history.SessionJeopardy {
			x.state = history.SessionAlive
			s.change(history.Change{Kind: history.ChangeSessionAlive, Session: x.id})
		}
	default: // CommandExpireSession
		s.end(x, history.EndSessionExpired)
	}
	return s.done()
}

func (s *Service) done() history.Result {
	return history.Result{Kind: history.ResultDone, Position: s.position()}
}

func (s *Service) reject(reason history.Reason) history.Result {
	return history.Result{Kind: history.ResultRejected, Reason: reason, Position: s.position()}
}

func (s *Service) exhausted(limit string) history.Result {
	r := s.reject(history.ReasonResourceExhausted)
	r.Limit, r.RetryAfter = limit, retryHint
	return r
}

// living returns the session with the given ID, or a rejection if it is unknown, expired or closed.
func (s *Service) living(id uint64) (*session, history.Result) {
	x := s.sessions[id]
	switch {
	case x == nil || x.lease != nil:
		return nil, s.reject(history.ReasonSessionUnknown)
	case x.over():
		return nil, s.reject(history.ReasonSessionExpired)
	}
	return x, history.Result{}
}
