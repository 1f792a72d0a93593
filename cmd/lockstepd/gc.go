//go:build unix

package main

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

const (
	// minHeapGoal keeps a busy node with little data from collecting garbage many times a second.
	minHeapGoal = 64 << 20
	// goMinHeap is Go's own minimum heap size. See https://go.dev/doc/gc-guide#GOGC, which also defines the heap goal.
	goMinHeap = 4 << 20
)

// tuneGC sets the node's defaults for the garbage collector. GOMEMLIMIT and GOGC override them.
func tuneGC() {
	debug.SetMemoryLimit(heapLimit())
	if os.Getenv("GOGC") == "" {
		keepMinHeapGoal()
	}
}

// keepMinHeapGoal raises the GC percentage above Go's default if the heap goal would otherwise be below minHeapGoal.
// It runs again after each collection.
func keepMinHeapGoal() {
	s := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}, {Name: "/gc/scan/globals:bytes"}}
	metrics.Read(s)
	live := int64(s[0].Value.Uint64())
	roots := int64(s[1].Value.Uint64() + s[2].Value.Uint64())
	percent := 100 * (minHeapGoal - live) / max(live+roots, goMinHeap)
	debug.SetGCPercent(max(100, int(percent)))
	// The object contains a pointer, because the cleanup of a tiny pointer-free object may never run.
	runtime.AddCleanup(new(*byte), func(struct{}) { keepMinHeapGoal() }, struct{}{})
}
