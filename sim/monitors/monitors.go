package monitors

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"lockstep/linearizability/history"
	"lockstep/sim/monitors/serving"
)

// maxFindings is the maximum number of findings reported per rule, so that a noisy rule cannot hide the others.
const maxFindings = 5

// Report lists the checks and findings.
type Report struct {
	Findings []history.Finding `json:"findings,omitempty"`
	// Checks counts the nontrivial checks performed by each oracle.
	Checks map[string]uint64 `json:"checks"`
	// Rules counts how many times each rule was checked.
	Rules map[string]uint64 `json:"rules,omitempty"`
}

// Checker monitors the nodes' internal state during a run. It is safe for concurrent use.
type Checker struct {
	// disabled holds the names of the disabled oracles.
	disabled map[string]bool
	// events returns the number of events in the history.
	events func() uint64
	// now returns true time.
	now func() time.Duration
	// nodes contains the nodes of the cluster, if they are known.
	nodes map[string]bool

	// mu must not be held during store calls. A process can be paused in the middle of one, which would
	// block the simulator the next time it calls the Checker.
	mu     sync.Mutex
	report Report
	hash   hash
	raft   raftRules
	audits audits
	// violations counts the findings in report, by rule.
	violations map[string]int
	// pipes tracks each direction of a stream, indexed by a tag that the writer sends first. An entry is
	// cleared once the reader receives the tag.
	pipes []*pipe

	serving *serving.Monitor
	// others holds the checkers created by Another.
	others []*Checker
}

// New returns a Checker with the named oracles disabled.
func New(silent ...string) *Checker {
	i := &Checker{disabled: map[string]bool{}, events: func() uint64 { return 0 }, report: Report{Checks: map[string]uint64{}}}
	i.report.Rules = map[string]uint64{}
	i.violations = map[string]int{}
	i.now = func() time.Duration { return 0 }
	for _, name := range silent {
		i.disabled[name] = true
	}
	i.hash.digests = map[moment]seenDigest{}
	i.audits = audits{principals: map[uint64]string{}, next: map[string]int{}}
	i.raft.init()
	i.serving = i.newServing()
	return i
}

// Another returns an empty Checker for a separate log, either in another cluster or after data loss.
// Its findings are included in this Checker's Report.
func (i *Checker) Another() *Checker {
	i.mu.Lock()
	defer i.mu.Unlock()
	other := New()
	other.disabled = i.disabled
	other.events = i.events
	other.now = i.now
	other.nodes = i.nodes
	other.serving.InheritFaults(i.serving)
	i.others = append(i.others, other)
	return other
}

// Follow sets the event counter used to locate findings in the history. It must be called before any
// other method.
func (i *Checker) Follow(events func() uint64) { i.events = events }

// SetClock sets the function that returns true time. It must be called before anything is observed.
func (i *Checker) SetClock(now func() time.Duration) { i.now = now }

// Renewed records the start of a new epoch, which shares no log entries with the previous one.
func (i *Checker) Renewed() {
	i.mu.Lock()
	defer i.mu.Unlock()
	clear(i.raft.nodes)
}

// Report returns the checks and findings so far.
func (i *Checker) Report() Report {
	i.mu.Lock()
	defer i.mu.Unlock()
	all := Report{Findings: slices.Clone(i.report.Findings), Checks: maps.Clone(i.report.Checks), Rules: maps.Clone(i.report.Rules)}
	for _, other := range i.others {
		more := other.Report()
		all.Findings = append(all.Findings, more.Findings...)
		for oracle, n := range more.Checks {
			all.Checks[oracle] += n
		}
		for rule, n := range more.Rules {
			all.Rules[rule] += n
		}
	}
	return all
}

// checked increments an oracle's check count. The caller holds mu.
func (i *Checker) checked(oracle string) {
	if !i.disabled[oracle] {
		i.report.Checks[oracle]++
	}
}

// found records a violation. The caller holds mu.
func (i *Checker) found(oracle, rule, format string, args ...any) {
	if i.disabled[oracle] || i.violations[rule] >= maxFindings {
		return
	}
	i.violations[rule]++
	says := rule + ": " + fmt.Sprintf(format, args...)
	i.report.Findings = append(i.report.Findings, history.Finding{Oracle: oracle, Rule: rule, Message: says, AfterSeq: i.events()})
}
