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
	// batchTTL is short because a deadlock involving a revoked grant lasts until the stop margin elapses.
	batchTTL = 25 * time.Second
	// startWindow is the period over which the programs of a batch start.
	startWindow = 2 * time.Second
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
			run(t, func(s *scenario) { runBatch(s, rand.New(rand.NewPCG(seed, 0)), fault) })
		})
	}
}

// batch is the state that concurrent programs share.
type batch struct {
	healthy, faulty Client
	// faultyTTL is the faulty client's session TTL. fault records the time after which that client may
	// legitimately lose locks.
	faultyTTL time.Duration
	fault     moment
	grants    atomic.Int64
}

// moment records when something first happened.
type moment struct{ at atomic.Pointer[time.Time] }

func (m *moment) mark() { m.at.CompareAndSwap(nil, new(time.Now())) }

func (m *moment) olderThan(d time.Duration) bool {
	at := m.at.Load()
	return at != nil && time.Since(*at) >= d
}

func runBatch(s *scenario, rng *rand.Rand, fault string) {
	b, net := &batch{faultyTTL: batchTTL}, s.newNetwork()
	g := generator{Rand: rng, stuckFor: time.Second}
	if fault == "outage" {
		b.faultyTTL, g.stuckFor = 4*time.Second, 4*time.Second
		b.fault.mark() // with this TTL, load alone can expire a session
	}
	b.healthy = s.open(fmt.Sprint("ttl=", batchTTL.Seconds()))
	b.faulty = s.open(fmt.Sprint("ttl=", b.faultyTTL.Seconds()), net.env...)
	b.healthy.Do("drop /dropped")

	var programs sync.WaitGroup
	defer programs.Wait()
	for i := range batchSize {
		g.root = fmt.Sprint("/program", i)
		root, delay, workers := g.root, g.upTo(startWindow), g.workers()
		programs.Go(func() {
			time.Sleep(delay)
			s.Run(root[1:], func(t *testing.T) {
				p := &program{scenario: scenario{T: t, observer: s.observer}, batch: b, inside: map[*section]bool{}}
				p.run(root, workers)
			})
		})
	}
	for range 4 {
		time.Sleep(g.upTo(startWindow / 2))
		b.healthy.Do("gc")
		b.faulty.Do("gc")
		if fault == "resets" {
			net.reset()
		}
	}
	switch fault {
	case "close":
		b.fault.mark()
		b.faulty.Do("close")
	case "outage":
		net.partition()
		time.Sleep(time.Second + g.upTo(5*time.Second))
		net.heal()
	}
	programs.Wait()
	require.Len(s, s.holders("/dropped"), 1, "the dropped grant was released prematurely")
	require.Positive(s, b.grants.Load())
	s.Logf("%d grants", b.grants.Load())
}

// program runs and checks one random program.
type program struct {
	scenario
	*batch

	mu sync.Mutex
	// inside holds the sections that have been granted but have not yet requested a release. This is
	// narrower than the real interval, so delays cannot cause false overlaps.
	inside map[*section]bool
}

// section is the critical section of a step.
type section struct {
	step
	call  *Call
	token client.Token
	// outer is the enclosing critical section with the same lock owner, if any.
	outer  *section
	faulty bool
	// revoked records the first revocation. Nested sections share it because they may share grants.
	revoked *moment
}

func (s *section) nestedIn(other *section) bool {
	return s.outer != nil && (s.outer == other || s.outer.nestedIn(other))
}

func (p *program) run(root string, workers []worker) {
	defer p.healthy.PrintOnFailure(p.T)
	defer p.faulty.PrintOnFailure(p.T)
	ctx, stop := context.WithCancel(p.Context())
	var running, watching sync.WaitGroup
	defer watching.Wait()
	defer stop()
	watching.Go(func() { p.checkReleases(ctx, root) })
	for _, w := range workers {
		running.Go(func() {
			for _, s := range w.steps {
				p.runStep(s, nil, w.faulty)
			}
		})
	}
	running.Wait()
	if !p.Failed() {
		p.awaitUnused(root)
	}
}

