package timeline

import (
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"

	"lockstep/linearizability/history"
	"lockstep/sim/checker"
)

// Each file contains a failed run: the history, an oracle's finding, and the expected summary.
func TestSummariesMatchGoldenFiles(t *testing.T) {
	datadriven.Walk(t, "testdata/summaries", func(t *testing.T, path string) {
		var script string
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			switch d.Cmd {
			case "history":
				script = d.Input
				return "ok"
			case "summary":
				res := resultFromScript(t, script, d.CmdArgs[0].String(), d.Input)
				lines := SummaryLines(res)
				require.GreaterOrEqual(t, len(lines), 4)
				require.LessOrEqual(t, len(lines), maxSummaryLines)
				return strings.Join(lines, "\n")
			}
			t.Fatalf("unknown command %q", d.Cmd)
			return ""
		})
	})
}

func TestSummaryIsEmptyWithoutFinding(t *testing.T) {
	require.Empty(t, SummaryLines(&checker.Result{Verdict: checker.OK, History: new(history.Log)}))
	require.Empty(t, SummaryLines(&checker.Result{Verdict: checker.OK}))
}

func TestSummaryOfACrashWithoutHistory(t *testing.T) {
	res := &checker.Result{
		Verdict: checker.Crash, History: new(history.Log),
		Findings: []checker.Finding{{Oracle: "simulator", Message: "panic: oh"}},
	}
	require.Empty(t, SummaryLines(res))
}
