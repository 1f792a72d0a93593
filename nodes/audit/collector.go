package audit

import (
	"strings"
	"sync"
	"time"

	"lockstep/engine"
	"lockstep/engine/authz"
	"lockstep/internal/ratelimit"
	"lockstep/nodes/group/replica"
)

const (
	// chunkItems is how many items are allocated at once. Items never move, because copying them would take longer
	// than collecting them.
	chunkItems = 256
	// maxSpare bounds the chunks that are kept for later.
	maxSpare = 32
)

// Collector copies what the audit log records from the entries that a replica applies. It never waits:
// if nobody takes the events in time, it counts those that it has to leave out. All methods may be called
// from any goroutine.
type Collector struct {
	node string
	wall func() time.Time
	wake chan struct{}
	// written is the last record of an earlier process, and applied the last entry that it had applied.
	written, applied Position

	mu sync.Mutex
	// epoch is the epoch of the replica's state.
	epoch uint64
	// pending holds count items. All chunks except the last are full. spare holds empty ones.
	pending [][]item
	count   int
	spare   [][]item
	// seen is the position of the last event that the log has from an earlier process. After a restart,
	// the replica applies some entries again.
	seen engine.Position
	// through is the last entry whose events this node has seen.
	through uint64
	// local is the position of the last record that only this node has.
	local Position
	// acl is the access control list after the last entry.
	acl       authz.List
	clocks    replica.Clocks
	admission admission
}

var _ replica.Sink = (*Collector)(nil)

// item is what the log needs of an event or, if kind is 0, a finished record.
type item struct {
	kind     engine.EventKind
	mode     engine.Mode
	reason   engine.EndReason
	n        uint32
	index    uint64
	at       int64 // Unix time in nanoseconds
	path     string
	session  engine.SessionID
	token    engine.Token
	previous engine.Token
	source   *engine.Source
	held     time.Duration
	client   *engine.Client
	revoker  *engine.Revoker
	origin   *replica.Origin
	record   *Record
}

// NewCollector returns a Collector for a node whose log ends with the record at last. through is the last
// entry that the node is known to have applied. Both are zero for a new log. epoch is the epoch of the
// node's data. wall returns the time of day.
func NewCollector(node string, epoch uint64, last, through Position, wall func() time.Time) *Collector {
	c := &Collector{node: node, wall: wall, wake: make(chan struct{}, 1), written: last, applied: through, local: last}
	c.admission = admission{shares: map[Account]int64{}, rejected: map[Account]*ratelimit.TokenBucket{}, gaps: map[Account]*Record{}}
	c.enter(epoch)
	return c
}

// enter begins or continues the records of an epoch.
func (c *Collector) enter(epoch uint64) {
	c.epoch = epoch
	c.seen = engine.Position{}
	c.through = 0
	if c.applied.Epoch == epoch {
		c.through = c.applied.Index
	}
	if last := c.written; last.Epoch == epoch {
		c.seen = engine.Position{Index: last.Index, N: last.N}
		if last.Node != "" {
			c.seen.N = ^uint32(0) // it was recorded after all events of the entry
		}
		c.through = max(c.through, last.Index)
	}
}

// actionOf returns what the audit log records for an event, or "" if it records nothing. Translator says more
// precisely how a grant has ended.
func actionOf(k engine.EventKind, of *engine.Client) Action {
	if k == engine.EventQueued && of != nil && of.Lease {
		return LeaseQueued
	}
	switch k { //nolint:exhaustive // TestEveryEventIsRecordedOrLeftOut lists the others
	case engine.EventGranted:
		return Granted
	case engine.EventConverted:
		return Converted
	case engine.EventGrantEnded:
		return Released
	case engine.EventRevoking:
		return Revoking
	case engine.EventLeftBehind:
		return LeftLocked
	case engine.EventValueSet:
		return ValueSet
	case engine.EventValueCleared:
		return ValueCleared
	case engine.EventRulesSet:
		return PolicySet
	case engine.EventACLSet:
		return PermissionsSet
	case engine.EventRoutesSet:
		return RoutesSet
	case engine.EventSessionOpened:
		return SessionOpened
	case engine.EventSessionExpired:
		return SessionExpired
	case engine.EventSessionEnded:
		return SessionEnded
	default:
		return ""
	}
}

