package workload

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"time"

	"lockstep/chaos/plan"
	"lockstep/chaos/trafficlog"
	"lockstep/internal/clientapi"
	"lockstep/linearizability/history"
)

// leaseTimeout is the default timeout for lease requests.
const leaseTimeout = 5 * time.Second

// leaseUse tracks a worker's lease. The exported fields are serialized when the lease is handed over.
type leaseUse struct {
	// Secret is initially empty if the node generates it.
	Secret string
	// Call is the call that acquired the lease.
	Call   history.Call
	handle Lease
	// key is the idempotency key that the secret is derived from, if any. repeats is plan.Lease.ResendRequests.
	key     string
	repeats bool
}

// lease runs a lease step.
func (w *worker) lease(ctx context.Context, a *plan.Lease) bool {
	t := w.leaseUseOf(a)
	if t.Secret != "" {
		w.old = t
	}
	waiting, responded := context.WithCancel(ctx)
	if a.CrashAfter > 0 {
		go func() {
			if w.pause(waiting, a.CrashAfter) {
				w.deps.Crash()
			}
		}()
	}
	granted := w.acquireLease(ctx, &t, a.Timeout)
	responded()
	if !granted {
		return false
	}
	w.holdLease(ctx, t, a.KeepFor/2, a.WriteInterval)
	if a.ExtendTo > 0 {
		w.extendLease(ctx, t, wholeMs(a.ExtendTo))
	}
	w.holdLease(ctx, t, a.KeepFor/2, a.WriteInterval)
	switch {
	case a.HandOffTo != "":
		w.old = leaseUse{}           // do not release the lease while the new holder is using it
		letter, _ := json.Marshal(t) // history calls always marshal
		w.deps.Board.Publish(mailbox(a.HandOffTo), clientapi.SessionCredential{Secret: letter})
	case a.LetExpire:
		w.old = t
	default:
		var renewal sync.WaitGroup
		if other := t; a.ResendRequests && !t.Call.HTTP {
			other.Call.Worker += ".renewal"
			renewal.Go(func() { w.extendLease(ctx, other, 0) })
			w.sleep(ctx, time.Microsecond)
		}
		w.releaseLease(ctx, t)
		renewal.Wait()
		w.askLease(t)
	}
	return true
}

// mailbox returns the Board key used to hand a lease to a worker.
func mailbox(worker string) string { return "lease for " + worker }

// wholeMs rounds up to milliseconds, the resolution of the HTTP API.
func wholeMs(d time.Duration) time.Duration {
	if d <= 0 {
		return d
	}
	return (d + time.Millisecond - 1).Truncate(time.Millisecond)
}

// unique returns a string that is unique within the run.
func (w *worker) unique() string {
	w.written++
	return w.name + "." + itoa(w.cfg.Incarnation) + "." + itoa(w.written)
}

// leaseUseOf builds a step's lease request with a new secret.
func (w *worker) leaseUseOf(a *plan.Lease) leaseUse {
	name := w.unique()
	locks := make([]history.LockRequest, len(a.Locks))
	for i, l := range a.Locks {
		locks[i] = history.LockRequest{Path: l.Path, Mode: history.Mode(l.Mode), Permits: uint32(l.Permits), TotalPermits: uint32(l.TotalPermits)}
		if l.Permits > 0 {
			locks[i].Mode = history.Permit
		}
	}
	first := locks[0]
	and := locks[1:]
	secret := "the secret of " + name
	slices.SortFunc(and, func(a, b history.LockRequest) int { return strings.Compare(a.Path, b.Path) })
	c := history.Call{
		Operation: history.OpAcquireLease, SecretHash: trafficlog.SecretHash([]byte(secret)),
		Path: first.Path, Mode: first.Mode, Permits: first.Permits, TotalPermits: first.TotalPermits, AdditionalLocks: history.ListOf(and...),
		Wait: wholeMs(a.MaxWait), Hold: wholeMs(a.TTL), LockDelay: wholeMs(a.LockDelay), Priority: uint32(a.Priority), CheckVersion: a.CheckVersion,
	}
	if a.SetValue {
		c.Data = name
	}
	if a.CheckVersion {
		c.IfVersion = uint64(w.versions[c.Path])
	}
	t := leaseUse{Secret: secret, Call: c, repeats: a.ResendRequests}
	if a.IdempotencyKeys && a.UseHTTP && a.HandOffTo == "" && w.http != nil {
		t.key = "the idempotency key of " + name
		t.Secret, t.Call.SecretHash, _ = w.derive(t.key)
	} else if a.NoSecret && a.UseHTTP && w.http != nil {
		t.Secret, t.Call.SecretHash = "", ""
	}
	return w.reopen(t, a.UseHTTP)
}

// reopen gives this worker a new handle on a lease.
func (w *worker) reopen(t leaseUse, http bool) leaseUse {
	t.Call.Worker, t.Call.HTTP = w.name, (http || t.key != "") && w.http != nil
	if t.Call.HTTP {
		t.Call.Cluster = w.httpIn(t.Call.Cluster).cluster
	} else {
		t.Call.Cluster = "" // the Go client routes automatically
	}
	t.handle = w.handleOn(t)
	return t
}

