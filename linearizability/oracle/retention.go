package oracle

import (
	"cmp"
	"maps"
	"time"

	"lockstep/linearizability/history"
)

// Retention checks that clients do not abandon sessions or grants early. On the client's clock, a session and its
// grants are valid for TTL - grace after the last acknowledged heartbeat was sent. A grant with a hold limit is
// valid for (1-2r) times its remaining time, measured from when the request was sent, where r is the clock drift
// bound. Only a log entry, the application or a forward clock jump can shorten these periods. A client also keeps
// a grant and its session until the application releases the grant, even after a loss or a revocation.
var Retention = Oracle{history.OracleRetention, "Clients never abandon a session, grant or wait prematurely.", checkRetention}

func checkRetention(log *history.Log) Assessment {
	h := log.Header()
	k := retentionChecker{
		maxRecordingLag: maxRecordingLag(h), maxClockRate: 1 + maxClockDrift(h),
		validHoldFraction: 1 - 2*h.MaxDriftPercent/100, requestTimeout: h.RequestTimeout,
		wallClocks: map[string]*wallClock{}, serverSessions: map[uint64]*serverSession{}, clientSessions: map[clientSessionKey]*retainedSession{},
		grants: map[uint64]*retainedGrant{}, originalTokens: map[uint64]uint64{}, leasesByWorker: map[string]*retainedLease{},
		callsByOp: map[uint64]history.Line{}, firstAttempts: map[clientRequestID]firstRequestAttempt{},
		clientCloseTimes: map[string][]time.Duration{},
	}
	for _, l := range log.Lines {
		k.handleEvent(l)
	}
	k.reportEarlyTimeouts()
	return k.Assessment
}

// maxRecordingLag returns the maximum delay before a client response is recorded.
func maxRecordingLag(h history.Header) time.Duration {
	if h.Target == history.TargetProcess {
		return 250 * time.Millisecond
	}
	const delayPoints = 4 // places where a delay can be injected before a response is recorded
	return 2*time.Millisecond + delayPoints*h.MutexDelay
}

// retentionChecker tracks the sessions and grants that each client is required to treat as valid.
type retentionChecker struct {
	Assessment
	// maxRecordingLag is the maximum delay before a client response is recorded.
	maxRecordingLag time.Duration
	// maxClockRate is the rate of the fastest clock. validHoldFraction is the fraction of a hold limit
	// during which clients consider the grant valid.
	maxClockRate, validHoldFraction float64
	// requestTimeout is how long clients wait for a response; 0 means forever.
	requestTimeout time.Duration
	wallClocks     map[string]*wallClock
	// serverSessions tracks sessions as seen by the log, and clientSessions tracks them as seen by
	// clients.
	serverSessions map[uint64]*serverSession
	clientSessions map[clientSessionKey]*retainedSession
	// grants is keyed by each grant's original token. originalTokens maps the tokens issued by
	// conversions to the original token.
	grants         map[uint64]*retainedGrant
	originalTokens map[uint64]uint64
	callsByOp      map[uint64]history.Line
	firstAttempts  map[clientRequestID]firstRequestAttempt
	stability      stabilityTracker
	leasesByWorker map[string]*retainedLease
	openBlocks     []openBlock
	// earlyTimeouts lists calls that returned early. clientCloseTimes records client shutdown times, which
	// can explain such calls.
	earlyTimeouts    []earlyCallTimeout
	clientCloseTimes map[string][]time.Duration
}

type serverSession struct {
	ended bool
	// isAbandoned is set if the workload has stopped the session's heartbeats.
	isAbandoned bool
	// isClosing is set once the application has ended the session or closed its client.
	isClosing bool
	// minValidity is how long a heartbeat keeps the session valid, according to the service.
	minValidity time.Duration
	// workStopMargin is how long work may continue after a grant becomes invalid. It equals the grace period.
	workStopMargin  time.Duration
	grantsChangedAt time.Duration
	// bindRequestedAt is when a client last asked to bind the session to another connection; 0 means never.
	bindRequestedAt time.Duration
}

type clientSessionKey struct {
	client  string
	session uint64
}

// firstRequestAttempt records a request's first attempt. isHoldTimeQuery is set if the request queries the
// time left until a hold limit expires.
type firstRequestAttempt struct {
	seq             uint64
	sentAt          time.Duration
	kind            history.CommandKind
	isHoldTimeQuery bool
}

