package workload

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strconv"
	"strings"
	"time"

	"lockstep/linearizability/history"
)

// keyScriptsByOp update all keys atomically. ARGV holds the value and the TTL in milliseconds.
var keyScriptsByOp = map[history.Operation]string{
	history.OpAcquireKeys: `if redis.call('exists', unpack(KEYS)) > 0 then return false end
		local tokens = {}
		for _, key in ipairs(KEYS) do redis.call('set', key, ARGV[1], 'px', ARGV[2]) end
		for i, key in ipairs(KEYS) do tokens[i] = redis.call('lockstep.token', key) end
		return tokens`,
	history.OpSetKeyTTL: luaCheckKeysOwned + `for _, key in ipairs(KEYS) do
			if ARGV[2] == '0' then redis.call('persist', key) else redis.call('pexpire', key, ARGV[2]) end
		end
		return 1`,
	history.OpDeleteKeys: luaCheckKeysOwned + `return redis.call('del', unpack(KEYS))`,
}

const luaCheckKeysOwned = "for _, key in ipairs(KEYS) do if redis.call('get', key) ~= ARGV[1] then return 0 end end\n"

// runKeyOperation executes and records one operation on the keys.
func (k *redisKeyLock) runKeyOperation(ctx context.Context, operation history.Operation, ttl time.Duration) history.Return {
	c := k.callTemplate
	c.Operation = operation
	c.Hold = roundUpToMs(ttl)
	c.Timeout = k.step.Timeout
	if len(k.grants) > 0 {
		c.Token = uint64(k.grants[0].Token)
	}
	ctx, cancel := k.withTimeout(ctx, c.Timeout)
	defer cancel()
	command, returnsTokens := k.buildCommand(c)
	op := k.recordCall(c)
	reply, err := parseIntegerReply(k.redisClient.sendPipeline(ctx, op, redisOptions{}, command))
	if err != nil || k.step.RotateNodes {
		k.redisClient.nodeIndex++
	}
	r := history.Return{Outcome: history.OutcomeOK}
	switch {
	case err != nil:
		r.Outcome, r.Detail = classifyRedisError(err), err.Error()
	case reply[0] == 0 && operation == history.OpAcquireKeys:
		r.Outcome, r.Error = history.OutcomeRejected, "ErrHeld"
	case reply[0] == 0:
		r.Outcome, r.Error = history.OutcomeRejected, "ErrNotHeld"
	case returnsTokens:
		var additional []history.TokenAndFloor
		for _, token := range reply[1:] {
			additional = append(additional, history.TokenAndFloor{Token: token})
		}
		r.Token, r.AdditionalGrants = reply[0], history.ListOf(additional...)
	}
	k.recordReturn(op, r)
	return r
}

func (k *redisKeyLock) buildCommand(c history.Call) (command []string, returnsTokens bool) {
	ms, isAcquire := itoa(int(c.Hold.Milliseconds())), c.Operation == history.OpAcquireKeys
	switch {
	case c.Operation == history.OpReadKeyToken:
		return []string{"LOCKSTEP.TOKEN", path.Base(c.Path), c.Data}, true
	case isAcquire && k.step.KeyCount == 1 && !k.step.UseScript:
		return []string{"SET", path.Base(c.Path), c.Data, "NX", "PX", ms}, false
	}
	command = []string{"EVAL", keyScriptsByOp[c.Operation], itoa(k.step.KeyCount)}
	for _, lock := range c.SplitByLock() {
		command = append(command, path.Base(lock.Path))
	}
	return append(command, c.Data, ms), isAcquire
}

// parseIntegerReply parses a reply as integers, mapping OK to 1 and null to 0. It panics on replies that lock
// commands never return.
func parseIntegerReply(replies []history.RedisReply, err error) (numbers []uint64, _ error) {
	if len(replies) == 0 {
		return nil, err
	}
	for _, element := range replies[0] {
		switch n, parseErr := strconv.ParseUint(element[1:], 10, 64); {
		case element[0] == '-':
			return nil, redisReplyError(element[1:])
		case element == "+OK":
			numbers = append(numbers, 1)
		case element[0] == ':' && parseErr == nil, element == history.RedisNull:
			numbers = append(numbers, n)
		case element[0] != '*':
			panic(fmt.Sprintf("workload: unexpected Redis reply %q", element))
		}
	}
	return numbers, nil
}

const unknownOutcomePrefix = "ERR the command may have taken effect"

// classifyRedisError classifies an error. An error reply means that nothing changed, unless its text
// indicates otherwise.
func classifyRedisError(err error) history.Outcome {
	switch reply, isReply := errors.AsType[redisReplyError](err); {
	case !isReply, strings.HasPrefix(string(reply), unknownOutcomePrefix):
		return history.OutcomeUnknown
	case strings.Contains(string(reply), "the keys were changed"):
		return history.OutcomeOK
	}
	return history.OutcomeRejected
}
