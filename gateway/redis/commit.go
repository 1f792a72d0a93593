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

// maxBatchRounds is the number of round trips after which a pipelined batch is split, so that one
// contended key does not delay every command in the batch.
const maxBatchRounds = 3

const (
	// maxBatchKeys limits the number of keys in a batched transaction. A single command can exceed it
	// but is charged for the memory.
	maxBatchKeys = engine.MaxLocksPerRequest
	// maxKeyBytes is the maximum combined size of a key's path and value.
	maxKeyBytes = lockpath.MaxBytes + engine.MaxValueBytes
	// prefetchAfter is the number of keys that a script must read before prefetch reads the others.
	prefetchAfter = 4
)

// pipeline executes key commands and writes their replies. It batches as many commands as possible
// into each transaction so that they share a log entry.
func (c *conn) pipeline(calls []call) {
	transact := c.transact
	if len(calls) >= longPipeline {
		transact = c.transactInTurn
	}
	var move moveWait
	for limit := len(calls); len(calls) > 0 && c.active(); {
		n, err := transact(calls[:min(limit, len(calls))])
		switch {
		case err == nil:
			c.send(c.txn.replies)
		case n > 1 && !errors.Is(err, errInDoubt) && !errors.Is(err, errTokenLost):
			limit, n = n/2, 0 // nothing took effect, and a single command may be to blame: retry with half as many
		case len(calls) == 1 && errors.Is(err, errMoving) && move.pause(c):
			n = 0
		default:
			c.send(slices.Repeat([]reply{failure(err)}, n))
		}
		c.txn.reset()
		c.payDebt()
		calls = calls[n:]
	}
}

// send writes replies. Large ones are charged to the principal until the client has read them.
func (c *conn) send(replies []reply) {
	if size := sizeOf(replies); size <= bufferSize {
		c.out.replies(replies)
	} else if c.login.reserve(size) != nil {
		c.closeWith(errNoCapacityForReply)
	} else {
		c.out.replies(replies)
		c.reserve(-size)
	}
}

// transact executes the first n calls atomically. On success, c.txn.replies holds their replies. The caller must call txn.reset.
//
// The calls run against guessed key states, and the cluster commits the changes only if the guess was
// correct. Otherwise it returns a linearizable read, and the calls are re-executed against that.
// Replies and changes therefore never depend on a wrong guess.
func (c *conn) transact(calls []call) (n int, err error) {
	t := &c.txn
	t.run(calls)
	if !t.changes() && t.usedCache() {
		t.phase = guessFree // a round trip is needed anyway, and the key may have been released
		t.run(calls)
		t.phase = guessCached
	}
	deadline := c.server.clocks.Mono.Now().Add(commandTimeout)
	for round := 0; t.changes() || t.guessed(); round++ {
		n = len(t.replies)
		if n > 1 && round >= maxBatchRounds {
			return n, errContended // pipeline splits the batch
		}
		if round > 0 && c.server.clocks.Mono.Until(deadline) < serve.MinRetryInterval {
			return n, errContended
		}
		response, err := c.submit(len(calls) == 1, deadline)
		if errors.Is(err, errMoving) && t.changes() && t.guessed() { // draining only blocks new keys, and this key may exist
			response, err = c.ask(t.request(false /* changes */), false /* changes */, deadline)
		}
		switch {
		case errors.Is(err, errNoPerm) && t.usedCache(): // a script may have built the path from a value that is now gone or hidden
			t.phase = guessFree
		case err != nil:
			return n, err
		default:
			t.learn(response.GetKeys())
			if response.GetKeys().GetChanged() {
				return n, t.fillInTokens(calls[:n], response.GetKeys())
			}
		}
		t.run(calls)
	}
	return len(t.replies), nil
}

