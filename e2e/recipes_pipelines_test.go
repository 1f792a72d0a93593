//go:build unix

package e2e

import (
	"context"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v4"

	"lockstep/e2e/harness"
)

// ciPipeline is a CI pipeline run with a separate checkout.
type ciPipeline struct {
	name, dir string
	env       []string
}

// deployStubScript is the deploy script used by pipelines. It can be made to fail.
const deployStubScript = `#!/bin/sh
echo "$PIPELINE begins $1" >>"$LOG"
sleep 0.1
[ "${FAIL-nothing}" != "$1" ] || exit 1
echo "$PIPELINE has done $1" >>"$LOG"
`

func (e *exampleEnv) newPipeline(t *testing.T, name string, variables ...string) *ciPipeline {
	t.Helper()
	dir := t.TempDir()
	harness.WriteExecutable(t, filepath.Join(dir, "deploy"), deployStubScript)
	env := []string{"PATH=" + e.dir + ":/usr/bin:/bin", "RUNNER_TEMP=" + t.TempDir(), "PIPELINE=" + name, "LOG=" + filepath.Join(e.dir, "log")}
	return &ciPipeline{name: name, dir: dir, env: append(append(env, e.clientEnvVars(t)...), variables...)}
}

// runScript executes a script in a new shell, stopping at the first error, and reports whether it succeeded.
func (p *ciPipeline) runScript(t *testing.T, script string) bool {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // in case a lock is never released
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-e", "-c", script)
	cmd.Dir, cmd.Env, cmd.SysProcAttr = p.dir, p.env, &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	out, err := cmd.CombinedOutput()
	t.Logf("%s: %s\n%s(%v)", p.name, script, out, err)
	return err == nil
}

// checkDeploysSerialized runs a pipeline twice concurrently and then once with a failure. Deployments must not
// overlap, and the lock must be free afterward.
func (e *exampleEnv) checkDeploysSerialized(t *testing.T, parts []string, run func(*ciPipeline) bool) {
	t.Helper()
	results := make(chan bool)
	one, two := e.newPipeline(t, "one"), e.newPipeline(t, "two")
	for _, l := range []*ciPipeline{one, two} {
		go func() { results <- run(l) }()
	}
	assert.True(t, <-results)
	assert.True(t, <-results)
	log := e.readStubLog(t)
	require.Len(t, log, 2*2*len(parts))
	for i := 0; i < len(log); i += len(log) / 2 {
		name, _, _ := strings.Cut(log[i], " ")
		var want []string
		for _, part := range parts {
			want = append(want, strings.TrimSpace(name+" begins "+part), strings.TrimSpace(name+" has done "+part))
		}
		assert.Equal(t, want, trimLines(log[i:i+len(log)/2]))
	}

	assert.False(t, run(e.newPipeline(t, "fails", "FAIL="+parts[0])))
	// Wait long enough for a session to expire, in case a leader change prevented `lockstep lock` from
	// releasing. A leaked lease has a longer TTL and would still fail the test.
	code, out := e.cluster.RunCLI(t, "lock", "/deploy", "--wait", "30s", "--", "true")
	assert.Zero(t, code, "the lock is still held: %s", out)
}

func trimLines(lines []string) (all []string) {
	for _, line := range lines {
		all = append(all, strings.TrimSpace(line))
	}
	return all
}

type gitHubStep struct{ ID, If, Uses, Run string }

// runGitHubJob emulates the GitHub Actions runner.
func (p *ciPipeline) runGitHubJob(t *testing.T, steps []gitHubStep) bool {
	succeeded, outcome := true, map[string]bool{}
	for _, step := range steps {
		due := succeeded
		if id, found := strings.CutPrefix(step.If, "always() && steps."); found {
			due = outcome[strings.TrimSuffix(id, ".outcome == 'success'")]
		} else if !assert.Empty(t, step.If, "the test does not know this condition") {
			return false
		}
		if !due || step.Uses != "" {
			continue
		}
		outcome[step.ID] = p.runScript(t, step.Run)
		succeeded = succeeded && outcome[step.ID]
	}
	return succeeded
}

func runGitHubSteps(t *testing.T, p *exampleEnv, code string) {
	var steps []gitHubStep
	require.NoError(t, yaml.Unmarshal([]byte(code), &steps))
	p.checkDeploysSerialized(t, []string{""}, func(l *ciPipeline) bool { return l.runGitHubJob(t, steps) })
}

func runGitHubWorkflow(t *testing.T, p *exampleEnv, code string) {
	var workflow struct {
		Jobs map[string]struct{ Steps []gitHubStep }
	}
	require.NoError(t, yaml.Unmarshal([]byte(code), &workflow))
	p.checkDeploysSerialized(t, []string{"database", "servers"},
		func(l *ciPipeline) bool { return l.runGitHubJob(t, workflow.Jobs["deploy"].Steps) })
}

type gitLabJob struct {
	Stage, When string
	Script      []string
	AfterScript []string `yaml:"after_script"`
	Artifacts   struct{ Reports struct{ Dotenv string } }
}

// runGitLabStages runs the jobs stage by stage, passing dotenv report variables to later jobs.
func (p *ciPipeline) runGitLabStages(t *testing.T, stages []string, jobs map[string]gitLabJob) bool {
	succeeded := true
	for _, stage := range stages {
		for _, name := range slices.Sorted(maps.Keys(jobs)) {
			job := jobs[name]
			if job.Stage != stage || !succeeded && job.When != "always" {
				continue
			}
			done := p.runScript(t, strings.Join(job.Script, "\n"))
			if job.AfterScript != nil {
				p.runScript(t, strings.Join(job.AfterScript, "\n"))
			}
			if report := job.Artifacts.Reports.Dotenv; done && report != "" {
				text, err := os.ReadFile(filepath.Join(p.dir, report))
				if !assert.NoError(t, err) {
					return false
				}
				p.env = append(p.env, strings.Split(strings.TrimSpace(string(text)), "\n")...)
			}
			succeeded = succeeded && done
		}
	}
	return succeeded
}

func runGitLabExample(t *testing.T, p *exampleEnv, code string) {
	var file map[string]yaml.Node
	require.NoError(t, yaml.Unmarshal([]byte(code), &file))
	stages, jobs, parts := []string{""}, map[string]gitLabJob{}, []string{"database", "servers"}
	for name, node := range file {
		if name == "stages" {
			require.NoError(t, node.Decode(&stages))
			parts = []string{""} // each job deploys everything
			continue
		}
		var job gitLabJob
		require.NoError(t, node.Decode(&job), name)
		jobs[name] = job
	}
	p.checkDeploysSerialized(t, parts, func(l *ciPipeline) bool { return l.runGitLabStages(t, stages, jobs) })
}
