package lua

import "fmt"

// A vm holds the mutable state of a running script.
type vm struct {
	callFrame
	LimitProfile
	host                 Host
	keysTable, argvTable value
	stack                []value     // pending arguments and results
	localSlots           []localSlot // the local variables of all running functions
	hostCommandArgs      []string
	preallocatedObjects  [6]heapObject // storage for the first objects of a run, to avoid allocations

	// Cumulative resource usage for this run.
	stepsUsed, bytesUsed, objectCount int
}

// A callFrame is the state of the running function.
type callFrame struct {
	firstSlotIndex int
	upvalues       []*value
	varargs        []value
	line           int
	stackDepth     int
}

// A localSlot holds a local variable. When an inner function captures the variable, it moves to the heap.
type localSlot struct {
	value     value
	heapValue *value
}

func (m *vm) initLocal(i int, v value) { m.localSlots[m.firstSlotIndex+i] = localSlot{value: v} }

func (m *vm) localRef(i int) *value {
	s := &m.localSlots[m.firstSlotIndex+i]
	if s.heapValue != nil {
		return s.heapValue
	}
	return &s.value
}

func (m *vm) captureLocal(i int) *value {
	s := &m.localSlots[m.firstSlotIndex+i]
	if s.heapValue == nil {
		s.heapValue = new(s.value)
	}
	return s.heapValue
}

func (m *vm) push(v value) {
	checkStackLimit(len(m.stack) + 1)
	m.stack = append(m.stack, v)
}

func (m *vm) pushAll(values ...value) {
	m.chargeSteps(len(values))
	checkStackLimit(len(m.stack) + len(values))
	m.stack = append(m.stack, values...)
}

// pop removes the values above top. They stay valid until the next push.
func (m *vm) pop(top int) []value {
	values := m.stack[top:]
	m.stack = m.stack[:top]
	return values
}

func valueAtOrNil(values []value, i int) value {
	if i < len(values) {
		return values[i]
	}
	return value{}
}

// call calls f and replaces the arguments above top with its results. name is used in error messages.
func (m *vm) call(f value, name valueLabel, top int) {
	if f.isNil() || f.obj.invokeFunc == nil {
		m.throwTypeError("call", f, name)
	}
	end := len(m.stack)
	m.increaseStackDepth(1)
	f.obj.invokeFunc(m, m.stack[top:end:end])
	m.stackDepth--
	m.chargeSteps(1 + (len(m.stack)-end)/2)
	m.stack = append(m.stack[:top], m.stack[end:]...)
}

func (m *vm) newObject(typeName string) *heapObject {
	m.chargeMemory(bytesPerObject)
	m.objectCount++
	if m.objectCount > len(m.preallocatedObjects) {
		return &heapObject{typeName: typeName, id: m.objectCount}
	}
	o := &m.preallocatedObjects[m.objectCount-1]
	o.typeName, o.id, o.errorClass = typeName, m.objectCount, 0
	return o
}

func (m *vm) newFunction(run func(*vm, []value)) value {
	o := m.newObject("function")
	o.invokeFunc = run
	return value{obj: o}
}

// reset prepares the machine for another run. It keeps small buffers, but no values.
func (m *vm) reset() {
	for i := range min(m.objectCount, len(m.preallocatedObjects)) {
		o := &m.preallocatedObjects[i]
		o.table, o.invokeFunc = table{arrayPart: clearForReuse(o.arrayPart), hashEntries: clearForReuse(o.hashEntries)}, nil
	}
	m.stack, m.localSlots, m.hostCommandArgs = clearForReuse(m.stack), clearForReuse(m.localSlots), clearForReuse(m.hostCommandArgs)
	m.callFrame = callFrame{}
	m.host = nil
	m.stepsUsed, m.bytesUsed, m.objectCount = 0, 0, 0
}

// clearForReuse clears a slice for reuse. Large slices are dropped because clearing them would slow down
// every later run.
func clearForReuse[T any](s []T) []T {
	if cap(s) > 32 {
		return nil
	}
	clear(s[:cap(s)])
	return s[:0]
}

// thrownError is the panic value for errors that pcall can catch.
type thrownError struct{ value value }

func (m *vm) throw(v value) {
	m.chargeSteps(stepsPerThrow + 4*m.stackDepth) // Go unwinds its stack slowly
	panic(thrownError{v})
}

func (m *vm) failf(format string, args ...any) {
	message := errorLinePrefix(m.line) + fmt.Sprintf(format, args...)
	m.chargeMemory(2 * len(message))
	m.throw(stringValue(message))
}

// errorLinePrefix returns the prefix of an error message. line is 0 in a library function that
// pcall called directly.
func errorLinePrefix(line int) string {
	if line == 0 {
		return ""
	}
	return fmt.Sprintf("user_script:%d: ", line)
}

// A valueLabel names the origin of a value in an error message, like local 'x'. It may be empty.
type valueLabel string

func newValueLabel(kind, name string) valueLabel { return valueLabel(kind + " '" + name + "'") }

func (m *vm) throwTypeError(action string, v value, name valueLabel) {
	if name == "" {
		m.failf("attempt to %s a %s value", action, v.typeName())
	}
	m.failf("attempt to %s %s (a %s value)", action, name, v.typeName())
}

func (m *vm) throwUnsupported(what string) {
	m.failf("Lockstep does not support %s in scripts; see docs/reference/redis-commands.md", what)
}

// recoverLuaPanic runs f and returns the recovered interpreter panic, if any. Other panics propagate.
func recoverLuaPanic(f func()) (failure any) {
	defer func() {
		failure = recover()
		switch failure.(type) {
		case nil, thrownError, limitExceededPanic, syntaxError:
		default:
			panic(failure)
		}
	}()
	f()
	return nil
}
