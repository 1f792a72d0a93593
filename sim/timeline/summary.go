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

// Summary length limits. Short summaries are padded to minSummaryLines with less relevant events.
const (
	maxSummaryLines = 22
	minSummaryLines = 8
)

// SummaryLines returns one timestamped line for each event that helps explain the first finding. It is
// empty if there is no finding or history.
func SummaryLines(res *checker.Result) []string {
	if len(res.Findings) == 0 {
		return nil
	}
	var lines []string
	for _, l := range newIndexedHistory(res.History).summarizeFinding(res.Findings[0]) {
		lines = append(lines, l.Timestamp+"  "+l.Description)
	}
	return lines
}

type displayEvent struct {
	Seq         uint64
	Timestamp   string
	TimeMillis  float64
	Description string
	InFinding   bool
}

func (h *indexedHistory) newDisplayEvent(seq uint64, text string, f checker.Finding) displayEvent {
	at := h.Lines[seq-1].At
	return displayEvent{seq, formatTimestamp(at), toMillis(at), text, slices.Contains(f.Seqs, seq)}
}

// entityNameRegexp matches the names, IDs and log positions mentioned in a message.
var entityNameRegexp = regexp.MustCompile(
	`\b(?:session|token|floor|term|entry|index|operation) \d+|\b(?:request|watch) [^\s:]+|\b[cn]\d+\b|(?:^|[ (])/[^\s,;:()]+`)

var entitySynonyms = strings.NewReplacer("floor ", "token ", "index ", "entry ")

func entityNamesIn(text string) []string {
	names := entityNameRegexp.FindAllString(text, -1)
	for i, n := range names {
		names[i] = entitySynonyms.Replace(strings.TrimLeft(n, " ("))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// volatileDetailRegexp matches the details to ignore when deduplicating events.
var volatileDetailRegexp = regexp.MustCompile(`\d+(\.\d+)?(ns|µs|ms|s)\b|(at entry|at|sequence|applied entry|digest) [\w./]+`)

type summaryCandidate struct {
	displayEvent

	historyOrder int
	entityNames  []string
	score        float64
}

// summarizeFinding selects the events most relevant to a finding, based on the paths and IDs that both mention.
func (h *indexedHistory) summarizeFinding(f checker.Finding) []displayEvent {
	all, mentioned := h.summaryCandidates(f)
	scoreCandidates(all, mentioned)
	slices.SortStableFunc(all, func(a, b summaryCandidate) int {
		return cmp.Or(cmp.Compare(b.score, a.score), cmp.Compare(b.Seq, a.Seq))
	})
	n := 0
	for n < min(len(all), maxSummaryLines) && (all[n].score > 0 || all[n].score == 0 && n < minSummaryLines) {
		n++
	}
	all = all[:n]
	slices.SortFunc(all, func(a, b summaryCandidate) int { return cmp.Compare(a.historyOrder, b.historyOrder) })
	var summary []displayEvent
	for _, c := range all {
		summary = append(summary, c.displayEvent)
	}
	return summary
}

// summaryCandidates returns the events that may explain a finding, and the names mentioned in it.
func (h *indexedHistory) summaryCandidates(f checker.Finding) (all []summaryCandidate, mentioned []string) {
	mentioned = entityNamesIn(f.Message)
	last := h.lastRelevantSeq(f)
	first := last
	if len(f.Seqs) > 0 {
		first = slices.Min(f.Seqs)
	}
	inSafety := false
	for _, l := range h.Lines[:last] {
		phase, ok := l.Event.(history.Phase)
		inSafety = inSafety || ok && phase.Name == history.PhaseSafety
		for _, part := range splitEntryIntoChanges(l.Event) {
			c := summaryCandidate{
				displayEvent: h.newDisplayEvent(l.Seq, h.describeEvent(l.Cluster, part), f), historyOrder: len(all), score: eventTypeScore(part, f),
			}
			_, isProcess := part.(history.Process)
			_, isChange := part.(history.Change) // most changes in a log entry are irrelevant
			if c.score < 0 && (!c.InFinding || isChange) || isProcess && !inSafety {
				continue
			}
			if l.Seq >= first { // favor events in the time range of the finding
				c.score *= 2
			}
			c.entityNames = entityNamesIn(c.Description)
			if c.InFinding && !isChange {
				mentioned = append(mentioned, c.entityNames...)
			}
			all = append(all, c)
		}
	}
	return all, mentioned
}

// scoreCandidates scores events by the names they share with the finding, favoring rare names. Only the last of
// several identical events is scored.
func scoreCandidates(all []summaryCandidate, mentioned []string) {
	frequency, latest := map[string]float64{}, map[string]int{}
	for _, c := range all {
		for _, n := range c.entityNames {
			frequency[n]++
		}
		latest[volatileDetailRegexp.ReplaceAllString(c.Description, "")] = c.historyOrder
	}
	for i := range all {
		c := &all[i]
		for _, n := range c.entityNames {
			if slices.Contains(mentioned, n) {
				c.score += math.Log(float64(len(all)) / frequency[n])
			}
		}
		if c.InFinding {
			c.score = 2 * max(c.score, 1)
		} else if latest[volatileDetailRegexp.ReplaceAllString(c.Description, "")] != c.historyOrder {
			c.score = -1
		}
	}
}

func (h *indexedHistory) lastRelevantSeq(f checker.Finding) uint64 {
	end := uint64(len(h.Lines))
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

// eventTypeScore scores an event by type. Faults, leader changes, heartbeats and lost sessions rank above
// messages. Events with negative scores are only shown if the finding refers to them.
func eventTypeScore(event fmt.Stringer, f checker.Finding) float64 {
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
