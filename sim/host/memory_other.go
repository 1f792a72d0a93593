//go:build !linux

package host

import "context"

// withMemory leaves the memory of a guest to the heap.
func withMemory(ctx context.Context) (_ context.Context, free func()) { return ctx, func() {} }
