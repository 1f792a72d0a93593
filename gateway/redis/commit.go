package redis

import (
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"time"

	"lockstep/api/lockpath"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/serve"
)

// maxBatchRoundTrips is the number of round trips after which a pipelined batch is split, so that one
// contended key does not delay every command in the batch.
const maxBatchRoundTrips = 3

const (
	// maxBatchKeys limits the number of keys in a batched transaction. A single command can exceed it
	// but is charged for the memory.
	maxBatchKeys = engine.MaxLocksPerRequest
	// maxKeyAndValueBytes is the maximum combined size of a key's path and value.
	maxKeyAndValueBytes = lockpath.MaxBytes + engine.MaxValueBytes
	// minKeysBeforePrefetch is the number of keys that a script must read before the others are
	// prefetched.
	minKeysBeforePrefetch = 4
)

// executePipeline executes key commands and writes their replies. It batches as many commands as possible
// into each transaction so that they share a log entry.
func (c *conn) executePipeline(calls []commandCall) {
	transact := c.executeTxn
	if len(calls) >= minThrottledPipeline {
		transact = c.executeTxnThrottled
	}
	var move keyMoveRetrier
	for limit := len(calls); len(calls) > 0 && c.isActive(); {
		n, err := transact(calls[:min(limit, len(calls))])
		switch {
		case err == nil:
			c.sendReplies(c.txn.replies)
		case n > 1 && !errors.Is(err, errUnknownOutcome) && !errors.Is(err, errTokenUnknown):
			limit, n = n/2, 0 // nothing took effect, and a single command may be to blame: retry with half as many
		case len(calls) == 1 && errors.Is(err, errKeysMoving) && move.sleepBeforeRetry(c):
			n = 0
		default:
			c.sendReplies(slices.Repeat([]reply{errorReply(err)}, n))
		}
		c.txn.reset()
		c.settleResourceCharges()
		calls = calls[n:]
	}
}

// sendReplies writes replies. Large ones are charged to the principal until the client has read them.
func (c *conn) sendReplies(replies []reply) {
	if size := estimateReplyBytes(replies); size <= bufferSize {
		c.writer.writeReplies(replies)
	} else if c.login.reserveMemory(size) != nil {
		c.closeWithError(errNoCapacityForReply)
	} else {
		c.writer.writeReplies(replies)
		c.reserveMemory(-size)
	}
}

// executeTxn executes the first n calls atomically. On success, c.txn.replies holds their replies.
// The caller must call txn.reset.
//
// The calls run against guessed key states, and the cluster commits the changes only if the guess was
// correct. Otherwise it returns a linearizable read, and the calls are re-executed against that.
// Replies and changes therefore never depend on a wrong guess.
func (c *conn) executeTxn(calls []commandCall) (n int, err error) {
	t := &c.txn
	t.runCalls(calls)
	if !t.hasChanges() && t.reliesOnCachedKey() {
		t.phase = phaseAssumeAbsent // a round trip is needed anyway, and the key may have been released
		t.runCalls(calls)
		t.phase = phaseAssumeCached
	}
	deadline := c.server.clocks.Mono.Now().Add(commandTimeout)
	for round := 0; t.hasChanges() || t.hasUnconfirmedKeys(); round++ {
		n = len(t.replies)
		if n > 1 && round >= maxBatchRoundTrips {
			return n, errKeyContention // executePipeline splits the batch
		}
		if round > 0 && c.server.clocks.Mono.Until(deadline) < serve.MinRetryInterval {
			return n, errKeyContention
		}
		if t.mayUndoLaterCommand() {
			c.sawOutage = true
			return n, errMayBeStale
		}
		response, err := c.submitTxn(len(calls) == 1, deadline)
		if errors.Is(err, errKeysMoving) && t.hasChanges() && t.hasUnconfirmedKeys() { // draining only blocks new keys, and this key may exist
			response, err = c.sendRequest(t.buildRequest(false /* changes */), false /* changes */, deadline)
		}
		switch {
		case errors.Is(err, errNoPerm) && t.reliesOnCachedKey(): // a script may have built the path from a value that is now gone or hidden
			t.phase = phaseAssumeAbsent
		case err != nil:
			return n, err
		default:
			t.recordKeyStates(response.GetKeys())
			if response.GetKeys().GetChanged() {
				return n, t.fillInTokens(calls[:n], response.GetKeys())
			}
		}
		t.runCalls(calls)
	}
	return len(t.replies), nil
}

// submitTxn sends the transaction to the leader as a read or a conditional write. isOnlyCommand is true
// if no other commands are pending.
func (c *conn) submitTxn(isOnlyCommand bool, deadline time.Time) (*lockstepv1.NodeFrame, error) {
	t := &c.txn
	changes := t.hasChanges()
	if t.hasReadTTL && t.hasUnconfirmedKeys() {
		changes = false // the leader cannot validate a guessed TTL, so read the key first
	}
	if t.prefetchScriptKeys() {
		changes = false
	}
	if len(t.keys) > maxBatchKeys {
		if err := c.reserveCommandMemory(t.scriptBytes + len(t.keys)*maxKeyAndValueBytes); err != nil {
			return nil, err
		}
	}
	if changes && t.isSingleKeyAcquire() {
		return c.submitAcquire(isOnlyCommand, deadline)
	}
	return c.sendRequest(t.buildRequest(changes), changes, deadline)
}

