package engine

import (
	"lockstep/engine/cow"
	"lockstep/internal/testprobe"
)

// openSession opens a session, or returns the existing session with the same secret.
func (e *Engine) openSession(c *OpenSession) Result {
	if id, found := e.bySecret[c.SecretHash]; found {
		return e.openAgain(id, c)
	}
	of := e.PermissionsOf(c.Principal)
	if !of.Some() {
		return e.reject(ReasonForbidden)
	}
	own := 0 // a principal's first session is exempt from the fair-share limit
	if u := e.users[c.Principal]; u != nil && u.Sessions > 0 {
		own = int(u.Sessions) + 1
		if quota := e.acl.quotaOf(c.Principal).Sessions; quota > 0 && u.Sessions >= quota {
			return e.quotaReached(quota, "sessions of this principal")
		}
	}
	if rejection := e.exceeded(of, limitSessions, uint64(e.limits.Sessions), cow.Len(&e.sessions)-e.leases+1, own); rejection != nil {
		return rejection
	}
	e.lastSession++
	s := &session{
		record:      record{generation: e.generation},
		id:          e.lastSession,
		state:       SessionAlive,
		secretHash:  c.SecretHash,
		client:      e.sharedClient(new(c.client())),
		ttl:         c.TTL,
		clientState: &clientState{grace: c.Grace},
		openedTime:  e.time,
		own:         &emptySessionIndex,
		user:        e.userOf(c.Principal),
	}
	if outers := e.outersOf(c); len(outers) > 0 {
		s.within = new(outers)
	}
	s.user.Sessions++
	s.opened = e.emit(Event{Kind: EventSessionOpened, Session: s.id, Name: c.Principal, Client: s.client})
	cow.Insert(&e.sessions, e.generation, s.id, s)
	e.bySecret[c.SecretHash] = s.id
	e.digest.session(s)
	return s.openedResponse()
}

// sharedClient saves memory by reusing the newest session's Client if it equals c. Applications often
// open many sessions in a row.
func (st *state) sharedClient(c *Client) *Client {
	if _, newest, some := cow.Max(&st.sessions); some && *newest.client == *c {
		return newest.client
	}
	return c
}

func (s *session) openedResponse() Result {
	return &Opened{Session: s.id, TTL: s.ttl, Grace: s.grace, Position: s.opened}
}

// openAgain responds to a retried OpenSession.
func (e *Engine) openAgain(id SessionID, c *OpenSession) Result {
	s, _ := cow.Get(&e.sessions, id)
	switch {
	case s.client.Principal != c.Principal:
		return e.reject(ReasonWrongCredential)
	case s.state == SessionExpired:
		return e.reject(ReasonSessionExpired)
	default:
		testprobe.Reached(testprobe.EngineOpenedAgain)
		return s.openedResponse()
	}
}
