package oracle

import (
	"cmp"
	"maps"
	"time"

	"lockstep/linearizability/history"
)

// Held checks that clients do not abandon sessions or grants early. On the client's clock, a session and its
// grants are valid for TTL - grace after the last acknowledged heartbeat was sent. A grant with a hold limit is
// valid for (1-2r) times its remaining time, measured from when the request was sent, where r is the clock drift
// bound. Only a log entry, the application or a forward clock jump can shorten these periods. A client also waits
// for the application or the stop margin before it acknowledges a revocation.
var Held = Oracle{history.OracleRetention, "Clients never abandon a session, grant or wait prematurely.", checkHeld}

func checkHeld(log *history.Log) Assessment {
	h := log.Header()
	k := validityTracker{
		lag: lagOf(h), rate: 1 + drift(h), share: 1 - 2*h.MaxDriftPercent/100, requestTimeout: h.RequestTimeout,
		walls: map[string]*wall{}, lives: map[uint64]*sessionState{}, tenants: map[clientSession]*keptSession{},
		grants: map[uint64]*keptGrant{}, origins: map[uint64]uint64{}, leases: map[string]*keptLease{},
		calls: map[uint64]history.Line{}, asked: map[callName]firstAttempt{}, closed: map[string][]time.Duration{},
	}
	for _, l := range log.Lines {
		k.line(l)
	}
	k.reportPremature()
	return k.Assessment
}

// lagOf returns the maximum delay before a client response is recorded.
func lagOf(h history.Header) time.Duration {
	if h.Target == history.TargetProcess {
		return 250 * time.Millisecond
	}
	const delayPoints = 4 // places where a delay can be injected before a response is recorded
	return 2*time.Millisecond + delayPoints*h.MutexDelay
}

// validityTracker tracks the sessions and grants that each client is required to treat as valid.
type validityTracker struct {
	Assessment
	lag time.Duration
	// rate is the rate of the fastest clock. share is the fraction of a hold limit during which clients consider the grant valid.
	rate, share float64
	// requestTimeout is how long clients wait for a response; 0 means forever.
	requestTimeout time.Duration
	walls          map[string]*wall
	// lives tracks sessions as seen by the log, and tenants tracks them as seen by clients.
	lives   map[uint64]*sessionState
	tenants map[clientSession]*keptSession
	// grants is keyed by each grant's original token. origins maps the tokens issued by conversions to
	// the original token.
	grants  map[uint64]*keptGrant
	origins map[uint64]uint64
	calls   map[uint64]history.Line
	asked   map[callName]firstAttempt
	quiet   quiet
	// leases is keyed by worker.
	leases map[string]*keptLease
	// premature lists calls that returned early. closed records client shutdown times, which can explain
	// such calls.
	premature []premature
	closed    map[string][]time.Duration
}

// sessionState is the state of a session according to the log.
type sessionState struct {
	over bool
	// minValidity is how long a heartbeat keeps the session valid, according to the service.
	minValidity time.Duration
	// stopMargin is how long work may continue after a grant becomes invalid. It equals the grace period.
	stopMargin time.Duration
	// changed is when the session's grants last changed.
	changed time.Duration
	// bound is when a client last asked to bind the session to another connection; 0 means never.
	bound time.Duration
}

// clientSession identifies a session within a client process.
type clientSession struct {
	client  string
	session uint64
}

// firstAttempt records a request's first attempt. forHold is set if the request queries the time left until a hold limit expires.
type firstAttempt struct {
	seq     uint64
	at      time.Duration
	kind    history.CommandKind
	forHold bool
}

