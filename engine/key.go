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

// HasChanges reports whether the command has an action for any key.
func (c *ChangeKeys) HasChanges() bool {
	return slices.ContainsFunc(c.Keys, func(k KeyChange) bool { return k.Action != 0 })
}

// HasPuts reports whether the command would create a key.
func (c *ChangeKeys) HasPuts() bool {
	return slices.ContainsFunc(c.Keys, func(k KeyChange) bool { return k.Action == KeyPut })
}

func (c *ChangeKeys) fingerprint() uint64 { return binary.BigEndian.Uint64(c.SecretHash[:]) }

func (c *ChangeKeys) weight() (weight int) {
	for i := range c.Keys {
		weight += 1 + len(c.Keys[i].Path)/pathBytesPerWeight + len(c.Keys[i].Data)/bytesPerWeight
	}
	return max(1, weight)
}

func (c *ChangeKeys) validate() error {
	if len(c.Keys) == 0 || len(c.Keys) > MaxKeysPerRequest {
		return fmt.Errorf("invalid number of keys %d: must be between 1 and %d", len(c.Keys), MaxKeysPerRequest)
	}
	values := 0
	for i := range c.Keys {
		k := &c.Keys[i]
		if err := cmp.Or(checkPath(k.Path), k.validate()); err != nil {
			return err
		}
		if i > 0 && (k.Path <= c.Keys[i-1].Path || lockpath.Depth(k.Path) != lockpath.Depth(c.Keys[0].Path)) {
			return errors.New("key paths must be in ascending order and have the same number of segments")
		}
		if k.Action == KeyPut || k.Data != "" {
			values++
		}
	}
	if values > MaxLocksPerRequest {
		return fmt.Errorf("too many values in one request: %d (maximum %d)", values, MaxLocksPerRequest)
	}
	return cmp.Or(checkSecretAndPrincipal(c.SecretHash, c.Principal), c.client().validate())
}

func (k *KeyChange) validate() error {
	switch {
	case lockpath.Depth(k.Path) > baseQueueSlotCount:
		return fmt.Errorf("key path is too deep: %d segments (maximum %d)", lockpath.Depth(k.Path), baseQueueSlotCount)
	case k.Action > KeyDelete:
		return errors.New("unknown key action")
	case k.Action != 0 && k.ExpectedBlocked, k.Action > KeyPut && k.ExpectedToken == 0:
		return errors.New("the action is not valid for the key's expected state")
	case len(k.Data) > MaxValueBytes:
		return fmt.Errorf("value is too large: %d bytes (maximum %d)", len(k.Data), MaxValueBytes)
	case k.Hold != 0:
		return checkDuration("hold", k.Hold, MinHold, MaxKeyTTL)
	}
	return nil
}

const minKeyChangeBytes = 8

func (x codec) keyChanges(keys *[]KeyChange) codec {
	x = encodeOrDecodeLength(x, keys, minKeyChangeBytes)
	for i := range *keys {
		k := &(*keys)[i]
		x = x.string(&k.Path).token(&k.ExpectedToken).int((*int64)(&k.ExpectedExpiry)).bool(&k.ExpectedBlocked)
		x = x.byte((*byte)(&k.Action)).string(&k.Data).duration(&k.Hold).bool(&k.Forced)
	}
	return x
}

// DryRunKeys evaluates a valid command without applying it. If no key would change, it returns the
// response. Otherwise, needsLog is true and the command must be proposed. DryRunKeys updates internal
// caches, so it requires exclusive access to the engine.
func (e *Engine) DryRunKeys(c *ChangeKeys) (response Result, needsLog bool) {
	if c.IsRetry && c.HasChanges() {
		return nil, true
	}
	u := e.ensureUsage(c.Principal)
	defer e.dropUsageIfEmpty(u)
	response = e.validateKeyChanges(u, c)
	return response, response == nil
}

// IsAllowedKeyCreation reports whether a valid command creates exactly one key and passes the permission and quota
// checks. Like DryRunKeys, it requires exclusive access to the engine.
func (e *Engine) IsAllowedKeyCreation(c *ChangeKeys) bool {
	u, k := e.ensureUsage(c.Principal), &c.Keys[0]
	defer e.dropUsageIfEmpty(u)
	return len(c.Keys) == 1 && k.Action == KeyPut && k.ExpectedToken == 0 && e.checkRoutes(nil, c) == nil &&
		e.checkKeysReadable(u, c) == nil && e.checkKeyAction(u, nil, k) == nil && e.checkKeyCapacity(u, c) == nil
}

