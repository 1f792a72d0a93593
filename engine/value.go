package engine

import (
	"lockstep/api/lockpath"
	"lockstep/engine/authz"
	"lockstep/engine/logtime"
	"lockstep/engine/mode"
	"lockstep/internal/testprobe"
)

// MaxValueBytes bounds the size of a lock's value.
const MaxValueBytes = 4096

// Version numbers the writes of values. Versions come from the token counter: they rise with every
// write in the partition and are never reused, even if the lock had no value or no record in
// between.
type Version uint64

// Value is the value of a lock. It is immutable: a write replaces it.
type Value struct {
	// Data is never empty. Writing an empty value removes the value.
	Data    string
	Version Version
	// Grant is the token of the grant with which the value is cleared; 0 if the value stays.
	Grant Token
}

// SetValue writes the value of a lock, whether or not the lock is held. Like any resource that the
// lock guards, the value accepts a write because of its token, no matter who sends it, because a
// holder may pass its token on. Other resources can only reject tokens below their floor. The
// engine knows which grants exist.
//
//lockstep:command 14
type SetValue struct {
	Request
	Path string
	// Token is the token of the exclusive grant that fences the write. A write with token 0 is
	// rejected while the lock is held or under a lock delay.
	Token Token
	// Data is the new value. If it is empty, the value is removed.
	Data string
	// Checked makes the engine reject the write unless the value has this Version. Version 0 means
	// that the lock must have no value.
	Checked bool
	Version Version
	// Ephemeral clears the value when the grant of Token ends, for whatever reason.
	Ephemeral bool
}

// ValueSet answers SetValue.
//
//lockstep:response 7
type ValueSet struct {
	// Version is the version of the new value; 0 if the lock has none now.
	Version  Version
	Position Position
}

// version returns the version of a lock's value; 0 if it has none.
func (l *lock) version() Version {
	if l == nil || l.value == nil {
		return 0
	}
	return l.value.Version
}

// valueBytes returns what a lock's value counts towards Limits.ValueBytes.
func (l *lock) valueBytes() uint64 {
	if l == nil || l.value == nil {
		return 0
	}
	return uint64(len(l.value.Data))
}

// putValue replaces the value of a touched lock by one that a user has written. v may be nil.
func (e *Engine) putValue(l *lock, v *Value, writer *user) {
	if l.value != nil {
		e.values--
		e.valueBytes -= l.valueBytes()
		u := e.removeLeftover(Leftover{Path: l.path, Kind: LeftoverValue})
		u.ValueBytes -= int(l.valueBytes())
		e.charge(u, -shareOf(l.path), 0)
	}
	l.value = v
	if v != nil {
		e.addLeftover(Leftover{Path: l.path, Kind: LeftoverValue}, writer)
		e.countValue(l)
	}
}

// countValue counts the value of a lock, if it has one.
func (e *Engine) countValue(l *lock) {
	if l.value == nil {
		return
	}
	e.values++
	e.valueBytes += l.valueBytes()
	if u := e.creatorOf(Leftover{Path: l.path, Kind: LeftoverValue}); u != nil { // nil in a damaged snapshot
		u.ValueBytes += int(l.valueBytes())
		e.charge(u, shareOf(l.path), 0)
	}
}

// setValue writes a value. It checks the token before the version, because a client that lost the
// lock should learn that, and not what others have written since.
func (e *Engine) setValue(s *session, c *SetValue) Result {
	l, _ := e.findLock(c.Path)
	if rejection := e.mayWrite(c.Path, c.Token); rejection != nil {
		return rejection
	}
	if e.speaksForAnother(s, l, c) && !e.permissionsOf(s).May(authz.Force, c.Path) {
		return e.lacksAt(authz.Force, c.Path)
	}
	if c.Checked && c.Version != l.version() {
		testprobe.Reached(testprobe.EngineRejectedAnOldVersion)
		return e.reject(ReasonVersion)
	}
	if c.Data == "" {
		if l.version() != 0 {
			l = e.touchLock(l)
			e.clearValue(l, Event{Session: s.id, Token: c.Token, Client: s.client})
			e.collect(l)
		}
		return &ValueSet{Position: e.position()}
	}
	if rejection := e.checkValueCapacity(s, l, c); rejection != nil {
		return rejection
	}
	version := e.writeValue(s, c)
	return &ValueSet{Version: version, Position: e.position()}
}

