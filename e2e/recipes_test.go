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

// recipes lists the code blocks in each command-line guide, in order.
var recipes = map[string][]struct {
	// name is a substring of the block's first line.
	name string
	run  func(*testing.T, *exampleEnv, string)
	// unrun explains why this test does not run the block.
	unrun string
}{
	"shell-commands": {
		{name: "lockstep lock /ansible", run: runCommands},
		{name: "lockstep lock /jobs/report", run: runFencedUpdate},
		{name: "ssh web1 lockstep lock", run: runElsewhere},
		{name: "lockstep lock /migrations", run: runElsewhere},
	},
	"cron-and-systemd": {
		{name: "PATH=", run: runCrontab},
		{name: "report.timer", run: checkTimer},
		{name: "report.service", run: runOneshotService},
		{name: "kubectl create secret", unrun: "requires Kubernetes"},
		{name: "apiVersion: batch/v1", run: runCronJob},
		{name: "FROM ", run: runImage},
	},
	"ci-cd": {
		{name: "- run: lockstep lock", run: runGitHubSteps},
		{name: ".github/workflows", run: runGitHubWorkflow},
		{name: ".gitlab-ci.yml", run: runGitLab},
		{name: ".gitlab-ci.yml", run: runGitLab},
		{name: "#!/bin/sh", run: runDeployScript},
		{name: "lockstep: waiting for /deploy", unrun: "checked by runDeployScript"},
	},
	"terraform": {
		{name: "lockstep lock /terraform", run: runTerraform},
		{name: "lockstep lock /terraform", run: runTerraform},
		{name: "terraform {", unrun: "run by locksTerraformState"},
		{name: "export TF_HTTP", unrun: "locksTerraformState sets the same variables"},
		{name: "lockstep locks", unrun: "contains a placeholder"},
	},
	"leader-election": {
		{name: "lockstep elect", unrun: "run by TestRecipesInTheShell"},
		{name: "election.Run", unrun: "run by TestRecipesInGo"},
		{name: "scheduler.service", run: runScheduler},
	},
	"semaphores": {
		{name: "lockstep lock /reports", run: runCommands},
		{name: "lockstep lock /phones", run: runCommands},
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

var codeBlock = regexp.MustCompile("(?ms)^```\\w*\n(.*?)^```$")

// readGuide returns the text of a page in docs/guides.
func readGuide(t *testing.T, name string) string {
	t.Helper()
	page, err := os.ReadFile("../docs/guides/" + name + ".md")
	require.NoError(t, err)
	return string(page)
}

// TestCommandLinePage runs the examples in the command-line guides the way that cron, systemd, CI
// systems, shells and container runtimes would.
func TestCommandLinePage(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "runs the examples in several guides")
	c := harness.StartCluster(t, harness.Options{})
	for _, guide := range slices.Sorted(maps.Keys(recipes)) {
		blocks := codeBlock.FindAllStringSubmatch(readGuide(t, guide), -1)
		require.Len(t, blocks, len(recipes[guide]), "recipes must list every code block in %s", guide)
		for i, r := range recipes[guide] {
			t.Run(r.name, func(t *testing.T) {
				first, _, _ := strings.Cut(blocks[i][1], "\n")
				require.Contains(t, first, r.name)
				if r.run != nil {
					r.run(t, newExampleEnv(t, c), blocks[i][1])
				}
			})
		}
	}
	t.Run("client.yaml", func(t *testing.T) { useClientFile(t, newExampleEnv(t, c), clientFileExample) })
	t.Run("inspection", func(t *testing.T) { runCommands(t, newExampleEnv(t, c), inspectionExample) })
	t.Run("backup", func(t *testing.T) { runBackup(t, newExampleEnv(t, c), backupExample) })
	t.Run("flock", func(t *testing.T) { compareWithFlock(t, newExampleEnv(t, c), readGuide(t, "shell-commands")) })
}

// exampleEnv is a directory containing lockstep and the executables that the examples run. All simulated
// servers share it.
type exampleEnv struct {
	c   *harness.Cluster
	dir string
	// schedule fires daily at the time the fixture was created.
	schedule string
}

// note is a stub that logs and prints its name and arguments.
const note = `#!/bin/sh
line="${0##*/}${*:+ $*}"
echo "$line" >>"${0%/*}/log"
echo "$line"
`

func newExampleEnv(t *testing.T, c *harness.Cluster) *exampleEnv {
	t.Helper()
	p := &exampleEnv{c: c, dir: t.TempDir(), schedule: time.Now().UTC().Format("4 15 * * *")}
	require.NoError(t, os.Symlink(harness.Binary(t, "lockstep"), filepath.Join(p.dir, "lockstep")))
	for _, name := range []string{"report", "ansible-playbook", "manage.py"} {
		p.program(t, name, note)
	}
	return p
}

// program creates an executable script.
func (p *exampleEnv) program(t *testing.T, name, script string) {
	t.Helper()
	harness.WriteExecutable(t, filepath.Join(p.dir, name), script)
}

// here rewrites an example's paths to use the fixture's directory. It also shifts the schedule to the
// current time, so that the run ID is valid and stable during the test.
func (p *exampleEnv) here(code string) string {
	return strings.NewReplacer("/usr/local/bin", p.dir, "/opt/shop", p.dir, "/run/", p.dir+"/", "0 2 * * *", p.schedule).Replace(code)
}

// client returns the variables that the page describes for clients without a configuration file.
func (p *exampleEnv) client(t *testing.T) []string {
	t.Helper()
	dir := filepath.Join(p.c.Data, "client")
	var endpoints []string
	for _, n := range p.c.Nodes {
		endpoints = append(endpoints, n.Address)
	}
	return []string{
		"LOCKSTEP_ENDPOINTS=" + strings.Join(endpoints, ","),
		"LOCKSTEP_CA=" + filepath.Join(dir, "ca.pem"), "LOCKSTEP_CERT=" + filepath.Join(dir, "client.pem"),
		"LOCKSTEP_KEY=" + filepath.Join(dir, "client-key.pem"),
	}
}

// start runs a command with only the given variables and the client environment.
func (p *exampleEnv) start(t *testing.T, variables []string, command ...string) *harness.Process {
	t.Helper()
	env, err := exec.LookPath("env")
	require.NoError(t, err)
	args := append([]string{"-i"}, p.client(t)...)
	return harness.Start(t, harness.Command{Path: env, Args: append(append(args, variables...), command...), Dir: p.dir})
}

// log returns the lines logged by the stubs.
func (p *exampleEnv) log(t *testing.T) []string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(p.dir, "log"))
	if !os.IsNotExist(err) {
		require.NoError(t, err)
	}
	return strings.Split(strings.TrimSpace(string(text)), "\n")
}

