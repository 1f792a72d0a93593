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

// exhaustionCase describes a resource that a client can exhaust. consumeOne uses one more unit and
// returns any rejection. Each call may open new connections and streams.
type exhaustionCase struct {
	configure   func(cfg *nodes.Config)
	maxUnits    int
	wantMessage string
	consumeOne  func(g *rawClient, n int) *lockstepv1.Problem
}

// tryOpenStream opens a stream and returns the rejection, if any.
func tryOpenStream(g *rawClient, conn transport.Conn) *lockstepv1.Problem {
	g.t.Helper()
	_, frames := nodestest.OpenStream(g.t, conn, transport.PurposeOps)
	welcome := new(lockstepv1.Welcome)
	require.NoError(g.t, transport.ReadMessage(frames, welcome))
	return welcome.GetProblem()
}

// tryOnNewStream sends a request on a new stream and returns the rejection, if any.
func (c *rawClient) tryOnNewStream(node string, f *lockstepv1.ClientFrame) *lockstepv1.Problem {
	c.t.Helper()
	return nodestest.NewRawClient(c.t, c.cluster.Connect(c.network, node)).MustCall(f).GetProblem()
}

// sendConcurrently sends a request and returns the first rejection. The hostile client sends several copies
// concurrently, and other clients send only one.
func sendConcurrently(g *rawClient, times int, f *lockstepv1.ClientFrame) (rejected *lockstepv1.Problem) {
	g.t.Helper()
	if g.principal != "hostile" {
		times = 1
	}
	var responses []<-chan *lockstepv1.NodeFrame
	for range times {
		response, err := g.opsStream.Send(proto.CloneOf(f))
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
		func(cfg *nodes.Config) { cfg.FairShareLimits[fairshare.ResourceConnections] = 20 }, 20, "limit for connections on this node",
		func(g *rawClient, _ int) *lockstepv1.Problem {
			conn, err := g.network.Dial(g.t.Context(), g.cluster.Address(g.cluster.AwaitLeader()))
			if err == nil {
				sleep(g.cluster, 10*time.Millisecond)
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
		func(cfg *nodes.Config) { cfg.FairShareLimits[fairshare.ResourceStreams] = 20 }, 20, "limit for streams on this node",
		func(g *rawClient, _ int) *lockstepv1.Problem { return tryOpenStream(g, g.conn) },
	},
	"relays of a follower": {
		func(cfg *nodes.Config) { cfg.FairShareLimits[fairshare.ResourceRelayStreams] = 20 }, 20,
		"limit for streams relayed to the leader on this node",
		func(g *rawClient, _ int) *lockstepv1.Problem {
			return g.tryOnNewStream(g.cluster.Followers()[0], listLocksFrame(nil, "/", "", 0))
		},
	},
	"sessions bound on connections": {
		func(cfg *nodes.Config) { cfg.FairShareLimits[fairshare.ResourceSessionBindings] = 20 }, 20,
		"limit for sessions bound on connections on this node",
		func(g *rawClient, _ int) *lockstepv1.Problem {
			return nodestest.NewRawClient(g.t, g.cluster.Connect(g.network, g.cluster.AwaitLeader())).MustCall(g.bindFrame()).GetProblem()
		},
	},
	"requests that never end": {
		func(cfg *nodes.Config) { cfg.FairShareLimits[fairshare.ResourceRequestBytes] = 1 << 20 }, 4,
		"limit for bytes of unfinished requests on this node",
		func(g *rawClient, _ int) *lockstepv1.Problem {
			stream, frames := nodestest.OpenStream(g.t, g.conn, transport.PurposeOps)
			require.NoError(g.t, transport.ReadMessage(frames, new(lockstepv1.Welcome)))
			// The node stops reading once it rejects the request, so this write may block forever.
			go func() { _, _ = stream.Write(transport.AppendFrame(nil, make([]byte, 250<<10))[:200<<10]) }()
			require.NoError(g.t, stream.SetReadDeadline(g.cluster.Clocks().Mono.Now().Add(time.Second)))
			f := new(lockstepv1.NodeFrame)
			if transport.ReadMessage(frames, f) != nil {
				return nil
			}
			return f.GetProblem()
		},
	},
	"reads": {
		func(cfg *nodes.Config) { cfg.FairShareLimits[fairshare.ResourceInFlightReads] = 20 }, 1, "limit for reads in progress on this node",
		func(g *rawClient, _ int) *lockstepv1.Problem {
			return sendConcurrently(g, 21, listLocksFrame(nil, "/", "", 0))
		},
	},
	"searches of the audit logs": {
		func(cfg *nodes.Config) { cfg.FairShareLimits[fairshare.ResourceSearches] = 2 }, 1,
		"limit for audit log searches in progress on this node",
		func(g *rawClient, _ int) *lockstepv1.Problem {
			return sendConcurrently(g, 3,
				&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListHistory{ListHistory: &lockstepv1.ListHistory{Prefix: "/mine"}}})
		},
	},
	"sessions": {
		func(cfg *nodes.Config) { cfg.EngineLimits.Sessions = 32 }, 21, "sessions per principal",
		func(g *rawClient, n int) *lockstepv1.Problem {
			f := g.opsStream.MustCall(openSessionFrame(fmt.Appendf(nil, "a secret with at least 16 bytes %s %d", g.principal, n)))
			if f.GetRejection() == nil {
				return nil
			}
			return &lockstepv1.Problem{Code: lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, Detail: f.GetRejection().GetDetail()}
		},
	},
	"locks": {
		func(cfg *nodes.Config) { cfg.EngineLimits.Locks = 32 }, 22, "locks per principal",
		func(g *rawClient, n int) *lockstepv1.Problem {
			request := g.acquireFrame(fmt.Sprintf("/mine/%s/%d", g.principal, n), 0, 0)
			request.GetAcquire().Header.AckedThrough = g.sequence - 1
			f := g.opsStream.MustCall(request)
			if f.GetRejection() == nil {
				return nil
			}
			return &lockstepv1.Problem{Code: lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, Detail: f.GetRejection().GetDetail()}
		},
	},
}

// A greedy principal is rejected while other principals and the operator are still served.
func TestHostileClientCannotExhaustSharedResources(t *testing.T) {
	for name, tc := range exhaustionCases {
		t.Run(name, func(t *testing.T) {
			withCluster(t, nodestest.Config{Latency: time.Millisecond, ConfigureNode: tc.configure}, func(t *testing.T, c *nodestest.Cluster) {
				ops := newRawClient(t, c, "ops", c.AwaitLeader())
				done := ops.opsStream.MustCall(aclFrame(ops, 0, allowRule("ops", "/", authz.Admin), allowRule("*", "/mine", authz.Acquire)))
				require.NotNil(t, done.GetDone(), "%v", done)
				hostile, other := newRawClient(t, c, "hostile", c.AwaitLeader()), newRawClient(t, c, "other", c.AwaitLeader())

				var rejected *lockstepv1.Problem
				taken := 0
				for ; rejected == nil; taken++ {
					require.LessOrEqual(t, taken, tc.maxUnits, "it can take forever")
					rejected = tc.consumeOne(hostile, taken)
				}
				assert.Greater(t, taken, tc.maxUnits/2, "honest clients need more")
				assert.Equal(t, lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, rejected.GetCode())
				assert.Contains(t, rejected.GetDetail(), tc.wantMessage)
				assert.Nil(t, tc.consumeOne(other, 0))
				assert.Nil(t, tc.consumeOne(ops, 0))
			})
		})
	}
}

// concurrencyAuditLog has slow searches, and records how many run at once.
type concurrencyAuditLog struct {
	nodestest.MemoryAuditLog
	mu                                  sync.Mutex
	runningSearches, maxRunningSearches int
}

func (l *concurrencyAuditLog) Search(ctx context.Context, _ audit.Query) (audit.SearchResult, error) {
	l.adjustRunning(1)
	defer l.adjustRunning(-1)
	select {
	case <-clocks.AllMonotonic().Mono.After(time.Second):
	case <-ctx.Done():
	}
	return audit.SearchResult{}, nil
}

func (l *concurrencyAuditLog) adjustRunning(change int) (most int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.runningSearches += change
	l.maxRunningSearches = max(l.maxRunningSearches, l.runningSearches)
	return l.maxRunningSearches
}

// A search counts against the limit until all nodes finish it, even if the client stops waiting.
func TestAbandonedSearchesCountTowardLimit(t *testing.T) {
	log := new(concurrencyAuditLog)
	withCluster(t, nodestest.Config{AuditLog: log}, func(t *testing.T, c *nodestest.Cluster) {
		g := newRawClient(t, c, "hostile", c.AwaitLeader())
		for i := range 40 {
			caller := nodestest.NewRawClient(t, g.conn)
			search := &lockstepv1.ListHistory{Prefix: "/mine"}
			if i%2 == 0 {
				search.TimeoutNs = 1
			}
			_, err := caller.Send(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListHistory{ListHistory: search}})
			require.NoError(t, err)
			sleep(c, 10*time.Millisecond)
			caller.Stream.Reset()
		}
		assert.LessOrEqual(t, log.adjustRunning(0), len(c.Names())*int(fairshare.DefaultLimits()[fairshare.ResourceSearches]))
		sleep(c, 5*time.Second)
		assert.Nil(t, g.opsStream.MustCall(&lockstepv1.ClientFrame{
			Body: &lockstepv1.ClientFrame_ListHistory{ListHistory: &lockstepv1.ListHistory{Prefix: "/mine"}},
		}).GetProblem())
	})
}

