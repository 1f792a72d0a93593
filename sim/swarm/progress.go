package swarm

import (
	"fmt"
	"strings"
	"time"

	"lockstep/sim/checker"
)

// maxFindingsShown is the maximum number of findings printed per run. The report includes all of them.
const maxFindingsShown = 3

// progressInterval is how often progress is printed when Config.BriefOutput is set.
const progressInterval = time.Minute

const runsPerCoverageGapReport = 50

// printProgress prints the result of a run. The caller holds mu.
func (s *swarmRunner) printProgress(run RunSummary) {
	if s.cfg.BriefOutput && run.Verdict == checker.OK {
		if now := s.deps.Now(); now.Sub(s.lastProgressAt) >= progressInterval {
			s.lastProgressAt = now
			fmt.Fprintf(s.deps.Out, "%6s  %s runs, %s operations, %d failed\n",
				formatDuration(now.Sub(s.startedAt).Round(time.Second)),
				formatNumber(len(s.report.Runs)), formatNumber(s.report.Counts.Operations), len(s.report.FailedRuns()))
		}
		return
	}
	if total := len(s.cfg.Seeds); s.cfg.TimeLimit == 0 {
		fmt.Fprintf(s.deps.Out, "[%*d/%d] ", len(fmt.Sprint(total)), len(s.report.Runs), total)
	}
	fmt.Fprint(s.deps.Out, FormatRun(run, s.cfg.SeedReplayCommand(run.Seed)))
}

// FormatRun returns a one-line summary of a run. For a failed run, it appends the first few findings
// and the replay command.
func FormatRun(run RunSummary, replay string) string {
	if run.Verdict == checker.OK {
		return formatRunLine(run) + "\n"
	}
	text := formatRunLine(run) + "\n" + formatFindings(run.Findings)
	if replay != "" {
		text += "    replay it: " + replay + "\n"
	}
	return text
}

func formatRunLine(run RunSummary) string {
	twice := ""
	if run.WasRerun {
		twice = "  ran twice"
	}
	return fmt.Sprintf("seed=%-13d %-8v %6s ops %3d faults %7s simulated in %s%s", run.Seed, run.Verdict,
		formatNumber(run.Counts.Operations), run.Counts.Faults, formatDuration(run.VirtualTime), formatDuration(run.WallTime), twice)
}

func formatFindings(findings []checker.Finding) string {
	var b strings.Builder
	for i, f := range findings {
		if i == maxFindingsShown {
			fmt.Fprintf(&b, "    and %d more findings\n", len(findings)-i)
			break
		}
		fmt.Fprintf(&b, "    %s\n", strings.ReplaceAll(strings.TrimRight(f.String(), "\n"), "\n", "\n      "))
	}
	return b.String()
}

// formatDuration formats a duration with about three digits.
func formatDuration(d time.Duration) string {
	switch {
	case d < time.Second:
		return d.Round(time.Millisecond).String()
	case d < time.Minute:
		return fmt.Sprintf("%.1fs", d.Seconds())
	case d < time.Hour:
		d = d.Round(time.Second)
	default:
		d = d.Round(time.Minute)
	}
	if text, whole := strings.CutSuffix(d.String(), "m0s"); whole {
		return text + "m"
	}
	return d.String()
}

func formatNumber[T ~int | ~uint64 | ~int64](n T) string {
	text := fmt.Sprint(n)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}
