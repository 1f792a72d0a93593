package quictcp

import (
	"cmp"
	"context"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/transport"
	"lockstep/transport/authn"
	"lockstep/transport/certs"
)

// fakeNetwork's dials return err after a delay.
type fakeNetwork struct {
	transport.Network
	dialDelay time.Duration
	dialErr   error
	// socketConnects makes the socket connect immediately. The first droppedDials dials get no
	// response.
	socketConnects           bool
	droppedDials             int64
	dialCount, openConnCount atomic.Int64
}

const (
	fastDialDelay = time.Millisecond
	dialTimeout   = 3 * time.Second
)

func newBlockedNetwork() *fakeNetwork {
	return &fakeNetwork{dialDelay: dialTimeout, dialErr: authn.ErrNoResponse}
}

func (n *fakeNetwork) Dial(ctx context.Context, address string) (transport.Conn, error) {
	takes, err := n.dialDelay, n.dialErr
	if n.dialCount.Add(1) <= n.droppedDials {
		takes, err = dialTimeout, authn.ErrNoResponse
	}
	if connected, racing := ctx.Value(tcpConnectedContextKey{}).(*atomic.Bool); racing && n.socketConnects {
		connected.Store(true)
	}
	select {
	case <-clockwork.NewRealClock().After(takes):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if err != nil {
		return nil, authn.WrapDialError(address, err)
	}
	n.openConnCount.Add(1)
	return fakeConn{network: n}, nil
}

type fakeConn struct {
	transport.Conn
	network *fakeNetwork
}

func (c fakeConn) Close(string) error {
	c.network.openConnCount.Add(-1)
	return nil
}

func TestDial(t *testing.T) {
	const retry = minPreferredRetryTimeout + 2*fastDialDelay
	foreign, declined := authn.NewLocalRejection(certs.ErrUnknownCA), authn.DecodeRejection(nil, authn.CodeRejected, "no")
	for _, c := range []struct {
		name      string
		requested transport.Name
		node      bool
		tcp, quic *fakeNetwork
		want      transport.Name
		err       error
		after     time.Duration
		dials     int64
	}{
		{name: "a client prefers TCP", want: transport.TCP, after: fastDialDelay, dials: 1},
		{name: "a node prefers QUIC", node: true, want: transport.QUIC, after: fastDialDelay, dials: 1},
		{
			name: "UDP is blocked", node: true, quic: newBlockedNetwork(), want: transport.TCP,
			after: fallbackDelay + fastDialDelay + retry, dials: 3,
		},
		{name: "TCP is blocked", tcp: newBlockedNetwork(), want: transport.QUIC, after: fallbackDelay + fastDialDelay + retry, dials: 3},
		{name: "a node without TCP", tcp: &fakeNetwork{dialErr: syscall.ECONNREFUSED}, want: transport.QUIC, after: fastDialDelay, dials: 3},
		{name: "the peer starts meanwhile", node: true, quic: &fakeNetwork{
			droppedDials: 1,
		}, want: transport.QUIC, after: fallbackDelay + fastDialDelay, dials: 3},
		{name: "a slow handshake", tcp: &fakeNetwork{
			dialDelay: time.Second, socketConnects: true,
		}, want: transport.TCP, after: time.Second, dials: 1},
		{name: "a queued handshake", tcp: &fakeNetwork{
			dialDelay: 2 * time.Second, socketConnects: true,
		}, want: transport.TCP, after: 2 * time.Second, dials: 1},
		{name: "a mute proxy", tcp: &fakeNetwork{
			droppedDials: 2, socketConnects: true,
		}, want: transport.QUIC, after: postConnectFallbackDelay + fastDialDelay + retry, dials: 3},
		{name: "a firewall inspects TLS", tcp: &fakeNetwork{dialErr: foreign}, want: transport.QUIC, after: fastDialDelay, dials: 3},
		{name: "a foreign cluster", tcp: &fakeNetwork{
			dialErr: foreign,
		}, quic: newBlockedNetwork(), err: certs.ErrUnknownCA, after: postRejectionTimeout, dials: 2},
		{name: "plain HTTP", tcp: &fakeNetwork{
			dialErr: transport.ErrNotTLS,
		}, quic: newBlockedNetwork(), err: transport.ErrNotTLS, after: postRejectionTimeout, dials: 2},
		{name: "the node rejects", tcp: &fakeNetwork{dialErr: declined}, err: transport.ErrRejected, dials: 1},
		{name: "the node is busy", tcp: &fakeNetwork{dialErr: authn.ErrOverloaded}, err: transport.ErrBusy, dials: 1},
		{
			name: "no response", tcp: newBlockedNetwork(), quic: newBlockedNetwork(), err: transport.ErrUnreachable,
			after: fallbackDelay + dialTimeout, dials: 2,
		},
		{name: "only QUIC", requested: transport.QUIC, quic: newBlockedNetwork(), err: transport.ErrUnreachable, after: dialTimeout, dials: 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				overTCP, overUDP := cmp.Or(c.tcp, &fakeNetwork{dialDelay: fastDialDelay}), cmp.Or(c.quic, &fakeNetwork{dialDelay: fastDialDelay})
				d := newDialer(c.requested, c.node, overUDP, overTCP)
				began := d.clock.Now()
				conn, err := d.Dial(t.Context(), "n1:1")
				require.ErrorIs(t, err, c.err)
				assert.Equal(t, c.after, d.clock.Since(began))
				if err == nil {
					assert.Same(t, d.networksByName[c.want], conn.(fakeConn).network)
					conn.Close("")
				}
				synctest.Wait()
				assert.Equal(t, c.dials, overTCP.dialCount.Load()+overUDP.dialCount.Load())
				assert.Zero(t, overTCP.openConnCount.Load()+overUDP.openConnCount.Load())
			})
		})
	}
}

func TestDialRemembersTransport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		overUDP, overTCP := &fakeNetwork{droppedDials: 2}, &fakeNetwork{}
		d := newDialer(transport.Auto, true /* node */, overUDP, overTCP)
		dial := func(address string) *fakeNetwork {
			conn, err := d.Dial(t.Context(), address)
			require.NoError(t, err)
			return conn.(fakeConn).network
		}
		require.Same(t, overTCP, dial("n1:1"))
		require.Same(t, overTCP, dial("n1:1"))
		require.Same(t, overUDP, dial("n2:1"))
		d.clock.Sleep(fallbackCacheTTL)
		require.Same(t, overUDP, dial("n1:1"))
	})
}
