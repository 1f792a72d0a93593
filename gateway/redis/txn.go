package redis

import (
	"slices"
	"time"

	"lockstep/engine"
)

// txnPhase is the stage of a transaction. It determines the assumed state of keys that the leader has not
// confirmed.
type txnPhase uint8

const (
	// phaseAssumeCached uses this node's cached state for unconfirmed keys. It is the initial phase.
	phaseAssumeCached txnPhase = iota
	// phaseAssumeAbsent assumes that unconfirmed keys do not exist. It is used when the cached state results in
	// a no-op or a permission error.
	phaseAssumeAbsent
	// phaseReplayWithTokens means that the changes are committed. One last run replaces
	// placeholders with the real fencing tokens, and must arrive at exactly the same changes.
	phaseReplayWithTokens
)

// scriptState tracks whether a script is running and whether it can still write.
type scriptState uint8

const (
	// scriptStateNotRunning means that the current command comes from the client.
	scriptStateNotRunning scriptState = iota
	// scriptStateRunning means that the current command comes from a script.
	scriptStateRunning
	// scriptStateWritesForbidden means that the running script has read the token of a key that is not
	// committed yet. It must neither write nor fail from now on, because the placeholder could end
	// up in a value or in an error message.
	scriptStateWritesForbidden
)

// batchPolicy controls whether the current command can share a transaction with other pipelined commands.
// It only increases while a command runs.
type batchPolicy uint8

const (
	batchPolicyAnyPosition batchPolicy = iota
	batchPolicyMustBeLast
	// batchPolicyOwnTxn means that the command needs a separate transaction, because it uses many keys or may
	// have failed due to earlier commands.
	batchPolicyOwnTxn
)

// txn is an optimistic transaction. It runs commands against assumed key states and collects their
// changes and replies. Runs have no effect on the cluster, so they can be repeated. conn.executeTxn
// validates the assumptions and commits the changes.
type txn struct {
	conn  *conn
	phase txnPhase
	// leaderConfirmedKeys holds the key states from the leader's latest response. They form a consistent
	// snapshot, whose log time is snapshotTime.
	leaderConfirmedKeys []txnKey
	snapshotTime        int64
	// cachedWallTime caches the wall-clock time so that re-executed commands see the same value. It is zero until
	// first used.
	cachedWallTime time.Time
	// tokensByPath maps the path of each created key to its fencing token. It is nil before the
	// phase phaseReplayWithTokens.
	tokensByPath map[string]uint64
	// lastKeyPath caches the path of the last key, because most scripts use one key several times.
	lastKeyPath struct {
		db         int
		name, path string
	}

	txnRunState
	commandState
}

// txnRunState is the transaction state that is reset each time the commands are re-executed.
type txnRunState struct {
	// keys holds every key that the run has read or written, at most engine.MaxKeysPerRequest.
	//
	// Invariant: the replies depend only on these keys. Each key becomes a condition in the request to the leader.
	keys []txnKey
	// declaredScriptKeys holds the KEYS of the last script.
	declaredScriptKeys []string
	// replies holds one reply for each command that is part of the transaction.
	replies []reply
	// savepoints is a stack; see pushSavepoint. It is empty between commands.
	savepoints []txnKey
	// selectedDB is the selected database. A script may change it temporarily.
	selectedDB int
	// scriptSteps counts interpreter steps, and scriptBytes counts the memory allocated by scripts.
	scriptSteps, scriptBytes int
	// hasReadTTL is set if a command read a key's remaining TTL, which a commit condition cannot verify.
	hasReadTTL bool
	// usedPlaceholderToken is set if a command got a placeholder instead of a token. Such replies
	// must never reach the client.
	usedPlaceholderToken bool
}

// commandState is the transaction state that is reset for each client command.
type commandState struct {
	// keysBeforeCommand is a copy of keys from the start of the command. Commands only append to
	// keys, so the indexes match.
	keysBeforeCommand []txnKey
	scriptState       scriptState
	batchPolicy       batchPolicy
	// isReadOnlyScript is the no-writes flag of the running script.
	isReadOnlyScript bool
	// limitErr is set if the command has exceeded a limit. It replaces the command's result, so a script
	// cannot catch it.
	limitErr error
}

// runCalls executes calls in order, stopping at the first call that cannot share the transaction. It always
// executes at least one call.
func (t *txn) runCalls(calls []commandCall) {
	t.txnRunState = txnRunState{keys: t.keys[:0], replies: t.replies[:0], savepoints: t.savepoints, selectedDB: t.conn.selectedDB}
	for i, c := range calls {
		t.commandState = commandState{keysBeforeCommand: append(t.keysBeforeCommand[:0], t.keys...)}
		usedPlaceholder := t.usedPlaceholderToken
		r, err := c.txnHandler(t, c.args)
		t.enforceKeyLimits()
		if i > 0 && (t.batchPolicy == batchPolicyOwnTxn || t.undoesEarlierKeyCreation()) {
			t.keys = append(t.keys[:0], t.keysBeforeCommand...)
			t.usedPlaceholderToken = usedPlaceholder
			return
		}
		if t.limitErr != nil {
			err = t.limitErr
		}
		if err != nil {
			t.rollBackKeys(t.keysBeforeCommand)
			t.usedPlaceholderToken = usedPlaceholder
		}
		t.replies = append(t.replies, replyOrError(r, err))
		for k := range t.keys {
			t.keys[k].wasValueRead, t.keys[k].wasTokenRead = false, false
		}
		if t.isFull() {
			return
		}
	}
}