// speaksForAnother reports whether a permitted write sets or replaces a value that goes with the grant of another principal. Such a
// value is the holder's own statement, on which elections and Terraform's locks rely, and every reader knows the token.
func (e *Engine) speaksForAnother(s *session, l *lock, c *SetValue) bool {
	if c.Token == 0 || !c.Ephemeral && (l.value == nil || l.value.Grant == 0) {
		return false
	}
	g, _ := l.holders.get(c.Token)
	holder, found := e.sessions.Get(g.session)
	return found && holder.client.Principal != s.client.Principal
}

// writeValue writes a value that is not empty, after all checks.
func (e *Engine) writeValue(s *session, c *SetValue) Version {
	l := e.lockAt(c.Path)
	e.lastToken++
	v := &Value{Data: c.Data, Version: Version(e.lastToken)}
	if c.Ephemeral {
		v.Grant = c.Token
	}
	e.putValue(l, v, s.user)
	e.emit(Event{Kind: EventValueSet, Path: l.path, Session: s.id, Token: c.Token, Value: v, Client: s.client})
	return v.Version
}

// checkValueCapacity rejects a write that would exceed a limit. l is nil if the lock has no record.
func (e *Engine) checkValueCapacity(s *session, l *lock, c *SetValue) Result {
	of := e.permissionsOf(s)
	more := len(c.Data) - int(l.valueBytes())
	bytes, locks := s.user.ValueBytes+len(c.Data), s.user.share+shareOf(c.Path)
	if e.creatorOf(Leftover{Path: c.Path, Kind: LeftoverValue}) == s.user {
		bytes -= int(l.valueBytes())
	}
	if rejection := e.exceeded(of, limitValues, uint64(e.limits.ValueBytes), int(e.valueBytes)+more, bytes); rejection != nil || l != nil {
		return rejection
	}
	if rejection := e.exceeded(of, limitLocks, uint64(e.limits.Locks), e.locks.Len()+1, locks); rejection != nil {
		return rejection
	}
	return e.overNamespaceQuota(lockpath.Namespace(c.Path), func() int { return 1 })
}

// mayWrite rejects a write that its token, or the lack of one, does not allow.
func (e *Engine) mayWrite(path string, t Token) Result {
	if t == 0 {
		// The write counts as an exclusive grant that takes no time. It must not happen during an
		// incompatible grant, but it need not wait for queued requests.
		w := waiter{requested: []LockRequest{{Path: path, Mode: Exclusive}}}
		w.places = e.places(nil, w.requested)
		for _, p := range w.places {
			if l, found := e.findLock(p.path); found && !mode.CompatibleWithAll(p.mode, l.granted.Set()) {
				return e.held(&w)
			}
		}
		return nil
	}
	l, found := e.findLock(path)
	if !found {
		return e.reject(ReasonNotHolder)
	}
	g, found := l.holders.get(t)
	if !found || !e.stands(g) {
		testprobe.Reached(testprobe.EngineRejectedAWriteOfThePast)
		return e.reject(ReasonNotHolder)
	}
	if g.mode != Exclusive {
		return e.reject(ReasonNotExclusive)
	}
	return nil
}

// stands reports whether a grant is still in effect, and does not only wait for the engine to end
// it.
func (e *Engine) stands(g *grant) bool {
	s, living := e.sessions.Get(g.session) // otherwise the grant is persistent and has no owner
	return living && s.state != SessionExpired && !logtime.Passed(g.terms().until, e.time)
}

// clearValue removes the value of a touched lock. ev contains the session, the token and the
// reason.
func (e *Engine) clearValue(l *lock, ev Event) {
	e.putValue(l, nil, nil)
	ev.Kind, ev.Path = EventValueCleared, l.path
	e.emit(ev)
}

// dropValue clears the value that was tied to an ended grant. The grant may have changed its token
// since the write. That does not matter, because nobody else had a grant on this lock while it was
// exclusive.
func (e *Engine) dropValue(l *lock, g *grant, reason EndReason, holder *Client) {
	if l.value == nil || l.value.Grant == 0 || !g.named(l.value.Grant) {
		return
	}
	testprobe.Reached(testprobe.EngineValueWentWithItsGrant)
	e.clearValue(l, Event{Session: g.session, Token: g.token, Reason: reason, Client: holder})
}

// named reports whether t is the grant's token, or was before a conversion.
func (g *grant) named(t Token) bool {
	return t == g.token || g.terms().first != 0 && g.terms().first <= t && t < g.token
}
