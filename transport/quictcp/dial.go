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
	// fallbackDelay is how long to wait for the first transport before also trying the second. RFC 8305
	// recommends 100 to 250 ms.
	fallbackDelay = 150 * time.Millisecond
	// postConnectFallbackDelay is how long to wait before trying the second transport if the TCP socket has
	// already connected. A slow handshake then usually means that the node is busy, and a second
	// handshake would only add load. The socket could also lead to a proxy that accepts every
	// connection, so we still fall back eventually. The value must exceed the two seconds for which a
	// node may queue a handshake, yet leave time for the fallback.
	postConnectFallbackDelay = 2300 * time.Millisecond
	// nodePostConnectFallbackDelay is used instead of postConnectFallbackDelay when a node is
	// dialing, because node dials time out after two seconds.
	nodePostConnectFallbackDelay = 1200 * time.Millisecond
	// postRejectionTimeout is how long to wait for the other transport after a rejection. A TLS-inspecting
	// firewall presents an untrusted certificate over TCP, but may let QUIC through.
	postRejectionTimeout = 500 * time.Millisecond
	// minPreferredRetryTimeout is the minimum timeout for retrying the preferred transport after the fallback has
	// connected.
	minPreferredRetryTimeout = 50 * time.Millisecond
	// fallbackCacheTTL is how long to try the fallback first for an address where the preferred transport failed.
	fallbackCacheTTL = 5 * time.Minute
)

// chooseTransports returns the preferred transport and the fallback, if any.
//
// Clients prefer TCP, which uses half the server CPU and much less memory. Nodes prefer QUIC, because
// their connections carry many streams and a lost snapshot packet should not delay a heartbeat.
func chooseTransports(requested transport.Name, node bool) (preferred, fallback transport.Name) {
	switch {
	case requested == transport.QUIC || requested == transport.TCP:
		return requested, ""
	case node:
		return transport.QUIC, transport.TCP
	}
	return transport.TCP, transport.QUIC
}

// fallbackDialer dials with the preferred transport and falls back to the other.
type fallbackDialer struct {
	clock                                 clockwork.Clock
	networksByName                        map[transport.Name]transport.Network
	preferredTransport, fallbackTransport transport.Name
	postConnectFallbackDelay              time.Duration

	mu                 sync.Mutex
	fallbackTimeByAddr map[string]time.Time
}

func newDialer(requested transport.Name, node bool, overUDP, overTCP transport.Network) *fallbackDialer {
	d := &fallbackDialer{
		clock: clockwork.NewRealClock(), fallbackTimeByAddr: map[string]time.Time{}, postConnectFallbackDelay: postConnectFallbackDelay,
		networksByName: map[transport.Name]transport.Network{transport.QUIC: overUDP, transport.TCP: overTCP},
	}
	d.preferredTransport, d.fallbackTransport = chooseTransports(requested, node)
	if node {
		d.postConnectFallbackDelay = nodePostConnectFallbackDelay
	}
	return d
}

// Dial implements transport.Network.
func (d *fallbackDialer) Dial(ctx context.Context, address string) (transport.Conn, error) {
	if d.fallbackTransport == "" {
		return d.networksByName[d.preferredTransport].Dial(ctx, address)
	}
	if d.recentlyFellBack(address) {
		result := d.raceTransports(ctx, address, d.fallbackTransport, d.preferredTransport)
		if result.err == nil && result.transportName == d.preferredTransport {
			d.recordFallback(address, false)
		}
		return result.conn, result.err
	}
	result := d.raceTransports(ctx, address, d.preferredTransport, d.fallbackTransport)
	if result.err != nil || result.transportName == d.preferredTransport {
		return result.conn, result.err
	}
	// Retry the preferred transport, in case the node started between the two attempts.
	retryCtx, cancel := context.WithTimeout(ctx, minPreferredRetryTimeout+min(2*result.elapsed, fallbackDelay))
	defer cancel()
	if conn, err := d.networksByName[d.preferredTransport].Dial(retryCtx, address); err == nil {
		_ = result.conn.Close("switching to the preferred transport")
		return conn, nil
	}
	testprobe.Reached(testprobe.TransportUsedFallback)
	d.recordFallback(address, ctx.Err() == nil)
	return result.conn, nil
}

