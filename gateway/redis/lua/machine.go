package lua

import "fmt"

// A machine holds the mutable state of a running script.
type machine struct {
	frame
	Class
	host       Host
	keys, argv value
	stack      []value   // pending arguments and results
	slots      []slot    // the local variables of all running functions
	command    []string  // the arguments for the host
	prealloc   [6]object // storage for the first objects of a run, to avoid allocations

	// Cumulative resource usage for this run.
	steps, memory, objects int
}

// A frame is the state of the running function.
type frame struct {
	base     int // index of the function's first slot
	upvalues []*value
	varargs  []value
	line     int
	depth    int
}

// A slot holds a local variable. When an inner function captures the variable, it moves to the heap.
type slot struct {
	value    value
	captured *value
}

func (m *machine) declare(i int, v value) { m.slots[m.base+i] = slot{value: v} }

func (m *machine) local(i int) *value {
	s := &m.slots[m.base+i]
	if s.captured != nil {
		return s.captured
	}
	return &s.value
}

func (m *machine) capture(i int) *value {
	s := &m.slots[m.base+i]
	if s.captured == nil {
		s.captured = new(s.value)
	}
	return s.captured
}

func (m *machine) push(v value) {
	checkStack(len(m.stack) + 1)
	m.stack = append(m.stack, v)
}

func (m *machine) pushAll(values ...value) {
	m.charge(len(values))
	checkStack(len(m.stack) + len(values))
	m.stack = append(m.stack, values...)
}

// pop removes the values above top. They stay valid until the next push.
func (m *machine) pop(top int) []value {
	values := m.stack[top:]
	m.stack = m.stack[:top]
	return values
}

// nth returns values[i], or Lua nil if i is out of range.
func nth(values []value, i int) value {
	if i < len(values) {
		return values[i]
	}
	return value{}
}

// call calls f and replaces the arguments above top with its results. name is used in error messages.
func (m *machine) call(f value, name label, top int) {
	if f.isNil() || f.obj.run == nil {
		m.failType("call", f, name)
	}
	end := len(m.stack)
	m.descend(1)
	f.obj.run(m, m.stack[top:end:end])
	m.depth--
	m.charge(1 + (len(m.stack)-end)/2)
	m.stack = append(m.stack[:top], m.stack[end:]...)
}

func (m *machine) newObject(typeName string) *object {
	m.allocate(objectBytes)
	m.objects++
	if m.objects > len(m.prealloc) {
		return &object{typeName: typeName, id: m.objects}
	}
	o := &m.prealloc[m.objects-1]
	o.typeName, o.id, o.errorClass = typeName, m.objects, 0
	return o
}

func (m *machine) newFunction(run func(*machine, []value)) value {
	o := m.newObject("function")
	o.run = run
	return value{obj: o}
}

// reset prepares the machine for another run. It keeps small buffers, but no values.
func (m *machine) reset() {
	for i := range min(m.objects, len(m.prealloc)) {
		o := &m.prealloc[i]
		o.table, o.run = table{list: recycle(o.list), entries: recycle(o.entries)}, nil
	}
	m.stack, m.slots, m.command = recycle(m.stack), recycle(m.slots), recycle(m.command)
	m.frame = frame{}
	m.host = nil
	m.steps, m.memory, m.objects = 0, 0, 0
}

// recycle clears a slice for reuse. Large slices are dropped because clearing them would slow down
// every later run.
func recycle[T any](s []T) []T {
	if cap(s) > 32 {
		return nil
	}
	clear(s[:cap(s)])
	return s[:0]
}

// thrown is the panic value for errors that pcall can catch.
type thrown struct{ value value }

func (m *machine) throw(v value) {
	m.charge(errorSteps + 4*m.depth) // Go unwinds its stack slowly
	panic(thrown{v})
}

func (m *machine) failf(format string, args ...any) {
	message := position(m.line) + fmt.Sprintf(format, args...)
	m.allocate(2 * len(message))
	m.throw(text(message))
}

// position returns the prefix of an error message. line is 0 in a library function that pcall called directly.
func position(line int) string {
	if line == 0 {
		return ""
	}
	return fmt.Sprintf("user_script:%d: ", line)
}

// A label names the origin of a value in an error message, like local 'x'. It may be empty.
type label string

func labeled(kind, name string) label { return label(kind + " '" + name + "'") }

func (m *machine) failType(action string, v value, name label) {
	if name == "" {
		m.failf("attempt to %s a %s value", action, v.typeName())
	}
	m.failf("attempt to %s %s (a %s value)", action, name, v.typeName())
}

func (m *machine) failUnsupported(what string) {
	m.failf("Lockstep does not support %s in scripts; see docs/reference/redis-commands.md", what)
}

// try runs f and returns the recovered interpreter panic, if any. Other panics propagate.
func try(f func()) (failure any) {
	defer func() {
		failure = recover()
		switch failure.(type) {
		case nil, thrown, exceeded, syntaxError:
		default:
			panic(failure)
		}
	}()
	f()
	return nil
}
