package redis

import (
	"errors"
	"time"

	"lockstep/engine"
	"lockstep/gateway/redis/lua"
)

// eval returns EVAL or EVALSHA.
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
			r, err = t.interpret(s, args[3:3+keys], args[3+keys:])
		} else {
			t.batching = max(t.batching, batchLast) // a later command could load the script for the next run
		}
		if errors.Is(err, errBusy) {
			t.exceed(err)
		}
		return r, err
	}
}

// interpret runs a script at once if it is light, as those of locks are. Any other begins again when its principal has a turn.
func (t *txn) interpret(s *lua.Script, keys, args []string) (r reply, err error) {
	if t.conn.work < littleWork {
		t.conn.lightly(func() { r, err = t.runScript(s, lua.Light, keys, args) })
		if !errors.Is(err, lua.ErrHeavy) {
			return r, err
		}
	}
	return t.runInTurn(s, keys, args)
}

func (t *txn) runInTurn(s *lua.Script, keys, args []string) (r reply, err error) {
	if busy := t.conn.inTurn(func() { r, err = t.runScript(s, lua.Heavy, keys, args) }); busy != nil {
		return null, busy
	}
	return r, err
}

func (t *txn) runScript(s *lua.Script, class lua.Class, keys, args []string) (reply, error) {
	db, usedPlaceholder := t.db, t.usedPlaceholder
	mark := t.save()
	t.script, t.noWrites = scriptRunning, s.NoWrites()
	r, used, err := s.Run(t, class, keys, args)
	sealed := t.script == scriptSealed
	t.script = noScript
	t.db = db
	t.spend(used.Steps)
	t.conn.work += workOfByte * time.Duration(max(used.Bytes-2*usualBytes, 0)) // for new pages, and for the collector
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
	t.bytes += used.Bytes // a short reply or value can be a part of a long string
	if full := t.conn.borrow(t.bytes); full != nil {
		t.exceed(full)
	}
	return r, err
}

// Call implements lua.Host.
func (t *txn) Call(args []string) (r reply, steps int) {
	before := t.steps
	r = t.fromScript(callOf(args))
	steps = t.steps - before
	t.spend(-steps) // they come back with those of the script
	return r, steps
}

func (t *txn) fromScript(c call) reply {
	switch {
	case c.wrong != nil:
		return failure(c.wrong)
	case is(c.args[0], "select"):
		return either(ok, t.conn.server.choose(&t.db, c.args[1]))
	case c.onKeys == nil:
		return failure(errNotInScript)
	case len(c.args) > 1+2*engine.MaxLocksAtOnce: // no bound on steps ends a command
		return failure(errManyKeys)
	case c.writes && t.noWrites:
		return failure(errors.New("ERR Write commands are not allowed from read-only scripts"))
	case c.writes && t.script == scriptSealed:
		t.batching = batchAlone // it may succeed once the commands before it are committed
		return failure(errAfterToken)
	}
	return t.nested(c)
}
