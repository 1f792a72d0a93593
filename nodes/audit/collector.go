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
	// eventsPerChunk is the number of items per allocation. Chunks avoid growing one large slice, which
	// would cost more than collecting the items.
	eventsPerChunk = 256
	maxSpareChunks = 32
)

// Collector buffers audit events as the replica applies log entries. It never blocks. If the writer
// falls behind, events are dropped and counted. It is safe for concurrent use.
type Collector struct {
	nodeID    string
	wallClock func() time.Time
	wakeCh    chan struct{}

	mu sync.Mutex
	// preRestartWrittenPosition and preRestartAppliedPosition are the last record written and the last entry
	// applied before the restart.
	preRestartWrittenPosition, preRestartAppliedPosition Position
	// epoch is the epoch of the replica's state.
	epoch uint64
	// pendingChunks are all full except the last. spareChunks holds empty chunks for reuse.
	pendingChunks [][]bufferedEvent
	pendingCount  int
	spareChunks   [][]bufferedEvent
	// lastLoggedEventPosition is the position of the last event logged before the restart. It prevents duplicates when the
	// replica replays entries.
	lastLoggedEventPosition engine.Position
	appliedIndex            uint64
	lastLocalPosition       Position
	// currentACL is compared with the next ACL to describe what changed.
	currentACL       authz.ACL
	wallClockMap     replica.WallClockMap
	admissionControl admissionControl
}

var _ replica.ApplySink = (*Collector)(nil)

// bufferedEvent holds the audited fields of an event, or a complete record if eventKind is 0.
type bufferedEvent struct {
	eventKind      engine.EventKind
	mode           engine.Mode
	endReason      engine.EndReason
	ordinalInEntry uint32
	logIndex       uint64
	timeNanos      int64 // Unix time in nanoseconds
	path           string
	session        engine.SessionID
	token          engine.Token
	previousToken  engine.Token
	acquireSource  *engine.Source
	heldDuration   time.Duration
	client         *engine.Client
	revoker        *engine.Revoker
	requestOrigin  *replica.CommandOrigin
	prebuiltRecord *Record
}

// NewCollector returns a Collector that resumes after the record at lastWritten. lastApplied is the
// last entry that the node is known to have applied. Both are zero for a new log. epoch is the node's
// data epoch.
func NewCollector(node string, epoch uint64, lastWritten, lastApplied Position, wallClock func() time.Time) *Collector {
	c := &Collector{
		nodeID: node, wallClock: wallClock, wakeCh: make(chan struct{}, 1), preRestartWrittenPosition: lastWritten,
		preRestartAppliedPosition: lastApplied, lastLocalPosition: lastWritten,
	}
	c.admissionControl = admissionControl{
		eventsByAccount: map[QuotaAccount]int64{}, rejectionBuckets: map[QuotaAccount]*ratelimit.TokenBucket{},
		pendingGaps: map[QuotaAccount]*Record{},
	}
	c.switchEpoch(epoch)
	return c
}

// ResetPosition makes the collector start a new log in the given epoch.
func (c *Collector) ResetPosition(epoch uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.preRestartWrittenPosition, c.preRestartAppliedPosition, c.lastLocalPosition = Position{}, Position{}, Position{}
	c.switchEpoch(epoch)
}

// switchEpoch resumes after any records already logged for the epoch.
func (c *Collector) switchEpoch(epoch uint64) {
	c.epoch = epoch
	c.lastLoggedEventPosition = engine.Position{}
	c.appliedIndex = 0
	if c.preRestartAppliedPosition.Epoch == epoch {
		c.appliedIndex = c.preRestartAppliedPosition.Index
	}
	if last := c.preRestartWrittenPosition; last.Epoch == epoch {
		c.lastLoggedEventPosition = engine.Position{Index: last.Index, Ordinal: last.Ordinal}
		if last.Node != "" {
			c.lastLoggedEventPosition.Ordinal = ^uint32(0) // a node-local record follows all events in its log entry
		}
		c.appliedIndex = max(c.appliedIndex, last.Index)
	}
}

