//go:build unix

// Package agent implements the client process for runs against a real cluster. It executes one
// client's steps, writes the history to stdout, and accesses shared state through its parent process.
// It exits when the parent does.
//
// Each output line is either E followed by a timestamped history event, or S followed by a JSON
// Request. Lines are written synchronously, so killing the agent never loses an event that another
// process could have observed. The input is a Config line followed by one ParentMessage per line.
package agent
