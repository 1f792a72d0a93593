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

func (f *relayFixture) connectTCP() (peer, server net.Conn) {
	f.t.Helper()
	f.relay.RegisterProcess("c1", netip.MustParseAddr("127.9.9.9"))
	peer, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 9, 9, 9)}}).Dial("tcp", f.proxyAddr.String())
	require.NoError(f.t, err)
	server, err = f.serverListener.Accept()
	require.NoError(f.t, err)
	f.t.Cleanup(func() { peer.Close(); server.Close() })
	return peer, server
}

func readUntilClosed(c net.Conn, wait time.Duration) (string, error) {
	_ = c.SetReadDeadline(time.Now().Add(wait)) //nolint:forbidigo // sockets need real time
	all, err := io.ReadAll(c)
	return string(all), err
}

func TestFaultsDelayTCPDataWithoutLoss(t *testing.T) {
	cutFor := func(d time.Duration) func(*Relay) {
		return func(r *Relay) { r.CutFlows("n1", func() time.Duration { return d }) }
	}
	for name, fault := range map[string]struct{ begin, heal func(*Relay) }{
		"cut":       {func(r *Relay) { r.CutLink("n1", "c1") }, func(r *Relay) { r.RestoreLink("n1", "c1") }},
		"cut flows": {cutFor(time.Hour), cutFor(0)},
		"blocked":   {func(r *Relay) { r.BlockProtocol(TCP) }, func(r *Relay) { r.BlockProtocol(UDP) }},
	} {
		t.Run(name, func(t *testing.T) {
			e := newRelayFixture(t)
			peer, server := e.connectTCP()
			fault.begin(e.relay)
			_, err := server.Write([]byte("late"))
			require.NoError(t, err)
			server.Close()
			got, err := readUntilClosed(peer, 50*time.Millisecond)
			require.ErrorIs(t, err, os.ErrDeadlineExceeded, "the end is held back, too")
			require.Empty(t, got)
			fault.heal(e.relay)
			got, err = readUntilClosed(peer, testTimeout)
			require.NoError(t, err)
			assert.Equal(t, "late", got)
		})
	}
}

func TestResetAbortsBothSides(t *testing.T) {
	e := newRelayFixture(t)
	peer, server := e.connectTCP()
	e.relay.ResetConnections("n1", "c2")
	_, err := peer.Write([]byte("a"))
	require.NoError(t, err)
	_, err = server.Read(make([]byte, 1))
	require.NoError(t, err, "that was another pair")
	e.relay.ResetConnections("n1", "c1")
	for _, side := range []net.Conn{peer, server} {
		_, err := readUntilClosed(side, testTimeout)
		assert.ErrorIs(t, err, syscall.ECONNRESET)
	}
}

func TestBlockedPacketsAreLost(t *testing.T) {
	e := newRelayFixture(t)
	e.relay.BlockProtocol(UDP)
	e.connectTCP()
	_, err := e.peerSocket.WriteTo([]byte("lost"), e.proxyAddr)
	require.NoError(t, err)
	got, _ := e.readPacket(e.serverSocket, 50*time.Millisecond)
	assert.Empty(t, got)
}

func TestPacketLossDelaysTCPSegments(t *testing.T) {
	w := &directedLink{quality: LinkQuality{Latency: time.Millisecond, LossPPM: partsPerMillion, Bandwidth: 1000}}
	due, pause := w.scheduleSegment(testStartTime, 2000, rand.New(rand.NewPCG(1, 1)))
	assert.Equal(t, 2*time.Second+time.Millisecond+defaultLossStall, due.Sub(testStartTime))
	assert.Equal(t, 2*time.Second, pause)
}
