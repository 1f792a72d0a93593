package engine

import (
	"cmp"
	"errors"
	"fmt"

	"lockstep/api/lockpath"
	"lockstep/engine/authz"
	"lockstep/engine/cow"
	"lockstep/engine/logtime"
	"lockstep/engine/mode"
	"lockstep/internal/testprobe"
)

// MaxValueBytes is the maximum size of a lock's value.
const MaxValueBytes = 4096

// Version identifies one write of a value. Versions are allocated from the token counter, so they
// always increase and are never reused, even if the value is deleted and recreated.
type Version uint64

// Value is the data stored with a lock. It is immutable, and each write creates a new Value.
type Value struct {
	// Data is never empty. Writing an empty value removes the value.
	Data    string
	Version Version
	// GrantToken is the token of the grant that an ephemeral value is tied to, or 0 for a permanent value.
	GrantToken Token
}

// SetValue writes a lock's value. Writes are fenced by token rather than by session, so a holder can
// pass its token to another client. Unlike an external resource, which can only compare a token with a
// floor, the engine checks that the grant is still held.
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
	// If CheckVersion is set, the write succeeds only if the current value has version IfVersion. Version 0
	// requires that the lock has no value.
	CheckVersion bool
	IfVersion    Version
	// Ephemeral clears the value when the grant ends for any reason.
	Ephemeral bool
}

// ValueSet is the response to SetValue.
//
//lockstep:response 7
type ValueSet struct {
	// Version is the new version, or 0 if the value was cleared.
	Version  Version
	Position Position
}

// valueVersion returns the value's version, or 0 if the lock has no value.
func (l *lock) valueVersion() Version {
	if l == nil || l.value == nil {
		return 0
	}
	return l.value.Version
}

// valueBytes returns the size charged against Limits.ValueBytes.
func (l *lock) valueBytes() uint64 {
	if l == nil || l.value == nil {
		return 0
	}
	return uint64(len(l.value.Data))
}

// putValue replaces a lock's value and charges it to writer. v may be nil. l must be writable.
func (e *Engine) putValue(l *lock, v *Value, writer *principalUsage) {
	if l.value != nil {
		e.valueCount--
		e.valueBytes -= l.valueBytes()
		u := e.removeOrphan(OrphanedResource{Path: l.path, Kind: OrphanedValue})
		u.ValueBytes -= int(l.valueBytes())
		e.chargeUsage(u, -lockFairShareWeight(l.path), 0)
		l.value = nil
		e.uncountLockIfUnused(l)
	}
	if v != nil {
		l.value = v
		e.countLockIfNewlyUsed(l)
		e.addOrphan(OrphanedResource{Path: l.path, Kind: OrphanedValue}, writer)
		e.addValueUsage(l)
	}
}

func (e *Engine) addValueUsage(l *lock) {
	if l.value == nil {
		return
	}
	e.valueCount++
	e.valueBytes += l.valueBytes()
	if u := e.orphanCreator(OrphanedResource{Path: l.path, Kind: OrphanedValue}); u != nil { // nil in a damaged snapshot
		u.ValueBytes += int(l.valueBytes())
		e.chargeUsage(u, lockFairShareWeight(l.path), 0)
	}
}

// setValue writes a value. It checks the token before the version so that a client that has lost the
// lock gets ReasonNotHolder rather than a version conflict.
func (e *Engine) setValue(s *session, c *SetValue) Result {
	l, _ := e.findLock(c.Path)
	if rejection := e.checkValueWrite(c.Path, c.Token); rejection != nil {
		return rejection
	}
	if e.isForeignEphemeralWrite(s, l, c) && !e.sessionPermissions(s).Allows(authz.Force, c.Path) {
		return e.rejectForbidden(authz.Force, c.Path)
	}
	if c.CheckVersion && c.IfVersion != l.valueVersion() {
		testprobe.Reached(testprobe.EngineRejectedStaleVersion)
		return e.reject(ReasonVersionMismatch)
	}
	if c.Data == "" {
		if l.valueVersion() != 0 {
			l = e.mutableLock(l)
			e.clearValue(l, Event{Session: s.id, Token: c.Token, Client: s.client})
			e.pruneLock(l)
		}
		return &ValueSet{Position: e.position()}
	}
	if rejection := e.checkValueCapacity(s, l, c); rejection != nil {
		return rejection
	}
	version := e.writeValue(s, c)
	return &ValueSet{Version: version, Position: e.position()}
}

// isForeignEphemeralWrite reports whether a write would set or replace an ephemeral value on another
// principal's grant. Leader election and Terraform locks assume that the holder wrote that value.
// Knowing the token does not prove ownership, because any reader can see it.
func (st *state) isForeignEphemeralWrite(s *session, l *lock, c *SetValue) bool {
	if c.Token == 0 || !c.Ephemeral && (l.value == nil || l.value.GrantToken == 0) {
		return false
	}
	g, _ := l.holders.get(c.Token)
	holder, found := cow.Get(&st.sessions, g.session)
	return found && holder.client.Principal != s.client.Principal
}

// writeValue stores a non-empty value. The caller must have validated the write.
func (e *Engine) writeValue(s *session, c *SetValue) Version {
	l := e.ensureMutableLock(c.Path)
	e.lastToken++
	v := &Value{Data: c.Data, Version: Version(e.lastToken)}
	if c.Ephemeral {
		v.GrantToken = c.Token
	}
	e.putValue(l, v, s.usage)
	e.emitEvent(Event{Kind: EventValueSet, Path: l.path, Session: s.id, Token: c.Token, Value: v, Client: s.client})
	return v.Version
}