// onlyOneRuns starts a job concurrently on several servers, including one with a slow clock. Exactly
// one must run it, and the rest must exit silently.
func (p *exampleEnv) onlyOneRuns(t *testing.T, path, want string, start func() *harness.Process) {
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
	assert.Len(t, p.log(t), 1)
	runs, _, err := once.List(t.Context(), p.c.Client(t), path)
	require.NoError(t, err)
	require.Len(t, runs, 1)
	code, out := p.c.Run(t, "runs", "delete", path, runs[0].ID) // the next recipe may have the same run ID
	require.Zero(t, code, out)
}

// useClientFile connects using only the configuration file and the client certificates next to it.
func useClientFile(t *testing.T, p *exampleEnv, code string) {
	var endpoints []string
	for _, n := range p.c.Nodes {
		endpoints = append(endpoints, n.Address)
	}
	code = regexp.MustCompile(`endpoints: \[.*\]`).ReplaceAllLiteralString(code, "endpoints: ["+strings.Join(endpoints, ", ")+"]")
	code = strings.ReplaceAll(code, "orders", "dev") // the name of the test's cluster
	require.NoError(t, os.CopyFS(p.dir, os.DirFS(filepath.Join(p.c.Data, "client"))))
	file := filepath.Join(p.dir, "client.yaml")
	require.NoError(t, os.WriteFile(file, []byte(code), 0o600))
	env, err := exec.LookPath("env")
	require.NoError(t, err)
	s := harness.Start(t,
		harness.Command{Path: env, Args: []string{"-i", "LOCKSTEP_CONFIG=" + file, filepath.Join(p.dir, "lockstep"), "status"}})
	assert.Zero(t, s.Wait(t), s.Output())
}

// runCommands runs a block of independent commands, stopping at the first error.
func runCommands(t *testing.T, p *exampleEnv, code string) {
	s := p.start(t, []string{"PATH=" + p.dir + ":/usr/bin:/bin"}, "/bin/sh", "-ec", p.here(code))
	assert.Zero(t, s.Wait(t), s.Output())
	assert.NotEmpty(t, s.Output())
}