// actionForEvent returns the audit action for an event, or "" if the event is not audited. EventTranslator later
// refines ActionReleased into a more specific action.
func actionForEvent(k engine.EventKind, client *engine.Client) Action {
	if k == engine.EventQueued && client != nil && client.IsLease {
		return ActionLeaseQueued
	}
	switch k { //nolint:exhaustive // TestEveryEventKindIsAuditedOrExempt lists the others
	case engine.EventGranted:
		return ActionGranted
	case engine.EventConverted:
		return ActionConverted
	case engine.EventGrantEnded:
		return ActionReleased
	case engine.EventRevoking:
		return ActionRevokeRequested
	case engine.EventOrphaned:
		return ActionGrantOrphaned
	case engine.EventValueSet:
		return ActionValueSet
	case engine.EventValueCleared:
		return ActionValueCleared
	case engine.EventRulesSet:
		return ActionPolicySet
	case engine.EventACLSet:
		return ActionPermissionsSet
	case engine.EventRoutesSet:
		return ActionRoutesSet
	case engine.EventSessionOpened:
		return ActionSessionOpened
	case engine.EventSessionExpired:
		return ActionSessionExpired
	case engine.EventSessionEnded:
		return ActionSessionEnded
	default:
		return ""
	}
}

// OnApply implements replica.ApplySink.
func (c *Collector) OnApply(e *engine.Engine, a *replica.AppliedEntry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.appliedIndex = max(c.appliedIndex, a.Entry.Index)
	if a.Entry.Index < c.lastLoggedEventPosition.Index {
		return
	}
	c.wallClockMap.Record(e.Time(), a.ProposedAt)
	timeNanos := a.ProposedAt.UnixNano()
	if a.ProposedAt.IsZero() {
		timeNanos = c.wallClock().UnixNano()
	}
	for i := range a.Outcome.Events {
		ev := &a.Outcome.Events[i]
		if actionForEvent(ev.Kind, ev.Client) == "" || ev.Position.Compare(c.lastLoggedEventPosition) <= 0 {
			continue
		}
		revoker := findRevoker(ev, a.Entry.Commands)
		var account QuotaAccount
		if c.pendingCount >= fairShareQueueThreshold { // skip this on the hot path, where per-account limits do not apply
			account = accountForEvent(ev, revoker)
		}
		if !c.admitRecord(account, a.Entry.Index) {
			continue
		}
		buffered := c.allocEvent()
		buffered.eventKind = ev.Kind
		buffered.mode = ev.Mode
		buffered.endReason = ev.Reason
		buffered.logIndex = ev.Position.Index
		buffered.ordinalInEntry = ev.Position.Ordinal
		buffered.timeNanos = timeNanos
		buffered.path = ev.Path
		buffered.session = ev.Session
		buffered.token = ev.Token
		buffered.previousToken = ev.PreviousToken
		buffered.client = ev.Client
		buffered.revoker = revoker
		buffered.requestOrigin = a.CommandOrigins[ev.Command]
		switch ev.Kind { //nolint:exhaustive // the others have nothing else to record
		case engine.EventGranted, engine.EventConverted:
			buffered.acquireSource = ev.Source
			if ev.Waiter != 0 {
				buffered.requestOrigin = nil // the grant was triggered by another client's command
			}
		case engine.EventGrantEnded:
			buffered.heldDuration = c.wallClockMap.WallTimeBetween(ev.StartedAt, ev.Time)
		case engine.EventRulesSet:
			rules, _ := e.RulesOf(ev.Path)
			buffered.prebuiltRecord = &Record{Reason: formatPolicyRules(rules)}
		case engine.EventACLSet:
			list, _ := e.ACL()
			buffered.prebuiltRecord = &Record{Reason: truncateText(formatACLChanges(&c.currentACL, &list))}
			c.currentACL = list
		case engine.EventRoutesSet:
			buffered.prebuiltRecord = &Record{Reason: truncateText(formatRouteChanges(ev.Routes))}
		}
	}
	c.collectJobRunChanges(a, time.Unix(0, timeNanos))
}

