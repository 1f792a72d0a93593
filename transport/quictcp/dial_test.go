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

// line is a fake transport whose dials return err after a delay.
type line struct {
	transport.Network
	takes time.Duration
	err   error
	// connects makes the socket connect immediately. lost is the number of initial dials that get no response.
	connects    bool
	lost        int64
	dials, open atomic.Int64
}

const (
	quick = time.Millisecond
	never = 3 * time.Second
)

func blocked() *line { return &line{takes: never, err: authn.ErrNoResponse} }

func (l *line) Dial(ctx context.Context, address string) (transport.Conn, error) {
	takes, err := l.takes, l.err
	if l.dials.Add(1) <= l.lost {
		takes, err = never, authn.ErrNoResponse
	}
	if connected, racing := ctx.Value(connectedKey{}).(*atomic.Bool); racing && l.connects {
		connected.Store(true)
	}
	select {
	case <-clockwork.NewRealClock().After(takes):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if err != nil {
		return nil, authn.At(address, err)
	}
	l.open.Add(1)
	return lineConn{on: l}, nil
}

type lineConn struct {
	transport.Conn
	on *line
}

func (c lineConn) Close(string) error {
	c.on.open.Add(-1)
	return nil
}

func TestDial(t *testing.T) {
	const retry = minRetryTimeout + 2*quick
	foreign, declined := authn.Rejected(certs.ErrUnknownCA), authn.Declined(nil, authn.CodeRejected, "no")
	for _, c := range []struct {
		name      string
		asked     transport.Name
		node      bool
		tcp, quic *line
		want      transport.Name
		err       error
		after     time.Duration
		dials     int64
	}{
		{name: "a client prefers TCP", want: transport.TCP, after: quick, dials: 1},
		{name: "a node prefers QUIC", node: true, want: transport.QUIC, after: quick, dials: 1},
		{name: "UDP is blocked", node: true, quic: blocked(), want: transport.TCP, after: headStart + quick + retry, dials: 3},
		{name: "TCP is blocked", tcp: blocked(), want: transport.QUIC, after: headStart + quick + retry, dials: 3},
		{name: "a node without TCP", tcp: &line{err: syscall.ECONNREFUSED}, want: transport.QUIC, after: quick, dials: 3},
		{name: "the peer starts meanwhile", node: true, quic: &line{lost: 1}, want: transport.QUIC, after: headStart + quick, dials: 3},
		{name: "a slow handshake", tcp: &line{takes: time.Second, connects: true}, want: transport.TCP, after: time.Second, dials: 1},
		{name: "a queued handshake", tcp: &line{takes: 2 * time.Second, connects: true}, want: transport.TCP, after: 2 * time.Second, dials: 1},
		{name: "a mute proxy", tcp: &line{lost: 2, connects: true}, want: transport.QUIC, after: connectedStart + quick + retry, dials: 3},
		{name: "a firewall inspects TLS", tcp: &line{err: foreign}, want: transport.QUIC, after: quick, dials: 3},
		{name: "a foreign cluster", tcp: &line{err: foreign}, quic: blocked(), err: certs.ErrUnknownCA, after: rejectionTimeout, dials: 2},
		{name: "plain HTTP", tcp: &line{err: transport.ErrNotTLS}, quic: blocked(), err: transport.ErrNotTLS, after: rejectionTimeout, dials: 2},
		{name: "the node rejects", tcp: &line{err: declined}, err: transport.ErrRejected, dials: 1},
		{name: "the node is busy", tcp: &line{err: authn.ErrOverloaded}, err: transport.ErrBusy, dials: 1},
		{name: "no response", tcp: blocked(), quic: blocked(), err: transport.ErrUnreachable, after: headStart + never, dials: 2},
		{name: "only QUIC", asked: transport.QUIC, quic: blocked(), err: transport.ErrUnreachable, after: never, dials: 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				overTCP, overUDP := cmp.Or(c.tcp, &line{takes: quick}), cmp.Or(c.quic, &line{takes: quick})
				d := newDialer(c.asked, c.node, overUDP, overTCP)
				began := d.clock.Now()
				conn, err := d.Dial(t.Context(), "n1:1")
				require.ErrorIs(t, err, c.err)
				assert.Equal(t, c.after, d.clock.Since(began))
				if err == nil {
					assert.Same(t, d.networks[c.want], conn.(lineConn).on)
					conn.Close("")
				}
				synctest.Wait()
				assert.Equal(t, c.dials, overTCP.dials.Load()+overUDP.dials.Load())
				assert.Zero(t, overTCP.open.Load()+overUDP.open.Load())
			})
		})
	}
}

func TestDialRemembersTransport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		overUDP, overTCP := &line{lost: 2}, &line{}
		d := newDialer(transport.Auto, true /* node */, overUDP, overTCP)
		dial := func(address string) *line {
			conn, err := d.Dial(t.Context(), address)
			require.NoError(t, err)
			return conn.(lineConn).on
		}
		require.Same(t, overTCP, dial("n1:1"))
		require.Same(t, overTCP, dial("n1:1"))
		require.Same(t, overUDP, dial("n2:1"))
		d.clock.Sleep(rememberFor)
		require.Same(t, overUDP, dial("n1:1"))
	})
}
