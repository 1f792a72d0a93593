package nodes_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine/authz"
	"lockstep/nodes"
	"lockstep/nodes/audit"
	"lockstep/nodes/fairshare"
	"lockstep/nodes/nodestest"
	"lockstep/transport"
	"lockstep/transport/clocks"
)

// exhaustionCase describes a resource that a client can exhaust. take consumes one more unit and returns any
// rejection. Each call may open new connections and streams.
type exhaustionCase struct {
	tune func(cfg *nodes.Config)
	most int
	says string
	take func(g *rawClient, n int) *lockstepv1.Problem
}

// welcomed opens a stream and returns the rejection, if any.
func welcomed(g *rawClient, conn transport.Conn) *lockstepv1.Problem {
	g.t.Helper()
	_, frames := nodestest.OpenStream(g.t, conn, transport.PurposeOps)
	welcome := new(lockstepv1.Welcome)
	require.NoError(g.t, transport.ReadMessage(frames, welcome))
	return welcome.GetProblem()
}

// rejection sends a request on a new stream and returns the rejection, if any.
func (g *rawClient) rejection(node string, f *lockstepv1.ClientFrame) *lockstepv1.Problem {
	g.t.Helper()
	return nodestest.NewCaller(g.t, g.c.Connect(g.network, node)).Must(f).GetProblem()
}

// together sends a request and returns the first rejection. The hostile client sends several copies
// concurrently, and other clients send only one.
func together(g *rawClient, times int, f *lockstepv1.ClientFrame) (rejected *lockstepv1.Problem) {
	g.t.Helper()
	if g.name != "hostile" {
		times = 1
	}
	var responses []<-chan *lockstepv1.NodeFrame
	for range times {
		response, err := g.ops.Send(proto.CloneOf(f))
		require.NoError(g.t, err)
		responses = append(responses, response)
	}
	for _, response := range responses {
		rejected = cmp.Or(rejected, (<-response).GetProblem())
	}
	return rejected
}

