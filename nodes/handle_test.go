package nodes_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine/authz"
	"lockstep/nodes"
	"lockstep/nodes/audit"
	"lockstep/nodes/fairshare"
	"lockstep/nodes/nodestest"
	"lockstep/nodes/serve"
	"lockstep/transport"
)

// runOnLeaderAndFollower runs f against the leader and against a follower, using a new cluster each time.
func runOnLeaderAndFollower(t *testing.T, cfg nodestest.Config, f func(t *testing.T, c *nodestest.Cluster, node string)) {
	t.Helper()
	for _, role := range []string{"leader", "follower"} {
		t.Run(role, func(t *testing.T) {
			withCluster(t, cfg, func(t *testing.T, c *nodestest.Cluster) {
				node := map[string]string{"leader": c.AwaitLeader(), "follower": c.Followers()[0]}[role]
				c.Await(node+" is ready", func() bool { return c.Node(node).CheckReadiness() == nil })
				f(t, c, node)
			})
		})
	}
}

type gatewayClient struct {
	*serve.Caller
	t *testing.T
}

func newGatewayClient(t *testing.T, c *nodestest.Cluster, node, principal string) gatewayClient {
	t.Helper()
	caller, err := c.Node(node).AdmitGatewayClient(transport.Peer{Principal: principal, Address: "door:1"})
	require.NoError(t, err)
	return gatewayClient{caller, t}
}

func (c gatewayClient) mustHandle(request *lockstepv1.ClientFrame) *lockstepv1.NodeFrame {
	c.t.Helper()
	response, err := serve.HandleRequest(c.t.Context(), c.Caller, request)
	require.NoError(c.t, err)
	return response
}

// handleForCode sends a request and returns its problem code, or 0 if there is no problem.
func (c gatewayClient) handleForCode(request *lockstepv1.ClientFrame) lockstepv1.Code {
	c.t.Helper()
	_, err := serve.HandleRequest(c.t.Context(), c.Caller, request)
	return problemCodeOf(c.t, err)
}

func problemCodeOf(t *testing.T, err error) lockstepv1.Code {
	t.Helper()
	problem := new(serve.ProblemError)
	if err != nil {
		require.ErrorAs(t, err, &problem)
	}
	return problem.Problem.GetCode()
}

func (c gatewayClient) openSession() (session uint64) {
	c.t.Helper()
	opened := c.mustHandle(defaultOpenSessionFrame()).GetSessionOpened()
	require.NotNil(c.t, opened)
	return opened.GetSession()
}

func resourceUsage(c *nodestest.Cluster, node string, k fairshare.Resource) int64 {
	return c.Node(node).Stats().Peers.ResourceUsage[k].Used
}

func TestHandleChecksPermissionsAndRecordsRejections(t *testing.T) {
	auditLog := new(nodestest.MemoryAuditLog)
	runOnLeaderAndFollower(t, nodestest.Config{AuditLog: auditLog}, func(t *testing.T, c *nodestest.Cluster, node string) {
		_, victim := setUpACL(t, c)
		victim.acquire("/victim/1")
		h := newGatewayClient(t, c, node, "stranger")
		session := h.openSession()
		auditLog.TakeRecords(audit.ActionRejected)
		assert.NotNil(t, h.mustHandle(newAcquireFrame(session, 1, "/mine/1", 0)).GetGranted())
		assert.True(t, isForbidden(h.mustHandle(newAcquireFrame(session, 2, "/victim/2", 0))))
		assert.True(t, isForbidden(h.mustHandle(listLocksFrame(nil, "/victim", "", 0))))
		assert.True(t, isForbidden(newGatewayClient(t, c, node, "nobody").mustHandle(defaultOpenSessionFrame())))
		var recorded []string
		for _, r := range auditLog.TakeRecords(audit.ActionRejected) {
			recorded = append(recorded, r.Principal+" "+r.Path)
			assert.True(t, r.Host == "door:1" || r.RelayNode == node, "%+v", r)
		}
		assert.Equal(t, []string{"stranger /victim/2", "stranger /victim", "nobody "}, recorded)
		assert.Len(t, h.mustHandle(listLocksFrame(nil, "/", "", 0)).GetLockList().GetLocks(), 1)

		assert.Equal(t, lockstepv1.Code_CODE_NOT_BOUND, h.handleForCode(newAcquireFrame(victim.session, 9, "/victim/2", 0)))
		other := newGatewayClient(t, c, node, "stranger")
		assert.Equal(t, lockstepv1.Code_CODE_NOT_BOUND, other.handleForCode(newAcquireFrame(session, 3, "/mine/2", 0)),
			"callers share no sessions")
		assert.NotNil(t, other.mustHandle(bindSessionFrame(session, []byte("not the secret, but as long"))).GetRejection())
	})
}

