package oracle

import (
	"slices"
	"strings"

	"lockstep/linearizability/history"
	"lockstep/linearizability/model"
)

// ReferenceModel checks linearizability by replaying the committed log on the reference model and comparing
// every client response with the result. It runs in a single pass and requires a history with log
// entries and client requests.
var ReferenceModel = Oracle{
	history.OracleReferenceModel, "Every response is consistent with the committed log. " +
		"Each request takes effect once, between being sent and receiving its response. " +
		"Reads return the state at their log position and include all earlier commits. " +
		"Requests that definitely failed are not in the log, and a session cannot be used without its secret.", checkReferenceModel,
}

// IsBlackBoxHistory reports whether a history is a black-box recording, with no log entries or requests.
// Linearizability can check these histories, but ReferenceModel cannot.
func IsBlackBoxHistory(log *history.Log) bool {
	return !slices.ContainsFunc(log.Lines, func(l history.Line) bool {
		return l.Kind() == history.KindEntry || l.Kind() == history.KindRequest
	})
}

func checkReferenceModel(log *history.Log) Assessment {
	if IsBlackBoxHistory(log) {
		return Assessment{}
	}
	w := newRefModelChecker(log)
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Request:
			w.recordRequest(l, e)
		case history.Response:
			w.checkResponse(l, e)
		case history.Entry:
			w.replayEntry(l, e)
		case history.Epoch:
			w.applyRestore(l, e)
		case history.Fault:
			w.mayHitConnLimit = w.mayHitConnLimit || strings.HasSuffix(e.Name, "full-shares")
		case history.Call:
			w.recordCall(l, e)
		case history.Return:
			w.checkReturn(l, e)
		}
	}
	w.checkReadsBefore(^uint64(0))
	w.checkReadFreshness()
	w.checkFailedRequestsNotLogged()
	w.checkProgramsSerializable()
	checkRecipes(log, &w.Assessment)
	if w.checkedResponseCount == 0 && w.Violations == 0 {
		return Assessment{} // there were no responses to check
	}
	return w.Assessment
}

type refModelChecker struct {
	Assessment
	model *model.Service
	// hasDiverged is set once the model's response differs from the logged one. The model's state cannot be
	// trusted after that.
	hasDiverged bool
	acls        *aclHistory
	// checkedResponseCount counts the responses that could be compared with the log.
	checkedResponseCount int
	// lastListPageSeqs maps each worker to the event at which it last requested a page of a
	// linearizable ListLocks result.
	lastListPageSeqs map[string]uint64

	// requestsByClientID indexes the sent requests by the ID that their client gave them, and
	// requestsByLogKey indexes them by their identity in the log.
	requestsByClientID  map[clientRequestID]*sentRequest
	requestsByLogKey    map[requestLogKey][]*sentRequest
	hasRecordedRequests bool
	// executionsByLogKey lists each request's occurrences in the log.
	executionsByLogKey map[requestLogKey][]loggedExecution
	replayedEntries    []replayedEntry
	sessionsByID       map[uint64]*sessionLifetime
	// lastRestoreSeq is the event number of the latest restore, which invalidated all client sessions.
	lastRestoreSeq        uint64
	restoreCount          int
	grantsByToken         map[uint64]*grantHistory
	grantsByQueuedRequest map[requestLogKey][]*grantHistory
	// dequeuedByACL contains requests that were dequeued by an ACL change.
	dequeuedByACL map[requestLogKey]bool
	// movedWaiters contains waiters that were removed because their lock moved to another cluster.
	movedWaiters map[uint64]bool

	// sortedReads is ordered by log position, and nextReadIndex is the first unchecked read.
	// readsAwaitingFreshnessCheck contains reads that still need a freshness check.
	sortedReads                 []recordedRead
	nextReadIndex               int
	readsAwaitingFreshnessCheck []*recordedRead

	operationsByID           map[uint64]*clientOperation
	pendingAcquires          map[ownerLockKey][]*clientOperation
	pendingConvertAndRuleOps map[ownerLockKey][]*clientOperation
	keyOps                   keyOpTracker
	redisPrograms            redisProgramTracker
	gatewaySecrets           gatewaySecretTracker
	// mayHitConnLimit is set once a connection exhaustion fault has started.
	mayHitConnLimit   bool
	allowedClockDrift float64
	minClockRate      float64
}

type clientRequestID struct {
	client string
	number uint64
}

// requestLogKey identifies a request in the log by session and sequence number. Open-session requests
// have neither, and lease, rate limit and run requests are identified by a hash.
type requestLogKey struct {
	session, sequence uint64
	hash              string
}

