package model

import (
	"fmt"
	"time"

	"lockstep/linearizability/history"
)

// Service models the lock state machine. It is not safe for concurrent use.
type Service struct {
	limits history.Limits
	// wasRestored is set once the cluster has been restored from a backup.
	wasRestored bool
	// restoredAtMs is the wall time, in Unix milliseconds, until which run records may have been lost, or 0.
	restoredAtMs   uint64
	clusterVersion uint64

	// logIndex, term and now are the latest entry's index, term and log time.
	logIndex uint64
	term     uint64
	now      time.Duration
	// entryChangeCount and cleanupStepCount count this entry's changes and session cleanup steps.
	entryChangeCount uint32
	cleanupStepCount uint32
	// workBudget is the current log entry's remaining budget for queue processing.
	workBudget int
	// requeueScan reorders waiters after a rule change, and permissionScan rechecks their permissions
	// after an ACL change.
	requeueScan, permissionScan waiterScan
	// revokedPrincipals lists the revocations by name. isRevokingPrincipal is set from such a
	// revocation until permissionScan completes.
	revokedPrincipals         []history.RevokedCertificate
	isRevokingPrincipal       bool
	requeueNeedsDeadlockCheck bool

	lastSessionID    uint64
	lastWaiterID     uint64
	lastToken        uint64
	lastRevocationID uint64
	sessions         map[uint64]*session
	lastOwnerAge     uint64
	// hasNestedSessions is set once any nested session has been opened.
	hasNestedSessions     bool
	locks                 map[string]*lock
	lockRulesByPath       map[string]lockRules
	acl                   ACL
	deadlockHistory       []history.Deadlock
	deadlockChecksByOwner map[history.EnclosingOwner]*deferredDeadlockCheck
	dirtyLocks            []*lock
	// orphanSession holds persistent grants that have outlived their sessions.
	orphanSession *session
	// leases holds the sessions that represent leases, sorted by ID. secretReceipts is sorted by time and hash.
	leases         []*session
	secretReceipts []*usedSecretReceipt
	// endedSessions lists closed or expired sessions awaiting cleanup, sorted by ID.
	endedSessions []*session
	// earliestDeadline is a lower bound on the earliest deadline, or 0 if there are no deadlines.
	earliestDeadline time.Duration

	// limiterAndRunRecords is sorted by kind, path and ID, and rateReceipts by time.
	limiterAndRunRecords []*limiterOrRunRecord
	rateReceipts         []*rateReceipt
	lastRateArrivalOrder uint64

	entryChanges []history.Change

	// routingTable is nil for a standalone cluster. lastCopyDrainIDs maps each incoming range to the ID of
	// the latest drain that copied data into it.
	routingTable     *routingTable
	activeDrain      rangeDrain
	lastCopyDrainIDs map[history.Range]uint64
}

// New returns an empty Service. Zero limits select the defaults.
func New(limits history.Limits) *Service {
	return &Service{
		limits: withDefaultLimits(limits), sessions: make(map[uint64]*session), locks: make(map[string]*lock),
		lockRulesByPath: make(map[string]lockRules), deadlockChecksByOwner: make(map[history.EnclosingOwner]*deferredDeadlockCheck),
		orphanSession: &session{state: history.SessionExpired}, lastCopyDrainIDs: make(map[history.Range]uint64),
	}
}

// Apply executes an entry and returns one result per command, along with the state changes. It uses
// only Index, Term, Time and Commands, and panics if Index does not increase.
func (s *Service) Apply(e history.Entry) ([]history.Result, []history.Change) {
	if e.Index <= s.logIndex {
		panic(fmt.Sprintf("model: entry %d after %d", e.Index, s.logIndex))
	}
	prevTime := s.now
	s.logIndex = e.Index
	s.term = e.Term
	s.now = max(s.now, e.Time)
	s.entryChangeCount = 0
	s.cleanupStepCount = 0
	s.entryChanges = nil
	s.workBudget = int(s.limits.WorkPerEntry)
	s.expireDrainIfDue()
	s.runApplyPhase(s.grantUnblockedWaiters)
	s.runApplyPhase(s.fireDueDeadlines)
	s.runApplyPhase(s.cleanUpEndedSessions)
	s.runApplyPhase(func() {
		if prevTime/requeueInterval < s.now/requeueInterval {
			s.continueRequeue(s.limits.RequeuedLater)
		}
	})
	s.runApplyPhase(s.continuePermissionScan)
	if prevTime/deadlockCheckInterval < s.now/deadlockCheckInterval {
		s.runDeadlockChecks()
		s.breakDeadlocksAfterRequeue()
	}
	s.removeEmptyLeases()
	s.expireSecretReceipts()
	s.markUnfinishedJobRuns()
	s.expireLimitersAndRuns()
	results := make([]history.Result, len(e.Commands))
	s.runApplyPhase(func() {
		for i := range e.Commands {
			results[i] = s.executeCommand(&e.Commands[i])
			s.removeEmptyLeases()
			s.markUnfinishedJobRuns()
		}
	})
	return results, s.entryChanges
}

