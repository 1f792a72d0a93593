//go:build unix

package main

import (
	"os"
	"runtime/debug"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"lockstep/nodes/fairshare"
)

const (
	// maxHeapBytes is the heap size needed if clients reach all default limits (see docs/reference/limits.md).
	maxHeapBytes = 12 << 30
	// minHeapBytes is the smallest heap size used for scaling client limits. Lower limits would not leave
	// room for the largest requests and responses.
	minHeapBytes = maxHeapBytes / 16
)

// softHeapLimit returns the soft heap limit in bytes: GOMEMLIMIT if set, or three quarters of the cgroup
// limit. The remainder is left for the binary, socket buffers and the page cache.
func softHeapLimit() int64 {
	if os.Getenv("GOMEMLIMIT") != "" {
		return debug.SetMemoryLimit(-1)
	}
	limit, err := memlimit.FromCgroup()
	if err != nil { // there is no limit, or no cgroup
		return maxHeapBytes
	}
	return int64(min(limit/4*3, maxHeapBytes))
}

// clientLimitsForHeap scales the connection, stream and buffer limits to the given heap size.
func clientLimitsForHeap(heap int64) fairshare.Limits {
	heap = min(max(heap, minHeapBytes), maxHeapBytes)
	limits := fairshare.DefaultLimits()
	for kind, limit := range limits {
		limits[kind] = (limit*heap + maxHeapBytes - 1) / maxHeapBytes
	}
	return limits
}
