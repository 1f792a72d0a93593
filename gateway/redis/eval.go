package redis

import (
	"errors"
	"time"

	"lockstep/engine"
	"lockstep/gateway/redis/lua"
)

func evalHandler(find func(*conn, string) (*lua.Script, error)) func(*txn, []string) (reply, error) {
	return func(t *txn, args []string) (reply, error) {
		keys, err := parseInt(args[2])
		switch {
		case t.scriptState != scriptStateNotRunning:
			return nullReply, errNotAllowedInScript
		case err != nil:
			return nullReply, err
		case keys < 0:
			return nullReply, errors.New("ERR Number of keys can't be negative")
		case keys > int64(len(args)-3):
			return nullReply, errors.New("ERR Number of keys can't be greater than number of args")
		}
		s, err := find(t.conn, args[1])
		r := nullReply
		if err == nil {
			t.declaredScriptKeys = args[3 : 3+keys]
			r, err = t.runScriptLightThenHeavy(s, t.declaredScriptKeys, args[3+keys:])
		} else {
			t.batchPolicy = max(t.batchPolicy, batchPolicyMustBeLast) // or a later command could load the script and change this result on a retry
		}
		if errors.Is(err, errScriptCPUExceeded) {
			t.failWithLimitError(err)
		}
		return r, err
	}
}

// runScriptLightThenHeavy runs a script with lua.LightLimits, which are enough for lock scripts. A script that
// exceeds them is restarted as a heavy task.
func (t *txn) runScriptLightThenHeavy(s *lua.Script, keys, args []string) (r reply, err error) {
	if t.conn.cpuDebt < maxCPUDebt {
		t.conn.runLightCPUTask(func() { r, err = t.runScript(s, lua.LightLimits, keys, args) })
		if !errors.Is(err, lua.ErrLightLimitExceeded) {
			return r, err
		}
	}
	return t.runHeavyScript(s, keys, args)
}

func (t *txn) runHeavyScript(s *lua.Script, keys, args []string) (r reply, err error) {
	if busy := t.conn.runHeavyCPUTask(func() { r, err = t.runScript(s, lua.HeavyLimits, keys, args) }); busy != nil {
		return nullReply, busy
	}
	return r, err
}

// runScript runs a script once. If the script fails, its changes are undone.
func (t *txn) runScript(s *lua.Script, class lua.LimitProfile, keys, args []string) (reply, error) {
	db, usedPlaceholder := t.selectedDB, t.usedPlaceholderToken
	mark := t.pushSavepoint()
	t.scriptState, t.isReadOnlyScript = scriptStateRunning, s.IsReadOnly()
	r, used, err := s.Run(t, class, keys, args)
	sealed := t.scriptState == scriptStateWritesForbidden
	t.scriptState = scriptStateNotRunning
	t.selectedDB = db
	t.chargeSteps(used.Steps)
	t.conn.cpuDebt += cpuCostPerByte * time.Duration(max(used.Bytes-2*bufferSize, 0)) // page faults and garbage collection
	t.popSavepoint(mark, err)
	if err != nil {
		t.usedPlaceholderToken = usedPlaceholder
		if errors.Is(err, lua.ErrLightLimitExceeded) {
			return nullReply, err
		}
		if sealed {
			err = errWriteAfterTokenRead // the script's own error may contain the placeholder
			t.batchPolicy = batchPolicyOwnTxn
		}
	}
	t.scriptBytes += used.Bytes // a short reply or value can keep a long string alive
	if full := t.conn.reserveCommandMemory(t.scriptBytes); full != nil {
		t.failWithLimitError(full)
	}
	return r, err
}

// Call implements lua.Host.
func (t *txn) Call(args []string) (r reply, steps int) {
	before := t.scriptSteps
	r = t.executeScriptCommand(lookUpCommand(args))
	steps = t.scriptSteps - before
	t.chargeSteps(-steps) // runScript charges them as part of the script's steps
	return r, steps
}

// executeScriptCommand executes a command for redis.call or redis.pcall.
func (t *txn) executeScriptCommand(c commandCall) reply {
	switch {
	case c.parseErr != nil:
		return errorReply(c.parseErr)
	case equalFold(c.args[0], "select"):
		return replyOrError(okReply, t.conn.server.selectDB(&t.selectedDB, c.args[1]))
	case c.txnHandler == nil:
		return errorReply(errNotAllowedInScript)
	case len(c.args) > 1+engine.MaxKeysPerRequest: // the step limit cannot interrupt a command
		return errorReply(errTooManyKeys)
	case c.isWrite && t.isReadOnlyScript:
		return errorReply(errors.New("ERR Write commands are not allowed from read-only scripts"))
	case c.isWrite && t.scriptState == scriptStateWritesForbidden:
		t.batchPolicy = batchPolicyOwnTxn // it may succeed once the commands before it are committed
		return errorReply(errWriteAfterTokenRead)
	}
	return t.runNestedCommand(c)
}
