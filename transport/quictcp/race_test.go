package quictcp_test

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/transport"
	"lockstep/transport/certs"
	"lockstep/transport/certs/certstest"
	"lockstep/transport/happyeyeballs"
	"lockstep/transport/quictcp"
	"lockstep/transport/tcp"
)

type fakeResolver struct {
	ip4, ip6           atomic.Pointer[[]string]
	unresponsiveFamily string
	// droppedQueryCh, if set, receives a value for each request without a response.
	droppedQueryCh chan struct{}
}

func newFakeResolver(ips ...string) *fakeResolver {
	n := new(fakeResolver)
	n.setAddrs(ips...)
	return n
}

func (r *fakeResolver) setAddrs(ips ...string) {
	var families [2][]string
	for _, ip := range ips {
		i := 0
		if netip.MustParseAddr(ip).Is6() {
			i = 1
		}
		families[i] = append(families[i], ip)
	}
	r.ip4.Store(&families[0])
	r.ip6.Store(&families[1])
}

func (r *fakeResolver) LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error) {
	if r.unresponsiveFamily == network || r.unresponsiveFamily == "all" {
		if r.droppedQueryCh != nil {
			r.droppedQueryCh <- struct{}{}
		}
		<-ctx.Done()
		return nil, ctx.Err()
	}
	found := *map[string]*atomic.Pointer[[]string]{"ip4": &r.ip4, "ip6": &r.ip6}[network].Load()
	if len(found) == 0 {
		return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
	var ips []netip.Addr
	for _, ip := range found {
		ips = append(ips, netip.MustParseAddr(ip))
	}
	return ips, nil
}

// newPeerWithResolver returns a network that resolves names with r and has a very long handshake timeout.
func newPeerWithResolver(t *testing.T, via transport.Name, creds *certs.Credentials, r happyeyeballs.Resolver) *testPeer {
	t.Helper()
	return newTestPeer(t, via, creds, withResolver(r, time.Hour))
}

func withResolver(r happyeyeballs.Resolver, timeout time.Duration) func(*quictcp.Config, *quictcp.Deps) {
	return func(cfg *quictcp.Config, deps *quictcp.Deps) {
		cfg.QUIC.HandshakeTimeout, cfg.TCP.HandshakeTimeout, deps.Resolver, deps.TCPSockets = timeout, timeout, r, blackholeSockets{}
	}
}

// blackholeSockets makes dials to closed ports hang, as if the host were powered off.
type blackholeSockets struct{ tcp.SystemSockets }

func (s blackholeSockets) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := s.SystemSockets.Dial(ctx, address)
	if err != nil {
		<-ctx.Done()
	}
	return conn, err
}

func TestDial_ResolvesHostNames(t *testing.T) {
	forEachTransport(t, func(t *testing.T, via transport.Name) {
		home := certstest.New(t)
		listener := listen(t, newTestPeer(t, via, home.NodeCredentials(t, "n1")), "127.0.0.1:0")
		_, port, err := net.SplitHostPort(listener.Addr())
		require.NoError(t, err)
		address := net.JoinHostPort("locks.example.org", port)
		client, untrusted := home.ClientCredentials(t, "alice"), certstest.New(t).ClientCredentials(t, "mallory")

		// Nothing listens at these addresses, so packets to them get no response.
		dead := []string{"127.0.0.2", "127.0.0.3", "127.0.0.4", "::1"}
		alive := newFakeResolver(append(slices.Clone(dead), "127.0.0.1")...)
		t.Run("most addresses are dead", func(t *testing.T) {
			_, err := newPeerWithResolver(t, via, client, alive).Dial(testContext(t), address)
			require.NoError(t, err)
		})
		t.Run("the DNS server does not respond for IPv6", func(t *testing.T) {
			r := newFakeResolver("127.0.0.1")
			r.unresponsiveFamily = "ip6"
			_, err := newPeerWithResolver(t, via, client, r).Dial(testContext(t), address)
			require.NoError(t, err)
		})
		t.Run("the address changes", func(t *testing.T) {
			r := newFakeResolver(dead...)
			n := newPeerWithResolver(t, via, client, r)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := n.Dial(ctx, address)
			require.ErrorIs(t, err, context.DeadlineExceeded)
			for _, ip := range dead {
				require.ErrorContains(t, err, ip)
			}
			r.setAddrs("127.0.0.1")
			_, err = n.Dial(testContext(t), address)
			require.NoError(t, err)
		})
		t.Run("unknown", func(t *testing.T) {
			_, err := newPeerWithResolver(t, via, client, newFakeResolver()).Dial(testContext(t), address)
			require.ErrorIs(t, err, transport.ErrUnreachable)
			require.ErrorContains(t, err, "locks.example.org: no such host")
		})
		t.Run("no DNS server responds", func(t *testing.T) {
			r := newFakeResolver()
			r.unresponsiveFamily = "all"
			r.droppedQueryCh = make(chan struct{}, 2)
			ctx, cancel := context.WithCancelCause(t.Context())
			go func() {
				<-r.droppedQueryCh
				cancel(errors.New("enough"))
			}()
			_, err := newPeerWithResolver(t, via, client, r).Dial(ctx, address)
			require.ErrorContains(t, err, "check the DNS server): enough")
		})
		t.Run("rejected by the only one", func(t *testing.T) {
			_, err := newPeerWithResolver(t, via, untrusted, newFakeResolver("127.0.0.1")).Dial(testContext(t), address)
			require.ErrorIs(t, err, transport.ErrRejected)
			require.ErrorContains(t, err, "127.0.0.1")
		})
		t.Run("rejected by one, and the others are dead", func(t *testing.T) {
			n := newTestPeer(t, via, untrusted, withResolver(newFakeResolver("127.0.0.1", "127.0.0.2", "127.0.0.3"), time.Second))
			_, err = n.Dial(testContext(t), address)
			require.NotErrorIs(t, err, transport.ErrRejected, "the dead one may come back, and accept this client")
			require.ErrorIs(t, err, transport.ErrUnreachable)
			require.ErrorContains(t, err, "unknown certificate authority")
			require.NotContains(t, err.Error(), "\n")
		})
		t.Run("rejected by one, and the caller does not wait for the other one", func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := newPeerWithResolver(t, via, untrusted, newFakeResolver("127.0.0.1", "127.0.0.2")).Dial(ctx, address)
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.NotErrorIs(t, err, transport.ErrRejected)
			require.ErrorContains(t, err, "unknown certificate authority")
		})
	})
}
