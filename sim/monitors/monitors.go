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
func (chk *Checker) NewChild() *Checker {
	chk.mu.Lock()
	defer chk.mu.Unlock()
	child := New()
	child.disabledOracles = chk.disabledOracles
	child.eventCountFunc = chk.eventCountFunc
	child.now = chk.now
	child.clusterNodes = chk.clusterNodes
	child.servingMonitor.InheritFaults(chk.servingMonitor)
	chk.children = append(chk.children, child)
	return child
}

// SetEventCounter sets the event counter used to locate findings in the history. It must be called before any
// other method.
func (chk *Checker) SetEventCounter(eventCount func() uint64) { chk.eventCountFunc = eventCount }

// SetClock sets the function that returns true time. It must be called before anything is observed.
func (chk *Checker) SetClock(now func() time.Duration) { chk.now = now }

// RecordNewEpoch records the start of a new epoch, which shares no log entries with the previous one.
func (chk *Checker) RecordNewEpoch() {
	chk.mu.Lock()
	defer chk.mu.Unlock()
	clear(chk.raft.nodes)
}

// Report returns the checks and findings so far.
func (chk *Checker) Report() Report {
	chk.mu.Lock()
	defer chk.mu.Unlock()
	all := Report{
		Findings: slices.Clone(chk.report.Findings), CheckCountByOracle: maps.Clone(chk.report.CheckCountByOracle),
		CheckCountByRule: maps.Clone(chk.report.CheckCountByRule),
	}
	for _, child := range chk.children {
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
func (chk *Checker) countCheck(oracle string) {
	if !chk.disabledOracles[oracle] {
		chk.report.CheckCountByOracle[oracle]++
	}
}

// reportViolation records a violation. The caller holds mu.
func (chk *Checker) reportViolation(oracle, rule, format string, args ...any) {
	if chk.disabledOracles[oracle] || chk.findingCountByRule[rule] >= maxFindingsPerRule {
		return
	}
	chk.findingCountByRule[rule]++
	message := rule + ": " + fmt.Sprintf(format, args...)
	chk.report.Findings = append(chk.report.Findings,
		history.Finding{Oracle: oracle, Rule: rule, Message: message, AfterSeq: chk.eventCountFunc()})
}
