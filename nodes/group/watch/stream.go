package watch

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/api/lockpath"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/api/routes"
	"lockstep/engine"
	"lockstep/engine/authz"
	"lockstep/transport"
)

// Source provides the state for a watch's initial snapshot. *replica.Replica implements it.
type Source interface {
	// Locked calls f while holding the lock that excludes Apply and all sinks.
	Locked(f func(e *engine.Engine))
}

// Stream is the subset of transport.Stream that is needed to send frames to a watcher.
type Stream interface {
	io.Writer
	CloseWrite() error
	Reset()
	SetWriteDeadline(t time.Time) error
}

// Deps holds the dependencies for serving a stream. All fields are required.
type Deps struct {
	Source Source
	// Recovered reports whether Source has caught up to its state before the last restart.
	Recovered func() bool
	Clock     clockwork.Clock
	// Node is the name of this node.
	Node string
	// Principal is the watcher's principal.
	Principal string
	// ACL returns the node's current access control list, or nil if none is set. The pointer only
	// changes when the list does.
	ACL func() *authz.ACL
	// ACLVersion returns the version of the current access control list.
	ACLVersion func() uint64
	// Confirm waits until the hub has the events for every command acknowledged more than maxAge before
	// the call. It returns a problem if it cannot verify this, and must return within a few seconds.
	Confirm func(maxAge time.Duration) *lockstepv1.Problem
	// Operator reports whether the watcher may use the capacity reserved for operators.
	Operator func() bool
	// Bug is called with the recovered value if handling a request panics. The stream is then closed.
	Bug func(bug any)
}

// Serve handles a watch stream until the client closes it, it fails, or ctx is canceled. The stream is
// closed or reset on return.
func (h *Hub) Serve(ctx context.Context, deps Deps, dst Stream, frames *transport.FrameReader) {
	p := newPump(h, deps, dst)
	orders := make(chan *lockstepv1.WatchRequest, commands)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		p.run(ctx, orders)
	}()
	err := p.read(frames, orders, ended)
	if !errors.Is(err, io.EOF) {
		dst.Reset()
	}
	close(orders)
	<-ended
}

// read decodes the client's requests and sends them on the orders channel until the stream is closed.
func (p *pump) read(frames *transport.FrameReader, orders chan<- *lockstepv1.WatchRequest, ended <-chan struct{}) error {
	for {
		request := new(lockstepv1.WatchRequest)
		if err := transport.ReadMessage(frames, request); err != nil {
			return err
		}
		if stop := request.GetStop(); stop != nil {
			p.stopping.Store(stop.GetWatch())
		} else {
			p.stopping.CompareAndSwap(request.GetStart().GetWatch(), 0) // watch IDs can be reused
		}
		select {
		case orders <- request:
		case <-ended:
			return io.ErrClosedPipe
		}
	}
}

// pump delivers events to a stream's watches. All fields except stopping and usage are owned by its goroutine.
//
// All watches on a stream share one cursor into the history, so each event is examined only once. A
// watch that starts earlier catches up to the cursor first. Nothing is buffered for a slow watcher;
// its cursor simply falls behind until the events are dropped.
type pump struct {
	hub  *Hub
	deps Deps
	dst  Stream
	// stopping is the ID of the watch that the client most recently asked to stop, or 0. It is set
	// before the stop request is queued, so that it can interrupt a watch that is catching up.
	stopping atomic.Uint64

	// initial holds the watches that start before any event is sent.
	initial []*lockstepv1.StartWatch
	watches map[uint64]*watch
	usage   usage
	// under indexes the prefix watches by path, and at indexes the exact-match watches.
	under, at map[string][]*watch
	// marks caches the hashes of all watched prefixes. It is reset to nil when a watch is added or removed.
	marks []uint16
	// cursor is the sequence number of the next event to examine. through is the log position up to
	// which every event has been examined.
	cursor  uint64
	through engine.Position
	// touched holds the watches with unsent events.
	touched []*watch
	out     []byte
	// scratch holds the buffers borrowed for the current time slice. It is nil while the stream is not running.
	scratch *scratch
	// of caches the watcher's permissions, and acl is the list that they were computed from.
	of  *authz.PrincipalAccess
	acl *authz.ACL
	// broken is the first error that made the stream unusable.
	broken error
	// load tracks the principal's CPU usage. began is when the current time slice started, and work is
	// the CPU time that has not been charged to the principal yet.
	load  *workload
	began time.Time
	work  time.Duration
	// closed signals that the connection has closed.
	closed <-chan struct{}
	// finished is set when the client has closed the stream.
	finished     bool
	confirmation confirmation
}

