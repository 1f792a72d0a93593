//go:build unix

package conformance

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
)

var firstSeed = flag.Uint64("seed", 0, "the seed of the first batch of random programs")

const (
	// batchSize is the number of programs that run at once, sharing two clients and a fault.
	batchSize = 25
	// batchSessionTTL is long enough for a busy machine, and short enough for a closed client to release its bare grants in time.
	batchSessionTTL = 25 * time.Second
	// batchStartWindow is the period over which the programs of a batch start.
	batchStartWindow = 2 * time.Second
)

// The seed determines the programs and the fault, but not the scheduling.
func TestRandomPrograms(t *testing.T) {
	t.Parallel()
	faults := []string{"resets", "close", "outage", "healthy"}
	batches := uint64(1000 / batchSize)
	if testing.Short() {
		batches = 3
	}
	for seed := *firstSeed; seed < *firstSeed+batches; seed++ {
		fault := faults[seed%uint64(len(faults))]
		t.Run(fmt.Sprint(fault, "-", seed), func(t *testing.T) {
			runScenario(t, func(s *scenario) { runBatch(s, rand.New(rand.NewPCG(seed, 0)), fault) })
		})
	}
}

// programBatch is the state that concurrent programs share.
type programBatch struct {
	healthyClient, faultyClient Client
	// faultyTTL is the faulty client's session TTL. After faultTime, that client may legitimately lose
	// locks.
	faultyTTL           time.Duration
	faultTime           firstEventTime
	hasOutage, hasClose bool
	grantCount          atomic.Int64
}

type firstEventTime struct{ timestamp atomic.Pointer[time.Time] }

func (f *firstEventTime) recordNow() { f.timestamp.CompareAndSwap(nil, new(time.Now())) }

func (f *firstEventTime) isOlderThan(d time.Duration) bool {
	at := f.timestamp.Load()
	return at != nil && time.Since(*at) >= d
}

func runBatch(s *scenario, rng *rand.Rand, fault string) {
	b, net := &programBatch{faultyTTL: batchSessionTTL, hasOutage: fault == "outage", hasClose: fault == "close"}, s.newFaultyNetwork()
	g := programGenerator{Rand: rng, stuckHoldTime: time.Second}
	if b.hasOutage {
		b.faultyTTL, g.stuckHoldTime = 4*time.Second, 4*time.Second
		b.faultTime.recordNow() // with this TTL, load alone can expire a session
	}
	b.healthyClient = s.openClient(fmt.Sprint("ttl=", batchSessionTTL.Seconds()))
	b.faultyClient = s.openClient(fmt.Sprint("ttl=", b.faultyTTL.Seconds()), net.clientEnv...)
	b.healthyClient.MustCall("drop /dropped")

	var programs sync.WaitGroup
	defer programs.Wait()
	for i := range batchSize {
		g.rootPath = fmt.Sprint("/program", i)
		root, delay, workers := g.rootPath, g.randomDuration(batchStartWindow), g.randomWorkers()
		programs.Go(func() {
			time.Sleep(delay)
			s.Run(root[1:], func(t *testing.T) {
				p := &programRun{
					scenario:     scenario{T: t, language: s.language, observerClient: s.observerClient},
					programBatch: b, openSections: map[*criticalSection]bool{},
				}
				p.run(root, workers)
			})
		})
	}
	for range 4 {
		time.Sleep(g.randomDuration(batchStartWindow / 2))
		b.healthyClient.MustCall("gc")
		b.faultyClient.MustCall("gc")
		if fault == "resets" {
			net.resetConnections()
		}
	}
	switch fault {
	case "close":
		b.faultTime.recordNow()
		b.faultyClient.MustCall("close")
	case "outage":
		net.partition()
		time.Sleep(time.Second + g.randomDuration(5*time.Second))
		net.heal()
	}
	programs.Wait()
	require.Len(s, s.listHolders("/dropped"), 1, "the dropped grant was released prematurely")
	require.Positive(s, b.grantCount.Load())
	s.Logf("%d grants", b.grantCount.Load())
}

// programRun runs and checks one random program.
type programRun struct {
	scenario
	*programBatch

	mu sync.Mutex
	// openSections holds the sections that have been granted but have not yet requested a release. This is
	// narrower than the real interval, so delays cannot cause false overlaps.
	openSections map[*criticalSection]bool
}

type criticalSection struct {
	lockStep
	call  *DriverCall
	token client.Token
	// outer is the enclosing critical section with the same lock owner, if any.
	outer            *criticalSection
	usesFaultyClient bool
	// revokedAt records the first revocation. Nested sections share it because they may share grants.
	revokedAt *firstEventTime
}

func (s *criticalSection) isNestedIn(other *criticalSection) bool {
	return s.outer != nil && (s.outer == other || s.outer.isNestedIn(other))
}

func (p *programRun) run(root string, workers []programWorker) {
	defer p.healthyClient.PrintOnFailure(p.T)
	defer p.faultyClient.PrintOnFailure(p.T)
	ctx, stop := context.WithCancel(p.Context())
	var running, watching sync.WaitGroup
	defer watching.Wait()
	defer stop()
	watching.Go(func() { p.checkLockEvents(ctx, root) })
	for _, w := range workers {
		running.Go(func() {
			for _, s := range w.steps {
				p.runStep(s, nil, w.usesFaultyClient)
			}
		})
	}
	running.Wait()
	if !p.Failed() {
		p.awaitReleased(root)
	}
}

