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

const timeout = 5 * time.Second

// ends holds a client and a server that are connected through the relay.
type ends struct {
	t        *testing.T
	relay    *Relay
	server   *net.UDPConn
	listener net.Listener
	peer     *net.UDPConn
	front    *net.UDPAddr
}

func listen(t *testing.T, ip string) *net.UDPConn {
	t.Helper()
	c, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(ip), 0)))
	if err != nil {
		t.Skipf("needs several loopback addresses: %v", err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// listenTwice listens on one port number with UDP and TCP. No other test connects from its address.
func listenTwice(t *testing.T) (*net.UDPConn, net.Listener) {
	t.Helper()
	for {
		socket := listen(t, "127.9.9.1")
		if listener, err := net.Listen("tcp", socket.LocalAddr().String()); err == nil {
			t.Cleanup(func() { listener.Close() })
			return socket, listener
		}
	}
}

func newEnds(t *testing.T) *ends {
	t.Helper()
	e := &ends{t: t, relay: New(Quality{}, rand.New(rand.NewPCG(1, 1)))}
	t.Cleanup(e.relay.Close)
	e.peer = listen(t, "127.9.9.9")
	e.server, e.listener = listenTwice(t)
	free, alsoFree := listenTwice(t)
	alsoFree.Close()
	e.front = free.LocalAddr().(*net.UDPAddr)
	free.Close()
	require.NoError(t, e.relay.Serve("n1", e.front.String(), e.server.LocalAddr().String()))
	return e
}

// send sends a packet from the peer and returns what arrives at the server.
func (e *ends) send(text string) (got string, from *net.UDPAddr) {
	e.t.Helper()
	_, err := e.peer.WriteTo([]byte(text), e.front)
	require.NoError(e.t, err)
	return e.read(e.server, timeout)
}

func (e *ends) read(c *net.UDPConn, within time.Duration) (string, *net.UDPAddr) {
	e.t.Helper()
	buffer := make([]byte, 1500)
	require.NoError(e.t, c.SetReadDeadline(time.Now().Add(within))) //nolint:forbidigo // sockets need real time
	n, from, err := c.ReadFromUDP(buffer)
	if err != nil {
		return "", nil
	}
	return string(buffer[:n]), from
}

// asked returns the number of packets sent in one direction.
func (e *ends) asked(from, to string) int {
	e.relay.mu.Lock()
	defer e.relay.mu.Unlock()
	return e.relay.way(from, to).asked
}

func TestPacketRoundTrip(t *testing.T) {
	e := newEnds(t)
	e.relay.Know("c1", netip.MustParseAddr("127.9.9.9"))
	got, from := e.send("hello")
	require.Equal(t, "hello", got)
	_, err := e.server.WriteTo([]byte("hello yourself"), from)
	require.NoError(t, err)
	response, by := e.read(e.peer, timeout)
	assert.Equal(t, "hello yourself", response)
	assert.Equal(t, e.front.String(), by.String(), "it comes from where it was asked")
}

func TestCutIsOneWay(t *testing.T) {
	e := newEnds(t)
	e.relay.Know("c1", netip.MustParseAddr("127.9.9.9"))
	_, from := e.send("a")
	require.False(t, e.relay.Apart("c1", "n1"))
	e.relay.Cut("n1", "c1")
	require.True(t, e.relay.Apart("c1", "n1"), "one way is enough")
	_, err := e.server.WriteTo([]byte("lost"), from)
	require.NoError(t, err)
	got, _ := e.send("b")
	require.Equal(t, "b", got, "the other way is open")
	require.Eventually(t, func() bool { return e.asked("n1", "c1") == 1 }, timeout, time.Millisecond)
	e.relay.Join("n1", "c1")
	_, err = e.server.WriteTo([]byte("again"), from)
	require.NoError(t, err)
	got, _ = e.read(e.peer, timeout)
	require.Equal(t, "again", got, "only data sent during the partition is lost")
}

func TestCutFlowsRecover(t *testing.T) {
	e := newEnds(t)
	e.relay.Know("c1", netip.MustParseAddr("127.9.9.9"))
	require.Zero(t, e.relay.CutFlows("n1", nil), "there is no flow yet")
	_, from := e.send("a")
	require.Equal(t, 1, e.relay.CutFlows("n1", func() time.Duration { return time.Hour }))
	_, err := e.peer.WriteTo([]byte("lost"), e.front)
	require.NoError(t, err)
	_, err = e.server.WriteTo([]byte("lost"), from)
	require.NoError(t, err)
	got, _ := e.read(e.server, 50*time.Millisecond)
	require.Empty(t, got)
	got, _ = e.read(e.peer, 50*time.Millisecond)
	require.Empty(t, got)
	require.Equal(t, 1, e.relay.CutFlows("n1", func() time.Duration { return 0 }))
	got, _ = e.send("b")
	require.Equal(t, "b", got)
}

func TestQualityIsPerDirection(t *testing.T) {
	e := newEnds(t)
	e.relay.Know("c1", netip.MustParseAddr("127.9.9.9"))
	e.relay.SetQuality("c1", "n1", Quality{Latency: 200 * time.Millisecond})
	began := time.Now() //nolint:forbidigo // packets take real time
	got, from := e.send("slow")
	require.Equal(t, "slow", got)
	assert.GreaterOrEqual(t, time.Since(began), 200*time.Millisecond) //nolint:forbidigo // see above
	e.relay.SetQuality("n1", "c1", Quality{DuplicatePPM: million})
	_, err := e.server.WriteTo([]byte("twice"), from)
	require.NoError(t, err)
	for range 2 {
		got, _ = e.read(e.peer, timeout)
		require.Equal(t, "twice", got)
	}
}

func TestUnknownProcessesAreNotRelayed(t *testing.T) {
	e := newEnds(t)
	e.relay.Know("c1", netip.MustParseAddr("127.9.9.9"))
	_, err := listen(t, "127.9.9.8").WriteTo([]byte("who?"), e.front)
	require.NoError(t, err)
	got, _ := e.send("me") // arrives after the unknown sender's packet, through the same socket
	require.Equal(t, "me", got)
}