func logKeyOf(c *history.Command) requestLogKey {
	if isLeaseCommand(c) {
		return requestLogKey{hash: c.SecretHash}
	}
	if isRateOrRunCommand(c) {
		return requestLogKey{hash: c.RequestHash + c.NonceHash + c.ID}
	}
	return requestLogKey{session: c.Session, sequence: c.Sequence}
}

type sentRequest struct {
	command      history.Command
	firstSentSeq uint64
	attempts     []requestAttempt
	// principal is the client's principal, or empty if unknown.
	principal string
	// notExecutedCount counts attempts that were reported as definitely not executed.
	notExecutedCount int
	// hasFinalResponse is set once the client has received a logged result or an ACL rejection.
	hasFinalResponse bool
	// clientOp is the operation that sent the request, if known.
	clientOp *clientOperation
}

type requestAttempt struct {
	line                history.Line
	reportedNotExecuted bool
}

type loggedExecution struct {
	seq, index uint64
	command    history.Command
	result     history.Result
}

type replayedEntry struct {
	line  history.Line
	index uint64
}

type sessionLifetime struct {
	openedSeq, endedSeq uint64
	principal           string
	// client is the client that was last given one of the session's grants. isClosing is set once the application
	// has started to end the session or close that client.
	client    string
	isClosing bool
}

func newRefModelChecker(log *history.Log) *refModelChecker {
	w := &refModelChecker{
		model: model.New(log.Header().Limits), acls: newACLHistory(log), minClockRate: 1 - maxClockDrift(log.Header()),
		requestsByClientID: map[clientRequestID]*sentRequest{}, grantsByQueuedRequest: map[requestLogKey][]*grantHistory{},
		dequeuedByACL:    map[requestLogKey]bool{},
		movedWaiters:     map[uint64]bool{},
		requestsByLogKey: map[requestLogKey][]*sentRequest{}, executionsByLogKey: map[requestLogKey][]loggedExecution{},
		sessionsByID: map[uint64]*sessionLifetime{}, operationsByID: map[uint64]*clientOperation{},
		pendingAcquires:          map[ownerLockKey][]*clientOperation{},
		pendingConvertAndRuleOps: map[ownerLockKey][]*clientOperation{}, grantsByToken: map[uint64]*grantHistory{},
		lastListPageSeqs:  map[string]uint64{},
		keyOps:            keyOpTracker{byID: map[uint64]*keyOperation{}, valuesByToken: map[uint64]string{}},
		redisPrograms:     redisProgramTracker{byID: map[uint64]*redisProgram{}, pendingByWorker: map[string]*redisProgram{}},
		gatewaySecrets:    gatewaySecretTracker{unloggedByLabel: map[string]*sentRequest{}, releaseOnlySecrets: map[string]bool{}},
		allowedClockDrift: log.Header().MaxDriftPercent / 100,
	}
	w.collectReads(log)
	return w
}

func (mc *refModelChecker) replayEntry(l history.Line, e history.Entry) {
	mc.countCheck()
	if n := len(mc.replayedEntries); n > 0 && mc.replayedEntries[n-1].index >= e.Index {
		mc.reportViolation([]uint64{mc.replayedEntries[n-1].line.Seq, l.Seq},
			"the log has entry %d after entry %d", e.Index, mc.replayedEntries[n-1].index)
		return
	}
	mc.checkReadsBefore(e.Index)
	mc.replayedEntries = append(mc.replayedEntries, replayedEntry{l, e.Index})
	results, changes := mc.applyToModel(l, e)
	results = append(results, make([]history.Result, max(0, len(e.Commands)-len(results)))...) // pad a malformed entry
	for i := range e.Commands {
		mc.recordExecution(l, e.Index, &e.Commands[i], results[i])
	}
	mc.recordChanges(l, changes)
	mc.recordKeyStates()
}

// applyRestore starts a new epoch and checks that the restored state includes every committed entry.
func (mc *refModelChecker) applyRestore(l history.Line, e history.Epoch) {
	mc.countCheck()
	if n := len(mc.replayedEntries); n > 0 && mc.replayedEntries[n-1].index > e.Index {
		mc.reportViolation([]uint64{mc.replayedEntries[n-1].line.Seq, l.Seq},
			"epoch %d begins with the state at index %d, although entry %d had been committed",
			e.Number, e.Index, mc.replayedEntries[n-1].index)
	}
	mc.checkReadsBefore(e.Index) // these reads were served before the restore, even if they arrive after it
	mc.checkDueReads(func(r *recordedRead) bool {
		return r.view.Position.Index <= e.Index && r.restoreCount <= mc.restoreCount
	})
	mc.markPreRestoreSnapshots(e.Index)
	mc.lastRestoreSeq = l.Seq
	mc.restoreCount++
	mc.model.StartEpoch(e)
	mc.recordKeyStates()
}

