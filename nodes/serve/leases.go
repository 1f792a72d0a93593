package serve

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/fairshare"
	"lockstep/nodes/protoconv"
)

const (
	// maxLeaseSecretBytes is the maximum length of a lease secret in bytes. It is larger than
	// maxSessionSecretBytes because lease secrets are often text.
	maxLeaseSecretBytes = 256
	// awaitLeaseTimeout is the maximum wait for AwaitLease. It is well below engine.ClaimTimeout, so that a
	// client has time to fail over.
	awaitLeaseTimeout = 4 * time.Second
	// maxWaitersPerLease limits the number of concurrent AwaitLease requests per lease. A client only needs one,
	// but each reconnect can leave an abandoned request behind.
	maxWaitersPerLease = 4
)

func leaseSecret(f *lockstepv1.ClientFrame) []byte {
	switch b := f.GetBody().(type) {
	case *lockstepv1.ClientFrame_AcquireLease:
		return b.AcquireLease.GetSecret()
	case *lockstepv1.ClientFrame_ExtendLease:
		return b.ExtendLease.GetSecret()
	case *lockstepv1.ClientFrame_ReleaseLease:
		return b.ReleaseLease.GetSecret()
	default:
		return f.GetAwaitLease().GetSecret()
	}
}

// ScopedSecretPrefix is the prefix of lease secrets that are valid only for the principal that uses
// them. They need not be confidential.
const ScopedSecretPrefix = "own:"

// leaseSecretHash returns the hash that identifies the request's lease in the engine. Scoped and unscoped
// secrets cannot collide, because any secret that starts with ScopedSecretPrefix is treated as scoped.
func (req *request) leaseSecretHash() [32]byte {
	secret := leaseSecret(req.frame)
	if bytes.HasPrefix(secret, []byte(ScopedSecretPrefix)) {
		secret = fmt.Appendf(nil, "%s%q%s", ScopedSecretPrefix, req.Principal(), secret)
	}
	return hashSecret(secret)
}

func checkLeaseSecret(f *lockstepv1.ClientFrame) error {
	n := len(leaseSecret(f))
	if n == 0 && f.GetAcquireLease() == nil {
		return errors.New("no secret was provided: send the one used to acquire the lease")
	}
	if n < minSecretBytes || n > maxLeaseSecretBytes {
		return fmt.Errorf("invalid lease secret length %d: must be %d to %d random bytes", n, minSecretBytes, maxLeaseSecretBytes)
	}
	return nil
}

// leaseWaiters tracks AwaitLease requests, which long-poll until a lease leaves the queue. The responses are
// only hints, so it is safe to lose one.
type leaseWaiters struct {
	mu      sync.Mutex
	byLease map[engine.SessionID][]leaseWaiter
}

type leaseWaiter struct {
	*request
	timeoutTimer clockwork.Timer
}

// awaitLease replies when the lease leaves the queue, or after awaitLeaseTimeout.
func awaitLease(req *request) {
	hash := req.leaseSecretHash()
	req.frame = nil // drop the frame, since it no longer counts toward the memory limit
	req.server.replica.WithReadLock(func(e *engine.Engine) {
		if id, isWaiting := e.FindWaitingLease(hash); !isWaiting {
			req.reply(protoconv.Response(&engine.Done{}))
		} else if err := req.server.leaseWaiters.add(id, req); err != nil {
			req.fail(resourceExhaustedProblem(err))
		}
	})
}

// add registers a waiting request. The replica must be locked.
func (l *leaseWaiters) add(id engine.SessionID, req *request) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.byLease[id]) == maxWaitersPerLease {
		return fmt.Errorf("%d requests are already waiting for this lease; send one at a time", maxWaitersPerLease)
	}
	if err := req.conn.usageAccount.Allocate(fairshare.ResourceInFlightReads, 1); err != nil {
		return err
	}
	if l.byLease == nil {
		l.byLease = map[engine.SessionID][]leaseWaiter{}
	}
	l.byLease[id] = append(l.byLease[id], leaseWaiter{req, req.server.clocks.Mono.AfterFunc(awaitLeaseTimeout, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.wakeWaiters(id, req)
	})})
	return nil
}

func (l *leaseWaiters) wakeOnEvents(events []engine.Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := 0; i < len(events) && len(l.byLease) > 0; i++ {
		if ev := &events[i]; ev.Kind == engine.EventGranted || ev.Kind == engine.EventWaitEnded {
			l.wakeWaiters(ev.Session, nil)
		}
	}
}

// wakeWaiters replies to the given AwaitLease request, or to all requests waiting for the lease if it is nil.
func (l *leaseWaiters) wakeWaiters(id engine.SessionID, only *request) {
	rest := slices.DeleteFunc(l.byLease[id], func(w leaseWaiter) bool {
		if only != nil && w.request != only {
			return false
		}
		w.timeoutTimer.Stop()
		w.conn.usageAccount.AdjustUsage(fairshare.ResourceInFlightReads, -1)
		w.reply(protoconv.Response(&engine.Done{}))
		return true
	})
	if len(rest) == 0 {
		delete(l.byLease, id)
	} else {
		l.byLease[id] = rest
	}
}
