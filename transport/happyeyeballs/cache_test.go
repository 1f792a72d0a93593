package happyeyeballs

import (
	"context"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
)

// dnsResponse is the fake resolver's reply. If it has no address, the lookup fails.
type dnsResponse struct {
	address string
	delay   time.Duration
}

type fakeResolver struct{ atomic.Pointer[dnsResponse] }

func (r *fakeResolver) LookupNetIP(ctx context.Context, _, _ string) ([]netip.Addr, error) {
	a := r.Load()
	select {
	case <-clockwork.NewRealClock().After(a.delay):
	case <-ctx.Done():
	}
	if a.address == "" {
		return nil, &net.DNSError{IsNotFound: true}
	}
	return []netip.Addr{netip.MustParseAddr(a.address)}, nil
}

func TestCacheSurvivesDNSFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock, server := clockwork.NewRealClock(), new(fakeResolver)
		cache := NewDNSCache(server, clock)
		defer cache.Close()
		server.Store(&dnsResponse{address: "10.0.0.1"})
		cache.Prefetch([]string{"n1:7411"})
		synctest.Wait()
		server.Store(&dnsResponse{address: "10.0.0.2"})
		clock.Sleep(refreshInterval)
		synctest.Wait()
		for _, step := range []struct {
			name     string
			response dnsResponse
			want     string
		}{
			{"silence, for a name that was never dialed", dnsResponse{delay: time.Hour}, "10.0.0.2"},
			{"a failure", dnsResponse{}, "10.0.0.2"},
			{"a move", dnsResponse{address: "10.0.0.3"}, "10.0.0.3"},
			{"a late response", dnsResponse{"10.0.0.4", time.Second}, "10.0.0.3"},
			{"the next dial", dnsResponse{"10.0.0.4", time.Second}, "10.0.0.4"},
		} {
			server.Store(&step.response)
			began := clock.Now()
			ips, err := cache.LookupNetIP(t.Context(), "ip4", "n1")
			assert.NoError(t, err, step.name)
			assert.Equal(t, []netip.Addr{netip.MustParseAddr(step.want)}, ips, step.name)
			assert.LessOrEqual(t, clock.Since(began), cachedAddrFallbackDelay, step.name)
			clock.Sleep(2 * time.Second)
		}
	})
}
