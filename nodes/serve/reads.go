package serve

import (
	"context"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/group/leadership"
	"lockstep/nodes/group/propose"
	"lockstep/nodes/share"
	"lockstep/nodes/wire"
)

const (
	// DefaultPage is the default number of items in a page of a listing.
	DefaultPage = 1000
	// MaxPage is the maximum number of items in a page.
	MaxPage = 10_000
	// pageBytes is the approximate size at which a page ends even if it has few items. Others wait while the node prepares
	// and sends it.
	pageBytes = 64 << 10
	// recordBytes is the approximate size of a lock, holder or waiter on the wire, without paths
	// and labels.
	recordBytes = 96
)

// beside runs a read concurrently with later requests on the stream. It refuses the request with this id
// if the client's principal has too many reads in progress.
func (o *opsStream) beside(id uint64, read func()) {
	if !o.awaitRead() {
		o.problem(id, o.server.problem(propose.ErrFull))
		return
	}
	if err := o.conn.account.Take(share.Reads, 1); err != nil {
		<-o.reads
		o.problem(id, exhausted(err))
		o.pause = pauseAfterRefusal
		return
	}
	go func() {
		defer func() {
			o.conn.account.Add(share.Reads, -1)
			<-o.reads
		}()
		read()
	}()
}

// awaitRead waits until the stream may have another read in progress. It never waits for a relayed stream and
// returns false instead: what the node does not read there would block its connection with the other node.
func (o *opsStream) awaitRead() bool {
	if !o.conn.relay {
		o.reads <- struct{}{}
		return true
	}
	select {
	case o.reads <- struct{}{}:
		return true
	default:
		return false
	}
}

// confirmed returns when a linearizable read may be served: after a quorum check that began after
// this call, and after the engine has applied every entry committed by then.
func (o *opsStream) confirmed(t *leadership.Leadership) error {
	done := make(chan error, 1)
	t.Confirm(true, func(readIndex uint64, err error) {
		if err != nil {
			done <- err
			return
		}
		o.server.replica.WhenReached(readIndex, func() { done <- nil })
	})
	select {
	case err := <-done:
		return err
	case <-o.ctx.Done():
		return context.Cause(o.ctx)
	}
}

// linearizable answers a read after a quorum check.
func (o *opsStream) linearizable(t *leadership.Leadership, f *lockstepv1.ClientFrame) {
	large, counted := o.isLarge(f), time.Duration(0)
	if large {
		var goesOn bool
		if counted, goesOn = o.afford(); !goesOn {
			return
		}
	}
	err := o.confirmed(t)
	if err == nil && !t.Valid() {
		err = errLeadershipOver // remaining hold times depend on the leadership's log clock
	}
	switch {
	case err != nil:
		o.conn.account.Worked(0, counted, o.server.clocks.Mono.Now())
		o.problem(f.GetId(), o.server.problem(err))
	case large:
		o.large(f.GetId(), counted, func() { o.answerRead(t, f) })
	default:
		o.answerRead(t, f)
	}
}

// isLarge reports whether the answer to a read may be large.
func (o *opsStream) isLarge(f *lockstepv1.ClientFrame) bool {
	switch b := f.GetBody().(type) {
	case *lockstepv1.ClientFrame_GetSession:
		info, _ := o.server.replica.View().Session(engine.SessionID(b.GetSession.GetSession()))
		return info.Grants+info.Waiters > largeSession
	case *lockstepv1.ClientFrame_Validate:
		return false
	default:
		return true
	}
}

func (o *opsStream) answerRead(t *leadership.Leadership, f *lockstepv1.ClientFrame) {
	defer o.survive(f.GetId())
	switch b := f.GetBody().(type) {
	case *lockstepv1.ClientFrame_GetSession:
		o.sessionState(t, f.GetId(), engine.SessionID(b.GetSession.GetSession()))
	case *lockstepv1.ClientFrame_Validate:
		o.validate(t, f.GetId(), b.Validate)
	default:
		o.list(f, &lockstepv1.ReadInfo{Linearizable: true}, t)
	}
}

// remaining returns the rest of a hold in nanoseconds, by the leader's log clock. It returns 0 if
// the hold is unlimited, and 1 if the hold has run out but has not been ended yet.
func remaining(until, now engine.LogTime) int64 {
	if until == 0 {
		return 0
	}
	return max(int64(until-now), 1)
}

