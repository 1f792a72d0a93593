package nodes_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/nodes/nodestest"
	"lockstep/transport"
)

// largeValueBytes is a value size that exceeds the size of a padded heartbeat.
const largeValueBytes = 3000

type stallingNetwork struct {
	transport.Network
	delay *atomic.Int64
}

func (n stallingNetwork) Dial(ctx context.Context, address string) (transport.Conn, error) {
	conn, err := n.Network.Dial(ctx, address)
	return stallingConn{conn, n.delay}, err
}

func (n stallingNetwork) Listen(address string) (transport.Listener, error) {
	listener, err := n.Network.Listen(address)
	return stallingListener{listener, n.delay}, err
}

type stallingListener struct {
	transport.Listener
	delay *atomic.Int64
}

func (l stallingListener) Accept(ctx context.Context) (transport.Conn, error) {
	conn, err := l.Listener.Accept(ctx)
	return stallingConn{conn, l.delay}, err
}

type stallingConn struct {
	transport.Conn
	delay *atomic.Int64
}

func (c stallingConn) OpenStream(ctx context.Context, purpose transport.StreamPurpose) (transport.Stream, error) {
	stream, err := c.Conn.OpenStream(ctx, purpose)
	if err != nil || purpose != transport.PurposeRaft {
		return stream, err
	}
	return stallingStream{stream, c.delay}, nil
}

type stallingStream struct {
	transport.Stream
	delay *atomic.Int64
}

func (s stallingStream) Write(p []byte) (int, error) {
	if len(p) >= largeValueBytes {
		sleepFor(time.Duration(s.delay.Load()))
	}
	return s.Stream.Write(p)
}

func TestSlowCommitsReplaceLeaderWithBackoff(t *testing.T) {
	const slow = 1500 * time.Millisecond
	for name, tc := range map[string]struct {
		leader, followers, disks   time.Duration
		duration                   time.Duration
		minElections, maxElections uint64
	}{
		"a slow leader is replaced":   {leader: slow, duration: 20 * time.Second, minElections: 1, maxElections: 1},
		"a stuck leader is replaced":  {leader: 20 * time.Second, duration: 20 * time.Second, minElections: 1, maxElections: 1},
		"a brief slowdown is ignored": {leader: slow, duration: 8 * time.Second},
		"all disks are equally slow":  {disks: slow, duration: 30 * time.Second},
		"repeated elections back off": {leader: slow, followers: slow, duration: 5 * time.Minute, minElections: 2, maxElections: 10},
	} {
		t.Run(name, func(t *testing.T) {
			cfg, disks := newSlowLogConfig()
			stalls := map[string]*atomic.Int64{}
			cfg.WrapNetwork = func(name string, network transport.Network) transport.Network {
				stalls[name] = new(atomic.Int64)
				return stallingNetwork{network, stalls[name]}
			}
			withCluster(t, cfg, func(t *testing.T, cluster *nodestest.Cluster) {
				c := &grayFailureCluster{Cluster: cluster, diskLatencies: disks}
				leader := c.AwaitLeader()
				sleepFor(2 * time.Second)
				term := c.Node(leader).Status().GetTerm()
				cl := c.newClient(t, c.Addresses()...)
				defer cl.Close()
				grant, err := cl.Acquire(t.Context(), "/held")
				require.NoError(t, err)
				running, stop := context.WithCancel(t.Context())
				var writer sync.WaitGroup
				writer.Go(func() {
					for running.Err() == nil {
						_, _ = cl.SetValue(t.Context(), "/a", make([]byte, largeValueBytes)) // times out while the leader is stuck
						sleepFor(100 * time.Millisecond)
					}
				})
				sleepFor(time.Second)

				for _, s := range stalls {
					s.Store(int64(tc.followers))
				}
				stalls[leader].Store(int64(tc.leader))
				c.setDiskLatency(c.Names(), tc.disks)
				sleepFor(tc.duration)
				for _, s := range stalls {
					s.Store(0)
				}
				stop()
				writer.Wait()
				sleepFor(tc.leader) // let stalled writes finish

				elections := c.Node(c.AwaitLeader()).Status().GetTerm() - term
				assert.GreaterOrEqual(t, elections, tc.minElections)
				assert.LessOrEqual(t, elections, tc.maxElections)
				assert.NoError(t, grant.Context().Err())
			})
		})
	}
}
