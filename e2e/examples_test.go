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
	clientPage    = "docs/clients/go.md"
	extraExamples = "e2e/testdata/examples/extra.md"
)

// clientExamples has one entry for each runnable Go block in clientPage and extraExamples, in order.
var clientExamples = []struct {
	name string
	// prints matches the full output, including anything printed by `use` in testdata/examples.
	prints string
	// held is the path of a lock that the test holds while the example starts. The test releases it when
	// the example prints a line with the prefix in the until field.
	held, until string
	// last is the prefix of the final line of a long-running example. The test interrupts the example
	// after this line.
	last string
}{
	{name: "Do", prints: `\S+ \S+ writing the report with token \d+`},
	{name: "Acquire"},
	{name: "production"},
	{name: "nesting"},
	{name: "lease", prints: `holding with token \d+`},
	{name: "without the lock", prints: "rendering the thumbnail"},
	{
		name: "options", held: "/jobs/report", until: "error: ",
		prints: `error: lockstep: acquire /jobs/report: timed out waiting for the lock
holding /jobs/report shared
holding /jobs/report exclusive for 1m0s`,
	},
	{name: "Extend"},
	{name: "Open", prints: `connected to \[.*n1.*n2.*n3.*\]`},
	{name: "fence"},
	{name: "election", prints: `elected`, last: "elected"},
	{name: "session", prints: "session with TTL 30s\nholding /orders/42 exclusive"},
	{
		name: "listings and watches", held: "/orders/42", until: "listing", last: "grant ended",
		prints: `/orders/42 HELD \[.+\]
\[.*n1.*n2.*n3.*\]
listing 
grant ended /orders/42`,
	},
	{name: "caches", prints: "FREE 0"},
}

// TestClientPageRuns checks that every example in docs/clients/go.md behaves as documented.
func TestClientPageRuns(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "follows a whole page of the documentation")
	c := harness.StartCluster(t, harness.Options{})
	addresses := strings.NewReplacer("lock1.example:7411", c.Nodes[0].Address, "lock2.example:7411", c.Nodes[1].Address)
	var blocks []snippet.Snippet
	tests := map[string]string{}
	for _, page := range []string{clientPage, extraExamples} {
		text, err := os.ReadFile(filepath.Join("..", page))
		require.NoError(t, err)
		for _, b := range snippet.Blocks(page, addresses.Replace(string(text))) {
			if strings.HasPrefix(b.Code, "package orders") {
				tests[fmt.Sprintf("line%d_test.go", b.Line)] = b.File("", "")
			} else {
				blocks = append(blocks, b)
			}
		}
	}
	assert.Contains(t, goWithFiles(t, tests, "test", "-v", "-vet=off", "-timeout=2m"), "--- PASS: TestLostLock")
	require.Len(t, blocks, len(clientExamples), "clientExamples must say what each example prints")
	commands := buildExamples(t, blocks)
	other := c.Client(t)
	for i, e := range clientExamples {
		t.Run(e.name, func(t *testing.T) {
			prints := regexp.MustCompile("^" + e.prints + "$")
			command := commands[i]
			// The examples use relative certificate paths.
			command.Dir, command.Env = filepath.Join(c.Data, "client"), []string{clientconfig.EnvData + "=" + c.Data}
			var held *client.Grant
			if e.held != "" {
				var err error
				held, err = other.Acquire(t.Context(), e.held)
				require.NoError(t, err)
			}
			p := harness.Start(t, command)
			if held != nil {
				p.Line(t, e.until)
				require.NoError(t, held.Release(t.Context()))
			}
			if e.last != "" {
				p.Line(t, e.last)
				p.Signal(t, syscall.SIGINT)
			}
			assert.Zero(t, p.Wait(t), "%s:%d", blocks[i].Page, blocks[i].Line)
			assert.Regexp(t, prints, p.Output(), "%s:%d", blocks[i].Page, blocks[i].Line)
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
	table := "package main\n\nimport (\"context\"; \"lockstep/client\")\n\nvar examples = map[string]func(" + snippet.Parameters + ") error{\n"
	var commands []harness.Command
	for i, b := range blocks {
		id := strconv.Itoa(i)
		if b.Program() {
			program := filepath.Join(dir, "example"+id)
			build(t, program, map[string]string{"main.go": b.File("", "")})
			commands = append(commands, harness.Command{Path: program})
			continue
		}
		files["example"+id+".go"] = b.File("main", "example"+id)
		table += fmt.Sprintf("%q: example%s,\n", id, id)
		commands = append(commands, harness.Command{Path: filepath.Join(dir, "examples"), Args: []string{id}})
	}
	files["table.go"] = table + "}\n"
	build(t, filepath.Join(dir, "examples"), files)
	return commands
}

// build compiles the given files against this module.
func build(t *testing.T, program string, files map[string]string) {
	t.Helper()
	goWithFiles(t, files, "build", "-o", program)
}

// goWithFiles writes files to a temporary directory, runs a go command on them and returns its output.
func goWithFiles(t *testing.T, files map[string]string, args ...string) string {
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
