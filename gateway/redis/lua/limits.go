package lua

import (
	"errors"
	"fmt"
)

// MaxSourceBytes is the maximum length of a script, in bytes.
const MaxSourceBytes = 32 << 10

// Compile-time limits. The first three match standard Lua.
const (
	maxNestingDepth       = 200  // nested blocks and expressions
	maxLocals             = 200  // local variables in scope per function
	maxUpvalues           = 60   // captured variables per function
	maxSlowNumberLiterals = 50   // literals like 5e-324, which are thousands of times slower to parse
	maxSyntaxTreeDepth    = 1000 // height of the tree of compiled functions; unlike nesting, it grows with a chain like a+b+c
)

// Runtime limits.
const (
	maxSteps       = 200_000
	maxMemoryBytes = 1 << 20 // total bytes allocated; nothing is freed during a run
	maxStackDepth  = 2000    // the sum of the heights of all running functions, which bounds Go's stack
	maxStackValues = 4096    // pending arguments and results; local variables have the same limit
	maxReplyDepth  = 32
	maxCaptures    = 32 // per pattern, as in Lua
)

// A LimitProfile selects the resource limits for a run.
type LimitProfile struct{ stepLimitReduction, depthLimitReduction int }

var (
	// HeavyLimits allows a script to use the maximum number of steps and the maximum stack depth.
	HeavyLimits = LimitProfile{}
	// LightLimits limits a run to about 0.1 ms and a small stack.
	LightLimits = LimitProfile{stepLimitReduction: maxSteps - 3000, depthLimitReduction: maxStackDepth - 64}
)

// ErrLightLimitExceeded is returned by Run if a run with LightLimits reaches one of them. The caller
// can run the script again with HeavyLimits.
var ErrLightLimitExceeded = errors.New("script exceeded the limits for a light run")

// ResourceUsage reports the steps and memory consumed by a script.
type ResourceUsage struct{ Steps, Bytes int }

// Costs of operations. A step takes at most about 50 ns, as measured by BenchmarkHostile.
const (
	tokensPerStep           = 2
	bulkBytesPerStep        = 64 // for bytes that are compared, copied or hashed in bulk
	scannedBytesPerStep     = 16 // for bytes that are processed one at a time
	stepsPerPow             = 4
	stepsPerHostCall        = 30
	stepsPerFormatDirective = 50
	stepsPerJSONToken       = 20
	stepsPerThrow           = 60
	stepsPerSlowNumberParse = 3000 // for numbers that make strconv fall back to arbitrary precision

	bytesPerValue      = 64
	bytesPerListItem   = 128 // per list element, including the garbage from growing the list
	bytesPerTableEntry = 384 // per table entry, including its part of the index
	bytesPerObject     = 128
)

// limitExceededPanic is the panic value used to abort a script that exceeds a limit. pcall cannot catch it.
type limitExceededPanic string

func abortOnLimit(format string, limit int) {
	panic(limitExceededPanic(fmt.Sprintf(format, limit)))
}

func (m *vm) chargeSteps(steps int) {
	m.stepsUsed += steps
	if m.stepsUsed > maxSteps-m.stepLimitReduction {
		abortOnLimit("takes more than %d steps", maxSteps)
	}
}

// chargeMemory counts an allocation toward the script's memory and step limits.
func (m *vm) chargeMemory(bytes int) {
	m.bytesUsed += bytes
	if m.bytesUsed > maxMemoryBytes {
		abortOnLimit("needs more than %d bytes of memory", maxMemoryBytes)
	}
	m.chargeSteps(1 + bytes/bulkBytesPerStep)
}

// increaseStackDepth adds height to the stack depth and aborts the script if the limit is exceeded. The caller
// must restore m.stackDepth.
func (m *vm) increaseStackDepth(height int) {
	m.stackDepth += height
	if m.stackDepth > maxStackDepth-m.depthLimitReduction {
		abortOnLimit("nests calls, blocks and expressions more than %d deep", maxStackDepth)
	}
}

func checkStackLimit(values int) {
	if values > maxStackValues {
		abortOnLimit("has more than %d arguments or variables at once", maxStackValues)
	}
}
