package workload

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"lockstep/chaos/plan"
	"lockstep/chaos/trafficlog"
	"lockstep/client"
	"lockstep/internal/clientapi"
	"lockstep/linearizability/history"
)

const leaseTimeout = 5 * time.Second

// workerLease tracks a worker's lease. The exported fields are serialized when the lease is handed over.
type workerLease struct {
	// Secret is initially empty if the node generates it.
	Secret      string
	AcquireCall history.Call
	handle      LeaseHandle
	// idempotencyKey is what the secret is derived from, if anything.
	idempotencyKey        string
	resendRequests, polls bool
}

func (w *worker) runAcquireLease(ctx context.Context, step *plan.AcquireLease) bool {
	lease := w.newWorkerLease(step)
	if lease.Secret != "" {
		w.lastLease = lease
	}
	waitCtx, cancelCrash := context.WithCancel(ctx)
	if step.CrashWhilePendingAfter > 0 {
		go func() {
			if w.sleepUnlessHealed(waitCtx, step.CrashWhilePendingAfter) {
				w.deps.CrashProcess()
			}
		}()
	}
	granted := w.acquireLease(ctx, &lease, step.Timeout)
	cancelCrash()
	if !granted {
		return false
	}
	w.holdLeaseAndWrite(ctx, lease, step.HoldFor/2, step.WriteInterval)
	if step.ExtendTo > 0 {
		w.extendLease(ctx, lease, roundUpToMs(step.ExtendTo))
	}
	w.holdLeaseAndWrite(ctx, lease, step.HoldFor/2, step.WriteInterval)
	switch {
	case step.HandOffTo != "":
		w.lastLease = workerLease{}       // do not release the lease while the new holder is using it
		handoff, _ := json.Marshal(lease) // history calls always marshal
		w.deps.Credentials.Publish(leaseHandoffKey(step.HandOffTo), clientapi.SessionCredential{Secret: handoff})
	case step.LetExpire:
		w.lastLease = lease
	default:
		var renewal sync.WaitGroup
		if other := lease; step.ResendRequests && !lease.AcquireCall.HTTP {
			other.AcquireCall.Worker += ".renewal"
			renewal.Go(func() { w.extendLease(ctx, other, 0) })
			w.sleep(ctx, time.Microsecond)
		}
		w.releaseLease(ctx, lease)
		renewal.Wait()
		w.checkLeaseValidity(lease)
	}
	return true
}

func leaseHandoffKey(worker string) string { return "lease for " + worker }

// roundUpToMs rounds up to milliseconds, the resolution of the HTTP API.
func roundUpToMs(d time.Duration) time.Duration {
	if d <= 0 {
		return d
	}
	return (d + time.Millisecond - 1).Truncate(time.Millisecond)
}

func (w *worker) uniqueString() string {
	w.uniqueStringCounter++
	return w.name + "." + itoa(w.cfg.Incarnation) + "." + itoa(w.uniqueStringCounter)
}

// newWorkerLease builds a step's lease request with a new secret.
func (w *worker) newWorkerLease(step *plan.AcquireLease) workerLease {
	name := w.uniqueString()
	locks := make([]history.LockRequest, len(step.Locks))
	for i, l := range step.Locks {
		locks[i] = history.LockRequest{Path: l.Path, Mode: history.Mode(l.Mode), Permits: uint32(l.Permits), TotalPermits: uint32(l.TotalPermits)}
		if l.Permits > 0 {
			locks[i].Mode = history.Permit
		}
	}
	first := locks[0]
	additional := locks[1:]
	secret := "the secret of " + name
	slices.SortFunc(additional, func(x, y history.LockRequest) int { return strings.Compare(x.Path, y.Path) })
	c := history.Call{
		Operation: history.OpAcquireLease, SecretHash: trafficlog.SecretHash([]byte(secret)),
		Path: first.Path, Mode: first.Mode, Permits: first.Permits, TotalPermits: first.TotalPermits,
		AdditionalLocks: history.ListOf(additional...),
		Wait:            roundUpToMs(step.MaxWait), Hold: roundUpToMs(step.TTL), LockDelay: roundUpToMs(step.LockDelay),
		Priority: uint32(step.Priority), CheckVersion: step.CheckVersion,
	}
	if step.SetValue {
		c.Data = name
	}
	if step.CheckVersion {
		c.IfVersion = uint64(w.versionsByPath[c.Path])
	}
	lease := workerLease{Secret: secret, AcquireCall: c, resendRequests: step.ResendRequests, polls: step.Poll}
	if step.UseIdempotencyKey && step.UseHTTP && step.HandOffTo == "" && w.httpClients != nil {
		lease.idempotencyKey = "the idempotency key of " + name
		lease.Secret, lease.AcquireCall.SecretHash, _ = w.deriveLeaseSecret(lease.idempotencyKey)
	} else if step.OmitSecret && step.UseHTTP && w.httpClients != nil {
		lease.Secret, lease.AcquireCall.SecretHash = "", ""
	}
	return w.attachLeaseHandle(lease, step.UseHTTP)
}

// attachLeaseHandle gives this worker a new handle on a lease.
func (w *worker) attachLeaseHandle(lease workerLease, useHTTP bool) workerLease {
	lease.AcquireCall.Worker, lease.AcquireCall.HTTP = w.name, (useHTTP || lease.idempotencyKey != "") && w.httpClients != nil
	if lease.AcquireCall.HTTP {
		lease.AcquireCall.Cluster = w.httpClientFor(lease.AcquireCall.Cluster).clusterName
	} else {
		lease.AcquireCall.Cluster = "" // the Go client routes automatically
	}
	lease.handle = w.newLeaseHandle(lease)
	return lease
}

