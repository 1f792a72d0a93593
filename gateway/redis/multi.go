package redis

import (
	"errors"

	"lockstep/engine"
	"lockstep/gateway/redis/lua"
)

// maxExecScriptSteps is the number of steps after which EXEC gives up.
const maxExecScriptSteps = 100_000

// multiState is a connection's state for MULTI, WATCH and EXEC. Libraries for Redis before 8.4 use
// WATCH to compare and delete.
type multiState struct {
	// inMulti is set between MULTI and EXEC. aborted is set if a command could not be queued, or if
	// WATCH failed. EXEC then fails.
	inMulti, aborted bool
	queuedCalls      []commandCall
	// watchedKeys holds the key states at the time of WATCH. EXEC runs only if they are unchanged.
	watchedKeys []txnKey
	// reservedBytes is the memory charged to the principal for queuedCalls and watchedKeys.
	reservedBytes int
}

func (c *conn) cmdMulti([]string) (reply, error) {
	if c.multiState.inMulti {
		return nullReply, errors.New("ERR MULTI calls can not be nested")
	}
	c.multiState.inMulti = true
	return okReply, nil
}

func (c *conn) queueInMulti(next commandCall) reply {
	m := &c.multiState
	err := next.parseErr
	size := 0
	for _, word := range next.args {
		size += 32 + len(word)
	}
	switch {
	case err != nil:
	case next.txnHandler == nil:
		err = errors.New("ERR Command not allowed inside a transaction")
	case len(m.queuedCalls) == maxBatchCommands || m.reservedBytes+size > maxCommandBytes:
		err = errUnsupported("ERR a transaction may have at most %d commands and %d bytes", maxBatchCommands, maxCommandBytes)
	default:
		err = c.reserveMultiMemory(size)
		if err == nil {
			m.queuedCalls = append(m.queuedCalls, next)
		}
	}
	m.aborted = m.aborted || err != nil
	return replyOrError(statusReply("QUEUED"), err)
}

func (c *conn) reserveMultiMemory(bytes int) error {
	err := c.login.reserveMemory(bytes)
	if err == nil {
		c.multiState.reservedBytes += bytes
	}
	return err
}

func (c *conn) cmdExec([]string) {
	if !c.multiState.inMulti {
		c.writer.writeReply(errorReply(errors.New("ERR EXEC without MULTI")))
		return
	}
	defer c.endMulti()
	if c.multiState.aborted {
		c.writer.writeReply(errorReply(classifiedErrorf(errClassBenign, "EXECABORT Transaction discarded because of previous errors")))
	} else if r := c.runInOwnTxn(c.multiState.runQueuedCalls); r.Kind == lua.KindNull {
		c.writer.writeNull("*-1\r\n")
	} else {
		c.sendReplies([]reply{r})
	}
}

func (c *conn) runInOwnTxn(handler func(*txn, []string) (reply, error)) reply {
	defer c.txn.reset()
	if _, err := c.executeTxn([]commandCall{{commandSpec: &commandSpec{txnHandler: handler}}}); err != nil {
		return errorReply(err)
	}
	return c.txn.replies[0]
}

// runQueuedCalls executes the queued commands atomically. It returns null if a watched key has changed.
func (m *multiState) runQueuedCalls(t *txn, _ []string) (reply, error) {
	for _, watched := range m.watchedKeys {
		k := t.keyByPath(watched.path)
		k.wasValueRead = true
		if k.initialState != watched.initialState {
			return nullReply, nil
		}
	}
	replies := make([]reply, len(m.queuedCalls))
	for i, c := range m.queuedCalls {
		if t.scriptSteps > maxExecScriptSteps {
			return nullReply, errTooManyTxnSteps
		}
		replies[i] = t.runNestedCommand(c)
		if t.limitErr != nil {
			return nullReply, t.limitErr
		}
	}
	return arrayReply(replies...), nil
}

func (c *conn) cmdDiscard([]string) (reply, error) {
	if !c.multiState.inMulti {
		return nullReply, errors.New("ERR DISCARD without MULTI")
	}
	return c.cmdUnwatch(nil)
}

func (c *conn) cmdWatch(args []string) (reply, error) {
	m := &c.multiState
	if m.inMulti {
		return nullReply, errors.New("ERR WATCH inside MULTI is not allowed")
	}
	var more []txnKey
	r := c.runInOwnTxn(func(t *txn, _ []string) (reply, error) {
		more = nil
		for _, name := range args[1:] {
			if k := t.keyByName(name); findKeyByPath(m.watchedKeys, k.path) == nil && findKeyByPath(more, k.path) == nil {
				more = append(more, *k)
			}
		}
		if len(m.watchedKeys)+len(more) > engine.MaxKeysPerRequest {
			return nullReply, errTooManyKeys
		}
		return okReply, nil
	})
	if r.Kind != lua.KindError {
		r = replyOrError(r, c.reserveMultiMemory(len(more)*maxKeyAndValueBytes))
	}
	if r.Kind == lua.KindError {
		m.aborted = true // an EXEC that is already pipelined must not delete another client's lock
	} else {
		m.watchedKeys = append(m.watchedKeys, more...)
	}
	return r, nil
}

func (c *conn) cmdUnwatch([]string) (reply, error) {
	c.endMulti()
	return okReply, nil
}

func (c *conn) endMulti() {
	c.reserveMemory(-c.multiState.reservedBytes)
	c.multiState = multiState{}
}
