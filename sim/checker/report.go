package checker

import (
	"fmt"
	"io"
	"strings"
	"time"
	"unicode/utf8"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

// Report is the serializable result of checking a history.
type Report struct {
	Outcome Verdict `json:"outcome"`
	// Reasons lists the reasons why the outcome is not OK.
	Reasons []string       `json:"reasons,omitempty"`
	Run     RunInfo        `json:"run"`
	Oracles []OracleResult `json:"oracles"`
	// NotChecked lists the guarantees that this history cannot confirm.
	NotChecked []UncheckedGuarantee `json:"not_checked,omitempty"`
}

// RunInfo holds the run metadata recorded in a history.
type RunInfo struct {
	history.Header
	// Complete is set if the history is complete.
	Complete bool          `json:"complete"`
	Events   int           `json:"events"`
	Duration time.Duration `json:"duration_ns"`
	Counts
}

// OracleResult is one oracle's assessment.
type OracleResult struct {
	Oracle    string  `json:"oracle"`
	Guarantee string  `json:"guarantee"`
	Outcome   Verdict `json:"outcome"`
	oracle.Assessment
}

// UncheckedGuarantee is a guarantee that the history did not exercise.
type UncheckedGuarantee struct {
	Oracle string `json:"oracle"`
	Reason string `json:"reason"`
}

// notCheckedReasons explains why each oracle might have nothing to check. These are not failures.
var notCheckedReasons = map[string]string{
	history.OracleReplicaState: "no two nodes reported their state at the same log index",
	history.OracleLiveness:     "the run has no complete recovery phase",
	history.OraclePermissions:  "no operator set an access control list",
	history.OracleStableLeader: "no simulated cluster ran without faults for long enough",
	history.OracleRateLimit:    "no rate limit request was allowed",
	history.OracleRunOnce:      "no run-once job ran",
}

// Report returns the result in serializable form.
func (res *Result) Report() Report {
	r := Report{
		Outcome: res.Verdict, Run: RunInfo{
			Header: res.History.Header(), Complete: res.isHistoryComplete(), Events: len(res.History.Lines), Counts: res.Counts,
		},
	}
	r.Run.Plan = "" // the plan is long and is already in the history
	if n := r.Run.Events; n > 0 {
		r.Run.Duration = res.History.Lines[n-1].At
	}
	namesByVerdict := map[Verdict][]string{}
	for _, o := range oracle.ForHistory(res.History.Header(), 0 /* steps */) {
		assessment, ran := res.Assessments[o.Name]
		result := OracleResult{o.Name, o.Guarantee, worstVerdict(assessment.Findings), assessment}
		switch {
		case !ran:
			continue
		case !assessment.Vacuous():
		case notCheckedReasons[result.Oracle] != "":
			r.NotChecked = append(r.NotChecked, UncheckedGuarantee{result.Oracle, notCheckedReasons[result.Oracle]})
			continue
		default:
			result.Outcome = Vacuous
		}
		r.Oracles = append(r.Oracles, result)
		namesByVerdict[result.Outcome] = append(namesByVerdict[result.Outcome], result.Oracle)
	}
	r.NotChecked = append(r.NotChecked,
		UncheckedGuarantee{history.OracleProtocolRules, "histories do not record node messages or disk contents"},
		UncheckedGuarantee{history.OracleAuditLog, "histories do not record audit logs"})
	if violated := append(namesByVerdict[SafetyViolation], namesByVerdict[LivenessViolation]...); len(violated) > 0 {
		r.Reasons = append(r.Reasons, strings.Join(violated, ", ")+" found violations")
	}
	if undecided := namesByVerdict[Undecided]; len(undecided) > 0 {
		r.Reasons = append(r.Reasons, strings.Join(undecided, ", ")+" could not decide in time, which counts as a failure")
	}
	for _, f := range res.Findings {
		if f.Oracle == SimulatorOracleName {
			r.Reasons = append(r.Reasons, f.Message)
		}
	}
	return r
}

// width is the width of the text in columns. indent is the indentation below an oracle's name.
const (
	reportWidth  = 100
	reportIndent = 17
)

// WriteText writes the report as text. name identifies the history.
func (r Report) WriteText(w io.Writer, name string) error {
	var b strings.Builder
	r.Run.writeText(&b, name)
	for _, a := range r.Oracles {
		a.writeText(&b)
	}
	b.WriteByte('\n')
	for _, n := range r.NotChecked {
		fmt.Fprintf(&b, "%-*snot checked: %s\n", reportIndent, n.Oracle, n.Reason)
	}
	fmt.Fprintf(&b, "\n%s", strings.ToUpper(r.Outcome.String()))
	if len(r.Reasons) > 0 {
		b.WriteString(": " + strings.Join(r.Reasons, "; "))
	}
	b.WriteByte('\n')
	_, err := io.WriteString(w, b.String())
	return err
}

func (r RunInfo) writeText(b *strings.Builder, name string) {
	fmt.Fprintf(b, "%s: %s in %s", name, formatCount(r.Events, "event"), formatSeconds(r.Duration))
	if r.Target != "" {
		fmt.Fprintf(b, ", recorded on %s", testTargetDescriptions[r.Target])
	}
	if !r.Complete {
		b.WriteString(", incomplete")
	}
	fmt.Fprintf(b, "\n%s (%d of unknown outcome), %s, %s, %s, %s, %s, %s (%d rejected)\n",
		formatCount(r.Operations, "operation"), r.UnknownOutcomes, formatCount(r.Grants, "grant"),
		formatCount(r.QueuedRequests, "wait"), formatCount(r.ExpiredSessions, "expiry"),
		formatCount(r.LeaderTerms, "leadership"), formatCount(r.Faults, "fault"), formatCount(r.Writes, "guarded write"), r.RejectedWrites)
	if len(r.Mutants) > 0 {
		fmt.Fprintf(b, "mutants: %s\n", strings.Join(r.Mutants, ", "))
	}
}

var testTargetDescriptions = map[string]string{
	history.TargetSim:     "the simulator",
	history.TargetProcess: "real processes",
}

func (r OracleResult) writeText(b *strings.Builder) {
	outcome := r.Outcome.String()
	if r.Violations > 0 {
		outcome = strings.ToUpper(outcome)
	}
	fmt.Fprintf(b, "\n%-*s%-11s%s", reportIndent, r.Oracle, outcome, formatCount(r.Checks, "check"))
	if r.Violations > 0 {
		fmt.Fprintf(b, ", %d broken", r.Violations)
	}
	fmt.Fprintf(b, ", took %v\n", r.WallTime.Round(time.Microsecond))
	writeWrapped(b, strings.Repeat(" ", reportIndent), r.Guarantee)
	for _, f := range r.Findings {
		message := f.Message
		if len(f.Seqs) > 0 {
			when := formatSeconds(f.EndTime)
			if from := formatSeconds(f.StartTime); from != when {
				when = strings.TrimSuffix(from, " s") + " to " + when
			}
			message = fmt.Sprintf("%s: %s [events %s]", when, f.Message, strings.ReplaceAll(strings.Trim(fmt.Sprint(f.Seqs), "[]"), " ", ", "))
		}
		writeWrapped(b, strings.Repeat(" ", reportIndent-2)+"- ", message)
	}
	if omitted := r.Violations - min(r.Violations, uint64(len(r.Findings))); omitted > 0 {
		fmt.Fprintf(b, "%*s%d more\n", reportIndent, "", omitted)
	}
}

// writeWrapped writes text, wrapping it at the report width. It prefixes the first line with head and
// indents the remaining lines to match.
func writeWrapped(b *strings.Builder, head, text string) {
	line, gap := head, ""
	for _, word := range strings.Fields(text) {
		if gap != "" && utf8.RuneCountInString(line+gap+word) > reportWidth {
			fmt.Fprintln(b, line)
			line, gap = strings.Repeat(" ", len(head)), ""
		}
		line, gap = line+gap+word, " "
	}
	fmt.Fprintln(b, line)
}

func formatSeconds(d time.Duration) string { return fmt.Sprintf("%.3f s", d.Seconds()) }

func formatCount[T int | uint64](n T, noun string) string {
	switch {
	case n == 1:
		return "1 " + noun
	case strings.HasSuffix(noun, "y"):
		return fmt.Sprintf("%d %sies", n, strings.TrimSuffix(noun, "y"))
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
