//go:build unix

package e2e

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client/once"
	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// guideExamples lists the code blocks in each command-line guide, in order.
var guideExamples = map[string][]struct {
	// firstLineText is a substring of the block's first line.
	firstLineText string
	run           func(*testing.T, *exampleEnv, string)
	// skipReason explains why this test does not run the block.
	skipReason string
}{
	"shell-commands": {
		{firstLineText: "lockstep lock /ansible", run: runShellExample},
		{firstLineText: "lockstep lock /jobs/report", run: runFencedUpdateExample},
		{firstLineText: "ssh web1 lockstep lock", run: runRemoteCommandExample},
		{firstLineText: "lockstep lock /migrations", run: runRemoteCommandExample},
	},
	"cron-and-systemd": {
		{firstLineText: "PATH=", run: runCrontabExample},
		{firstLineText: "report.timer", run: checkSystemdTimer},
		{firstLineText: "report.service", run: runOneshotService},
		{firstLineText: "kubectl create secret", skipReason: "requires Kubernetes"},
		{firstLineText: "apiVersion: batch/v1", run: runKubernetesCronJob},
		{firstLineText: "FROM ", run: runDockerfileExample},
	},
	"ci-cd": {
		{firstLineText: "- run: lockstep lock", run: runGitHubSteps},
		{firstLineText: ".github/workflows", run: runGitHubWorkflow},
		{firstLineText: ".gitlab-ci.yml", run: runGitLabExample},
		{firstLineText: ".gitlab-ci.yml", run: runGitLabExample},
		{firstLineText: "#!/bin/sh", run: runDeployScript},
		{firstLineText: "lockstep: waiting for /deploy", skipReason: "checked by runDeployScript"},
	},
	"terraform": {
		{firstLineText: "lockstep lock /terraform", run: runTerraformExample},
		{firstLineText: "lockstep lock /terraform", run: runTerraformExample},
		{firstLineText: "terraform {", skipReason: "run by testTerraformStateLocking"},
		{firstLineText: "export TF_HTTP", skipReason: "testTerraformStateLocking sets the same variables"},
		{firstLineText: "lockstep locks", skipReason: "contains a placeholder"},
	},
	"leader-election": {
		{firstLineText: "lockstep elect", skipReason: "run by TestGuideShellExamplesRun"},
		{firstLineText: "election.Run", skipReason: "run by TestGuideGoExamplesRun"},
		{firstLineText: "scheduler.service", run: runSchedulerService},
	},
	"semaphores": {
		{firstLineText: "lockstep lock /reports", run: runShellExample},
		{firstLineText: "lockstep lock /phones", run: runShellExample},
	},
}

// These examples are not in the guides, but run in the same environment.
const (
	clientFileExample = `
default: orders
clusters:
  orders:
    endpoints: [10.0.0.1:7411, 10.0.0.2:7411, 10.0.0.3:7411]
    ca: ca.pem
    cert: client.pem
    key: client-key.pem
`
	inspectionExample = `
lockstep locks
lockstep explain /deploy
lockstep top
lockstep history /deploy --since 7d
lockstep waiters --tree
lockstep locks --search deploy
lockstep locks --host ci-7 --sort age
lockstep sessions --expiring --sort remaining
`
	backupExample = "lockstep lock /cron/lockstep-backup --once-per @daily --time-zone UTC -- " +
		"lockstep backup save /var/backups/lockstep/ --keep 14"
)

var codeBlockPattern = regexp.MustCompile("(?ms)^```\\w*\n(.*?)^```$")

func readGuide(t *testing.T, name string) string {
	t.Helper()
	page, err := os.ReadFile("../docs/guides/" + name + ".md")
	require.NoError(t, err)
	return string(page)
}

// TestCLIGuideExamplesRun runs the examples in the command-line guides the way that cron, systemd, CI
// systems, shells and container runtimes would.
func TestCLIGuideExamplesRun(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "runs the examples in several guides")
	c := harness.StartCluster(t, harness.Options{})
	for _, guide := range slices.Sorted(maps.Keys(guideExamples)) {
		blocks := codeBlockPattern.FindAllStringSubmatch(readGuide(t, guide), -1)
		require.Len(t, blocks, len(guideExamples[guide]), "guideExamples must list every code block in %s", guide)
		for i, r := range guideExamples[guide] {
			t.Run(r.firstLineText, func(t *testing.T) {
				first, _, _ := strings.Cut(blocks[i][1], "\n")
				require.Contains(t, first, r.firstLineText)
				if r.run != nil {
					r.run(t, newExampleEnv(t, c), blocks[i][1])
				}
			})
		}
	}
	t.Run("client.yaml", func(t *testing.T) { runClientConfigExample(t, newExampleEnv(t, c), clientFileExample) })
	t.Run("inspection", func(t *testing.T) { runShellExample(t, newExampleEnv(t, c), inspectionExample) })
	t.Run("backup", func(t *testing.T) { runBackupExample(t, newExampleEnv(t, c), backupExample) })
	t.Run("flock", func(t *testing.T) { compareWithFlock(t, newExampleEnv(t, c), readGuide(t, "shell-commands")) })
}

// exampleEnv is a directory containing lockstep and the executables that the examples run. All simulated
// servers share it.
type exampleEnv struct {
	cluster *harness.Cluster
	dir     string
	// cronSchedule fires daily at the time the fixture was created.
	cronSchedule string
}

