package nemesis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/chaos/fault"
	"lockstep/chaos/plan"
	"lockstep/linearizability/history"
)

// fakeTarget is a mock Target that records calls and checks that each is valid in the current state. It uses
// synctest time.
type fakeTarget struct {
	// catchUpTimes is the time until which nodes report no applied entries.
	catchUpTimes map[string]time.Duration

	capabilities fault.Capabilities

	mu                    sync.Mutex
	startTime             time.Time
	leader                string
	nodes                 map[string]*fault.NodeState
	clients               map[string]*fault.ClientState
	cutLinks              map[directedLink]bool
	linkQuality           map[directedLink]fault.LinkQuality
	diskQuality           map[string]fault.DiskQuality
	clockRates            map[string]fault.ClockRate
	preemptions           map[string]fault.Preemption
	wallOffsets           map[string]time.Duration
	corrupted             map[string]bool
	startsAfterCorruption map[string]int
	spares                map[string]bool
	swappedDisks          map[string]fault.DiskContents
	copiedDisks           map[string]bool
	restartTimes          map[string]time.Duration
	stoppedBeforeJoin     map[string]bool
	intruders             map[string]fault.Intruder
	resetCount            int
	hasACL                bool
	sentCommands          []string
	adminCallCount        int
	callLog               []string
	invalidCalls          []string
	injectedErr           error
	membershipDelay       time.Duration
}

var _ fault.Target = (*fakeTarget)(nil)

type directedLink struct{ from, to string }

// newFakeTarget returns a target with the configured nodes and clients. n1 is the leader.
func newFakeTarget(s plan.Settings, clients int) *fakeTarget {
	f := &fakeTarget{
		capabilities: fault.AllCapabilities, leader: "n1", startTime: time.Now(), //nolint:forbidigo // virtual time
		nodes: map[string]*fault.NodeState{}, clients: map[string]*fault.ClientState{},
		cutLinks: map[directedLink]bool{}, linkQuality: map[directedLink]fault.LinkQuality{}, diskQuality: map[string]fault.DiskQuality{},
		clockRates: map[string]fault.ClockRate{}, preemptions: map[string]fault.Preemption{},
		wallOffsets: map[string]time.Duration{}, corrupted: map[string]bool{}, spares: map[string]bool{},
		startsAfterCorruption: map[string]int{},
		swappedDisks:          map[string]fault.DiskContents{}, copiedDisks: map[string]bool{}, intruders: map[string]fault.Intruder{},
		restartTimes: map[string]time.Duration{}, stoppedBeforeJoin: map[string]bool{},
	}
	for _, n := range s.Nodes() {
		f.nodes[n.Name] = &fault.NodeState{
			Name: n.Name, Running: n.Role != plan.RoleSpare, IsMember: n.Role != plan.RoleSpare, IsVoter: n.Role == plan.RoleVoter, AppliedIndex: 1,
		}
		f.spares[n.Name] = n.Role == plan.RoleSpare
	}
	for i := range clients {
		name := fmt.Sprintf("c%d", i+1)
		f.clients[name] = &fault.ClientState{Name: name, Running: true}
	}
	return f
}

func (f *fakeTarget) recordCall(invalid bool, format string, args ...any) error {
	f.callLog = append(f.callLog, fmt.Sprintf("%v ", f.Now())+fmt.Sprintf(format, args...))
	if invalid {
		f.invalidCalls = append(f.invalidCalls, f.callLog[len(f.callLog)-1])
	}
	return f.injectedErr
}

// activeEffects lists the fault effects that are still active on the target.
func (f *fakeTarget) activeEffects() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	var found []string
	add := func(format string, args ...any) { found = append(found, fmt.Sprintf(format, args...)) }
	for w, cut := range f.cutLinks {
		if cut {
			add("cut %v", w)
		}
	}
	for w, q := range f.linkQuality {
		if q != (fault.LinkQuality{}) {
			add("link %v %+v", w, q)
		}
	}
	for name, q := range f.diskQuality {
		if q != (fault.DiskQuality{}) {
			add("disk %s %+v", name, q)
		}
	}
	for name, r := range f.clockRates {
		if r != 0 {
			add("rate %s %v", name, r)
		}
	}
	for name, p := range f.preemptions {
		if p != (fault.Preemption{}) {
			add("threads %s %+v", name, p)
		}
	}
	for name, d := range f.wallOffsets {
		if d != 0 {
			add("wall %s %v", name, d)
		}
	}
	for name, contents := range f.swappedDisks {
		add("contents %s %v", name, contents)
	}
	if f.hasACL {
		add("an access control list")
	}
	for name, s := range f.intruders {
		add("intruder %s %+v", name, s)
	}
	for name, n := range f.nodes {
		if !n.Running && !f.spares[name] || n.Paused {
			add("node %+v", *n)
		}
	}
	for _, c := range f.clients {
		if !c.Running || c.Paused {
			add("client %+v", *c)
		}
	}
	slices.Sort(found)
	return found
}

func (f *fakeTarget) assertCallsValid(t *testing.T) {
	t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.invalidCalls) > 0 {
		t.Errorf("calls that make no sense:\n%s\nof\n%s", strings.Join(f.invalidCalls, "\n"), strings.Join(f.callLog, "\n"))
	}
}

func (f *fakeTarget) Capabilities() fault.Capabilities { return f.capabilities }

func (f *fakeTarget) Now() time.Duration { return time.Since(f.startTime) } //nolint:forbidigo // virtual time

func (f *fakeTarget) WaitUntil(ctx context.Context, until time.Duration) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	select {
	case <-time.After(until - f.Now()): //nolint:forbidigo // virtual time
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (f *fakeTarget) Leader() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if n := f.nodes[f.leader]; n == nil || !n.Running {
		return ""
	}
	return f.leader
}

func (f *fakeTarget) Nodes() []fault.NodeState {
	f.mu.Lock()
	defer f.mu.Unlock()
	for name, n := range f.nodes {
		n.HasJoined, n.AppliedIndex = f.hasJoined(name), 1
		n.HasStableMembership = n.Running && !n.Paused
		if f.swappedDisks[name] != 0 || f.Now() < f.catchUpTimes[name] {
			n.AppliedIndex = 0
		}
	}
	return sortedByName(f.nodes, func(n fault.NodeState) string { return n.Name })
}

// hasJoined reports whether enough time has passed since a node's restart for the others to admit
// it.
func (f *fakeTarget) hasJoined(node string) bool {
	restartedAt, restarted := f.restartTimes[node]
	return !restarted || f.Now()-restartedAt >= time.Second
}

func (f *fakeTarget) Clients() []fault.ClientState {
	f.mu.Lock()
	defer f.mu.Unlock()
	return sortedByName(f.clients, func(c fault.ClientState) string { return c.Name })
}

func sortedByName[T any](m map[string]*T, name func(T) string) []T {
	var all []T
	for _, item := range m {
		all = append(all, *item)
	}
	slices.SortFunc(all, func(a, b T) int { return fault.CompareNames(name(a), name(b)) })
	return all
}

// wasCalled reports whether any call changed the target.
func (f *fakeTarget) wasCalled() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.callLog) > 0
}

var errFake = errors.New("the fake was told to fail")

type recorderFunc func(history.Event)

// Record implements history.Recorder.
func (r recorderFunc) Record(e history.Event) { r(e) }

func inVirtualTime(t *testing.T, do func()) {
	t.Helper()
	synctest.Test(t, func(*testing.T) { do() })
}
