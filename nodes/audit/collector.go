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
	// chunkItems is the number of items per allocation. Chunks avoid growing one large slice, which
	// would cost more than collecting the items.
	chunkItems = 256
	// maxSpare is the maximum number of chunks kept for reuse.
	maxSpare = 32
)

// Collector buffers audit events as the replica applies log entries. It never blocks. If the writer
// falls behind, events are dropped and counted. It is safe for concurrent use.
type Collector struct {
	node string
	wall func() time.Time
	wake chan struct{}

	mu sync.Mutex
	// written and applied are the last record written and the last entry applied before the restart.
	written, applied Position
	// epoch is the epoch of the replica's state.
	epoch uint64
	// pending holds the buffered items in chunks, all of which are full except the last. count is the
	// number of items, and spare holds empty chunks for reuse.
	pending [][]item
	count   int
	spare   [][]item
	// seen is the position of the last event logged before the restart. It prevents duplicates when the
	// replica replays entries.
	seen engine.Position
	// through is the index of the last log entry that the collector has processed.
	through uint64
	// local is the position of the last node-local record.
	local Position
	// acl is the current ACL. It is compared with the next ACL to describe what changed.
	acl       authz.ACL
	clocks    replica.WallClockMap
	admission admission
}

var _ replica.Sink = (*Collector)(nil)

// item holds the audited fields of an event, or a complete record if kind is 0.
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
	origin   *replica.CommandOrigin
	record   *Record
}

// NewCollector returns a Collector that resumes after the record at last. through is the last entry
// that the node is known to have applied. Both are zero for a new log. epoch is the node's data epoch,
// and wall reads the wall clock.
func NewCollector(node string, epoch uint64, last, through Position, wall func() time.Time) *Collector {
	c := &Collector{node: node, wall: wall, wake: make(chan struct{}, 1), written: last, applied: through, local: last}
	c.admission = admission{shares: map[Account]int64{}, rejected: map[Account]*ratelimit.TokenBucket{}, gaps: map[Account]*Record{}}
	c.enter(epoch)
	return c
}

// ResetPosition makes the collector start a new log in the given epoch.
func (c *Collector) ResetPosition(epoch uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.written, c.applied, c.local = Position{}, Position{}, Position{}
	c.enter(epoch)
}

// enter switches to an epoch, resuming after any records already logged for it.
func (c *Collector) enter(epoch uint64) {
	c.epoch = epoch
	c.seen = engine.Position{}
	c.through = 0
	if c.applied.Epoch == epoch {
		c.through = c.applied.Index
	}
	if last := c.written; last.Epoch == epoch {
		c.seen = engine.Position{Index: last.Index, Ordinal: last.Ordinal}
		if last.Node != "" {
			c.seen.Ordinal = ^uint32(0) // a node-local record follows all events in its log entry
		}
		c.through = max(c.through, last.Index)
	}
}

