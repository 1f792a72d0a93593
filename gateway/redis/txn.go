package redis

import (
	"slices"
	"time"

	"lockstep/engine"
)

// phase is the stage of a transaction. It determines the assumed state of keys that the leader has not
// confirmed.
type phase uint8

const (
	// guessCached uses this node's cached state for unconfirmed keys. It is the initial phase.
	guessCached phase = iota
	// guessFree assumes that unconfirmed keys do not exist. It is used when the cached state results in
	// a no-op or a permission error.
	guessFree
	// replayTokens means that the changes are committed. One last run replaces placeholders with the real fencing tokens, and
	// must arrive at exactly the same changes.
	replayTokens
)

// scriptState tracks whether a script is running and whether it can still write.
type scriptState uint8

const (
	// noScript means that the current command comes from the client.
	noScript scriptState = iota
	// scriptRunning means that the current command comes from a script.
	scriptRunning
	// scriptSealed means that the running script has read the token of a key that is not committed yet. It must neither write
	// nor fail from now on, because the placeholder could end up in a value or in an error message.
	scriptSealed
)

// batching controls whether the current command can share a transaction with other pipelined commands.
// It only increases while a command runs.
type batching uint8

const (
	// batchAnywhere means that the command can appear anywhere in a transaction.
	batchAnywhere batching = iota
	// batchLast means that the command must be the last in its transaction.
	batchLast
	// batchAlone means that the command needs a separate transaction, because it uses many keys or may
	// have failed due to earlier commands.
	batchAlone
)

// txn is an optimistic transaction. It runs commands against assumed key states and collects their
// changes and replies. Runs have no effect on the cluster, so they can be repeated. conn.transact
// validates the assumptions and commits the changes.
type txn struct {
	conn  *conn
	phase phase
	// known holds the key states from the leader's latest response. They form a consistent snapshot,
	// whose log time is stored in now.
	known []key
	now   int64
	// wall caches the wall-clock time so that re-executed commands see the same value. It is zero until
	// first used.
	wall time.Time
	// tokens maps the path of each created key to its fencing token. It is nil before the phase replayTokens.
	tokens map[string]uint64
	// last caches the path of the last key, because most scripts use one key several times.
	last struct {
		db         int
		name, path string
	}

	runState
	commandState
}

// runState is the transaction state that is reset each time the commands are re-executed.
type runState struct {
	// keys holds every key that the run has read or written, at most engine.MaxKeysPerRequest.
	//
	// Invariant: the replies depend only on these keys. Each key becomes a condition in the request to the leader.
	keys []key
	// declared holds the KEYS of the last script.
	declared []string
	// replies holds one reply for each command that is part of the transaction.
	replies []reply
	// saved is the stack of savepoints; see save. It is empty between commands.
	saved []key
	// db is the selected database. A script may change it temporarily.
	db int
	// steps counts interpreter steps, and bytes counts the memory allocated by scripts.
	steps, bytes int
	// readTTL is set if a command read a key's remaining TTL, which a commit condition cannot verify.
	readTTL bool
	// usedPlaceholder is set if a command got a placeholder instead of a token. Such replies must never reach the client.
	usedPlaceholder bool
}

// commandState is the transaction state that is reset for each client command.
type commandState struct {
	// before is a copy of keys from the start of the command. Commands only append to keys, so the indexes match.
	before   []key
	script   scriptState
	batching batching
	// noWrites is the no-writes flag of the running script.
	noWrites bool
	// limitErr is set if the command has exceeded a limit. It replaces the command's result, so a script
	// cannot catch it.
	limitErr error
}

// run executes calls in order, stopping at the first call that cannot share the transaction. It always
// executes at least one call.
func (t *txn) run(calls []call) {
	t.runState = runState{keys: t.keys[:0], replies: t.replies[:0], saved: t.saved, db: t.conn.db}
	for i, c := range calls {
		t.commandState = commandState{before: append(t.before[:0], t.keys...)}
		usedPlaceholder := t.usedPlaceholder
		r, err := c.onKeys(t, c.args)
		t.checkSize()
		if i > 0 && (t.batching == batchAlone || t.undoesGrant()) {
			t.keys = append(t.keys[:0], t.before...)
			t.usedPlaceholder = usedPlaceholder
			return
		}
		if t.limitErr != nil {
			err = t.limitErr
		}
		if err != nil {
			t.undo(t.before)
			t.usedPlaceholder = usedPlaceholder
		}
		t.replies = append(t.replies, replyOrError(r, err))
		for k := range t.keys {
			t.keys[k].compared, t.keys[k].tokenRead = false, false
		}
		if t.full() {
			return
		}
	}
}

