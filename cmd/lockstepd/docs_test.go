//go:build unix

package main

import (
	"io"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"lockstep/api/capacity"
	"lockstep/cmd/internal/clidoc"
	"lockstep/cmd/internal/nodeconfig"
	"lockstep/cmd/lockstepd/internal/metrics"
	"lockstep/internal/clientconfig"
	"lockstep/internal/docgen"
)

func TestReferenceDocs(t *testing.T) {
	const dir = "../../docs/reference/"
	docgen.SyncSection(t, dir+"errors.md", "lockstepd", clidoc.FormatExitCodes(rootCommand(io.Discard, io.Discard)))
	docgen.SyncSection(t, dir+"configuration.md", "options", optionReference())
	docgen.SyncSection(t, dir+"metrics.md", "metrics", metricReference())
	docgen.SyncSection(t, dir+"limits.md", "capacity", capacityReference())
}

func TestSitePages(t *testing.T) {
	t.Setenv(clientconfig.EnvDataDir, "") // it would change the default for dev --data
	root := rootCommand(io.Discard, io.Discard)
	// Node options are documented in configuration.md.
	serveCmd, _, err := root.Find([]string{"serve"})
	require.NoError(t, err)
	nodeconfig.New().Flags.VisitAll(func(f *pflag.Flag) { require.NoError(t, serveCmd.Flags().MarkHidden(f.Name)) })

	var b strings.Builder
	b.WriteString("# Server commands\n\n" +
		"`lockstepd` runs a node, issues certificates and restores data. In addition to the flags shown here,\n" +
		"`lockstepd serve` accepts a flag for each [node option](configuration.md#node-options). See also the\n" +
		"[exit codes](errors.md#lockstepd-exit-codes).\n\n")
	for _, cmd := range root.Commands() {
		b.WriteString(clidoc.FormatCommand(cmd))
	}
	clidoc.WritePage(t, "cli-lockstepd.md", b.String())
}

func optionReference() string {
	rows := [][]string{{"Key", "Default", "Description"}}
	nodeconfig.New().Flags.VisitAll(func(f *pflag.Flag) {
		_, usage := pflag.UnquoteUsage(f)
		key := strings.Replace(f.Name, "-", ".", 1)
		rows = append(rows, []string{
			docgen.CodeSpans(key), docgen.CodeSpans(strings.Replace(f.DefValue, "h0m0s", "h", 1)), docgen.FormatHelpText(usage),
		})
	})
	return docgen.MarkdownTable(rows)
}

func metricReference() string {
	rows := [][]string{{"Metric", "Type", "Labels", "Description"}}
	for _, d := range metrics.Descriptions() {
		rows = append(rows, []string{docgen.CodeSpans(d.Name), string(d.Kind), docgen.CodeSpans(d.Labels...), docgen.FormatHelpText(d.Help)})
	}
	return docgen.MarkdownTable(rows)
}

// capacityReference returns a table of the cluster's limits, followed by a table of each node's limits.
func capacityReference() string {
	cluster := [][]string{{"Cluster limit", "Description", "What to do"}}
	node := [][]string{{"Node limit", "Description", "What to do"}}
	for _, l := range capacity.All() {
		row := []string{docgen.CodeSpans(l.Name), docgen.FormatHelpText(l.Description), docgen.FormatHelpText(l.Remedy)}
		if l.Scope == capacity.ScopeNode {
			node = append(node, row)
		} else {
			cluster = append(cluster, row)
		}
	}
	return docgen.MarkdownTable(cluster) + "\n" + docgen.MarkdownTable(node)
}
