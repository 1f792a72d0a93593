package engine

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"lockstep/api/lockpath"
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
