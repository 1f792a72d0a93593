package datagrams_test

import (
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"lockstep/transport"
	"lockstep/transport/simnet"
	"lockstep/transport/simnet/datagrams"
)

func TestListenPacket_Addresses(t *testing.T) {
	inVirtualTime(t, 1, nil, func(t *testing.T, w *hostPair) {
		require.Equal(t, "10.0.0.1:1", w.socketA.LocalAddr().String())
		require.Equal(t, "10.0.0.2:7", w.hostB.Address(7))
		require.Equal(t, "b", w.hostB.Name())
		for _, address := range []string{":2", "b:3", "10.0.0.2:4"} {
			require.NoError(t, w.openSocket(w.hostB, address).Close())
			require.NoError(t, w.openSocket(w.hostB, address).Close(), "it is free again")
		}
		for _, address := range []string{"", "b", "a:1", "10.0.0.1:1", "b:65536", "b:http"} {
			_, err := w.hostB.ListenPacket(address)
			require.ErrorIs(t, err, transport.ErrInvalidAddress, address)
		}
		_, err := w.hostB.ListenPacket(":1")
		require.ErrorIs(t, err, syscall.EADDRINUSE)
		require.Equal(t, "10.0.0.2:49152", w.openSocket(w.hostB, ":0").LocalAddr().String())
		require.Equal(t, "10.0.0.2:49153", w.openSocket(w.hostB, ":0").LocalAddr().String())
		require.Panics(t, func() { w.AddHost("a") })
	})
}

func TestListenPacket_PortExhaustion(t *testing.T) {
	inVirtualTime(t, 1, nil, func(t *testing.T, w *hostPair) {
		var last net.PacketConn
		for range 1<<16 - 49152 {
			last = w.openSocket(w.hostA, ":0")
		}
		_, err := w.hostA.ListenPacket(":0")
		require.ErrorIs(t, err, syscall.EADDRINUSE)
		require.NoError(t, last.Close())
		require.Equal(t, last.LocalAddr(), w.openSocket(w.hostA, ":0").LocalAddr())
	})
}

func TestSocket_NoListener(t *testing.T) {
	inVirtualTime(t, 1, nil, func(t *testing.T, w *hostPair) {
		for _, to := range []string{"10.0.0.2:9", "10.9.9.9:1", "[::1]:1"} {
			address, err := net.ResolveUDPAddr("udp", to)
			require.NoError(t, err)
			n, err := w.socketA.WriteTo([]byte("hello?"), address)
			require.NoError(t, err)
			require.Equal(t, 6, n)
		}
		_, err := w.socketA.WriteTo(nil, &net.TCPAddr{})
		require.Error(t, err)
	})
}

func TestSocket_Deadlines(t *testing.T) {
	inVirtualTime(t, 1, nil, func(t *testing.T, w *hostPair) {
		require.NoError(t, w.socketB.SetDeadline(w.clock.Now().Add(time.Second)))
		_, _, err := w.socketB.ReadFrom(make([]byte, 10))
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)
		require.Equal(t, time.Second, w.elapsed())
		var timeout net.Error
		require.ErrorAs(t, err, &timeout)
		require.True(t, timeout.Timeout())

		require.NoError(t, w.socketB.SetReadDeadline(time.Time{}))
		blocked := make(chan error, 1)
		go func() {
			_, _, err := w.socketB.ReadFrom(make([]byte, 10))
			blocked <- err
		}()
		w.clock.Sleep(time.Minute)
		require.Empty(t, blocked)
		require.NoError(t, w.socketB.SetReadDeadline(w.clock.Now()), "a blocked call sees it, too")
		require.ErrorIs(t, <-blocked, os.ErrDeadlineExceeded)
		require.NoError(t, w.socketB.SetWriteDeadline(w.clock.Now()))
	})
}

func TestConfig_Validate(t *testing.T) {
	require.NoError(t, datagrams.DefaultConfig().Validate())
	for name, change := range map[string]func(*datagrams.Config){
		"Latency":       func(c *datagrams.Config) { c.Latency = -1 },
		"MTU":           func(c *datagrams.Config) { c.MTU = datagrams.MinMTU - 1 },
		"LinkQueueSize": func(c *datagrams.Config) { c.LinkQueueSize = c.MTU - 1 },
		"SocketBuffer":  func(c *datagrams.Config) { c.SocketBuffer = 0 },
	} {
		t.Run(name, func(t *testing.T) {
			cfg := datagrams.DefaultConfig()
			change(&cfg)
			require.ErrorContains(t, cfg.Validate(), name)
			require.Panics(t, func() { datagrams.New(simnet.Deps{Clock: clockwork.NewRealClock()}, cfg) })
		})
	}
}
