package redis

import (
	"errors"
	"time"

	"lockstep/engine"
	"lockstep/gateway/redis/lua"
)

// eval returns the handler for EVAL or EVALSHA.
func eval(find func(*conn, string) (*lua.Script, error)) func(*txn, []string) (reply, error) {
	return func(t *txn, args []string) (reply, error) {
		keys, err := number(args[2])
		switch {
		case t.script != noScript:
			return null, errNotInScript
		case err != nil:
			return null, err
		case keys < 0:
			return null, errors.New("ERR Number of keys can't be negative")
		case keys > int64(len(args)-3):
			return null, errors.New("ERR Number of keys can't be greater than number of args")
		}
		s, err := find(t.conn, args[1])
		r := null
		if err == nil {
			t.declared = args[3 : 3+keys]
			r, err = t.interpret(s, t.declared, args[3+keys:])
		} else {
			t.batching = max(t.batching, batchLast) // otherwise a later command could load the script and change this result on a retry
		}
		if errors.Is(err, errBusy) {
			t.exceed(err)
		}
		return r, err
	}
}

// interpret runs a script with the lua.Light limits, which are enough for lock scripts. A script that
// exceeds them is restarted as a heavy task.
func (t *txn) interpret(s *lua.Script, keys, args []string) (r reply, err error) {
	if t.conn.work < maxDebt {
		t.conn.runThrottled(func() { r, err = t.runScript(s, lua.Light, keys, args) })
		if !errors.Is(err, lua.ErrHeavy) {
			return r, err
		}
	}
	return t.runHeavyScript(s, keys, args)
}

func (t *txn) runHeavyScript(s *lua.Script, keys, args []string) (r reply, err error) {
	if busy := t.conn.runHeavy(func() { r, err = t.runScript(s, lua.Heavy, keys, args) }); busy != nil {
		return null, busy
	}
	return r, err
}

// runScript runs a script once. If the script fails, its changes are undone.
func (t *txn) runScript(s *lua.Script, class lua.Class, keys, args []string) (reply, error) {
	db, usedPlaceholder := t.db, t.usedPlaceholder
	mark := t.save()
	t.script, t.noWrites = scriptRunning, s.NoWrites()
	r, used, err := s.Run(t, class, keys, args)
	sealed := t.script == scriptSealed
	t.script = noScript
	t.db = db
	t.charge(used.Steps)
	t.conn.work += costPerByte * time.Duration(max(used.Bytes-2*bufferSize, 0)) // page faults and garbage collection
	t.restore(mark, err)
	if err != nil {
		t.usedPlaceholder = usedPlaceholder
		if errors.Is(err, lua.ErrHeavy) {
			return null, err
		}
		if sealed {
			err = errAfterToken // the script's own error may contain the placeholder
			t.batching = batchAlone
		}
	}
	t.bytes += used.Bytes // a short reply or value can keep a long string alive
	if full := t.conn.reserveForCommand(t.bytes); full != nil {
		t.exceed(full)
	}
	return r, err
}

// Call implements lua.Host.
func (t *txn) Call(args []string) (r reply, steps int) {
	before := t.steps
	r = t.fromScript(callOf(args))
	steps = t.steps - before
	t.charge(-steps) // runScript charges them as part of the script's steps
	return r, steps
}

// fromScript executes a command for redis.call or redis.pcall.
func (t *txn) fromScript(c call) reply {
	switch {
	case c.invalid != nil:
		return failure(c.invalid)
	case is(c.args[0], "select"):
		return replyOrError(ok, t.conn.server.selectDB(&t.db, c.args[1]))
	case c.onKeys == nil:
		return failure(errNotInScript)
	case len(c.args) > 1+engine.MaxKeysPerRequest: // the step limit cannot interrupt a command
		return failure(errTooManyKeys)
	case c.writes && t.noWrites:
		return failure(errors.New("ERR Write commands are not allowed from read-only scripts"))
	case c.writes && t.script == scriptSealed:
		t.batching = batchAlone // it may succeed once the commands before it are committed
		return failure(errAfterToken)
	}
	return t.nested(c)
}
