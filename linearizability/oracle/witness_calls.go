package oracle

import (
	"cmp"
	"slices"

	"lockstep/linearizability/history"
)

// operation is a client API call and its result.
type operation struct {
	call history.Call
	seq  uint64
	// requests lists the requests sent by an acquire. overlaps is set if they cannot be attributed
	// reliably, because the owner is unknown or had another acquire pending on the same lock.
	requests []*sentRequest
	overlaps bool
	// ended is the Return event number, or 0 if the call is pending.
	ended  uint64
	result history.Return
}

func (op *operation) acquires() bool {
	return op.call.Operation == history.OpAcquire || op.call.Operation == history.OpTry
}

func (op *operation) succeeded() bool { return op.result.Outcome == history.OutcomeOK }

// ownerName identifies a client, an owner and the requested locks.
type ownerName struct {
	client         string
	session, owner uint64
	path           string
	and            history.List[history.LockRequest]
}

// callOwner returns the ownerName for a call. requestOwner does the same for a request.
func callOwner(c *history.Call) ownerName {
	return ownerName{c.Client, c.Session, c.Owner, c.Path, c.AdditionalLocks}
}

func requestOwner(client string, c *history.Command) ownerName {
	return ownerName{client, c.Session, c.Owner, c.Path, c.AdditionalLocks}
}

// Owner IDs at or above lockerOwner are placeholders for calls whose real owner ID is unknown.
const lockerOwner = 1 << 62

// grantHistory is the history of a grant in the log.
type grantHistory struct {
	change     history.Change
	begun, end uint64
	reason     history.EndReason
	*tallies
}

// tallies counts a grant's acquires and releases across conversions, both in the log and as reported to callers.
type tallies struct {
	acquired, released         int
	toldAcquired, toldReleased int
	// givenUp is the number of release calls that have started. Once a release starts, the client
	// library rejects any further use of that acquisition.
	givenUp int
	// revoked means that a revocation has begun, so the client may release the grant by itself.
	revoked bool
	// over is the event at which the grant ended, or 0.
	over uint64
}

// follow applies a change to the grant's history.
func (g *grantHistory) follow(l history.Line, c history.Change) {
	switch c.Kind { //nolint:exhaustive // the other changes do not affect an existing grant
	case history.ChangeReentered:
		g.acquired++
	case history.ChangeReentryReleased:
		g.released++
	case history.ChangeGrantEnded:
		g.end = l.Seq
		g.over = l.Seq
		g.reason = c.Reason
		if c.Reason == history.EndReleased {
			g.released++
		}
	}
}

// call records the beginning of an operation.
func (w *witness) call(l history.Line, e history.Call) {
	op := &operation{call: e, seq: l.Seq, overlaps: e.Owner >= lockerOwner}
	w.calls[e.Op] = op
	w.keysCalled(op)
	if e.Operation == history.OpProgram {
		w.programCalled(op)
	}
	if g := w.grants[e.Token]; g != nil && e.Operation == history.OpRelease {
		g.givenUp++
	}
	under := w.underWay(e.Operation)
	if under == nil {
		return
	}
	n := callOwner(&e)
	for _, other := range under[n] {
		other.overlaps, op.overlaps = true, true
	}
	under[n] = append(under[n], op)
}

// underWay returns the pending operations of this kind, or nil if they are not tracked.
func (w *witness) underWay(o history.Operation) map[ownerName][]*operation {
	switch o { //nolint:exhaustive // the other requests are not tracked
	case history.OpAcquire, history.OpTry:
		return w.open
	case history.OpConvert, history.OpSetRules:
		return w.changing
	default:
		return nil
	}
}

// attach links an acquire, convert or set-rules request to the operation that sent it.
func (w *witness) attach(a *sentRequest, e history.Request) {
	c := &e.Command
	var under map[ownerName][]*operation
	switch c.Kind { //nolint:exhaustive // the other requests are not tracked
	case history.CommandAcquire:
		under = w.open
	case history.CommandConvert, history.CommandSetRules:
		under = w.changing
	}
	if ops := under[requestOwner(e.Client, c)]; len(ops) > 0 {
		op := ops[len(ops)-1]
		op.requests = append(op.requests, a)
		a.op = op
	}
}

