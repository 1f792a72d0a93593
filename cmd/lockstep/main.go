// Command lockstep runs commands under distributed locks and shows the state of a Lockstep cluster.
// Package client does the actual locking.
package main

import (
	"os"

	_ "lockstep/cmd/lockstep/internal/fdlimit" // report a low open file limit instead of crashing
	"lockstep/cmd/lockstep/internal/guard"
)

func main() {
	code, exitSignal := runCommandLine(os.Args[1:], os.Stdout, os.Stderr)
	if exitSignal != 0 {
		// Re-raise the signal, because shells only break out of a loop if the child was killed by it.
		guard.ExitWithSignal(exitSignal)
	}
	os.Exit(code)
}
