package timeline

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"

	"lockstep/linearizability/history"
	"lockstep/sim/checker"
)

// Summary length limits. Short summaries are padded to minLines with less relevant events.
const (
	maxLines = 22
	minLines = 8
)

// Summary returns one timestamped line for each event that helps explain the first finding. It is
// empty if there is no finding or history.
func Summary(j *checker.Result) []string {
	if len(j.Findings) == 0 {
		return nil
	}
	var lines []string
	for _, l := range newRun(j.History).summary(j.Findings[0]) {
		lines = append(lines, l.At+"  "+l.Says)
	}
	return lines
}

// moment is an event formatted for display.
type moment struct {
	Seq    uint64
	At     string
	Millis float64
	Says   string
	// Found is true if the finding refers to this event.
	Found bool
}

func (r *run) moment(seq uint64, says string, f checker.Finding) moment {
	at := r.Lines[seq-1].At
	return moment{seq, clock(at), millis(at), says, slices.Contains(f.Seqs, seq)}
}

// named matches the names, IDs and log positions mentioned in a message.
var named = regexp.MustCompile(
	`\b(?:session|token|floor|term|entry|index|operation) \d+|\b(?:request|watch) [^\s:]+|\b[cn]\d+\b|(?:^|[ (])/[^\s,;:()]+`)

var synonyms = strings.NewReplacer("floor ", "token ", "index ", "entry ")

func namesIn(text string) []string {
	names := named.FindAllString(text, -1)
	for i, n := range names {
		names[i] = synonyms.Replace(strings.TrimLeft(n, " ("))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// varying matches the details to ignore when deduplicating events.
var varying = regexp.MustCompile(`\d+(\.\d+)?(ns|µs|ms|s)\b|(at entry|at|sequence|applied entry|digest) [\w./]+`)

// candidate is an event that may become part of the summary.
type candidate struct {
	moment

	place int
	about []string
	worth float64
}

// summary selects the events most relevant to a finding, based on the paths and IDs that both mention.
func (r *run) summary(f checker.Finding) []moment {
	all, about := r.candidates(f)
	weigh(all, about)
	slices.SortStableFunc(all, func(a, b candidate) int { return cmp.Or(cmp.Compare(b.worth, a.worth), cmp.Compare(b.Seq, a.Seq)) })
	n := 0
	for n < min(len(all), maxLines) && (all[n].worth > 0 || all[n].worth == 0 && n < minLines) {
		n++
	}
	all = all[:n]
	slices.SortFunc(all, func(a, b candidate) int { return cmp.Compare(a.place, b.place) })
	var summary []moment
	for _, c := range all {
		summary = append(summary, c.moment)
	}
	return summary
}

// candidates returns the events that may explain a finding, and the names mentioned in it.
func (r *run) candidates(f checker.Finding) (all []candidate, about []string) {
	about = namesIn(f.Message)
	last := r.shows(f)
	first := last
	if len(f.Seqs) > 0 {
		first = slices.Min(f.Seqs)
	}
	inSafety := false
	for _, l := range r.Lines[:last] {
		phase, is := l.Event.(history.Phase)
		inSafety = inSafety || is && phase.Name == history.PhaseSafety
		for _, part := range parts(l.Event) {
			c := candidate{moment: r.moment(l.Seq, r.describe(l.Cluster, part), f), place: len(all), worth: baseWeight(part, f)}
			_, process := part.(history.Process)
			_, change := part.(history.Change) // most changes in a log entry are irrelevant
			if c.worth < 0 && (!c.Found || change) || process && !inSafety {
				continue
			}
			if l.Seq >= first { // favor events in the time range of the finding
				c.worth *= 2
			}
			c.about = namesIn(c.Says)
			if c.Found && !change {
				about = append(about, c.about...)
			}
			all = append(all, c)
		}
	}
	return all, about
}

// weigh scores events by the names they share with the finding, favoring rare names. Only the last of
// several identical events is scored.
func weigh(all []candidate, about []string) {
	frequency, latest := map[string]float64{}, map[string]int{}
	for _, c := range all {
		for _, n := range c.about {
			frequency[n]++
		}
		latest[varying.ReplaceAllString(c.Says, "")] = c.place
	}
	for i := range all {
		c := &all[i]
		for _, n := range c.about {
			if slices.Contains(about, n) {
				c.worth += math.Log(float64(len(all)) / frequency[n])
			}
		}
		if c.Found {
			c.worth = 2 * max(c.worth, 1)
		} else if latest[varying.ReplaceAllString(c.Says, "")] != c.place {
			c.worth = -1
		}
	}
}

// shows returns the sequence number of the last event that could be relevant to a finding.
func (r *run) shows(f checker.Finding) uint64 {
	end := uint64(len(r.Lines))
	switch {
	case f.Liveness: // a liveness failure only becomes apparent at the end
		return end
	case f.AfterSeq > 0:
		return min(end, f.AfterSeq)
	case len(f.Seqs) > 0:
		return min(end, slices.Max(f.Seqs))
	}
	return end
}

// baseWeight scores an event by type. Faults, leader changes, heartbeats and lost sessions rank above
// messages. Events with negative weights are only shown if the finding refers to them.
func baseWeight(event fmt.Stringer, f checker.Finding) float64 {
	switch e := event.(type) {
	case history.Fault, history.Process, history.DataLoss:
		return 3
	case history.HeartbeatAck:
		return 2
	case history.Phase:
		return map[history.PhaseName]float64{history.PhaseHealed: 3, history.PhaseSettled: 3}[e.Name]
	case history.Change:
		return map[history.ChangeKind]float64{
			history.ChangeLeadershipBegan: 4, history.ChangeSessionExpired: 2, history.ChangeSessionDeleted: -1,
		}[e.Kind]
	case history.Watch:
		if !strings.Contains(f.Message, e.Watcher) {
			return -1
		}
	case history.Role, history.Participation:
		if f.Oracle != history.OracleProtocolRules && f.Oracle != history.OracleSingleHistory { // the log is enough for the other oracles
			return -1
		}
	case history.Session:
		if e.State == history.SessionAlive {
			return -1
		}
	case history.Header, history.Request, history.Response, history.Entry, history.Impairment, history.Members:
		return -1
	}
	return 0
}
