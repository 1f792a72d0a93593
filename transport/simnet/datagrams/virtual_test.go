package datagrams_test

import (
	"errors"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"lockstep/transport/simnet"
	"lockstep/transport/simnet/datagrams"
)

// hostPair has hosts a and b with one socket each, in virtual time.
type hostPair struct {
	*datagrams.Net
	t                *testing.T
	clock            clockwork.Clock
	startedAt        time.Time
	hostA, hostB     *datagrams.Host
	socketA, socketB net.PacketConn
	trace            []string
}

// inVirtualTime runs a test in a synctest bubble, where time passes only while all goroutines wait.
func inVirtualTime(t *testing.T, seed uint64, change func(*datagrams.Config), test func(t *testing.T, w *hostPair)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		cfg := datagrams.DefaultConfig()
		if change != nil {
			change(&cfg)
		}
		w := &hostPair{t: t, clock: clockwork.NewRealClock()}
		w.startedAt = w.clock.Now()
		w.Net = datagrams.New(simnet.Deps{
			Clock: w.clock, Rand: newSeededRand(seed),
			OnEvent: func(h simnet.Event) { w.trace = append(w.trace, h.String()) },
		}, cfg)
		w.hostA, w.hostB = w.AddHost("a"), w.AddHost("b")
		w.socketA, w.socketB = w.openSocket(w.hostA, ":1"), w.openSocket(w.hostB, ":1")
		test(t, w)
	})
}

func (p *hostPair) openSocket(h *datagrams.Host, address string) net.PacketConn {
	p.t.Helper()
	s, err := h.ListenPacket(address)
	require.NoError(p.t, err)
	return s
}

func (p *hostPair) send(text string) {
	p.t.Helper()
	n, err := p.socketA.WriteTo([]byte(text), p.socketB.LocalAddr())
	require.NoError(p.t, err)
	require.Equal(p.t, len(text), n)
}

// drain reads the packets that arrive within a minute.
func (p *hostPair) drain() (texts []string) {
	p.t.Helper()
	require.NoError(p.t, p.socketB.SetReadDeadline(p.clock.Now().Add(time.Minute)))
	buf := make([]byte, 2000)
	for {
		n, from, err := p.socketB.ReadFrom(buf)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return texts
		}
		require.NoError(p.t, err)
		require.Equal(p.t, p.socketA.LocalAddr(), from)
		texts = append(texts, string(buf[:n]))
	}
}

func (p *hostPair) receive() string {
	p.t.Helper()
	buf := make([]byte, 2000)
	n, _, err := p.socketB.ReadFrom(buf)
	require.NoError(p.t, err)
	return string(buf[:n])
}

func (p *hostPair) elapsed() time.Duration { return p.clock.Since(p.startedAt) }
