package engine

import (
	"errors"
	"fmt"

	"lockstep/api/lockpath"
	"lockstep/engine/cow"
)

const (
	// TraceContextBytes is the length of a trace context.
	TraceContextBytes = 25
	// TraceIDBytes is the length of the trace ID at the start of a trace context.
	TraceIDBytes = 16
	// MaxSources is the maximum number of holders per lock whose sources are stored. It limits the size
	// of lock records and listings.
	MaxSources = 1000

	// sourceBytes is the fixed overhead of a Source, excluding its strings.
	sourceBytes = 96
	// stepsForSources is the search budget for SourcesBlockers.
	stepsForSources = 64
)

// Source identifies the job or trace that requested a lock. It is informational only and may differ
// between retries. A Source is immutable and never empty.
type Source struct {
	// Link is an optional URL for the holder's job. See lockpath.ValidateLink.
	Link string
	// TraceContext is either empty or TraceContextBytes long. The engine does not interpret it.
	TraceContext string
}

func (s *Source) check() error {
	switch {
	case s == nil:
		return nil
	case *s == Source{}:
		return errors.New("the source is empty")
	case s.TraceContext != "" && len(s.TraceContext) != TraceContextBytes:
		return fmt.Errorf("invalid trace context length %d: must be %d bytes", len(s.TraceContext), TraceContextBytes)
	}
	return lockpath.ValidateLink(s.Link)
}

// Bytes returns the combined length of Link and TraceContext, or 0 if s is nil.
func (s *Source) Bytes() int {
	if s == nil {
		return 0
	}
	return len(s.Link) + len(s.TraceContext)
}

// memory returns the number of bytes charged for the source on each lock. Grants from one request
// initially share a Source, but each gets a copy after a restore.
func (s *Source) memory() int {
	if s == nil {
		return 0
	}
	return sourceBytes + s.Bytes()
}

func (g *grant) memory() int { return lockEntryBytes + g.terms().source.memory() }

// listed converts a grant to its exported form, including its Source. Command responses use
// lock.holder instead, which omits the Source to keep cached responses small.
func (l *lock) listed(g *grant) Grant {
	holder := l.holder(g)
	holder.Source = g.terms().source
	return holder
}

// SourcesBlockers returns up to MaxObstacles grants that block a waiter and have a source. It checks
// only the first few holders.
func (st *state) SourcesBlockers(id WaiterID) (holders []Grant) {
	w, waits := cow.Get(&st.waiting, id)
	if !waits {
		return nil
	}
	lr := lockReader{state: *st, searchSteps: stepsForSources}
	lr.obstacles(lr.detached(w), func(o blocker) bool {
		if o.grant != nil && o.grant.terms().source != nil {
			holders = append(holders, o.lock.listed(o.grant))
		}
		return len(holders) < MaxObstacles
	})
	return holders
}

// flagAndSource encodes a flag and an optional source. It uses a single byte if the source is nil.
func (x codec) flagAndSource(flag *bool, s **Source) codec {
	const flagSet, sourceFollows = 1, 2
	var marks byte
	if *flag {
		marks |= flagSet
	}
	if *s != nil {
		marks |= sourceFollows
	}
	x = x.byte(&marks)
	if !x.writes() {
		*flag = marks&flagSet != 0
	}
	if marks&sourceFollows != 0 {
		x = x.source(s)
	}
	return x.must(marks <= flagSet|sourceFollows)
}

func (x codec) source(s **Source) codec {
	if !x.writes() {
		*s = new(Source)
	}
	return x.string(&(*s).Link).string(&(*s).TraceContext)
}