func TestHandleKeepsSessionsAlive(t *testing.T) {
	runOnLeaderAndFollower(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster, node string) {
		h := newGatewayClient(t, c, node, "p")
		session := h.openSession()
		beat := func(h gatewayClient) lockstepv1.HeartbeatResult_State {
			return h.mustHandle(nodestest.HeartbeatFrame(0, session)).GetHeartbeatReply().GetResults()[0].GetState()
		}
		before := c.Node(node).Stats().RequestCount
		for range 10 {
			sleep(c, sessionTTL/4)
			require.Equal(t, heartbeatAlive, beat(h))
		}
		assert.Equal(t, before, c.Node(node).Stats().RequestCount, "heartbeats do not count as requests")
		assert.Equal(t, lockstepv1.HeartbeatResult_STATE_NOT_BOUND, beat(newGatewayClient(t, c, node, "p")))
		assert.Equal(t, lockstepv1.Code_CODE_INVALID, h.handleForCode(nodestest.HeartbeatFrame(0, make([]uint64, 1025)...)))
	})
}

func TestGatewayWatchEnforcesACLAndQuota(t *testing.T) {
	runOnLeaderAndFollower(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster, node string) {
		ops, victim := setUpACL(t, c)
		h := newGatewayClient(t, c, node, "stranger")
		var paths []string
		var ended lockstepv1.WatchEnded_Reason
		record := func(_ context.Context, f *lockstepv1.WatchFrame) error {
			for _, e := range f.GetEvents().GetEvents() {
				paths = append(paths, e.GetPath())
			}
			if f.GetEnded() != nil {
				ended = f.GetEnded().GetReason()
			}
			return nil
		}
		watch := func(prefix string, send func(context.Context, *lockstepv1.WatchFrame) error) error {
			set := &lockstepv1.WatchSet{Watches: []*lockstepv1.StartWatch{{Watch: 1, Prefix: prefix}}}
			return c.Node(node).Watch(t.Context(), h.Caller, set, send)
		}
		require.NoError(t, watch("no path", record))
		assert.Equal(t, lockstepv1.WatchEnded_REASON_INVALID, ended)
		require.NoError(t, watch("/victim", record))
		assert.Equal(t, lockstepv1.WatchEnded_REASON_FORBIDDEN, ended)

		set := aclFrame(ops, 1, allowRule("ops", "/", authz.Admin), allowRule(victimName, "/", authz.Acquire),
			allowRule("stranger", "/mine", authz.Read))
		set.GetSetAcl().Acl.Quotas = []*lockstepv1.Quota{{Principal: "stranger", Watches: 1}}
		require.NotNil(t, ops.opsStream.MustCall(set).GetDone())
		sleep(c, time.Second)
		watchErr := make(chan error, 1)
		go func() { watchErr <- watch("/", record) }()
		synctest.Wait()
		require.NoError(t, watch("/mine", record))
		assert.Equal(t, lockstepv1.WatchEnded_REASON_QUOTA, ended)
		victim.acquire("/victim/1")
		victim.acquire("/mine/1")
		sleep(c, time.Second)
		h.Close()
		require.ErrorIs(t, <-watchErr, serve.ErrCallerClosed)
		assert.Equal(t, []string{"/mine/1"}, paths)

		h = newGatewayClient(t, c, node, "stranger")
		require.ErrorIs(t, watch("/mine", func(ctx context.Context, _ *lockstepv1.WatchFrame) error {
			<-ctx.Done()
			return ctx.Err()
		}), context.DeadlineExceeded, "a watcher that does not read")
	})
}

