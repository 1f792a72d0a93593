//go:build unix

package compatibility

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/inspect"
	"lockstep/internal/clientapi"
	"lockstep/internal/clientext"
	"lockstep/nodes/nodestest"
	"lockstep/transport"
)

// recordedConnection is a recording of one connection between the Go client and a node.
type recordedConnection struct {
	// ClusterID is the random ID that the client echoes back.
	ClusterID string
	Streams   []recordedStream
	Writes    []recordedWrite
}

type recordedStream struct {
	Purpose   transport.StreamPurpose
	Responses []byte
}

// recordedWrite holds bytes sent by the client.
type recordedWrite struct {
	// At is the time since the connection was opened. Stream is an index into Streams.
	At     time.Duration
	Stream int
	Data   []byte
}

// startNode starts a node in virtual time, so that replays match the recorded timing.
func startNode(t *testing.T) (network transport.Network, c *nodestest.Cluster) {
	t.Helper()
	c = nodestest.Start(t, nodestest.Config{NodeCount: 1, Latency: time.Millisecond})
	time.Sleep(time.Minute)
	network, _ = c.NewClientHost("operator")
	return network, c
}

func recordConnection(t *testing.T) (recorded recordedConnection) {
	synctest.Test(t, func(t *testing.T) {
		network, c := startNode(t)
		defer c.Stop()
		id := c.Node("n1").Status().GetClusterId()
		r := &recordingNetwork{Network: network}
		deps := clientapi.Deps{Network: r, Clocks: c.Clocks(), Rand: rand.New(rand.NewPCG(1, 2))}
		cl, err := clientext.New(t.Context(), clientapi.DefaultConfig(c.Addresses()...), deps)
		require.NoError(t, err)
		defer cl.Close()
		runRecordedWorkload(t, cl)
		time.Sleep(time.Second)
		r.mu.Lock()
		defer r.mu.Unlock()
		recorded = recordedConnection{ClusterID: id, Streams: slices.Clone(r.Streams), Writes: r.Writes}
	})
	return recorded
}

func runRecordedWorkload(t *testing.T, cl *client.Client) {
	ctx := t.Context()
	// Advance time between steps to make the frame order deterministic.
	step := func(err error) {
		t.Helper()
		require.NoError(t, err)
		time.Sleep(137 * time.Millisecond)
	}
	call := func(_ any, err error) {
		t.Helper()
		step(err)
	}
	go func() {
		for _, err := range cl.Watch(ctx, "/", client.WatchListing()) {
			if err != nil {
				return
			}
		}
	}()
	step(nil)
	first, err := cl.NewSession(ctx, client.WithLabel("first"))
	step(err)
	second, err := cl.NewSession(ctx, client.WithLabel("second"))
	step(err)
	grant, err := first.Acquire(ctx, "/a", client.WithHold(time.Minute))
	step(err)
	call(grant.SetValue(ctx, []byte("value")))
	step(grant.Extend(ctx, time.Hour))
	step(grant.Validate(ctx))
	_, err = second.Lock("/a").TryAcquire(ctx)
	require.Error(t, err)
	_, err = second.Acquire(ctx, "/a", client.WithWait(time.Second))
	require.Error(t, err)
	granted := make(chan error, 1)
	go func() {
		_, err := second.Acquire(ctx, "/a", client.WithMode(client.ModeShared))
		granted <- err
	}()
	step(nil)
	call(cl.ListLocks(ctx, "/").Collect())
	call(cl.ListWaiters(ctx, "/").Collect())
	call(inspect.New(cl).ListSessions(ctx).Collect())
	step(grant.Downgrade(ctx))
	step(<-granted)
	step(grant.Release(ctx))
	call(first.Locks([]client.LockRequest{{Path: "/b"}, {Path: "/c", Permits: 2, TotalPermits: 5}}).Acquire(ctx))
	lease, err := cl.AcquireLease(ctx, client.LeaseRequest{Path: "/leased", TTL: time.Minute, Secret: leaseSecret})
	step(err)
	step(lease.Extend(ctx, time.Hour))
	step(lease.Release(ctx))
	grant, err = second.Acquire(ctx, "/revoked")
	step(err)
	call(admin.InSession(first).Revoke(ctx, "/revoked", grant.Token()))
	time.Sleep(5 * time.Second) // record some heartbeats
	step(first.End(ctx))
	step(second.End(ctx))
}

type recordingNetwork struct {
	transport.Network
	openedAt time.Time

	mu sync.Mutex
	recordedConnection
}

func (r *recordingNetwork) Dial(ctx context.Context, address string) (transport.Conn, error) {
	conn, err := r.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	r.openedAt = time.Now()
	return recordingConn{conn, r}, nil
}

type recordingConn struct {
	transport.Conn
	recorder *recordingNetwork
}

func (c recordingConn) OpenStream(ctx context.Context, purpose transport.StreamPurpose) (transport.Stream, error) {
	stream, err := c.Conn.OpenStream(ctx, purpose)
	if err != nil {
		return nil, err
	}
	c.recorder.mu.Lock()
	defer c.recorder.mu.Unlock()
	c.recorder.Streams = append(c.recorder.Streams, recordedStream{Purpose: purpose})
	return recordingStream{stream, c.recorder, len(c.recorder.Streams) - 1}, nil
}

type recordingStream struct {
	transport.Stream
	recorder    *recordingNetwork
	streamIndex int
}

func (s recordingStream) Write(p []byte) (int, error) {
	s.recorder.mu.Lock()
	s.recorder.Writes = append(s.recorder.Writes,
		recordedWrite{At: time.Since(s.recorder.openedAt), Stream: s.streamIndex, Data: slices.Clone(p)})
	s.recorder.mu.Unlock()
	return s.Stream.Write(p)
}

func (s recordingStream) Read(p []byte) (int, error) {
	n, err := s.Stream.Read(p)
	s.recorder.mu.Lock()
	defer s.recorder.mu.Unlock()
	stream := &s.recorder.Streams[s.streamIndex]
	stream.Responses = append(stream.Responses, p[:n]...)
	return n, err
}
