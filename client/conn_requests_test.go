package client

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/clientapi"
	"lockstep/transport"
)

func TestSessionsShareConnections(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c := s.connect(t, "c", func(c *clientapi.Config) { c.Connections = 4 })
		var sessions []*Session
		for range 64 {
			sessions = append(sessions, c.openSession(t))
		}
		assert.Equal(t, 4, s.net.CountConnections("c", "n1"))
		for _, l := range c.home.links {
			assert.Equal(t, 16, l.sessionCount())
		}
		bundles := 0
		s.withMutex(func() {
			s.onHeartbeats = func(r *lockstepv1.SendHeartbeats) bool {
				bundles++
				assert.Len(t, r.GetHeartbeats(), 16)
				return true
			}
		})
		sleep(10 * time.Second)
		assert.InDelta(t, 4*5, bundles, 4, "one bundle a connection and interval")
		for _, session := range sessions {
			assert.Equal(t, StateAlive, session.State())
		}
	})
}

// Several owners increment a counter under a lock while connections are dropped at random.
func TestRequestsApplyOnceAcrossDisconnects(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1", "n2")
		s.net.SetLatency("n1", "c", 3*time.Millisecond)
		s.net.SetLatency("c", "n1", 2*time.Millisecond)
		s.net.SetLatency("c", "n2", time.Millisecond)
		c := s.connect(t, "c", func(c *clientapi.Config) { c.Connections = 2 })
		const workers, rounds = 12, 25
		var wg sync.WaitGroup
		inside, counted := 0, 0
		tokens := make(map[Token]bool)
		for range workers {
			session := c.openSession(t, WithTTL(time.Minute))
			wg.Go(func() {
				for range rounds {
					g, err := session.Lock("/counter").Acquire(t.Context())
					if !assert.NoError(t, err) {
						return
					}
					assert.True(t, g.Held())
					assert.False(t, tokens[g.Token()], "token %d was granted before", g.Token())
					tokens[g.Token()] = true
					inside++
					assert.Equal(t, 1, inside)
					<-testClock.After(time.Millisecond)
					inside--
					counted++
					assert.NoError(t, g.Release(t.Context()))
				}
			})
		}
		stop := make(chan struct{})
		cutter := make(chan int)
		go func() {
			rng := rand.New(rand.NewPCG(11, 12))
			cuts := 0
			for {
				select {
				case <-stop:
					cutter <- cuts
					return
				case <-testClock.After(time.Duration(rng.IntN(20)) * time.Millisecond):
					cuts += s.net.CutConnections("c", "n1") + s.net.CutConnections("c", "n2")
					if rng.IntN(4) == 0 {
						s.withMutex(func() { s.leader = s.nodes[rng.IntN(2)].GetNode() })
					}
				}
			}
		}()
		wg.Wait()
		close(stop)
		assert.Greater(t, <-cutter, 50, "cuts")
		assert.Equal(t, workers*rounds, counted)
		assert.Zero(t, s.holderCount("/counter"))
		s.requireAtMostOnce(t)
	})
}

func TestStatusOfOneNode(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1", "n2")
		c := s.connect(t, "c")
		sleep(time.Second) // let the client find the leader
		st, err := clientapi.Of(c).Status(t.Context(), "n2:1")
		require.NoError(t, err)
		assert.Equal(t, "n2", st.Node)
		assert.Equal(t, "n1", st.Leader.Node)
		st, err = clientapi.Of(c).Status(t.Context(), "")
		require.NoError(t, err)
		assert.Equal(t, "n1", st.Node)
		_, err = clientapi.Of(c).Status(t.Context(), "nowhere:1")
		require.ErrorIs(t, err, ErrUnavailable)
	})
}

// busyNetwork rejects the first few connections, like an overloaded node.
type busyNetwork struct {
	transport.Network
	rejectionsLeft int
}

func (n *busyNetwork) Dial(ctx context.Context, address string) (transport.Conn, error) {
	n.rejectionsLeft--
	if n.rejectionsLeft >= 0 {
		return nil, transport.ErrBusy
	}
	return n.Network.Dial(ctx, address)
}

func TestStatusRetriesBusyNode(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		c := newFakeService(t, "n1").connect(t, "c")
		sleep(time.Second)
		c.home.deps.Network = &busyNetwork{c.home.deps.Network, 3}
		st, err := clientapi.Of(c).Status(t.Context(), "n1:1")
		require.NoError(t, err)
		assert.Equal(t, "n1", st.Node)
	})
}

func TestListPagination(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c := s.connect(t, "c")
		session := c.openSession(t)
		for i := range 25 {
			mustAcquireLock(t, session.Lock("/"+string(rune('a'+i))))
		}
		var paths string
		list := c.ListLocks(t.Context(), "/", ReadPageSize(7))
		for l, err := range list.All() {
			require.NoError(t, err)
			require.Len(t, l.Holders, 1)
			paths += l.Path[1:]
			assert.Equal(t, l.Path[1] < 'v', list.ReadInfo().More, "the last page begins at v")
		}
		assert.Equal(t, "abcdefghijklmnopqrstuvwxy", paths)
		assert.True(t, list.ReadInfo().Linearizable)
		n := 0
		for range c.ListLocks(t.Context(), "/", ReadStale(time.Second)).All() {
			n++
			if n == 3 {
				break
			}
		}
		assert.Equal(t, 3, n)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		for _, err := range c.ListLocks(ctx, "/").All() {
			require.ErrorIs(t, err, context.Canceled)
		}
	})
}
