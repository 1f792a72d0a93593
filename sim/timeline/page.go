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
var pageFiles embed.FS

var pageTemplates = template.Must(template.ParseFS(pageFiles, "page/*"))

// PlanFileName is the file name used for a failing run's plan download and replay command. The swarm
// saves the plan under the same name.
const PlanFileName = "shrunk.plan"

// passingPlanFileName replaces PlanFileName for passing runs, which are never shrunk.
const passingPlanFileName = "run.plan"

// The maximum numbers of events, findings and Porcupine visualizations on a page.
const maxPageEvents, maxPageFindings, maxPorcupinePages = 200, 50, 4

// pageData is the input of the template.
type pageData struct {
	Verdict checker.Verdict
	// Oracle is the oracle with the first finding, and Guarantee is what it checks. Both
	// are empty if there is no finding.
	Oracle, Guarantee        string
	Headline, MessageDetails string
	RunDescription           string
	Mutants                  []string
	ReplayCommand            string
	PlanFileName, Plan       string
	PlanLink                 template.URL
	Summary, PrecedingEvents []displayEvent
	Findings                 []checker.Finding
	// ViewFromMillis and ViewToMillis are the initially visible range.
	DurationMillis, ViewFromMillis, ViewToMillis float64
	FindingEvents                                []displayEvent
	LaneGroups                                   []*laneGroup
	// NonLinearizableNames lists the locks and values that are not linearizable. PorcupinePages holds
	// their visualizations.
	NonLinearizableNames, PorcupinePages []string
}

// WritePage writes a self-contained HTML page with a run's findings, replay command, summary, timeline and
// any Porcupine visualizations. It only fails if writing to w fails.
func WritePage(w io.Writer, res *checker.Result) error {
	r := newIndexedHistory(res.History)
	p := pageData{
		Verdict: res.Verdict, Headline: "All checks passed.",
		Findings: slices.Clone(res.Findings[:min(len(res.Findings), maxPageFindings)]),
		Plan:     cmp.Or(r.Header().Plan, res.Plan.String()), DurationMillis: toMillis(r.endTime), ViewToMillis: toMillis(r.endTime),
	}
	p.setReplay(r, res)
	for _, m := range catalog.All() {
		if slices.Contains(res.Mutants, m.Name) {
			p.Mutants = append(p.Mutants, fmt.Sprintf("%s: %s", m.Name, m.Description))
		}
	}
	for i, f := range p.Findings {
		p.Findings[i].Message = r.addEventTimestamps(f.Message)
	}
	var first checker.Finding
	if len(res.Findings) > 0 {
		first = res.Findings[0]
		p.setFinding(r, first)
	}
	lastSeq := r.lastRelevantSeq(first)
	for _, l := range r.Lines[max(0, int(lastSeq)-maxPageEvents):lastSeq] {
		p.PrecedingEvents = append(p.PrecedingEvents, r.newDisplayEvent(l.Seq, r.describeEvent(l.Cluster, l.Event), first))
	}
	p.buildTimeline(r, first)
	for name, porcupinePage := range (oracle.Linearizability{}).Visualizations(&r.Log) {
		p.NonLinearizableNames, p.PorcupinePages = append(p.NonLinearizableNames, name), append(p.PorcupinePages, porcupinePage)
		if len(p.PorcupinePages) == maxPorcupinePages {
			break
		}
	}
	if err := pageTemplates.ExecuteTemplate(w, "page.html", p); err != nil {
		return fmt.Errorf("timeline: failed to write page: %w", err)
	}
	return nil
}

