package redismodel

import (
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// LinearizationPoint holds the key states at a point where Redis commands may have taken effect.
type LinearizationPoint struct {
	// KeyStates maps paths to known key states.
	KeyStates map[string]history.KeyState
	// NewKeyTokens maps paths to the tokens of newly created keys.
	NewKeyTokens map[string]uint64
	// MinLogTime and MaxLogTime bound the log time used to compute remaining TTLs.
	MinLogTime, MaxLogTime time.Duration
}

// ChangeSet collects the key changes of consecutive commands at one LinearizationPoint.
type ChangeSet struct {
	linearizationPoint *LinearizationPoint
	keysByPath         map[string]*trackedKey
	// isInfeasible is set if the commands cannot have run at this point, because one of them used a key
	// with an unknown state or needed earlier changes to be committed first.
	isInfeasible bool
}

// NewChangeSet returns an empty change set based on point.
func NewChangeSet(point *LinearizationPoint) *ChangeSet {
	return &ChangeSet{linearizationPoint: point, keysByPath: map[string]*trackedKey{}}
}

// ttlRange is a range of possible TTLs. The zero value means no expiry.
type ttlRange struct{ min, max time.Duration }

type trackedKey struct {
	initialState history.KeyState
	exists       bool
	value        string
	ttl          ttlRange
	// wasCreated is set if the key needs a new token, and ttlChanged if it needs a new expiry time.
	wasCreated, ttlChanged bool
	// createdByEarlierCommand is set if an earlier command created the key, and removedAfterCreate if a later
	// command then removed it.
	createdByEarlierCommand, removedAfterCreate bool
	// wasValueRead is set if the current command read the value. removedWithoutRead is set if the old key was
	// removed without being read.
	wasValueRead, removedWithoutRead bool
}

// nonRedisHolderValue is the placeholder value for a key whose lock is held or requested
// through another protocol.
const nonRedisHolderValue = "lockstep: held through another protocol"

func (cs *ChangeSet) loadKey(path string) *trackedKey {
	if cs.keysByPath[path] == nil {
		initial, known := cs.linearizationPoint.KeyStates[path]
		cs.isInfeasible = cs.isInfeasible || !known
		k := &trackedKey{initialState: initial, exists: initial.Token != 0 || initial.Blocked, value: initial.Data}
		if initial.Blocked {
			k.value = nonRedisHolderValue
		}
		if initial.ExpiresAt != 0 {
			k.ttl = ttlRange{
				max(initial.ExpiresAt-cs.linearizationPoint.MaxLogTime, time.Millisecond),
				max(initial.ExpiresAt-cs.linearizationPoint.MinLogTime, time.Millisecond),
			}
		}
		cs.keysByPath[path] = k
	}
	return cs.keysByPath[path]
}

// runAtomically runs a command and rolls it back if it fails. Modifying a key that is blocked by another
// protocol always fails.
func (cs *ChangeSet) runAtomically(command func() ReplyPattern) ReplyPattern {
	before := map[string]*trackedKey{}
	for path, k := range cs.keysByPath {
		before[path] = new(*k)
	}
	reply := command()
	for _, k := range cs.keysByPath {
		if k.initialState.Blocked && (k.wasCreated || k.ttlChanged || !k.exists) {
			reply = errorReply
		}
	}
	if reply.isError() {
		cs.keysByPath = before
	}
	return reply
}

// endCommand resets the per-command state. It must be called after each client command.
func (cs *ChangeSet) endCommand() {
	for _, k := range cs.keysByPath {
		cs.isInfeasible = cs.isInfeasible || k.removedAfterCreate
		k.wasValueRead, k.createdByEarlierCommand = false, k.wasCreated
	}
}

// NetEffectEquals reports whether the net effect of the commands so far is exactly the given changes.
func (cs *ChangeSet) NetEffectEquals(changes []history.KeyChange) bool {
	for path, k := range cs.keysByPath {
		if k.netAction() != 0 && !slices.ContainsFunc(changes, func(c history.KeyChange) bool { return c.Path == path }) {
			return false
		}
	}
	return !cs.isInfeasible && !slices.ContainsFunc(changes, func(c history.KeyChange) bool { return !cs.loadKey(c.Path).matchesChange(c) })
}

func (k *trackedKey) netAction() history.KeyAction {
	switch {
	case k.wasCreated:
		return history.KeyPut
	case k.ttlChanged:
		return history.KeySetExpiry
	case !k.exists && k.initialState.Token != 0:
		return history.KeyDelete
	}
	return 0
}

func (k *trackedKey) matchesChange(c history.KeyChange) bool {
	ttlMatches := k.ttl.min <= c.Hold && c.Hold <= k.ttl.max
	return c.Action == k.netAction() && c.Forced == k.removedWithoutRead && (c.Action == 0 || ttlMatches) &&
		(!k.wasCreated || c.Data == k.value)
}

func (k *trackedKey) valueReply() ReplyPattern {
	if !k.exists {
		return nullReply
	}
	return textReply("$" + k.value)
}

// satisfiesCondition reports whether the key satisfies a command's conditional options, such as NX.
func (k *trackedKey) satisfiesCondition(options []string) bool {
	for i, option := range options {
		switch option {
		case "NX":
			return !k.exists
		case "XX":
			return k.exists
		case "IFEQ":
			k.wasValueRead = true
			return k.exists && k.value == options[i+1]
		case "IFNE":
			return !k.exists || k.value != options[i+1]
		}
	}
	return true
}

// set writes the key. Its token is preserved if the value does not change.
func (k *trackedKey) set(value string, t ttlRange) {
	if !k.exists || k.value != value {
		k.remove()
		k.exists, k.wasCreated = true, true
	}
	k.value = value
	k.ttl, k.ttlChanged = t, true
}

func (k *trackedKey) remove() {
	if k.exists && !k.wasCreated {
		k.removedWithoutRead = !k.wasValueRead
	}
	*k = trackedKey{
		initialState: k.initialState, wasValueRead: k.wasValueRead, removedWithoutRead: k.removedWithoutRead,
		removedAfterCreate: k.removedAfterCreate || k.createdByEarlierCommand,
	}
}