// collectJobRunChanges adds an audit record for each run that was restarted or deleted, since either can cause
// a job to run twice with the same run ID.
func (c *Collector) collectJobRunChanges(a *replica.AppliedEntry, at time.Time) {
	for i, change := range a.Outcome.RunChanges {
		position := engine.Position{Index: a.Entry.Index, Ordinal: uint32(len(a.Outcome.Events) + i + 1)}
		r := recordForJobRunChange(&change, a.Entry.Commands)
		if r == nil || position.Compare(c.lastLoggedEventPosition) <= 0 || !c.admitRecord(r.QuotaAccount(), a.Entry.Index) {
			continue
		}
		r.Time = toRecordTime(at)
		r.Position = Position{Epoch: c.epoch, Index: position.Index, Ordinal: position.Ordinal}
		r.setRequestOrigin(a.CommandOrigins[change.Command])
		c.allocEvent().prebuiltRecord = r
	}
}

// findRevoker returns the operator who revoked a grant or the principal that released another principal's
// lease, if any.
func findRevoker(ev *engine.Event, commands []engine.Command) *engine.Revoker {
	if ev.Kind != engine.EventGrantEnded || ev.Reason != engine.EndReleased || ev.Command == 0 {
		return ev.Revoker
	}
	if c, ok := commands[ev.Command-1].(*engine.ReleaseLease); ok && c.Principal != ev.Client.Principal {
		return &engine.Revoker{Client: &engine.Client{Principal: c.Principal}}
	}
	return nil
}

func (c *Collector) allocEvent() *bufferedEvent {
	last := len(c.pendingChunks) - 1
	if last < 0 || len(c.pendingChunks[last]) == eventsPerChunk {
		var chunk []bufferedEvent
		if n := len(c.spareChunks); n > 0 {
			chunk, c.spareChunks = c.spareChunks[n-1], c.spareChunks[:n-1]
		} else {
			chunk = make([]bufferedEvent, 0, eventsPerChunk)
		}
		c.pendingChunks = append(c.pendingChunks, chunk)
		last++
	}
	chunk := c.pendingChunks[last]
	chunk = chunk[:len(chunk)+1]
	c.pendingChunks[last] = chunk
	c.pendingCount++
	return &chunk[len(chunk)-1]
}

// OnRestore implements replica.ApplySink. It records a gap, because snapshots do not include events. A node
// joining a restored cluster also picks up the new epoch here.
func (c *Collector) OnRestore(e *engine.Engine) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e.Epoch() != c.epoch {
		c.switchEpoch(e.Epoch())
	}
	c.currentACL, _ = e.ACL()
	if e.Index() <= c.appliedIndex {
		return
	}
	after := Position{Epoch: c.epoch, Index: c.appliedIndex}
	c.appliedIndex = e.Index()
	if last := c.lastPriorEpochPosition(); last != (Position{}) && e.Leadership() == (engine.Leadership{}) {
		// The cluster was just restored and kept its audit log, so the missing events belong to an earlier epoch.
		if last.Index >= e.Index() {
			return
		}
		after = Position{Epoch: last.Epoch, Index: last.Index}
	}
	if c.admitRecord(QuotaAccount{}, c.appliedIndex) {
		c.appendLocalRecord(&Record{
			Action: ActionGap, GapAfterPosition: &after, Reason: "this node caught up from a snapshot, which does not include events",
		})
	}
}

// lastPriorEpochPosition returns the last known position from a previous epoch, or zero.
func (c *Collector) lastPriorEpochPosition() Position {
	last := c.preRestartAppliedPosition
	if c.preRestartWrittenPosition.Compare(last) > 0 {
		last = c.preRestartWrittenPosition
	}
	if last.Epoch >= c.epoch {
		return Position{}
	}
	return last
}

// AddRecord adds a node-local record, filling in its time and position. Rejections are rate-limited because
// any client can trigger them.
func (c *Collector) AddRecord(r Record) {
	c.mu.Lock()
	defer c.mu.Unlock()
	account := r.QuotaAccount()
	if r.Action == ActionRejected || r.Action == ActionConnectionRejected {
		now := c.wallClock()
		if !c.admissionControl.allowRejectionRecord(account, now) {
			c.admissionControl.countDropped(account, positionBeforeEntry(c.epoch, c.appliedIndex), now)
			return
		}
		if gap := c.admissionControl.pendingGaps[account]; gap != nil {
			r.LostRecords = gap.LostRecords
			delete(c.admissionControl.pendingGaps, account)
		}
	}
	r.Path = truncateText(r.Path)
	r.Client = truncateText(r.Client)
	r.Reason = truncateText(r.Reason)
	if c.admitRecord(account, c.appliedIndex) {
		c.appendLocalRecord(&r)
	}
}

