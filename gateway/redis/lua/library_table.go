package lua

import "strings"

var tableLibrary = newLibrary(builtins{
	"concat": tableConcat,
	"getn":   func(m *machine, a arguments) { m.push(integer(a.firstTable().length(m))) },
	"insert": tableInsert,
	"remove": tableRemove,
}, nil /* constants */, "foreach foreachi maxn setn sort")

func tableConcat(m *machine, a arguments) {
	var b strings.Builder
	t, separator := a.firstTable(), a.textOr(1, "")
	for i, last := a.integerOr(2, 1), a.integerOr(3, t.length(m)); i <= last; i++ {
		v := t.get(m, integer(i))
		s, ok := m.toString(v)
		if !ok {
			m.failf("invalid value (%s) at index %d in table for 'concat'", v.typeName(), i)
		}
		m.write(&b, s)
		if i < last {
			m.write(&b, separator)
		}
	}
	m.push(text(b.String()))
}

func tableInsert(m *machine, a arguments) {
	t := a.firstTable()
	end := t.length(m) + 1
	at := end
	if len(a.values) == 3 {
		at = a.integer(1)
	} else if len(a.values) != 2 {
		m.failf("wrong number of arguments to 'insert'")
	}
	for i := end; i > at; i-- {
		m.charge(1)
		t.set(m, integer(i), t.get(m, integer(i-1)))
	}
	t.set(m, integer(at), a.values[len(a.values)-1])
}

func tableRemove(m *machine, a arguments) {
	t := a.firstTable()
	last := t.length(m)
	at := a.integerOr(1, last)
	if at < 1 || at > last {
		return
	}
	m.push(t.get(m, integer(at)))
	for i := at; i <= last; i++ {
		m.charge(1)
		t.set(m, integer(i), t.get(m, integer(i+1)))
	}
}
