package runner

import (
	"fmt"
	"os"
	"runtime/debug"
	"strings"
	"testing"
	"testing/synctest"

	"lockstep/sim/host"
)

// TestBubble is not a test: host.Native runs the program through it. It runs in a synctest bubble,
// whose time advances, like a guest's, when all goroutines wait.
func TestBubble(t *testing.T) {
	args, is := os.LookupEnv(host.BubbleVariable)
	if !is {
		t.Skip("started by nobody: see host.Native")
	}
	debug.SetGCPercent(400) // time is scarcer than memory
	synctest.Test(t, func(*testing.T) {
		err := Run(Deps{Args: strings.Fields(args), Plan: os.Stdin, History: os.Stdout, Log: os.Stderr})
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0) // nothing else ends the remaining goroutines
	})
}
