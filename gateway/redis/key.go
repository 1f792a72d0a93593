package redis

import (
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

// foreignValue is returned for a key whose lock has a non-Redis holder or waiter.
const foreignValue = "lockstep: held through another protocol"

// state is a key's state in the engine; see lockstepv1.KeyState. The zero value is a free key.
type state struct {
	// token is the fencing token of the key's grant, or 0 if the key does not exist.
	token uint64
	// until is the log time at which the key expires, or 0 if it has no TTL.
	until int64
	// blocked is set if the lock has a non-Redis holder or waiter. In that case, token is 0.
	blocked bool
	data    string
}

func stateOf(m *lockstepv1.KeyState) state {
	return state{token: m.GetToken(), until: m.GetExpiresAtNs(), blocked: m.GetBlocked(), data: string(m.GetData())}
}

// key tracks a key's assumed state and pending change within a transaction.
type key struct {
	path string
	// was is the state before the transaction. Commands never modify it. It is a guess unless confirmed is set.
	was       state
	confirmed bool
	// action is the net change to the key, or 0 if it is unchanged. If action is put, data is the new
	// value. hold is the new TTL, or 0 if the key does not expire.
	//
	// Invariant: action is 0 if was.blocked is set, and is 0 or put if was.token is 0.
	action lockstepv1.KeyAction
	data   string
	hold   time.Duration
	// forced is set if the key is deleted or replaced without comparing its value, which is treated as a
	// forced release.
	forced bool
	// compared is set if the current command has read the value.
	compared bool
	// wanted is set if a command tries to create the key only if it does not exist, as a lock acquisition does.
	wanted bool
	// creations is the number of times that the transaction has created the key. It is used by undoesGrant.
	creations int
	// tokenRead is set if the current command has read the token of the new key. It must not delete the key afterwards.
	tokenRead bool
}

// These are the possible changes to a key. put creates it with a new token, hold changes only its TTL,
// and remove deletes it.
const (
	put    = lockstepv1.KeyAction_KEY_ACTION_PUT
	hold   = lockstepv1.KeyAction_KEY_ACTION_SET_EXPIRY
	remove = lockstepv1.KeyAction_KEY_ACTION_DELETE
)

// isAttempt reports whether the client is trying to acquire the key. A client that modifies an
// existing key is assumed to hold it already.
func (k *key) isAttempt() bool { return k.wanted && (k.was.token == 0 || k.action == 0) }

func (k *key) exists() bool {
	return k.action == put || k.action != remove && (k.was.token != 0 || k.was.blocked)
}

// value returns the value, or "" if the key does not exist.
func (k *key) value() string {
	switch {
	case k.action == put || k.action == remove:
		return k.data
	case k.was.blocked:
		return foreignValue
	default:
		return k.was.data
	}
}

// get returns the key's value. It also marks the value as compared, so that a subsequent delete is not
// treated as a forced release.
func (k *key) get() reply {
	k.compared = true
	if !k.exists() {
		return null
	}
	return bulk(k.value())
}

func (k *key) has(value string) bool { return k.get().Text == value && k.exists() }

// set sets the value and the TTL; 0 means no expiry. Setting the same value keeps the token, because Redlock extends keys this way.
func (k *key) set(value string, d time.Duration) error {
	switch {
	case len(value) > engine.MaxValueBytes:
		return errValueTooLong
	case k.exists() && k.value() == value:
		return k.expire(d)
	}
	if err := k.delete(); err != nil {
		return err
	}
	k.action, k.data, k.hold = put, value, d
	k.creations++
	return nil
}

// expire sets the TTL of an existing key; 0 means no expiry.
func (k *key) expire(d time.Duration) error {
	if k.was.blocked {
		return errBlocked(k.path)
	}
	k.hold = d
	if k.action != put {
		k.action = hold
	}
	return nil
}

func (k *key) delete() error {
	switch {
	case k.was.blocked:
		return errBlocked(k.path)
	case k.tokenRead:
		return errAfterToken
	case k.was.token == 0:
		k.action = 0
	case k.action == put || k.action == remove:
		k.action = remove
	default:
		k.action, k.forced = remove, !k.compared
	}
	k.data, k.hold = "", 0
	return nil
}
