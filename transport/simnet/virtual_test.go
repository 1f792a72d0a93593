package simnet_test

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"lockstep/transport"
	"lockstep/transport/simnet"
)

// hostPair has hosts a and b with a connection, in virtual time.
type hostPair struct {
	*simnet.Net
	t            *testing.T
	clock        clockwork.Clock
	hostA, hostB *simnet.Host
	connA, connB transport.Conn
	trace        []string
}

// inVirtualTime runs a test in a synctest bubble, where time passes only while all goroutines wait.
func inVirtualTime(t *testing.T, seed uint64, test func(t *testing.T, w *hostPair)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := newHostPair(t, seed)
		w.connect()
		test(t, w)
	})
}

func newHostPair(t *testing.T, seed uint64) *hostPair {
	t.Helper()
	w := &hostPair{t: t, clock: clockwork.NewRealClock()}
	w.Net = simnet.NewWithDeps(simnet.Deps{
		Clock: w.clock, Rand: newSeededRand(seed),
		OnEvent: func(h simnet.Event) { w.trace = append(w.trace, h.String()) },
	}, simnet.DefaultConfig())
	w.hostA, w.hostB = w.AddHost("a", simnet.NodeIdentity("a")), w.AddHost("b", simnet.NodeIdentity("b"))
	t.Cleanup(w.Close)
	return w
}

func (h *hostPair) connect() {
	h.t.Helper()
	listener, err := h.hostB.Listen(":1")
	require.NoError(h.t, err)
	h.connA, err = h.hostA.Dial(h.t.Context(), "b:1")
	require.NoError(h.t, err)
	h.connB, err = listener.Accept(h.t.Context())
	require.NoError(h.t, err)
}

func (h *hostPair) setBothLinks(q simnet.LinkQuality) {
	h.SetLink("a", "b", q)
	h.SetLink("b", "a", q)
}

func (h *hostPair) openStream() (atA, atB transport.Stream) {
	return h.openStreamFor(transport.PurposeOps)
}

func (h *hostPair) openStreamFor(purpose transport.StreamPurpose) (atA, atB transport.Stream) {
	h.t.Helper()
	atA, err := h.connA.OpenStream(h.t.Context(), purpose)
	require.NoError(h.t, err)
	send(h.t, atA, "!")
	atB, err = h.connB.AcceptStream(h.t.Context())
	require.NoError(h.t, err)
	receive(h.t, atB, "!")
	return atA, atB
}

func (h *hostPair) sleep(d time.Duration) { h.clock.Sleep(d) }

func (h *hostPair) measureDuration(call func()) time.Duration {
	began := h.clock.Now()
	call()
	return h.clock.Since(began)
}

func (h *hostPair) requireLost(c transport.Conn) {
	h.t.Helper()
	require.Error(h.t, c.Context().Err())
	require.ErrorIs(h.t, context.Cause(c.Context()), transport.ErrConnLost)
}

// withSockets is like inVirtualTime, but passes two connected sockets to the test.
func withSockets(t *testing.T, seed uint64, test func(w *hostPair, atA, atB net.Conn)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := newHostPair(t, seed)
		atA, atB := w.connectSockets()
		test(w, atA, atB)
	})
}

func (h *hostPair) connectSockets() (atA, atB net.Conn) {
	h.t.Helper()
	listener, err := h.hostB.Sockets().Listen(":0")
	require.NoError(h.t, err)
	atA, err = h.hostA.Sockets().Dial(h.t.Context(), listener.Addr().String())
	require.NoError(h.t, err)
	atB, err = listener.Accept()
	require.NoError(h.t, err)
	return atA, atB
}

func send(t *testing.T, to io.Writer, text string) {
	t.Helper()
	_, err := io.WriteString(to, text)
	require.NoError(t, err)
}

func receive(t *testing.T, from io.Reader, text string) {
	t.Helper()
	got := make([]byte, len(text))
	_, err := io.ReadFull(from, got)
	require.NoError(t, err)
	require.Equal(t, text, string(got))
}
