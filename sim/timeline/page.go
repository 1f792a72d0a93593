package timeline

import (
	"cmp"
	"embed"
	"fmt"
	"html/template"
	"io"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
	"lockstep/sim/checker"
	"lockstep/sim/mutants/catalog"
)

//go:embed page
var files embed.FS

var templates = template.Must(template.ParseFS(files, "page/*"))

// PlanFile is the file name used for the plan download and the replay command. The swarm saves the
// plan under the same name.
const PlanFile = "shrunk.plan"

// The maximum numbers of events, findings and Porcupine visualizations on a page.
const maxEvents, maxFindings, maxOrders = 200, 50, 4

// page is the input of the template.
type page struct {
	Verdict checker.Verdict
	// Oracle is the oracle with the first finding, and Promise the guarantee that it checks. Both
	// are empty if there is no finding.
	Oracle, Promise string
	Headline, Rest  string
	Facts           string
	Mutants         []string
	Command         string
	PlanFile, Plan  string
	PlanLink        template.URL
	Summary, Events []moment
	Findings        []checker.Finding
	// End is the run's duration. From and To are the initially visible range. All are in milliseconds.
	End, From, To float64
	Found         []moment
	Groups        []*group
	// Unordered lists the locks and values that are not linearizable. Orders holds their Porcupine visualizations.
	Unordered, Orders []string
}

// Page writes a self-contained HTML page with a run's findings, replay command, summary, timeline and
// any Porcupine visualizations. It only fails if writing to w fails.
func Page(w io.Writer, j *checker.Result) error {
	r := newRun(j.History)
	p := page{
		Verdict: j.Verdict, Headline: "All checks passed.", Command: replay(j, r), PlanFile: PlanFile,
		Findings: slices.Clone(j.Findings[:min(len(j.Findings), maxFindings)]),
		Plan:     cmp.Or(r.Header().Plan, j.Plan.String()), End: millis(r.end), To: millis(r.end),
		Facts: fmt.Sprintf("%s, %d events, target %s, schedule seed %d", clock(r.end), len(r.Lines), r.Header().Target, r.Header().Seed),
	}
	p.PlanLink = template.URL("data:text/plain," + url.PathEscape(p.Plan))
	for _, m := range catalog.All() {
		if slices.Contains(j.Mutants, m.Name) {
			p.Mutants = append(p.Mutants, fmt.Sprintf("%s: %s", m.Name, m.Description))
		}
	}
	for i, f := range p.Findings {
		p.Findings[i].Message = r.timed(f.Message)
	}
	var first checker.Finding
	if len(j.Findings) > 0 {
		first = j.Findings[0]
		p.found(r, first)
	}
	until := r.shows(first)
	for _, l := range r.Lines[max(0, int(until)-maxEvents):until] {
		p.Events = append(p.Events, r.moment(l.Seq, r.describe(l.Cluster, l.Event), first))
	}
	p.draw(r, first)
	for name, order := range (oracle.Linearizability{}).Visualizations(&r.Log) {
		p.Unordered, p.Orders = append(p.Unordered, name), append(p.Orders, order)
		if len(p.Orders) == maxOrders {
			break
		}
	}
	if err := templates.ExecuteTemplate(w, "page.html", p); err != nil {
		return fmt.Errorf("timeline: failed to write page: %w", err)
	}
	return nil
}

// found fills in the page's headline, summary and visible time range from finding f.
func (p *page) found(r *run, f checker.Finding) {
	p.Oracle = f.Oracle
	for _, o := range oracle.ForHistory(r.Header(), 0 /* steps */) {
		if o.Name == f.Oracle {
			p.Promise = o.Claim
		}
	}
	p.Headline, p.Rest, _ = strings.Cut(strings.TrimSpace(r.timed(f.Message)), "\n")
	p.Summary = r.summary(f)
	for _, seq := range append(slices.Clone(f.Seqs), f.AfterSeq) {
		if r.line(seq) != nil {
			p.Found = append(p.Found, r.moment(seq, "", f))
		}
	}
	if len(p.Found) > 0 {
		const margin = 1000
		byTime := func(a, b moment) int { return cmp.Compare(a.Millis, b.Millis) }
		p.From = max(0, slices.MinFunc(p.Found, byTime).Millis-margin)
		p.To = min(p.End, slices.MaxFunc(p.Found, byTime).Millis+margin)
	}
}

// draw builds the timeline. The locks and clients that the finding mentions are expanded and listed first.
func (p *page) draw(r *run, f checker.Finding) {
	t := newTimeline(r, f.Seqs)
	about := namesIn(f.Message)
	for _, m := range p.Summary {
		if m.Found {
			about = append(about, namesIn(m.Says)...)
		}
	}
	for _, g := range t.groups {
		_, name, named := strings.Cut(g.Title, " ")
		g.Open = !named || slices.Contains(about, name)
	}
	slices.SortStableFunc(t.groups, func(a, b *group) int { return cmp.Compare(a.rank(), b.rank()) })
	p.Groups = t.groups
}

// replay returns the command that reruns the plan. Runs with real processes may not reproduce.
func replay(j *checker.Result, r *run) string {
	command := "bin/lockstep-sim run --plan " + PlanFile
	if r.Header().Target == history.TargetProcess {
		command = "bin/lockstep-sim chaos --plan " + PlanFile
	}
	if len(j.Disabled) > 0 {
		command += " --disable-oracles " + strings.Join(j.Disabled, ",")
	}
	if len(j.Mutants) > 0 {
		command += " --with-mutant " + strings.Join(j.Mutants, ",")
	}
	return command
}

// numbers matches event references in a finding.
var numbers = regexp.MustCompile(`\bevents? \d+( and \d+)?`)

// timed adds timestamps to the event references in a finding.
func (r *run) timed(says string) string {
	return numbers.ReplaceAllStringFunc(says, func(s string) string {
		words := strings.Fields(s)
		for i, w := range words {
			if seq, err := strconv.ParseUint(w, 10, 64); err == nil && r.line(seq) != nil {
				words[i] = fmt.Sprintf("%s (%s)", w, clock(r.line(seq).At))
			}
		}
		return strings.Join(words, " ")
	})
}