func TestHandleRejectsInvalidRequests(t *testing.T) {
	runOnLeaderAndFollower(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster, node string) {
		h := newGatewayClient(t, c, node, "someone")
		for name, request := range map[string]*lockstepv1.ClientFrame{
			"nil": nil, "no body": {}, "no path": listLocksFrame(nil, "x", "", 0), "no text": listLocksFrame(nil, "/\xff", "", 0),
			"short secret": openSessionFrame([]byte("short")), "too long": paddedRequestFrame(2 << 20),
		} {
			assert.Equal(t, lockstepv1.Code_CODE_INVALID, h.handleForCode(request), name)
		}
		rejection := h.mustHandle(newAcquireFrame(h.openSession(), 1, "no path", 0)).GetRejection()
		assert.Equal(t, lockstepv1.Reason_REASON_INVALID, rejection.GetReason())
	})
}

func TestHandleEnforcesQuotasAndPacesRequests(t *testing.T) {
	runOnLeaderAndFollower(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster, node string) {
		setUpACL(t, c)
		h, began := newGatewayClient(t, c, node, "stranger"), c.Clocks().Mono.Now()
		responded := 0
		for h.handleForCode(listLocksFrame(nil, "/", "", 0)) != lockstepv1.Code_CODE_RESOURCE_EXHAUSTED {
			responded++
			require.Less(t, responded, 2000)
		}
		assert.GreaterOrEqual(t, responded, 1000)
		for range 4 {
			h.handleForCode(listLocksFrame(nil, strings.Repeat("x", 1000<<10), "", 0))
		}
		assert.Greater(t, c.Clocks().Mono.Since(began), 2*time.Second)
	})
}

func TestCancelingRequestDoesNotSkipBackoff(t *testing.T) {
	runOnLeaderAndFollower(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster, node string) {
		setUpACL(t, c)
		h := newGatewayClient(t, c, node, "stranger")
		for range 5000 {
			began := c.Clocks().Mono.Now()
			shortCtx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			_, err := serve.HandleRequest(shortCtx, h.Caller, listLocksFrame(nil, "no path", "", 0))
			cancel()
			if serve.ProblemOf(err).GetCode() == lockstepv1.Code_CODE_RESOURCE_EXHAUSTED {
				require.GreaterOrEqual(t, c.Clocks().Mono.Since(began), 10*time.Millisecond)
				return
			}
		}
		require.Fail(t, "the quota was never used up")
	})
}

// The leader crashes with the outcome unknown, and the client retries with a new caller.
func TestRetriedGatewayRequestTakesEffectOnce(t *testing.T) {
	runOnLeaderAndFollower(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster, node string) {
		h := newGatewayClient(t, c, node, "someone")
		session := h.openSession()
		request := newAcquireFrame(session, 1, "/x", 0)
		first := h.mustHandle(request).GetGranted().GetGrant()
		assert.Equal(t, first.String(), h.mustHandle(request).GetGranted().GetGrant().String())
		c.Crash(c.AwaitLeader())
		_, err := h.NextEvent(t.Context())
		require.ErrorIs(t, err, serve.ErrCallerClosed)
		_, err = serve.HandleRequest(t.Context(), h.Caller, request)
		require.ErrorIs(t, err, serve.ErrCallerClosed)

		h = newGatewayClient(t, c, c.AwaitLeader(), "someone")
		require.NotNil(t, h.mustHandle(bindSessionFrame(session, testSecret)).GetSessionBound())
		assert.Equal(t, first.String(), h.mustHandle(request).GetGranted().GetGrant().String())
		assert.EqualValues(t, 1, h.mustHandle(listLocksFrame(nil, "/x", "", 0)).GetLockList().GetLocks()[0].GetHolders()[0].GetHoldCount())
	})
}

