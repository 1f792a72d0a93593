//go:build !linux

package engine

import "time"

// threadCPUTime returns 0, because it is not implemented on this system.
func threadCPUTime() time.Duration { return 0 }

// processCPUTime returns 0, because it is not implemented on this system.
func processCPUTime() time.Duration { return 0 }

func lockThread() func() { return func() {} }