// returned checks that an operation's result is consistent with the log.
func (w *witness) returned(l history.Line, e history.Return) {
	op := w.calls[e.Op]
	if op == nil {
		w.broke([]uint64{l.Seq}, "operation %d returned but was never called", e.Op)
		return
	}
	op.ended, op.result = l.Seq, e
	n := callOwner(&op.call)
	if under := w.underWay(op.call.Operation); under != nil {
		under[n] = slices.DeleteFunc(under[n], func(other *operation) bool { return other == op })
	}
	switch op.call.Operation { //nolint:exhaustive // the responses to the others are checked
	case history.OpAcquire, history.OpTry, history.OpConvert:
		w.requestReturned(l, op)
	case history.OpRelease:
		w.releaseReturned(l, op)
	case history.OpValidate:
		w.validateReturned(l, op)
	case history.OpListLocks:
		w.listingReturned(l, op)
	case history.OpSetRules:
		w.rulesReturned(l, op)
	case history.OpAcquireLease, history.OpExtendLease, history.OpReleaseLease:
		w.leaseReturned(l, op)
	case history.OpTakeKeys, history.OpReadToken, history.OpHoldKeys, history.OpDeleteKeys:
		w.keysReturned(w.keys.all[e.Op])
	case history.OpProgram:
		delete(w.programs.open, op.call.Worker)
	case history.OpFollow:
		w.followReturned(l, op)
	case history.OpUseReleased:
		w.checked()
		if op.succeeded() {
			w.broke([]uint64{op.seq, l.Seq}, "%s has released token %d, and %s still succeeds", op.call.Worker, op.call.Token, op.call.Data)
		}
	case history.OpSteal:
		w.checked()
		if e.Outcome == history.OutcomeOK {
			w.broke([]uint64{op.seq, l.Seq}, "%s used session %d without its secret: %s", op.call.Worker, op.call.Session, e.Detail)
		}
	}
}

func (w *witness) requestReturned(l history.Line, op *operation) {
	if op.result.Outcome == history.OutcomeOK {
		w.checkGrantsMatchLog(l, op)
		return
	}
	if op.result.Outcome != history.OutcomeRejected || op.overlaps {
		return
	}
	switch op.result.Error {
	case "ErrHeld":
		w.wasAnswered(l, op, rejectedFor(history.ReasonHeld))
	case "ErrTimeout":
		w.changedNothing(l, op)
	}
	if op.result.Error == "ErrTimeout" || op.result.Error == "ErrDeadlock" || op.result.Error == "ErrNotPermitted" && w.lostPermission(op) {
		w.holdsNothing(l, op) // the request was queued, but must have no lasting effect
		return
	}
	for _, a := range op.requests {
		w.checked()
		for _, x := range w.executions[nameOf(&a.command)] {
			undone := x.result.Kind == history.ResultQueued && w.moved[x.result.Waiter]
			if a.matchesCommand(&x.command) && hasEffect(x.result) && !undone {
				w.contradicted(op, x.seq, x.result)
			}
		}
	}
}

// lostPermission reports whether op was removed from the queue by an ACL change.
func (w *witness) lostPermission(op *operation) bool {
	return slices.ContainsFunc(op.requests, func(a *sentRequest) bool { return w.forbidden[nameOf(&a.command)] })
}

// holdsNothing checks that a failed wait did not leak a grant.
func (w *witness) holdsNothing(l history.Line, op *operation) {
	for _, a := range op.requests {
		w.checked()
		for _, g := range w.waitedFor(a) {
			if g.end == 0 {
				w.broke([]uint64{op.seq, g.begun, l.Seq}, "%s got %s for its %v of %s, but holds the lock according to the log: %s",
					op.call.Worker, op.result.Error, op.call.Operation, op.call.Path, g.change)
			}
		}
	}
}

// waitedFor returns the grants that were issued to a request after it was queued.
func (w *witness) waitedFor(a *sentRequest) []*grantHistory {
	return slices.DeleteFunc(slices.Clone(w.byWait[nameOf(&a.command)]), func(g *grantHistory) bool {
		return !requestsPath(&a.command, g.change.Path) || g.change.Owner != a.command.Owner
	})
}

// requestsPath reports whether c requests the lock at path.
func requestsPath(c *history.Command, path string) bool {
	return c.Path == path || slices.ContainsFunc(c.AdditionalLocks.Items(), func(w history.LockRequest) bool { return w.Path == path })
}

// checkGrantsMatchLog checks that each returned grant matches a distinct acquisition in the log and was
// held at some point during the call. Multi-lock requests must be granted atomically.
func (w *witness) checkGrantsMatchLog(l history.Line, op *operation) {
	for i, c := range op.call.Parts() {
		told := op.result.Part(i)
		w.gotOne(l, op.seq, c, told)
		if g := w.grants[told.Token]; i > 0 && g != nil {
			w.checked()
			if first := w.grants[op.result.Token]; first != nil && g.begun != first.begun {
				w.broke([]uint64{op.seq, first.begun, g.begun, l.Seq}, "%s acquired %s and %s in one call, but the log granted them separately",
					c.Worker, op.call.Path, c.Path)
			}
		}
	}
}

