package happyeyeballs

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"lockstep/transport"
)

const (
	// dialAttemptDelay is how long to wait for one address before also trying the next.
	dialAttemptDelay = 100 * time.Millisecond
	// resolutionDelay is how long to wait for the second address family after the first has resolved.
	resolutionDelay = 50 * time.Millisecond
)

// Resolver finds the addresses of a host. *net.Resolver implements it.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
}

// dialRace dials a host's addresses with staggered starts, as in RFC 8305 ("Happy Eyeballs"). A name may
// resolve to several nodes, some of them down. Dead addresses usually drop packets, so trying them in
// sequence could use up the caller's entire timeout.
type dialRace struct {
	resolver Resolver
	dialFunc DialFunc
	// address is the HOST:PORT passed to Dial.
	address string
	port    uint16

	lookupResultCh                       chan lookupResult
	dialResultCh                         chan dialResult
	pendingLookupCount, pendingDialCount int
	untriedAddrs, triedAddrs             []netip.Addr
	lookupErrs, dialErrs                 []error
}

type lookupResult struct {
	ips []netip.Addr
	err error
}

type dialResult struct {
	conn transport.Conn
	err  error
}

// run returns the first connection that succeeds and closes all others.
func (r *dialRace) run(ctx context.Context, host string) (transport.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer r.closeLosingConns()
	r.startLookups(ctx, host)
	delay, stop := context.WithCancel(ctx) // canceled when it is time to try the next address
	defer func() { stop() }()
	resetDelay := func(d time.Duration) {
		stop()
		delay, stop = context.WithTimeout(ctx, d)
	}
	for {
		if ctx.Err() != nil { // cancellation also stops the lookups and attempts
			return nil, r.timeoutError(context.Cause(ctx))
		}
		if r.pendingLookupCount+r.pendingDialCount+len(r.untriedAddrs) == 0 {
			return nil, r.combinedError()
		}
		select {
		case l := <-r.lookupResultCh:
			r.addLookupResult(l)
			if r.pendingLookupCount == 0 && r.pendingDialCount == 0 {
				stop()
			} else if r.pendingDialCount == 0 && len(r.triedAddrs) == 0 {
				resetDelay(resolutionDelay)
			}
		case a := <-r.dialResultCh:
			r.pendingDialCount--
			if a.err == nil {
				return a.conn, nil
			}
			if ctx.Err() == nil {
				r.dialErrs = append(r.dialErrs, a.err)
			}
			stop()
		case <-delay.Done():
			if ctx.Err() == nil {
				r.dialNext(ctx)
				resetDelay(dialAttemptDelay)
			}
		}
	}
}

// startLookups resolves IPv4 and IPv6 in parallel, because some DNS servers never respond to AAAA queries.
func (r *dialRace) startLookups(ctx context.Context, host string) {
	r.lookupResultCh = make(chan lookupResult, len(addressFamilies))
	r.dialResultCh = make(chan dialResult)
	r.pendingLookupCount = len(addressFamilies)
	for _, family := range addressFamilies {
		go func() {
			ips, err := r.resolver.LookupNetIP(ctx, family, host)
			r.lookupResultCh <- lookupResult{ips, err}
		}()
	}
}

// addLookupResult merges in the result of a lookup. Families are interleaved, starting with IPv4 because most
// nodes listen on it. Addresses are shuffled so that a client does not always pick the same node.
func (r *dialRace) addLookupResult(l lookupResult) {
	r.pendingLookupCount--
	if l.err != nil {
		r.lookupErrs = append(r.lookupErrs, l.err)
		return
	}
	rand.Shuffle(len(l.ips), func(i, j int) { l.ips[i], l.ips[j] = l.ips[j], l.ips[i] })
	var byFamily [2][]netip.Addr
	for _, ip := range append(r.untriedAddrs, l.ips...) {
		ip = ip.Unmap()
		if ip.Is4() {
			byFamily[0] = append(byFamily[0], ip)
		} else {
			byFamily[1] = append(byFamily[1], ip)
		}
	}
	r.untriedAddrs = nil
	for i := range max(len(byFamily[0]), len(byFamily[1])) {
		for _, ips := range byFamily {
			if i < len(ips) && !slices.Contains(r.untriedAddrs, ips[i]) {
				r.untriedAddrs = append(r.untriedAddrs, ips[i])
			}
		}
	}
}

func (r *dialRace) dialNext(ctx context.Context) {
	if len(r.untriedAddrs) == 0 {
		return
	}
	ip := r.untriedAddrs[0]
	r.untriedAddrs, r.triedAddrs = r.untriedAddrs[1:], append(r.triedAddrs, ip)
	r.pendingDialCount++
	go func() {
		c, err := r.dialFunc(ctx, netip.AddrPortFrom(ip, r.port), r.address+" ("+ip.String()+")")
		r.dialResultCh <- dialResult{c, err}
	}()
}

func (r *dialRace) closeLosingConns() {
	running := r.pendingDialCount
	go func() {
		for range running {
			if a := <-r.dialResultCh; a.conn != nil {
				_ = a.conn.Close("connected to another address")
			}
		}
	}()
}

// combinedError returns the combined error after all attempts have failed. It only wraps ErrRejected if
// every address rejected the connection.
func (r *dialRace) combinedError() error {
	if len(r.triedAddrs) == 0 {
		slices.SortStableFunc(r.lookupErrs, func(a, b error) int { return lookupErrorRank(a) - lookupErrorRank(b) })
		return fmt.Errorf("%w: %s: %w", transport.ErrUnreachable, r.address, r.lookupErrs[0])
	}
	rejected := func(err error) bool { return errors.Is(err, transport.ErrRejected) }
	i := max(slices.IndexFunc(r.dialErrs, func(err error) bool { return !rejected(err) }), 0)
	return appendErrorMessages(r.dialErrs[i], slices.Delete(slices.Clone(r.dialErrs), i, i+1))
}

// appendErrorMessages appends the messages of others to err without wrapping them.
func appendErrorMessages(err error, others []error) error {
	for _, other := range others {
		err = fmt.Errorf("%w; %v", err, other) //nolint:errorlint // only the first error determines the kind
	}
	return err
}

// lookupErrorRank is a sort key that puts "not found" errors last, since they are the least informative.
func lookupErrorRank(err error) int {
	var dns *net.DNSError
	if errors.As(err, &dns) && dns.IsNotFound {
		return 1
	}
	return 0
}

// timeoutError returns an error describing the pending and failed attempts when the context expired.
func (r *dialRace) timeoutError(cause error) error {
	if len(r.triedAddrs) == 0 {
		return fmt.Errorf("transport: dial %s: name lookup did not complete (check the DNS server): %w", r.address, cause)
	}
	tried := make([]string, len(r.triedAddrs))
	for i, ip := range r.triedAddrs {
		tried[i] = ip.String()
	}
	err := fmt.Errorf("transport: dial %s: could not connect to %s: %w", r.address, strings.Join(tried, ", "), cause)
	return appendErrorMessages(err, r.dialErrs)
}
