package engine

import (
	"slices"

	"lockstep/engine/logtime"
	"lockstep/internal/probe"
)

// openSession opens a session, or returns the one that the same secret opened.
func (e *Engine) openSession(c *OpenSession) Result {
	if id, found := e.bySecret[c.SecretHash]; found {
		return e.openAgain(id, c)
	}
	of := e.RightsOf(c.Principal)
	if !of.Some() {
		return e.refuse(ReasonForbidden)
	}
	own := 0 // there is always room for the next principal
	if u := e.users[c.Principal]; u != nil && u.Sessions > 0 {
		own = int(u.Sessions) + 1
		if quota := e.acl.quotaOf(c.Principal).Sessions; quota > 0 && u.Sessions >= quota {
			return e.quotaReached(quota, "sessions of this principal")
		}
	}
	if refusal := e.exceeded(of, limitSessions, uint64(e.limits.Sessions), e.sessions.Len()-e.leases+1, own); refusal != nil {
		return refusal
	}
	e.lastSession++
	s := &session{
		record:      record{generation: e.generation},
		id:          e.lastSession,
		incarnation: 1,
		state:       SessionAlive,
		secretHash:  c.SecretHash,
		client:      e.sharedClient(&Client{Principal: c.Principal, Label: c.Label}),
		ttl:         c.TTL,
		grace:       c.Grace,
		openTTL:     c.TTL,
		openGrace:   c.Grace,
		openedTime:  e.time,
		own:         &noHoldings,
		user:        e.userOf(c.Principal),
	}
	if outers := e.outersOf(c); len(outers) > 0 {
		s.within = new(outers)
	}
	s.user.Sessions++
	s.opened = e.emit(Event{Kind: EventSessionOpened, Session: s.id, Incarnation: 1, Name: c.Principal, Client: s.client})
	e.sessions.Insert(e.generation, s.id, s)
	e.bySecret[c.SecretHash] = s.id
	e.digest.session(s)
	return s.openedAnswer()
}

// sharedClient returns c, or the newest session's client if that is equal. A program often opens many sessions in a row.
func (e *Engine) sharedClient(c *Client) *Client {
	if _, newest, some := e.sessions.Max(); some && *newest.client == *c {
		return newest.client
	}
	return c
}

func (s *session) openedAnswer() Result {
	return &Opened{Session: s.id, Incarnation: 1, TTL: s.ttl, Grace: s.grace, TTLVersion: s.ttlVersion, Position: s.opened}
}

// openAgain answers a retry. It must not reveal the new incarnation to a process whose session was
// taken over.
func (e *Engine) openAgain(id SessionID, c *OpenSession) Result {
	s, _ := e.sessions.Get(id)
	switch {
	case s.client.Principal != c.Principal:
		return e.refuse(ReasonNotYours)
	case s.state == SessionExpired:
		return e.refuse(ReasonSessionExpired)
	case s.incarnation != 1 || s.left:
		return e.refuse(ReasonSessionSuperseded)
	default:
		probe.Reached(probe.EngineOpenedAgain)
		return s.openedAnswer()
	}
}

// takeOver raises the incarnation. From then on, nothing may weaken the session's grants until the
// old process has certainly stopped considering them valid.
func (e *Engine) takeOver(c *TakeOver) Result {
	if s, found := e.sessions.Get(c.Session); found && e.HidesSession(s.client.Principal, c.Principal) {
		return e.refuse(ReasonSessionUnknown)
	}
	s, refusal := e.living(c.Session)
	if refusal != nil {
		return refusal
	}
	if s.secretHash != c.SecretHash || s.client.Principal != c.Principal {
		return e.refuse(ReasonNotYours)
	}
	if i := slices.IndexFunc(s.takeOvers, func(t takeOver) bool { return t.nonce == c.Nonce }); i >= 0 {
		if s.takeOvers[i].incarnation != s.incarnation || s.left {
			return e.refuse(ReasonSessionSuperseded)
		}
		probe.Reached(probe.EngineTakenOverAgain)
		return e.takenOverAnswer(s)
	}
	s = e.touchSession(s)
	s.incarnation++
	if s.left {
		probe.Reached(probe.EngineTookOverWhatWasLeft)
	} else {
		s.takenOver = true
		s.takeoverWaitFrom = e.time
		s.takeoverWaitFresh = true
		e.fresh = append(e.fresh, s.id)
	}
	s.left = false
	// The kept answers were for the old process, whose requests are refused from now on.
	e.forgetReplies(s, s.lastSequence)
	s.ackedThrough = s.lastSequence
	if len(s.takeOvers) == TakeOversKept {
		s.takeOvers = slices.Delete(s.takeOvers, 0, 1)
	}
	s.takeOvers = append(s.takeOvers, takeOver{
		nonce:        c.Nonce,
		incarnation:  s.incarnation,
		position:     e.emit(Event{Kind: EventSessionTakenOver, Session: s.id, Incarnation: s.incarnation, Client: s.client}),
		lastSequence: s.lastSequence,
	})
	return e.takenOverAnswer(s)
}

// takenOverAnswer returns the answer for the last take-over.
func (e *Engine) takenOverAnswer(s *session) Result {
	t := s.takeOvers[len(s.takeOvers)-1]
	return &TakenOver{
		Incarnation:  t.incarnation,
		TTL:          s.ttl,
		Grace:        s.grace,
		TTLVersion:   s.ttlVersion,
		Position:     t.position,
		LastSequence: t.lastSequence,
		TakeoverWait: max(0, e.takeoverWait(s).Sub(e.time)),
	}
}

// beginTakeoverWaits starts each takeover wait at the first entry stamped after the take-over. The
// entry of the take-over itself may have been committed long after it was stamped, and the service
// accepted the old process until then.
func (e *Engine) beginTakeoverWaits() {
	e.fresh = slices.DeleteFunc(e.fresh, func(id SessionID) bool {
		s, found := e.sessions.Get(id)
		if !found || !s.takeoverWaitFresh {
			return true
		}
		if s.takeoverWaitFrom == e.time {
			return false
		}
		s = e.touchSession(s)
		s.takeoverWaitFrom, s.takeoverWaitFresh = e.time, false
		return true
	})
}

// takeoverWait returns the log time until which nothing may weaken the grants of earlier
// incarnations of the session; 0 if no takeover wait applies.
func (e *Engine) takeoverWait(s *session) LogTime {
	if !s.takenOver {
		return 0
	}
	return e.leaderships.takeoverWait(s)
}

// underTakeoverWait refuses a request that would weaken a grant of an earlier incarnation while its
// process may still consider the grant valid. Otherwise it returns nil.
func (e *Engine) underTakeoverWait(s *session) Result {
	until := e.takeoverWait(s)
	if until <= e.time {
		return nil
	}
	probe.Reached(probe.EngineRefusedUnderTakeoverWait)
	if until > logtime.Add(s.takeoverWaitFrom, s.ttl) {
		probe.Reached(probe.EngineTakeoverWaitBegunAnew)
	}
	refusal := e.refuse(ReasonTakeoverWait)
	refusal.RetryAfter = until.Sub(e.time)
	return refusal
}

// leave records that the incarnation's process considers no grant valid any more.
func (e *Engine) leave(s *session, _ *Leave) Result {
	s.left = true
	e.emit(Event{Kind: EventSessionLeft, Session: s.id, Incarnation: s.incarnation})
	return &Done{Position: e.position()}
}
