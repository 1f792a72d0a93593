//go:build unix

package main

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	// minHeapGoalBytes keeps a busy node with little data from collecting garbage many times a second.
	minHeapGoalBytes = 64 << 20
	// goMinHeapBytes is Go's own minimum heap size. See https://go.dev/doc/gc-guide#GOGC, which
	// also defines the heap goal.
	goMinHeapBytes = 4 << 20
	// minGCPercent is how much a large heap may grow between collections. Large heaps consist mostly of
	// long-lived locks, so Go's default of 100 would double the memory used per lock.
	minGCPercent = 50
	// maxAllocBeforeFirstGC is how much a node may allocate at startup before the first collection. The limit
	// is needed because reading the whole log can create enough garbage to exhaust memory.
	maxAllocBeforeFirstGC    = 512 << 20
	snapshotLoadPollInterval = 20 * time.Millisecond
)

// tuneGC configures the garbage collector. GOMEMLIMIT and GOGC override these settings.
//
// Loading a snapshot creates little garbage, so regular collections are disabled at startup. They
// resume once loading returns false or the node has allocated maxAllocBeforeFirstGC bytes. The
// memory limit applies throughout.
func tuneGC(loading func() bool) {
	debug.SetMemoryLimit(softHeapLimit())
	if os.Getenv("GOGC") != "" {
		return
	}
	debug.SetGCPercent(-1)
	go func() {
		ticker := time.NewTicker(snapshotLoadPollInterval)
		defer ticker.Stop()
		for loading() && readRuntimeMetric("/gc/heap/allocs:bytes") < maxAllocBeforeFirstGC {
			<-ticker.C
		}
		enforceMinHeapGoal()
	}()
}

// enforceMinHeapGoal raises the GC percentage above minGCPercent if the heap goal would otherwise
// be below minHeapGoalBytes. It runs again after each collection.
func enforceMinHeapGoal() {
	s := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}, {Name: "/gc/scan/globals:bytes"}}
	metrics.Read(s)
	live := int64(s[0].Value.Uint64())
	roots := int64(s[1].Value.Uint64() + s[2].Value.Uint64())
	percent := 100 * (minHeapGoalBytes - live) / max(live+roots, goMinHeapBytes)
	debug.SetGCPercent(max(minGCPercent, int(percent)))
	// Allocate an unreferenced object whose cleanup runs after the next collection. It must contain a
	// pointer, because cleanups may never run for tiny pointer-free objects.
	runtime.AddCleanup(new(*byte), func(struct{}) { enforceMinHeapGoal() }, struct{}{})
}

func readRuntimeMetric(name string) uint64 {
	s := []metrics.Sample{{Name: name}}
	metrics.Read(s)
	return s[0].Value.Uint64()
}