// Now returns the log time.
func (s *Service) Now() time.Duration { return s.now }

func (s *Service) currentPosition() history.Position {
	return history.Position{Index: s.logIndex, Ordinal: s.entryChangeCount}
}

// emitChange records a change and returns its position.
func (s *Service) emitChange(c history.Change) history.Position {
	s.entryChangeCount++
	c.Position, c.Time = s.currentPosition(), s.now
	s.entryChanges = append(s.entryChanges, c)
	return c.Position
}

func (s *Service) executeCommand(c *history.Command) history.Result {
	if isInvalidCommand(c) {
		return s.reject(history.ReasonInvalid)
	}
	switch c.Kind { //nolint:exhaustive // the other kinds are session commands
	case history.CommandBecomeLeader, history.CommandTick, history.CommandUnresponsive, history.CommandAlive,
		history.CommandExpireSession, history.CommandRaiseClusterVersion:
		if c.Term != s.term {
			return s.reject(history.ReasonStaleTerm)
		}
		return s.executeLeaderCommand(c)
	case history.CommandRequireRoutes:
		return s.installRoutingTable(s.orphanSession, rootPath, s.cloneOrInitRoutingTable(c), 0 /* counter */)
	case history.CommandOpenSession:
		return s.openSession(c)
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
		return s.startJobRun(c)
	case history.CommandFinishRun:
		return s.finishJobRun(c)
	case history.CommandDeleteRun:
		return s.deleteJobRun(c)
	default:
		return s.executeSessionCommand(c)
	}
}

// executeLeaderCommand executes a command generated by the leader rather than by a client.
func (s *Service) executeLeaderCommand(c *history.Command) history.Result {
	switch c.Kind { //nolint:exhaustive // only leader commands reach this point
	case history.CommandBecomeLeader:
		if s.lastToken == 0 { // a new cluster
			s.lastToken = c.Token
		}
		s.emitChange(history.Change{Kind: history.ChangeLeadershipBegan, Term: c.Term, Name: c.Node})
		return history.Result{Kind: history.ResultBecameLeader, Time: s.now}
	case history.CommandTick:
		return s.doneResult()
	case history.CommandRaiseClusterVersion:
		s.clusterVersion = max(s.clusterVersion, c.Version)
		return s.doneResult()
	}
	sess, rejection := s.findLiveSession(c.Session)
	if sess == nil {
		return rejection
	}
	switch c.Kind { //nolint:exhaustive // commands without a session are handled above
	case history.CommandUnresponsive:
		sess.unresponsiveTime = min(sess.unresponsiveTime+c.HeartbeatAge, sess.ttl)
		if sess.state == history.SessionAlive {
			sess.state = history.SessionJeopardy
			s.emitChange(history.Change{Kind: history.ChangeSessionJeopardy, Session: sess.id})
		}
	case history.CommandAlive:
		sess.unresponsiveTime = 0
		if sess.state == history.SessionJeopardy {
			sess.state = history.SessionAlive
			s.emitChange(history.Change{Kind: history.ChangeSessionAlive, Session: sess.id})
		}
	default: // CommandExpireSession
		s.terminateSession(sess, history.EndSessionExpired)
	}
	return s.doneResult()
}

func (s *Service) doneResult() history.Result {
	return history.Result{Kind: history.ResultDone, Position: s.currentPosition()}
}

func (s *Service) reject(reason history.Reason) history.Result {
	return history.Result{Kind: history.ResultRejected, Reason: reason, Position: s.currentPosition()}
}

func (s *Service) rejectExhausted(limit string) history.Result {
	r := s.reject(history.ReasonResourceExhausted)
	r.Limit, r.RetryAfter = limit, defaultRetryAfter
	return r
}

// findLiveSession returns the session with the given ID, or a rejection if it is unknown, expired or closed.
func (s *Service) findLiveSession(id uint64) (*session, history.Result) {
	sess := s.sessions[id]
	switch {
	case sess == nil || sess.lease != nil:
		return nil, s.reject(history.ReasonSessionUnknown)
	case sess.hasEnded():
		return nil, s.reject(history.ReasonSessionExpired)
	}
	return sess, history.Result{}
}