// sessionState answers from a view, because a session may hold 100,000 locks.
func (o *opsStream) sessionState(t *leadership.Leadership, id uint64, session engine.SessionID) {
	view, now := o.server.replica.View(), t.Now()
	info, found := view.Session(session)
	if !found {
		o.send(wire.Answer(id, &engine.Refused{
			Reason: engine.ReasonSessionUnknown, Detail: "the session has expired or ended and is gone; open a new one",
		}))
		return
	}
	state := &lockstepv1.SessionState{
		Session: wire.Session(&info), Position: wire.Position(engine.Position{Index: view.Index(), N: ^uint32(0)}),
	}
	for _, g := range view.SessionGrants(session) {
		state.Grants = append(state.Grants, &lockstepv1.HeldGrant{Grant: wire.Grant(&g), HoldRemainingNs: remaining(g.Until, now)})
	}
	for _, w := range view.SessionWaiters(session) {
		state.Waiters = append(state.Waiters, wire.Waiter(&w))
	}
	for _, w := range view.SessionEnded(session) {
		state.Ended = append(state.Ended, wire.WaitOutcome(&w))
	}
	o.send(&lockstepv1.NodeFrame{Id: id, Body: &lockstepv1.NodeFrame_SessionState{SessionState: state}})
}

func (o *opsStream) validate(t *leadership.Leadership, id uint64, v *lockstepv1.Validate) {
	answer := &lockstepv1.Validated{}
	o.server.replica.Read(func(e *engine.Engine) {
		now := t.Now()
		answer.Position = wire.Position(engine.Position{Index: e.Index(), N: ^uint32(0)})
		g, ok := e.FindGrant(v.GetPath(), engine.SessionID(v.GetSession()), engine.OwnerID(v.GetOwner()))
		if !ok || uint64(g.Token) != v.GetToken() {
			return
		}
		answer.Held, answer.Grant, answer.HoldRemainingNs = true, wire.Grant(&g), remaining(g.Until, now)
	})
	if !answer.GetHeld() {
		o.server.failedValidations.Add(1)
	}
	o.send(&lockstepv1.NodeFrame{Id: id, Body: &lockstepv1.NodeFrame_Validated{Validated: answer}})
}

// list answers a listing from a view, so that it blocks nothing else. t is nil if this node does not lead. The view's own
// time does not advance while nothing is written, so without the leadership's clock recent grants would appear to have been
// held for no time.
func (o *opsStream) list(f *lockstepv1.ClientFrame, info *lockstepv1.ReadInfo, t *leadership.Leadership) {
	view, clocks := o.view(), o.server.replica.Clocks()
	clock := view.Time()
	if t != nil {
		clock = max(clock, t.Now())
	} else if !clocks.At(clock).IsZero() { // log time may stand still, and the time of day does not
		clocks.Note(clock, o.server.clocks.Wall())
		clock++
	}
	if refused := hidden(view, f); refused != nil {
		o.send(wire.Answer(f.GetId(), refused))
		return
	}
	info.Node = o.server.id.Node
	info.Position = wire.Position(engine.Position{Index: view.Index(), N: ^uint32(0)})
	for _, m := range clocks.Marks() {
		info.Clocks = append(info.Clocks, wire.ClockMark(m.From, m.At))
	}
	answer := &lockstepv1.NodeFrame{Id: f.GetId()}
	switch b := f.GetBody().(type) {
	case *lockstepv1.ClientFrame_ListLocks:
		answer.Body = &lockstepv1.NodeFrame_LockList{LockList: locks(view, clock, b.ListLocks, info)}
	case *lockstepv1.ClientFrame_ListSessions:
		answer.Body = &lockstepv1.NodeFrame_SessionList{SessionList: sessions(view, b.ListSessions, info, o.describe(t, view))}
	case *lockstepv1.ClientFrame_ListWaiters:
		answer.Body = &lockstepv1.NodeFrame_WaiterList{WaiterList: waiters(view, b.ListWaiters, info)}
	case *lockstepv1.ClientFrame_ListRules:
		answer.Body = &lockstepv1.NodeFrame_RuleList{RuleList: rules(view, b.ListRules, info)}
	case *lockstepv1.ClientFrame_ListDeadlocks:
		answer.Body = &lockstepv1.NodeFrame_DeadlockList{DeadlockList: deadlocks(view, info)}
	case *lockstepv1.ClientFrame_GetAcl:
		operator := o.server.operators.Operator(view.Principal())
		acl := accessList(view, operator, info)
		acl.Usage = o.server.usages(view.Principal(), operator)
		answer.Body = &lockstepv1.NodeFrame_Acl{Acl: acl}
	case *lockstepv1.ClientFrame_ListLeft:
		answer.Body = &lockstepv1.NodeFrame_LeftList{LeftList: left(view, b.ListLeft, info)}
	case *lockstepv1.ClientFrame_Explain:
		answer.Body = &lockstepv1.NodeFrame_Explanation{Explanation: explain(view, clock, b.Explain, info, o.describe(t, view))}
	default:
		answer.Body = &lockstepv1.NodeFrame_Problem{Problem: invalid("not a listing")}
	}
	o.send(answer)
}

