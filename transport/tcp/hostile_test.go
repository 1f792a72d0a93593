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

func TestControlFrameFloodClosesTheConnection(t *testing.T) {
	for name, h := range map[string]frameHeader{
		"pings": {kind: framePing}, "pongs": {kind: framePong}, "empty data": {frameData, 1, 0}, "no credit": {frameCredit, 1, 0},
		"blocked": {frameBlocked, 1, 0}, "ends": {frameEnd, 1, 0}, "resets": {frameReset, 1, 0}, "data of no stream": {frameData, 7, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTestConn(t)
				w.network.allowControlFrame("alice", principalControlBudget) // simulate other connections using up the budget
				w.sendHeaders(frameHeader{frameOpen, 1, 1}, h, h)
				require.NoError(t, w.ctx.Err(), "a modest connection does not pay for them")
				w.sendHeaders(slices.Repeat([]frameHeader{h}, connControlBudget)...)
				require.ErrorIs(t, context.Cause(w.ctx), errControlFrameFlood)
			})
		})
	}
}

func TestPingsCountTowardOverheadBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestConn(t)
		w.sendHeaders(slices.Repeat([]frameHeader{{kind: framePing}}, (connControlBudget+principalControlBudget)/responseFrameCost+1)...)
		require.ErrorIs(t, context.Cause(w.ctx), errControlFrameFlood)
	})
}

// A closed connection discards frames without checking flow control.
func TestFloodAfterCloseClosesTheSocket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestConn(t)
		w.network.allowControlFrame("alice", principalControlBudget)
		require.NoError(t, w.Close("enough"))
		w.sendHeaders(openFrames(2)...)
		require.NotEmpty(t, w.network.listConns())
		w.sendHeaders(openFrames(connControlBudget)...)
		require.Empty(t, w.network.listConns())
	})
}

func TestOverheadBudgetIsPerPrincipalAndRefills(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestConn(t)
		for range 2 {
			w.network.allowControlFrame("bob", principalControlBudget)
			w.sendHeaders(slices.Repeat([]frameHeader{{kind: framePing}}, principalControlBudget/responseFrameCost)...)
			w.network.deps.Clock.Sleep(w.network.cfg.idleCheckInterval())
			synctest.Wait()
		}
		w.network.allowControlFrame("alice", principalControlBudget)
		w.sendHeaders(frameHeader{kind: framePing}, frameHeader{frameOpen, 1, 1})
		w.sendHeaders(slices.Repeat([]frameHeader{{frameData, 1, 1}}, initialClientWindow)...)
		require.NoError(t, w.ctx.Err())
	})
}

// The bucket must outlive the connection, or a client could refill it by reconnecting.
func TestControlFrameBucketIsPrunedAfterLastConnectionCloses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestConn(t)
		n := w.network
		n.allowControlFrame("alice", principalControlBudget)
		w.abort()
		synctest.Wait()
		require.Empty(t, n.listConns())
		require.False(t, n.allowControlFrame("alice", 1))
		n.deps.Clock.Sleep(2 * n.cfg.idleCheckInterval())
		synctest.Wait()
		require.Empty(t, n.controlFrameLimiter.bucketsByPrincipal)
		require.Nil(t, n.idleTimer)
	})
}

func TestCloseStopsIdleChecksDespiteControlFrameBuckets(t *testing.T) {
	for _, hasConn := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			w := newTestConn(t)
			w.network.allowControlFrame("alice", principalControlBudget)
			if !hasConn {
				w.abort()
				synctest.Wait()
			}
			require.NoError(t, w.network.Close())
			synctest.Wait()
			require.Nil(t, w.network.idleTimer, "with a connection: %v", hasConn)
		})
	}
}

type fakeAddrConn struct {
	net.Conn
	host byte
}

func (c fakeAddrConn) RemoteAddr() net.Addr {
	return &net.TCPAddr{IP: net.IPv4(10, 0, 0, c.host), Port: 1}
}

