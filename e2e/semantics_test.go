//go:build unix

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
)

// TestSemanticsExamples runs every example of the semantics page as written. The output
// must match the page, except for numbers.
func TestSemanticsExamples(t *testing.T) {
	t.Parallel()
	var examples []consoleBlock
	for _, page := range []string{"../docs/reference/semantics.md", "testdata/semantics.md"} {
		text, err := os.ReadFile(page)
		require.NoError(t, err)
		found := parseConsoleBlocks(string(text))
		require.NotEmpty(t, found, page)
		examples = append(examples, found...)
	}
	c := harness.StartCluster(t, harness.Options{NodeCount: 1}) // other tests cover changes of leader
	for i, e := range examples {
		t.Run(fmt.Sprintf("example %d", i+1), func(t *testing.T) {
			shell := exec.Command("bash", "-c", e.shellScript())
			shell.Env = append(os.Environ(), "LOCKSTEP_DATA="+c.DataDir,
				"PATH="+filepath.Dir(harness.BinaryPath(t, "lockstep"))+string(os.PathListSeparator)+os.Getenv("PATH"))
			out, _ := shell.CombinedOutput() // the output shows failures
			output := strings.Split(string(out), commandSeparator+"\n")
			require.Len(t, output, len(e.commands)+1, "%s", out)
			for i, command := range e.commands {
				assert.Equal(t, maskVariableOutput(command.wantOutput), maskVariableOutput(output[i+1]), command.commandLine)
			}
		})
	}
}

// commandSeparator is printed before each command.
const commandSeparator = "-- 8< --"

type consoleBlock struct{ commands []consoleCommand }

type consoleCommand struct{ commandLine, wantOutput string }

// parseConsoleBlocks parses console code blocks, in which "$" starts a command and ">" continues it.
func parseConsoleBlocks(text string) (all []consoleBlock) {
	for _, block := range regexp.MustCompile("(?s)```console\n(.*?)```").FindAllStringSubmatch(text, -1) {
		var c consoleBlock
		for line := range strings.Lines(block[1]) {
			if command, ok := strings.CutPrefix(line, "$ "); ok {
				c.commands = append(c.commands, consoleCommand{commandLine: strings.TrimSuffix(command, "\n")})
				continue
			}
			last := len(c.commands) - 1
			if last < 0 {
				continue
			}
			if more, ok := strings.CutPrefix(line, "> "); ok && c.commands[last].wantOutput == "" {
				c.commands[last].commandLine += "\n" + strings.TrimSuffix(more, "\n")
				continue
			}
			c.commands[last].wantOutput += line
		}
		all = append(all, c)
	}
	return all
}

// getValuePattern matches a command line that ends by printing a value.
var getValuePattern = regexp.MustCompile(`lockstep get \S+$`)

func (c consoleBlock) shellScript() string {
	var b strings.Builder
	for _, command := range c.commands {
		fmt.Fprintf(&b, "echo '%s'\n%s\n", commandSeparator, command.commandLine)
		if getValuePattern.MatchString(command.commandLine) && !strings.Contains(command.wantOutput, "has no value") {
			b.WriteString("echo\n") // the pages show a terminal, where get ends the line
		}
	}
	b.WriteString("wait\n")
	return b.String()
}

var (
	durationPattern   = regexp.MustCompile(`([0-9]+(\.[0-9]+)?(ns|µs|ms|s|m|h))+\b`)
	numberPattern     = regexp.MustCompile(`[0-9]+(\.[0-9]+)?`)
	spacesPattern     = regexp.MustCompile(` +`)
	userAtHostPattern = regexp.MustCompile(`\S+@[^ \[]+\[`)
)

// maskVariableOutput masks output that varies between runs: numbers, durations, users, hosts and table padding.
func maskVariableOutput(text string) string {
	text = userAtHostPattern.ReplaceAllString(text, "you@host[")
	text = numberPattern.ReplaceAllString(durationPattern.ReplaceAllString(text, "Ns"), "N")
	return spacesPattern.ReplaceAllString(text, " ")
}

func TestMaskVariableOutputKeepsWords(t *testing.T) {
	assert.Equal(t, "token N of N in Ns, Ns", maskVariableOutput("token 17 of   4.2 in 1m3.5s, 990ms"))
	assert.NotEqual(t, maskVariableOutput("granted"), maskVariableOutput("rejected"))
}
