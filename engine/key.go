package engine

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"lockstep/api/lockpath"
	"lockstep/engine/authz"
	"lockstep/engine/cow"
	"lockstep/engine/logtime"
	"lockstep/engine/mode"
	"lockstep/engine/queue"
	"lockstep/internal/testprobe"
)

// A key is a lease on a single exclusive lock, used to implement Redis-style locks. It has a value
// instead of a secret, is looked up by path, and never waits. To compare and swap, a caller reads and
// compares the value, then submits a change that is conditional on the token it read.

// ChangeKeys atomically applies its changes if every key is in the expected state. The response is Keys whether
// or not they were applied. Requests are deduplicated by secret, so only the first attempt can take effect.
//
// The principal needs the read permission on every key, acquire on keys that it sets or extends, and
// force on keys owned by other principals.
//
//lockstep:command 27
type ChangeKeys struct {
	SecretHash [32]byte
	Principal  string
	Label      string
	Host       string
	// Keys is sorted by path. All paths have the same depth, so no key is an ancestor of another.
	Keys []KeyChange
	// IsRetry is set if an earlier attempt may still be in flight. Retries are written to the log even
	// if their preconditions fail, which prevents the earlier attempt from taking effect later.
	IsRetry bool
}

// KeyAction is the change to apply to a key. It mirrors lockstep.v1.KeyAction.
//
//lockstep:enum Key
type KeyAction uint8

// KeyChange specifies the expected state of a key and the change to apply.
type KeyChange struct {
	Path string
	// ExpectedToken, ExpectedExpiry and ExpectedBlocked are the expected KeyState.
	ExpectedToken   Token
	ExpectedExpiry  LogTime
	ExpectedBlocked bool
	Action          KeyAction
	// Data is the value for KeyPut. It may be empty.
	Data string
	// Hold is the TTL for KeyPut and KeySetExpiry. If it is 0, the key never expires.
	Hold time.Duration
	// Forced reports the existing grant as broken instead of released. It is implied if another
	// principal owns the key.
	Forced bool
}

// Keys is the response to ChangeKeys.
//
//lockstep:response 0
type Keys struct {
	// Changed is set if the changes were applied, either now or by an earlier attempt.
	Changed bool
	// Keys holds the current key states, in request order.
	Keys     []KeyState
	Time     LogTime
	Position Position
}

// KeyState is the state of a key.
type KeyState struct {
	// Token is 0 if the key does not exist. Until is 0 if the key never expires.
	Token     Token
	ExpiresAt LogTime
	// Blocked is set if the key does not exist and a grant, lock delay or waiter prevents its creation.
	Blocked bool
	Data    string
	// Created is set if this command created the key.
	Created bool
}

// isKey reports whether the record is a key, which is a lease without a secret.
func (s *session) isKey() bool { return s.lease != nil && s.secretHash == [32]byte{} }

// Changes reports whether the command has an action for any key.
func (c *ChangeKeys) Changes() bool {
	return slices.ContainsFunc(c.Keys, func(k KeyChange) bool { return k.Action != 0 })
}

// Puts reports whether the command would create a key.
func (c *ChangeKeys) Puts() bool {
	return slices.ContainsFunc(c.Keys, func(k KeyChange) bool { return k.Action == KeyPut })
}

func (c *ChangeKeys) fingerprint() uint64 { return binary.BigEndian.Uint64(c.SecretHash[:]) }

func (c *ChangeKeys) weight() (weight int) {
	for i := range c.Keys {
		weight += 1 + len(c.Keys[i].Path)/pathPerWeight + len(c.Keys[i].Data)/bytesPerWeight
	}
	return max(1, weight)
}

