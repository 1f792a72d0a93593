package runner

import (
	"bufio"
	"fmt"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"testing"
	"testing/cryptotest"
	"testing/iotest"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"lockstep/sim/host"
)

// TestNativeEntryPoint is the entry point for host.NativeRunner rather than a real test. It runs
// the simulation in a synctest bubble, where time advances whenever all goroutines are blocked.
func TestNativeEntryPoint(t *testing.T) {
	args, ok := os.LookupEnv(host.NativeArgsEnvVar)
	if !ok {
		t.Skip("only host.NativeRunner starts this test")
	}
	seed, err := strconv.ParseUint(os.Getenv(host.NativeSeedEnvVar), 10, 64)
	require.NoError(t, err)
	// Keys and nonces determine the sizes of signatures and packets.
	cryptotest.SetGlobalRandom(t, seed)
	// A pipe delivers a large plan in pieces of varying size, which would change how buffers grow.
	stdin := iotest.OneByteReader(bufio.NewReader(os.Stdin))
	debug.SetGCPercent(400) // trade memory for speed
	synctest.Test(t, func(*testing.T) {
		err := Run(Deps{Args: strings.Fields(args), Plan: stdin, History: os.Stdout, Log: os.Stderr})
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0) // do not wait for the remaining goroutines
	})
}