// submit sends the transaction to the leader as a read or a conditional write. alone is true if no
// other commands are pending.
func (c *conn) submit(alone bool, deadline time.Time) (*lockstepv1.NodeFrame, error) {
	t := &c.txn
	changes := t.changes()
	if t.readTTL && t.guessed() {
		changes = false // the leader cannot validate a guessed TTL, so read the key first
	}
	if t.prefetch() {
		changes = false
	}
	if len(t.keys) > maxBatchKeys {
		if err := c.reserveForCommand(t.bytes + len(t.keys)*maxKeyBytes); err != nil {
			return nil, err
		}
	}
	if changes && t.isAcquire() {
		return c.acquire(alone, deadline)
	}
	return c.ask(t.request(changes), changes, deadline)
}

// prefetch adds all of a script's KEYS to the transaction if the script keeps accessing new keys, and reports
// whether any were added. Otherwise a script that searches for a free key would need one round trip per key.
func (t *txn) prefetch() bool {
	used := len(t.keys)
	if len(t.replies) == 1 && len(t.known) >= prefetchAfter && t.guessed() {
		for _, name := range t.declared {
			t.key(name)
		}
	}
	return len(t.keys) > used
}

// request builds the ChangeKeys request for the transaction. If changes is false, the request only
// reads the keys. It also sorts t.keys to match the response order.
func (t *txn) request(changes bool) *lockstepv1.ClientFrame {
	c := t.conn
	binary.BigEndian.PutUint64(c.secret[:], binary.BigEndian.Uint64(c.secret[:])+1)
	t.sort()
	m := &lockstepv1.ChangeKeys{Secret: slices.Clone(c.secret[:]), Label: c.label, Host: c.host}
	for i := range t.keys {
		k := &t.keys[i]
		change := &lockstepv1.KeyChange{Path: k.path, ExpectedToken: k.was.token, ExpectedExpiryNs: k.was.until, ExpectedBlocked: k.was.blocked}
		change.IsAcquireAttempt = k.isAttempt() && (!k.confirmed || k.action == put) // don't count a failed attempt twice
		m.Keys = append(m.Keys, change)
		if changes {
			change.Action, change.Forced = k.action, k.forced
			change.Data = []byte(k.data)
			change.HoldNs = int64(k.hold)
		}
	}
	return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ChangeKeys{ChangeKeys: m}}
}

func (t *txn) sort() {
	slices.SortFunc(t.keys, func(a, b key) int { return strings.Compare(a.path, b.path) })
}

// learn saves the key states from the leader's response for use when the commands are re-executed. If
// the transaction was committed, it saves the states from before the commit.
func (t *txn) learn(response *lockstepv1.Keys) {
	t.known = t.known[:0]
	for i, m := range response.GetKeys() {
		k := key{path: t.keys[i].path, was: stateOf(m), confirmed: true}
		t.conn.server.guesses.note(t.conn.principal(), k.path, k.was, t.keys[i].was.token)
		if response.GetChanged() {
			k.was = t.keys[i].was
		} else {
			t.now = response.GetTimeNs()
		}
		t.known = append(t.known, k)
	}
}

// fillInTokens re-executes committed calls to replace placeholders with the fencing tokens assigned by
// the cluster.
func (t *txn) fillInTokens(calls []call, response *lockstepv1.Keys) error {
	if !t.usedPlaceholder {
		return nil
	}
	done := slices.Clone(t.keys)
	t.phase = replayTokens
	t.tokens = map[string]uint64{}
	for i, m := range response.GetKeys() {
		done[i].confirmed = true
		if m.GetCreated() {
			t.tokens[done[i].path] = m.GetToken()
		}
	}
	t.run(calls)
	t.sort()
	if t.usedPlaceholder || len(t.replies) != len(calls) || !slices.Equal(t.keys, done) {
		return errTokenLost
	}
	return nil
}

// reset prepares for the next transaction. It drops large buffers, so that idle connections stay small.
func (t *txn) reset() {
	*t = txn{
		conn:         t.conn,
		known:        recycle(t.known),
		runState:     runState{keys: recycle(t.keys), replies: recycle(t.replies), saved: recycle(t.saved)},
		commandState: commandState{before: recycle(t.before)},
	}
}

// recycle clears a small slice for reuse and returns nil for a large one.
func recycle[T any](buf []T) []T {
	if cap(buf) > 8 {
		return nil
	}
	clear(buf[:cap(buf)])
	return buf[:0]
}