// inherit runs an inherit step.
func (w *worker) inherit(ctx context.Context, a *plan.AdoptLease) bool {
	var t leaseUse
	if letter, _ := w.deps.Board.Find(mailbox(w.name)); json.Unmarshal(letter.Secret, &t) != nil {
		return false
	}
	w.deps.Board.Publish(mailbox(w.name), clientapi.SessionCredential{}) // prevent reuse while a release may be in flight
	t = w.reopen(t, a.UseHTTP)
	if duplicate := t; t.Call.Hold == 0 { // a lease without a TTL cannot be adopted
		w.extendLease(ctx, t, 0)
	} else if w.adoptLease(ctx, &t, wholeMs(a.TTL)) {
		w.adoptLease(ctx, &duplicate, wholeMs(a.TTL)) // the reference model expects a rejection
	}
	w.holdLease(ctx, t, a.KeepFor, 0)
	w.releaseLease(ctx, t)
	w.old = t
	return true
}

// reuse runs a reuse step. It starts with a stale write, which only fencing can reject.
func (w *worker) reuse(ctx context.Context, a *plan.ReuseLeaseSecret) bool {
	if w.old.handle == nil {
		return false
	}
	w.writeUnder(ctx, w.old)
	w.old = w.reopen(w.old, a.UseHTTP) // the old handle would not notice a release
	if t := w.old; a.SendAcquire {
		w.acquireLease(ctx, &t, leaseTimeout)
	}
	if a.SendExtend {
		w.extendLease(ctx, w.reopen(w.old, a.UseHTTP), 0)
	}
	if a.SendRelease {
		w.releaseLease(ctx, w.old)
	}
	return true
}

func (w *worker) acquireLease(ctx context.Context, t *leaseUse, timeout time.Duration) bool {
	c := t.Call
	c.Timeout = timeout
	op := w.call(c)
	t.Call.Op = op
	ctx, cancel := w.within(ctx, timeout)
	defer cancel()
	l, err := w.requestLease(ctx, *t)
	if err != nil {
		w.failed(op, c.Operation, err)
		return false
	}
	t.handle = l
	if over, is := l.(*httpLease); is && t.Secret == "" {
		t.Secret, t.Call.SecretHash = over.use.Secret, over.use.Call.SecretHash
	}
	w.returned(op, t.buildReturn())
	return true
}

// adoptLease adopts the lease and stores the new handle in t. The history records an adoption as an extension.
func (w *worker) adoptLease(ctx context.Context, t *leaseUse, ttl time.Duration) bool {
	ctx, cancel := w.withPatience(ctx, leaseTimeout)
	defer cancel()
	c := t.about(history.OpExtendLease)
	c.Hold = ttl
	op := w.call(c)
	l, err := w.requestAdoption(ctx, *t, ttl)
	if err != nil {
		w.failed(op, history.OpExtendLease, err)
		return false
	}
	t.handle = l
	w.returned(op, t.buildReturn())
	return true
}

func (w *worker) extendLease(ctx context.Context, t leaseUse, ttl time.Duration) {
	ctx, cancel := w.withPatience(ctx, leaseTimeout)
	defer cancel()
	c := t.about(history.OpExtendLease)
	c.Hold = ttl
	op := w.call(c)
	if err := t.handle.Extend(ctx, ttl); err != nil {
		w.failed(op, c.Operation, err)
		return
	}
	w.returned(op, t.buildReturn())
}

func (w *worker) releaseLease(ctx context.Context, t leaseUse) {
	ctx, cancel := w.withPatience(ctx, leaseTimeout)
	defer cancel()
	op := w.call(t.about(history.OpReleaseLease))
	w.concluded(op, history.OpReleaseLease, t.handle.Release(ctx))
}

// about returns the history record for an operation on the lease.
func (t leaseUse) about(operation history.Operation) history.Call {
	c := t.Call
	return history.Call{
		Worker: c.Worker, Operation: operation, SecretHash: c.SecretHash, HTTP: c.HTTP, Cluster: c.Cluster,
		Path: c.Path, AdditionalLocks: c.AdditionalLocks, Token: t.buildReturn().Token,
	}
}

// buildReturn builds a result from the handle's grants.
func (t leaseUse) buildReturn() history.Return {
	r := history.Return{Outcome: history.OutcomeOK}
	var and []history.TokenAndFloor
	for i, g := range t.handle.Grants() {
		if i == 0 {
			r.Session = uint64(g.Session)
			r.Token = uint64(g.Token)
			r.Floor = uint64(g.Floor)
		} else {
			and = append(and, history.TokenAndFloor{Token: uint64(g.Token), Floor: uint64(g.Floor)})
		}
	}
	r.AdditionalGrants = history.ListOf(and...)
	if l, is := t.handle.(*httpLease); is {
		r.Waited, r.ValidFor = l.waited, l.validFor
	}
	return r
}
