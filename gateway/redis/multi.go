package redis

import (
	"errors"

	"lockstep/engine"
	"lockstep/gateway/redis/lua"
)

// maxExecSteps is the number of steps after which EXEC gives up.
const maxExecSteps = 100_000

// multi is a connection's state for MULTI, WATCH and EXEC. Libraries for Redis before 8.4 use WATCH to compare and delete.
type multi struct {
	// open is set between MULTI and EXEC. aborted is set if a command could not be queued, or if WATCH failed. EXEC then fails.
	open, aborted bool
	queued        []call
	// watched holds the key states at the time of WATCH. EXEC runs only if they are unchanged.
	watched []key
	// bytes is the memory charged to the principal for queued and watched.
	bytes int
}

func (c *conn) begin([]string) (reply, error) {
	if c.multi.open {
		return null, errors.New("ERR MULTI calls can not be nested")
	}
	c.multi.open = true
	return ok, nil
}

func (c *conn) enqueue(next call) reply {
	m := &c.multi
	err := next.invalid
	size := 0
	for _, word := range next.args {
		size += 32 + len(word)
	}
	switch {
	case err != nil:
	case next.onKeys == nil:
		err = errors.New("ERR Command not allowed inside a transaction")
	case len(m.queued) == maxBatch || m.bytes+size > maxCommand:
		err = errUnsupported("ERR a transaction may have at most %d commands and %d bytes", maxBatch, maxCommand)
	default:
		err = c.reserveForMulti(size)
		if err == nil {
			m.queued = append(m.queued, next)
		}
	}
	m.aborted = m.aborted || err != nil
	return replyOrError(status("QUEUED"), err)
}

func (c *conn) reserveForMulti(bytes int) error {
	err := c.login.reserve(bytes)
	if err == nil {
		c.multi.bytes += bytes
	}
	return err
}

func (c *conn) exec([]string) {
	if !c.multi.open {
		c.out.reply(failure(errors.New("ERR EXEC without MULTI")))
		return
	}
	defer c.endMulti()
	if c.multi.aborted {
		c.out.reply(failure(errorf(classExpected, "EXECABORT Transaction discarded because of previous errors")))
	} else if r := c.atomically(c.multi.run); r.Kind == lua.Null {
		c.out.null("*-1\r\n")
	} else {
		c.send([]reply{r})
	}
}

// atomically runs onKeys in a separate transaction.
func (c *conn) atomically(onKeys func(*txn, []string) (reply, error)) reply {
	defer c.txn.reset()
	if _, err := c.transact([]call{{command: &command{onKeys: onKeys}}}); err != nil {
		return failure(err)
	}
	return c.txn.replies[0]
}

// run executes the queued commands atomically. It returns null if a watched key has changed.
func (m *multi) run(t *txn, _ []string) (reply, error) {
	for _, watched := range m.watched {
		k := t.keyAt(watched.path)
		k.compared = true
		if k.was != watched.was {
			return null, nil
		}
	}
	replies := make([]reply, len(m.queued))
	for i, c := range m.queued {
		if t.steps > maxExecSteps {
			return null, errTooManySteps
		}
		replies[i] = t.nested(c)
		if t.limitErr != nil {
			return null, t.limitErr
		}
	}
	return array(replies...), nil
}

func (c *conn) discard([]string) (reply, error) {
	if !c.multi.open {
		return null, errors.New("ERR DISCARD without MULTI")
	}
	return c.unwatch(nil)
}

func (c *conn) watch(args []string) (reply, error) {
	m := &c.multi
	if m.open {
		return null, errors.New("ERR WATCH inside MULTI is not allowed")
	}
	var more []key
	r := c.atomically(func(t *txn, _ []string) (reply, error) {
		more = nil
		for _, name := range args[1:] {
			if k := t.key(name); find(m.watched, k.path) == nil && find(more, k.path) == nil {
				more = append(more, *k)
			}
		}
		if len(m.watched)+len(more) > engine.MaxKeysPerRequest {
			return null, errTooManyKeys
		}
		return ok, nil
	})
	if r.Kind != lua.Error {
		r = replyOrError(r, c.reserveForMulti(len(more)*maxKeyBytes))
	}
	if r.Kind == lua.Error {
		m.aborted = true // an EXEC that is already pipelined must not delete another client's lock
	} else {
		m.watched = append(m.watched, more...)
	}
	return r, nil
}

func (c *conn) unwatch([]string) (reply, error) {
	c.endMulti()
	return ok, nil
}

func (c *conn) endMulti() {
	c.reserve(-c.multi.bytes)
	c.multi = multi{}
}
