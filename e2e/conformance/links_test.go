//go:build unix

package conformance

import (
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/internal/testenv"
)

// linkFault gives the smallest size, in bytes, that is dropped in each direction. 0 drops nothing.
type linkFault struct{ toNodeDropSize, toClientDropSize int64 }

// faultyLink is a TCP proxy for one node. After a drop, a connection delivers nothing more in that
// direction, because the retransmissions would be dropped too.
type faultyLink struct {
	address                          string
	toNodeDropSize, toClientDropSize atomic.Int64
}

func newFaultyLink(t *testing.T, target string) *faultyLink {
	t.Helper()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	l := &faultyLink{address: listener.Addr().String()}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			node, err := new(net.Dialer).DialContext(t.Context(), "tcp", target)
			if err != nil {
				_ = client.Close()
				continue
			}
			go forwardUntilDrop(node, client, &l.toNodeDropSize)
			go forwardUntilDrop(client, node, &l.toClientDropSize)
		}
	}()
	return l
}

func (l *faultyLink) injectFault(f linkFault) {
	l.toNodeDropSize.Store(f.toNodeDropSize)
	l.toClientDropSize.Store(f.toClientDropSize)
}

func forwardUntilDrop(to, from net.Conn, minDropped *atomic.Int64) {
	defer to.Close()
	buffer := make([]byte, 64<<10)
	for {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		if limit := minDropped.Load(); limit > 0 && int64(n) >= limit {
			_, _ = io.Copy(io.Discard, from)
			return
		}
		_, _ = to.Write(buffer[:n]) // the other direction detects a closed connection
	}
}

// The leader does not change, so the client has to use a follower. The calls' timeout is shorter than
// the time limit for one attempt, so the client cannot wait for an attempt to fail.
func TestClientBypassesFailedLinkToLeader(t *testing.T) {
	testenv.SkipIfShort(t, "starts a cluster for each fault")
	t.Parallel()
	const fullPacket = 1400
	for name, fault := range map[string]linkFault{
		"requests":        {toNodeDropSize: 1},
		"responses":       {toClientDropSize: 1},
		"large-requests":  {toNodeDropSize: fullPacket},
		"large-responses": {toClientDropSize: fullPacket},
	} {
		t.Run(name, func(t *testing.T) {
			runScenarioOnNodes(t, 3, func(s *scenario) {
				leader := s.cluster.WaitLeader(s.T)
				link, followers := newFaultyLink(s.T, leader.Address), s.cluster.Followers(leader)
				endpoints := strings.Join([]string{link.address, followers[0].Address, followers[1].Address}, ",")
				c := s.openClient("timeout=2.8", "LOCKSTEP_ENDPOINTS="+endpoints, "LOCKSTEP_ONLY_ENDPOINTS=true", "LOCKSTEP_TRANSPORT=tcp")
				holder, waiter := c.MustAcquire("lock /a"), c.StartCall("lock /a")
				s.awaitWaiters("/a", 1)

				link.injectFault(fault)
				value := strings.Repeat("x", 3000)
				c.MustCall("set /value value=%s", value)
				require.Equal(s, value, c.MustCall("get /value"))
				holder.Release()
				waiter.WaitHeld().Release()
			})
		})
	}
}
