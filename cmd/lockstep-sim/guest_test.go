package main

import (
	"bytes"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/sim/simtest"
)

// A seed must produce the same digest in this test binary and in an unoptimized build that runs the
// guest in wazero.
func TestHostBuildsProduceSameDigest(t *testing.T) {
	guest := simtest.GuestPath(t)
	args := []string{"run", "--guest", guest, "--seed", "3", "--time", "2s", "--rate", "20", "--clients", "2", "--no-shrink", "--once"}
	var out, errs bytes.Buffer
	code := runCommandLine(args, &out, &errs)
	require.Less(t, code, exitUsage, errs.String())

	other := filepath.Join(t.TempDir(), "lockstep-sim")
	build := exec.Command("go", "build", "-tags=wazero", "-gcflags=lockstep/...=-N -l", "-ldflags=-s -w", "-o", other, ".")
	built, err := build.CombinedOutput()
	require.NoError(t, err, "%s", built)
	otherOutput, err := exec.Command(other, args...).Output()
	if code == 0 {
		require.NoError(t, err)
	}
	line := lastLine(out.String())
	assert.Regexp(t, `^seed=3 digest=[0-9a-f]{64} verdict=[a-z]+$`, line)
	assert.Equal(t, line, lastLine(string(otherOutput)))
}

func lastLine(text string) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return lines[len(lines)-1]
}
