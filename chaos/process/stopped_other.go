//go:build unix && !linux

package process

// allThreadsStopped always returns true, because thread states are only available on Linux.
func allThreadsStopped(int) bool { return true }