// loggingStubScript is a stub that logs and prints its name and arguments.
const loggingStubScript = `#!/bin/sh
line="${0##*/}${*:+ $*}"
echo "$line" >>"${0%/*}/log"
echo "$line"
`

func newExampleEnv(t *testing.T, c *harness.Cluster) *exampleEnv {
	t.Helper()
	p := &exampleEnv{cluster: c, dir: t.TempDir(), cronSchedule: time.Now().UTC().Format("4 15 * * *")}
	require.NoError(t, os.Symlink(harness.BinaryPath(t, "lockstep"), filepath.Join(p.dir, "lockstep")))
	for _, name := range []string{"report", "ansible-playbook", "manage.py"} {
		p.writeScript(t, name, loggingStubScript)
	}
	return p
}

func (e *exampleEnv) writeScript(t *testing.T, name, script string) {
	t.Helper()
	harness.WriteExecutable(t, filepath.Join(e.dir, name), script)
}

// localizeExample rewrites an example's paths to use the fixture's directory. It also shifts the schedule to the
// current time, so that the run ID is valid and stable during the test.
func (e *exampleEnv) localizeExample(code string) string {
	return strings.NewReplacer("/usr/local/bin", e.dir, "/opt/shop", e.dir, "/run/", e.dir+"/", "0 2 * * *", e.cronSchedule).Replace(code)
}

// clientEnvVars returns the variables that the page describes for clients without a configuration file.
func (e *exampleEnv) clientEnvVars(t *testing.T) []string {
	t.Helper()
	dir := filepath.Join(e.cluster.DataDir, "client")
	var endpoints []string
	for _, n := range e.cluster.Nodes {
		endpoints = append(endpoints, n.Address)
	}
	return []string{
		"LOCKSTEP_ENDPOINTS=" + strings.Join(endpoints, ","),
		"LOCKSTEP_CA=" + filepath.Join(dir, "ca.pem"), "LOCKSTEP_CERT=" + filepath.Join(dir, "client.pem"),
		"LOCKSTEP_KEY=" + filepath.Join(dir, "client-key.pem"),
	}
}

// startCommand runs a command with only the given variables and the client environment.
func (e *exampleEnv) startCommand(t *testing.T, variables []string, command ...string) *harness.Process {
	t.Helper()
	env, err := exec.LookPath("env")
	require.NoError(t, err)
	args := append([]string{"-i"}, e.clientEnvVars(t)...)
	return harness.StartProcess(t, harness.Command{Path: env, Args: append(append(args, variables...), command...), Dir: e.dir})
}

func (e *exampleEnv) readStubLog(t *testing.T) []string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(e.dir, "log"))
	if !os.IsNotExist(err) {
		require.NoError(t, err)
	}
	return strings.Split(strings.TrimSpace(string(text)), "\n")
}

// checkJobRunsOnce starts a job concurrently on several servers, including one with a slow clock. Exactly
// one must run it, and the rest must exit silently.
func (e *exampleEnv) checkJobRunsOnce(t *testing.T, path, want string, start func() *harness.Process) {
	t.Helper()
	servers := []*harness.Process{start(), start(), start()}
	for _, s := range servers {
		s.Wait(t)
	}
	output := ""
	for _, s := range append(servers, start()) {
		assert.Zero(t, s.Wait(t))
		output += s.Output()
	}
	assert.Regexp(t, "^"+want+"$", output)
	assert.Len(t, e.readStubLog(t), 1)
	runs, _, err := once.List(t.Context(), e.cluster.NewClient(t), path)
	require.NoError(t, err)
	require.Len(t, runs, 1)
	code, out := e.cluster.RunCLI(t, "runs", "delete", path, runs[0].ID) // the next recipe may have the same run ID
	require.Zero(t, code, out)
}

// runClientConfigExample connects using only the configuration file and the client certificates next to it.
func runClientConfigExample(t *testing.T, p *exampleEnv, code string) {
	var endpoints []string
	for _, n := range p.cluster.Nodes {
		endpoints = append(endpoints, n.Address)
	}
	code = regexp.MustCompile(`endpoints: \[.*\]`).ReplaceAllLiteralString(code, "endpoints: ["+strings.Join(endpoints, ", ")+"]")
	code = strings.ReplaceAll(code, "orders", "dev") // the name of the test's cluster
	require.NoError(t, os.CopyFS(p.dir, os.DirFS(filepath.Join(p.cluster.DataDir, "client"))))
	file := filepath.Join(p.dir, "client.yaml")
	require.NoError(t, os.WriteFile(file, []byte(code), 0o600))
	env, err := exec.LookPath("env")
	require.NoError(t, err)
	s := harness.StartProcess(t,
		harness.Command{Path: env, Args: []string{"-i", "LOCKSTEP_CONFIG=" + file, filepath.Join(p.dir, "lockstep"), "status"}})
	assert.Zero(t, s.Wait(t), s.Output())
}

// runShellExample runs a block of independent commands, stopping at the first error.
func runShellExample(t *testing.T, p *exampleEnv, code string) {
	s := p.startCommand(t, []string{"PATH=" + p.dir + ":/usr/bin:/bin"}, "/bin/sh", "-ec", p.localizeExample(code))
	assert.Zero(t, s.Wait(t), s.Output())
	assert.NotEmpty(t, s.Output())
}