func (w *witness) gotOne(l history.Line, asked uint64, c history.Call, e history.Return) {
	w.checked()
	g := w.grants[e.Token]
	if g == nil {
		w.broke([]uint64{asked, l.Seq}, "%s acquired %s with token %d, which the log has not granted", c.Worker, c.Path, e.Token)
		return
	}
	if c.Operation != history.OpConvert {
		g.toldAcquired++
	}
	switch {
	case g.change.Path != c.Path || g.change.Session != cmp.Or(c.Session, e.Session) || g.change.Mode != c.Mode || g.change.Floor != e.Floor ||
		c.Owner < lockerOwner && g.change.Owner != c.Owner:
		w.broke([]uint64{asked, g.begun, l.Seq}, "%s acquired %s %v with token %d and floor %d; the log granted %s",
			c.Worker, c.Path, c.Mode, e.Token, e.Floor, g.change)
	case g.end != 0 && g.end < asked:
		w.broke([]uint64{g.end, asked, l.Seq}, "%s acquired %s with token %d, which had ended (%v) before the call",
			c.Worker, c.Path, e.Token, g.reason)
	case c.Owner >= lockerOwner && g.toldAcquired > g.givenUp+1:
		w.broke([]uint64{g.begun, asked, l.Seq}, "%s gets token %d of %s, which another user of its handle holds", c.Worker, e.Token, c.Path)
	case g.toldAcquired > g.acquired:
		w.broke([]uint64{g.begun, asked, l.Seq},
			"%s completed %d acquires of %s with token %d, but the log has %d",
			c.Worker, g.toldAcquired, c.Path, e.Token, g.acquired)
	}
}

// releasedByAll checks that a client releases a lock only after every reentrant acquisition has been released.
func (w *witness) releasedByAll(l history.Line, g *grantHistory) {
	if g.reason != history.EndReleased || g.revoked {
		return
	}
	w.checked()
	if g.givenUp < g.toldAcquired {
		w.broke([]uint64{g.begun, l.Seq}, "token %d of %s is released, although callers have released only %d of their %d acquisitions",
			g.change.Token, g.change.Path, g.givenUp, g.toldAcquired)
	}
}

// releaseReturned checks that a successful release appears in the log.
func (w *witness) releaseReturned(l history.Line, op *operation) {
	w.isOver(l, op)
	g := w.grants[op.call.Token]
	if g == nil || op.result.Outcome != history.OutcomeOK {
		return
	}
	w.checked()
	g.toldReleased++
	if g.toldReleased > g.released {
		w.broke([]uint64{g.begun, op.seq, l.Seq}, "%s completed %d releases of token %d on %s, but the log has %d",
			op.call.Worker, g.toldReleased, op.call.Token, op.call.Path, g.released)
	}
}

// validateReturned checks that a validated grant existed at some point during the call, possibly under
// a converted token.
func (w *witness) validateReturned(l history.Line, op *operation) {
	g := w.grants[op.call.Token]
	if g != nil && g.givenUp == 0 {
		w.isOver(l, op)
	}
	if op.result.Outcome != history.OutcomeOK {
		return
	}
	w.checked()
	if g == nil || g.over != 0 && g.over < op.seq {
		w.broke([]uint64{op.seq, l.Seq}, "%s validated token %d of %s, but it was not held at any point during the call",
			op.call.Worker, op.call.Token, op.call.Path)
	}
}

// hasEffect reports whether an acquire was granted or queued.
func hasEffect(r history.Result) bool {
	return r.Kind == history.ResultGranted || r.Kind == history.ResultQueued
}

// effect checks that a request does not take effect after being reported as failed.
func (w *witness) effect(l history.Line, a *sentRequest, r history.Result) {
	op := a.op
	if op == nil || op.ended == 0 || op.overlaps || op.result.Outcome != history.OutcomeRejected || !hasEffect(r) {
		return
	}
	w.checked()
	if r.Position.Index == w.entries[len(w.entries)-1].index { // otherwise this is a cached response
		w.contradicted(op, l.Seq, r)
	}
}

// grantedLater checks that a waiter is not granted the lock after its call has failed.
func (w *witness) grantedLater(l history.Line, c history.Change) {
	if c.Waiter == 0 {
		return
	}
	for _, a := range slices.Backward(w.byRequest[requestName{session: c.Session, number: c.Sequence}]) {
		if !requestsPath(&a.command, c.Path) || a.command.Owner != c.Owner {
			continue // it was never sent, and its sequence number was reused
		}
		op := a.op
		if a.command.Kind != history.CommandAcquire && a.command.Kind != history.CommandConvert ||
			op == nil || op.ended == 0 || op.overlaps || op.result.Outcome != history.OutcomeRejected {
			return
		}
		w.checked()
		w.contradicted(op, l.Seq, history.Result{
			Kind: history.ResultGranted, Position: c.Position, Grant: history.Grant{Token: c.Token, Floor: c.Floor, Path: c.Path, Mode: c.Mode},
		})
		return
	}
}

func (w *witness) contradicted(op *operation, seq uint64, r history.Result) {
	w.broke([]uint64{op.seq, seq, op.ended}, "%s got %s for its %v of %s, but the logged result is %s",
		op.call.Worker, op.result.Error, op.call.Operation, op.call.Path, r)
}