// checkSize moves a command with many keys to a separate transaction, and fails it if it creates too many keys.
func (t *txn) checkSize() {
	if len(t.keys) <= maxBatchKeys {
		return
	}
	t.batching = batchAlone
	created := 0
	for i := range t.keys {
		if t.keys[i].action == put {
			created++
		}
	}
	if created > engine.MaxLocksPerRequest {
		t.exceed(errTooManyValues)
	}
}

// full reports whether the transaction cannot accept more commands.
func (t *txn) full() bool {
	if t.phase == replayTokens { // the replay must include every committed command
		return false
	}
	return t.batching != batchAnywhere || t.steps > stepsPerKey*max(1, len(t.keys)) // stay within the request's CPU credit
}

// exceed makes the current command fail because it has reached a limit.
func (t *txn) exceed(limit error) {
	t.limitErr = limit
	t.batching = batchAlone
}

// undoesGrant reports whether the current command has deleted or replaced a key that an earlier command created. Only the net
// change is committed, so the earlier command would report a lock that was never granted.
func (t *txn) undoesGrant() bool {
	for i := range t.before {
		if t.before[i].action == put && (t.keys[i].action != put || t.keys[i].creations != t.before[i].creations) {
			return true
		}
	}
	return false
}

// undo restores the keys to an earlier state. Keys that were first accessed after that point remain in
// the transaction as commit conditions, because the command's error may depend on them.
func (t *txn) undo(before []key) {
	for i := copy(t.keys, before); i < len(t.keys); i++ {
		k := &t.keys[i]
		*k = key{path: k.path, was: k.was, confirmed: k.confirmed}
	}
}

// nested executes a command inside a script or MULTI. An error undoes only that command.
func (t *txn) nested(c call) reply {
	if !c.writes {
		return replyOrError(c.onKeys(t, c.args))
	}
	mark := t.save()
	r, err := c.onKeys(t, c.args)
	t.restore(mark, err)
	return replyOrError(r, err)
}

// save pushes a savepoint. The caller must call restore.
func (t *txn) save() (mark int) {
	t.charge(len(t.keys) / 4)
	mark, t.saved = len(t.saved), append(t.saved, t.keys...)
	return mark
}

// restore pops a savepoint, and rolls back to it if err is not nil.
func (t *txn) restore(mark int, err error) {
	if err != nil {
		t.undo(t.saved[mark:])
	}
	t.saved = t.saved[:mark]
}

func (t *txn) charge(steps int) {
	t.steps += steps
	t.conn.work += costPerStep * time.Duration(steps)
}

// key returns the named key in the current database. The pointer is valid until the next call.
func (t *txn) key(name string) *key {
	if last := &t.last; last.path == "" || last.db != t.db || last.name != name {
		last.db, last.name, last.path = t.db, name, Path(t.db, name)
	}
	return t.keyAt(t.last.path)
}

func (t *txn) keyAt(path string) *key {
	t.charge(2 + len(path)/8 + len(t.keys)/4)
	if k := find(t.keys, path); k != nil {
		return k
	}
	if len(t.keys) == engine.MaxKeysPerRequest {
		t.exceed(errTooManyKeys)
		return new(key)
	}
	next := key{path: path}
	if known := find(t.known, path); known != nil {
		next = *known
	} else if t.phase != guessFree {
		next.was = t.conn.server.guesses.of(t.conn.principal(), path)
	}
	t.keys = append(t.keys, next)
	return &t.keys[len(t.keys)-1]
}

func find(keys []key, path string) *key {
	for i := range keys {
		if keys[i].path == path {
			return &keys[i]
		}
	}
	return nil
}

// changes reports whether the transaction modifies any key.
func (t *txn) changes() bool {
	return slices.ContainsFunc(t.keys, func(k key) bool { return k.action != 0 })
}

// guessed reports whether the transaction depends on a key state that the leader has not confirmed.
func (t *txn) guessed() bool {
	return slices.ContainsFunc(t.keys, func(k key) bool { return !k.confirmed })
}

// usedCache reports whether the transaction assumes that a key exists based only on the cache.
func (t *txn) usedCache() bool {
	return slices.ContainsFunc(t.keys, func(k key) bool { return !k.confirmed && k.was.token != 0 })
}

// remaining returns an existing key's TTL, or 0 if it does not expire. The TTL is always positive,
// because the key exists until its expiry has been logged.
func (t *txn) remaining(k *key) time.Duration {
	if k.action != 0 || k.was.until == 0 {
		return k.hold
	}
	t.readTTL = true
	return min(max(time.Duration(k.was.until-t.now), engine.MinHold), engine.MaxKeyTTL)
}

func (t *txn) wallTime() time.Time {
	if t.wall.IsZero() {
		t.wall = t.conn.server.clocks.Wall()
	}
	return t.wall
}
