//go:build unix && !linux

package process

// stopped cannot see whether all threads of a process have stopped.
func stopped(int) bool { return true }
