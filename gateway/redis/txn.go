package redis

import (
	"slices"
	"time"

	"lockstep/engine"
	"lockstep/gateway/redis/lua"
)

// txn runs commands on states of keys, and collects their changes. It has no effect on the cluster: commit.go has that.
type txn struct {
	conn *conn
	// known holds the states in the leader's last answer, which were all true at the log time now.
	known []key
	now   int64
	// hopeful makes it guess that all other keys are free.
	hopeful bool
	// wall is the time of day for all runs, or zero until a command needs it.
	wall time.Time
	// tokens has the tokens of the new keys by path, once the cluster has made them.
	tokens map[string]uint64
	// last is the last key with its path. Most scripts use one key several times.
	last struct {
		db         int
		name, path string
	}

	// The other fields belong to one run. keys holds the keys that it has used, and before their states before the present command.
	keys, before []key
	replies      []reply
	db, steps    int
	// saved is a stack of earlier states, and bytes the memory that scripts have used.
	saved []key
	bytes int
	// script is the one that runs, or nil. sealed is set once it has read the token of a new key.
	script *lua.Script
	sealed bool
	// early is set if the present command has got errAfterToken. It may succeed once those before it have their grants.
	early bool
	// full is set if no further command shall join the transaction.
	full bool
	// tooLarge is set if the commands do not fit into one transaction.
	tooLarge error
	// timed is set if a command has read a remaining time, and fenced if one has read the token of a new key.
	timed, fenced bool
}

// run executes calls from the beginning. It stops before one that does not fit into a transaction with those before it.
func (t *txn) run(calls []call) {
	t.keys, t.replies, t.db, t.steps, t.timed, t.fenced = t.keys[:0], t.replies[:0], t.conn.db, 0, false, false
	t.bytes, t.full = 0, false
	for i, c := range calls {
		fenced := t.fenced
		t.before, t.tooLarge, t.early = append(t.before[:0], t.keys...), nil, false
		r, err := c.onKeys(t, c.args)
		if i > 0 && (t.tooLarge != nil || t.early || t.undoesAGrant()) {
			t.keys, t.fenced = append(t.keys[:0], t.before...), fenced
			return
		}
		if t.tooLarge != nil {
			err = t.tooLarge
		}
		if err != nil {
			t.undo(t.before)
			t.fenced = fenced
		}
		t.replies = append(t.replies, either(r, err))
		for k := range t.keys {
			t.keys[k].compared, t.keys[k].fenced = false, false
		}
		if t.tokens == nil && (t.full || t.steps > stepsOfKey*max(1, len(t.keys))) { // the request would not pay for more
			return
		}
	}
}

// undoesAGrant reports whether the present command has ended a key that an earlier one has made. That key would never get its grant.
func (t *txn) undoesAGrant() bool {
	for i := range t.before {
		if t.before[i].action == put && (t.keys[i].action != put || t.keys[i].made != t.before[i].made) {
			return true
		}
	}
	return false
}

// undo takes back the changes since the keys were as before. All keys stay conditions, because the error may depend on them.
func (t *txn) undo(before []key) {
	for i := copy(t.keys, before); i < len(t.keys); i++ {
		k := &t.keys[i]
		*k = key{path: k.path, was: k.was, sure: k.sure}
	}
}

// nested executes a command of a script or of MULTI.
func (t *txn) nested(c call) reply {
	if !c.writes {
		return either(c.onKeys(t, c.args))
	}
	mark := t.save()
	r, err := c.onKeys(t, c.args)
	t.restore(mark, err)
	return either(r, err)
}

// save notes the states of the keys. restore must follow.
func (t *txn) save() (mark int) {
	t.spend(len(t.keys) / 4)
	mark, t.saved = len(t.saved), append(t.saved, t.keys...)
	return mark
}

// restore undoes the changes since save if there is an error.
func (t *txn) restore(mark int, err error) {
	if err != nil {
		t.undo(t.saved[mark:])
	}
	t.saved = t.saved[:mark]
}

func (t *txn) spend(steps int) {
	t.steps += steps
	t.conn.work += workOfStep * time.Duration(steps)
}

// key returns the key with a name in the present database. The pointer is valid until the next call.
func (t *txn) key(name string) *key {
	if last := &t.last; last.path == "" || last.db != t.db || last.name != name {
		last.db, last.name, last.path = t.db, name, Path(t.db, name)
	}
	return t.keyAt(t.last.path)
}

func (t *txn) keyAt(path string) *key {
	t.spend(2 + len(path)/8 + len(t.keys)/4)
	if k := find(t.keys, path); k != nil {
		return k
	}
	if len(t.keys) == engine.MaxLocksAtOnce {
		t.tooLarge = errManyKeys
		return new(key)
	}
	next := key{path: path}
	if known := find(t.known, path); known != nil {
		next = *known
	} else if !t.hopeful {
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

func (t *txn) changes() bool {
	return slices.ContainsFunc(t.keys, func(k key) bool { return k.action != 0 })
}

func (t *txn) guessed() bool { return slices.ContainsFunc(t.keys, func(k key) bool { return !k.sure }) }

// remembered reports whether the last run has guessed that a key exists.
func (t *txn) remembered() bool {
	return slices.ContainsFunc(t.keys, func(k key) bool { return !k.sure && k.was.token != 0 })
}

// remaining returns how long an existing key lasts, or 0 if it has no end. A key exists until the log has its end.
func (t *txn) remaining(k *key) time.Duration {
	if k.action != 0 || k.was.until == 0 {
		return k.hold
	}
	t.timed = true
	return min(max(time.Duration(k.was.until-t.now), engine.MinHold), engine.MaxKeyHold)
}

func (t *txn) timeOfDay() time.Time {
	if t.wall.IsZero() {
		t.wall = t.conn.server.clocks.Wall()
	}
	return t.wall
}
