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

// TestNativeEntryPoint is the entry point for host.NativeRunner rather than a real test. It runs
// the simulation in a synctest bubble, where time advances whenever all goroutines are blocked.
func TestNativeEntryPoint(t *testing.T) {
	args, ok := os.LookupEnv(host.NativeArgsEnvVar)
	if !ok {
		t.Skip("only host.NativeRunner starts this test")
	}
	debug.SetGCPercent(400) // trade memory for speed
	synctest.Test(t, func(*testing.T) {
		err := Run(Deps{Args: strings.Fields(args), Plan: os.Stdin, History: os.Stdout, Log: os.Stderr})
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0) // do not wait for the remaining goroutines
	})
}
