package tcp

import (
	"context"
	"io"
	"net"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"lockstep/transport"
)

// testConn is an accepted connection for which the test acts as the client, reading and writing raw frames
// over an unbuffered pipe.
type testConn struct {
	*conn
	t            *testing.T
	clientPipe   net.Conn
	clientReader frameReader
}

// newTestConn waits for the hello frame. It must run in a synctest bubble.
func newTestConn(t *testing.T) *testConn {
	t.Helper()
	n, err := New(DefaultConfig(), Deps{Clock: clockwork.NewRealClock()})
	require.NoError(t, err)
	t.Cleanup(func() { n.Close() })
	near, far := net.Pipe()
	s := newSocket(near)
	c := n.newConn(new(listener), s, HandshakeResult{ReadWriter: s, Peer: transport.Peer{Principal: "alice"}})
	w := &testConn{conn: c, t: t, clientPipe: far, clientReader: frameReader{src: far}}
	c.sendHello()
	require.NoError(t, n.startConn(c))
	require.Equal(t, frameHeader{frameHello, controlStreamID, initialClientWindow}, w.readHeader())
	require.Equal(t, frameHeader{frameCredit, controlStreamID, maxUnacceptedStreams}, w.readHeader())
	w.sendHeaders(frameHeader{frameHello, controlStreamID, maxFlowCredit}, frameHeader{frameCredit, controlStreamID, 100})
	return w
}

func encodeFrames(headers ...frameHeader) (b []byte) {
	for _, h := range headers {
		b = h.appendTo(b)
		if h.kind == frameData {
			b = append(b, make([]byte, h.value)...)
		}
	}
	return b
}

func (c *testConn) sendHeaders(headers ...frameHeader) {
	_, _ = c.clientPipe.Write(encodeFrames(headers...))
	synctest.Wait()
}

func (c *testConn) readHeader() frameHeader {
	h, _, err := c.clientReader.readFrame()
	require.NoError(c.t, err)
	synctest.Wait()
	return h
}

func (c *testConn) mustOpenStream(purpose transport.StreamPurpose) *stream {
	s, err := c.OpenStream(c.t.Context(), purpose)
	require.NoError(c.t, err)
	return s.(*stream)
}

func openFrames(n int) (headers []frameHeader) {
	for i := range uint32(n) {
		headers = append(headers, frameHeader{frameOpen, 2*i + 1, 1})
	}
	return headers
}

var protocolViolations = map[string][]frameHeader{
	"a second hello":        {{frameHello, controlStreamID, 1}},
	"an unknown kind":       {{200, controlStreamID, 0}},
	"a stream of the node":  {{frameOpen, 2, 1}},
	"a stream twice":        {{frameOpen, 1, 1}, {frameOpen, 1, 1}},
	"a long purpose":        {{frameOpen, 1, 256}},
	"too many streams":      openFrames(maxUnacceptedStreams + 1),
	"beyond the window":     {{frameOpen, 1, 1}, {frameData, 1, initialClientWindow}, {frameData, 1, 1}},
	"data after the end":    {{frameOpen, 1, 1}, {frameEnd, 1, 0}, {frameData, 1, 1}},
	"a long frame":          {{frameData, 7, maxPayload + 1}},
	"a long reason":         {{frameClose, controlStreamID, transport.MaxCloseReasonSize + 1}},
	"credit that overflows": {{frameOpen, 1, 1}, {frameCredit, 1, 1}},
	"a ping on a stream":    {{frameOpen, 1, 1}, {framePing, 1, 0}},
	"streams that are reset before they are accepted": slices.Repeat(
		[]frameHeader{{frameOpen, 1, 1}, {frameEnd, 1, 0}, {frameReset, 1, 0}}, maxUnacceptedStreams+1),
}

func TestProtocolViolationsCloseTheConnection(t *testing.T) {
	for name, headers := range protocolViolations {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTestConn(t)
				w.sendHeaders(headers...)
				require.ErrorIs(t, context.Cause(w.ctx), transport.ErrConnLost)
				require.ErrorContains(t, context.Cause(w.ctx), "invalid frame")
			})
		})
	}
}

