//go:build unix

// Package e2e tests clusters of real processes. It kills and stops processes, cuts connections, and
// checks the documented guarantees.
package e2e

import (
	"os"
	"os/signal"
	"syscall"
	"testing"

	"lockstep/e2e/conformance"
	"lockstep/e2e/harness"
)

// TestMain also runs the client processes that the tests kill and stop: they use the same binary.
func TestMain(m *testing.M) {
	if role := os.Getenv(envRole); role != "" {
		os.Exit(runHelper(role))
	}
	// With these, lockstep would say more, such as the address of this job.
	for _, name := range []string{"CI", "CI_JOB_URL", "GITHUB_RUN_ID", "BUILD_URL"} {
		_ = os.Unsetenv(name)
	}
	for _, s := range []os.Signal{syscall.SIGHUP, syscall.SIGINT} {
		if signal.Ignored(s) { // as after nohup; commands would inherit that
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
	code := m.Run()
	conformance.RemoveDrivers()
	harness.RemoveBinaries()
	os.Exit(code)
}
