package watch

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"lockstep/api/lockpath"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/internal/testprobe"
	"lockstep/nodes/protoconv"
	"lockstep/transport"
)

func (p *pump) handleRequest(request *lockstepv1.WatchRequest) {
	defer func() {
		if bug := recover(); bug != nil {
			p.deps.Bug(bug)
			p.broken = errBug
		}
	}()
	switch body := request.GetBody().(type) {
	case *lockstepv1.WatchRequest_Start:
		p.start(body.Start)
	case *lockstepv1.WatchRequest_Stop:
		p.end(body.Stop.GetWatch(), lockstepv1.WatchEnded_REASON_STOPPED, "")
	case *lockstepv1.WatchRequest_Confirm:
		p.confirmation.owed++
	case nil:
		// Ignore unknown request types from newer clients. Sending an error would require a watch ID.
	}
}

func (p *pump) start(request *lockstepv1.StartWatch) {
	p.refreshPermissions()
	if err := p.check(request); err != nil {
		p.end(request.GetWatch(), lockstepv1.WatchEnded_REASON_INVALID, err.Error())
		return
	}
	if !p.covers(request.GetPrefix(), request.GetExact()) {
		p.ended(request.GetWatch(), lockstepv1.WatchEnded_REASON_FORBIDDEN, p.forbids(request.GetPrefix()))
		return
	}
	if len(p.watches) >= p.hub.cfg.Watches {
		full := fmt.Sprintf("this stream has reached its limit of %d watches: stop unused watches or watch a common prefix", len(p.watches))
		p.ended(request.GetWatch(), lockstepv1.WatchEnded_REASON_QUOTA, full)
		return
	}
	if err := p.hub.enter(&p.usage, p.acl.PrincipalQuota(p.deps.Principal).Watches, p.deps.Operator); err != nil {
		p.ended(request.GetWatch(), lockstepv1.WatchEnded_REASON_QUOTA, err.Error())
		return
	}
	if !p.begin(request) {
		p.hub.leave(&p.usage)
	}
}

// begin starts a watch that is already registered with the hub. It returns false if the watch failed to start.
func (p *pump) begin(request *lockstepv1.StartWatch) bool {
	w := &watch{id: request.GetWatch(), prefix: request.GetPrefix(), exact: request.GetExact()}
	var listing *engine.FilteredView
	var err error
	switch {
	case request.GetWithListing():
		if !p.mayList() {
			return false
		}
		defer func() { <-p.load.listing }()
		listing, err = p.snapshot(w)
	case request.GetAfterPosition() != nil:
		w.after = protoconv.FromPosition(request.GetAfterPosition())
		w.from, err = p.hub.Seek(w.after)
	default:
		w.after = p.hub.Head()
		w.from, err = p.hub.Seek(w.after)
	}
	if errors.Is(err, errNoData) {
		p.ended(w.id, lockstepv1.WatchEnded_REASON_STOPPED, err.Error())
		return false
	}
	if err != nil {
		p.ended(w.id, lockstepv1.WatchEnded_REASON_HISTORY_GONE, err.Error())
		return false
	}
	w.routes = p.hub.routesBefore(w.from)
	if !w.served() {
		p.rejectForeign(w)
		return false
	}
	w.told = w.after
	p.send(&lockstepv1.WatchFrame{Watch: w.id, Body: &lockstepv1.WatchFrame_Started{
		Started: &lockstepv1.WatchStarted{Position: protoconv.Position(w.after), Routes: p.partialRoutes(w)},
	}})
	if listing != nil && p.list(w, listing) != nil {
		return false // the stream has failed; the next write returns the error
	}
	return p.join(w)
}

// check validates a request.
func (p *pump) check(request *lockstepv1.StartWatch) error {
	_, twice := p.watches[request.GetWatch()]
	switch {
	case request.GetWatch() == 0:
		return errors.New("invalid watch ID 0: IDs start at 1")
	case twice:
		return fmt.Errorf("watch %d is already running on this stream", request.GetWatch())
	case request.GetWithListing() && request.GetAfterPosition() != nil:
		return errors.New("cannot request both a listing and a resume position")
	case request.GetPrefix() == lockpath.Root && !request.GetExact():
		return nil
	}
	return lockpath.Validate(request.GetPrefix())
}

// mayList waits until the principal is allowed to receive another initial snapshot (see maxListings).
// It returns false if the connection closes first.
func (p *pump) mayList() bool {
	select {
	case p.load.listing <- struct{}{}:
		return true
	default:
	}
	p.endSlice()
	defer p.beginSlice()
	select {
	case p.load.listing <- struct{}{}:
		return true
	case <-p.closed:
		p.broken = errStopped
		return false
	}
}