func (c *ChangeKeys) check() error {
	if len(c.Keys) == 0 || len(c.Keys) > MaxKeysAtOnce {
		return fmt.Errorf("invalid number of keys %d: must be between 1 and %d", len(c.Keys), MaxKeysAtOnce)
	}
	values := 0
	for i := range c.Keys {
		k := &c.Keys[i]
		if err := cmp.Or(checkPath(k.Path), k.check()); err != nil {
			return err
		}
		if i > 0 && (k.Path <= c.Keys[i-1].Path || lockpath.Depth(k.Path) != lockpath.Depth(c.Keys[0].Path)) {
			return errors.New("key paths must be in ascending order and have the same number of segments")
		}
		if k.Action == KeyPut || k.Data != "" {
			values++
		}
	}
	if values > MaxLocksAtOnce {
		return fmt.Errorf("too many values in one request: %d (maximum %d)", values, MaxLocksAtOnce)
	}
	return cmp.Or(checkBearer(c.SecretHash, c.Principal), c.client().check())
}

func (k *KeyChange) check() error {
	switch {
	case lockpath.Depth(k.Path) > plainPlaces:
		return fmt.Errorf("key path is too deep: %d segments (maximum %d)", lockpath.Depth(k.Path), plainPlaces)
	case k.Action > KeyDelete:
		return errors.New("unknown key action")
	case k.Action != 0 && k.ExpectedBlocked, k.Action > KeyPut && k.ExpectedToken == 0:
		return errors.New("the action is not valid for the key's expected state")
	case len(k.Data) > MaxValueBytes:
		return fmt.Errorf("value is too large: %d bytes (maximum %d)", len(k.Data), MaxValueBytes)
	case k.Hold != 0:
		return checkSpan("hold", k.Hold, MinHold, MaxKeyHold)
	}
	return nil
}

const minKeyChangeBytes = 8

func (x codec) keyChanges(keys *[]KeyChange) codec {
	x = elements(x, keys, minKeyChangeBytes)
	for i := range *keys {
		k := &(*keys)[i]
		x = x.string(&k.Path).token(&k.ExpectedToken).int((*int64)(&k.ExpectedExpiry)).bool(&k.ExpectedBlocked)
		x = x.byte((*byte)(&k.Action)).string(&k.Data).duration(&k.Hold).bool(&k.Forced)
	}
	return x
}

// DryRun evaluates a valid command without applying it. If no key would change, it returns the
// response. Otherwise, needsLog is true and the command must be proposed. DryRun updates internal
// caches, so it requires exclusive access to the engine.
func (e *Engine) DryRun(c *ChangeKeys) (response Result, needsLog bool) {
	if c.IsRetry && c.Changes() {
		return nil, true
	}
	u := e.userOf(c.Principal)
	defer e.forgetUser(u)
	response = e.validateKeys(u, c)
	return response, response == nil
}

// Admits reports whether a valid command creates exactly one key and passes the permission and quota
// checks. Like DryRun, it requires exclusive access to the engine.
func (e *Engine) Admits(c *ChangeKeys) bool {
	u, k := e.userOf(c.Principal), &c.Keys[0]
	defer e.forgetUser(u)
	return len(c.Keys) == 1 && k.Action == KeyPut && k.ExpectedToken == 0 && e.checkRoutes(nil, c) == nil &&
		e.hidesKeys(u, c) == nil && e.checkKeyAction(u, nil, k) == nil && e.checkKeyCapacity(u, c) == nil
}

// validateKeys returns nil if all changes can be applied. Otherwise, it returns a rejection or the
// current key states.
func (e *Engine) validateKeys(u *user, c *ChangeKeys) Result {
	if rejection := e.hidesKeys(u, c); rejection != nil {
		return rejection
	}
	if rejection := e.checkRoutes(nil, c); rejection != nil {
		return rejection
	}
	var rejection Result
	for i := range c.Keys {
		k := &c.Keys[i]
		state, s := e.keyAt(k.Path)
		if state.Token != k.ExpectedToken || state.ExpiresAt != k.ExpectedExpiry || state.Blocked != k.ExpectedBlocked {
			return e.keys(c, false /* changed */)
		}
		if rejection == nil && k.Action != 0 {
			rejection = e.checkKeyAction(u, s, k)
		}
	}
	switch {
	case rejection != nil: // checked after the preconditions, since a caller with stale state may choose another action
		return rejection
	case !c.Changes():
		return e.keys(c, false /* changed */)
	case c.Puts():
		return e.checkKeyCapacity(u, c)
	}
	return nil
}

