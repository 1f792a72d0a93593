package redismodel

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"lockstep/linearizability/history"
)

type commandCall struct {
	changeSet *ChangeSet
	dbPath    string
	args      []string
}

var commandHandlers = map[string]func(commandCall) ReplyPattern{
	"PING":           func(commandCall) ReplyPattern { return textReply("+PONG") },
	"SELECT":         func(commandCall) ReplyPattern { return okReply },
	"GET":            func(c commandCall) ReplyPattern { return c.mget()[1:] },
	"MGET":           commandCall.mget,
	"EXISTS":         commandCall.exists,
	"STRLEN":         func(c commandCall) ReplyPattern { return integerReply(len(c.argKey(0).value)) },
	"TYPE":           commandCall.keyType,
	"TTL":            func(c commandCall) ReplyPattern { return c.remainingTTL(time.Second) },
	"PTTL":           func(c commandCall) ReplyPattern { return c.remainingTTL(time.Millisecond) },
	"LOCKSTEP.TOKEN": commandCall.fencingToken,

	"SET":    func(c commandCall) ReplyPattern { return c.set(c.args[1], c.args[2:]...) },
	"SETEX":  func(c commandCall) ReplyPattern { return c.set(c.args[2], "EX", c.args[1]) },
	"PSETEX": func(c commandCall) ReplyPattern { return c.set(c.args[2], "PX", c.args[1]) },
	"GETSET": func(c commandCall) ReplyPattern { return c.set(c.args[1], "GET") },
	"MSET":   commandCall.mset,
	"SETNX":  commandCall.msetnx,
	"MSETNX": commandCall.msetnx,

	"INCR":   func(c commandCall) ReplyPattern { return c.increment("1") },
	"DECR":   func(c commandCall) ReplyPattern { return c.increment("-1") },
	"INCRBY": func(c commandCall) ReplyPattern { return c.increment(c.args[1]) },

	"EXPIRE":  func(c commandCall) ReplyPattern { return c.expire(time.Second) },
	"PEXPIRE": func(c commandCall) ReplyPattern { return c.expire(time.Millisecond) },
	"PERSIST": commandCall.persist,

	"DEL":     commandCall.del,
	"UNLINK":  commandCall.del,
	"DELEX":   func(c commandCall) ReplyPattern { return c.delIf(c.args[1:]...) },
	"DELIFEQ": func(c commandCall) ReplyPattern { return c.delIf("IFEQ", c.args[1]) },
	"GETDEL":  commandCall.getdel,
}

func (cs *ChangeSet) runCommand(db string, s history.RedisStatement) ReplyPattern {
	words := strings.Fields(s.Command)
	if commandHandlers[words[0]] == nil {
		return errorReply
	}
	return cs.runAtomically(func() ReplyPattern { return commandHandlers[words[0]](commandCall{cs, db, words[1:]}) })
}

func (c commandCall) argPath(i int) string     { return c.dbPath + "/" + c.args[i] }
func (c commandCall) argKey(i int) *trackedKey { return c.changeSet.loadKey(c.argPath(i)) }

func (c commandCall) mget() ReplyPattern {
	var values []ReplyPattern
	for i := range c.args {
		c.argKey(i).wasValueRead = true
		values = append(values, c.argKey(i).valueReply())
	}
	return arrayReply(values)
}

func (c commandCall) exists() ReplyPattern {
	n := 0
	for i := range c.args {
		if c.argKey(i).exists {
			n++
		}
	}
	return integerReply(n)
}

func (c commandCall) keyType() ReplyPattern {
	if c.argKey(0).exists {
		return textReply("+string")
	}
	return textReply("+none")
}

func (c commandCall) remainingTTL(unit time.Duration) ReplyPattern {
	switch k := c.argKey(0); {
	case !k.exists:
		return integerReply(-2)
	case k.ttl == ttlRange{}:
		return integerReply(-1)
	default:
		return ReplyPattern{{minInt: int64(k.ttl.min.Round(unit) / unit), maxInt: int64(k.ttl.max.Round(unit) / unit)}}
	}
}