func (k *validityTracker) line(l history.Line) {
	k.quiet.line(l)
	k.leaseLine(l)
	switch e := l.Event.(type) {
	case history.ClockJump:
		made(k.walls, e.Name).set(l.At, e.Offset)
	case history.Process:
		if e.Transition == history.ProcessStarted {
			k.forget(e.Name)
		}
	case history.Call:
		k.called(l, e)
	case history.Return:
		k.returned(l, e)
	case history.Request:
		q := callName{e.Client, e.Call}
		if _, again := k.asked[q]; !again {
			k.asked[q] = firstAttempt{l.Seq, l.At, e.Command.Kind, e.Command.ForHoldTime}
		}
		switch e.Command.Kind { //nolint:exhaustive // other commands do not affect retention
		case history.CommandBindSession:
			k.life(e.Command.Session).bound = l.At
		case history.CommandAckRevocation:
			k.letGo(l, e)
		}
	case history.Response:
		k.responded(l, e)
	case history.HeartbeatAck:
		k.acknowledged(l, e)
	case history.Entry:
		k.entry(l, e)
	case history.Epoch:
		k.epoch()
	case history.Session:
		k.sees(l, e)
	case history.ValidityCheck:
		k.onValid(l, e)
	}
}

// forget discards the state left by a previous process with the same name.
func (k *validityTracker) forget(client string) {
	maps.DeleteFunc(k.tenants, func(t clientSession, _ *keptSession) bool { return t.client == client })
}

// called records voluntary releases and session closes.
func (k *validityTracker) called(l history.Line, c history.Call) {
	k.calls[c.Op] = l
	switch c.Operation { //nolint:exhaustive // other operations release nothing
	case history.OpEndSession, history.OpAbandonSession:
		delete(k.tenants, clientSession{c.Client, c.Session})
	case history.OpClose:
		k.forget(c.Client)
		k.closed[c.Client] = append(k.closed[c.Client], l.At)
	case history.OpRelease:
		g := k.grant(c.Token)
		g.releasing[c.Worker], g.releasing[wholeOf(c.Worker)] = true, true
	}
}

// epoch ends all sessions, because clients cannot resume them after a restore.
func (k *validityTracker) epoch() {
	for id, s := range k.lives {
		s.over = true
		k.leave(id)
	}
	clear(k.tenants)
}

// entry applies an entry's session and grant changes.
func (k *validityTracker) entry(l history.Line, e history.Entry) {
	if e.NotApplied {
		clear(k.tenants)
	}
	for _, c := range e.Changes {
		if c.Path != "" && c.Session != 0 {
			k.life(c.Session).changed = l.At
		}
		switch c.Kind { //nolint:exhaustive // other changes do not affect retention
		case history.ChangeSessionOpened:
			k.life(c.Session) // track it now, since a restore may end it before the client gets the response
		case history.ChangeSessionExpired, history.ChangeSessionEnded:
			k.life(c.Session).over = true
			k.leave(c.Session)
		case history.ChangeGranted:
			g := k.grant(c.Token)
			g.session = c.Session
			g.timed = c.ExpiresAt != 0
			g.owner = c.Owner
			g.path = c.Path
		case history.ChangeConverted:
			k.origins[c.Token] = k.origin(c.PreviousToken)
		case history.ChangeGrantEnded, history.ChangeOrphaned:
			k.grant(c.Token).over = l.At
		case history.ChangeRevoking:
			g := k.grant(c.Token)
			g.revoked, g.revocation = cmp.Or(g.revoked, l.At), c.RevocationNumber
		}
	}
}

func (k *validityTracker) life(session uint64) *sessionState { return made(k.lives, session) }

// made returns all[key], allocating it if necessary.
func made[K comparable, V any](all map[K]*V, key K) *V {
	if all[key] == nil {
		all[key] = new(V)
	}
	return all[key]
}

// leave discards the client-side state for a session and its grants.
func (k *validityTracker) leave(session uint64) {
	maps.DeleteFunc(k.tenants, func(t clientSession, _ *keptSession) bool { return t.session == session })
	for _, g := range k.grants {
		if g.session == session {
			clear(g.had)
			clear(g.yields)
		}
	}
}
