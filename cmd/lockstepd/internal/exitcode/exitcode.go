// Package exitcode defines the `lockstepd` exit codes. A supervisor can use them to decide whether to
// restart the node.
package exitcode

import "fmt"

// Code is an exit code of `lockstepd serve`.
type Code int

// Exit codes follow sysexits.h where possible.
const (
	// OK indicates a requested shutdown.
	OK Code = 0
	// Failure indicates an unexpected error.
	Failure Code = 1
	// Usage indicates invalid flags or arguments.
	Usage Code = 64
	// Halted means the node stopped to avoid violating a safety guarantee. It can be restarted.
	Halted Code = 70
	// DiskFull means the disk is full. Free some space before restarting.
	DiskFull Code = 73
	// DiskFailure indicates a disk failure or corrupt data. Repair it before restarting.
	DiskFailure Code = 74
	// ResourceBusy means the port or data directory is in use, or the address is unavailable. Retry later.
	ResourceBusy Code = 75
	// InvalidConfig means the configuration is invalid, or the data directory or certificates belong to another
	// node or cluster. Restarting will not help.
	InvalidConfig Code = 78
)

// ShouldRestart reports whether restarting the node may help.
func (c Code) ShouldRestart() bool {
	return c != DiskFull && c != DiskFailure && c != InvalidConfig && c != Usage // also restart after a signal or panic
}

// Description describes why a node exited, with a suggested fix if there is one. It is meant to be printed
// after the node name.
func (c Code) Description() string {
	switch c {
	case OK:
		return "stopped"
	case Failure:
		return "failed"
	case Usage:
		return "was started with invalid flags"
	case Halted:
		return "halted to protect its guarantees"
	case DiskFull:
		return "halted because its disk is full: free some space, then start the cluster again; no acknowledged data is lost"
	case DiskFailure:
		return "halted because its disk failed or is damaged: check the end of its log, and docs/troubleshoot/disaster-recovery.md"
	case ResourceBusy:
		return "failed to start: its port or data directory is in use, or its address is unavailable"
	case InvalidConfig:
		return "rejected its configuration: check the end of its log"
	}
	if c > 128 {
		return fmt.Sprintf("was killed by signal %d", int(c)-128)
	}
	return fmt.Sprintf("exited with %d", int(c))
}
