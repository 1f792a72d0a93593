package prose_test

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/internal/prose"
)

func TestShellArgAvoidsQuotesThatAnyShellCanEscape(t *testing.T) {
	for path, want := range map[string]string{
		"/prod/#state":   `/prod/#state`,
		"/請求 it's a&b":   `"/請求 it's a&b"`,
		"/a%2Fb $HOME":   `'/a%2Fb $HOME'`,
		`/a\`:            `"$(printf '/a\134')"`,              // fish
		"/$’;x":          `"$(printf '/\044\342\200\231;x')"`, // PowerShell
		"/$&x":           `"$(printf '/\044\046x')"`,          // cmd
		"/a`b":           `"$(printf '/a\140b')"`,             // inside a message's backticks
		"[::1]:7411":     `"[::1]:7411"`,
		"":               "PATH",
		"--yes":          "PATH",
		"/a\xff":         "PATH",
		"/a\n":           "PATH",
		"/a\x00":         "PATH",
		"/a\u202ehidden": `"$(printf '/a\342\200\256hidden')"`,
	} {
		assert.Equal(t, want, prose.SafeShellArg(path, "PATH"))
	}
}

func TestQuotedPathsSurviveAShell(t *testing.T) {
	chars := []rune(" !\"#$%&'()*,;<>?[\\]^`{|}~n7’”請\u202e")
	var paths, args []string
	for _, first := range chars {
		for _, second := range chars {
			path := "/" + string(first) + string(second)
			paths, args = append(paths, path), append(args, prose.SafeShellArg(path, "PATH"))
		}
	}
	for _, shell := range []string{"sh", "bash", "zsh", "fish"} {
		t.Run(shell, func(t *testing.T) {
			if _, err := exec.LookPath(shell); err != nil {
				t.Skip("needs " + shell)
			}
			out, err := exec.CommandContext(t.Context(), shell, "-c", `printf '%s\n' `+strings.Join(args, " ")).Output()
			require.NoError(t, err)
			assert.Equal(t, paths, strings.Split(strings.TrimSuffix(string(out), "\n"), "\n"))
		})
	}
}
