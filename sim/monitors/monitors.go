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

// maxFindingsPerRule keeps a noisy rule from hiding the others.
const maxFindingsPerRule = 5

// Report lists the checks and findings.
type Report struct {
	Findings []history.Finding `json:"findings,omitempty"`
	// CheckCountByOracle counts the nontrivial checks performed by each oracle.
	CheckCountByOracle map[string]uint64 `json:"checks"`
	// CheckCountByRule counts how many times each rule was checked.
	CheckCountByRule map[string]uint64 `json:"rules,omitempty"`
}

// Checker monitors the nodes' internal state during a run. It is safe for concurrent use.
type Checker struct {
	disabledOracles map[string]bool
	eventCountFunc  func() uint64
	// now returns true time.
	now func() time.Duration
	// clusterNodes is empty if the nodes are not known.
	clusterNodes map[string]bool

	// mu must not be held during store calls. A process can be paused in the middle of one, which would
	// block the simulator the next time it calls the Checker.
	mu                 sync.Mutex
	report             Report
	replicaStates      replicaStateTracker
	raft               raftState
	auditTracker       auditTracker
	findingCountByRule map[string]int
	// streamPipesByTag tracks each direction of a stream, indexed by a tag that the writer sends first. An entry is
	// cleared once the reader receives the tag.
	streamPipesByTag []*streamPipe

	servingMonitor *serving.Monitor
	children       []*Checker
}

// New returns a Checker with the named oracles disabled.
func New(disabledOracles ...string) *Checker {
	i := &Checker{
		disabledOracles: map[string]bool{}, eventCountFunc: func() uint64 { return 0 }, report: Report{CheckCountByOracle: map[string]uint64{}},
	}
	i.report.CheckCountByRule = map[string]uint64{}
	i.findingCountByRule = map[string]int{}
	i.now = func() time.Duration { return 0 }
	for _, name := range disabledOracles {
		i.disabledOracles[name] = true
	}
	i.replicaStates.digestsByIndex = map[epochIndex]stateDigest{}
	i.auditTracker = auditTracker{principalsBySession: map[uint64]string{}, nextExpectedByNode: map[string]int{}}
	i.raft.init()
	i.servingMonitor = i.newServingMonitor()
	return i
}

// NewChild returns an empty Checker for a separate log, either in another cluster or after data loss.
// Its findings are included in this Checker's Report.
func (ch *Checker) NewChild() *Checker {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	child := New()
	child.disabledOracles = ch.disabledOracles
	child.eventCountFunc = ch.eventCountFunc
	child.now = ch.now
	child.clusterNodes = ch.clusterNodes
	child.servingMonitor.InheritFaults(ch.servingMonitor)
	ch.children = append(ch.children, child)
	return child
}

// SetEventCounter sets the event counter used to locate findings in the history. It must be called before any
// other method.
func (ch *Checker) SetEventCounter(eventCount func() uint64) { ch.eventCountFunc = eventCount }

// SetClock sets the function that returns true time. It must be called before anything is observed.
func (ch *Checker) SetClock(now func() time.Duration) { ch.now = now }

// RecordNewEpoch records the start of a new epoch, which shares no log entries with the previous one.
func (ch *Checker) RecordNewEpoch() {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	clear(ch.raft.nodes)
}

// Report returns the checks and findings so far.
func (ch *Checker) Report() Report {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	all := Report{
		Findings: slices.Clone(ch.report.Findings), CheckCountByOracle: maps.Clone(ch.report.CheckCountByOracle),
		CheckCountByRule: maps.Clone(ch.report.CheckCountByRule),
	}
	for _, child := range ch.children {
		childReport := child.Report()
		all.Findings = append(all.Findings, childReport.Findings...)
		for oracle, n := range childReport.CheckCountByOracle {
			all.CheckCountByOracle[oracle] += n
		}
		for rule, n := range childReport.CheckCountByRule {
			all.CheckCountByRule[rule] += n
		}
	}
	return all
}

// countCheck increments an oracle's check count. The caller holds mu.
func (ch *Checker) countCheck(oracle string) {
	if !ch.disabledOracles[oracle] {
		ch.report.CheckCountByOracle[oracle]++
	}
}

// reportViolation records a violation. The caller holds mu.
func (ch *Checker) reportViolation(oracle, rule, format string, args ...any) {
	if ch.disabledOracles[oracle] || ch.findingCountByRule[rule] >= maxFindingsPerRule {
		return
	}
	ch.findingCountByRule[rule]++
	message := rule + ": " + fmt.Sprintf(format, args...)
	ch.report.Findings = append(ch.report.Findings,
		history.Finding{Oracle: oracle, Rule: rule, Message: message, AfterSeq: ch.eventCountFunc()})
}
