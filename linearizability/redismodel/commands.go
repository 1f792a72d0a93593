package redismodel

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"lockstep/linearizability/history"
)

// call is a command with its arguments.
type call struct {
	keys *Keys
	db   string
	args []string
}

var commands = map[string]func(call) Reply{
	"PING":           func(call) Reply { return text("+PONG") },
	"SELECT":         func(call) Reply { return ok },
	"GET":            func(c call) Reply { return c.getMany()[1:] },
	"MGET":           call.getMany,
	"EXISTS":         call.exist,
	"STRLEN":         func(c call) Reply { return integer(len(c.key(0).value)) },
	"TYPE":           call.typeOf,
	"TTL":            func(c call) Reply { return c.remaining(time.Second) },
	"PTTL":           func(c call) Reply { return c.remaining(time.Millisecond) },
	"LOCKSTEP.TOKEN": call.token,

	"SET":    func(c call) Reply { return c.set(c.args[1], c.args[2:]...) },
	"SETEX":  func(c call) Reply { return c.set(c.args[2], "EX", c.args[1]) },
	"PSETEX": func(c call) Reply { return c.set(c.args[2], "PX", c.args[1]) },
	"GETSET": func(c call) Reply { return c.set(c.args[1], "GET") },
	"MSET":   call.setMany,
	"SETNX":  call.setNew,
	"MSETNX": call.setNew,

	"EXPIRE":  func(c call) Reply { return c.expire(time.Second) },
	"PEXPIRE": func(c call) Reply { return c.expire(time.Millisecond) },
	"PERSIST": call.persist,

	"DEL":     call.remove,
	"UNLINK":  call.remove,
	"DELEX":   func(c call) Reply { return c.removeIf(c.args[1:]...) },
	"DELIFEQ": func(c call) Reply { return c.removeIf("IFEQ", c.args[1]) },
	"GETDEL":  call.getAndRemove,
}

func (ks *Keys) command(db string, s history.RedisStatement) Reply {
	words := strings.Fields(s.Command)
	if commands[words[0]] == nil {
		return failure
	}
	return ks.atomically(func() Reply { return commands[words[0]](call{ks, db, words[1:]}) })
}

func (c call) path(i int) string { return c.db + "/" + c.args[i] }
func (c call) key(i int) *key    { return c.keys.key(c.path(i)) }

func (c call) getMany() Reply {
	var values []Reply
	for i := range c.args {
		c.key(i).compared = true
		values = append(values, c.key(i).show())
	}
	return array(values)
}

func (c call) exist() Reply {
	n := 0
	for i := range c.args {
		if c.key(i).exists {
			n++
		}
	}
	return integer(n)
}

func (c call) typeOf() Reply {
	if c.key(0).exists {
		return text("+string")
	}
	return text("+none")
}

func (c call) remaining(unit time.Duration) Reply {
	switch k := c.key(0); {
	case !k.exists:
		return integer(-2)
	case k.ttl == ttl{}:
		return integer(-1)
	default:
		return Reply{{least: int64(k.ttl.least.Round(unit) / unit), most: int64(k.ttl.most.Round(unit) / unit)}}
	}
}

func (c call) token() Reply {
	k := c.key(0)
	if !k.exists || k.was.Blocked || len(c.args) > 1 && !k.satisfies([]string{"IFEQ", c.args[1]}) {
		return null
	}
	token := k.was.Token
	if k.created {
		token = c.keys.at.Tokens[c.path(0)]
	}
	return text(":" + strconv.FormatUint(token, 10))
}

func exactly(amount string, unit time.Duration) ttl {
	n, _ := strconv.Atoi(amount) // a parse error yields 0, which is also an invalid TTL
	return ttl{time.Duration(n) * unit, time.Duration(n) * unit}
}

func (c call) set(value string, options ...string) Reply {
	var t ttl
	for option, unit := range map[string]time.Duration{"EX": time.Second, "PX": time.Millisecond} {
		if i := slices.Index(options, option); i >= 0 {
			t = exactly(options[i+1], unit)
			if t.most <= 0 {
				return failure
			}
		}
	}
	k := c.key(0)
	if slices.Contains(options, "KEEPTTL") {
		t = k.ttl
	}
	old, reply := k.show(), null
	if k.satisfies(options) {
		k.set(value, t)
		reply = ok
	}
	if slices.Contains(options, "GET") {
		return old
	}
	return reply
}

func (c call) setMany() Reply {
	for i := 0; i < len(c.args); i += 2 {
		c.key(i).set(c.args[i+1], ttl{})
		if c.key(i).was.Blocked {
			return failure // the reply does not depend on the other keys
		}
	}
	return ok
}

func (c call) setNew() Reply {
	for i := 0; i < len(c.args); i += 2 {
		if c.key(i).exists {
			return integer(0)
		}
	}
	c.setMany()
	return integer(1)
}

func (c call) expire(unit time.Duration) Reply {
	k, t := c.key(0), exactly(c.args[1], unit)
	endless := k.ttl == ttl{}
	holds := map[string]bool{
		"": true, "NX": endless, "XX": !endless, "GT": !endless && t.most > k.ttl.most, "LT": endless || t.most < k.ttl.least,
	}
	switch {
	case !k.exists || !holds[strings.Join(c.args[2:], " ")]:
		return integer(0)
	case t.most <= 0:
		k.remove()
	default:
		k.set(k.value, t)
	}
	return integer(1)
}

func (c call) persist() Reply {
	k := c.key(0)
	if k.ttl == (ttl{}) {
		return integer(0)
	}
	k.set(k.value, ttl{})
	return integer(1)
}

func (c call) remove() Reply {
	n := 0
	for i := range c.args {
		if k := c.key(i); k.was.Blocked {
			return failure // the reply does not depend on the other keys
		} else if k.exists {
			k.remove()
			n++
		}
	}
	return integer(n)
}

func (c call) removeIf(condition ...string) Reply {
	k := c.key(0)
	if !k.exists || !k.satisfies(condition) {
		return integer(0)
	}
	k.remove()
	return integer(1)
}

func (c call) getAndRemove() Reply {
	defer c.key(0).remove()
	return c.key(0).show()
}