// markPreRestoreSnapshots flags watch snapshots that were sent before a restore but arrived after it. The states
// before and after a restore have the same log index, so they can only be distinguished by their contents.
func (mc *refModelChecker) markPreRestoreSnapshots(index uint64) {
	for i := mc.nextReadIndex; i < len(mc.sortedReads) && mc.sortedReads[i].view.Position.Index == index; i++ {
		r := &mc.sortedReads[i]
		if rows, _ := mc.expectedLocks(r); r.isWatchSnapshot && slices.EqualFunc(r.view.Locks, rows, equalLocks) {
			r.predatesRestore = true
		}
	}
}

// applyToModel applies an entry to the model and compares the results. It returns the server's results if
// they were recorded.
func (mc *refModelChecker) applyToModel(l history.Line, e history.Entry) ([]history.Result, []history.Change) {
	if mc.hasDiverged {
		return e.Results, e.Changes
	}
	results, changes := mc.model.Apply(e)
	if e.NotApplied {
		return results, changes
	}
	if len(e.Results) != len(e.Commands) {
		mc.reportDivergence(l, "entry %d has %d commands and %d results", e.Index, len(e.Commands), len(e.Results))
		return e.Results, e.Changes
	}
	for i, got := range e.Results {
		mc.countCheck()
		if !equalResults(got, results[i]) {
			mc.reportDivergence(l, "entry %d: %s returned %s; the model expects: %s", e.Index,
				e.Commands[i], got, results[i])
			return e.Results, e.Changes
		}
	}
	for i := range max(len(changes), len(e.Changes)) {
		mc.countCheck()
		if i >= len(changes) || i >= len(e.Changes) || changes[i] != e.Changes[i] {
			mc.reportDivergence(l, "entry %d: change %d is %s; the model expects: %s",
				e.Index, i+1, formatChangeAt(e.Changes, i), formatChangeAt(changes, i))
			return e.Results, e.Changes
		}
	}
	return e.Results, e.Changes
}

func (mc *refModelChecker) recordGrant(l history.Line, c history.Change, counts *acquireReleaseCounts) {
	g := &grantHistory{grantChange: c, grantedSeq: l.Seq, acquireReleaseCounts: counts}
	mc.grantsByToken[c.Token] = g
	if c.Sequence != 0 {
		key := requestLogKey{session: c.Session, sequence: c.Sequence}
		mc.grantsByQueuedRequest[key] = append(mc.grantsByQueuedRequest[key], g)
	}
	mc.checkNoGrantAfterFailure(l, c)
}

func (mc *refModelChecker) reportDivergence(l history.Line, format string, args ...any) {
	mc.hasDiverged = true
	mc.reportViolation([]uint64{l.Seq}, format, args...)
}

func (mc *refModelChecker) recordChanges(l history.Line, changes []history.Change) {
	for _, c := range changes {
		session := getOrCreate(mc.sessionsByID, c.Session)
		switch c.Kind { //nolint:exhaustive // waits and lock delays do not belong to a grant
		case history.ChangeSessionOpened:
			session.openedSeq, session.principal = l.Seq, c.Name
		case history.ChangeWaitEnded:
			if c.Reason == history.EndForbidden {
				mc.dequeuedByACL[requestLogKey{session: c.Session, sequence: c.Sequence}] = true
			}
			if c.Reason == history.EndMoved {
				mc.movedWaiters[c.Waiter] = true
			}
		case history.ChangeSessionExpired, history.ChangeSessionEnded:
			session.endedSeq = l.Seq
		case history.ChangeGranted:
			mc.recordGrant(l, c, &acquireReleaseCounts{loggedAcquires: 1})
		case history.ChangeConverted:
			counts := new(acquireReleaseCounts)
			if previous := mc.grantsByToken[c.PreviousToken]; previous != nil {
				previous.tokenEndedSeq, counts = l.Seq, previous.acquireReleaseCounts
			}
			mc.recordGrant(l, c, counts)
		case history.ChangeReentered, history.ChangeReentryReleased, history.ChangeGrantEnded:
			if g := mc.grantsByToken[c.Token]; g != nil {
				g.applyChange(l, c)
				mc.checkNoEarlyRelease(l, g)
			}
		case history.ChangeRevoking:
			if g := mc.grantsByToken[c.Token]; g != nil {
				g.isRevoked = true
			}
		}
	}
}

func formatChangeAt(changes []history.Change, i int) string {
	if i >= len(changes) {
		return "none"
	}
	return changes[i].String()
}
