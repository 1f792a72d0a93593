// Package clidoc renders command help as Markdown for the CLI reference. It is only imported by tests.
package clidoc

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"lockstep/internal/docgen"
)

var (
	// The reference page already shows the subcommands, so it omits the hint to run --help.
	helpHint = regexp.MustCompile(`\nUse ".*" for more information.*\n`)
	// literal matches a quoted command, a flag or an environment variable.
	literal  = regexp.MustCompile(`"lockstepd?\s[^"]*"|--[a-z][\w-]*|LOCKSTEP_\w+`)
	docsPath = regexp.MustCompile(`docs/(\S+\.md)`)
	indented = regexp.MustCompile(`(?m)(^  .*\n)+`)
	exitCode = regexp.MustCompile(`(?m)^ +(\d+) +(.+)$`)
)

// Command returns a section for cmd and each of its visible subcommands.
func Command(cmd *cobra.Command) string {
	if !cmd.IsAvailableCommand() {
		return ""
	}
	var b strings.Builder
	heading := strings.Repeat("#", min(len(strings.Fields(cmd.CommandPath())), 3))
	fmt.Fprintf(&b, "%s %s\n\n%s\n\n", heading, cmd.CommandPath(), description(cmp.Or(cmd.Long, cmd.Short+".")))
	b.WriteString(Block(helpHint.ReplaceAllString(cmd.UsageString(), "")))
	for _, sub := range cmd.Commands() {
		b.WriteString(Command(sub))
	}
	return b.String()
}

// description converts help text to Markdown. Indented lines are kept as preformatted text.
func description(help string) string {
	var b strings.Builder
	blocks := indented.FindAllString(help+"\n", -1)
	for i, text := range indented.Split(help+"\n", -1) {
		text = literal.ReplaceAllStringFunc(docgen.EscapeMarkdown(text), func(s string) string { return docgen.CodeSpans(strings.Trim(s, `"`)) })
		b.WriteString(docsPath.ReplaceAllString(strings.TrimSpace(text), "[$0](../$1)") + "\n\n")
		if i < len(blocks) {
			b.WriteString(Block(blocks[i]))
		}
	}
	return strings.TrimSpace(b.String())
}

// Block wraps text in a fenced code block.
func Block(text string) string { return "```text\n" + strings.TrimRight(text, "\n") + "\n```\n\n" }

// ExitCodes returns a table of the exit codes listed in the command's help.
func ExitCodes(cmd *cobra.Command) string {
	rows := [][]string{{"Code", "Meaning"}}
	_, section, _ := strings.Cut(cmd.UsageString(), "Exit Codes:\n")
	for _, match := range exitCode.FindAllStringSubmatch(section, -1) {
		rows = append(rows, []string{match[1], description(docgen.FormatHelpText(match[2]))})
	}
	return docgen.MarkdownTable(rows)
}