func (w *worker) runAdoptLease(ctx context.Context, step *plan.AdoptLease) bool {
	var lease workerLease
	if handoff, _ := w.deps.Credentials.Find(leaseHandoffKey(w.name)); json.Unmarshal(handoff.Secret, &lease) != nil {
		return false
	}
	w.deps.Credentials.Publish(leaseHandoffKey(w.name), clientapi.SessionCredential{}) // prevent reuse while a release may be in flight
	lease = w.attachLeaseHandle(lease, step.UseHTTP)
	if duplicate := lease; lease.AcquireCall.Hold == 0 { // a lease without a TTL cannot be adopted
		w.extendLease(ctx, lease, 0)
	} else if w.adoptLease(ctx, &lease, roundUpToMs(step.TTL)) {
		w.adoptLease(ctx, &duplicate, roundUpToMs(step.TTL)) // the reference model expects a rejection
		if step.ExtendTo > 0 {
			w.extendLease(ctx, lease, roundUpToMs(step.ExtendTo))
			w.checkLeaseValidity(lease)
		}
		if step.SendLaterRequests {
			w.extendLease(ctx, duplicate, 0)
			w.releaseLease(ctx, duplicate)
			w.extendLease(ctx, lease, 0)
		}
	}
	w.holdLeaseAndWrite(ctx, lease, step.HoldFor, 0)
	w.releaseLease(ctx, lease)
	w.lastLease = lease
	return true
}

// runReuseLeaseSecret starts with a stale write, which only fencing can reject.
func (w *worker) runReuseLeaseSecret(ctx context.Context, step *plan.ReuseLeaseSecret) bool {
	if w.lastLease.handle == nil {
		return false
	}
	w.writeUnderLease(ctx, w.lastLease)
	w.lastLease = w.attachLeaseHandle(w.lastLease, step.UseHTTP) // the old handle would not notice a release
	if lease := w.lastLease; step.SendAcquire {
		w.acquireLease(ctx, &lease, leaseTimeout)
	}
	if step.SendExtend {
		w.extendLease(ctx, w.attachLeaseHandle(w.lastLease, step.UseHTTP), 0)
	}
	if step.SendRelease {
		w.releaseLease(ctx, w.lastLease)
	}
	return true
}

func (w *worker) acquireLease(ctx context.Context, lease *workerLease, timeout time.Duration) bool {
	c := lease.AcquireCall
	c.Timeout = timeout
	op := w.recordCall(c)
	lease.AcquireCall.Op = op
	ctx, cancel := w.withTimeout(ctx, timeout)
	defer cancel()
	handle, err := w.requestLease(ctx, *lease)
	if err != nil {
		w.recordError(op, c.Operation, err)
		return false
	}
	lease.handle = handle
	if httpHandle, ok := handle.(*httpLease); ok && lease.Secret == "" {
		lease.Secret, lease.AcquireCall.SecretHash = httpHandle.lease.Secret, httpHandle.lease.AcquireCall.SecretHash
	}
	w.recordReturn(op, lease.toHistoryReturn())
	return true
}

// adoptLease adopts the lease and stores the new handle in lease. The history records an adoption as an extension.
func (w *worker) adoptLease(ctx context.Context, lease *workerLease, ttl time.Duration) bool {
	ctx, cancel := w.withRandomTimeout(ctx, leaseTimeout)
	defer cancel()
	c := lease.toHistoryCall(history.OpExtendLease)
	c.Hold = ttl
	op := w.recordCall(c)
	handle, err := w.requestLeaseAdoption(ctx, *lease, ttl)
	if err != nil {
		w.recordError(op, history.OpExtendLease, err)
		return false
	}
	lease.handle = handle
	w.recordReturn(op, lease.toHistoryReturn())
	return true
}

func (w *worker) extendLease(ctx context.Context, lease workerLease, ttl time.Duration) {
	ctx, cancel := w.withRandomTimeout(ctx, leaseTimeout)
	defer cancel()
	c := lease.toHistoryCall(history.OpExtendLease)
	c.Hold = ttl
	op := w.recordCall(c)
	if err := lease.handle.Extend(ctx, ttl); err != nil {
		w.recordError(op, c.Operation, err)
		return
	}
	w.recordReturn(op, lease.toHistoryReturn())
}

// releaseLease reports whether the lease is known to be gone.
func (w *worker) releaseLease(ctx context.Context, lease workerLease) bool {
	ctx, cancel := w.withRandomTimeout(ctx, leaseTimeout)
	defer cancel()
	op := w.recordCall(lease.toHistoryCall(history.OpReleaseLease))
	err := lease.handle.Release(ctx)
	return w.recordOutcome(op, history.OpReleaseLease, err) || errors.Is(err, client.ErrLost)
}

func (s workerLease) toHistoryCall(operation history.Operation) history.Call {
	c := s.AcquireCall
	return history.Call{
		Worker: c.Worker, Operation: operation, SecretHash: c.SecretHash, HTTP: c.HTTP, Cluster: c.Cluster,
		Path: c.Path, AdditionalLocks: c.AdditionalLocks, Token: s.toHistoryReturn().Token,
	}
}

func (s workerLease) toHistoryReturn() history.Return {
	r := history.Return{Outcome: history.OutcomeOK}
	var additional []history.TokenAndFloor
	for i, g := range s.handle.Grants() {
		if i == 0 {
			r.Session = uint64(g.Session)
			r.Token = uint64(g.Token)
			r.Floor = uint64(g.Floor)
		} else {
			additional = append(additional, history.TokenAndFloor{Token: uint64(g.Token), Floor: uint64(g.Floor)})
		}
	}
	r.AdditionalGrants = history.ListOf(additional...)
	if l, ok := s.handle.(*httpLease); ok {
		r.Waited, r.ValidFor = l.reportedWait, l.reportedValidity
	}
	return r
}