// page is the remaining capacity of a page in a listing.
type page struct{ items, bytes int }

func newPage(limit uint32) page {
	if limit == 0 {
		limit = DefaultPage
	}
	return page{items: int(min(limit, MaxPage)), bytes: pageBytes}
}

// takes reports whether the page has space for an item with the given number of records and
// additional bytes, and reserves that space. The first item always fits.
func (p *page) takes(records, bytes int) bool {
	if p.items <= 0 || p.bytes <= 0 {
		return false
	}
	p.items--
	p.bytes -= records*recordBytes + bytes
	return true
}

func locks(v *engine.Sight, now engine.LogTime, q *lockstepv1.ListLocks, info *lockstepv1.ReadInfo) *lockstepv1.LockList {
	out := &lockstepv1.LockList{Info: info}
	page := newPage(q.GetLimit())
	for l := range v.Locks(prefix(q.GetPrefix()), q.GetAfter()) {
		records := 1 + len(l.Holders) + len(l.LockDelays)
		bytes := len(l.Path)
		if l.Value != nil {
			bytes += len(l.Value.Data)
		}
		if !page.takes(records, bytes) {
			out.More = true
			break
		}
		out.Locks = append(out.Locks, wire.Lock(&l, now))
	}
	return out
}

// describe returns a function that translates a session. With a leadership, it adds what only the leader knows. The client's
// address and its requests are for itself and for operators.
func (o *opsStream) describe(t *leadership.Leadership, v *engine.Sight) func(*engine.SessionInfo) *lockstepv1.SessionInfo {
	if t == nil {
		return wire.Session
	}
	s, now := o.server, o.server.clocks.Mono.Now()
	operator := s.operators.Operator(v.Principal())
	return func(info *engine.SessionInfo) *lockstepv1.SessionInfo {
		out := wire.Session(info)
		out.HeardNs = int64(t.Heard(info.ID))
		if c := s.pushes.conn(info.ID); c != nil && (operator || info.Principal == v.Principal()) {
			out.RequestsPerSecond, out.Address = c.requestsFor(info.ID, now), c.address
		}
		return out
	}
}

func sessions(v *engine.Sight, q *lockstepv1.ListSessions, info *lockstepv1.ReadInfo, describe func(*engine.SessionInfo) *lockstepv1.SessionInfo) *lockstepv1.SessionList {
	out := &lockstepv1.SessionList{Info: info}
	page := newPage(q.GetLimit())
	for s := range v.Sessions(engine.SessionID(q.GetAfter())) {
		if !page.takes(1, len(s.Principal)+len(s.Label)) {
			out.More = true
			break
		}
		out.Sessions = append(out.Sessions, describe(&s))
	}
	return out
}

func waiters(v *engine.Sight, q *lockstepv1.ListWaiters, info *lockstepv1.ReadInfo) *lockstepv1.WaiterList {
	out := &lockstepv1.WaiterList{Info: info}
	page := newPage(q.GetLimit())
	for w := range v.Waiters(prefix(q.GetPrefix()), q.GetAfterPath(), engine.WaiterID(q.GetAfterWaiter())) {
		bytes := len(w.Path)
		for i := range w.And {
			bytes += len(w.And[i].Path)
		}
		if !page.takes(1+len(w.And), bytes) {
			out.More = true
			break
		}
		out.Waiters = append(out.Waiters, wire.Waiter(&w))
	}
	return out
}

// prefix returns p, or "/" if p is empty.
func prefix(p string) string {
	if p == "" {
		return "/"
	}
	return p
}
