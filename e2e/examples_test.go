//go:build unix

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/docs/snippet"
	"lockstep/e2e/harness"
	"lockstep/internal/clientconfig"
	"lockstep/internal/testenv"
)

const (
	goClientDocPath   = "docs/clients/go.md"
	extraExamplesPath = "e2e/testdata/examples/extra.md"
)

// goClientExamples has one entry for each runnable Go block in goClientDocPath and extraExamplesPath, in order.
var goClientExamples = []struct {
	name string
	// wantOutput matches the full output, including anything printed by `use` in testdata/examples.
	wantOutput string
	// heldPath is a lock that the test holds while the example starts. The test releases it when the
	// example prints a line that begins with releaseOnLine.
	heldPath, releaseOnLine string
	// lastLinePrefix is the prefix of the final line of a long-running example. The test interrupts the example
	// after this line.
	lastLinePrefix string
}{
	{name: "Do", wantOutput: `\S+ \S+ writing the report with token \d+`},
	{name: "Acquire"},
	{name: "production"},
	{name: "nesting"},
	{name: "lease", wantOutput: `holding with token \d+`},
	{name: "without the lock", wantOutput: "rendering the thumbnail"},
	{
		name: "options", heldPath: "/jobs/report", releaseOnLine: "error: ",
		wantOutput: `error: lockstep: acquire /jobs/report: timed out waiting for the lock
holding /jobs/report shared
holding /jobs/report exclusive for 1m0s`,
	},
	{name: "Extend"},
	{name: "Open", wantOutput: `connected to \[.*n1.*n2.*n3.*\]`},
	{name: "fence"},
	{name: "election", wantOutput: `elected`, lastLinePrefix: "elected"},
	{name: "session", wantOutput: "session with TTL 30s\nholding /orders/42 exclusive"},
	{
		name: "listings and watches", heldPath: "/orders/42", releaseOnLine: "listing", lastLinePrefix: "grant ended",
		wantOutput: `/orders/42 HELD \[.+\]
\[.*n1.*n2.*n3.*\]
listing 
grant ended /orders/42`,
	},
	{name: "caches", wantOutput: "FREE 0"},
}

// TestGoClientDocExamplesRun checks that every example in docs/clients/go.md behaves as documented.
func TestGoClientDocExamplesRun(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "follows a whole page of the documentation")
	c := harness.StartCluster(t, harness.Options{})
	addresses := strings.NewReplacer("lock1.example:7411", c.Nodes[0].Address, "lock2.example:7411", c.Nodes[1].Address)
	var blocks []snippet.Snippet
	tests := map[string]string{}
	for _, page := range []string{goClientDocPath, extraExamplesPath} {
		text, err := os.ReadFile(filepath.Join("..", page))
		require.NoError(t, err)
		for _, b := range snippet.ExtractGoBlocks(page, addresses.Replace(string(text))) {
			if strings.HasPrefix(b.Code, "package orders") {
				tests[fmt.Sprintf("line%d_test.go", b.Line)] = b.GoSourceFile("", "")
			} else {
				blocks = append(blocks, b)
			}
		}
	}
	assert.Contains(t, runGoOnFiles(t, tests, "test", "-v", "-vet=off", "-timeout=2m"), "--- PASS: TestLostLock")
	require.Len(t, blocks, len(goClientExamples), "goClientExamples must say what each example prints")
	commands := buildExamples(t, blocks)
	other := c.NewClient(t)
	for i, e := range goClientExamples {
		t.Run(e.name, func(t *testing.T) {
			prints := regexp.MustCompile("^" + e.wantOutput + "$")
			command := commands[i]
			// The examples use relative certificate paths.
			command.Dir, command.Env = filepath.Join(c.DataDir, "client"), []string{clientconfig.EnvDataDir + "=" + c.DataDir}
			var held *client.Grant
			if e.heldPath != "" {
				var err error
				held, err = other.Acquire(t.Context(), e.heldPath)
				require.NoError(t, err)
			}
			p := harness.StartProcess(t, command)
			if held != nil {
				p.WaitLineWithPrefix(t, e.releaseOnLine)
				require.NoError(t, held.Release(t.Context()))
			}
			if e.lastLinePrefix != "" {
				p.WaitLineWithPrefix(t, e.lastLinePrefix)
				p.Signal(t, syscall.SIGINT)
			}
			assert.Zero(t, p.Wait(t), "%s:%d", blocks[i].PagePath, blocks[i].Line)
			assert.Regexp(t, prints, p.Output(), "%s:%d", blocks[i].PagePath, blocks[i].Line)
		})
	}
}

// buildExamples returns a command for each block. Blocks that are not complete programs are wrapped by
// testdata/examples.
func buildExamples(t *testing.T, blocks []snippet.Snippet) []harness.Command {
	t.Helper()
	dir := t.TempDir()
	runner, err := os.ReadFile("testdata/examples/main.go")
	require.NoError(t, err)
	files := map[string]string{"main.go": string(runner)}
	table := "package main\n\nimport (\"context\"; \"lockstep/client\")\n\nvar examples = map[string]func(" +
		snippet.WrapperFuncParameters + ") error{\n"
	var commands []harness.Command
	for i, b := range blocks {
		id := strconv.Itoa(i)
		if b.IsProgram() {
			program := filepath.Join(dir, "example"+id)
			buildGoProgram(t, program, map[string]string{"main.go": b.GoSourceFile("", "")})
			commands = append(commands, harness.Command{Path: program})
			continue
		}
		files["example"+id+".go"] = b.GoSourceFile("main", "example"+id)
		table += fmt.Sprintf("%q: example%s,\n", id, id)
		commands = append(commands, harness.Command{Path: filepath.Join(dir, "examples"), Args: []string{id}})
	}
	files["table.go"] = table + "}\n"
	buildGoProgram(t, filepath.Join(dir, "examples"), files)
	return commands
}

func buildGoProgram(t *testing.T, program string, files map[string]string) {
	t.Helper()
	runGoOnFiles(t, files, "build", "-o", program)
}

// runGoOnFiles writes files to a temporary directory, runs a go command on them and returns its output.
func runGoOnFiles(t *testing.T, files map[string]string, args ...string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		args = append(args, filepath.Join(dir, name))
	}
	out, err := exec.CommandContext(t.Context(), "go", args...).CombinedOutput()
	require.NoError(t, err, "%s", out)
	return string(out)
}
