package e2e

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// terminalBlockPattern matches a quick start code block and captures its terminal number, command and output.
// A block without a command shows more output from the terminal's previous command.
var terminalBlockPattern = regexp.MustCompile("(?s)<!-- terminal (\\d) -->\n```\\w+\n(?:\\$ ([^\n]+)\n)?(.*?)```")

// TestQuickStart runs the quick start with one shell per terminal. It waits for the documented output
// of each step before starting the next.
func TestQuickStart(t *testing.T) {
	testenv.SkipIfShort(t, "waits for a session to expire")
	page, err := os.ReadFile("../docs/get-started/quick-start.md")
	require.NoError(t, err)
	steps := terminalBlockPattern.FindAllStringSubmatch(string(page), -1)
	require.Len(t, steps, 5)

	data, _ := startDevCluster(t)
	shell := harness.Command{Path: testenv.FindBinaryOrSkip(t, "bash"), Dir: newRepoMirrorDir(t), Env: []string{"LOCKSTEP_DATA=" + data}}
	holder, waiter := harness.StartProcess(t, shell), harness.StartProcess(t, shell)
	defer func() { t.Logf("terminal 2:\n%s\nterminal 3:\n%s", holder.Output(), waiter.Output()) }()
	terminals := map[string]*harness.Process{"2": holder, "3": waiter}
	for _, step := range steps {
		terminal, command, wantOutput := terminals[step[1]], step[2], step[3]
		if command != "" {
			require.NotContains(t, waiter.Output(), "B has token", "B must wait until A is killed")
			terminal.SendLine(command)
		}
		harness.Eventually(t, wantOutput, func() bool {
			return strings.Contains(maskVariableOutput(terminal.Output()+"\n"), maskVariableOutput(wantOutput))
		})
	}
	// Both tokens have 16 digits, so they can be compared as strings.
	require.Greater(t, waiter.WaitLineWithPrefix(t, "B has token "), holder.WaitLineWithPrefix(t, "A has token "))
}