func (p *programRun) runStep(step lockStep, parent *criticalSection, faulty bool) {
	c := p.healthyClient
	if faulty {
		c = p.faultyClient
	}
	s := &criticalSection{
		lockStep: step, call: c.WithTest(p.T).StartCall("%s", step.formatRequest(parent)),
		usesFaultyClient: faulty, revokedAt: new(firstEventTime),
	}
	if parent != nil && !s.isIndependent {
		s.outer, s.revokedAt = parent, parent.revokedAt
	}
	if s.cancelAfter > 0 {
		defer time.AfterFunc(s.cancelAfter, func() { s.call.StartFollowUpCall("cancel") }).Stop()
	}
	event := s.call.NextEvent()
	if _, err := fmt.Sscanf(event, "held %d", &s.token); err != nil {
		assert.Regexp(p, p.allowedErrorPattern(s), event, s.call.request)
		return
	}
	p.enterSection(s)
	if s.shouldRevoke {
		s.revokedAt.recordNow()
		_, _ = admin.New(p.observerClient).Revoke(p.Context(), s.paths[0], s.token) // the grant may be lost already
	}
	var children sync.WaitGroup
	defer children.Wait()
	children.Go(func() {
		for _, child := range s.nestedSteps {
			if s.nestedInParallel {
				children.Go(func() { p.runStep(child, s, faulty) })
			} else {
				p.runStep(child, s, faulty)
			}
		}
	})
	time.Sleep(s.holdTime)
	if !s.releaseEarly {
		children.Wait()
	}
	p.leaveSection(s)
}

// checkLockEvents fails the test if a client gives up a lock that is in use, or leaks a
// lease. Such a leak would otherwise go unnoticed, because the server removes it in time.
func (p *programRun) checkLockEvents(ctx context.Context, root string) {
	for e, err := range p.observerClient.Watch(ctx, root) {
		// A stall of a few seconds also abandons a wait, so the quick run on a busy machine allows that.
		isLeak := e.Reason == client.EndHoldExpired || e.Reason == client.EndAbandoned && !testing.Short()
		if isLeak && !p.hasOutage {
			p.Errorf("leak: the client never released a lease on %s (%v)", e.Path, e.Reason)
		}
		isGivenUp := e.Reason == client.EndReleased || e.Reason == client.EndSessionEnded || e.Reason == client.EndRevoked
		if err != nil || e.Kind != client.EventGrantEnded || !isGivenUp {
			continue
		}
		p.mu.Lock()
		for s := range p.openSections {
			if p.mustKeepLock(s) && s.token == e.Token {
				p.Errorf("overlap: the client released %q while it was in use", s.call.request)
			}
		}
		p.mu.Unlock()
	}
}

// mustKeepLock reports whether only the end of the critical section may release its lock. A close also
// releases a bare grant.
func (p *programRun) mustKeepLock(s *criticalSection) bool {
	return s.operation == "lock" || !p.language.hasBareGrants() || !p.hasClose || !s.usesFaultyClient
}

// wasInterrupted reports whether a fault or revocation affected the critical section at least d ago.
func (p *programRun) wasInterrupted(s *criticalSection, d time.Duration) bool {
	return s.revokedAt.isOlderThan(d) || (s.usesFaultyClient && p.faultTime.isOlderThan(d))
}

// isPastStopMargin reports whether the critical section has lost its lock and may have exceeded its
// stop margin. Only such a section may overlap with the next holder, and only if its session may have
// expired or a close has released it.
func (p *programRun) isPastStopMargin(s *criticalSection) bool {
	if p.mustKeepLock(s) && (!p.hasOutage || !s.usesFaultyClient) {
		return false
	}
	ttl := batchSessionTTL
	if s.usesFaultyClient {
		ttl = p.faultyTTL
	}
	margin := ttl * 39 / 100 // 2/5, less the allowance for clock drift
	return p.wasInterrupted(s, margin) && strings.HasPrefix(s.call.StartFollowUpCall("check").NextEvent(), "error LockLost")
}

// allowedErrorPattern returns a pattern matching the errors that this call is allowed to return.
func (p *programRun) allowedErrorPattern(s *criticalSection) string {
	allowed := []string{"Deadlock"}
	for pattern, possible := range map[string]bool{
		"NotAcquired|Unavailable":     s.waitOption != "",
		"Canceled":                    s.cancelAfter > 0,
		"Rejected second_child":       s.outer != nil && s.outer.nestedInParallel,
		"Rejected invalid":            s.outer != nil && s.outer.releaseEarly,
		"LockLost|Closed|Unavailable": p.wasInterrupted(s, 0),
	} {
		if possible {
			allowed = append(allowed, pattern)
		}
	}
	return "^error (" + strings.Join(allowed, "|") + ")"
}

// enterSection records the start of a critical section and checks that no conflicting section is running.
func (p *programRun) enterSection(s *criticalSection) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for other := range p.openSections {
		if s.conflictsWith(other.lockStep) && !s.isNestedIn(other) && !p.isPastStopMargin(other) && !p.isPastStopMargin(s) {
			p.Errorf("overlap: %q was granted during %q", s.call.request, other.call.request)
		}
	}
	p.openSections[s] = true
	p.grantCount.Add(1)
}

func (p *programRun) leaveSection(s *criticalSection) {
	p.mu.Lock()
	delete(p.openSections, s)
	p.mu.Unlock()
	s.call.StartFollowUpCall("release")
	event := s.call.NextEvent()
	if !p.wasInterrupted(s, 0) || !strings.HasPrefix(event, "error LockLost") {
		assert.Equal(p, "ok", event, s.call.request)
	}
}