func TestGatewayCallerReceivesGrantEvent(t *testing.T) {
	runOnLeaderAndFollower(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster, node string) {
		holder := newRawClient(t, c, "holder", c.AwaitLeader())
		grant := holder.acquire("/x")
		h := newGatewayClient(t, c, node, "waiter")
		queued := h.mustHandle(newAcquireFrame(h.openSession(), 1, "/x", -1)).GetQueued()
		require.NotNil(t, queued)
		shortCtx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := h.NextEvent(shortCtx)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		holder.release(grant)
		synctest.Wait()
		assert.Positive(t, resourceUsage(c, node, fairshare.ResourceResponseBytes), "unread events are charged")
		events, err := h.NextEvent(t.Context())
		require.NoError(t, err)
		assert.Equal(t, lockstepv1.EventKind_EVENT_KIND_GRANTED, events.GetSessionEvents().GetEvents()[0].GetKind())
		assert.Equal(t, queued.GetWaiter(), events.GetSessionEvents().GetEvents()[0].GetWaiter())
		assert.Zero(t, resourceUsage(c, node, fairshare.ResourceResponseBytes))
	})
}

func TestHandleReturnsOnContextCancel(t *testing.T) {
	runOnLeaderAndFollower(t, nodestest.Config{Latency: 10 * time.Millisecond}, func(t *testing.T, c *nodestest.Cluster, node string) {
		h := newGatewayClient(t, c, node, "someone")
		session := h.openSession()
		canceledCtx, cancel := context.WithCancel(t.Context())
		cancel()
		for range 20 {
			_, err := serve.HandleRequest(canceledCtx, h.Caller, newAcquireFrame(session, 1, "/never", 0))
			require.ErrorIs(t, err, context.Canceled)
		}
		for _, request := range []*lockstepv1.ClientFrame{newAcquireFrame(session, 1, "/x", 0), listLocksFrame(nil, "/", "", 0)} {
			began := c.Clocks().Mono.Now()
			shortCtx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			_, err := serve.HandleRequest(shortCtx, h.Caller, request)
			cancel()
			require.ErrorIs(t, err, context.DeadlineExceeded)
			assert.Equal(t, time.Millisecond, c.Clocks().Mono.Since(began))
		}
		grant := h.mustHandle(newAcquireFrame(session, 1, "/x", 0)).GetGranted().GetGrant()
		assert.Equal(t, "/x", grant.GetPath(), "a request that was given up before is not executed")
		assert.EqualValues(t, 1, grant.GetHoldCount())
	})
}

func TestConcurrentHandleDoesNotLeak(t *testing.T) {
	runOnLeaderAndFollower(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster, node string) {
		h := newGatewayClient(t, c, node, "someone")
		session, anyAge := h.openSession(), int64(-1)
		var all sync.WaitGroup
		for i := range uint64(40) {
			all.Go(func() {
				request := newAcquireFrame(session, i+1, fmt.Sprint("/x/", i), 0)
				request.GetAcquire().Owner = i + 1
				assert.Equal(t, request.GetAcquire().GetPath(), h.mustHandle(request).GetGranted().GetGrant().GetPath())
				list := h.mustHandle(listLocksFrame(nil, request.GetAcquire().GetPath(), "", 0)).GetLockList()
				assert.Len(t, list.GetLocks(), 1)
				assert.True(t, list.GetReadInfo().GetLinearizable())
			})
		}
		all.Wait()
		stale := h.mustHandle(listLocksFrame(&anyAge, "/", "", 0))
		assert.Equal(t, node, stale.GetLockList().GetReadInfo().GetNode())
		h.Close()
		sleep(c, time.Second)
		for _, k := range fairshare.AllResources() {
			assert.Zero(t, resourceUsage(c, node, k), k)
			assert.Zero(t, resourceUsage(c, c.AwaitLeader(), k), k)
		}
	})
}

