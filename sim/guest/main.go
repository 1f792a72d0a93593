//go:build wasip1

// Command guest is the WebAssembly entry point for the simulation. It must be built with the probes
// tag. Package sim/wasm runs it and supplies its clock and randomness.
package main

import (
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"time"

	"lockstep/sim/runner"
)

const (
	// gcPercent is high to trade memory for speed.
	gcPercent = 800
	// heapLimit is the heap size above which the garbage collector runs more often.
	heapLimit = 1 << 30
)

func main() {
	// Go's heap profiler can crash on WebAssembly. When it unwinds the scheduler's stack, it may
	// mistake an address in a large heap for a return address.
	runtime.MemProfileRate = 0
	debug.SetGCPercent(gcPercent)
	debug.SetMemoryLimit(heapLimit)
	go warmUpStackSize()
	if err := runner.Run(runner.Deps{Args: os.Args[1:], Plan: os.Stdin, History: os.Stdout, Log: os.Stderr}); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// warmUpStackSize triggers a garbage collection once the cluster is running. This updates the runtime's initial
// stack size, which saves new goroutines from repeatedly growing their stacks.
func warmUpStackSize() {
	for range 2 {
		time.Sleep(2 * time.Second) //nolint:forbidigo // runs in virtual time
		runtime.GC()
	}
}