// Applied implements replica.Sink.
func (c *Collector) Applied(e *engine.Engine, a *replica.Applied) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.through = max(c.through, a.Entry.Index)
	if a.Entry.Index < c.seen.Index {
		return
	}
	c.clocks.Note(e.Time(), a.ProposedAt)
	at := a.ProposedAt.UnixNano()
	if a.ProposedAt.IsZero() {
		at = c.wall().UnixNano()
	}
	for i := range a.Outcome.Events {
		ev := &a.Outcome.Events[i]
		if actionOf(ev.Kind, ev.Client) == "" || ev.Position.Compare(c.seen) <= 0 {
			continue
		}
		by := causeOf(ev, a.Entry.Commands)
		var account Account
		if c.count >= free { // otherwise it does not matter, and this is the busiest place of the log
			account = ofEvent(ev, by)
		}
		if !c.admit(account, a.Entry.Index) {
			continue
		}
		it := c.next()
		it.kind = ev.Kind
		it.mode = ev.Mode
		it.reason = ev.Reason
		it.index = ev.Position.Index
		it.n = ev.Position.N
		it.at = at
		it.path = ev.Path
		it.session = ev.Session
		it.token = ev.Token
		it.previous = ev.Previous
		it.client = ev.Client
		it.revoker = by
		it.origin = a.Origins[ev.Command]
		switch ev.Kind { //nolint:exhaustive // the others have nothing else to record
		case engine.EventGranted, engine.EventConverted:
			it.source = ev.Source
			if ev.Waiter != 0 {
				it.origin = nil // the command that made this possible was another client's
			}
		case engine.EventGrantEnded:
			it.held = c.clocks.Passed(ev.Since, ev.Time)
		case engine.EventRulesSet:
			rules, _ := e.RulesOf(ev.Path)
			it.record = &Record{Reason: describe(rules)}
		case engine.EventACLSet:
			list, _ := e.ACL()
			it.record = &Record{Reason: clip(changes(&c.acl, &list))}
			c.acl = list
		case engine.EventRoutesSet:
			it.record = &Record{Reason: clip(routeChanges(ev.Routes))}
		}
	}
	c.collectRuns(a, time.Unix(0, at))
}

// collectRuns records the changes that let a run ID run more than once.
func (c *Collector) collectRuns(a *replica.Applied, at time.Time) {
	for i, change := range a.Outcome.Runs {
		position := engine.Position{Index: a.Entry.Index, N: uint32(len(a.Outcome.Events) + i + 1)}
		r := recordOfRun(&change, a.Entry.Commands)
		if r == nil || position.Compare(c.seen) <= 0 || !c.admit(r.Account(), a.Entry.Index) {
			continue
		}
		r.Time = stamp(at)
		r.Position = Position{Epoch: c.epoch, Index: position.Index, N: position.N}
		r.setOrigin(a.Origins[change.Command])
		c.next().record = r
	}
}

// causeOf returns the operator who revoked a grant, or the principal that released the lease of another, or nil.
func causeOf(ev *engine.Event, commands []engine.Command) *engine.Revoker {
	if ev.Kind != engine.EventGrantEnded || ev.Reason != engine.EndReleased || ev.Command == 0 {
		return ev.Revoker
	}
	if c, is := commands[ev.Command-1].(*engine.ReleaseLease); is && c.Principal != ev.Client.Principal {
		return &engine.Revoker{Client: &engine.Client{Principal: c.Principal}}
	}
	return nil
}

// next returns the place of the next item.
func (c *Collector) next() *item {
	last := len(c.pending) - 1
	if last < 0 || len(c.pending[last]) == chunkItems {
		var chunk []item
		if n := len(c.spare); n > 0 {
			chunk, c.spare = c.spare[n-1], c.spare[:n-1]
		} else {
			chunk = make([]item, 0, chunkItems)
		}
		c.pending = append(c.pending, chunk)
		last++
	}
	chunk := c.pending[last]
	chunk = chunk[:len(chunk)+1]
	c.pending[last] = chunk
	c.count++
	return &chunk[len(chunk)-1]
}

// Restored implements replica.Sink. A snapshot does not contain the events that led to its state. A node that
// joins a restored cluster learns the epoch from it.
func (c *Collector) Restored(e *engine.Engine) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e.Epoch() != c.epoch {
		c.enter(e.Epoch())
	}
	c.acl, _ = e.ACL()
	if e.Index() <= c.through {
		return
	}
	after := Position{Epoch: c.epoch, Index: c.through}
	c.through = e.Index()
	if last := c.earlier(); last != (Position{}) && e.Leadership() == (engine.Leadership{}) {
		// This is the first state of a restored cluster, and the log has been kept. The events that led to the
		// state belong to an earlier epoch.
		if last.Index >= e.Index() {
			return
		}
		after = Position{Epoch: last.Epoch, Index: last.Index}
	}
	if c.admit(Account{}, c.through) {
		c.put(&Record{Action: Gap, After: &after, Reason: "this node received the state of the service without the events that led to it"})
	}
}

