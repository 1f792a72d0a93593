package lua

import (
	"errors"
	"fmt"
)

// MaxSource is the length of the longest script, in bytes.
const MaxSource = 32 << 10

// The bounds of the syntax. The first three are those of Lua.
const (
	maxNesting  = 200  // blocks and expressions inside each other
	maxLocals   = 200  // variables of one function that are in scope at once
	maxUpvalues = 60   // variables of outer functions that one function uses
	maxExtremes = 50   // numbers like 5e-324, which take thousands of times as long to read as others
	maxHeight   = 1000 // Go functions that call each other; unlike nesting, it grows with a chain like a+b+c
)

// The bounds of one run.
const (
	maxSteps      = 200_000
	maxMemory     = 1 << 20 // bytes; nothing is given back during a run
	maxDepth      = 2000    // the sum of the heights of all running functions, which bounds Go's stack
	maxStack      = 4096    // arguments and results under way; as many local variables
	maxReplyDepth = 32
	maxCaptures   = 32 // of one pattern, as in Lua
)

// A Class lowers the bounds of a run.
type Class struct{ fewerSteps, lessDepth int }

var (
	// Heavy has the full bounds.
	Heavy = Class{}
	// Light lets a run take about 0.1 ms, and little of its goroutine's stack.
	Light = Class{fewerSteps: maxSteps - 3000, lessDepth: maxDepth - 64}
)

// ErrHeavy is the error of a Light run that has reached a bound.
var ErrHeavy = errors.New("the script needs a heavy run")

// Usage is what a run has cost.
type Usage struct{ Steps, Bytes int }

// The prices. A step stands for at most about 50 ns: BenchmarkHostile measures that.
const (
	tokensPerStep    = 2
	bytesPerStep     = 64 // compared, copied, or hashed for a map
	slowBytesPerStep = 16 // looked at one by one
	powerSteps       = 4
	hostSteps        = 30
	formatSteps      = 50 // for one directive of string.format
	errorSteps       = 60
	extremeSteps     = 3000 // strconv needs big numbers for some very large, small or long numbers

	valueBytes  = 64
	itemBytes   = 128 // of a list, with the copies that it leaves behind when it grows
	entryBytes  = 384 // with its share of the index
	objectBytes = 128
)

// exceeded is the panic that ends a run at a bound. No pcall catches it.
type exceeded string

func exceed(format string, bound int) {
	panic(exceeded(fmt.Sprintf(format, bound)))
}

func (m *machine) charge(steps int) {
	m.steps += steps
	if m.steps > maxSteps-m.fewerSteps {
		exceed("takes more than %d steps", maxSteps)
	}
}

// allocate pays for memory, and for the time that it takes to fill it.
func (m *machine) allocate(bytes int) {
	m.memory += bytes
	if m.memory > maxMemory {
		exceed("needs more than %d bytes of memory", maxMemory)
	}
	m.charge(1 + bytes/bytesPerStep)
}

// descend pays for Go's stack. The caller restores m.depth.
func (m *machine) descend(height int) {
	m.depth += height
	if m.depth > maxDepth-m.lessDepth {
		exceed("nests calls, blocks and expressions more than %d deep", maxDepth)
	}
}

func checkStack(values int) {
	if values > maxStack {
		exceed("has more than %d arguments or variables at once", maxStack)
	}
}