// A stream with an incomplete request is eventually closed.
func TestIncompleteRequestIsDropped(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		g := newRawClient(t, c, "g", c.AwaitLeader())
		caller := nodestest.NewRawClient(t, g.conn)
		_, err := caller.Stream.Write(transport.AppendFrame(nil, make([]byte, 100<<10))[:50<<10])
		require.NoError(t, err)
		began := c.Clocks().Mono.Now()
		<-caller.Done()
		assert.InDelta(t, 30, c.Clocks().Mono.Since(began).Seconds(), 1)
	})
}

// measureP99Latency returns the p99 latency of a client's acquires and releases.
func measureP99Latency(g *rawClient) time.Duration {
	g.t.Helper()
	var took []time.Duration
	for i := range 200 {
		began := g.cluster.Clocks().Mono.Now()
		g.release(g.acquire(fmt.Sprintf("/mine/%s/%d", g.principal, i%10)))
		took = append(took, g.cluster.Clocks().Mono.Since(began))
		if i%50 == 0 {
			g.sendHeartbeat()
		}
	}
	slices.Sort(took)
	return took[len(took)*99/100]
}

// A principal that floods the node with commands and reads must not more than double the latency for
// others. The test uses virtual time, so it measures queueing but not CPU contention. BenchmarkAttacks
// in e2e covers the latter.
func TestHostileClientDoesNotDelayOthers(t *testing.T) {
	configure := func(cfg *nodes.Config) { cfg.Proposer.MaxBatchCommands = 16 }
	withCluster(t, nodestest.Config{Latency: time.Millisecond, ConfigureNode: configure}, func(t *testing.T, c *nodestest.Cluster) {
		ops := newRawClient(t, c, "ops", c.AwaitLeader())
		acl := aclFrame(ops, 0, allowRule("ops", "/", authz.Admin), allowRule("*", "/mine", authz.Acquire))
		acl.GetSetAcl().Acl.Quotas = []*lockstepv1.Quota{{Principal: "hostile", Requests: 1 << 30}}
		done := ops.opsStream.MustCall(acl)
		require.NotNil(t, done.GetDone(), "%v", done)
		hostile, other := newRawClient(t, c, "hostile", c.AwaitLeader()), newRawClient(t, c, "other", c.AwaitLeader())
		before := measureP99Latency(other)

		stopped := make(chan struct{})
		flood := func(times int, f *lockstepv1.ClientFrame) {
			caller := nodestest.NewRawClient(t, c.Connect(hostile.network, c.AwaitLeader()))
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
		flood(700, openSessionFrame(hostile.secret)) // each retry goes through the log and returns the same session
		flood(200, listLocksFrame(nil, "/", "", 0))
		sleep(c, 20*time.Millisecond)
		during := measureP99Latency(other)
		close(stopped)
		t.Logf("p99 of others: %v before, %v during the attack", before, during)
		assert.LessOrEqual(t, during, 2*before)
	})
}
