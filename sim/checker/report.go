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
	Run     Run            `json:"run"`
	Oracles []OracleResult `json:"oracles"`
	// NotChecked lists the guarantees that this history cannot confirm.
	NotChecked []NotChecked `json:"not_checked,omitempty"`
}

// Run holds the run metadata recorded in a history.
type Run struct {
	history.Header
	// Complete is set if the history is complete.
	Complete bool          `json:"complete"`
	Events   int           `json:"events"`
	Duration time.Duration `json:"duration_ns"`
	Counts
}

// OracleResult is one oracle's assessment.
type OracleResult struct {
	Oracle  string  `json:"oracle"`
	Claim   string  `json:"claim"`
	Outcome Verdict `json:"outcome"`
	oracle.Assessment
}

// NotChecked is a guarantee that the history did not exercise.
type NotChecked struct {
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
func (j *Result) Report() Report {
	r := Report{
		Outcome: j.Verdict, Run: Run{Header: j.History.Header(), Complete: j.complete(), Events: len(j.History.Lines), Counts: j.Counts},
	}
	r.Run.Plan = "" // the plan is long and is already in the history
	if n := r.Run.Events; n > 0 {
		r.Run.Duration = j.History.Lines[n-1].At
	}
	names := map[Verdict][]string{}
	for _, o := range oracle.ForHistory(j.History.Header(), 0 /* steps */) {
		found, asked := j.Oracles[o.Name]
		a := OracleResult{o.Name, o.Claim, worst(found.Findings), found}
		switch {
		case !asked:
			continue
		case !found.Vacuous():
		case notCheckedReasons[a.Oracle] != "":
			r.NotChecked = append(r.NotChecked, NotChecked{a.Oracle, notCheckedReasons[a.Oracle]})
			continue
		default:
			a.Outcome = Vacuous
		}
		r.Oracles = append(r.Oracles, a)
		names[a.Outcome] = append(names[a.Outcome], a.Oracle)
	}
	r.NotChecked = append(r.NotChecked,
		NotChecked{history.OracleProtocolRules, "histories do not record node messages or disk contents"},
		NotChecked{history.OracleAuditLog, "histories do not record audit logs"})
	if broken := append(names[Safety], names[Liveness]...); len(broken) > 0 {
		r.Reasons = append(r.Reasons, strings.Join(broken, ", ")+" found violations")
	}
	if undecided := names[Undecided]; len(undecided) > 0 {
		r.Reasons = append(r.Reasons, strings.Join(undecided, ", ")+" could not decide in time, which counts as a failure")
	}
	for _, f := range j.Findings {
		if f.Oracle == Program {
			r.Reasons = append(r.Reasons, f.Message)
		}
	}
	return r
}

// width is the width of the text in columns. indent is the indentation below an oracle's name.
const (
	width  = 100
	indent = 17
)

// WriteText writes the report as text. name identifies the history.
func (r Report) WriteText(w io.Writer, name string) error {
	var b strings.Builder
	r.Run.text(&b, name)
	for _, a := range r.Oracles {
		a.text(&b)
	}
	b.WriteByte('\n')
	for _, n := range r.NotChecked {
		fmt.Fprintf(&b, "%-*snot checked: %s\n", indent, n.Oracle, n.Reason)
	}
	fmt.Fprintf(&b, "\n%s", strings.ToUpper(r.Outcome.String()))
	if len(r.Reasons) > 0 {
		b.WriteString(": " + strings.Join(r.Reasons, "; "))
	}
	b.WriteByte('\n')
	_, err := io.WriteString(w, b.String())
	return err
}

func (r Run) text(b *strings.Builder, name string) {
	fmt.Fprintf(b, "%s: %s in %s", name, number(r.Events, "event"), seconds(r.Duration))
	if r.Target != "" {
		fmt.Fprintf(b, ", recorded on %s", targets[r.Target])
	}
	if !r.Complete {
		b.WriteString(", incomplete")
	}
	fmt.Fprintf(b, "\n%s (%d of unknown outcome), %s, %s, %s, %s, %s, %s (%d rejected)\n",
		number(r.Operations, "operation"), r.UnknownOutcomes, number(r.Grants, "grant"), number(r.Waits, "wait"), number(r.Expiries, "expiry"),
		number(r.Leaderships, "leadership"), number(r.Faults, "fault"), number(r.Writes, "guarded write"), r.RejectedWrites)
	if len(r.Mutants) > 0 {
		fmt.Fprintf(b, "mutants: %s\n", strings.Join(r.Mutants, ", "))
	}
}

var targets = map[string]string{
	history.TargetSim:     "the simulator",
	history.TargetProcess: "real processes",
}

func (a OracleResult) text(b *strings.Builder) {
	outcome := a.Outcome.String()
	if a.Broken > 0 {
		outcome = strings.ToUpper(outcome)
	}
	fmt.Fprintf(b, "\n%-*s%-11s%s", indent, a.Oracle, outcome, number(a.Checks, "check"))
	if a.Broken > 0 {
		fmt.Fprintf(b, ", %d broken", a.Broken)
	}
	fmt.Fprintf(b, ", took %v\n", a.WallTime.Round(time.Microsecond))
	wrapped(b, strings.Repeat(" ", indent), a.Claim)
	for _, f := range a.Findings {
		says := f.Message
		if len(f.Seqs) > 0 {
			when := seconds(f.EndTime)
			if from := seconds(f.StartTime); from != when {
				when = strings.TrimSuffix(from, " s") + " to " + when
			}
			says = fmt.Sprintf("%s: %s [events %s]", when, f.Message, strings.ReplaceAll(strings.Trim(fmt.Sprint(f.Seqs), "[]"), " ", ", "))
		}
		wrapped(b, strings.Repeat(" ", indent-2)+"- ", says)
	}
	if more := a.Broken - min(a.Broken, uint64(len(a.Findings))); more > 0 {
		fmt.Fprintf(b, "%*s%d more\n", indent, "", more)
	}
}

// wrapped writes text, wrapping it at the report width. It prefixes the first line with head and
// indents the remaining lines to match.
func wrapped(b *strings.Builder, head, text string) {
	line, gap := head, ""
	for _, word := range strings.Fields(text) {
		if gap != "" && utf8.RuneCountInString(line+gap+word) > width {
			fmt.Fprintln(b, line)
			line, gap = strings.Repeat(" ", len(head)), ""
		}
		line, gap = line+gap+word, " "
	}
	fmt.Fprintln(b, line)
}

func seconds(d time.Duration) string { return fmt.Sprintf("%.3f s", d.Seconds()) }

// number formats a count with its noun.
func number[T int | uint64](n T, what string) string {
	switch {
	case n == 1:
		return "1 " + what
	case strings.HasSuffix(what, "y"):
		return fmt.Sprintf("%d %sies", n, strings.TrimSuffix(what, "y"))
	}
	return fmt.Sprintf("%d %ss", n, what)
}