// snapshot returns a view of the current state and positions the watch at the first event after it. It
// returns errNoData if the node has not loaded its state yet.
func (p *pump) snapshot(w *watch) (view *engine.FilteredView, err error) {
	if !p.deps.Recovered() {
		return nil, errNoData
	}
	p.deps.Source.Locked(func(e *engine.Engine) {
		if e.Index() == 0 {
			err = errNoData
			return
		}
		view = e.View().FilterFor(p.deps.Principal)
		w.after = endOf(e.Index())
		w.from, err = p.hub.Seek(w.after)
	})
	return view, err
}

// list sends the initial snapshot of the watched locks. It writes each frame immediately, because the
// snapshot may be too large to buffer.
func (p *pump) list(w *watch, view *engine.FilteredView) error {
	list, size := p.newList(w, view.Time()), 0
	send := func(more bool) error {
		list.More = more
		p.send(&lockstepv1.WatchFrame{Watch: w.id, Body: &lockstepv1.WatchFrame_Listing{Listing: list}})
		list, size = p.newList(w, view.Time()), 0
		return p.flush()
	}
	for lock := range view.LockChunks(w.prefix, "", recordHolders) {
		if w.exact && lock.Path != w.prefix {
			break // the exact path sorts first, so only descendants remain
		}
		if len(list.Locks) >= p.hub.cfg.ListingLocks || size >= listingBytes {
			if err := send(true); err != nil {
				return err
			}
		}
		list.Locks = append(list.Locks, protoconv.Lock(&lock, view.Time(), view.IsLease))
		size += (1+len(lock.Holders)+len(lock.LockDelays))*eventBytes + len(lock.Path) + valueBytes(lock.Value)
	}
	return send(false)
}

func (p *pump) newList(w *watch, now engine.LogTime) *lockstepv1.LockList {
	info := &lockstepv1.ReadInfo{Node: p.deps.Node, Position: protoconv.Position(w.after), StalenessNs: -1, NowNs: uint64(now)}
	info.Routes = p.partialRoutes(w)
	for _, m := range p.hub.marks() {
		info.ClockMarks = append(info.ClockMarks, protoconv.ClockMark(m.From, m.At))
	}
	return &lockstepv1.LockList{ReadInfo: info}
}

// join catches a watch up to the stream's cursor and then adds it to the stream. It returns false if
// the watch was closed first.
func (p *pump) join(w *watch) bool {
	if len(p.watches) == 0 {
		p.cursor, p.through = w.from, w.after
	}
	if w.from < p.cursor {
		testprobe.Reached(testprobe.WatchJoinedFromBehind)
	}
	for number := w.from; number < p.cursor; {
		if p.stopping.Load() == w.id { // don't block the other watches to catch up a canceled one
			p.ended(w.id, lockstepv1.WatchEnded_REASON_STOPPED, "")
			return false
		}
		limit := min(uint64(cap(p.scratch.events)), p.cursor-number)
		events, next, through, err := p.hub.Read(number, p.scratch.events[:0:limit])
		if err != nil {
			p.ended(w.id, lockstepv1.WatchEnded_REASON_TOO_SLOW, err.Error())
			return false
		}
		p.refreshPermissions()
		for i := range events {
			if events[i].Routes != nil && !w.reroute(&events[i]) {
				p.sendTouched(events[max(i-1, 0)].Position)
				p.moved(w)
				return false
			}
			if w.concerns(&events[i]) && visible(p.of, &events[i]) {
				p.give(w, &events[i], nil)
			}
		}
		p.sendTouched(through)
		if p.flush() != nil {
			return false
		}
		number = next
	}
	if !p.covers(w.prefix, w.exact) { // the watcher lost its permission while catching up
		p.ended(w.id, lockstepv1.WatchEnded_REASON_FORBIDDEN, p.forbids(w.prefix))
		return false
	}
	w.from = max(w.from, p.cursor)
	p.watches[w.id] = w
	index := p.index(w)
	index[w.prefix] = append(index[w.prefix], w)
	p.marks = nil
	return true
}

func (p *pump) index(w *watch) map[string][]*watch {
	if w.exact {
		return p.at
	}
	return p.under
}

func (w *watch) concerns(e *engine.Event) bool {
	if w.exact {
		return e.Path == w.prefix
	}
	return lockpath.Contains(w.prefix, e.Path)
}