// hidesKeys returns a rejection unless the principal can read every key in the command.
func (e *Engine) hidesKeys(u *user, c *ChangeKeys) Result {
	e.refreshPermissions(u)
	for i := range c.Keys {
		if k := &c.Keys[i]; !u.permissions.May(authz.Read, k.Path) {
			if k.Action == KeyPut {
				return e.permissionDenied(authz.Acquire, k.Path)
			}
			return e.permissionDenied(authz.Read, k.Path)
		}
	}
	return nil
}

// checkKeyAction returns a rejection if the action is not allowed. The key must be in the expected
// state. s is nil if the key does not exist.
func (e *Engine) checkKeyAction(u *user, s *session, k *KeyChange) Result {
	switch {
	case k.Action != KeyDelete && !u.permissions.May(authz.Acquire, k.Path):
		return e.permissionDenied(authz.Acquire, k.Path)
	case s == nil:
		return nil
	case s.user != u && !u.permissions.May(authz.Force, k.Path): // any reader can see the value, so it does not prove ownership
		return e.permissionDenied(authz.Force, k.Path)
	case k.Action == KeyDelete, k.Action == KeySetExpiry && k.Hold != 0 &&
		(k.ExpectedExpiry == 0 || logtime.Add(e.time, k.Hold) <= k.ExpectedExpiry):
		return nil // the action does not extend the key's lifetime
	case k.Action == KeyPut && e.blockers(k.Path, false /* grants */): // do not jump the queue
		return e.reject(ReasonHeld)
	}
	return e.unreliable(s)
}

// checkKeyCapacity checks new keys against limits and quotas, treating them as one multi-lock request.
func (e *Engine) checkKeyCapacity(u *user, c *ChangeKeys) Result {
	w, memory := &e.buffers.request, receiptBytes
	*w = waiter{requested: w.requested[:0], places: w.places}
	for i := range c.Keys {
		if k := &c.Keys[i]; k.Action == KeyPut {
			memory += leaseBytes + lockEntryBytes + len(k.Data)
			if k.ExpectedToken == 0 || e.keyRecord(k.Path).user != u {
				w.requested = append(w.requested, LockRequest{Path: k.Path, Mode: Exclusive})
			}
		}
	}
	if rejection := e.exceeded(u.permissions, limitMemory, e.limits.Memory(), e.memory+memory, u.MemoryBytes+memory); rejection != nil {
		return rejection
	}
	if len(w.requested) == 0 {
		return nil
	}
	w.places = e.places(w.places[:0], w.requested)
	return e.checkCapacity(&session{clientState: &noClientState, user: u}, w, false /* waits */)
}

// keys returns the current states of a command's keys.
func (e *Engine) keys(c *ChangeKeys, changed bool) Result {
	response := &Keys{Changed: changed, Keys: make([]KeyState, len(c.Keys)), Time: e.time, Position: e.position()}
	for i := range c.Keys {
		state, s := e.keyAt(c.Keys[i].Path)
		state.Created = s != nil && s.lease.request == c.fingerprint()
		response.Keys[i] = state
	}
	return response
}

// keyAt returns the state of a key, and its record if it exists.
func (lr *lockReader) keyAt(path string) (KeyState, *session) {
	if l, found := lr.findLock(path); found && l.holders.len() == 1 {
		for g := range l.holders.all() {
			if s, lives := cow.Get(&lr.sessions, g.session); lives && s.isKey() {
				return KeyState{Token: g.token, ExpiresAt: g.terms().until, Data: s.lease.data}, s
			}
		}
	}
	return KeyState{Blocked: lr.blockers(path, true /* grants */)}, nil
}

func (lr *lockReader) keyRecord(path string) *session {
	_, s := lr.keyAt(path)
	return s
}

// blockers reports whether any waiter conflicts with a key, regardless of queue position. This ensures
// that one change in a command cannot wake a waiter that takes a lock needed by a later change. If
// grants is true, grants and lock delays are checked as well.
func (lr *lockReader) blockers(path string, grants bool) bool {
	var room [plainPlaces]place
	for _, p := range lr.places(room[:0], []LockRequest{{Path: path, Mode: Exclusive}}) {
		l, found := lr.findLock(p.path)
		if found && (grants && !mode.CompatibleWithAll(p.mode, l.granted.Set()) ||
			l.line != nil && !mode.CompatibleWithAll(p.mode, queue.Modes(&l.line.waiters))) {
			return true
		}
	}
	return false
}