func TestGatewayCallersObeyConnectionLimitAndRevocation(t *testing.T) {
	few := nodestest.Config{ConfigureNode: func(cfg *nodes.Config) { cfg.FairShareLimits[fairshare.ResourceConnections] = 2 }}
	runOnLeaderAndFollower(t, few, func(t *testing.T, c *nodestest.Cluster, node string) {
		rejected := func(peer transport.Peer) lockstepv1.Code {
			_, err := c.Node(node).AdmitGatewayClient(peer)
			return problemCodeOf(t, err)
		}
		ops := newRawClient(t, c, "ops", c.AwaitLeader())
		assert.Equal(t, lockstepv1.Code_CODE_NOT_PERMITTED, rejected(transport.Peer{}))
		assert.Equal(t, lockstepv1.Code_CODE_NOT_PERMITTED, rejected(transport.Peer{Principal: "node/n1", Node: "n1"}))
		thief := transport.Peer{Principal: "thief", Credential: "ab"}
		caller, err := c.Node(node).AdmitGatewayClient(thief)
		require.NoError(t, err)
		revocation := aclFrame(ops, 0)
		revocation.GetSetAcl().Acl.Revoked = []*lockstepv1.RevokedCertificate{{Serial: "ab"}}
		require.NotNil(t, ops.opsStream.MustCall(revocation).GetDone())
		_, err = caller.NextEvent(t.Context())
		require.ErrorIs(t, err, serve.ErrCallerClosed)
		assert.ErrorContains(t, err, "is revoked")
		synctest.Wait()
		assert.Equal(t, lockstepv1.Code_CODE_NOT_PERMITTED, rejected(thief))
		for n := 0; rejected(transport.Peer{Principal: "many"}) != lockstepv1.Code_CODE_RESOURCE_EXHAUSTED; n++ {
			require.Less(t, n, 2)
		}
	})
}

// A read retains its whole frame, including unknown fields, while waiting for a quorum check.
func TestWaitingReadsAreChargedTheirBytes(t *testing.T) {
	withCluster(t, nodestest.Config{Latency: 50 * time.Millisecond}, func(t *testing.T, c *nodestest.Cluster) {
		const reads, padding = 100, 4000
		leader := c.AwaitLeader()
		g, request := newRawClient(t, c, "padder", leader), listLocksFrame(nil, "/", "", 0)
		// Flow control would otherwise delay the later reads until the first ones have completed.
		c.Net().SetLatency(g.host, leader, 0)
		c.Net().SetLatency(leader, g.host, 0)
		unknown := protowire.AppendBytes(protowire.AppendTag(nil, 999, protowire.BytesType), make([]byte, padding))
		request.GetListLocks().ProtoReflect().SetUnknown(unknown)
		for range reads {
			_, err := g.opsStream.Send(request)
			require.NoError(t, err)
		}
		c.Await("the reads wait", func() bool { return resourceUsage(c, leader, fairshare.ResourceInFlightReads) == reads })
		synctest.Wait()
		assert.Greater(t, resourceUsage(c, leader, fairshare.ResourceRequestBytes),
			resourceUsage(c, leader, fairshare.ResourceInFlightReads)*padding)
		c.Await("the reads complete", func() bool { return resourceUsage(c, leader, fairshare.ResourceInFlightReads) == 0 })
		assert.Less(t, resourceUsage(c, leader, fairshare.ResourceRequestBytes), int64(reads/2*padding))
	})
}

func TestCallerBackupRequiresOperator(t *testing.T) {
	auditLog := new(nodestest.MemoryAuditLog)
	runOnLeaderAndFollower(t, nodestest.Config{AuditLog: auditLog}, func(t *testing.T, c *nodestest.Cluster, node string) {
		setUpACL(t, c)
		var file strings.Builder
		_, err := newGatewayClient(t, c, node, "stranger").Backup(&file, func() {})
		assert.Equal(t, lockstepv1.Code_CODE_NOT_PERMITTED, problemCodeOf(t, err))
		assert.Zero(t, file.Len())
		rejected := auditLog.TakeRecords(audit.ActionRejected)
		require.Len(t, rejected, 1)
		assert.Equal(t, "stranger door:1", rejected[0].Principal+" "+rejected[0].Host)

		_, err = newGatewayClient(t, c, node, "ops").Backup(&file, func() {})
		require.NoError(t, err)
		assert.NotZero(t, file.Len())
		sent := auditLog.TakeRecords(audit.ActionBackupSent)
		require.Len(t, sent, 1)
		assert.Equal(t, "ops door:1", sent[0].Principal+" "+sent[0].Host)
	})
}

func TestUnreadBackupIsAborted(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		setUpACL(t, c)
		unread, w := io.Pipe()
		late := c.Clocks().Mono.AfterFunc(11*time.Minute, func() { unread.CloseWithError(errors.New("nobody has aborted the backup")) })
		defer late.Stop()
		_, err := newGatewayClient(t, c, c.AwaitLeader(), "ops").Backup(w, func() { unread.Close() })
		require.ErrorIs(t, err, io.ErrClosedPipe)
	})
}

