package client

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"
)

// mergedWatch joins the watches of one prefix in several clusters. Each lock belongs to one of them, so its events stay in order.
type mergedWatch struct {
	cluster *Cluster
	parts   []*watchPart
	// changed is shared by all parts, and turn is the one to look at next.
	changed chan struct{}
	turn    int
	// listing collects the listings of the parts. It is nil once events may be yielded.
	listing *Event
	// ready has the items to yield next.
	ready []watchItem
	// gone is set if a part has lost events.
	gone *CompactedError
	// confirmTimer is nil without WatchConfirm.
	confirmTimer    clockwork.Timer
	confirmInterval time.Duration

	mu sync.Mutex
	// rounds has the oldest and the latest request for a proof that are unanswered. asked counts all.
	rounds []confirmRound
	asked  uint64
}

// watchPart is the watch of one cluster.
type watchPart struct {
	*watch
	listed bool
	// proof is the last one that was taken from the watch.
	proof watchProof
}

// confirmRound is a request for a proof from all parts.
type confirmRound struct {
	proof watchProof
	// numbers has the number of the proof that each part must reach.
	numbers []uint64
}

func mergeWatches(clusters []*Cluster, o watchOptions, start func(*Cluster, watchOptions) *watch) *mergedWatch {
	m := &mergedWatch{cluster: clusters[0], changed: make(chan struct{}, 1), confirmInterval: o.confirm}
	if o.listing {
		m.listing = &Event{Kind: EventListing}
	}
	if o.confirm > 0 {
		m.confirmTimer = m.cluster.mono().NewTimer(0)
	}
	o.confirm, o.changed = 0, m.changed
	for _, cluster := range clusters {
		m.parts = append(m.parts, &watchPart{watch: start(cluster, o)})
	}
	return m
}

func (m *mergedWatch) next(ctx context.Context) (watchItem, bool) {
	var confirmDue <-chan time.Time
	if m.confirmTimer != nil {
		confirmDue = m.confirmTimer.Chan()
	}
	for len(m.ready) == 0 {
		if m.advance() {
			continue
		}
		select {
		case <-m.changed:
		case <-confirmDue:
			m.confirmTimer.Reset(m.confirmInterval)
			m.confirmOrReport()
		case <-ctx.Done():
			return watchItem{}, false
		}
	}
	item := m.ready[0]
	m.ready = m.ready[1:]
	return item, true
}

// advance handles one item of a part, and reports whether there was any.
func (m *mergedWatch) advance() bool {
	for range m.parts {
		p := m.parts[m.turn]
		m.turn = (m.turn + 1) % len(m.parts)
		if m.heldBack(p) {
			continue
		}
		if item, found := p.take(); found {
			m.handle(p, item)
			return true
		}
	}
	return false
}

// heldBack reports whether the events of a part wait for the listings of others.
func (m *mergedWatch) heldBack(p *watchPart) bool { return m.listing != nil && p.listed }

func (m *mergedWatch) handle(p *watchPart, item watchItem) {
	switch gone, lost := errors.AsType[*CompactedError](item.err); {
	case lost: // the program expects a listing of the whole prefix
		m.gone = gone
		m.ready = append(m.ready, watchItem{err: errRerouted, last: true})
	case item.event.Kind == EventListing:
		m.addListing(p, item.event)
	case item.proof != nil:
		p.proof = *item.proof
		m.finishRounds()
	default:
		item.err = p.hub.link.cluster.blame(item.err)
		m.ready = append(m.ready, item)
	}
}

func (m *mergedWatch) addListing(p *watchPart, listing Event) {
	p.listed = true
	m.listing.Locks = append(m.listing.Locks, listing.Locks...)
	if listing.Clock.After(m.listing.Clock) {
		m.listing.Clock = listing.Clock
	}
	if slices.ContainsFunc(m.parts, func(p *watchPart) bool { return !p.listed }) {
		return
	}
	slices.SortFunc(m.listing.Locks, func(a, b LockInfo) int { return strings.Compare(a.Path, b.Path) })
	m.ready = append(m.ready, watchItem{event: *m.listing})
	m.listing = nil
}

func (m *mergedWatch) confirm() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.confirmLocked()
}

// confirmLocked keeps the oldest round, so that frequent requests cannot starve each other.
func (m *mergedWatch) confirmLocked() uint64 {
	m.asked++
	round := confirmRound{proof: watchProof{Number: m.asked, Sent: m.cluster.now()}}
	for _, p := range m.parts {
		round.numbers = append(round.numbers, p.confirm())
	}
	m.rounds = append(m.rounds[:min(len(m.rounds), 1)], round)
	return m.asked
}

// confirmOrReport asks for a confirmation, or names the clusters from which the last one has not come.
func (m *mergedWatch) confirmOrReport() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.rounds) == 0 {
		m.confirmLocked()
		return
	}
	for i, p := range m.parts {
		if p.proof.Number < m.rounds[0].numbers[i] && !m.heldBack(p) {
			m.ready = append(m.ready, watchItem{event: Event{Kind: EventUnconfirmed, Cluster: p.hub.link.cluster.Name()}})
		}
	}
}

// finishRounds confirms the rounds that all parts have answered.
func (m *mergedWatch) finishRounds() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for ; len(m.rounds) > 0; m.rounds = m.rounds[1:] {
		proof := m.rounds[0].proof
		for i, p := range m.parts {
			if p.proof.Number < m.rounds[0].numbers[i] {
				return
			}
			proof.ACLVersion += p.proof.ACLVersion // each only rises, so the sum changes with any
		}
		m.ready = append(m.ready, watchItem{event: Event{Kind: EventConfirmed}, proof: &proof})
	}
}

func (m *mergedWatch) gap() *CompactedError {
	gone := m.gone
	for _, p := range m.parts {
		if other := p.gap(); gone == nil || other != nil && other.Restored {
			gone = other
		}
	}
	return gone
}

func (m *mergedWatch) stop() {
	if m.confirmTimer != nil {
		m.confirmTimer.Stop()
	}
	for _, p := range m.parts {
		p.stop()
	}
}
