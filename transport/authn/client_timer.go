package authn

import (
	"sync"
	"time"

	"github.com/jonboulle/clockwork"
)

const (
	// SlowClientTimeout is how long a client may take for each step of connecting, such as the TLS
	// handshake or the login, while its port has spare capacity. A JVM that starts on a busy machine
	// can need many seconds.
	SlowClientTimeout = 30 * time.Second
	// timeoutExtension is how much time a slow client gets before the capacity is checked again.
	timeoutExtension = 500 * time.Millisecond
)

// ExtendableTimeoutConn is an unauthenticated connection whose timeouts can be extended.
type ExtendableTimeoutConn interface {
	// HasSpareCapacity reports whether the port can afford to keep waiting for this connection.
	HasSpareCapacity() bool
}

// SlowClientTimer limits the time for one step of connecting. It is safe for concurrent use.
type SlowClientTimer struct {
	clock    clockwork.Clock
	conn     ExtendableTimeoutConn
	onExpire func()

	mu sync.Mutex
	// timer is nil after Stop.
	timer clockwork.Timer
}

// StartSlowClientTimer calls expire after timeout, unless the timer is stopped. As long as conn has spare
// capacity, the timeout is extended up to SlowClientTimeout. If conn is nil, it is never extended.
func StartSlowClientTimer(clock clockwork.Clock, conn ExtendableTimeoutConn, timeout time.Duration, expire func()) *SlowClientTimer {
	t := &SlowClientTimer{clock: clock, conn: conn, onExpire: expire}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer = clock.AfterFunc(timeout, func() { t.extendOrExpire(timeout) })
	return t
}

func (t *SlowClientTimer) extendOrExpire(waited time.Duration) {
	mayExtend := waited < SlowClientTimeout && t.conn != nil && t.conn.HasSpareCapacity()
	t.mu.Lock()
	isRunning := t.timer != nil
	if isRunning && mayExtend {
		t.timer = t.clock.AfterFunc(timeoutExtension, func() { t.extendOrExpire(waited + timeoutExtension) })
	}
	t.mu.Unlock()
	if isRunning && !mayExtend {
		t.onExpire()
	}
}

// Stop cancels the timer. It does not wait for a call to expire that is in progress.
func (t *SlowClientTimer) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer != nil {
		t.timer.Stop()
		t.timer = nil
	}
}
