//go:build unix

// Package agent implements one client process of a run with real processes. It runs the steps of a
// plan's client, writes a history to its standard output, and asks the parent process for state
// that client processes share. It decides nothing about the run, and ends when its parent is gone.
//
// Each output line is one message: the letter E and an event of the history with its true time, or
// the letter S and a call or notice in JSON. The agent writes each line before it continues, so
// that a kill loses nothing that another process can know of. The input is one Begin line, followed
// by one Message per line.
package agent