// scratch holds buffers that a stream borrows from the Hub for one time slice.
type scratch struct {
	events []engine.Event
	// said and encoded cache the last message and its encoding, since many watches often receive the same events.
	said           *lockstepv1.WatchEvents
	encoded, frame []byte
}

// watch holds the state of a single watch on a stream.
type watch struct {
	id     uint64
	prefix string
	exact  bool
	// after is the log position after which the watch starts. from is the corresponding event sequence number.
	after engine.Position
	from  uint64
	// told is the last position reported to the watcher.
	told    engine.Position
	pending []*lockstepv1.Event
	// routes is the routing table as of the last event examined, or nil.
	routes *routes.Table
}

func newPump(h *Hub, deps Deps, dst Stream) *pump {
	return &pump{
		hub: h, deps: deps, dst: dst, watches: make(map[uint64]*watch), usage: usage{principal: deps.Principal},
		under: make(map[string][]*watch), at: make(map[string][]*watch), load: h.limiter.enter(deps.Principal),
	}
}

func (p *pump) run(ctx context.Context, orders <-chan *lockstepv1.WatchRequest) {
	defer p.hub.release(&p.usage)
	progress := p.deps.Clock.NewTicker(p.hub.cfg.Progress)
	defer progress.Stop()
	defer p.hub.limiter.leave(p.load)
	p.closed = ctx.Done()
	p.beginSlice()
	defer func() {
		p.endSlice()
		p.hub.limiter.spend(p.load, p.work, p.deps.Clock.Now(), p.cursor) // any resulting pause delays the principal's next stream
	}()
	p.startInitial()
	for p.broken == nil && p.advance() == nil && p.confirm() == nil {
		p.next(orders, progress.Chan())
		if p.finished {
			p.dst.CloseWrite()
			return
		}
		if p.flush() != nil {
			break
		}
	}
	p.dst.Reset()
}

// startInitial starts the watches in a WatchSet. The cursor does not advance in between, so watches
// resuming from the same position catch up together.
func (p *pump) startInitial() {
	for batch := range slices.Chunk(p.initial, startsPerSlice) {
		for _, start := range batch {
			if p.broken != nil {
				return
			}
			p.handleRequest(&lockstepv1.WatchRequest{Body: &lockstepv1.WatchRequest_Start{Start: start}})
		}
		p.broken = p.flush()
	}
}

// next blocks until a request arrives, a timer fires or new events are available. It handles requests
// and timers itself. The caller must call advance to deliver events.
func (p *pump) next(orders <-chan *lockstepv1.WatchRequest, progress <-chan time.Time) {
	more, do := p.more(), func() {}
	p.endSlice()
	select {
	case request, open := <-orders:
		p.finished = !open
		if open {
			do = func() { p.handleRequest(request) }
		}
	case <-more:
	case <-p.confirmation.due:
		p.confirmation.owed = 1
	case problem := <-p.confirmation.proof:
		do = func() { p.proved(problem) }
	case <-progress:
		do = p.reportProgress
	case <-p.closed:
		p.broken = errStopped
	}
	p.beginSlice()
	if p.broken == nil {
		do()
	}
}

// more returns a channel that is closed when new events are available, or nil if the stream has no watches.
func (p *pump) more() <-chan struct{} {
	if len(p.watches) == 0 {
		return nil
	}
	if changed := p.hub.Wait(p.cursor); changed != nil {
		return changed
	}
	return closedChannel
}