// maxTextBytes limits the length of unvalidated strings, such as the names in a rejected certificate.
const maxTextBytes = 512

func truncateText(text string) string {
	if len(text) <= maxTextBytes {
		return text
	}
	return strings.ToValidUTF8(text[:maxTextBytes], "") + "..."
}

func (c *Collector) appendLocalRecord(r *Record) {
	next := Position{Epoch: c.epoch, Index: c.appliedIndex, Ordinal: 1, Node: c.nodeID}
	if c.lastLocalPosition.Node != "" && c.lastLocalPosition.Epoch == next.Epoch && c.lastLocalPosition.Index == next.Index {
		next.Ordinal = c.lastLocalPosition.Ordinal + 1
	}
	c.lastLocalPosition = next
	r.Position = next
	r.Time = toRecordTime(c.wallClock())
	c.allocEvent().prebuiltRecord = r
}

// toRecordTime converts t to UTC with millisecond precision.
func toRecordTime(t time.Time) time.Time { return t.UTC().Truncate(time.Millisecond) }

func accountForEvent(ev *engine.Event, cause *engine.Revoker) QuotaAccount {
	var principal, by string
	if ev.Client != nil {
		principal = ev.Client.Principal
	}
	if cause != nil && !isKeyDrop(ev.Client, cause) {
		by = cause.Principal
	}
	return newQuotaAccount(actionForEvent(ev.Kind, ev.Client), principal, by)
}

func positionBeforeEntry(epoch, index uint64) Position {
	return Position{Epoch: epoch, Index: index - min(index, 1)}
}

// admitRecord reports whether a record fits in the buffer. If so it wakes the writer, and otherwise it
// counts the record as dropped.
func (c *Collector) admitRecord(a QuotaAccount, index uint64) bool {
	if !c.admissionControl.tryAdmit(a, c.pendingCount) {
		c.admissionControl.countDropped(a, positionBeforeEntry(c.epoch, index), c.wallClock())
		return false
	}
	if c.pendingCount == 0 {
		select {
		case c.wakeCh <- struct{}{}:
		default: // a signal is already pending
		}
	}
	return true
}

// DroppedCount returns how many records were dropped since the process started.
func (c *Collector) DroppedCount() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.admissionControl.droppedCount
}

// WakeCh returns a channel that is signaled when events are ready for TakeBatch.
func (c *Collector) WakeCh() <-chan struct{} { return c.wakeCh }

// EventBatch holds collected events.
type EventBatch struct {
	chunks     [][]bufferedEvent
	eventCount int
	epoch      uint64
	// LastAppliedPosition is the position of the last log entry that the collector has processed.
	LastAppliedPosition Position
}

// Len returns the number of records in the batch.
func (b *EventBatch) Len() int { return b.eventCount }

// TakeBatch returns the events collected since the previous call. It reuses the memory of the done
// batch, which may be empty and must not be used afterward. If last is true, it also flushes all
// pending gap records.
func (c *Collector) TakeBatch(done EventBatch, last bool) EventBatch {
	for _, chunk := range done.chunks {
		clear(chunk)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, gap := range c.admissionControl.takePendingGaps(c.wallClock(), last) {
		c.appendLocalRecord(gap)
	}
	for _, chunk := range done.chunks {
		if len(c.spareChunks) == maxSpareChunks {
			break
		}
		c.spareChunks = append(c.spareChunks, chunk[:0])
	}
	taken := EventBatch{chunks: c.pendingChunks, eventCount: c.pendingCount, epoch: c.epoch, LastAppliedPosition: Position{
		Epoch: c.epoch, Index: c.appliedIndex,
	}}
	c.pendingChunks, c.pendingCount = nil, 0
	return taken
}