// For any input, all calls return and all resources are released once the client disconnects.
func FuzzFrames(f *testing.F) {
	for _, headers := range protocolViolations {
		f.Add(encodeFrames(headers...))
	}
	f.Add(encodeFrames(frameHeader{frameOpen, 1, 1}, frameHeader{frameBlocked, 1, 0},
		frameHeader{frameData, 1, initialClientWindow}, frameHeader{frameEnd, 1, 0}))
	f.Fuzz(func(t *testing.T, input []byte) {
		synctest.Test(t, func(t *testing.T) {
			w := newTestConn(t)
			go func() {
				for s, err := w.AcceptStream(w.ctx); err == nil; s, err = w.AcceptStream(w.ctx) {
					go func() {
						_, _ = io.Copy(s, s)
						_ = s.CloseWrite()
					}()
				}
			}()
			for part := range slices.Chunk(input, 64) {
				_, _ = w.clientPipe.Write(part)
				synctest.Wait()
			}
			w.clientPipe.Close()
			synctest.Wait()
			require.Error(t, w.ctx.Err())
			require.NotErrorIs(t, context.Cause(w.ctx), io.EOF)
			require.Empty(t, w.streams)
			require.Zero(t, w.peerStreamCount)
			require.Zero(t, w.network.windowLimiter.Total)
			require.Empty(t, w.network.listConns())
		})
	})
}

func TestHeartbeatsOvertakeLargeResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestConn(t)
		const large = 10
		for range large {
			go w.mustOpenStream(transport.PurposeBulk).Write(make([]byte, 1<<20))
			synctest.Wait()
		}
		bytesBefore := func(purpose transport.StreamPurpose) (n int) {
			s := w.mustOpenStream(purpose)
			go s.Write([]byte("!"))
			synctest.Wait()
			for h := w.readHeader(); h.streamID != s.id; h = w.readHeader() {
				if h.kind == frameData {
					n += int(h.value)
				}
			}
			return n
		}
		assert.Equal(t, congestedPayload, bytesBefore(transport.PurposeHeartbeat))
		assert.LessOrEqual(t, bytesBefore(transport.PurposeOps), (2+large)*congestedPayload, "other streams take turns, with small frames")
	})
}

func TestWriteDeadlineFiresOnStalledSocket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestConn(t)
		go w.mustOpenStream(transport.PurposeBulk).Write(make([]byte, 1<<20))
		synctest.Wait()
		s, deadline := w.mustOpenStream(transport.PurposeOps), w.network.deps.Clock.Now().Add(time.Millisecond)
		require.NoError(t, s.SetWriteDeadline(deadline))
		_, err := s.Write([]byte("!"))
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)
		require.Equal(t, deadline, w.network.deps.Clock.Now())
		require.Len(t, w.sendQueue, 1)
	})
}

func TestNonReadingClientIsDisconnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestConn(t)
		for range maxClientWriteBacklog / headerSize {
			w.sendHeaders(frameHeader{frameOpen, 1, 1})
			if s, err := w.AcceptStream(t.Context()); err == nil {
				s.Reset()
			}
		}
		require.ErrorIs(t, context.Cause(w.ctx), errPeerNotReading)
	})
}

func TestWindowGrowthIsLimitedPerPrincipal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestConn(t)
		creditAfterAWindow := func(id uint32) uint32 {
			w.sendHeaders(frameHeader{frameOpen, id, 1}, frameHeader{frameData, id, initialClientWindow}, frameHeader{frameBlocked, id, 0})
			s, err := w.AcceptStream(t.Context())
			require.NoError(t, err)
			_, err = s.Read(make([]byte, initialClientWindow))
			require.NoError(t, err)
			return w.readHeader().value
		}
		require.EqualValues(t, windowGrowthFactor*initialClientWindow, creditAfterAWindow(1))
		w.network.windowLimiter.Add("alice", maxWindowGrowth)
		require.EqualValues(t, initialClientWindow, creditAfterAWindow(3))
		require.True(t, w.network.windowLimiter.tryAdd("bob", maxWindowGrowth/4))
	})
}