func (rc *retentionChecker) handleEvent(l history.Line) {
	rc.stability.handleEvent(l)
	rc.checkLeaseEvent(l)
	switch e := l.Event.(type) {
	case history.ClockJump:
		getOrCreate(rc.wallClocks, e.Name).recordJump(l.At, e.Offset)
	case history.Process:
		if e.Transition != history.ProcessPaused && e.Transition != history.ProcessResumed {
			rc.dropBlocks(func(b openBlock) bool { return b.client == e.Name })
		}
		if e.Transition == history.ProcessStarted {
			rc.dropClientSessions(e.Name)
		}
	case history.Call:
		rc.recordCall(l, e)
	case history.Return:
		rc.checkReturn(l, e)
	case history.Request:
		id := clientRequestID{e.Client, e.Call}
		if _, isRetry := rc.firstAttempts[id]; !isRetry {
			rc.firstAttempts[id] = firstRequestAttempt{l.Seq, l.At, e.Command.Kind, e.Command.ForHoldTime}
		}
		switch e.Command.Kind { //nolint:exhaustive // other commands do not affect retention
		case history.CommandBindSession:
			rc.ensureServerSession(e.Command.Session).bindRequestedAt = l.At
		case history.CommandAckRevocation:
			rc.recordRevocationAck(l, e)
		}
	case history.Response:
		rc.recordHoldLimits(l, e)
	case history.HeartbeatAck:
		rc.recordHeartbeatAck(l, e)
	case history.Entry:
		rc.applyEntry(l, e)
	case history.Epoch:
		rc.endAllSessions()
	case history.Session:
		rc.checkReportedSession(l, e)
	case history.ValidityCheck:
		rc.checkReportedValidity(l, e)
	}
}

// dropClientSessions discards the state left by a previous process with the same name.
func (rc *retentionChecker) dropClientSessions(client string) {
	maps.DeleteFunc(rc.clientSessions, func(key clientSessionKey, _ *retainedSession) bool { return key.client == client })
}

// closeClientSession records that the application has closed a session. Its grants are no longer valid, but
// the client must keep it alive for any running Do functions.
func (rc *retentionChecker) closeClientSession(key clientSessionKey) {
	rc.ensureServerSession(key.session).isClosing = true
	rc.dropBlocks(func(b openBlock) bool { return b.isBare && b.clientSessionKey == key })
	if s := rc.clientSessions[key]; s != nil && rc.hasOpenBlock(key) {
		s.isReturnedToApp = false
		return
	}
	delete(rc.clientSessions, key)
}

// recordCall records voluntary releases and session closes.
func (rc *retentionChecker) recordCall(l history.Line, c history.Call) {
	rc.callsByOp[c.Op] = l
	switch c.Operation { //nolint:exhaustive // other operations release nothing
	case history.OpEndSession:
		rc.closeClientSession(clientSessionKey{c.Client, c.Session})
	case history.OpAbandonSession:
		rc.ensureServerSession(c.Session).isAbandoned = true
		rc.dropBlocks(func(b openBlock) bool { return b.session == c.Session })
		delete(rc.clientSessions, clientSessionKey{c.Client, c.Session})
	case history.OpCloseClient:
		for key := range rc.clientSessions {
			if key.client == c.Client {
				rc.closeClientSession(key)
			}
		}
		rc.clientCloseTimes[c.Client] = append(rc.clientCloseTimes[c.Client], l.At)
	case history.OpRelease:
		g := rc.ensureGrant(c.Token)
		rc.recordBlockEnd(c, g)
		g.releasingWorkers[c.Worker], g.releasingWorkers[baseWorkerName(c.Worker)] = true, true
	}
}

// endAllSessions handles a restore, after which clients cannot resume their sessions.
func (rc *retentionChecker) endAllSessions() {
	for id, s := range rc.serverSessions {
		s.ended = true
		rc.dropSession(id)
	}
	clear(rc.clientSessions)
	rc.openBlocks = nil
}

func (rc *retentionChecker) applyEntry(l history.Line, e history.Entry) {
	if e.NotApplied {
		clear(rc.clientSessions)
	}
	for _, c := range e.Changes {
		if c.Path != "" && c.Session != 0 {
			rc.ensureServerSession(c.Session).grantsChangedAt = l.At
		}
		switch c.Kind { //nolint:exhaustive // other changes do not affect retention
		case history.ChangeSessionOpened:
			rc.ensureServerSession(c.Session) // track it now, since a restore may end it before the client gets the response
		case history.ChangeSessionExpired, history.ChangeSessionEnded:
			rc.ensureServerSession(c.Session).ended = true
			rc.dropSession(c.Session)
		case history.ChangeGranted:
			g := rc.ensureGrant(c.Token)
			g.session = c.Session
			g.hasHoldLimit = c.ExpiresAt != 0
			g.owner = c.Owner
			g.path = c.Path
		case history.ChangeConverted:
			rc.originalTokens[c.Token] = rc.originalToken(c.PreviousToken)
		case history.ChangeGrantEnded, history.ChangeOrphaned:
			rc.checkGrantEnd(l, c)
			rc.ensureGrant(c.Token).endedAt = l.At
		case history.ChangeRevoking:
			g := rc.ensureGrant(c.Token)
			g.revokedAt, g.revocationID = cmp.Or(g.revokedAt, l.At), c.RevocationNumber
		}
	}
}

func (rc *retentionChecker) ensureServerSession(session uint64) *serverSession {
	return getOrCreate(rc.serverSessions, session)
}

func getOrCreate[K comparable, V any](m map[K]*V, key K) *V {
	if m[key] == nil {
		m[key] = new(V)
	}
	return m[key]
}

func (rc *retentionChecker) dropSession(session uint64) {
	maps.DeleteFunc(rc.clientSessions, func(key clientSessionKey, _ *retainedSession) bool { return key.session == session })
	for _, g := range rc.grants {
		if g.session == session {
			clear(g.workerReceivedAt)
			clear(g.yieldDelays)
		}
	}
}