var exhaustionCases = map[string]exhaustionCase{
	"connections": {
		func(cfg *nodes.Config) { cfg.Shares[fairshare.Connections] = 20 }, 20, "limit for connections on this node",
		func(g *rawClient, _ int) *lockstepv1.Problem {
			conn, err := g.network.Dial(g.t.Context(), g.c.Address(g.c.Leader()))
			if err == nil {
				sleep(g.c, 10*time.Millisecond)
				_, err = conn.OpenStream(g.t.Context(), transport.PurposeOps)
			}
			var closed *transport.CloseError
			if !errors.As(err, &closed) {
				require.NoError(g.t, err)
				return nil
			}
			return &lockstepv1.Problem{Code: lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, Detail: closed.Reason}
		},
	},
	"streams": {
		func(cfg *nodes.Config) { cfg.Shares[fairshare.Streams] = 20 }, 20, "limit for streams on this node",
		func(g *rawClient, _ int) *lockstepv1.Problem { return welcomed(g, g.conn) },
	},
	"relays of a follower": {
		func(cfg *nodes.Config) { cfg.Shares[fairshare.Relays] = 20 }, 20, "limit for streams relayed to the leader on this node",
		func(g *rawClient, _ int) *lockstepv1.Problem {
			return g.rejection(g.c.Followers()[0], listLocks(nil, "/", "", 0))
		},
	},
	"sessions bound on connections": {
		func(cfg *nodes.Config) { cfg.Shares[fairshare.Bindings] = 20 }, 20, "limit for sessions bound on connections on this node",
		func(g *rawClient, _ int) *lockstepv1.Problem {
			return nodestest.NewCaller(g.t, g.c.Connect(g.network, g.c.Leader())).Must(g.binding()).GetProblem()
		},
	},
	"requests that never end": {
		func(cfg *nodes.Config) { cfg.Shares[fairshare.Frames] = 1 << 20 }, 4, "limit for bytes of unfinished requests on this node",
		func(g *rawClient, _ int) *lockstepv1.Problem {
			stream, frames := nodestest.OpenStream(g.t, g.conn, transport.PurposeOps)
			require.NoError(g.t, transport.ReadMessage(frames, new(lockstepv1.Welcome)))
			// The node stops reading once it rejects the request, so this write may block forever.
			go func() { _, _ = stream.Write(transport.AppendFrame(nil, make([]byte, 250<<10))[:200<<10]) }()
			require.NoError(g.t, stream.SetReadDeadline(g.c.Clocks().Mono.Now().Add(time.Second)))
			f := new(lockstepv1.NodeFrame)
			if transport.ReadMessage(frames, f) != nil {
				return nil
			}
			return f.GetProblem()
		},
	},
	"reads": {
		func(cfg *nodes.Config) { cfg.Shares[fairshare.Reads] = 20 }, 1, "limit for reads in progress on this node",
		func(g *rawClient, _ int) *lockstepv1.Problem { return together(g, 21, listLocks(nil, "/", "", 0)) },
	},
	"searches of the audit logs": {
		func(cfg *nodes.Config) { cfg.Shares[fairshare.Searches] = 2 }, 1, "limit for audit log searches in progress on this node",
		func(g *rawClient, _ int) *lockstepv1.Problem {
			return together(g, 3,
				&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListHistory{ListHistory: &lockstepv1.ListHistory{Prefix: "/mine"}}})
		},
	},
	"sessions": {
		func(cfg *nodes.Config) { cfg.Limits.Sessions = 32 }, 21, "sessions per principal",
		func(g *rawClient, n int) *lockstepv1.Problem {
			f := g.ops.Must(openSession(fmt.Appendf(nil, "a secret with at least 16 bytes %s %d", g.name, n)))
			if f.GetRejection() == nil {
				return nil
			}
			return &lockstepv1.Problem{Code: lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, Detail: f.GetRejection().GetDetail()}
		},
	},
	"locks": {
		func(cfg *nodes.Config) { cfg.Limits.Locks = 32 }, 22, "locks per principal",
		func(g *rawClient, n int) *lockstepv1.Problem {
			request := g.acquireFrame(fmt.Sprintf("/mine/%s/%d", g.name, n), 0, 0)
			request.GetAcquire().Header.AckedThrough = g.sequence - 1
			f := g.ops.Must(request)
			if f.GetRejection() == nil {
				return nil
			}
			return &lockstepv1.Problem{Code: lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, Detail: f.GetRejection().GetDetail()}
		},
	},
}

// A greedy principal is rejected while other principals and the operator are still served.
func TestHostileClientLeavesRoomForOthers(t *testing.T) {
	for name, row := range exhaustionCases {
		t.Run(name, func(t *testing.T) {
			inCluster(t, nodestest.Config{Latency: time.Millisecond, Tune: row.tune}, func(t *testing.T, c *nodestest.Cluster) {
				ops := newRawClient(t, c, "ops", c.Leader())
				done := ops.ops.Must(aclFrame(ops, 0, allow("ops", "/", authz.Admin), allow("*", "/mine", authz.Acquire)))
				require.NotNil(t, done.GetDone(), "%v", done)
				hostile, other := newRawClient(t, c, "hostile", c.Leader()), newRawClient(t, c, "other", c.Leader())

				var rejected *lockstepv1.Problem
				taken := 0
				for ; rejected == nil; taken++ {
					require.LessOrEqual(t, taken, row.most, "it can take forever")
					rejected = row.take(hostile, taken)
				}
				assert.Greater(t, taken, row.most/2, "honest clients need more")
				assert.Equal(t, lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, rejected.GetCode())
				assert.Contains(t, rejected.GetDetail(), row.says)
				assert.Nil(t, row.take(other, 0))
				assert.Nil(t, row.take(ops, 0))
			})
		})
	}
}

// slow is an audit log that takes a while to search.
type slow struct {
	nodestest.Notes
	mu            sync.Mutex
	running, most int
}

func (s *slow) Search(ctx context.Context, _ audit.Query) (audit.Found, error) {
	s.count(1)
	defer s.count(-1)
	select {
	case <-clocks.Steady().Mono.After(time.Second):
	case <-ctx.Done():
	}
	return audit.Found{}, nil
}

func (s *slow) count(change int) (most int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running += change
	s.most = max(s.most, s.running)
	return s.most
}

