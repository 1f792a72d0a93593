package lua

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

var baseLibrary = newLibrary(builtinFuncs{
	"assert":   baseAssert,
	"error":    baseError,
	"ipairs":   func(m *vm, a builtinArgs) { m.pushAll(ipairsIterator, value{obj: a.requireFirstTable()}, intValue(0)) },
	"next":     baseNext,
	"pairs":    func(m *vm, a builtinArgs) { m.pushAll(pairsIterator, value{obj: a.requireFirstTable()}, value{}) },
	"pcall":    basePcall,
	"select":   baseSelect,
	"tonumber": baseTonumber,
	"tostring": func(m *vm, a builtinArgs) { m.push(stringValue(m.toDisplayString(a.requireFirstArg()))) },
	"type":     func(m *vm, a builtinArgs) { m.push(stringValue(a.requireFirstArg().typeName())) },
	"unpack":   baseUnpack,
}, map[string]value{"_VERSION": stringValue("Lua 5.1")}, "" /* unsupported */)

var pairsIterator = newBuiltin("next", baseNext)

var ipairsIterator = newBuiltin("ipairs", func(m *vm, a builtinArgs) {
	key := intValue(a.integerAt(1) + 1)
	if v := a.requireFirstTable().get(m, key); !v.isNil() {
		m.pushAll(key, v)
	}
})

func baseNext(m *vm, a builtinArgs) {
	e := a.requireFirstTable().nextEntry(m, a.valueOrNil(1))
	m.push(e.key)
	if !e.key.isNil() {
		m.push(e.value)
	}
}

func baseAssert(m *vm, a builtinArgs) {
	if !a.requireFirstArg().isTruthy() {
		m.failf("%s", a.stringOrDefault(1, "assertion failed!"))
	}
	m.pushAll(a.values...)
}

func baseError(m *vm, a builtinArgs) {
	if message, ok := m.toString(a.valueOrNil(0)); ok && a.integerOrDefault(1, 1) > 0 {
		m.failf("%s", message)
	}
	m.throw(a.valueOrNil(0))
}

func basePcall(m *vm, a builtinArgs) {
	f := a.requireFirstArg()
	top, slots := len(m.stack), len(m.localSlots)
	caller := m.callFrame
	m.push(boolValue(true))
	m.pushAll(a.values[1:]...)
	m.increaseStackDepth(4)
	m.line = 0
	failure := m.protectedCall(f, top+1)
	m.localSlots, m.callFrame = m.localSlots[:slots], caller
	if failure == nil {
		return
	}
	v := failure.(thrownError).value
	// Redis returns the message of an error table, because redis.call threw strings before version 7.
	if v.isTable() && v.obj.get(m, stringValue("err")).isString() {
		v = v.obj.get(m, stringValue("err"))
	}
	m.pop(top)
	m.pushAll(boolValue(false), v)
}

// protectedCall calls f and returns the error it threw, if any.
func (m *vm) protectedCall(f value, top int) any {
	failure := recoverLuaPanic(func() { m.call(f, "", top) })
	if limitErr, ok := failure.(limitExceededPanic); ok {
		panic(limitErr)
	}
	return failure
}

func baseSelect(m *vm, a builtinArgs) {
	if strings.HasPrefix(a.valueOrNil(0).str, "#") {
		m.push(intValue(len(a.values) - 1))
		return
	}
	i := a.integerAt(0)
	if i < 0 {
		i += len(a.values)
	}
	if i < 1 {
		a.throwBadArgument(0, "index out of range")
	}
	m.pushAll(a.values[min(i, len(a.values)):]...)
}

func baseUnpack(m *vm, a builtinArgs) {
	t := a.requireFirstTable()
	for i, last := a.integerOrDefault(1, 1), a.integerOrDefault(2, t.length(m)); i <= last; i++ {
		m.pushAll(t.get(m, intValue(i)))
	}
}

func baseTonumber(m *vm, a builtinArgs) {
	var n float64
	var ok bool
	switch base := a.integerOrDefault(1, 10); {
	case base == 10:
		n, ok = m.toNumber(a.requireFirstArg())
	case base < 2 || base > 36:
		a.throwBadArgument(1, "base out of range")
	default:
		n, ok = m.parseInBase(a.stringAt(0), base)
	}
	if ok {
		m.push(numberValue(n))
	} else {
		m.push(value{})
	}
}

func (m *vm) parseInBase(s string, base int) (float64, bool) {
	m.chargeSteps(4 + len(s))
	s = strings.TrimPrefix(strings.Trim(s, whitespaceChars), "+")
	if base == 16 {
		s = strings.TrimPrefix(strings.ToLower(s), "0x")
	}
	n, err := strconv.ParseUint(s, base, 64)
	return float64(n), err == nil || errors.Is(err, strconv.ErrRange)
}

func (m *vm) toDisplayString(v value) string {
	switch s, ok := m.toString(v); {
	case ok:
		return s
	case v.isNil():
		return "nil"
	case v.typeName() == "boolean":
		return strconv.FormatBool(v.isTruthy())
	}
	m.chargeMemory(bytesPerObject)
	return fmt.Sprintf("%s: 0x%012x", v.typeName(), v.obj.id)
}
