package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"

	"lockstep/api/lockpath"
	"lockstep/internal/clientapi"
)

// Do acquires the lock, calls fn, and releases the lock, even if fn panics or ctx is canceled. The
// context passed to fn is canceled when ctx is done or the grant becomes invalid (see
// [Grant.Context]). Concurrent calls exclude each other. See [Client.Do] for nested calls, and for
// how long the lock is kept after a loss.
//
// If Acquire fails, Do returns its error without calling fn. Otherwise Do returns the error from fn,
// joined with any release error. If the lock was lost or in jeopardy while fn was running, the error
// also matches [ErrLost] or [ReasonJeopardy], respectively. A release that times out is retried in the
// background and is not reported as an error.
func (l *Lock) Do(ctx context.Context, fn func(context.Context, *Grant) error, opts ...LockOption) error {
	g, err := l.Acquire(ctx, withReleasedByDo(opts)...)
	if err != nil {
		return err
	}
	return runAndRelease(ctx, g, fn)
}

// Do is like [Lock.Do], but acquires all of the locks. The context passed to fn is canceled when any
// grant becomes invalid.
func (l *Locks) Do(ctx context.Context, fn func(context.Context, *Grants) error, opts ...LockOption) error {
	g, err := l.Acquire(ctx, withReleasedByDo(opts)...)
	if err != nil {
		return err
	}
	return runAndRelease(ctx, g, fn)
}

func withReleasedByDo(opts []LockOption) []LockOption {
	return append(slices.Clip(opts), func(o *lockOptions) { o.releasedByDo = true })
}

// heldLocks is a Grant or Grants.
type heldLocks interface {
	Parent
	Context() context.Context
	// releaseAfterDo releases the lock and returns an error if it was lost. A pending release is not an error.
	releaseAfterDo(ctx context.Context) error
}

func (g *Grant) releaseAfterDo(ctx context.Context) error {
	lost := g.lossError()
	if err := g.Release(ctx); lost == nil && !errors.Is(err, ErrOutcomeUnknown) {
		return err
	}
	return lost
}

func (g *Grants) releaseAfterDo(ctx context.Context) error {
	return g.forEachInParallel(func(grant *Grant) error { return grant.releaseAfterDo(ctx) })
}

// isInsideDo reports whether the calling goroutine is running a Do function. It only lets Close and End
// skip a wait that would time out, so safety does not depend on it.
func isInsideDo() bool {
	const maxFrames = 1024
	callers := make([]uintptr, maxFrames)
	for frames := runtime.CallersFrames(callers[:runtime.Callers(1, callers)]); ; {
		f, more := frames.Next()
		if isDo := strings.HasPrefix(f.Function, "lockstep/client.runAndRelease["); isDo || !more {
			return isDo
		}
	}
}

func runAndRelease[G heldLocks](ctx context.Context, g G, fn func(context.Context, G) error) (err error) {
	held, cancel := context.WithCancelCause(withOuterGrants(ctx, g.grantList()))
	validity := g.Context()
	stop := context.AfterFunc(validity, func() { cancel(context.Cause(validity)) })
	defer func() {
		stop()
		invalidErr := context.Cause(g.Context()) // this also checks the clocks, in case the timer is late
		invalidErr = cmp.Or(context.Cause(validity), invalidErr)
		cancel(errReleased)
		for _, problem := range []error{invalidErr, g.releaseAfterDo(context.WithoutCancel(ctx))} {
			if problem != nil && !errors.Is(err, problem) {
				err = errors.Join(err, problem)
			}
		}
	}()
	return fn(held, g)
}

type outerGrantsKey struct{}

// outerGrantsFromContext returns the grants held by enclosing Do calls, outermost first.
func outerGrantsFromContext(ctx context.Context) []*Grant {
	grants, _ := ctx.Value(outerGrantsKey{}).([]*Grant)
	return grants
}

// withOuterGrants returns a context that records the given grants in addition to those of any
// enclosing Do calls.
func withOuterGrants(ctx context.Context, grants []*Grant) context.Context {
	return context.WithValue(ctx, outerGrantsKey{}, slices.Concat(outerGrantsFromContext(ctx), grants))
}

// withoutDetachedGrants removes the outer grants from ctx if it cannot be canceled, as after
// context.WithoutCancel. Calls that use the result are not treated as nested.
func withoutDetachedGrants(ctx context.Context) context.Context {
	if ctx.Done() != nil || len(outerGrantsFromContext(ctx)) == 0 {
		return ctx
	}
	return context.WithValue(ctx, outerGrantsKey{}, nil)
}

