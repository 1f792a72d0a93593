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

// TestMain also serves as the entry point for helper processes, which reuse the test binary.
func TestMain(m *testing.M) {
	if role := os.Getenv(envHelperRole); role != "" {
		os.Exit(runHelperProcess(role))
	}
	// These variables would add details such as the CI job URL to the output.
	for _, name := range []string{"CI", "CI_JOB_URL", "GITHUB_RUN_ID", "BUILD_URL"} {
		_ = os.Unsetenv(name)
	}
	for _, s := range []os.Signal{syscall.SIGHUP, syscall.SIGINT} {
		if signal.Ignored(s) { // e.g., under nohup; child processes would inherit this
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
	code := m.Run()
	conformance.RemoveDrivers()
	harness.RemoveBinaries()
	os.Exit(code)
}
