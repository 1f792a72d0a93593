package serve

import (
	"slices"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/engine"
	"lockstep/internal/probe"
)

// A key that changes hands all the time would take two log entries for each holder, and a quorum check for each failed attempt. So
// the attempts of pollers stand in line for a moment, and each release takes the first of them along into its entry.

const (
	// shortHold is how long a line outlasts the last change of its key, and longestStand how long an attempt stays in it.
	shortHold    = 5 * time.Millisecond
	longestStand = 50 * time.Millisecond
)

// keyLines holds the keys that are being changed, by path.
type keyLines struct {
	clock clockwork.Clock
	mu    sync.Mutex
	of    map[string]*keyLine
}

type keyLine struct {
	// last is the last change that was proposed, or nil once that has its outcome.
	last     *keyChange
	attempts []*keyChange
	// idle ends the line. It is nil until an attempt has stood here.
	idle clockwork.Timer
}

// begin notes a change, and returns the attempts to propose behind it. If one of its keys is being changed, begin returns a channel
// that is closed at the outcome of that.
func (all *keyLines) begin(c *keyChange) (successors []*keyChange, busy <-chan struct{}) {
	if c.keys.Again { // nobody has checked its rights
		return nil, nil
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	for i := range c.keys.Keys {
		if l := all.of[c.keys.Keys[i].Path]; l != nil && l.last != nil {
			if l.last.done == nil {
				l.last.done = make(chan struct{})
			}
			return nil, l.last.done
		}
	}
	for i := range c.keys.Keys {
		switch k := &c.keys.Keys[i]; {
		case k.Action == 0:
		case all.of[k.Path] == nil:
			all.of[k.Path] = &keyLine{last: c}
		default:
			all.of[k.Path].last = c
			successors = all.of[k.Path].handOff(k, successors)
		}
	}
	return successors, nil
}

// end notes the outcome of a change, and returns the attempts to propose now.
func (all *keyLines) end(c *keyChange, result engine.Result) (successors []*keyChange) {
	all.mu.Lock()
	defer all.mu.Unlock()
	answer, _ := result.(*engine.Keys)
	for i := range c.keys.Keys {
		k := &c.keys.Keys[i]
		switch l := all.of[k.Path]; {
		case l == nil || l.last != c:
		case l.idle == nil || answer == nil || !answer.Changed || answer.Keys[i].Blocked:
			all.disperse(k.Path, l)
		default:
			l.last = nil
			l.idle.Reset(shortHold)
			successors = l.handOff(k, successors)
		}
	}
	if c.done != nil {
		close(c.done)
	}
	return successors
}

// handOff appends the first attempt in line if a change frees the key.
func (l *keyLine) handOff(k *engine.KeyChange, successors []*keyChange) []*keyChange {
	if k.Action != engine.KeyDelete || len(l.attempts) == 0 {
		return successors
	}
	probe.Reached(probe.ServeHandedOffAKey)
	l.last, l.attempts[0], l.attempts = l.attempts[0], nil, l.attempts[1:]
	l.last.called <- true
	return append(successors, l.last)
}

func (all *keyLines) disperse(path string, l *keyLine) {
	for _, c := range l.attempts {
		c.called <- false
	}
	l.attempts = nil
	delete(all.of, path)
}

// await returns when an attempt leaves its line, and reports whether it is proposed.
func (all *keyLines) await(c *keyChange, l *keyLine) (proposed bool) {
	defer all.clock.AfterFunc(longestStand, func() {
		all.mu.Lock()
		defer all.mu.Unlock()
		if i := slices.Index(l.attempts, c); i >= 0 {
			l.attempts = slices.Delete(l.attempts, i, i+1)
			c.called <- false
		}
	}).Stop()
	return <-c.called
}

// join returns nil if the key has no line. Otherwise await must follow.
func (all *keyLines) join(c *keyChange) *keyLine {
	all.mu.Lock()
	defer all.mu.Unlock()
	path := c.keys.Keys[0].Path
	l := all.of[path]
	if l == nil {
		return nil
	}
	if l.idle == nil {
		l.idle = all.clock.AfterFunc(shortHold, func() {
			all.mu.Lock()
			defer all.mu.Unlock()
			if all.of[path] == l && l.last == nil {
				all.disperse(path, l)
			}
		})
	}
	c.called, l.attempts = make(chan bool, 1), append(l.attempts, c)
	return l
}
