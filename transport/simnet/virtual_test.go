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

func (w *hostPair) connect() {
	w.t.Helper()
	listener, err := w.hostB.Listen(":1")
	require.NoError(w.t, err)
	w.connA, err = w.hostA.Dial(w.t.Context(), "b:1")
	require.NoError(w.t, err)
	w.connB, err = listener.Accept(w.t.Context())
	require.NoError(w.t, err)
}

func (w *hostPair) setBothLinks(q simnet.LinkQuality) {
	w.SetLink("a", "b", q)
	w.SetLink("b", "a", q)
}

func (w *hostPair) openStream() (atA, atB transport.Stream) {
	return w.openStreamFor(transport.PurposeOps)
}

func (w *hostPair) openStreamFor(purpose transport.StreamPurpose) (atA, atB transport.Stream) {
	w.t.Helper()
	atA, err := w.connA.OpenStream(w.t.Context(), purpose)
	require.NoError(w.t, err)
	send(w.t, atA, "!")
	atB, err = w.connB.AcceptStream(w.t.Context())
	require.NoError(w.t, err)
	receive(w.t, atB, "!")
	return atA, atB
}

func (w *hostPair) sleep(d time.Duration) { w.clock.Sleep(d) }

func (w *hostPair) measureDuration(call func()) time.Duration {
	began := w.clock.Now()
	call()
	return w.clock.Since(began)
}

func (w *hostPair) requireLost(c transport.Conn) {
	w.t.Helper()
	require.Error(w.t, c.Context().Err())
	require.ErrorIs(w.t, context.Cause(c.Context()), transport.ErrConnLost)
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

func (w *hostPair) connectSockets() (atA, atB net.Conn) {
	w.t.Helper()
	listener, err := w.hostB.Sockets().Listen(":0")
	require.NoError(w.t, err)
	atA, err = w.hostA.Sockets().Dial(w.t.Context(), listener.Addr().String())
	require.NoError(w.t, err)
	atB, err = listener.Accept()
	require.NoError(w.t, err)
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