// give queues an event for w. message is the event's protobuf form, or nil if it has not been
// converted yet. give returns it for reuse with the next watch.
func (p *pump) give(w *watch, e *engine.Event, message *lockstepv1.Event) *lockstepv1.Event {
	// Skip events that the watcher already received from a more up-to-date node.
	if e.Position.Compare(w.after) <= 0 {
		testprobe.Reached(testprobe.WatchKnewMoreThanTheNode)
		return message
	}
	if w.isForeign(e) {
		return message
	}
	if message == nil {
		message = protoconv.Event(e)
		if e.Client != nil && (e.Mode != 0 || e.Path == "") {
			message.Label = e.Client.Label // any recipient could also get the label by listing locks
		}
		if at := p.hub.clock(e.Time); !at.IsZero() {
			message.WallTimeNs = at.UnixNano()
		}
	}
	if len(w.pending) == 0 {
		p.touched = append(p.touched, w)
	}
	w.pending = append(w.pending, message)
	return message
}

// sendTouched sends all unsent events. through is the position up to which every event has been
// examined.
func (p *pump) sendTouched(through engine.Position) {
	for _, w := range p.touched {
		for unsent := w.pending; len(unsent) > 0; {
			n := min(len(unsent), p.hub.cfg.FrameEvents)
			events := unsent[:n]
			unsent = unsent[n:]
			told := protoconv.FromPosition(events[n-1].GetPosition())
			if len(unsent) == 0 {
				told = through
			}
			p.sendEvents(w, events, told)
			if len(p.out) < writeBytes {
				continue
			}
			p.broken = p.flush()
			if p.broken != nil {
				return // the next flush returns the error
			}
		}
		clear(w.pending)
		w.pending = w.pending[:0]
		if cap(w.pending) > keptEvents {
			w.pending = nil
		}
	}
	clear(p.touched)
	p.touched = p.touched[:0]
}

// sendEvents sends events to a watch. Watches that get the same events share the encoding.
func (p *pump) sendEvents(w *watch, events []*lockstepv1.Event, through engine.Position) {
	w.told = through
	s := p.scratch
	if s.said == nil || protoconv.FromPosition(s.said.GetThroughPosition()) != through || !slices.Equal(s.said.GetEvents(), events) {
		said := &lockstepv1.WatchEvents{Events: slices.Clone(events), ThroughPosition: protoconv.Position(through)}
		encoded, err := proto.MarshalOptions{}.MarshalAppend(s.encoded[:0], said)
		if err != nil {
			s.said, p.broken = nil, cmp.Or(p.broken, err)
			return
		}
		s.said, s.encoded = said, encoded
	}
	// Encode the WatchFrame by hand to reuse the encoded events. Field 1 is the watch ID, and field 5
	// holds the events.
	frame := protowire.AppendVarint(protowire.AppendTag(s.frame[:0], 1, protowire.VarintType), w.id)
	s.frame = protowire.AppendBytes(protowire.AppendTag(frame, 5, protowire.BytesType), s.encoded)
	p.out = transport.AppendFrame(p.out, s.frame)
}

// reportProgress sends the current position to idle watches, so that they can resume from there
// instead of from their last event.
func (p *pump) reportProgress() {
	for _, id := range p.ids() {
		if w := p.watches[id]; w.told.Compare(p.through) < 0 {
			p.sendEvents(w, nil, p.through)
		}
	}
}

// ids returns the IDs of all watches in ascending order, so that runs are reproducible.
func (p *pump) ids() []uint64 {
	ids := make([]uint64, 0, len(p.watches))
	for id := range p.watches {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return ids
}

// endAll closes all watches after the client has fallen too far behind.
func (p *pump) endAll(reason lockstepv1.WatchEnded_Reason) {
	for _, id := range p.ids() {
		p.end(id, reason, ErrGap.Error())
		p.hub.count(func(s *Stats) { s.TooSlow++ })
	}
}

// end removes a watch, if it exists, and sends the reason to the watcher.
func (p *pump) end(id uint64, reason lockstepv1.WatchEnded_Reason, detail string) {
	p.remove(id)
	p.ended(id, reason, detail)
}

// remove removes a watch, if it exists.
func (p *pump) remove(id uint64) {
	if w := p.watches[id]; w != nil {
		delete(p.watches, id)
		p.hub.leave(&p.usage)
		p.marks = nil
		index := p.index(w)
		rest := slices.DeleteFunc(index[w.prefix], func(other *watch) bool { return other == w })
		if len(rest) == 0 {
			delete(index, w.prefix)
		} else {
			index[w.prefix] = rest
		}
	}
}

// ended sends a WatchEnded frame.
func (p *pump) ended(id uint64, reason lockstepv1.WatchEnded_Reason, detail string) {
	p.send(&lockstepv1.WatchFrame{Watch: id, Body: &lockstepv1.WatchFrame_Ended{
		Ended: &lockstepv1.WatchEnded{Reason: reason, OldestPosition: protoconv.Position(p.hub.Oldest()), Detail: detail},
	}})
}