// prefetchScriptKeys adds all of a script's KEYS to the transaction if the script keeps accessing
// new keys, and reports whether any were added. Otherwise a script that searches for a free key
// would need one round trip per key.
func (t *txn) prefetchScriptKeys() bool {
	used := len(t.keys)
	if len(t.replies) == 1 && len(t.leaderConfirmedKeys) >= minKeysBeforePrefetch && t.hasUnconfirmedKeys() {
		for _, name := range t.declaredScriptKeys {
			t.keyByName(name)
		}
	}
	return len(t.keys) > used
}

// buildRequest builds the ChangeKeys request for the transaction. If changes is false, the request only
// reads the keys. It also sorts t.keys to match the response order.
func (t *txn) buildRequest(changes bool) *lockstepv1.ClientFrame {
	c := t.conn
	binary.BigEndian.PutUint64(c.idempotencySecret[:], binary.BigEndian.Uint64(c.idempotencySecret[:])+1)
	t.sortKeys()
	m := &lockstepv1.ChangeKeys{Secret: slices.Clone(c.idempotencySecret[:]), Label: c.holderLabel, Host: c.clientHost}
	for i := range t.keys {
		k := &t.keys[i]
		change := &lockstepv1.KeyChange{
			Path: k.path, ExpectedToken: k.initialState.token, ExpectedExpiryNs: k.initialState.expiresAt,
			ExpectedBlocked: k.initialState.heldByOtherProtocol,
		}
		change.IsAcquireAttempt = k.isAcquireAttempt() && (!k.isStateConfirmed || k.netChange == actionPut) // don't count a failed attempt twice
		m.Keys = append(m.Keys, change)
		if changes {
			change.Action, change.Forced = k.netChange, k.isForcedRelease
			change.Data = []byte(k.newValue)
			change.HoldNs = int64(k.newTTL)
		}
	}
	return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ChangeKeys{ChangeKeys: m}}
}

func (t *txn) sortKeys() {
	slices.SortFunc(t.keys, func(a, b txnKey) int { return strings.Compare(a.path, b.path) })
}

// recordKeyStates saves the key states from the leader's response for use when the commands are re-executed. If
// the transaction was committed, it saves the states from before the commit.
func (t *txn) recordKeyStates(response *lockstepv1.Keys) {
	t.leaderConfirmedKeys = t.leaderConfirmedKeys[:0]
	now := t.conn.server.clocks.Boot()
	for i, m := range response.GetKeys() {
		k := txnKey{path: t.keys[i].path, initialState: keyStateFromProto(m), isStateConfirmed: true}
		t.conn.server.keyCache.put(t.conn.principal(), k.path, k.initialState, t.keys[i].initialState.token, now)
		if response.GetChanged() {
			k.initialState = t.keys[i].initialState
		} else {
			t.snapshotTime = response.GetTimeNs()
		}
		t.leaderConfirmedKeys = append(t.leaderConfirmedKeys, k)
	}
}

// fillInTokens re-executes committed calls to replace placeholders with the fencing tokens assigned by
// the cluster.
func (t *txn) fillInTokens(calls []commandCall, response *lockstepv1.Keys) error {
	if !t.usedPlaceholderToken {
		return nil
	}
	done := slices.Clone(t.keys)
	t.phase = phaseReplayWithTokens
	t.tokensByPath = map[string]uint64{}
	for i, m := range response.GetKeys() {
		done[i].isStateConfirmed = true
		if m.GetCreated() {
			t.tokensByPath[done[i].path] = m.GetToken()
		}
	}
	t.runCalls(calls)
	t.sortKeys()
	if t.usedPlaceholderToken || len(t.replies) != len(calls) || !slices.Equal(t.keys, done) {
		return errTokenUnknown
	}
	return nil
}

// reset prepares for the next transaction. It drops large buffers, so that idle connections stay small.
func (t *txn) reset() {
	*t = txn{
		conn:                t.conn,
		leaderConfirmedKeys: clearForReuse(t.leaderConfirmedKeys),
		txnRunState:         txnRunState{keys: clearForReuse(t.keys), replies: clearForReuse(t.replies), savepoints: clearForReuse(t.savepoints)},
		commandState:        commandState{keysBeforeCommand: clearForReuse(t.keysBeforeCommand)},
	}
}

// clearForReuse clears a small slice for reuse and returns nil for a large one.
func clearForReuse[T any](buf []T) []T {
	if cap(buf) > 8 {
		return nil
	}
	clear(buf[:cap(buf)])
	return buf[:0]
}
