package redis

import (
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/serve"
)

// roundsTogether is how often several commands of a pipeline try to share a request. After that, one busy key would delay all.
const roundsTogether = 3

// pipeline replies to commands on keys. As many as possible share a transaction, and so a log entry.
func (c *conn) pipeline(calls []call) {
	for most := len(calls); len(calls) > 0 && c.goesOn(); {
		n, err := c.transact(calls[:min(most, len(calls))])
		switch {
		case err == nil:
			c.send(c.txn.replies)
		case n > 1 && !errors.Is(err, errInDoubt) && !errors.Is(err, errTokenLost):
			most, n = n/2, 0 // nothing has happened, and the error may be that of one command
		default:
			c.send(slices.Repeat([]reply{failure(err)}, n))
		}
		c.txn.reset()
		c.settle()
		calls = calls[n:]
	}
}

// send writes replies. The principal pays for large ones until the client has read them.
func (c *conn) send(replies []reply) {
	if size := sizeOf(replies); size <= usualBytes {
		c.out.replies(replies)
	} else if c.hold(size) {
		c.out.replies(replies)
		c.hold(-size)
	}
}

// transact executes the first n calls at one instant. Without an error, c.txn has their replies. txn.reset must follow.
//
// The calls run on a guess of their keys. The cluster makes the changes if the guess is right, and otherwise answers with a
// linearizable read, on which the calls run again. So no reply and no change ever rests on a wrong guess.
func (c *conn) transact(calls []call) (n int, err error) {
	t := &c.txn
	t.run(calls)
	if !t.changes() && t.remembered() {
		t.phase = guessFree // the leader must be asked anyway, and the holder may be gone
		t.run(calls)
		t.phase = guessCached
	}
	deadline := c.server.clocks.Mono.Now().Add(patience)
	for round := 0; t.changes() || t.guessed(); round++ {
		n = len(t.replies)
		if n > 1 && round >= roundsTogether {
			return n, errContended // pipeline splits the batch
		}
		if round > 0 && c.server.clocks.Mono.Until(deadline) < serve.RetryInterval {
			return n, errContended
		}
		answer, err := c.submit(len(calls) == 1, deadline)
		switch {
		case errors.Is(err, errNoRight) && t.remembered(): // a script may have built the path from a value that is now gone or hidden
			t.phase = guessFree
		case err != nil:
			return n, err
		default:
			t.learn(answer.GetKeys())
			if answer.GetKeys().GetChanged() {
				return n, t.fillInTokens(calls[:n], answer.GetKeys())
			}
		}
		t.run(calls)
	}
	return len(t.replies), nil
}

// submit sends the last run to the leader, as a read or as a conditional change. alone means that no command waits behind it.
func (c *conn) submit(alone bool, deadline time.Time) (*lockstepv1.NodeFrame, error) {
	t := &c.txn
	changes := t.changes()
	if t.readTTL && t.guessed() {
		changes = false // no condition can verify a guessed TTL, so read first
	}
	if changes && t.isAcquire() {
		return c.acquire(alone, deadline)
	}
	return c.ask(t.request(changes), changes, deadline)
}

// request returns the request for the last run, and sorts its keys alike.
func (t *txn) request(changes bool) *lockstepv1.ClientFrame {
	c := t.conn
	binary.BigEndian.PutUint64(c.secret[:], binary.BigEndian.Uint64(c.secret[:])+1)
	t.sort()
	m := &lockstepv1.ChangeKeys{Secret: slices.Clone(c.secret[:]), Label: c.label}
	for i := range t.keys {
		k := &t.keys[i]
		change := &lockstepv1.KeyChange{Path: k.path, Token: k.was.token, UntilNs: k.was.until, Blocked: k.was.blocked}
		m.Keys = append(m.Keys, change)
		if changes {
			change.Action, change.Data, change.HoldNs, change.Forced = k.action, []byte(k.data), int64(k.hold), k.forced
		}
	}
	return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ChangeKeys{ChangeKeys: m}}
}

func (t *txn) sort() {
	slices.SortFunc(t.keys, func(a, b key) int { return strings.Compare(a.path, b.path) })
}

// learn notes the states on which the next run begins. After a change, those are the states that the change has confirmed.
func (t *txn) learn(answer *lockstepv1.Keys) {
	t.known = t.known[:0]
	for i, m := range answer.GetKeys() {
		k := key{path: t.keys[i].path, was: stateOf(m), sure: true}
		t.conn.server.guesses.note(t.conn.principal(), k.path, k.was, t.keys[i].was.token)
		if answer.GetChanged() {
			k.was = t.keys[i].was
		} else {
			t.now = answer.GetTimeNs()
		}
		t.known = append(t.known, k)
	}
}

// fillInTokens runs committed calls once more if they got placeholders, now that the cluster has assigned the tokens.
func (t *txn) fillInTokens(calls []call, answer *lockstepv1.Keys) error {
	if !t.usedPlaceholder {
		return nil
	}
	done := slices.Clone(t.keys)
	t.phase = replayTokens
	t.tokens = map[string]uint64{}
	for i, m := range answer.GetKeys() {
		done[i].sure = true
		if m.GetMade() {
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

// reset prepares the next transaction. An idle connection keeps nothing large.
func (t *txn) reset() {
	*t = txn{
		conn:         t.conn,
		known:        emptied(t.known),
		runState:     runState{keys: emptied(t.keys), replies: emptied(t.replies), saved: emptied(t.saved)},
		commandState: commandState{before: emptied(t.before)},
	}
}

func emptied[T any](room []T) []T {
	if cap(room) > 8 {
		return nil
	}
	clear(room[:cap(room)])
	return room[:0]
}