// validateKeyChanges returns nil if all changes can be applied. Otherwise, it returns a rejection or the
// current key states.
func (e *Engine) validateKeyChanges(u *principalUsage, c *ChangeKeys) Result {
	if rejection := e.checkKeysReadable(u, c); rejection != nil {
		return rejection
	}
	if rejection := e.checkRoutes(nil, c); rejection != nil {
		return rejection
	}
	var rejection Result
	for i := range c.Keys {
		k := &c.Keys[i]
		state, s := e.findKey(k.Path)
		if state.Token != k.ExpectedToken || state.ExpiresAt != k.ExpectedExpiry || state.Blocked != k.ExpectedBlocked {
			return e.keysResponse(c, false /* changed */)
		}
		if rejection == nil && k.Action != 0 {
			rejection = e.checkKeyAction(u, s, k)
		}
	}
	switch {
	case rejection != nil: // checked after the preconditions, since a caller with stale state may choose another action
		return rejection
	case !c.HasChanges():
		return e.keysResponse(c, false /* changed */)
	case c.HasPuts():
		return e.checkKeyCapacity(u, c)
	}
	return nil
}

// checkKeysReadable returns a rejection unless the principal can read every key in the command.
func (e *Engine) checkKeysReadable(u *principalUsage, c *ChangeKeys) Result {
	e.refreshPermissions(u)
	for i := range c.Keys {
		if k := &c.Keys[i]; !u.permissions.Allows(authz.Read, k.Path) {
			if k.Action == KeyPut {
				return e.rejectForbidden(authz.Acquire, k.Path)
			}
			return e.rejectForbidden(authz.Read, k.Path)
		}
	}
	return nil
}

// checkKeyAction returns a rejection if the action is not allowed. The key must be in the expected
// state. s is nil if the key does not exist.
func (e *Engine) checkKeyAction(u *principalUsage, s *session, k *KeyChange) Result {
	switch {
	case k.Action != KeyDelete && !u.permissions.Allows(authz.Acquire, k.Path):
		return e.rejectForbidden(authz.Acquire, k.Path)
	case s == nil:
		return nil
	case s.usage != u && !u.permissions.Allows(authz.Force, k.Path): // any reader can see the value, so it does not prove ownership
		return e.rejectForbidden(authz.Force, k.Path)
	case k.Action == KeyDelete, k.Action == KeySetExpiry && k.Hold != 0 &&
		(k.ExpectedExpiry == 0 || logtime.Add(e.logTime, k.Hold) <= k.ExpectedExpiry):
		return nil // the action does not extend the key's lifetime
	case k.Action == KeyPut && e.isKeyBlocked(k.Path, false /* grants */): // do not jump the queue
		return e.reject(ReasonHeld)
	}
	return e.checkLeaseStillHeld(s)
}

// checkKeyCapacity checks new keys against limits and quotas, treating them as one multi-lock request.
func (e *Engine) checkKeyCapacity(u *principalUsage, c *ChangeKeys) Result {
	w, memory := &e.buffers.candidateWaiter, requestReceiptBytes
	*w = waiter{requestedLocks: w.requestedLocks[:0], queueSlots: w.queueSlots}
	for i := range c.Keys {
		if k := &c.Keys[i]; k.Action == KeyPut {
			memory += leaseBytes + lockEntryBytes + len(k.Data)
			if k.ExpectedToken == 0 || e.findKeyLease(k.Path).usage != u {
				w.requestedLocks = append(w.requestedLocks, LockRequest{Path: k.Path, Mode: Exclusive})
			}
		}
	}
	if rejection := e.checkLimit(u.permissions, limitMemory, e.limits.MemoryBytes(), e.memoryBytes+memory,
		u.MemoryBytes+memory); rejection != nil {
		return rejection
	}
	if len(w.requestedLocks) == 0 {
		return nil
	}
	w.queueSlots = e.appendQueueSlots(w.queueSlots[:0], w.requestedLocks)
	return e.checkCapacity(&session{sessionProtocolState: &emptySessionProtocolState, usage: u}, w, false /* waits */)
}

func (e *Engine) keysResponse(c *ChangeKeys, changed bool) Result {
	response := &Keys{Changed: changed, Keys: make([]KeyState, len(c.Keys)), Time: e.logTime, Position: e.position()}
	for i := range c.Keys {
		state, s := e.findKey(c.Keys[i].Path)
		state.Created = s != nil && s.lease.requestFingerprint == c.fingerprint()
		response.Keys[i] = state
	}
	return response
}

// findKey returns the state of a key, and its record if it exists.
func (lr *lockReader) findKey(path string) (KeyState, *session) {
	if l, found := lr.findLock(path); found && l.holders.len() == 1 {
		for g := range l.holders.all() {
			if s, exists := cow.Get(&lr.sessions, g.session); exists && s.isKey() {
				return KeyState{Token: g.token, ExpiresAt: g.extras().expiresAt, Data: s.lease.keyValue}, s
			}
		}
	}
	return KeyState{Blocked: lr.isKeyBlocked(path, true /* grants */)}, nil
}

func (lr *lockReader) findKeyLease(path string) *session {
	_, s := lr.findKey(path)
	return s
}