func TestOnlyIdlePeersArePinged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestConn(t)
		clock, cfg := w.network.deps.Clock, w.network.cfg
		for range 10 {
			clock.Sleep(cfg.KeepAlive - time.Millisecond)
			w.sendHeaders(frameHeader{kind: framePong})
		}
		require.Zero(t, w.socket.writeBacklog())
		lastContact := clock.Now()
		require.Equal(t, framePing, w.readHeader().kind)
		<-w.ctx.Done()
		require.ErrorIs(t, context.Cause(w.ctx), errPeerUnresponsive)
		require.WithinRange(t, clock.Now(), lastContact.Add(cfg.IdleTimeout), lastContact.Add(cfg.IdleTimeout+cfg.idleCheckInterval()))
	})
}

func TestStreamIDsWrapAround(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestConn(t)
		require.EqualValues(t, 2, w.mustOpenStream(transport.PurposeOps).id)
		w.lastStreamID = 1<<32 - 2
		require.EqualValues(t, 4, w.mustOpenStream(transport.PurposeOps).id)
	})
}

func TestConfig_Validate(t *testing.T) {
	for name, change := range map[string]func(*Config){
		"KeepAlive":        func(c *Config) { c.KeepAlive = c.IdleTimeout },
		"HandshakeTimeout": func(c *Config) { c.HandshakeTimeout = 0 },
		"StreamWindow":     func(c *Config) { c.StreamWindow = 0 },
		"MaxStreamWindow":  func(c *Config) { c.MaxStreamWindow = maxFlowCredit + 1 },
		"MaxStreams":       func(c *Config) { c.MaxStreams = 0 },
		"Backlog":          func(c *Config) { c.Backlog = 0 },
		"MaxSockets":       func(c *Config) { c.MaxSockets = 1 },
	} {
		cfg := DefaultConfig()
		change(&cfg)
		_, err := New(cfg, Deps{})
		assert.ErrorContains(t, err, "tcp: "+name+" is")
	}
}

func TestTrySendKeepsOrderAndNeverBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestConn(t)
		s := w.mustOpenStream(transport.PurposeOps)
		s.sendCredit.remaining = 100
		out, want := transport.NewFrameWriter(s, 1<<20), []byte(nil)
		defer out.Fail(transport.ErrClosed)
		for i, length := range []int{1, 200, 2} { // the second write needs more flow control credit
			synctest.Wait()
			m := wrapperspb.Bytes(make([]byte, length))
			require.NoError(t, out.TrySendMessage(m))
			want, _ = transport.AppendMessage(want, m)
			if i == 0 {
				require.Equal(t, 100-len(want), s.sendCredit.remaining, "no other goroutine writes it")
				require.Equal(t, []frameKind{frameOpen, frameData}, []frameKind{w.readHeader().kind, w.readHeader().kind})
			}
		}
		require.Equal(t, frameHeader{frameData, s.id, 93}, w.readHeader())
		require.Equal(t, frameBlocked, w.readHeader().kind)
		w.sendHeaders(frameHeader{frameCredit, s.id, 1000})
		require.EqualValues(t, len(want)-100, w.readHeader().value+w.readHeader().value)
	})
}

func TestSecondResetDoesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestConn(t)
		before := w.openStreamCredit.remaining
		s := w.mustOpenStream(transport.PurposeOps)
		s.Reset()
		s.Reset()
		require.Equal(t, before, w.openStreamCredit.remaining, "the peer ends a connection that opens more streams than it has offered")
	})
}

func TestCloseWakesAcceptStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestConn(t)
		go func() {
			synctest.Wait()
			w.Close("enough")
		}()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := w.AcceptStream(ctx)
		require.ErrorIs(t, err, transport.ErrClosed)
		require.NoError(t, ctx.Err())
	})
}
