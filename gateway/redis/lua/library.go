package lua

import (
	"maps"
	"math"
	"slices"
	"strings"
)

var librariesByName = map[string]value{
	"redis": redisLibrary, "server": redisLibrary, "string": stringLibrary, "table": tableLibrary, "math": mathLibrary,
	"cjson": cjsonLibrary,
}

var unsupportedGlobals = strings.Fields(`_G bit cmsgpack collectgarbage coroutine gcinfo getmetatable load loadstring os
	rawequal rawget rawset setmetatable struct xpcall`)

// resolveGlobal resolves a name at compile time, because scripts cannot change globals.
func resolveGlobal(name string) operand {
	v, ok := librariesByName[name]
	if !ok {
		v = baseLibrary.obj.get(new(vm), stringValue(name))
	}
	o := constantOperand(v)
	switch {
	case name == "KEYS":
		o.evalFunc = func(m *vm) value { return m.keysTable }
	case name == "ARGV":
		o.evalFunc = func(m *vm) value { return m.argvTable }
	case v.isNil():
		o.evalFunc = func(m *vm) value {
			if slices.Contains(unsupportedGlobals, name) {
				m.throwUnsupported(name)
			}
			m.failf("Script attempted to access nonexistent global variable '%s'", name)
			return value{}
		}
	}
	o.debugName, o.assignFunc = newValueLabel("global", name), func(m *vm, _ []value, _ value) { m.failf(readOnlyTableMessage) }
	return o
}

type builtinFuncs map[string]func(*vm, builtinArgs)

// newLibrary returns a read-only table. The functions listed in unsupported exist, but fail when called.
func newLibrary(functions builtinFuncs, constants map[string]value, unsupported string) value {
	for name := range strings.FieldsSeq(unsupported) {
		functions[name] = func(m *vm, _ builtinArgs) { m.throwUnsupported("the function " + name) }
	}
	t := &heapObject{typeName: "table"}
	for _, name := range slices.Sorted(maps.Keys(functions)) {
		t.appendEntry(stringValue(name), newBuiltin(name, functions[name]))
	}
	for _, name := range slices.Sorted(maps.Keys(constants)) {
		t.appendEntry(stringValue(name), constants[name])
	}
	return value{obj: t}
}

func newBuiltin(name string, f func(*vm, builtinArgs)) value {
	return value{obj: &heapObject{typeName: "function", invokeFunc: func(m *vm, args []value) { f(m, builtinArgs{m, name, args}) }}}
}

// builtinArgs checks and converts the arguments of a library function. Indexes start at 0.
type builtinArgs struct {
	vm       *vm
	funcName string
	values   []value
}

func (a builtinArgs) throwBadArgument(i int, reason string) {
	a.vm.failf("bad argument #%d to '%s' (%s)", i+1, a.funcName, reason)
}

func (a builtinArgs) checkType(i int, typeName string, ok bool) {
	if i >= len(a.values) {
		a.throwBadArgument(i, typeName+" expected, got no value")
	} else if !ok {
		a.throwBadArgument(i, typeName+" expected, got "+a.values[i].typeName())
	}
}

func (a builtinArgs) valueOrNil(i int) value { return valueAtOrNil(a.values, i) }

func (a builtinArgs) requireFirstArg() value {
	if len(a.values) == 0 {
		a.throwBadArgument(0, "value expected")
	}
	return a.values[0]
}

func (a builtinArgs) requireFirstTable() *heapObject {
	a.checkType(0, "table", a.valueOrNil(0).isTable())
	return a.values[0].obj
}

func (a builtinArgs) stringAt(i int) string {
	s, ok := a.vm.toString(a.valueOrNil(i))
	a.checkType(i, "string", ok)
	return s
}

func (a builtinArgs) stringOrDefault(i int, fallback string) string {
	if a.valueOrNil(i).isNil() {
		return fallback
	}
	return a.stringAt(i)
}

func (a builtinArgs) numberAt(i int) float64 {
	n, ok := a.vm.toNumber(a.valueOrNil(i))
	a.checkType(i, "number", ok)
	return n
}

// integerAt returns argument i as an integer. The result is clamped so that index arithmetic cannot overflow.
func (a builtinArgs) integerAt(i int) int {
	return int(max(math.MinInt32/2, min(truncateToInt64(a.numberAt(i)), math.MaxInt32/2)))
}

func (a builtinArgs) integerOrDefault(i, fallback int) int {
	if a.valueOrNil(i).isNil() {
		return fallback
	}
	return a.integerAt(i)
}

// appendChargingMemory appends s to b. It charges twice the length, because the builder copies when it grows.
func (m *vm) appendChargingMemory(b *strings.Builder, s string) {
	m.chargeMemory(2 * len(s))
	b.Grow(len(s))
	b.WriteString(s)
}
