package relay

import (
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// connect returns both ends of a connection through the relay.
func (e *ends) connect() (peer, server net.Conn) {
	e.t.Helper()
	e.relay.Know("c1", netip.MustParseAddr("127.9.9.9"))
	peer, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 9, 9, 9)}}).Dial("tcp", e.front.String())
	require.NoError(e.t, err)
	server, err = e.listener.Accept()
	require.NoError(e.t, err)
	e.t.Cleanup(func() { peer.Close(); server.Close() })
	return peer, server
}

// rest reads until the connection is closed.
func rest(c net.Conn, within time.Duration) (string, error) {
	_ = c.SetReadDeadline(time.Now().Add(within)) //nolint:forbidigo // sockets need real time
	all, err := io.ReadAll(c)
	return string(all), err
}

func TestFaultsHoldBytesBack(t *testing.T) {
	cutFor := func(d time.Duration) func(*Relay) {
		return func(r *Relay) { r.CutFlows("n1", func() time.Duration { return d }) }
	}
	for name, fault := range map[string]struct{ begin, heal func(*Relay) }{
		"cut":       {func(r *Relay) { r.Cut("n1", "c1") }, func(r *Relay) { r.Join("n1", "c1") }},
		"cut flows": {cutFor(time.Hour), cutFor(0)},
		"blocked":   {func(r *Relay) { r.Block(TCP) }, func(r *Relay) { r.Block(UDP) }},
	} {
		t.Run(name, func(t *testing.T) {
			e := newEnds(t)
			peer, server := e.connect()
			fault.begin(e.relay)
			_, err := server.Write([]byte("late"))
			require.NoError(t, err)
			server.Close()
			got, err := rest(peer, 50*time.Millisecond)
			require.ErrorIs(t, err, os.ErrDeadlineExceeded, "the end is held back, too")
			require.Empty(t, got)
			fault.heal(e.relay)
			got, err = rest(peer, timeout)
			require.NoError(t, err)
			assert.Equal(t, "late", got)
		})
	}
}

func TestBothSidesNoticeAReset(t *testing.T) {
	e := newEnds(t)
	peer, server := e.connect()
	e.relay.Reset("n1", "c2")
	_, err := peer.Write([]byte("a"))
	require.NoError(t, err)
	_, err = server.Read(make([]byte, 1))
	require.NoError(t, err, "that was another pair")
	e.relay.Reset("n1", "c1")
	for _, side := range []net.Conn{peer, server} {
		_, err := rest(side, timeout)
		assert.ErrorIs(t, err, syscall.ECONNRESET)
	}
}

func TestBlockedPacketsAreLost(t *testing.T) {
	e := newEnds(t)
	e.relay.Block(UDP)
	e.connect()
	_, err := e.peer.WriteTo([]byte("lost"), e.front)
	require.NoError(t, err)
	got, _ := e.read(e.server, 50*time.Millisecond)
	assert.Empty(t, got)
}

func TestSegmentsWaitWherePacketsAreLost(t *testing.T) {
	w := &directedLink{quality: Quality{Latency: time.Millisecond, LossPPM: million, Bandwidth: 1000}}
	due, pause := w.segment(begin, 2000, rand.New(rand.NewPCG(1, 1)))
	assert.Equal(t, 2*time.Second+time.Millisecond+defaultStall, due.Sub(begin))
	assert.Equal(t, 2*time.Second, pause)
}