// enforceKeyLimits moves a command with many keys to a separate transaction, and fails it if it
// creates too many keys.
func (t *txn) enforceKeyLimits() {
	if len(t.keys) <= maxBatchKeys {
		return
	}
	t.batchPolicy = batchPolicyOwnTxn
	created := 0
	for i := range t.keys {
		if t.keys[i].netChange == actionPut {
			created++
		}
	}
	if created > engine.MaxLocksPerRequest {
		t.failWithLimitError(errTooManyKeysWritten)
	}
}

func (t *txn) isFull() bool {
	if t.phase == phaseReplayWithTokens { // the replay must include every committed command
		return false
	}
	// stay within the request's CPU credit
	return t.batchPolicy != batchPolicyAnyPosition || t.scriptSteps > maxScriptStepsPerKey*max(1, len(t.keys))
}

func (t *txn) failWithLimitError(limit error) {
	t.limitErr = limit
	t.batchPolicy = batchPolicyOwnTxn
}

// undoesEarlierKeyCreation reports whether the current command has deleted or replaced a key that an
// earlier command created. Only the net change is committed, so the earlier command would report a
// lock that was never granted.
func (t *txn) undoesEarlierKeyCreation() bool {
	for i := range t.keysBeforeCommand {
		if t.keysBeforeCommand[i].netChange == actionPut &&
			(t.keys[i].netChange != actionPut || t.keys[i].createCount != t.keysBeforeCommand[i].createCount) {
			return true
		}
	}
	return false
}

// rollBackKeys restores the keys to an earlier state. Keys that were first accessed after that point remain in
// the transaction as commit conditions, because the command's error may depend on them.
func (t *txn) rollBackKeys(before []txnKey) {
	for i := copy(t.keys, before); i < len(t.keys); i++ {
		k := &t.keys[i]
		*k = txnKey{path: k.path, initialState: k.initialState, isStateConfirmed: k.isStateConfirmed}
	}
}

// runNestedCommand executes a command inside a script or MULTI. An error undoes only that command.
func (t *txn) runNestedCommand(c commandCall) reply {
	if !c.isWrite {
		return replyOrError(c.txnHandler(t, c.args))
	}
	mark := t.pushSavepoint()
	r, err := c.txnHandler(t, c.args)
	t.popSavepoint(mark, err)
	return replyOrError(r, err)
}

// pushSavepoint must be followed by popSavepoint.
func (t *txn) pushSavepoint() (mark int) {
	t.chargeSteps(len(t.keys) / 4)
	mark, t.savepoints = len(t.savepoints), append(t.savepoints, t.keys...)
	return mark
}

// popSavepoint also rolls back to the savepoint if err is not nil.
func (t *txn) popSavepoint(mark int, err error) {
	if err != nil {
		t.rollBackKeys(t.savepoints[mark:])
	}
	t.savepoints = t.savepoints[:mark]
}

func (t *txn) chargeSteps(steps int) {
	t.scriptSteps += steps
	t.conn.cpuDebt += cpuCostPerScriptStep * time.Duration(steps)
}

// keyByName returns the named key in the current database. The pointer is valid until the next call.
func (t *txn) keyByName(name string) *txnKey {
	if last := &t.lastKeyPath; last.path == "" || last.db != t.selectedDB || last.name != name {
		last.db, last.name, last.path = t.selectedDB, name, LockPathForKey(t.selectedDB, name)
	}
	return t.keyByPath(t.lastKeyPath.path)
}

func (t *txn) keyByPath(path string) *txnKey {
	t.chargeSteps(2 + len(path)/8 + len(t.keys)/4)
	if k := findKeyByPath(t.keys, path); k != nil {
		return k
	}
	if len(t.keys) == engine.MaxKeysPerRequest {
		t.failWithLimitError(errTooManyKeys)
		return new(txnKey)
	}
	next := txnKey{path: path}
	if known := findKeyByPath(t.leaderConfirmedKeys, path); known != nil {
		next = *known
	} else if t.phase != phaseAssumeAbsent {
		next.initialState = t.conn.server.keyCache.get(t.conn.principal(), path)
	}
	t.keys = append(t.keys, next)
	return &t.keys[len(t.keys)-1]
}

func findKeyByPath(keys []txnKey, path string) *txnKey {
	for i := range keys {
		if keys[i].path == path {
			return &keys[i]
		}
	}
	return nil
}

func (t *txn) hasChanges() bool {
	return slices.ContainsFunc(t.keys, func(k txnKey) bool { return k.netChange != 0 })
}

func (t *txn) hasUnconfirmedKeys() bool {
	return slices.ContainsFunc(t.keys, func(k txnKey) bool { return !k.isStateConfirmed })
}

// reliesOnCachedKey reports whether the transaction assumes that a key exists based only on the cache.
func (t *txn) reliesOnCachedKey() bool {
	return slices.ContainsFunc(t.keys, func(k txnKey) bool { return !k.isStateConfirmed && k.initialState.token != 0 })
}

// remainingTTL returns an existing key's TTL, or 0 if it does not expire. The TTL is always positive,
// because the key exists until its expiry has been logged.
func (t *txn) remainingTTL(k *txnKey) time.Duration {
	if k.netChange != 0 || k.initialState.expiresAt == 0 {
		return k.newTTL
	}
	t.hasReadTTL = true
	return min(max(time.Duration(k.initialState.expiresAt-t.snapshotTime), engine.MinHold), engine.MaxKeyTTL)
}

func (t *txn) wallTime() time.Time {
	if t.cachedWallTime.IsZero() {
		t.cachedWallTime = t.conn.server.clocks.Wall()
	}
	return t.cachedWallTime
}
