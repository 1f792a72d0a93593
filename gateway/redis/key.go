package redis

import (
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

// nonRedisHolderValue is returned for a key whose lock has a non-Redis holder or waiter.
const nonRedisHolderValue = "lockstep: held through another protocol"

// keyState is a key's state in the engine; see lockstepv1.KeyState. The zero value is a free key.
type keyState struct {
	// token is the fencing token of the key's grant, or 0 if the key does not exist.
	token uint64
	// expiresAt is the log time at which the key expires, or 0 if it has no TTL.
	expiresAt int64
	// heldByOtherProtocol is set if the lock has a non-Redis holder or waiter. In that case, token is 0.
	heldByOtherProtocol bool
	value               string
}

func keyStateFromProto(m *lockstepv1.KeyState) keyState {
	return keyState{token: m.GetToken(), expiresAt: m.GetExpiresAtNs(), heldByOtherProtocol: m.GetBlocked(), value: string(m.GetData())}
}

// txnKey tracks a key's assumed state and pending change within a transaction.
type txnKey struct {
	path string
	// initialState is the state before the transaction. Commands never modify it. It is a guess
	// unless isStateConfirmed is set.
	initialState     keyState
	isStateConfirmed bool
	// netChange is 0 if the key is unchanged. If it is actionPut, newValue is the new value. newTTL is
	// 0 if the key does not expire.
	//
	// Invariant: netChange is 0 if initialState.heldByOtherProtocol is set, and is 0 or actionPut if
	// initialState.token is 0.
	netChange lockstepv1.KeyAction
	newValue  string
	newTTL    time.Duration
	// isForcedRelease is set if the key is deleted or replaced without comparing its value, which is treated as a
	// forced release.
	isForcedRelease bool
	// wasValueRead is set if the current command has read the value.
	wasValueRead bool
	// isCreateIfAbsent is set if a command tries to create the key only if it does not exist, as a
	// lock acquisition does.
	isCreateIfAbsent bool
	// createCount is the number of times that the transaction has created the key. It is used by
	// undoesEarlierKeyCreation.
	createCount int
	// wasTokenRead is set if the current command has read the token of the new key. It must not
	// delete the key afterwards.
	wasTokenRead bool
}

// These are the possible changes to a key. actionPut creates it with a new token.
const (
	actionPut    = lockstepv1.KeyAction_KEY_ACTION_PUT
	actionSetTTL = lockstepv1.KeyAction_KEY_ACTION_SET_EXPIRY
	actionDelete = lockstepv1.KeyAction_KEY_ACTION_DELETE
)

// isAcquireAttempt reports whether the client is trying to acquire the key. A client that modifies an
// existing key is assumed to hold it already.
func (k *txnKey) isAcquireAttempt() bool {
	return k.isCreateIfAbsent && (k.initialState.token == 0 || k.netChange == 0)
}

func (k *txnKey) exists() bool {
	return k.netChange == actionPut || k.netChange != actionDelete && (k.initialState.token != 0 || k.initialState.heldByOtherProtocol)
}

// value returns the value, or "" if the key does not exist.
func (k *txnKey) value() string {
	switch {
	case k.netChange == actionPut || k.netChange == actionDelete:
		return k.newValue
	case k.initialState.heldByOtherProtocol:
		return nonRedisHolderValue
	default:
		return k.initialState.value
	}
}

// readValue returns the key's value. It also marks the value as compared, so that a subsequent delete is not
// treated as a forced release.
func (k *txnKey) readValue() reply {
	k.wasValueRead = true
	if !k.exists() {
		return nullReply
	}
	return bulkReply(k.value())
}

func (k *txnKey) hasValue(value string) bool { return k.readValue().Text == value && k.exists() }

// set sets the value and the TTL; 0 means no expiry. Setting the same value keeps the token, because Redlock extends keys this way.
func (k *txnKey) set(value string, d time.Duration) error {
	switch {
	case len(value) > engine.MaxValueBytes:
		return errValueTooLong
	case k.exists() && k.value() == value:
		return k.setTTL(d)
	}
	if err := k.delete(); err != nil {
		return err
	}
	k.netChange, k.newValue, k.newTTL = actionPut, value, d
	k.createCount++
	return nil
}

// setTTL sets the TTL of an existing key; 0 means no expiry.
func (k *txnKey) setTTL(d time.Duration) error {
	if k.initialState.heldByOtherProtocol {
		return errHeldByOtherProtocol(k.path)
	}
	k.newTTL = d
	if k.netChange != actionPut {
		k.netChange = actionSetTTL
	}
	return nil
}

func (k *txnKey) delete() error {
	switch {
	case k.initialState.heldByOtherProtocol:
		return errHeldByOtherProtocol(k.path)
	case k.wasTokenRead:
		return errWriteAfterTokenRead
	case k.initialState.token == 0:
		k.netChange = 0
	case k.netChange == actionPut || k.netChange == actionDelete:
		k.netChange = actionDelete
	default:
		k.netChange, k.isForcedRelease = actionDelete, !k.wasValueRead
	}
	k.newValue, k.newTTL = "", 0
	return nil
}