// A ChangeKeys receipt records whether the changes were applied.
var keysChanged, keysUnchanged = receipt{reason: ReasonSecretReused}, receipt{reason: ReasonCancelled}

func (e *Engine) changeKeys(c *ChangeKeys) Result {
	u := e.userOf(c.Principal)
	if r, repeated := e.receiptStore.receiptOf(c.SecretHash); repeated {
		testprobe.Reached(testprobe.EngineRepeatedKeys)
		defer e.forgetUser(u)
		if rejection := e.checkRoutes(nil, c); rejection != nil && r.reason != keysChanged.reason {
			return cmp.Or(e.hidesKeys(u, c), rejection) // do not report the state of keys owned by another cluster
		}
		return cmp.Or(e.hidesKeys(u, c), e.keys(c, r.reason == keysChanged.reason))
	}
	if response := e.validateKeys(u, c); response != nil {
		testprobe.Reached(testprobe.EngineFoundOtherKeys)
		// Record a receipt so that a delayed duplicate cannot create an orphaned key.
		return cmp.Or(e.receiptStore.addReceipt(c.SecretHash, c.Principal, keysUnchanged), response)
	}
	if slices.ContainsFunc(c.Keys, func(k KeyChange) bool { return k.Action == KeyPut || k.Action == KeyDelete }) {
		e.receiptStore.keepReceipt(e.time, c.SecretHash, u, keysChanged) // memory was checked earlier, or is freed by the deletion
	} else {
		// Extending a key must succeed even at the memory limit. The receipt is optional because a retry
		// would see a different expiry and do nothing.
		_ = e.receiptStore.addReceipt(c.SecretHash, c.Principal, keysChanged)
	}
	for i := range c.Keys {
		switch k := &c.Keys[i]; k.Action {
		case KeyPut:
			e.deleteKey(c, k)
			e.putKey(u, c, k)
		case KeySetExpiry:
			e.holdKey(k)
		case KeyDelete:
			e.deleteKey(c, k)
		}
	}
	return e.keys(c, true /* changed */)
}

// deleteKey deletes a key if it exists.
func (e *Engine) deleteKey(c *ChangeKeys, k *KeyChange) {
	if k.ExpectedToken == 0 {
		return
	}
	if !k.Forced && e.keyRecord(k.Path).client.Principal == c.Principal {
		e.endGrant(k.Path, k.ExpectedToken, EndReleased)
		return
	}
	by := &Revoker{Client: new(c.client()), Reason: "the key was deleted"}
	if k.Action == KeyPut {
		by.Reason = "the key was overwritten"
	}
	e.endGrantBy(k.Path, k.ExpectedToken, EndBroken, by)
}

func (e *Engine) putKey(u *user, c *ChangeKeys, k *KeyChange) {
	s, w := e.beginLease(u, c.client(), [32]byte{}, k.Hold, lease{request: c.fingerprint(), path: k.Path, data: k.Data}), &e.buffers.request
	*w = waiter{
		session: s.id, owner: leaseOwner, hold: k.Hold, age: e.ageOf(s, leaseOwner),
		requested: append(w.requested[:0], LockRequest{Path: k.Path, Mode: Exclusive}), places: w.places,
	}
	w.places = e.places(w.places[:0], w.requested)
	e.give(s, w)
}

func (e *Engine) holdKey(k *KeyChange) {
	s, until := e.touchSession(e.keyRecord(k.Path)), LogTime(0)
	s.longestHold = max(s.longestHold, s.ttl)
	s.ttl = k.Hold
	if k.Hold != 0 {
		until = logtime.Add(e.time, k.Hold)
	}
	l, _ := e.findLock(k.Path)
	g, _ := l.holders.get(k.ExpectedToken)
	e.moveEnd(s, l, g, until)
}