func (c commandCall) fencingToken() ReplyPattern {
	k := c.argKey(0)
	if !k.exists || k.initialState.Blocked || len(c.args) > 1 && !k.satisfiesCondition([]string{"IFEQ", c.args[1]}) {
		return nullReply
	}
	token := k.initialState.Token
	if k.wasCreated {
		token = c.changeSet.linearizationPoint.NewKeyTokens[c.argPath(0)]
	}
	return textReply(":" + strconv.FormatUint(token, 10))
}

func parseExactTTL(amount string, unit time.Duration) ttlRange {
	n, _ := strconv.Atoi(amount) // a parse error yields 0, which is also an invalid TTL
	return ttlRange{time.Duration(n) * unit, time.Duration(n) * unit}
}

func (c commandCall) set(value string, options ...string) ReplyPattern {
	var t ttlRange
	for option, unit := range map[string]time.Duration{"EX": time.Second, "PX": time.Millisecond} {
		if i := slices.Index(options, option); i >= 0 {
			t = parseExactTTL(options[i+1], unit)
			if t.max <= 0 {
				return errorReply
			}
		}
	}
	k := c.argKey(0)
	if slices.Contains(options, "KEEPTTL") {
		t = k.ttl
	}
	old, reply := k.valueReply(), nullReply
	if k.satisfiesCondition(options) {
		k.set(value, t)
		reply = okReply
	}
	if slices.Contains(options, "GET") {
		return old
	}
	return reply
}

func (c commandCall) increment(amount string) ReplyPattern {
	k := c.argKey(0)
	k.wasValueRead = true
	old, err := strconv.Atoi(k.value)
	if k.exists && err != nil {
		return errorReply
	}
	n, _ := strconv.Atoi(amount) // the workload only sends small integers
	k.set(strconv.Itoa(old+n), k.ttl)
	return integerReply(old + n)
}

func (c commandCall) mset() ReplyPattern {
	for i := 0; i < len(c.args); i += 2 {
		c.argKey(i).set(c.args[i+1], ttlRange{})
		if c.argKey(i).initialState.Blocked {
			return errorReply // the reply does not depend on the other keys
		}
	}
	return okReply
}

func (c commandCall) msetnx() ReplyPattern {
	for i := 0; i < len(c.args); i += 2 {
		if c.argKey(i).exists {
			return integerReply(0)
		}
	}
	c.mset()
	return integerReply(1)
}

func (c commandCall) expire(unit time.Duration) ReplyPattern {
	k, t := c.argKey(0), parseExactTTL(c.args[1], unit)
	noExpiry := k.ttl == ttlRange{}
	conditionMet := map[string]bool{
		"": true, "NX": noExpiry, "XX": !noExpiry, "GT": !noExpiry && t.max > k.ttl.max, "LT": noExpiry || t.max < k.ttl.min,
	}
	switch {
	case !k.exists || !conditionMet[strings.Join(c.args[2:], " ")]:
		return integerReply(0)
	case t.max <= 0:
		k.remove()
	default:
		k.set(k.value, t)
	}
	return integerReply(1)
}

func (c commandCall) persist() ReplyPattern {
	k := c.argKey(0)
	if k.ttl == (ttlRange{}) {
		return integerReply(0)
	}
	k.set(k.value, ttlRange{})
	return integerReply(1)
}

func (c commandCall) del() ReplyPattern {
	n := 0
	for i := range c.args {
		if k := c.argKey(i); k.initialState.Blocked {
			return errorReply // the reply does not depend on the other keys
		} else if k.exists {
			k.remove()
			n++
		}
	}
	return integerReply(n)
}

func (c commandCall) delIf(condition ...string) ReplyPattern {
	k := c.argKey(0)
	if !k.exists || !k.satisfiesCondition(condition) {
		return integerReply(0)
	}
	k.remove()
	return integerReply(1)
}

func (c commandCall) getdel() ReplyPattern {
	defer c.argKey(0).remove()
	return c.argKey(0).valueReply()
}