func (p *program) runStep(step step, parent *section, faulty bool) {
	c := p.healthy
	if faulty {
		c = p.faulty
	}
	s := &section{step: step, call: c.For(p.T).Start("%s", step.request(parent)), faulty: faulty, revoked: new(moment)}
	if parent != nil && !s.ambient {
		s.outer, s.revoked = parent, parent.revoked
	}
	if s.cancelAfter > 0 {
		defer time.AfterFunc(s.cancelAfter, func() { s.call.Send("cancel") }).Stop()
	}
	event := s.call.Next()
	if _, err := fmt.Sscanf(event, "held %d", &s.token); err != nil {
		assert.Regexp(p, p.allowedErrors(s), event, s.call.request)
		return
	}
	p.enter(s)
	if s.revoke {
		s.revoked.mark()
		_, _ = admin.New(p.observer).Revoke(p.Context(), s.paths[0], s.token) // the grant may be lost already
	}
	var children sync.WaitGroup
	defer children.Wait()
	children.Go(func() {
		for _, child := range s.children {
			if s.concurrent {
				children.Go(func() { p.runStep(child, s, faulty) })
			} else {
				p.runStep(child, s, faulty)
			}
		}
	})
	time.Sleep(s.work)
	if !s.releaseEarly {
		children.Wait()
	}
	p.leave(s)
}

// checkReleases fails the test if a client gives up the lock of an open block that was not revoked.
func (p *program) checkReleases(ctx context.Context, root string) {
	for e, err := range p.observer.Watch(ctx, root) {
		if err != nil || e.Kind != client.EventGrantEnded || e.Reason != client.EndReleased && e.Reason != client.EndSessionEnded {
			continue
		}
		p.mu.Lock()
		for s := range p.inside {
			if s.op == "lock" && s.token == e.Token && !s.revoked.olderThan(0) {
				p.Errorf("overlap: the client released %q while its block was open", s.call.request)
			}
		}
		p.mu.Unlock()
	}
}

// interrupted reports whether a fault or revocation affected the critical section at least d ago.
func (p *program) interrupted(s *section, d time.Duration) bool {
	return s.revoked.olderThan(d) || (s.faulty && p.fault.olderThan(d))
}

// overdue reports whether the critical section has lost its lock and may have exceeded its stop
// margin. Only an overdue section is allowed to overlap with the next holder.
func (p *program) overdue(s *section) bool {
	ttl := batchTTL
	if s.faulty {
		ttl = p.faultyTTL
	}
	margin := ttl * 39 / 100 // 2/5, less the allowance for clock drift
	return p.interrupted(s, margin) && strings.HasPrefix(s.call.Send("check").Next(), "error LockLost")
}

// allowedErrors returns a pattern matching the errors that this call is allowed to return.
func (p *program) allowedErrors(s *section) string {
	allowed := "Deadlock"
	for pattern, possible := range map[string]bool{
		"NotAcquired|Unavailable":     s.wait != "",
		"Canceled":                    s.cancelAfter > 0,
		"Rejected second_child":       s.outer != nil && s.outer.concurrent,
		"Rejected invalid":            s.outer != nil && s.outer.releaseEarly,
		"LockLost|Closed|Unavailable": p.interrupted(s, 0),
	} {
		if possible {
			allowed += "|" + pattern
		}
	}
	return "^error (" + allowed + ")"
}

// enter records the start of a critical section and checks that no conflicting section is running.
func (p *program) enter(s *section) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for other := range p.inside {
		if s.conflicts(other.step) && !s.nestedIn(other) && !p.overdue(other) && !p.overdue(s) {
			p.Errorf("overlap: %q was granted during %q", s.call.request, other.call.request)
		}
	}
	p.inside[s] = true
	p.grants.Add(1)
}

func (p *program) leave(s *section) {
	p.mu.Lock()
	delete(p.inside, s)
	p.mu.Unlock()
	s.call.Send("release")
	event := s.call.Next()
	if !p.interrupted(s, 0) || !strings.HasPrefix(event, "error LockLost") {
		assert.Equal(p, "ok", event, s.call.request)
	}
}
