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
	// maxLeaseSecret is the maximum length of a lease secret in bytes. It is larger than maxSecret because
	// lease secrets are often text.
	maxLeaseSecret = 256
	// awaitTimeout is the maximum wait for AwaitLease. It is well below engine.ClaimTimeout, so that a
	// client has time to fail over.
	awaitTimeout = 4 * time.Second
	// maxAwaits limits the number of concurrent AwaitLease requests per lease. A client only needs one,
	// but each reconnect can leave an abandoned request behind.
	maxAwaits = 4
)

// leaseSecret extracts the secret from a lease request.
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

// ScopedPrefix is the prefix of lease secrets that are valid only for the principal that uses them. They need not be confidential.
const ScopedPrefix = "own:"

// leaseHash returns the hash that identifies the request's lease in the engine. Scoped and unscoped
// secrets cannot collide, because any secret that starts with ScopedPrefix is treated as scoped.
func (q *request) leaseHash() [32]byte {
	secret := leaseSecret(q.frame)
	if bytes.HasPrefix(secret, []byte(ScopedPrefix)) {
		secret = fmt.Appendf(nil, "%s%q%s", ScopedPrefix, q.Principal(), secret)
	}
	return hashSecret(secret)
}

func checkLease(f *lockstepv1.ClientFrame) error {
	n := len(leaseSecret(f))
	if n == 0 && f.GetAcquireLease() == nil {
		return errors.New("no secret was provided: send the one used to acquire the lease")
	}
	if n < minSecret || n > maxLeaseSecret {
		return fmt.Errorf("invalid lease secret length %d: must be %d to %d random bytes", n, minSecret, maxLeaseSecret)
	}
	return nil
}

// awaits tracks AwaitLease requests, which long-poll until a lease leaves the queue. The responses are
// only hints, so it is safe to lose one.
type awaits struct {
	mu sync.Mutex
	of map[engine.SessionID][]await
}

type await struct {
	*request
	timer clockwork.Timer
}

// awaitLease replies when the lease leaves the queue, or after awaitTimeout.
func awaitLease(q *request) {
	hash := q.leaseHash()
	q.frame = nil // drop the frame, since it no longer counts toward the memory limit
	q.server.replica.Read(func(e *engine.Engine) {
		if id, waits := e.FindWaitingLease(hash); !waits {
			q.reply(protoconv.Response(&engine.Done{}))
		} else if err := q.server.awaits.add(id, q); err != nil {
			q.fail(exhausted(err))
		}
	})
}

// add registers a waiting request. The replica must be locked.
func (a *awaits) add(id engine.SessionID, q *request) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.of[id]) == maxAwaits {
		return fmt.Errorf("%d requests are already waiting for this lease; send one at a time", maxAwaits)
	}
	if err := q.conn.account.Take(fairshare.Reads, 1); err != nil {
		return err
	}
	if a.of == nil {
		a.of = map[engine.SessionID][]await{}
	}
	a.of[id] = append(a.of[id], await{q, q.server.clocks.Mono.AfterFunc(awaitTimeout, func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.respond(id, q)
	})})
	return nil
}

func (a *awaits) applied(events []engine.Event) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := 0; i < len(events) && len(a.of) > 0; i++ {
		if ev := &events[i]; ev.Kind == engine.EventGranted || ev.Kind == engine.EventWaitEnded {
			a.respond(ev.Session, nil)
		}
	}
}

// respond replies to the given AwaitLease request, or to all requests waiting for the lease if it is nil.
func (a *awaits) respond(id engine.SessionID, only *request) {
	rest := slices.DeleteFunc(a.of[id], func(w await) bool {
		if only != nil && w.request != only {
			return false
		}
		w.timer.Stop()
		w.conn.account.Add(fairshare.Reads, -1)
		w.reply(protoconv.Response(&engine.Done{}))
		return true
	})
	if len(rest) == 0 {
		delete(a.of, id)
	} else {
		a.of[id] = rest
	}
}