func (d *fallbackDialer) recentlyFellBack(address string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.fallbackTimeByAddr, func(_ string, at time.Time) bool { return d.clock.Since(at) >= fallbackCacheTTL })
	_, known := d.fallbackTimeByAddr[address]
	return known
}

func (d *fallbackDialer) recordFallback(address string, fellBack bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.fallbackTimeByAddr, address)
	if fellBack {
		d.fallbackTimeByAddr[address] = d.clock.Now()
	}
}

type dialResult struct {
	transportName transport.Name
	conn          transport.Conn
	err           error
	elapsed       time.Duration
}

// isConclusive reports whether there is no need to try the other transport.
func (r dialResult) isConclusive() bool {
	return r.err == nil || errors.Is(r.err, authn.ErrRejectedByNode) || errors.Is(r.err, transport.ErrInvalidAddress) ||
		errors.Is(r.err, transport.ErrClosed) || errors.Is(r.err, transport.ErrBusy)
}

// raceTransports dials with the first transport, and also with the second if the first fails or is slow. It
// returns the first successful connection and closes the other.
func (d *fallbackDialer) raceTransports(ctx context.Context, address string, first, second transport.Name) dialResult {
	var connected atomic.Bool
	ctx, cancel := context.WithCancel(context.WithValue(ctx, tcpConnectedContextKey{}, &connected))
	defer cancel()
	results, done := make(chan dialResult), make(chan struct{})
	defer close(done)
	try := func(via transport.Name) {
		began := d.clock.Now()
		conn, err := d.networksByName[via].Dial(ctx, address)
		select {
		case results <- dialResult{via, conn, err, d.clock.Since(began)}:
		case <-done:
			if err == nil {
				_ = conn.Close("connected over another transport")
			}
		}
	}
	go try(first)
	result, ok := d.awaitResult(fallbackDelay, results)
	if !ok && connected.Load() {
		result, ok = d.awaitResult(d.postConnectFallbackDelay-fallbackDelay, results)
	}
	if ok && (result.isConclusive() || ctx.Err() != nil) {
		return result
	}
	go try(second)
	if !ok {
		result = <-results
		if result.isConclusive() {
			return result
		}
	}
	if !errors.Is(result.err, transport.ErrRejected) && !errors.Is(result.err, transport.ErrNotTLS) {
		return mergeDialResults(result, <-results)
	}
	if other, ok := d.awaitResult(postRejectionTimeout, results); ok && other.isConclusive() {
		return other
	}
	return result
}

// awaitResult returns the next result, or false on timeout.
func (d *fallbackDialer) awaitResult(timeout time.Duration, results <-chan dialResult) (dialResult, bool) {
	timer := d.clock.NewTimer(timeout)
	defer timer.Stop()
	select {
	case a := <-results:
		return a, true
	case <-timer.Chan():
		return dialResult{}, false
	}
}

// mergeDialResults returns the later attempt. If neither attempt reached a node, the error includes both failures.
func mergeDialResults(earlier, later dialResult) dialResult {
	if later.isConclusive() || errors.Is(later.err, transport.ErrRejected) || earlier.err.Error() == later.err.Error() {
		return later
	}
	cause := earlier.err
	if failed, ok := errors.AsType[*authn.DialError](cause); ok {
		cause = failed.Cause
	}
	later.err = fmt.Errorf("%w (%s); %v (%s)",
		later.err, later.transportName, cause, earlier.transportName) //nolint:errorlint // only one error determines the kind
	return later
}

// tcpConnectedContextKey is the context key for an *atomic.Bool that connectNotifyingSockets sets once TCP has connected.
type tcpConnectedContextKey struct{}

type connectNotifyingSockets struct{ tcp.SocketProvider }

func (p connectNotifyingSockets) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := p.SocketProvider.Dial(ctx, address)
	if connected, racing := ctx.Value(tcpConnectedContextKey{}).(*atomic.Bool); racing && err == nil {
		connected.Store(true)
	}
	return conn, err
}