// setReplay describes the run and how to repeat it. A run that came straight from a seed is identified
// by that seed, as in the terminal. Any other run needs its plan.
func (p *pageData) setReplay(r *indexedHistory, res *checker.Result) {
	p.RunDescription = fmt.Sprintf("%s, %d events, target %s, ", formatTimestamp(r.endTime), len(r.Lines), r.Header().Target)
	if res.SeedReplayCommand != "" {
		p.RunDescription += fmt.Sprintf("seed %d", res.Seed)
		p.ReplayCommand = res.SeedReplayCommand
		return
	}
	p.RunDescription += fmt.Sprintf("schedule seed %d", r.Header().Seed)
	p.PlanFileName = PlanFileName
	if res.Verdict == checker.OK {
		p.PlanFileName = passingPlanFileName
	}
	p.PlanLink = template.URL("data:text/plain," + url.PathEscape(p.Plan))
	p.ReplayCommand = replayCommand(res, r, p.PlanFileName)
}

// setFinding fills in the page's headline, summary and visible time range from finding f.
func (p *pageData) setFinding(r *indexedHistory, f checker.Finding) {
	p.Oracle = f.Oracle
	for _, o := range oracle.ForHistory(r.Header(), 0 /* steps */) {
		if o.Name == f.Oracle {
			p.Guarantee = o.Guarantee
		}
	}
	p.Headline, p.MessageDetails, _ = strings.Cut(strings.TrimSpace(r.addEventTimestamps(f.Message)), "\n")
	p.Summary = r.summarizeFinding(f)
	for _, seq := range append(slices.Clone(f.Seqs), f.AfterSeq) {
		if r.lineBySeq(seq) != nil {
			p.FindingEvents = append(p.FindingEvents, r.newDisplayEvent(seq, "", f))
		}
	}
	if len(p.FindingEvents) > 0 {
		const margin = 1000
		byTime := func(a, b displayEvent) int { return cmp.Compare(a.TimeMillis, b.TimeMillis) }
		p.ViewFromMillis = max(0, slices.MinFunc(p.FindingEvents, byTime).TimeMillis-margin)
		p.ViewToMillis = min(p.DurationMillis, slices.MaxFunc(p.FindingEvents, byTime).TimeMillis+margin)
	}
}

// buildTimeline builds the timeline. The locks and clients that the finding mentions are expanded
// and listed first.
func (p *pageData) buildTimeline(r *indexedHistory, f checker.Finding) {
	t := buildTimeline(r, f.Seqs)
	mentioned := entityNamesIn(f.Message)
	for _, m := range p.Summary {
		if m.InFinding {
			mentioned = append(mentioned, entityNamesIn(m.Description)...)
		}
	}
	for _, g := range t.laneGroups {
		_, name, hasName := strings.Cut(g.Title, " ")
		g.Expanded = !hasName || slices.Contains(mentioned, name)
	}
	slices.SortStableFunc(t.laneGroups, func(a, b *laneGroup) int { return cmp.Compare(a.sortRank(), b.sortRank()) })
	p.LaneGroups = t.laneGroups
}

// replayCommand returns the command that reruns the plan. Runs with real processes may not reproduce.
func replayCommand(res *checker.Result, r *indexedHistory, planFile string) string {
	command := "bin/lockstep-sim run --plan " + planFile
	if r.Header().Target == history.TargetProcess {
		command = "bin/lockstep-sim chaos --plan " + planFile
	}
	if len(res.DisabledOracles) > 0 {
		command += " --disable-oracles " + strings.Join(res.DisabledOracles, ",")
	}
	if len(res.Mutants) > 0 {
		command += " --with-mutant " + strings.Join(res.Mutants, ",")
	}
	if res.NativeBinary != "" {
		command += " --native " + res.NativeBinary
	}
	return command
}

var eventRefRegexp = regexp.MustCompile(`\bevents? \d+( and \d+)?`)

func (h *indexedHistory) addEventTimestamps(text string) string {
	return eventRefRegexp.ReplaceAllStringFunc(text, func(s string) string {
		words := strings.Fields(s)
		for i, w := range words {
			if seq, err := strconv.ParseUint(w, 10, 64); err == nil && h.lineBySeq(seq) != nil {
				words[i] = fmt.Sprintf("%s (%s)", w, formatTimestamp(h.lineBySeq(seq).At))
			}
		}
		return strings.Join(words, " ")
	})
}
