//go:build unix

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

const webSocketHeaders = "Connection: Upgrade\r\nUpgrade: websocket\r\n" +
	"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n"

// Follow the README as a new user would. The development cluster must be healthy within a minute,
// every marked command must work as written, and Ctrl-C must stop all processes.
func TestDevClusterRunsReadmeCommands(t *testing.T) {
	data := filepath.Join(t.TempDir(), "data")
	stalls, began := harness.StartCPUStallMeter(t), time.Now()
	args := []string{"dev", "--data", data, "--redis", "127.0.0.1:0"}
	p := harness.StartProcess(t, harness.Command{Path: harness.BinaryPath(t, "lockstepd"), Args: args})
	harness.Eventually(t, "health", func() bool { return containsAll(p.Output(), "The cluster is healthy") })
	assert.Less(t, time.Since(began), time.Minute+2*stalls.TotalStall())
	assert.NotContains(t, p.Output(), "level=INFO")
	t.Logf("healthy after %v", time.Since(began))

	written, err := os.ReadFile(filepath.Join(data, "client", "http"))
	require.NoError(t, err)
	api := strings.TrimSpace(string(written))
	t.Run("other sites are rejected", func(t *testing.T) {
		curl := testenv.FindBinaryOrSkip(t, "curl")
		for _, header := range []string{"Host: rebound.example.com", "Origin: https://example.com", "Origin: " + api} {
			out, _ := exec.Command(curl, "-si", "-H", header, "-H", "Connection: Origin", "-X", "LOCK", "-d", `{"ID":"1"}`, api+"/x").Output()
			assert.Contains(t, string(out), "Lockstep-Reason: not_permitted", header)
		}
		// Browsers let any page open a WebSocket.
		for header, reason := range map[string]string{"Origin: https://example.com": "not_permitted", "Origin:": "upgrade_required"} {
			upgrade := exec.Command(curl, "-si", "-m", "10", "-H", header, "-H", "@-", api+"/lockstep.v1.Stream/Requests")
			upgrade.Stdin = strings.NewReader(webSocketHeaders)
			out, _ := upgrade.Output()
			assert.Contains(t, string(out), "Lockstep-Reason: "+reason, header)
		}
	})

	for i, script := range readmeScripts(t) {
		t.Run(string(rune('a'+i)), func(t *testing.T) {
			for _, program := range optionalToolPattern.FindAllString(script, -1) {
				testenv.FindBinaryOrSkip(t, program)
			}
			if strings.Contains(script, "client/python") {
				skipUnlessPythonRunsClient(t)
			}
			shell := exec.Command("sh", "-eux", "-c", strings.ReplaceAll(script, "http://127.0.0.1:7410", api))
			shell.Dir = newRepoMirrorDir(t)
			shell.Env = append(os.Environ(), "LOCKSTEP_DATA="+data, "PATH="+shell.Dir+"/bin:"+os.Getenv("PATH"))
			out, err := shell.CombinedOutput()
			require.NoError(t, err, "%s", out)
			t.Logf("%s", out)
		})
	}

	t.Run("docs/guides/migrate-from-redis.md", func(t *testing.T) { runRedisGuide(t, data, p.Output()) })

	nodes := childPIDs(t, p.Pid())
	require.Len(t, nodes, 3)
	// A second cluster must not disturb the first.
	second := harness.StartProcess(t, harness.Command{Path: harness.BinaryPath(t, "lockstepd"), Args: []string{"dev", "--data", data}})
	assert.Equal(t, 75, second.Wait(t), second.Output())
	assert.Contains(t, second.Output(), "is in use by another lockstepd dev")

	p.Signal(t, syscall.SIGINT)
	assert.Equal(t, 0, p.Wait(t), p.Output())
	for _, pid := range nodes {
		assert.False(t, isProcessRunning(pid), "node process %d is left", pid)
	}
}

// runRedisGuide runs the marked blocks in the Redis guide against the port shown in the banner.
// It checks the output because redis-cli exits with 0 even after an error reply.
func runRedisGuide(t *testing.T, data, banner string) {
	t.Helper()
	testenv.FindBinaryOrSkip(t, "redis-cli")
	if exec.Command("python3", "-c", "import redis").Run() != nil {
		t.Skip("needs redis-py")
	}
	page, err := os.ReadFile("../docs/guides/migrate-from-redis.md")
	require.NoError(t, err)
	port := regexp.MustCompile(`redis-cli.* -p (\d+)`).FindStringSubmatch(banner)
	require.NotNil(t, port, banner)
	blocks := regexp.MustCompile("(?s)<!-- run -->\n```(sh|python)\n(.*?)```").FindAllStringSubmatch(string(page), -1)
	want := []string{`(?s)^OK\n\d+\n.*redis 127\.0\.0\.1.*\n1\n$`, `^token \d+ floor \d+\n$`, `^\d+\n$`}
	require.Len(t, blocks, len(want))
	for i, block := range blocks {
		program := map[string]string{"sh": "sh", "python": "python3"}[block[1]]
		run := exec.Command(program, "-c", strings.ReplaceAll(block[2], "6379", port[1]))
		run.Dir = newRepoMirrorDir(t)
		run.Env = append(os.Environ(), "LOCKSTEP_DATA="+data, "PATH="+run.Dir+"/bin:"+os.Getenv("PATH"))
		out, err := run.CombinedOutput()
		require.NoError(t, err, "%s", out)
		assert.Regexp(t, want[i], string(out))
	}
}

