package tcp

import (
	"context"
	"io"
	"net"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"lockstep/api/capacity"
	"lockstep/transport/authn"
)

func TestFloodsOfUselessFramesEndTheConnection(t *testing.T) {
	for name, h := range map[string]header{
		"pings": {kind: kindPing}, "pongs": {kind: kindPong}, "empty data": {kindData, 1, 0}, "no credit": {kindCredit, 1, 0},
		"blocked": {kindBlocked, 1, 0}, "ends": {kindEnd, 1, 0}, "resets": {kindReset, 1, 0}, "data of no stream": {kindData, 7, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWire(t)
				w.network.allowOverhead("alice", maxOverhead) // simulate other connections using up the budget
				w.sendHeaders(header{kindOpen, 1, 1}, h, h)
				require.NoError(t, w.ctx.Err(), "a modest connection does not pay for them")
				w.sendHeaders(slices.Repeat([]header{h}, freeOverhead)...)
				require.ErrorIs(t, context.Cause(w.ctx), errFlood)
			})
		})
	}
}

func TestPingRepliesAreCharged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWire(t)
		w.sendHeaders(slices.Repeat([]header{{kind: kindPing}}, (freeOverhead+maxOverhead)/responseOverhead+1)...)
		require.ErrorIs(t, context.Cause(w.ctx), errFlood)
	})
}

// A closed connection discards frames without checking flow control.
func TestFloodAfterCloseEndsTheSocket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWire(t)
		w.network.allowOverhead("alice", maxOverhead)
		require.NoError(t, w.Close("enough"))
		w.sendHeaders(opening(2)...)
		require.NotEmpty(t, w.network.all())
		w.sendHeaders(opening(freeOverhead)...)
		require.Empty(t, w.network.all())
	})
}

func TestOverheadIsPerPrincipalAndStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWire(t)
		for range 2 {
			w.network.allowOverhead("bob", maxOverhead)
			w.sendHeaders(slices.Repeat([]header{{kind: kindPing}}, maxOverhead/responseOverhead)...)
			w.network.deps.Clock.Sleep(w.network.cfg.step())
			synctest.Wait()
		}
		w.network.allowOverhead("alice", maxOverhead)
		w.sendHeaders(header{kind: kindPing}, header{kindOpen, 1, 1})
		w.sendHeaders(slices.Repeat([]header{{kindData, 1, 1}}, clientWindow)...)
		require.NoError(t, w.ctx.Err())
	})
}

// dialedBy is a socket with a fake remote address.
type dialedBy struct {
	net.Conn
	host byte
}

func (d dialedBy) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(10, 0, 0, d.host), Port: 1} }

// stalledSecurity is a Security whose handshakes never complete.
type stalledSecurity struct{ Security }

func (stalledSecurity) Server(_ context.Context, socket net.Conn) (Secured, error) {
	_, err := socket.Read(make([]byte, 1))
	return Secured{}, err
}

func TestSocketsLimitedPerHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg, clock, rejected := DefaultConfig(), clockwork.NewRealClock(), 0
		cfg.MaxSockets = 16
		n, err := New(cfg, Deps{Clock: clock, Security: stalledSecurity{}, Full: func() { rejected++ }})
		require.NoError(t, err)
		l := &listener{network: n, ctx: t.Context()}
		var all []net.Conn
		dial := func(host byte) *socket {
			near, far := net.Pipe()
			all = append(all, far)
			return n.accepted.socket(dialedBy{near, host})
		}
		open := func(conns []net.Conn) (n int) {
			for _, c := range conns {
				if c.SetDeadline(clock.Now()) == nil { // SetDeadline fails if the pipe is closed
					n++
				}
			}
			return n
		}
		kept := func(host byte, isNode bool) int {
			for range cfg.MaxSockets {
				n.accepted.keep(dial(host), isNode)
			}
			return open(all[len(all)-cfg.MaxSockets:])
		}
		silent := func() {
			for host := range byte(100) {
				go l.admit(dial(100 + host))
			}
		}
		silent()
		require.Equal(t, []int{7, 3, 2, 1, 0}, []int{kept(1, false), kept(2, false), kept(3, false), kept(4, false), kept(5, false)})
		require.Equal(t, len(all)-open(all), rejected)
		report := capacity.Report{}
		n.Measure(report)
		require.GreaterOrEqual(t, report[capacity.TCPSockets].Percent(), 100.0)
		require.Equal(t, 1, kept(6, true), "there is capacity for a node")
		silent()
		require.Equal(t, cfg.MaxSockets, open(all))
		clock.Sleep(cfg.HandshakeTimeout)
		synctest.Wait()
		require.Equal(t, 14, open(all), "idle sockets are closed without evicting a known peer")
	})
}

func TestFailedHandshakeClosesItsSocket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, err := New(DefaultConfig(), Deps{Clock: clockwork.NewRealClock(), Security: stalledSecurity{}})
		require.NoError(t, err)
		l := &listener{network: n, ctx: t.Context()}
		near, far := net.Pipe()
		far.Close()
		l.admit(n.accepted.socket(dialedBy{near, 1}))
		synctest.Wait()
		_, err = near.Read(make([]byte, 1))
		require.ErrorIs(t, err, io.ErrClosedPipe, "EOF means that only the peer has closed it")
	})
}

// hoarder reads more bytes than it returns, simulating TLS headers and control messages.
type hoarder struct {
	io.ReadWriter
	bytes int
}

func (h hoarder) Read(p []byte) (int, error) {
	_, err := io.CopyN(io.Discard, h.ReadWriter, int64(len(p)+h.bytes))
	return len(p), err
}

func TestTLSBufferingBoundedAfterHandshake(t *testing.T) {
	read := func(times, data, own int) (err error) {
		near, far := net.Pipe()
		defer near.Close()
		go far.Write(make([]byte, 1<<20))
		below := &limitedConn{Conn: near, left: maxHandshake}
		for ; times > 0 && err == nil; times-- {
			_, err = renewing{hoarder{below, recordOverhead + own}, below}.Read(make([]byte, data))
		}
		return err
	}
	require.NoError(t, read(10, record, 0), "full records pass")
	require.NoError(t, read(2000, 1, 0), "small records pass")
	require.ErrorContains(t, read(1, 1, maxHandshake), "too large")
	require.ErrorContains(t, read(2000, 1, 27), "too many", "a key update before each byte")
}

func TestHealthChecksBeginNoHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		far.Close()
		_, err := arrive(t.Context(), authn.Fixed(nil), newSocket(near))
		require.ErrorIs(t, err, io.EOF)
	})
}
