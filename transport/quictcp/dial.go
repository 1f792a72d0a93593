package quictcp

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/internal/testprobe"
	"lockstep/transport"
	"lockstep/transport/authn"
	"lockstep/transport/tcp"
)

const (
	// headStart is how long to wait for the first transport before also trying the second. RFC 8305
	// recommends 100 to 250 ms.
	headStart = 150 * time.Millisecond
	// connectedStart is how long to wait before trying the second transport if the TCP socket has
	// already connected. A slow handshake then usually means that the node is busy, and a second
	// handshake would only add load. The socket could also lead to a proxy that accepts every
	// connection, so we still fall back eventually. The value must exceed the two seconds for which a
	// node may queue a handshake, yet leave time for the fallback.
	connectedStart = 2300 * time.Millisecond
	// nodeConnectedStart is used instead of connectedStart when a node is dialing, because node dials
	// time out after two seconds.
	nodeConnectedStart = 1200 * time.Millisecond
	// rejectionTimeout is how long to wait for the other transport after a rejection. A TLS-inspecting
	// firewall presents an untrusted certificate over TCP, but may let QUIC through.
	rejectionTimeout = 500 * time.Millisecond
	// minRetryTimeout is the minimum timeout for retrying the preferred transport after the fallback has
	// connected.
	minRetryTimeout = 50 * time.Millisecond
	// rememberFor is how long to try the fallback first for an address where the preferred transport failed.
	rememberFor = 5 * time.Minute
)

// choose returns the preferred transport and the fallback, if any.
//
// Clients prefer TCP, which uses half the server CPU and much less memory. Nodes prefer QUIC, because
// their connections carry many streams and a lost snapshot packet should not delay a heartbeat.
func choose(asked transport.Name, node bool) (preferred, fallback transport.Name) {
	switch {
	case asked == transport.QUIC || asked == transport.TCP:
		return asked, ""
	case node:
		return transport.QUIC, transport.TCP
	}
	return transport.TCP, transport.QUIC
}

// dialer dials with the preferred transport and falls back to the other.
type dialer struct {
	clock               clockwork.Clock
	networks            map[transport.Name]transport.Network
	preferred, fallback transport.Name
	connectedStart      time.Duration

	mu sync.Mutex
	// fellBack records when each address last needed the fallback transport.
	fellBack map[string]time.Time
}

func newDialer(asked transport.Name, node bool, overUDP, overTCP transport.Network) *dialer {
	d := &dialer{
		clock: clockwork.NewRealClock(), fellBack: map[string]time.Time{}, connectedStart: connectedStart,
		networks: map[transport.Name]transport.Network{transport.QUIC: overUDP, transport.TCP: overTCP},
	}
	d.preferred, d.fallback = choose(asked, node)
	if node {
		d.connectedStart = nodeConnectedStart
	}
	return d
}

// Dial implements transport.Network.
func (d *dialer) Dial(ctx context.Context, address string) (transport.Conn, error) {
	if d.fallback == "" {
		return d.networks[d.preferred].Dial(ctx, address)
	}
	if d.remembers(address) {
		won := d.race(ctx, address, d.fallback, d.preferred)
		if won.err == nil && won.via == d.preferred {
			d.remember(address, false)
		}
		return won.conn, won.err
	}
	won := d.race(ctx, address, d.preferred, d.fallback)
	if won.err != nil || won.via == d.preferred {
		return won.conn, won.err
	}
	// Retry the preferred transport, in case the node started between the two attempts.
	again, cancel := context.WithTimeout(ctx, minRetryTimeout+min(2*won.took, headStart))
	defer cancel()
	if conn, err := d.networks[d.preferred].Dial(again, address); err == nil {
		_ = won.conn.Close("switching to the preferred transport")
		return conn, nil
	}
	testprobe.Reached(testprobe.TransportUsedFallback)
	d.remember(address, ctx.Err() == nil)
	return won.conn, nil
}

func (d *dialer) remembers(address string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.fellBack, func(_ string, at time.Time) bool { return d.clock.Since(at) >= rememberFor })
	_, known := d.fellBack[address]
	return known
}

func (d *dialer) remember(address string, fellBack bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.fellBack, address)
	if fellBack {
		d.fellBack[address] = d.clock.Now()
	}
}

// attempt is the result of dialing with one transport.
type attempt struct {
	via  transport.Name
	conn transport.Conn
	err  error
	took time.Duration
}

// final reports whether the result is conclusive, so there is no need to try the other transport.
func (a attempt) final() bool {
	return a.err == nil || errors.Is(a.err, authn.ErrDeclined) || errors.Is(a.err, transport.ErrAddress) ||
		errors.Is(a.err, transport.ErrClosed) || errors.Is(a.err, transport.ErrBusy)
}

// race dials with the first transport, and also with the second if the first fails or is slow. It
// returns the first successful connection and closes the other.
func (d *dialer) race(ctx context.Context, address string, first, second transport.Name) attempt {
	var connected atomic.Bool
	ctx, cancel := context.WithCancel(context.WithValue(ctx, connectedKey{}, &connected))
	defer cancel()
	results, over := make(chan attempt), make(chan struct{})
	defer close(over)
	try := func(via transport.Name) {
		began := d.clock.Now()
		conn, err := d.networks[via].Dial(ctx, address)
		select {
		case results <- attempt{via, conn, err, d.clock.Since(began)}:
		case <-over:
			if err == nil {
				_ = conn.Close("connected over another transport")
			}
		}
	}
	go try(first)
	one, ended := d.within(headStart, results)
	if !ended && connected.Load() {
		one, ended = d.within(d.connectedStart-headStart, results)
	}
	if ended && (one.final() || ctx.Err() != nil) {
		return one
	}
	go try(second)
	if !ended {
		one = <-results
		if one.final() {
			return one
		}
	}
	if !errors.Is(one.err, transport.ErrRejected) && !errors.Is(one.err, transport.ErrNotTLS) {
		return decide(one, <-results)
	}
	if other, ended := d.within(rejectionTimeout, results); ended && other.final() {
		return other
	}
	return one
}

// within returns the next result, or false on timeout.
func (d *dialer) within(timeout time.Duration, results <-chan attempt) (attempt, bool) {
	timer := d.clock.NewTimer(timeout)
	defer timer.Stop()
	select {
	case a := <-results:
		return a, true
	case <-timer.Chan():
		return attempt{}, false
	}
}

// decide returns the later attempt. If neither attempt reached a node, the error includes both failures.
func decide(earlier, later attempt) attempt {
	if later.final() || errors.Is(later.err, transport.ErrRejected) || earlier.err.Error() == later.err.Error() {
		return later
	}
	why := earlier.err
	if failed, is := errors.AsType[*authn.DialError](why); is {
		why = failed.Why
	}
	later.err = fmt.Errorf("%w (%s); %v (%s)", later.err, later.via, why, earlier.via) //nolint:errorlint // only one error determines the kind
	return later
}

// connectedKey is the context key for an *atomic.Bool that notifyingSockets sets once TCP has connected.
type connectedKey struct{}

type notifyingSockets struct{ tcp.Sockets }

func (t notifyingSockets) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := t.Sockets.Dial(ctx, address)
	if connected, racing := ctx.Value(connectedKey{}).(*atomic.Bool); racing && err == nil {
		connected.Store(true)
	}
	return conn, err
}