type stalledHandshaker struct{ Handshaker }

func (stalledHandshaker) Server(_ context.Context, socket net.Conn) (HandshakeResult, error) {
	_, err := socket.Read(make([]byte, 1))
	return HandshakeResult{}, err
}

func TestSocketsLimitedPerHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg, clock, rejected := DefaultConfig(), clockwork.NewRealClock(), 0
		cfg.MaxSockets = 16
		n, err := New(cfg, Deps{Clock: clock, Handshaker: stalledHandshaker{}, OnSocketLimit: func() { rejected++ }})
		require.NoError(t, err)
		l := &listener{network: n, ctx: t.Context()}
		var all []net.Conn
		dial := func(host byte) *socket {
			near, far := net.Pipe()
			all = append(all, far)
			return n.socketLimiter.registerSocket(fakeAddrConn{near, host})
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
				n.socketLimiter.markAuthenticated(dial(host), isNode)
			}
			return open(all[len(all)-cfg.MaxSockets:])
		}
		dialIdle := func() {
			for host := range byte(100) {
				go l.admitSocket(dial(100 + host))
			}
		}
		dialIdle()
		require.Equal(t, []int{7, 3, 2, 1, 0}, []int{kept(1, false), kept(2, false), kept(3, false), kept(4, false), kept(5, false)})
		require.Equal(t, len(all)-open(all), rejected)
		report := capacity.UsageReport{}
		n.MeasureCapacity(report)
		require.GreaterOrEqual(t, report[capacity.TCPSockets].Percent(), 100.0)
		require.Equal(t, 1, kept(6, true), "there is capacity for a node")
		dialIdle()
		require.Equal(t, cfg.MaxSockets, open(all))
		clock.Sleep(cfg.HandshakeTimeout)
		synctest.Wait()
		require.Equal(t, 14, open(all), "idle sockets are closed without evicting a known peer")
	})
}

func TestFailedHandshakeClosesItsSocket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, err := New(DefaultConfig(), Deps{Clock: clockwork.NewRealClock(), Handshaker: stalledHandshaker{}})
		require.NoError(t, err)
		l := &listener{network: n, ctx: t.Context()}
		near, far := net.Pipe()
		far.Close()
		l.admitSocket(n.socketLimiter.registerSocket(fakeAddrConn{near, 1}))
		synctest.Wait()
		_, err = near.Read(make([]byte, 1))
		require.ErrorIs(t, err, io.ErrClosedPipe, "EOF means that only the peer has closed it")
	})
}

// overheadReader reads more bytes than it returns, simulating TLS headers and control messages.
type overheadReader struct {
	io.ReadWriter
	extraBytes int
}

func (r overheadReader) Read(p []byte) (int, error) {
	_, err := io.CopyN(io.Discard, r.ReadWriter, int64(len(p)+r.extraBytes))
	return len(p), err
}

func TestTLSBufferingBoundedAfterHandshake(t *testing.T) {
	read := func(times, data, extra int) (err error) {
		near, far := net.Pipe()
		defer near.Close()
		go far.Write(make([]byte, 1<<20))
		underlying := &readLimitedSocket{Conn: near, remainingBytes: maxHandshakeBytes}
		for ; times > 0 && err == nil; times-- {
			_, err = readLimitedTLSConn{overheadReader{underlying, tlsRecordOverhead + extra}, underlying}.Read(make([]byte, data))
		}
		return err
	}
	require.NoError(t, read(10, maxTLSRecord, 0), "full records pass")
	require.NoError(t, read(2000, 1, 0), "small records pass")
	require.ErrorContains(t, read(1, 1, maxHandshakeBytes), "too large")
	require.ErrorContains(t, read(2000, 1, 27), "too many", "a key update before each byte")
}

func TestHealthChecksDoNotStartHandshakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		far.Close()
		_, err := awaitHandshakeAdmission(t.Context(), authn.NewStatic(nil), newSocket(near))
		require.ErrorIs(t, err, io.EOF)
	})
}
