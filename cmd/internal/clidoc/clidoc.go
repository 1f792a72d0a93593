// Package clidoc renders command help as Markdown for the CLI reference. It is only imported by tests.
package clidoc

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"lockstep/internal/docgen"
)

// envPageDir is the directory for generated pages. It is set by `make docs`.
const envPageDir = "LOCKSTEP_CLI_PAGES"

var (
	// The reference page already shows the subcommands, so it omits the hint to run --help.
	helpHintPattern = regexp.MustCompile(`\nUse ".*" for more information.*\n`)
	// codeLiteralPattern matches a quoted command, a flag or an environment variable.
	codeLiteralPattern   = regexp.MustCompile(`"lockstepd?\s[^"]*"|--[a-z][\w-]*|LOCKSTEP_\w+`)
	docsPathPattern      = regexp.MustCompile(`docs/(\S+\.md)`)
	indentedBlockPattern = regexp.MustCompile(`(?m)(^  .*\n)+`)
	exitCodeLinePattern  = regexp.MustCompile(`(?m)^ +(\d+) +(.+)$`)
)

// WritePage saves a page for `make docs`, which adds it to the site as if it were in docs/reference and
// checks its links. It does nothing in other test runs.
func WritePage(t testing.TB, name, text string) {
	t.Helper()
	if dir := os.Getenv(envPageDir); dir != "" {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
}

// FormatCommand returns a section for cmd and each of its visible subcommands.
func FormatCommand(cmd *cobra.Command) string {
	if !cmd.IsAvailableCommand() {
		return ""
	}
	var b strings.Builder
	heading := strings.Repeat("#", min(len(strings.Fields(cmd.CommandPath())), 3))
	fmt.Fprintf(&b, "%s %s\n\n%s\n\n", heading, cmd.CommandPath(), helpToMarkdown(cmp.Or(cmd.Long, cmd.Short+".")))
	b.WriteString(FormatCodeBlock(helpHintPattern.ReplaceAllString(cmd.UsageString(), "")))
	for _, sub := range cmd.Commands() {
		b.WriteString(FormatCommand(sub))
	}
	return b.String()
}

// helpToMarkdown converts help text to Markdown. Indented lines are kept as preformatted text.
func helpToMarkdown(help string) string {
	var b strings.Builder
	blocks := indentedBlockPattern.FindAllString(help+"\n", -1)
	for i, text := range indentedBlockPattern.Split(help+"\n", -1) {
		text = codeLiteralPattern.ReplaceAllStringFunc(docgen.EscapeMarkdown(text),
			func(s string) string { return docgen.CodeSpans(strings.Trim(s, `"`)) })
		b.WriteString(docsPathPattern.ReplaceAllString(strings.TrimSpace(text), "[$0](../$1)") + "\n\n")
		if i < len(blocks) {
			b.WriteString(FormatCodeBlock(blocks[i]))
		}
	}
	return strings.TrimSpace(b.String())
}

// FormatCodeBlock wraps text in a fenced code block.
func FormatCodeBlock(text string) string {
	return "```text\n" + strings.TrimRight(text, "\n") + "\n```\n\n"
}

// FormatExitCodes returns a table of the exit codes listed in the command's help.
func FormatExitCodes(cmd *cobra.Command) string {
	rows := [][]string{{"Code", "Meaning"}}
	_, section, _ := strings.Cut(cmd.UsageString(), "Exit Codes:\n")
	for _, match := range exitCodeLinePattern.FindAllStringSubmatch(section, -1) {
		rows = append(rows, []string{match[1], helpToMarkdown(docgen.FormatHelpText(match[2]))})
	}
	return docgen.MarkdownTable(rows)
}