func TestDevNodesExitWhenSupervisorIsKilled(t *testing.T) {
	p := harness.StartProcess(t, harness.Command{Path: harness.BinaryPath(t, "lockstepd"), Args: []string{"dev", "--data", t.TempDir()}})
	harness.Eventually(t, "health", func() bool { return containsAll(p.Output(), "The cluster is healthy") })
	nodes := childPIDs(t, p.Pid())
	require.Len(t, nodes, 3)
	// Kill only the supervisor, not its process group.
	p.Signal(t, syscall.SIGKILL)
	for _, pid := range nodes {
		harness.Eventually(t, "the nodes to die", func() bool { return !isProcessRunning(pid) })
	}
}

// optionalToolPattern matches tools used in the docs that may not be installed.
var optionalToolPattern = regexp.MustCompile(`\b(curl|jq|openssl|python3)\b`)

// skipUnlessPythonRunsClient skips the test unless python3 can run the client from the source tree.
func skipUnlessPythonRunsClient(t *testing.T) {
	t.Helper()
	const check = `import importlib.metadata, re, sys, tomllib
for requirement in tomllib.load(open("../client/python/pyproject.toml", "rb"))["project"].get("dependencies", []):
    importlib.metadata.version(re.match(r"[\w.-]+", requirement)[0])
sys.exit(sys.version_info < (3, 15))`
	if exec.Command("python3", "-c", check).Run() != nil {
		t.Skip("needs Python 3.15 with the client's dependencies, which `make e2e-ci` installs")
	}
}

var runnableBlockPattern = regexp.MustCompile("(?s)<!-- run -->\n```sh\n(.*?)```")

// readmeScripts returns the code blocks that are marked to be run, and commands that run the README's programs from this checkout.
// TestReleaseArtifacts runs them with the packages.
func readmeScripts(t *testing.T) []string {
	t.Helper()
	scripts := []string{
		"go run ./docs/examples/firstlock",
		"PYTHONPATH=client/python python3 <<'END'\n" + docCodeBlockAfter(t, "../README.md", "```python") + "\nEND",
		"lockstep lock /orders/eu/42 -- sh -c 'lockstep locks; lockstep sessions'; lockstep locks /orders -o json; lockstep waiters",
		"lockstep elect scheduler -- lockstep get /elections/scheduler",
		`old=$(lockstep lock /invoices/7 -- printenv LOCKSTEP_TOKEN); ! lockstep set /invoices/7 paid --token "$old"`,
	}
	for _, page := range []string{
		"../README.md", "../docs/clients/http.md", "../docs/reference/http-api.md",
		"../docs/concepts/how-locking-works.md",
	} {
		text, err := os.ReadFile(page)
		require.NoError(t, err)
		blocks := runnableBlockPattern.FindAllStringSubmatch(string(text), -1)
		require.NotEmpty(t, blocks, "%s marks nothing to be run", page)
		for _, m := range blocks {
			scripts = append(scripts, m[1])
		}
	}
	return scripts
}

// The Go code on the documentation's home page must match the example that is compiled and tested.
func TestDocsHomePageShowsTheExample(t *testing.T) {
	program, err := os.ReadFile("../docs/examples/firstlock/main.go")
	require.NoError(t, err)
	unindented := strings.ReplaceAll(string(program), "\n\t", "\n")
	require.Contains(t, unindented, docCodeBlockAfter(t, "../docs/README.md", "```go"))
}

// newRepoMirrorDir returns a temporary directory in which `bin/lockstep` and `go run ./examples` work as they
// do in the repository root.
func newRepoMirrorDir(t *testing.T) string {
	t.Helper()
	root, err := filepath.Abs("..")
	require.NoError(t, err)
	dir := t.TempDir()
	entries, err := os.ReadDir(root)
	require.NoError(t, err)
	for _, e := range entries {
		if e.Name() != "bin" && e.Name() != "data" && e.Name() != ".git" {
			require.NoError(t, os.Symlink(filepath.Join(root, e.Name()), filepath.Join(dir, e.Name())))
		}
	}
	require.NoError(t, os.Symlink(filepath.Dir(harness.BinaryPath(t, "lockstep")), filepath.Join(dir, "bin")))
	return dir
}

func childPIDs(t *testing.T, parent int) []int {
	t.Helper()
	var pids []int
	stats, err := filepath.Glob("/proc/[0-9]*/stat")
	require.NoError(t, err)
	for _, s := range stats {
		data, err := os.ReadFile(s)
		if err != nil {
			continue // already exited
		}
		_, after, _ := strings.Cut(string(data), ") ")
		if fields := strings.Fields(after); len(fields) > 1 && fields[1] == strconv.Itoa(parent) && fields[0] != "Z" {
			pid, err := strconv.Atoi(filepath.Base(filepath.Dir(s)))
			require.NoError(t, err)
			pids = append(pids, pid)
		}
	}
	return pids
}
