//go:build unix

package e2e

import (
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
)

// parseCrontab parses a crontab with a single job. See crontab(5).
func parseCrontab(t *testing.T, text string) (variables []string, command, input string) {
	t.Helper()
	setting, job := regexp.MustCompile(`^\w+=`), regexp.MustCompile(`^(?:\S+\s+){5}(.*)$`)
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if setting.MatchString(line) {
			variables = append(variables, line)
			continue
		}
		m := job.FindStringSubmatch(line)
		require.NotNil(t, m, "no job: %s", line)
		require.Empty(t, command, "more than one job")
		command = m[1]
	}
	// An unescaped percent sign ends the command, and begins its input.
	parts := regexp.MustCompile(`(?:[^%\\]|\\.)*`).FindString(command)
	input = strings.TrimPrefix(command[len(parts):], "%")
	return variables, strings.ReplaceAll(parts, `\%`, "%"), input
}

func runCrontabExample(t *testing.T, p *exampleEnv, code string) {
	variables, command, input := parseCrontab(t, p.localizeExample(code))
	require.Empty(t, input, "an unescaped percent sign cuts the command off")
	env := append([]string{"HOME=" + t.TempDir(), "LOGNAME=shop", "SHELL=/bin/sh", "PATH=/usr/bin:/bin"}, variables...)
	p.checkJobRunsOnce(t, "/cron/report", `report \d{4}-\d\d-\d\d`, func() *harness.Process {
		return p.startCommand(t, env, "/bin/sh", "-c", command)
	})
}

// parseSystemdUnit returns the settings of a systemd unit by section and key.
func parseSystemdUnit(t *testing.T, text string) map[string]map[string]string {
	t.Helper()
	sections, section := map[string]map[string]string{}, ""
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		if line[0] == '[' {
			section = strings.Trim(line, "[]")
			sections[section] = map[string]string{}
			continue
		}
		key, value, found := strings.Cut(line, "=")
		require.True(t, found, line)
		sections[section][key] = value
	}
	return sections
}

func parseSystemdDuration(t *testing.T, text string) time.Duration {
	t.Helper()
	d, err := time.ParseDuration(text)
	require.NoError(t, err)
	return d
}

// startSystemdService runs a unit's ExecStart command the way systemd would.
func (e *exampleEnv) startSystemdService(t *testing.T, code string) *harness.Process {
	t.Helper()
	line := parseSystemdUnit(t, e.localizeExample(code))["Service"]["ExecStart"]
	require.NotRegexp(t, `[%$'\\;]`, line, "systemd would change this line")
	// systemd uses a fixed search path that includes /usr/local/bin.
	env := []string{"PATH=" + e.dir + ":/usr/bin:/bin", "LANG=C.UTF-8", "INVOCATION_ID=1", "JOURNAL_STREAM=1:1"}
	var words []string
	for _, word := range regexp.MustCompile(`"[^"]*"|\S+`).FindAllString(line, -1) {
		words = append(words, strings.Trim(word, `"`))
	}
	return e.startCommand(t, env, words...)
}

func checkSystemdTimer(t *testing.T, _ *exampleEnv, code string) {
	timer := parseSystemdUnit(t, code)["Timer"]
	assert.Equal(t, "02:00 UTC", timer["OnCalendar"], "the service has this schedule")
}

func runOneshotService(t *testing.T, p *exampleEnv, code string) {
	p.checkJobRunsOnce(t, "/jobs/report", "report", func() *harness.Process { return p.startSystemdService(t, code) })
}

// runSchedulerService starts the service on three servers. An operator moves it from the first one to the next,
// and then stops it there.
func runSchedulerService(t *testing.T, p *exampleEnv, code string) {
	p.writeScript(t, "scheduler", `#!/bin/sh
log=${0%/*}/log
trap 'sleep 0.3; echo stopped >>"$log"; exit 0' TERM
echo started >>"$log"
echo started
while :; do sleep 0.05; done
`)
	servers := []*harness.Process{p.startSystemdService(t, code), p.startSystemdService(t, code), p.startSystemdService(t, code)}
	leader := func() *harness.Process {
		var one *harness.Process
		harness.Eventually(t, "a server that runs the scheduler", func() bool {
			for _, s := range servers {
				if !s.Exited() && strings.Contains(s.Output(), "started") {
					one = s
				}
			}
			return one != nil
		})
		return one
	}
	first := leader()
	code1, out := p.cluster.RunCLI(t, "get", "/elections/scheduler")
	assert.Zero(t, code1, out)
	code1, out = p.cluster.RunCLI(t, "release", "/elections/scheduler", "--force")
	assert.Zero(t, code1, out)
	assert.Equal(t, 76, first.Wait(t))
	second := leader()
	// KillMode=control-group: all processes get the signal.
	require.NoError(t, syscall.Kill(-second.Pid(), syscall.SIGTERM))
	assert.Zero(t, second.Wait(t), second.Output())
	leader()
	assert.Equal(t, []string{"started", "stopped", "started", "stopped", "started"}, p.readStubLog(t))

	service := parseSystemdUnit(t, code)["Service"]
	yield := regexp.MustCompile(`--yield (\S+)`).FindStringSubmatch(service["ExecStart"])
	require.NotNil(t, yield)
	assert.Less(t, parseSystemdDuration(t, yield[1]), parseSystemdDuration(t, service["TimeoutStopSec"]))
}