// checkValueCapacity rejects a write that would exceed a limit. l is nil if the lock has no record.
func (e *Engine) checkValueCapacity(s *session, l *lock, c *SetValue) Result {
	permissions := e.sessionPermissions(s)
	more := len(c.Data) - int(l.valueBytes())
	bytes, locks := s.usage.ValueBytes+len(c.Data), s.usage.weightedLockCount+lockFairShareWeight(c.Path)
	if e.orphanCreator(OrphanedResource{Path: c.Path, Kind: OrphanedValue}) == s.usage {
		bytes -= int(l.valueBytes())
	}
	if rejection := e.checkLimit(permissions, limitValueBytes, uint64(e.limits.ValueBytes),
		int(e.valueBytes)+more, bytes); rejection != nil || l != nil {
		return rejection
	}
	if rejection := e.checkLimit(permissions, limitLocks, uint64(e.limits.Locks), cow.Len(&e.locks)+1, locks); rejection != nil {
		return rejection
	}
	return e.checkNamespaceQuota(lockpath.Namespace(c.Path), func() int { return 1 })
}

// checkValueWrite returns a rejection unless token t allows writing to path. t is 0 for an unfenced write.
func (e *Engine) checkValueWrite(path string, t Token) Result {
	if t == 0 {
		// Treat an unfenced write as an instantaneous exclusive grant. It conflicts with holders but does
		// not wait behind queued requests.
		w := waiter{requestedLocks: []LockRequest{{Path: path, Mode: Exclusive}}}
		w.queueSlots = e.appendQueueSlots(nil, w.requestedLocks)
		for _, p := range w.queueSlots {
			if l, found := e.findLock(p.path); found && !mode.CompatibleWithAll(p.mode, l.heldModes.Modes()) {
				return e.rejectLockHeld(&w)
			}
		}
		return nil
	}
	if _, reason := e.checkWriteToken(path, t); reason != 0 {
		return e.reject(reason)
	}
	return nil
}

// checkWriteToken returns the live exclusive grant with token t, or the reason to reject a write with it.
func (lr *lockReader) checkWriteToken(path string, t Token) (*grant, Reason) {
	l, found := lr.findLock(path)
	if !found {
		return nil, ReasonNotHolder
	}
	g, found := l.holders.get(t)
	if !found || !lr.isGrantLive(g) {
		testprobe.Reached(testprobe.EngineRejectedStaleTokenWrite)
		return nil, ReasonNotHolder
	}
	if g.mode != Exclusive {
		return nil, ReasonNotExclusive
	}
	return g, 0
}

// isGrantLive reports whether a grant has a live session and has not passed its deadline.
func (st *state) isGrantLive(g *grant) bool {
	s, exists := cow.Get(&st.sessions, g.session) // not found for an ownerless persistent grant
	return exists && s.state != SessionExpired && !logtime.HasPassed(g.extras().expiresAt, st.logTime)
}

// clearValue deletes a lock's value and emits ev, in which the caller sets the session, token and
// reason. l must be writable.
func (e *Engine) clearValue(l *lock, ev Event) {
	e.putValue(l, nil, nil)
	ev.Kind, ev.Path = EventValueCleared, l.path
	e.emitEvent(ev)
}

// clearEphemeralValue clears the ephemeral value tied to an ended grant. The grant may have been converted since
// the write. Matching its earlier tokens is safe because the lock had no other holders while the grant
// was exclusive.
func (e *Engine) clearEphemeralValue(l *lock, g *grant, reason EndReason, holder *Client) {
	if l.value == nil || l.value.GrantToken == 0 || !g.hadToken(l.value.GrantToken) {
		return
	}
	testprobe.Reached(testprobe.EngineEphemeralValueCleared)
	e.clearValue(l, Event{Session: g.session, Token: g.token, Reason: reason, Client: holder})
}

// hadToken reports whether t is the grant's current token or one that it had before a conversion.
func (g *grant) hadToken(t Token) bool {
	return t == g.token || g.extras().originalToken != 0 && g.extras().originalToken <= t && t < g.token
}

func (v *SetValue) validate() error {
	switch {
	case len(v.Data) > MaxValueBytes:
		return fmt.Errorf("value is too large: %d bytes (maximum %d)", len(v.Data), MaxValueBytes)
	case v.Ephemeral && v.Token == 0:
		return errors.New("an ephemeral value requires the grant's token")
	case v.Ephemeral && v.Data == "":
		return errors.New("an ephemeral value must not be empty")
	case v.IfVersion != 0 && !v.CheckVersion:
		return errors.New("a version was specified without enabling the version check")
	}
	return cmp.Or(v.checkHeader(), checkPath(v.Path))
}

const maxPrintedValueBytes = 32

// String formats the value, truncating long data.
func (v *Value) String() string {
	var p fieldPrinter
	if len(v.Data) > maxPrintedValueBytes {
		p.printf("value=%q... of %d bytes", v.Data[:maxPrintedValueBytes], len(v.Data))
	} else {
		p.printf("value=%q", v.Data)
	}
	p.printNumber("version", uint64(v.Version))
	p.printNumber("with", uint64(v.GrantToken))
	return p.String()
}

func (s *ValueSet) String() string {
	if s.Version == 0 {
		return "value cleared"
	}
	return fmt.Sprintf("value set version=%d", s.Version)
}