// earlier returns the last entry of an earlier epoch that the log knows of, or zero.
func (c *Collector) earlier() Position {
	last := c.applied
	if c.written.Compare(last) > 0 {
		last = c.written
	}
	if last.Epoch >= c.epoch {
		return Position{}
	}
	return last
}

// Note records something that is not in the replicated log. It sets the time and the position. It leaves out
// rejections that come too fast, because anybody can cause them.
func (c *Collector) Note(r Record) {
	c.mu.Lock()
	defer c.mu.Unlock()
	account := r.Account()
	if r.Action == Rejected || r.Action == ConnectionRejected {
		now := c.wall()
		if !c.admission.mayReject(account, now) {
			c.admission.leaveOut(account, before(c.epoch, c.through), now)
			return
		}
		if gap := c.admission.gaps[account]; gap != nil {
			r.Lost = gap.Lost
			delete(c.admission.gaps, account)
		}
	}
	r.Path = clip(r.Path)
	r.Client = clip(r.Client)
	r.Reason = clip(r.Reason)
	if c.admit(account, c.through) {
		c.put(&r)
	}
}

// maxText bounds strings that no other check has bounded, such as the names in a rejected certificate.
const maxText = 512

func clip(text string) string {
	if len(text) <= maxText {
		return text
	}
	return strings.ToValidUTF8(text[:maxText], "") + "..."
}

// put adds a record of this node.
func (c *Collector) put(r *Record) {
	next := Position{Epoch: c.epoch, Index: c.through, N: 1, Node: c.node}
	if c.local.Node != "" && c.local.Epoch == next.Epoch && c.local.Index == next.Index {
		next.N = c.local.N + 1
	}
	c.local = next
	r.Position = next
	r.Time = stamp(c.wall())
	c.next().record = r
}

// stamp returns a time as records have it.
func stamp(t time.Time) time.Time { return t.UTC().Truncate(time.Millisecond) }

// ofEvent returns the account of an event.
func ofEvent(ev *engine.Event, cause *engine.Revoker) Account {
	var principal, by string
	if ev.Client != nil {
		principal = ev.Client.Principal
	}
	if cause != nil && !dropped(ev.Client, cause) {
		by = cause.Principal
	}
	return accountOf(actionOf(ev.Kind, ev.Client), principal, by)
}

// before returns the position before a log entry.
func before(epoch, index uint64) Position {
	return Position{Epoch: epoch, Index: index - min(index, 1)}
}

// admit reports whether another record fits into the buffer, and wakes the writer. Otherwise it counts the record.
func (c *Collector) admit(a Account, index uint64) bool {
	if !c.admission.fits(a, c.count) {
		c.admission.leaveOut(a, before(c.epoch, index), c.wall())
		return false
	}
	if c.count == 0 {
		select {
		case c.wake <- struct{}{}:
		default: // a signal is already pending
		}
	}
	return true
}

// Dropped returns how many records were dropped since the process started.
func (c *Collector) Dropped() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.admission.lost
}

// Wake returns a channel that receives a value when there is something to take.
func (c *Collector) Wake() <-chan struct{} { return c.wake }

// Batch holds collected events.
type Batch struct {
	chunks [][]item
	count  int
	epoch  uint64
	// Through is the last entry whose events this node has seen.
	Through Position
}

// Len returns the number of records in the batch.
func (b *Batch) Len() int { return b.count }

// Take returns everything that was collected since the last call. done is an earlier batch, or an empty one. It must
// not be used any more. last is set if no other call follows.
func (c *Collector) Take(done Batch, last bool) Batch {
	for _, chunk := range done.chunks {
		clear(chunk)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, gap := range c.admission.leftOut(c.wall(), last) {
		c.put(gap)
	}
	for _, chunk := range done.chunks {
		if len(c.spare) == maxSpare {
			break
		}
		c.spare = append(c.spare, chunk[:0])
	}
	taken := Batch{chunks: c.pending, count: c.count, epoch: c.epoch, Through: Position{Epoch: c.epoch, Index: c.through}}
	c.pending, c.count = nil, 0
	return taken
}
