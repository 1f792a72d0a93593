// Package sandbox is the boundary between a simulated process and its world. The process reaches its
// network, stores, clocks and logger through a Gate. Calls of a paused process block until it is
// resumed; calls of a crashed process never return.
//
// All simulated processes share one Go program, so a process cannot be stopped between two
// instructions, as a kernel would do it. Instead it stops at its next externally visible action.
// Until it is resumed, nothing leaves the process and its time stands still.
package sandbox
