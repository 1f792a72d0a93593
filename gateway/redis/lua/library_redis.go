package lua

import "strings"

var redisLibrary = newLibrary(builtins{
	"call":               redisCall,
	"error_reply":        func(m *machine, a arguments) { m.push(m.replyTable("err", a.values)) },
	"log":                func(*machine, arguments) {},
	"pcall":              func(m *machine, a arguments) { m.push(m.fromReply(m.execute(a.values))) },
	"replicate_commands": func(m *machine, _ arguments) { m.push(boolean(true)) },
	"setresp":            redisSetresp,
	"sha1hex":            redisSha1hex,
	"status_reply":       func(m *machine, a arguments) { m.push(m.replyTable("ok", a.values)) },
}, map[string]value{
	"LOG_DEBUG": integer(0), "LOG_VERBOSE": integer(1), "LOG_NOTICE": integer(2), "LOG_WARNING": integer(3),
}, "acl_check_cmd breakpoint debug set_repl")

func redisCall(m *machine, a arguments) {
	reply := m.execute(a.values)
	if reply.Kind == Error {
		m.throw(m.fromReply(reply))
	}
	m.push(m.fromReply(reply))
}

func (m *machine) execute(args []value) Reply {
	if len(args) == 0 {
		return Reply{Kind: Error, Text: "ERR Please specify at least one argument for this redis lib call"}
	}
	m.command = m.command[:0]
	for _, v := range args {
		if v.isNumber() {
			v = text(m.formatNumber(v.num, 17))
		} else if !v.isString() {
			return Reply{Kind: Error, Text: "ERR Lua redis lib command arguments must be strings or integers"}
		}
		m.charge(1 + len(v.str)/slowBytesPerStep)
		m.command = append(m.command, v.str)
	}
	reply, steps := m.host.Call(m.command)
	m.charge(hostSteps + steps)
	return reply
}

func (m *machine) replyTable(field string, args []value) value {
	if len(args) != 1 || !args[0].isString() {
		return m.wrap("err", "ERR wrong number or type of arguments")
	}
	if field == "ok" {
		return m.wrap(field, args[0].str)
	}
	m.allocate(len(args[0].str))
	code, message, ok := strings.Cut(strings.TrimPrefix(args[0].str, "-"), " ")
	if !ok {
		code, message = "ERR", code
	}
	return m.wrap(field, code+" "+strings.Trim(message, "\r\n"))
}

func redisSetresp(m *machine, a arguments) {
	if a.integer(0) != 2 {
		m.failUnsupported("RESP3 types")
	}
}

func redisSha1hex(m *machine, a arguments) {
	if len(a.values) != 1 {
		m.throw(m.wrap("err", "ERR wrong number of arguments"))
	}
	s, _ := m.toString(a.values[0])
	m.allocate(valueBytes + len(s))
	m.charge(10 + len(s)/slowBytesPerStep)
	m.push(text(sha1Hex(s)))
}