// A search counts against the limit until all nodes finish it, even if the client stops waiting.
func TestAbandonedSearchesAreBounded(t *testing.T) {
	log := new(slow)
	inCluster(t, nodestest.Config{Audit: log}, func(t *testing.T, c *nodestest.Cluster) {
		g := newRawClient(t, c, "hostile", c.Leader())
		for i := range 40 {
			caller := nodestest.NewCaller(t, g.conn)
			search := &lockstepv1.ListHistory{Prefix: "/mine"}
			if i%2 == 0 {
				search.TimeoutNs = 1
			}
			_, err := caller.Send(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListHistory{ListHistory: search}})
			require.NoError(t, err)
			sleep(c, 10*time.Millisecond)
			caller.Stream.Reset()
		}
		assert.LessOrEqual(t, log.count(0), len(c.Names())*int(fairshare.DefaultLimits()[fairshare.Searches]))
		sleep(c, 5*time.Second)
		assert.Nil(t, g.ops.Must(&lockstepv1.ClientFrame{
			Body: &lockstepv1.ClientFrame_ListHistory{ListHistory: &lockstepv1.ListHistory{Prefix: "/mine"}},
		}).GetProblem())
	})
}

// A stream with an incomplete request is eventually closed.
func TestIncompleteRequestIsDropped(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		g := newRawClient(t, c, "g", c.Leader())
		caller := nodestest.NewCaller(t, g.conn)
		_, err := caller.Stream.Write(transport.AppendFrame(nil, make([]byte, 100<<10))[:50<<10])
		require.NoError(t, err)
		began := c.Clocks().Mono.Now()
		<-caller.Done()
		assert.InDelta(t, 30, c.Clocks().Mono.Since(began).Seconds(), 1)
	})
}

// percentile99 returns the p99 latency of a client's acquires and releases.
func percentile99(g *rawClient) time.Duration {
	g.t.Helper()
	var took []time.Duration
	for i := range 200 {
		began := g.c.Clocks().Mono.Now()
		g.release(g.acquire(fmt.Sprintf("/mine/%s/%d", g.name, i%10)))
		took = append(took, g.c.Clocks().Mono.Since(began))
		if i%50 == 0 {
			g.beat()
		}
	}
	slices.Sort(took)
	return took[len(took)*99/100]
}

// A principal that floods the node with commands and reads must not more than double the latency for
// others. The test uses virtual time, so it measures queueing but not CPU contention. BenchmarkAttacks
// in e2e covers the latter.
func TestHostileClientDoesNotDelayOthers(t *testing.T) {
	tune := func(cfg *nodes.Config) { cfg.Batches.BatchCommands = 16 }
	inCluster(t, nodestest.Config{Latency: time.Millisecond, Tune: tune}, func(t *testing.T, c *nodestest.Cluster) {
		ops := newRawClient(t, c, "ops", c.Leader())
		acl := aclFrame(ops, 0, allow("ops", "/", authz.Admin), allow("*", "/mine", authz.Acquire))
		acl.GetSetAcl().Acl.Quotas = []*lockstepv1.Quota{{Principal: "hostile", Requests: 1 << 30}}
		done := ops.ops.Must(acl)
		require.NotNil(t, done.GetDone(), "%v", done)
		hostile, other := newRawClient(t, c, "hostile", c.Leader()), newRawClient(t, c, "other", c.Leader())
		before := percentile99(other)

		stopped := make(chan struct{})
		flood := func(times int, f *lockstepv1.ClientFrame) {
			caller := nodestest.NewCaller(t, c.Connect(hostile.network, c.Leader()))
			for range times {
				go func() {
					for {
						response, err := caller.Call(proto.CloneOf(f))
						select {
						case <-stopped:
							return
						default:
						}
						if err != nil || response.GetProblem() != nil {
							return // the loop would spin without advancing time
						}
					}
				}()
			}
		}
		flood(700, openSession(hostile.secret)) // each retry goes through the log and returns the same session
		flood(200, listLocks(nil, "/", "", 0))
		sleep(c, 20*time.Millisecond)
		during := percentile99(other)
		close(stopped)
		t.Logf("p99 of others: %v before, %v during the attack", before, during)
		assert.LessOrEqual(t, during, 2*before)
	})
}
