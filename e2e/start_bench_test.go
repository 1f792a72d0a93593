//go:build unix

package e2e

import (
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
)

// BenchmarkLockCommand measures the total CPU time of `lockstep lock PATH -- true`, which matters when
// cron starts many jobs simultaneously. It alternates with flock(1) to control for background load.
func BenchmarkLockCommand(b *testing.B) {
	c := harness.StartCluster(b, harness.Options{})
	c.WaitLeader(b)
	commands := map[string][]string{
		"lockstep": {harness.BinaryPath(b, "lockstep"), "lock", "/bench/command", "--", "true"},
		"flock":    {"flock", b.TempDir() + "/lock", "true"},
	}
	took := map[string][]time.Duration{}
	for b.Loop() {
		for name, args := range commands {
			cmd := exec.CommandContext(b.Context(), args[0], args[1:]...)
			cmd.Env = append(os.Environ(), "LOCKSTEP_DATA="+c.DataDir)
			out, err := cmd.CombinedOutput()
			require.NoError(b, err, string(out))
			took[name] = append(took[name], cmd.ProcessState.UserTime()+cmd.ProcessState.SystemTime())
		}
	}
	for name, all := range took {
		slices.Sort(all)
		b.ReportMetric(float64(all[len(all)/2].Microseconds())/1000, "cpu-ms-"+name)
	}
}
