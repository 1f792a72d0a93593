package lua

import "strings"

var tableLibrary = newLibrary(builtinFuncs{
	"concat": tableConcat,
	"getn":   func(m *vm, a builtinArgs) { m.push(intValue(a.requireFirstTable().length(m))) },
	"insert": tableInsert,
	"remove": tableRemove,
}, nil /* constants */, "foreach foreachi maxn setn sort")

func tableConcat(m *vm, a builtinArgs) {
	var b strings.Builder
	t, separator := a.requireFirstTable(), a.stringOrDefault(1, "")
	for i, last := a.integerOrDefault(2, 1), a.integerOrDefault(3, t.length(m)); i <= last; i++ {
		v := t.get(m, intValue(i))
		s, ok := m.toString(v)
		if !ok {
			m.failf("invalid value (%s) at index %d in table for 'concat'", v.typeName(), i)
		}
		m.appendChargingMemory(&b, s)
		if i < last {
			m.appendChargingMemory(&b, separator)
		}
	}
	m.push(stringValue(b.String()))
}

func tableInsert(m *vm, a builtinArgs) {
	t := a.requireFirstTable()
	end := t.length(m) + 1
	pos := end
	if len(a.values) == 3 {
		pos = a.integerAt(1)
	} else if len(a.values) != 2 {
		m.failf("wrong number of arguments to 'insert'")
	}
	for i := end; i > pos; i-- {
		m.chargeSteps(1)
		t.set(m, intValue(i), t.get(m, intValue(i-1)))
	}
	t.set(m, intValue(pos), a.values[len(a.values)-1])
}

func tableRemove(m *vm, a builtinArgs) {
	t := a.requireFirstTable()
	last := t.length(m)
	pos := a.integerOrDefault(1, last)
	if pos < 1 || pos > last {
		return
	}
	m.push(t.get(m, intValue(pos)))
	for i := pos; i <= last; i++ {
		m.chargeSteps(1)
		t.set(m, intValue(i), t.get(m, intValue(i+1)))
	}
}