// actionOf returns the audit action for an event, or "" if the event is not audited. Translator later
// refines Released into a more specific action.
func actionOf(k engine.EventKind, of *engine.Client) Action {
	if k == engine.EventQueued && of != nil && of.IsLease {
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
	case engine.EventOrphaned:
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

// OnApply implements replica.Sink.
func (c *Collector) OnApply(e *engine.Engine, a *replica.AppliedEntry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.through = max(c.through, a.Entry.Index)
	if a.Entry.Index < c.seen.Index {
		return
	}
	c.clocks.Record(e.Time(), a.ProposedAt)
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
		if c.count >= free { // skip this on the hot path, where per-account limits do not apply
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
		it.n = ev.Position.Ordinal
		it.at = at
		it.path = ev.Path
		it.session = ev.Session
		it.token = ev.Token
		it.previous = ev.PreviousToken
		it.client = ev.Client
		it.revoker = by
		it.origin = a.Origins[ev.Command]
		switch ev.Kind { //nolint:exhaustive // the others have nothing else to record
		case engine.EventGranted, engine.EventConverted:
			it.source = ev.Source
			if ev.Waiter != 0 {
				it.origin = nil // the grant was triggered by another client's command
			}
		case engine.EventGrantEnded:
			it.held = c.clocks.WallTimeBetween(ev.StartedAt, ev.Time)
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

// collectRuns adds an audit record for each run that was restarted or deleted, since either can cause
// a job to run twice with the same run ID.
func (c *Collector) collectRuns(a *replica.AppliedEntry, at time.Time) {
	for i, change := range a.Outcome.RunChanges {
		position := engine.Position{Index: a.Entry.Index, Ordinal: uint32(len(a.Outcome.Events) + i + 1)}
		r := runAuditRecord(&change, a.Entry.Commands)
		if r == nil || position.Compare(c.seen) <= 0 || !c.admit(r.Account(), a.Entry.Index) {
			continue
		}
		r.Time = stamp(at)
		r.Position = Position{Epoch: c.epoch, Index: position.Index, Ordinal: position.Ordinal}
		r.setOrigin(a.Origins[change.Command])
		c.next().record = r
	}
}

// causeOf returns the operator who revoked a grant or the principal that released another principal's
// lease, if any.
func causeOf(ev *engine.Event, commands []engine.Command) *engine.Revoker {
	if ev.Kind != engine.EventGrantEnded || ev.Reason != engine.EndReleased || ev.Command == 0 {
		return ev.Revoker
	}
	if c, is := commands[ev.Command-1].(*engine.ReleaseLease); is && c.Principal != ev.Client.Principal {
		return &engine.Revoker{Client: &engine.Client{Principal: c.Principal}}
	}
	return nil
}

// next allocates a slot for the next item.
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

// OnRestore implements replica.Sink. It records a gap, because snapshots do not include events. A node
// joining a restored cluster also picks up the new epoch here.
func (c *Collector) OnRestore(e *engine.Engine) {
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
		// The cluster was just restored and kept its audit log, so the missing events belong to an earlier epoch.
		if last.Index >= e.Index() {
			return
		}
		after = Position{Epoch: last.Epoch, Index: last.Index}
	}
	if c.admit(Account{}, c.through) {
		c.put(&Record{Action: Gap, GapAfter: &after, Reason: "this node caught up from a snapshot, which does not include events"})
	}
}

// earlier returns the last known position from a previous epoch, or zero.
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

// Note adds a node-local record, filling in its time and position. Rejections are rate-limited because
// any client can trigger them.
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
			r.LostRecords = gap.LostRecords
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

// maxText limits the length of unvalidated strings, such as the names in a rejected certificate.
const maxText = 512

func clip(text string) string {
	if len(text) <= maxText {
		return text
	}
	return strings.ToValidUTF8(text[:maxText], "") + "..."
}

// put adds a node-local record.
func (c *Collector) put(r *Record) {
	next := Position{Epoch: c.epoch, Index: c.through, Ordinal: 1, Node: c.node}
	if c.local.Node != "" && c.local.Epoch == next.Epoch && c.local.Index == next.Index {
		next.Ordinal = c.local.Ordinal + 1
	}
	c.local = next
	r.Position = next
	r.Time = stamp(c.wall())
	c.next().record = r
}

// stamp converts t to UTC with millisecond precision.
func stamp(t time.Time) time.Time { return t.UTC().Truncate(time.Millisecond) }

// ofEvent returns the account that an event is charged to.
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

// admit reports whether a record fits in the buffer. If so it wakes the writer, and otherwise it
// counts the record as dropped.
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

// Wake returns a channel that is signaled when events are ready for Take.
func (c *Collector) Wake() <-chan struct{} { return c.wake }

// Batch holds collected events.
type Batch struct {
	chunks [][]item
	count  int
	epoch  uint64
	// Through is the position of the last log entry that the collector has processed.
	Through Position
}

// Len returns the number of records in the batch.
func (b *Batch) Len() int { return b.count }

// Take returns the events collected since the previous call. It reuses the memory of the done batch, which may
// be empty and must not be used afterward. If last is true, Take also flushes all pending gap records.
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