var closedChannel = func() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// advance reads the next events from the history and sends them to the watches.
func (p *pump) advance() error {
	if len(p.watches) == 0 {
		return nil
	}
	if next, through, nothing := p.skip(); nothing {
		p.refreshPermissions()
		p.cursor, p.through = next, through
		return p.flush()
	}
	events, next, through, err := p.hub.Read(p.cursor, p.scratch.events)
	if err != nil {
		p.endAll(lockstepv1.WatchEnded_REASON_TOO_SLOW)
		return p.flush()
	}
	p.refreshPermissions() // must follow Read, since the events may be newer than an ACL change
	for i, given := 0, 0; i < len(events); i++ {
		if given >= maxDeliveries || i > 0 && events[i].Routes != nil { // flush earlier events before a routing change closes watches
			next, through = p.cursor+uint64(i), events[i-1].Position
			break
		}
		given += p.distribute(p.cursor+uint64(i), &events[i])
	}
	p.cursor, p.through = next, through
	p.sendTouched(through)
	return p.flush()
}

// skip calls Hub.Skip with the stream's watched prefixes.
func (p *pump) skip() (next uint64, through engine.Position, nothing bool) {
	if len(p.under[lockpath.Root]) > 0 {
		return 0, engine.Position{}, false
	}
	if p.marks == nil {
		for _, index := range []map[string][]*watch{p.under, p.at} {
			for prefix := range index {
				p.marks = append(p.marks, markOf(prefix))
			}
		}
		slices.Sort(p.marks)
		p.marks = slices.Compact(p.marks)
	}
	return p.hub.Skip(p.cursor, p.marks)
}

// distribute queues an event for every matching watch and returns the number of matches.
func (p *pump) distribute(number uint64, e *engine.Event) (given int) {
	if e.Routes != nil {
		p.reroute(number, e)
	}
	if !visible(p.of, e) {
		return 0
	}
	var message *lockstepv1.Event
	give := func(watches []*watch) {
		given += len(watches)
		for _, w := range watches {
			if number >= w.from {
				message = p.give(w, e, message)
			}
		}
	}
	give(p.at[e.Path])
	if len(p.under) > 0 {
		for prefix := range lockpath.Prefixes(e.Path) {
			give(p.under[prefix])
		}
	}
	return given
}

// send adds a frame to the next write.
func (p *pump) send(frame *lockstepv1.WatchFrame) {
	out, err := transport.AppendMessage(p.out, frame)
	p.out, p.broken = out, cmp.Or(p.broken, err)
}

// flush writes the buffered frames, blocking for at most WriteTimeout.
func (p *pump) flush() error {
	if p.broken != nil || len(p.out) == 0 {
		return p.broken
	}
	p.endSlice()
	defer p.beginSlice()
	p.work += time.Duration(len(p.out)) * byteWork
	if err := p.dst.SetWriteDeadline(p.deps.Clock.Now().Add(p.hub.cfg.WriteTimeout)); err != nil {
		return err
	}
	_, err := p.dst.Write(p.out)
	p.out = p.out[:0]
	if cap(p.out) > keptBuffer {
		p.out = nil
	}
	return err
}

// beginSlice starts a time slice, after waiting for the principal's CPU budget and a worker slot. If
// the connection closes while the stream is throttled, it sets p.broken and the caller must stop.
func (p *pump) beginSlice() {
	p.load.working <- struct{}{}
	if pause := p.hub.limiter.spend(p.load, p.work+sliceWork, p.deps.Clock.Now(), p.cursor); pause > 0 {
		timer := p.deps.Clock.NewTimer(pause)
		select {
		case <-timer.Chan():
		case <-p.closed:
			timer.Stop()
			p.broken = errStopped
		}
	}
	p.hub.workers.Acquire(p.deps.Principal)
	p.work = 0
	p.scratch = <-p.hub.scratches
	p.began = p.deps.Clock.Now()
}

// endSlice records the CPU time used and releases the worker slot. It must be called before the stream
// waits or writes.
func (p *pump) endSlice() {
	p.work += min(p.deps.Clock.Since(p.began), maxSliceWork)
	p.hub.scratches <- p.scratch
	p.scratch = nil
	p.hub.workers.Release()
	<-p.load.working
}
