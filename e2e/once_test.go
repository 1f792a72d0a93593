//go:build linux

package e2e

import (
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

func assertCLIExit(t *testing.T, c *harness.Cluster, code int, wantPattern string, args ...string) {
	t.Helper()
	got, out := c.RunCLI(t, args...)
	assert.Equal(t, code, got, "%v: %s", args, out)
	assert.Regexp(t, wantPattern, out, args)
}

// dailyScheduleFromNow returns a daily cron schedule that fires at the current minute, and the ID of today's run.
func dailyScheduleFromNow() (expression, runID string) {
	now := time.Now().UTC().Truncate(time.Minute)
	return now.Format("4 15 * * *"), now.Format(time.RFC3339)
}

func TestOnceRejectsInvalidFlagsAndRuns(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	for flags, message := range map[string]string{
		"--once=":                               "--once is empty",
		"--once-per=":                           "--once-per is empty",
		"--once-per=@daily":                     "requires --time-zone",
		"--once=2020-01-01T02:00:00":            "without a time zone",
		"--once=1,--retain=0s":                  "must be positive",
		"--rerun":                               "requires --once",
		"--retry":                               "requires --once",
		"--once=1,--once-per=@daily":            "cannot be used together",
		"--once=1,--time-zone=UTC":              "requires --once-per",
		"--once=1,--shared":                     "must be exclusive",
		"--once=1,--permits=1/2":                "must be exclusive",
		"--once=1,--reentrant":                  "--reentrant cannot be used",
		"--once-per=0 0 30 2 *,--time-zone=UTC": "never occurs",
		"--once-per=0 2 * * *,--time-zone=Mars": "unknown time zone",
	} {
		assertCLIExit(t, c, 64, message, slices.Concat([]string{"lock", "/job"}, strings.Split(flags, ","), []string{"--", "true"})...)
	}

	assertCLIExit(t, c, 127, "not found", "lock", "/job", "--once", "1", "--", "no-such-program")
	for interpreter, code := range map[string]int{"/no/such/shell": 126, "/bin/sh\r": 126, "/usr/bin/env no-such-shell": 127} {
		script := filepath.Join(t.TempDir(), "script")
		harness.WriteExecutable(t, script, "#!"+interpreter+"\n")
		assertCLIExit(t, c, code, "interpreter", "lock", "/job", "--once", "1", "--", script)
	}
	assertCLIExit(t, c, 1, "^$", "lock", "/job", "--once", "1", "--", "false")
	assertCLIExit(t, c, 65, "has failed", "lock", "/job", "--once", "1", "--skip", "--", "true")
	assertCLIExit(t, c, 0, "^1$", "lock", "/job", "shared:/a", "--once", "1", "--retry", "--", "printenv", "LOCKSTEP_RUN_ID")

	_, err := c.NewClient(t).Acquire(t.Context(), "/job") // simulate a previous run that is still going
	require.NoError(t, err)
	assertCLIExit(t, c, 0, "", "lock", "/job", "--once", "1", "--retry", "--", "false")
	assertCLIExit(t, c, 75, "was not started", "lock", "/job", "--once-per", "0 2 * * *", "--time-zone",
		"Europe/Berlin", "--wait", "1s", "--", "true")
}

func TestOncePerWaitsUntilTheNextScheduledTime(t *testing.T) {
	testenv.SkipIfShort(t, "waits for the next minute")
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	_, err := c.NewClient(t).Acquire(t.Context(), "/job")
	require.NoError(t, err)
	next := time.Now().Truncate(time.Minute).Add(time.Minute)
	p := c.StartCLI(t, "lock", "/job", "--once-per", "* * * * *", "--time-zone", "UTC", "--", "true")
	require.Eventually(t, p.Exited, 3*time.Minute, 100*time.Millisecond)
	assert.Equal(t, 75, p.Wait(t), p.Output())
	assert.Less(t, time.Until(next), time.Second)
}

func TestOncePerFailsIfOutageLastsUntilNextRun(t *testing.T) {
	testenv.SkipIfShort(t, "waits for the next minute")
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	c.Nodes[0].Kill(t)
	p := c.StartCLI(t, "lock", "/job", "--once-per", "* * * * *", "--time-zone", "UTC", "--timeout", "2s", "--", "true")
	harness.Eventually(t, "a report", func() bool { return strings.Contains(p.Output(), "again until") })
	const earlyTolerance = 6 * time.Second
	time.Sleep(time.Until(time.Now().Add(earlyTolerance).Truncate(time.Minute).Add(time.Minute)))
	c.Nodes[0].Start(t)
	assert.Equal(t, 69, p.Wait(t), p.Output())
	assertCLIExit(t, c, 0, "No runs", "runs")
}

func TestRunsListDeleteAndPrune(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	const id = "2020-01-01T02:00:00Z"
	assertCLIExit(t, c, 0, "No runs", "runs")
	assertCLIExit(t, c, 0, "^"+id+"$", "lock", "/job", "--once", "2020-01-01 03:00:00+01:00", "--", "printenv", "LOCKSTEP_RUN_ID")
	assertCLIExit(t, c, 0, "^$", "lock", "/job", "--once", id, "--", "echo", "again")
	assertCLIExit(t, c, 0, "^again$", "lock", "/job", "--once", id, "--rerun", "--", "echo", "again")
	assertCLIExit(t, c, 75, "in progress", "lock", "/job/a", "--once", "v1", "--retain", "1h", "--",
		harness.BinaryPath(t, "lockstep"), "runs", "delete", "/job/a", "v1")
	assertCLIExit(t, c, 0, id+` +succeeded .* 2\n/job/a +v1 +failed .* 1$`, "runs", "/job")
	assertCLIExit(t, c, 0, `ATTEMPTS\n/job/a `, "runs", "--limit", "1")
	assertCLIExit(t, c, 0, `(?s)"state": "failed".*"retention_ns": 3600000000000`, "runs", "/job/a", "-o", "json")
	assertCLIExit(t, c, 0, "Deleted", "runs", "delete", "/job", id)
	assertCLIExit(t, c, 1, "has no run", "runs", "delete", "/job", id)
	assertCLIExit(t, c, 0, "^again$", "lock", "/job", "--once", id, "--", "echo", "again")

	assertCLIExit(t, c, 0, "^Deleted 1 run of /job. Scheduled times up to "+id, "runs", "prune", "/job")
	assertCLIExit(t, c, 65, "older than", "lock", "/job", "--once", id, "--", "true")
	assertCLIExit(t, c, 0, "kept 1 named run", "runs", "prune", "/job/a")
	assertCLIExit(t, c, 0, "^Deleted 1 run of /job/a.$", "runs", "prune", "/job/a", "--named")
	assertCLIExit(t, c, 0, "^Deleted 0 runs of /job.$", "runs", "prune", "/job", "--floor")
	assertCLIExit(t, c, 0, "^again$", "lock", "/job", "--once", id, "--", "echo", "again")
}

func TestOncePerWarnsWhenSkippingOldRun(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	for delay, wantPattern := range map[time.Duration]string{0: "^$", time.Hour: "warning: skipping run .* time zone UTC"} {
		schedule := time.Now().UTC().Add(-delay).Format("4 15 * * *")
		args := []string{"lock", "/job/" + delay.String(), "--once-per", schedule, "--time-zone", "UTC", "--", "echo", "working"}
		assertCLIExit(t, c, 0, "^working$", args...)
		assertCLIExit(t, c, 0, wantPattern, args...)
	}
}

func TestOnceLeavesARunUnfinishedAfterASignal(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	p := c.StartCLI(t, "lock", "/job", "--once", "1", "--", "sh", "-c", "trap 'exit 0' TERM; echo working; while :; do sleep 0.1; done")
	p.WaitLineWithPrefix(t, "working")
	p.Signal(t, syscall.SIGTERM)
	assert.Equal(t, 128+int(syscall.SIGTERM), p.Wait(t), p.Output())
	assertCLIExit(t, c, 65, "never finished", "lock", "/job", "--once", "1", "--", "true")
}

func TestOnceAndJoinRecoverFromDeadHolder(t *testing.T) {
	testenv.SkipIfShort(t, "waits for sessions to expire")
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	work := []string{"--ttl", "5s", "--", "sh", "-c", "echo working; exec sleep 600"}
	hosts := map[string][]*harness.Process{}
	for name, signal := range map[string]syscall.Signal{"killed": syscall.SIGKILL, "frozen": syscall.SIGSTOP, "ended": syscall.SIGTERM} {
		for _, args := range [][]string{{"lock", "/" + name, "--once", "1"}, {"join", "/workers", name, "--strict"}} {
			p := c.StartCLI(t, append(args, work...)...)
			p.WaitLineWithPrefix(t, "working")
			p.Signal(t, signal)
			hosts[name] = append(hosts[name], p)
		}
	}
	for name := range hosts {
		assertCLIExit(t, c, 65, "never finished", "lock", "/"+name, "--once", "1", "--", "true")
		assertCLIExit(t, c, 0, "again", "lock", "/"+name, "--once", "1", "--retry", "--", "echo", "again")
		assertCLIExit(t, c, 0, "successor", "join", "/workers", name, "--as", "successor", "--",
			harness.BinaryPath(t, "lockstep"), "get", "/workers/"+name)
	}
	for _, p := range hosts["frozen"] {
		assert.Equal(t, 76, p.Wait(t), p.Output())
	}
	assertCLIExit(t, c, 0, "1 +succeeded ", "runs", "/frozen")
}

func TestOnceAndGetFollowResumeAfterOutage(t *testing.T) {
	testenv.SkipIfShort(t, "waits until an outage is reported")
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	follower := c.StartCLI(t, "get", "/job", "--follow", "-o", "json")
	assert.Equal(t, "null}", follower.WaitLineWithPrefix(t, `{"path":"/job","value":`))
	c.Nodes[0].Kill(t)
	expression, runID := dailyScheduleFromNow()
	args := []string{"lock", "/job", "--once-per", expression, "--time-zone", "UTC", "--timeout", "2s", "--", "echo", "working"}
	one, other := c.StartCLI(t, args...), c.StartCLI(t, args...)
	harness.Eventually(t, "two reports", func() bool { return strings.Count(one.Output()+other.Output(), "again until") == 2 })
	follower.WaitLineWithPrefix(t, "lockstep: the cluster has no leader")
	c.Nodes[0].Start(t)
	assert.Zero(t, one.Wait(t), one.Output())
	assert.Zero(t, other.Wait(t), other.Output())
	assert.Equal(t, 1, strings.Count(one.Output()+other.Output(), "working"))
	assertCLIExit(t, c, 0, runID+" +succeeded ", "runs", "/job")
	assertCLIExit(t, c, 0, "", "set", "/job", "back")
	follower.WaitLineWithPrefix(t, `{"path":"/job","value":{"text":"back"`)
}

func TestJoinWaitsForGateLockAndRejectsNameInUse(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	assertCLIExit(t, c, 64, "invalid member name", "join", "/workers", "a/b", "--", "true")
	gate, err := c.NewClient(t).Acquire(t.Context(), "/workers/.gate")
	require.NoError(t, err)
	p := c.StartCLI(t, "join", "/workers", "a", "--as", "first", "--", "sh", "-c", "echo working; exec sleep 600")
	p.WaitLineWithPrefix(t, "lockstep: waiting to join")
	assertCLIExit(t, c, 1, "no value", "get", "/workers/a")
	assertCLIExit(t, c, 75, "explain /workers/.gate", "join", "/workers", "b", "--wait", "1s", "--", "true")
	require.NoError(t, gate.Release(t.Context()))
	p.WaitLineWithPrefix(t, "working")
	for _, wait := range []string{"0s", "100ms"} {
		assertCLIExit(t, c, 75, "the name is in use by another process", "join", "/workers", "a", "--wait", wait, "--", "true")
	}
	assertCLIExit(t, c, 0, "^first$", "get", "/workers/a")
}
