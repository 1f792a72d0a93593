package relay

import (
	"math/rand/v2"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const testTimeout = 5 * time.Second

type relayFixture struct {
	t              *testing.T
	relay          *Relay
	serverSocket   *net.UDPConn
	serverListener net.Listener
	peerSocket     *net.UDPConn
	proxyAddr      *net.UDPAddr
}

func listenUDP(t *testing.T, ip string) *net.UDPConn {
	t.Helper()
	c, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(ip), 0)))
	if err != nil {
		t.Skipf("needs several loopback addresses: %v", err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// listenUDPAndTCP listens on one port number with UDP and TCP. No other test connects from its address.
func listenUDPAndTCP(t *testing.T) (*net.UDPConn, net.Listener) {
	t.Helper()
	for {
		socket := listenUDP(t, "127.9.9.1")
		if listener, err := net.Listen("tcp", socket.LocalAddr().String()); err == nil {
			t.Cleanup(func() { listener.Close() })
			return socket, listener
		}
	}
}

func newRelayFixture(t *testing.T) *relayFixture {
	t.Helper()
	e := &relayFixture{t: t, relay: New(LinkQuality{}, rand.New(rand.NewPCG(1, 1)))}
	t.Cleanup(e.relay.Close)
	e.peerSocket = listenUDP(t, "127.9.9.9")
	e.serverSocket, e.serverListener = listenUDPAndTCP(t)
	free, alsoFree := listenUDPAndTCP(t)
	alsoFree.Close()
	e.proxyAddr = free.LocalAddr().(*net.UDPAddr)
	free.Close()
	require.NoError(t, e.relay.StartProxy("n1", e.proxyAddr.String(), e.serverSocket.LocalAddr().String()))
	return e
}

// sendToServer sends a packet from the peer and returns what arrives at the server.
func (f *relayFixture) sendToServer(text string) (got string, from *net.UDPAddr) {
	f.t.Helper()
	_, err := f.peerSocket.WriteTo([]byte(text), f.proxyAddr)
	require.NoError(f.t, err)
	return f.readPacket(f.serverSocket, testTimeout)
}

func (f *relayFixture) readPacket(c *net.UDPConn, wait time.Duration) (string, *net.UDPAddr) {
	f.t.Helper()
	buffer := make([]byte, 1500)
	require.NoError(f.t, c.SetReadDeadline(time.Now().Add(wait))) //nolint:forbidigo // sockets need real time
	n, from, err := c.ReadFromUDP(buffer)
	if err != nil {
		return "", nil
	}
	return string(buffer[:n]), from
}

func (f *relayFixture) packetCount(from, to string) int {
	f.relay.mu.Lock()
	defer f.relay.mu.Unlock()
	return f.relay.findOrCreateLinkLocked(from, to).packetCount
}

func TestPacketRoundTrip(t *testing.T) {
	e := newRelayFixture(t)
	e.relay.RegisterProcess("c1", netip.MustParseAddr("127.9.9.9"))
	got, from := e.sendToServer("hello")
	require.Equal(t, "hello", got)
	_, err := e.serverSocket.WriteTo([]byte("hello yourself"), from)
	require.NoError(t, err)
	response, source := e.readPacket(e.peerSocket, testTimeout)
	assert.Equal(t, "hello yourself", response)
	assert.Equal(t, e.proxyAddr.String(), source.String(), "it comes from where it was asked")
}

func TestCutIsOneWay(t *testing.T) {
	e := newRelayFixture(t)
	e.relay.RegisterProcess("c1", netip.MustParseAddr("127.9.9.9"))
	_, from := e.sendToServer("a")
	require.False(t, e.relay.IsPartitioned("c1", "n1"))
	e.relay.CutLink("n1", "c1")
	require.True(t, e.relay.IsPartitioned("c1", "n1"), "one way is enough")
	_, err := e.serverSocket.WriteTo([]byte("lost"), from)
	require.NoError(t, err)
	got, _ := e.sendToServer("b")
	require.Equal(t, "b", got, "the other way is open")
	require.Eventually(t, func() bool { return e.packetCount("n1", "c1") == 1 }, testTimeout, time.Millisecond)
	e.relay.RestoreLink("n1", "c1")
	_, err = e.serverSocket.WriteTo([]byte("again"), from)
	require.NoError(t, err)
	got, _ = e.readPacket(e.peerSocket, testTimeout)
	require.Equal(t, "again", got, "only data sent during the partition is lost")
}

func TestCutFlowsRecover(t *testing.T) {
	e := newRelayFixture(t)
	e.relay.RegisterProcess("c1", netip.MustParseAddr("127.9.9.9"))
	require.Zero(t, e.relay.CutFlows("n1", nil), "there is no flow yet")
	_, from := e.sendToServer("a")
	require.Equal(t, 1, e.relay.CutFlows("n1", func() time.Duration { return time.Hour }))
	_, err := e.peerSocket.WriteTo([]byte("lost"), e.proxyAddr)
	require.NoError(t, err)
	_, err = e.serverSocket.WriteTo([]byte("lost"), from)
	require.NoError(t, err)
	got, _ := e.readPacket(e.serverSocket, 50*time.Millisecond)
	require.Empty(t, got)
	got, _ = e.readPacket(e.peerSocket, 50*time.Millisecond)
	require.Empty(t, got)
	require.Equal(t, 1, e.relay.CutFlows("n1", func() time.Duration { return 0 }))
	got, _ = e.sendToServer("b")
	require.Equal(t, "b", got)
}

func TestQualityIsPerDirection(t *testing.T) {
	e := newRelayFixture(t)
	e.relay.RegisterProcess("c1", netip.MustParseAddr("127.9.9.9"))
	e.relay.SetLinkQuality("c1", "n1", LinkQuality{Latency: 200 * time.Millisecond})
	began := time.Now() //nolint:forbidigo // packets take real time
	got, from := e.sendToServer("slow")
	require.Equal(t, "slow", got)
	assert.GreaterOrEqual(t, time.Since(began), 200*time.Millisecond) //nolint:forbidigo // see above
	e.relay.SetLinkQuality("n1", "c1", LinkQuality{DuplicatePPM: partsPerMillion})
	_, err := e.serverSocket.WriteTo([]byte("twice"), from)
	require.NoError(t, err)
	for range 2 {
		got, _ = e.readPacket(e.peerSocket, testTimeout)
		require.Equal(t, "twice", got)
	}
}

func TestUnknownProcessesAreNotRelayed(t *testing.T) {
	e := newRelayFixture(t)
	e.relay.RegisterProcess("c1", netip.MustParseAddr("127.9.9.9"))
	_, err := listenUDP(t, "127.9.9.8").WriteTo([]byte("who?"), e.proxyAddr)
	require.NoError(t, err)
	got, _ := e.sendToServer("me") // arrives after the unknown sender's packet, through the same socket
	require.Equal(t, "me", got)
}
