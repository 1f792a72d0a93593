package redis

import (
	"errors"
	"fmt"

	"lockstep/engine"
	"lockstep/gateway/redis/lua"
)

// manySteps is the number of steps after which EXEC gives up.
const manySteps = 100_000

// multi is what a connection has collected for EXEC. Libraries from before Redis 8.4 compare and delete with WATCH.
type multi struct {
	// open is set after MULTI, and spoiled after a command that could not be queued.
	open, spoiled bool
	queued        []call
	watched       []key
	// bytes is what the principal pays for both.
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
	m, size, err := &c.multi, 0, next.wrong
	for _, word := range next.args {
		size += 32 + len(word)
	}
	switch {
	case err != nil:
	case next.onKeys == nil:
		err = errors.New("ERR Command not allowed inside a transaction")
	case len(m.queued) == maxBatch || m.bytes+size > maxCommand:
		err = fmt.Errorf("ERR a transaction may have %d commands and %d bytes: %s", maxBatch, maxCommand, onlyLocks)
	default:
		err = c.collect(size)
		if err == nil {
			m.queued = append(m.queued, next)
		}
	}
	m.spoiled = m.spoiled || err != nil
	return either(status("QUEUED"), err)
}

func (c *conn) collect(bytes int) error {
	err := c.login.hold(bytes)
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
	if c.multi.spoiled {
		c.out.reply(failure(errors.New("EXECABORT Transaction discarded because of previous errors")))
	} else if r := c.atomically(c.multi.run); r.Kind == lua.Null {
		c.out.null("*-1\r\n")
	} else {
		c.send([]reply{r})
	}
}

// atomically executes a function like a command.
func (c *conn) atomically(onKeys func(*txn, []string) (reply, error)) reply {
	defer c.txn.reset()
	if _, err := c.transact([]call{{command: &command{onKeys: onKeys}}}); err != nil {
		return failure(err)
	}
	return c.txn.replies[0]
}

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
		if t.steps > manySteps {
			return null, errManySteps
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
		if len(m.watched)+len(more) > engine.MaxLocksAtOnce {
			return null, errManyKeys
		}
		return ok, nil
	})
	if r.Kind != lua.Error {
		r = either(r, c.collect(len(more)*(engine.MaxPathBytes+engine.MaxValueBytes)))
	}
	if r.Kind == lua.Error {
		m.spoiled = true // a client that has sent its EXEC already must not delete the lock of another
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
	c.hold(-c.multi.bytes)
	c.multi = multi{}
}