// isKeyBlocked reports whether any waiter conflicts with a key, regardless of queue position. This ensures
// that one change in a command cannot wake a waiter that takes a lock needed by a later change. If
// grants is true, grants and lock delays are checked as well.
func (lr *lockReader) isKeyBlocked(path string, grants bool) bool {
	var buf [baseQueueSlotCount]queueSlot
	for _, p := range lr.appendQueueSlots(buf[:0], []LockRequest{{Path: path, Mode: Exclusive}}) {
		l, found := lr.findLock(p.path)
		if found && (grants && !mode.CompatibleWithAll(p.mode, l.heldModes.Modes()) ||
			l.queue != nil && !mode.CompatibleWithAll(p.mode, queue.Modes(&l.queue.waiters))) {
			return true
		}
	}
	return false
}

// A ChangeKeys receipt records whether the changes were applied.
var appliedChangeKeysReceipt, unappliedChangeKeysReceipt = requestReceipt{rejectReason: ReasonSecretReused},
	requestReceipt{rejectReason: ReasonCancelled}

func (e *Engine) changeKeys(c *ChangeKeys) Result {
	u := e.ensureUsage(c.Principal)
	if r, repeated := e.receiptStore.findReceipt(c.SecretHash); repeated {
		testprobe.Reached(testprobe.EngineKeyChangeRetried)
		defer e.dropUsageIfEmpty(u)
		if rejection := e.checkRoutes(nil, c); rejection != nil && r.rejectReason != appliedChangeKeysReceipt.rejectReason {
			return cmp.Or(e.checkKeysReadable(u, c), rejection) // do not report the state of keys owned by another cluster
		}
		return cmp.Or(e.checkKeysReadable(u, c), e.keysResponse(c, r.rejectReason == appliedChangeKeysReceipt.rejectReason))
	}
	if response := e.validateKeyChanges(u, c); response != nil {
		testprobe.Reached(testprobe.EngineKeyChangeFailedValidation)
		// Record a receipt so that a delayed duplicate cannot create an orphaned key.
		return cmp.Or(e.receiptStore.tryAddReceipt(c.SecretHash, c.Principal, unappliedChangeKeysReceipt), response)
	}
	if slices.ContainsFunc(c.Keys, func(k KeyChange) bool { return k.Action == KeyPut || k.Action == KeyDelete }) {
		// memory was checked earlier, or is freed by the deletion
		e.receiptStore.storeReceipt(e.logTime, c.SecretHash, u, appliedChangeKeysReceipt)
	} else {
		// Extending a key must succeed even at the memory limit. The receipt is optional because a retry
		// would see a different expiry and do nothing.
		_ = e.receiptStore.tryAddReceipt(c.SecretHash, c.Principal, appliedChangeKeysReceipt)
	}
	for i := range c.Keys {
		switch k := &c.Keys[i]; k.Action {
		case KeyPut:
			e.deleteKey(c, k)
			e.putKey(u, c, k)
		case KeySetExpiry:
			e.setKeyExpiry(k)
		case KeyDelete:
			e.deleteKey(c, k)
		}
	}
	return e.keysResponse(c, true /* changed */)
}

// deleteKey deletes a key if it exists.
func (e *Engine) deleteKey(c *ChangeKeys, k *KeyChange) {
	if k.ExpectedToken == 0 {
		return
	}
	if !k.Forced && e.findKeyLease(k.Path).client.Principal == c.Principal {
		e.endGrant(k.Path, k.ExpectedToken, EndReleased)
		return
	}
	by := &Revoker{Client: new(c.client()), Reason: "the key was deleted"}
	if k.Action == KeyPut {
		by.Reason = "the key was overwritten"
	}
	e.endGrantWithRevoker(k.Path, k.ExpectedToken, EndBroken, by)
}

func (e *Engine) putKey(u *principalUsage, c *ChangeKeys, k *KeyChange) {
	s := e.createLease(u, c.client(), [32]byte{}, k.Hold, leaseState{requestFingerprint: c.fingerprint(), path: k.Path, keyValue: k.Data})
	w := &e.buffers.candidateWaiter
	*w = waiter{
		session: s.id, owner: leaseOwner, holdLimit: k.Hold, ownerAge: e.assignOwnerAge(s, leaseOwner),
		requestedLocks: append(w.requestedLocks[:0], LockRequest{Path: k.Path, Mode: Exclusive}), queueSlots: w.queueSlots,
	}
	w.queueSlots = e.appendQueueSlots(w.queueSlots[:0], w.requestedLocks)
	e.issueGrants(s, w)
}

func (e *Engine) setKeyExpiry(k *KeyChange) {
	s, until := e.mutableSession(e.findKeyLease(k.Path)), LogTime(0)
	s.longestLeaseTTL = max(s.longestLeaseTTL, s.ttl)
	s.ttl = k.Hold
	if k.Hold != 0 {
		until = logtime.Add(e.logTime, k.Hold)
	}
	l, _ := e.findLock(k.Path)
	g, _ := l.holders.get(k.ExpectedToken)
	e.setGrantExpiry(s, l, g, until)
}