// checkCrossClusterWait rejects an unlimited wait while the caller holds a lock in another cluster, because
// neither cluster could detect a deadlock.
func (l *Lock) checkCrossClusterWait(ctx context.Context, call *lockCall, o *lockOptions) error {
	c := l.session.cluster
	if _, limited := ctx.Deadline(); limited || o.waitLimit != noWaitLimit || c.isStandalone || call.isReentry(l.path) {
		return nil
	}
	for _, g := range slices.Concat(call.enclosingGrants, outerGrantsFromContext(withoutDetachedGrants(ctx))) {
		other := g.session.cluster
		if other == c || !c.belongsToSameClient(other) || g.isReleasedOrLost() {
			continue
		}
		if err := c.checkOwnsPath(ctx, l.path); err != nil { // the path may have moved to the grant's cluster
			return withOp("acquire", l.path, err)
		}
		return &Error{Op: "acquire", Path: l.path, Err: ErrInvalid, Reason: ReasonCrossShard, Detail: fmt.Sprintf(
			"the caller holds %s in cluster %s and would wait in cluster %s, but deadlocks across clusters cannot be detected: "+
				"limit the wait with WithWait or a deadline, or keep both locks in one cluster", g.Path(), other.Name(), c.Name())}
	}
	return nil
}

// checkSelfDeadlock returns ErrInvalid if the request would wait for a grant held by an enclosing Do. The
// wait could never succeed, because releasing that grant cancels ctx.
func (l *Lock) checkSelfDeadlock(ctx context.Context, call *lockCall, o *lockOptions) error {
	outerGrants := outerGrantsFromContext(ctx)
	// Skip requests that do not wait, and contexts that were detached from Do for work that outlives the
	// grant. We can only detect a detached context if it cannot be canceled.
	if len(outerGrants) == 0 || o.waitLimit == 0 || ctx.Done() == nil {
		return nil
	}
	permits := uint64(l.options.permits)
	for i, g := range outerGrants {
		reentered := slices.ContainsFunc(outerGrants[:i], func(before *Grant) bool { return before.grantRecord == g.grantRecord })
		if reentered || g.session.cluster != l.session.cluster || g.lockCall.chain == call.chain {
			continue
		}
		outer := g.State()
		if outer.HeldUntil.IsZero() {
			continue
		}
		var blocks bool
		switch wanted := l.options.mode; {
		case lockpath.IsAncestor(g.Path(), l.path):
			blocks = modesConflict(outer.Mode, intentMode(wanted)) && l.isHierarchyEnabled(ctx)
		case lockpath.IsAncestor(l.path, g.Path()):
			blocks = modesConflict(intentMode(outer.Mode), wanted) && l.isHierarchyEnabled(ctx)
		case l.path != g.Path():
		case outer.Mode != ModePermit && wanted != ModePermit:
			blocks = modesConflict(outer.Mode, wanted)
		case g.lock.options.totalPermits == l.options.totalPermits: // otherwise the server rejects with ReasonPermitsMismatch
			permits += uint64(outer.Permits)
			blocks = permits > uint64(l.options.totalPermits)
		}
		if blocks {
			return &Error{Op: "acquire", Path: l.path, Err: ErrInvalid, Detail: fmt.Sprintf(
				"the caller already holds %s and would wait for itself: pass that grant to Within (add Reentrant for the same path); "+
					"to acquire the lock after Do returns, use a context that is not derived from Do's", g.Path())}
		}
	}
	return nil
}

// isHierarchyEnabled reports whether hierarchical locking is enabled in the lock's namespace. The setting
// cannot change while a lock in the namespace is held. If the lookup fails, it returns false so that
// the request proceeds normally.
func (l *Lock) isHierarchyEnabled(ctx context.Context) bool {
	rules, err := clientapi.Of(l.session.cluster).ListRules(ctx, l.path).Collect()
	return err == nil && len(rules) == 1 && rules[0].GetHierarchy()
}

// intentMode returns the intention mode that m requires on ancestor locks.
func intentMode(m Mode) Mode {
	if ModeShared.Covers(m) {
		return ModeIntentShared
	}
	return ModeIntentExclusive
}

// modesConflict reports whether two modes conflict. ModePermit is treated like ModeIntentExclusive.
func modesConflict(a, b Mode) bool {
	disturbs := func(reader, writer Mode) bool {
		return reader.Covers(ModeShared) && intentMode(writer) == ModeIntentExclusive
	}
	return a == ModeExclusive || b == ModeExclusive || disturbs(a, b) || disturbs(b, a)
}
