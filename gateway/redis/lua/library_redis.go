package lua

import "strings"

var redisLibrary = newLibrary(builtinFuncs{
	"call":               redisCall,
	"error_reply":        func(m *vm, a builtinArgs) { m.push(m.newReplyTable("err", a.values)) },
	"log":                func(*vm, builtinArgs) {},
	"pcall":              func(m *vm, a builtinArgs) { m.push(m.replyToValue(m.executeRedisCommand(a.values))) },
	"replicate_commands": func(m *vm, _ builtinArgs) { m.push(boolValue(true)) },
	"setresp":            redisSetresp,
	"sha1hex":            redisSha1hex,
	"status_reply":       func(m *vm, a builtinArgs) { m.push(m.newReplyTable("ok", a.values)) },
}, map[string]value{
	"LOG_DEBUG": intValue(0), "LOG_VERBOSE": intValue(1), "LOG_NOTICE": intValue(2), "LOG_WARNING": intValue(3),
}, "acl_check_cmd breakpoint debug set_repl")

func redisCall(m *vm, a builtinArgs) {
	reply := m.executeRedisCommand(a.values)
	if reply.Kind == KindError {
		m.throw(m.replyToValue(reply))
	}
	m.push(m.replyToValue(reply))
}

func (m *vm) executeRedisCommand(args []value) Reply {
	if len(args) == 0 {
		return Reply{Kind: KindError, Text: "ERR Please specify at least one argument for this redis lib call"}
	}
	m.hostCommandArgs = m.hostCommandArgs[:0]
	for _, v := range args {
		if v.isNumber() {
			v = stringValue(m.formatNumber(v.num, 17))
		} else if !v.isString() {
			return Reply{Kind: KindError, Text: "ERR Lua redis lib command arguments must be strings or integers"}
		}
		m.chargeSteps(1 + len(v.str)/scannedBytesPerStep)
		m.hostCommandArgs = append(m.hostCommandArgs, v.str)
	}
	reply, steps := m.host.Call(m.hostCommandArgs)
	m.chargeSteps(stepsPerHostCall + steps)
	return reply
}

func (m *vm) newReplyTable(field string, args []value) value {
	if len(args) != 1 || !args[0].isString() {
		return m.newSingleFieldTable("err", "ERR wrong number or type of arguments")
	}
	if field == "ok" {
		return m.newSingleFieldTable(field, args[0].str)
	}
	m.chargeMemory(len(args[0].str))
	code, message, ok := strings.Cut(strings.TrimPrefix(args[0].str, "-"), " ")
	if !ok {
		code, message = "ERR", code
	}
	return m.newSingleFieldTable(field, code+" "+strings.Trim(message, "\r\n"))
}

func redisSetresp(m *vm, a builtinArgs) {
	if a.integerAt(0) != 2 {
		m.throwUnsupported("RESP3 types")
	}
}

func redisSha1hex(m *vm, a builtinArgs) {
	if len(a.values) != 1 {
		m.throw(m.newSingleFieldTable("err", "ERR wrong number of arguments"))
	}
	s, _ := m.toString(a.values[0])
	m.chargeMemory(bytesPerValue + len(s))
	m.chargeSteps(10 + len(s)/scannedBytesPerStep)
	m.push(stringValue(sha1Hex(s)))
}