func TestBackupAbortsWhenCallerCloses(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		setUpACL(t, c)
		h := newGatewayClient(t, c, c.AwaitLeader(), "ops")
		unread, w := io.Pipe()
		c.Clocks().Mono.AfterFunc(time.Second, h.Close)
		late := c.Clocks().Mono.AfterFunc(2*time.Second, func() { unread.CloseWithError(errors.New("nobody has aborted the backup")) })
		defer late.Stop()
		aborted := false
		_, err := h.Backup(w, func() {
			unread.Close()
			sleep(c, time.Millisecond)
			aborted = true
		})
		require.ErrorIs(t, err, io.ErrClosedPipe)
		assert.True(t, aborted, "Backup waits for abort")
	})
}

func TestLaggingFollowerDeniesBackupAfterRevocation(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		ops, _ := setUpACL(t, c)
		follower := c.Followers()[0]
		thief, err := c.Node(follower).AdmitGatewayClient(transport.Peer{Principal: "ops", Credential: "ab"})
		require.NoError(t, err)
		c.Net().SetLatency(c.AwaitLeader(), follower, 50*time.Millisecond)
		revocation := aclFrame(ops, 1, allowRule("ops", "/", authz.Admin))
		revocation.GetSetAcl().Acl.Revoked = []*lockstepv1.RevokedCertificate{{Serial: "ab"}}
		require.NotNil(t, ops.opsStream.MustCall(revocation).GetDone())
		var file strings.Builder
		_, err = thief.Backup(&file, func() {})
		assert.Equal(t, lockstepv1.Code_CODE_NOT_PERMITTED, problemCodeOf(t, err))
		assert.Zero(t, file.Len())
	})
}

// Revoking a certificate closes its callers. This test fails if a Caller method is missing from its table.
func TestClosedCallerIsRejected(t *testing.T) {
	runOnLeaderAndFollower(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster, node string) {
		_, holder := setUpACL(t, c)
		grant := holder.acquire("/victim/x")
		h := newGatewayClient(t, c, node, "ops")
		require.NotNil(t, h.mustHandle(newAcquireFrame(h.openSession(), 1, "/victim/x", -1)).GetQueued())
		holder.release(grant)
		synctest.Wait() // there is now an unread event
		var got strings.Builder
		errs := map[string]error{}

		h.Close()
		_, errs["NextEvent"] = h.NextEvent(t.Context())
		ctx, cancel := h.Context(t.Context())
		defer cancel()
		errs["Context"] = context.Cause(ctx)
		_, errs["Handle"] = serve.HandleRequest(t.Context(), h.Caller,
			&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_GetStatus{GetStatus: &lockstepv1.GetStatus{}}})
		_, errs["Backup"] = h.Backup(&got, func() {})
		errs["WriteBugReport"] = h.WriteBugReport(&got, func() {})
		errs["ServeStream"] = h.ServeStream(nil) // it must not even send a Welcome
		errs["Watch"] = c.Node(node).Watch(t.Context(), h.Caller,
			&lockstepv1.WatchSet{Watches: []*lockstepv1.StartWatch{{Watch: 1, Prefix: "/", WithListing: true}}},
			func(_ context.Context, f *lockstepv1.WatchFrame) error {
				got.WriteString(f.String())
				return nil
			})

		assert.Zero(t, got.Len())
		for name, err := range errs {
			assert.ErrorIs(t, err, serve.ErrCallerClosed, name)
		}
		assert.True(t, h.IsClosed())
		servesNothing := []string{
			"Close", "Principal", "IsClosed", "IgnoreEvents", "SetQueueTimeout", "PreAuthorize",
			"ChargeRequest", "ChargeEncodingCPUTime", "ChargeOverheadBytes", "ReserveMemory",
			"ThrottleLargeRequest", "WithResponseMemory", "AdjustResponseMemory", "RunThrottled",
		}
		for method := range reflect.TypeOf(h.Caller).Methods() {
			if !slices.Contains(servesNothing, method.Name) {
				assert.Contains(t, errs, method.Name)
			}
		}
	})
}
