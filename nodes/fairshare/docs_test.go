package fairshare_test

import (
	"fmt"
	"testing"

	"lockstep/internal/docgen"
	"lockstep/nodes/fairshare"
)

func TestReferenceDocs(t *testing.T) {
	rows := [][]string{{"Resource", "Per principal", "Per node"}}
	limits := fairshare.DefaultLimits()
	for _, k := range fairshare.AllResources() {
		rows = append(rows, []string{docgen.FormatHelpText(k.String()), formatLimit(limits[k]), formatLimit(2 * limits[k])})
	}
	docgen.SyncSection(t, "../../docs/reference/limits.md", "shares", docgen.MarkdownTable(rows))
}

func formatLimit(n int64) string {
	switch {
	case n >= 64<<20: // only byte limits are this large
		return fmt.Sprintf("%d MiB", n>>20)
	case n >= 1_000_000:
		return fmt.Sprintf("%d,%03d,%03d", n/1_000_000, n/1000%1000, n%1000)
	case n >= 1000:
		return fmt.Sprintf("%d,%03d", n/1000, n%1000)
	default:
		return fmt.Sprint(n)
	}
}
