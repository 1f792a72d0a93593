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

// atLeaderAndFollower runs f against the leader and against a follower, using a new cluster each time.
func atLeaderAndFollower(t *testing.T, cfg nodestest.Config, f func(t *testing.T, c *nodestest.Cluster, node string)) {
	t.Helper()
	for _, role := range []string{"leader", "follower"} {
		t.Run(role, func(t *testing.T) {
			inCluster(t, cfg, func(t *testing.T, c *nodestest.Cluster) {
				node := map[string]string{"leader": c.Leader(), "follower": c.Followers()[0]}[role]
				c.Await(node+" is ready", func() bool { return c.Node(node).Ready() == nil })
				f(t, c, node)
			})
		})
	}
}

// handled is a client that uses Handle instead of a stream.
type handled struct {
	*serve.Caller
	t *testing.T
}

func admit(t *testing.T, c *nodestest.Cluster, node, principal string) handled {
	t.Helper()
	caller, err := c.Node(node).Admit(transport.Peer{Principal: principal, Address: "door:1"})
	require.NoError(t, err)
	return handled{caller, t}
}

func (h handled) must(request *lockstepv1.ClientFrame) *lockstepv1.NodeFrame {
	h.t.Helper()
	response, err := serve.Handle(h.t.Context(), h.Caller, request)
	require.NoError(h.t, err)
	return response
}

// code sends a request and returns its problem code, or 0 if there is no problem.
func (h handled) code(request *lockstepv1.ClientFrame) lockstepv1.Code {
	h.t.Helper()
	_, err := serve.Handle(h.t.Context(), h.Caller, request)
	return codeOf(h.t, err)
}

func codeOf(t *testing.T, err error) lockstepv1.Code {
	t.Helper()
	problem := new(serve.ProblemError)
	if err != nil {
		require.ErrorAs(t, err, &problem)
	}
	return problem.Problem.GetCode()
}

func (h handled) open() (session uint64) {
	h.t.Helper()
	opened := h.must(open()).GetSessionOpened()
	require.NotNil(h.t, opened)
	return opened.GetSession()
}

func used(c *nodestest.Cluster, node string, k fairshare.Kind) int64 {
	return c.Node(node).Stats().Peers.Used[k].Used
}

func TestHandleChecksPermissionsAndRecordsRejections(t *testing.T) {
	notes := new(nodestest.Notes)
	atLeaderAndFollower(t, nodestest.Config{Audit: notes}, func(t *testing.T, c *nodestest.Cluster, node string) {
		_, victim := governed(t, c)
		victim.acquire("/victim/1")
		h := admit(t, c, node, "stranger")
		session := h.open()
		notes.Take(audit.Rejected)
		assert.NotNil(t, h.must(acquire(session, 1, "/mine/1", 0)).GetGranted())
		assert.True(t, forbidden(h.must(acquire(session, 2, "/victim/2", 0))))
		assert.True(t, forbidden(h.must(listLocks(nil, "/victim", "", 0))))
		assert.True(t, forbidden(admit(t, c, node, "nobody").must(open())))
		var noted []string
		for _, r := range notes.Take(audit.Rejected) {
			noted = append(noted, r.Principal+" "+r.Path)
			assert.True(t, r.Host == "door:1" || r.RelayNode == node, "%+v", r)
		}
		assert.Equal(t, []string{"stranger /victim/2", "stranger /victim", "nobody "}, noted)
		assert.Len(t, h.must(listLocks(nil, "/", "", 0)).GetLockList().GetLocks(), 1)

		assert.Equal(t, lockstepv1.Code_CODE_NOT_BOUND, h.code(acquire(victim.session, 9, "/victim/2", 0)))
		other := admit(t, c, node, "stranger")
		assert.Equal(t, lockstepv1.Code_CODE_NOT_BOUND, other.code(acquire(session, 3, "/mine/2", 0)), "callers share no sessions")
		assert.NotNil(t, other.must(bindSession(session, []byte("not the secret, but as long"))).GetRejection())
	})
}

func TestHandleKeepsSessionsAlive(t *testing.T) {
	atLeaderAndFollower(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster, node string) {
		h := admit(t, c, node, "p")
		session := h.open()
		beat := func(h handled) lockstepv1.HeartbeatResult_State {
			return h.must(nodestest.Heartbeats(0, session)).GetHeartbeatReply().GetResults()[0].GetState()
		}
		before := c.Node(node).Stats().Requests
		for range 10 {
			sleep(c, ttl/4)
			require.Equal(t, alive, beat(h))
		}
		assert.Equal(t, before, c.Node(node).Stats().Requests, "heartbeats do not count as requests")
		assert.Equal(t, lockstepv1.HeartbeatResult_STATE_NOT_BOUND, beat(admit(t, c, node, "p")))
		assert.Equal(t, lockstepv1.Code_CODE_INVALID, h.code(nodestest.Heartbeats(0, make([]uint64, 1025)...)))
	})
}

func TestWatchWithoutAStreamIsChecked(t *testing.T) {
	atLeaderAndFollower(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster, node string) {
		ops, victim := governed(t, c)
		h := admit(t, c, node, "stranger")
		var paths []string
		var ended lockstepv1.WatchEnded_Reason
		note := func(_ context.Context, f *lockstepv1.WatchFrame) error {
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
		require.NoError(t, watch("no path", note))
		assert.Equal(t, lockstepv1.WatchEnded_REASON_INVALID, ended)
		require.NoError(t, watch("/victim", note))
		assert.Equal(t, lockstepv1.WatchEnded_REASON_FORBIDDEN, ended)

		set := aclFrame(ops, 1, allow("ops", "/", authz.Admin), allow(hush, "/", authz.Acquire), allow("stranger", "/mine", authz.Read))
		set.GetSetAcl().Acl.Quotas = []*lockstepv1.Quota{{Principal: "stranger", Watches: 1}}
		require.NotNil(t, ops.ops.Must(set).GetDone())
		sleep(c, time.Second)
		over := make(chan error, 1)
		go func() { over <- watch("/", note) }()
		synctest.Wait()
		require.NoError(t, watch("/mine", note))
		assert.Equal(t, lockstepv1.WatchEnded_REASON_QUOTA, ended)
		victim.acquire("/victim/1")
		victim.acquire("/mine/1")
		sleep(c, time.Second)
		h.Close()
		require.ErrorIs(t, <-over, serve.ErrEnded)
		assert.Equal(t, []string{"/mine/1"}, paths)

		h = admit(t, c, node, "stranger")
		require.ErrorIs(t, watch("/mine", func(ctx context.Context, _ *lockstepv1.WatchFrame) error {
			<-ctx.Done()
			return ctx.Err()
		}), context.DeadlineExceeded, "a watcher that does not read")
	})
}

func TestHandleRejectsInvalidRequests(t *testing.T) {
	atLeaderAndFollower(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster, node string) {
		h := admit(t, c, node, "someone")
		for name, request := range map[string]*lockstepv1.ClientFrame{
			"nil": nil, "no body": {}, "no path": listLocks(nil, "x", "", 0), "no text": listLocks(nil, "/\xff", "", 0),
			"short secret": openSession([]byte("short")), "too long": padded(2 << 20),
		} {
			assert.Equal(t, lockstepv1.Code_CODE_INVALID, h.code(request), name)
		}
		rejection := h.must(acquire(h.open(), 1, "no path", 0)).GetRejection()
		assert.Equal(t, lockstepv1.Reason_REASON_INVALID, rejection.GetReason())
	})
}

func TestHandleEnforcesQuotasAndPacesRequests(t *testing.T) {
	atLeaderAndFollower(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster, node string) {
		governed(t, c)
		h, began := admit(t, c, node, "stranger"), c.Clocks().Mono.Now()
		responded := 0
		for h.code(listLocks(nil, "/", "", 0)) != lockstepv1.Code_CODE_RESOURCE_EXHAUSTED {
			responded++
			require.Less(t, responded, 2000)
		}
		assert.GreaterOrEqual(t, responded, 1000)
		for range 4 {
			h.code(listLocks(nil, strings.Repeat("x", 1000<<10), "", 0))
		}
		assert.Greater(t, c.Clocks().Mono.Since(began), 2*time.Second)
	})
}

func TestCancelingARequestDoesNotEndItsPause(t *testing.T) {
	atLeaderAndFollower(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster, node string) {
		governed(t, c)
		h := admit(t, c, node, "stranger")
		for range 5000 {
			began := c.Clocks().Mono.Now()
			soon, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			_, err := serve.Handle(soon, h.Caller, listLocks(nil, "no path", "", 0))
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
func TestRepeatedRequestTakesEffectOnce(t *testing.T) {
	atLeaderAndFollower(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster, node string) {
		h := admit(t, c, node, "someone")
		session := h.open()
		request := acquire(session, 1, "/x", 0)
		first := h.must(request).GetGranted().GetGrant()
		assert.Equal(t, first.String(), h.must(request).GetGranted().GetGrant().String())
		c.Crash(c.Leader())
		_, err := h.Next(t.Context())
		require.ErrorIs(t, err, serve.ErrEnded)
		_, err = serve.Handle(t.Context(), h.Caller, request)
		require.ErrorIs(t, err, serve.ErrEnded)

		h = admit(t, c, c.Leader(), "someone")
		require.NotNil(t, h.must(bindSession(session, secret)).GetSessionBound())
		assert.Equal(t, first.String(), h.must(request).GetGranted().GetGrant().String())
		assert.EqualValues(t, 1, h.must(listLocks(nil, "/x", "", 0)).GetLockList().GetLocks()[0].GetHolders()[0].GetHoldCount())
	})
}

func TestStreamlessCallerReceivesGrant(t *testing.T) {
	atLeaderAndFollower(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster, node string) {
		holder := newRawClient(t, c, "holder", c.Leader())
		grant := holder.acquire("/x")
		h := admit(t, c, node, "waiter")
		queued := h.must(acquire(h.open(), 1, "/x", -1)).GetQueued()
		require.NotNil(t, queued)
		soon, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := h.Next(soon)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		holder.release(grant)
		synctest.Wait()
		assert.Positive(t, used(c, node, fairshare.Responses), "unread events are charged")
		events, err := h.Next(t.Context())
		require.NoError(t, err)
		assert.Equal(t, lockstepv1.EventKind_EVENT_KIND_GRANTED, events.GetSessionEvents().GetEvents()[0].GetKind())
		assert.Equal(t, queued.GetWaiter(), events.GetSessionEvents().GetEvents()[0].GetWaiter())
		assert.Zero(t, used(c, node, fairshare.Responses))
	})
}

func TestHandleEndsWithItsContext(t *testing.T) {
	atLeaderAndFollower(t, nodestest.Config{Latency: 10 * time.Millisecond}, func(t *testing.T, c *nodestest.Cluster, node string) {
		h := admit(t, c, node, "someone")
		session := h.open()
		over, cancel := context.WithCancel(t.Context())
		cancel()
		for range 20 {
			_, err := serve.Handle(over, h.Caller, acquire(session, 1, "/never", 0))
			require.ErrorIs(t, err, context.Canceled)
		}
		for _, request := range []*lockstepv1.ClientFrame{acquire(session, 1, "/x", 0), listLocks(nil, "/", "", 0)} {
			began := c.Clocks().Mono.Now()
			soon, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			_, err := serve.Handle(soon, h.Caller, request)
			cancel()
			require.ErrorIs(t, err, context.DeadlineExceeded)
			assert.Equal(t, time.Millisecond, c.Clocks().Mono.Since(began))
		}
		grant := h.must(acquire(session, 1, "/x", 0)).GetGranted().GetGrant()
		assert.Equal(t, "/x", grant.GetPath(), "a request that was given up before is not executed")
		assert.EqualValues(t, 1, grant.GetHoldCount())
	})
}

func TestConcurrentHandleDoesNotLeak(t *testing.T) {
	atLeaderAndFollower(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster, node string) {
		h := admit(t, c, node, "someone")
		session, anyAge := h.open(), int64(-1)
		var all sync.WaitGroup
		for i := range uint64(40) {
			all.Go(func() {
				request := acquire(session, i+1, fmt.Sprint("/x/", i), 0)
				request.GetAcquire().Owner = i + 1
				assert.Equal(t, request.GetAcquire().GetPath(), h.must(request).GetGranted().GetGrant().GetPath())
				list := h.must(listLocks(nil, request.GetAcquire().GetPath(), "", 0)).GetLockList()
				assert.Len(t, list.GetLocks(), 1)
				assert.True(t, list.GetReadInfo().GetLinearizable())
			})
		}
		all.Wait()
		stale := h.must(listLocks(&anyAge, "/", "", 0))
		assert.Equal(t, node, stale.GetLockList().GetReadInfo().GetNode())
		h.Close()
		sleep(c, time.Second)
		for _, k := range fairshare.Kinds() {
			assert.Zero(t, used(c, node, k), k)
			assert.Zero(t, used(c, c.Leader(), k), k)
		}
	})
}

func TestCallersAreBoundedAndRevokedLikeConnections(t *testing.T) {
	few := nodestest.Config{Tune: func(cfg *nodes.Config) { cfg.Shares[fairshare.Connections] = 2 }}
	atLeaderAndFollower(t, few, func(t *testing.T, c *nodestest.Cluster, node string) {
		rejected := func(peer transport.Peer) lockstepv1.Code {
			_, err := c.Node(node).Admit(peer)
			return codeOf(t, err)
		}
		ops := newRawClient(t, c, "ops", c.Leader())
		assert.Equal(t, lockstepv1.Code_CODE_NOT_PERMITTED, rejected(transport.Peer{}))
		assert.Equal(t, lockstepv1.Code_CODE_NOT_PERMITTED, rejected(transport.Peer{Principal: "node/n1", Node: "n1"}))
		thief := transport.Peer{Principal: "thief", Serial: "ab"}
		caller, err := c.Node(node).Admit(thief)
		require.NoError(t, err)
		revocation := aclFrame(ops, 0)
		revocation.GetSetAcl().Acl.Revoked = []*lockstepv1.RevokedCertificate{{Serial: "ab"}}
		require.NotNil(t, ops.ops.Must(revocation).GetDone())
		_, err = caller.Next(t.Context())
		require.ErrorIs(t, err, serve.ErrEnded)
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
	inCluster(t, nodestest.Config{Latency: 50 * time.Millisecond}, func(t *testing.T, c *nodestest.Cluster) {
		const reads, padding = 100, 4000
		leader := c.Leader()
		g, request := newRawClient(t, c, "padder", leader), listLocks(nil, "/", "", 0)
		unknown := protowire.AppendBytes(protowire.AppendTag(nil, 999, protowire.BytesType), make([]byte, padding))
		request.GetListLocks().ProtoReflect().SetUnknown(unknown)
		for range reads {
			_, err := g.ops.Send(request)
			require.NoError(t, err)
		}
		c.Await("the reads wait", func() bool { return used(c, leader, fairshare.Reads) >= reads/2 })
		synctest.Wait()
		assert.Greater(t, used(c, leader, fairshare.Frames), used(c, leader, fairshare.Reads)*padding)
		c.Await("the reads complete", func() bool { return used(c, leader, fairshare.Reads) == 0 })
		assert.Less(t, used(c, leader, fairshare.Frames), int64(reads/2*padding))
	})
}

func TestCallerBackupRequiresOperator(t *testing.T) {
	notes := new(nodestest.Notes)
	atLeaderAndFollower(t, nodestest.Config{Audit: notes}, func(t *testing.T, c *nodestest.Cluster, node string) {
		governed(t, c)
		var file strings.Builder
		_, err := admit(t, c, node, "stranger").Backup(&file, func() {})
		assert.Equal(t, lockstepv1.Code_CODE_NOT_PERMITTED, codeOf(t, err))
		assert.Zero(t, file.Len())
		rejected := notes.Take(audit.Rejected)
		require.Len(t, rejected, 1)
		assert.Equal(t, "stranger door:1", rejected[0].Principal+" "+rejected[0].Host)

		_, err = admit(t, c, node, "ops").Backup(&file, func() {})
		require.NoError(t, err)
		assert.NotZero(t, file.Len())
		sent := notes.Take(audit.BackupSent)
		require.Len(t, sent, 1)
		assert.Equal(t, "ops door:1", sent[0].Principal+" "+sent[0].Host)
	})
}

func TestUnreadBackupIsAborted(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		governed(t, c)
		unread, w := io.Pipe()
		late := c.Clocks().Mono.AfterFunc(11*time.Minute, func() { unread.CloseWithError(errors.New("nobody has aborted the backup")) })
		defer late.Stop()
		_, err := admit(t, c, c.Leader(), "ops").Backup(w, func() { unread.Close() })
		require.ErrorIs(t, err, io.ErrClosedPipe)
	})
}

func TestBackupEndsWithItsCaller(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		governed(t, c)
		h := admit(t, c, c.Leader(), "ops")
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
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		ops, _ := governed(t, c)
		follower := c.Followers()[0]
		thief, err := c.Node(follower).Admit(transport.Peer{Principal: "ops", Serial: "ab"})
		require.NoError(t, err)
		c.Net().SetLatency(c.Leader(), follower, 50*time.Millisecond)
		revocation := aclFrame(ops, 1, allow("ops", "/", authz.Admin))
		revocation.GetSetAcl().Acl.Revoked = []*lockstepv1.RevokedCertificate{{Serial: "ab"}}
		require.NotNil(t, ops.ops.Must(revocation).GetDone())
		var file strings.Builder
		_, err = thief.Backup(&file, func() {})
		assert.Equal(t, lockstepv1.Code_CODE_NOT_PERMITTED, codeOf(t, err))
		assert.Zero(t, file.Len())
	})
}

// Revoking a certificate closes its callers. This test fails if a Caller method is missing from its table.
func TestClosedCallerIsRejected(t *testing.T) {
	atLeaderAndFollower(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster, node string) {
		_, holder := governed(t, c)
		grant := holder.acquire("/victim/x")
		h := admit(t, c, node, "ops")
		require.NotNil(t, h.must(acquire(h.open(), 1, "/victim/x", -1)).GetQueued())
		holder.release(grant)
		synctest.Wait() // there is now an unread event
		var got strings.Builder
		errs := map[string]error{}

		h.Close()
		_, errs["Next"] = h.Next(t.Context())
		ctx, cancel := h.Context(t.Context())
		defer cancel()
		errs["Context"] = context.Cause(ctx)
		_, errs["Handle"] = serve.Handle(t.Context(), h.Caller,
			&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_GetStatus{GetStatus: &lockstepv1.GetStatus{}}})
		_, errs["Backup"] = h.Backup(&got, func() {})
		errs["Report"] = h.Report(&got, func() {})
		errs["Watch"] = c.Node(node).Watch(t.Context(), h.Caller,
			&lockstepv1.WatchSet{Watches: []*lockstepv1.StartWatch{{Watch: 1, Prefix: "/", WithListing: true}}},
			func(_ context.Context, f *lockstepv1.WatchFrame) error {
				got.WriteString(f.String())
				return nil
			})

		assert.Zero(t, got.Len())
		for name, err := range errs {
			assert.ErrorIs(t, err, serve.ErrEnded, name)
		}
		assert.True(t, h.Ended())
		servesNothing := []string{
			"Close", "Principal", "Ended", "IgnoreEvents", "ShedAfter", "Permit",
			"Charge", "ChargeEncoding", "ChargeOverhead", "Reserve", "WaitToDecode", "Sending", "Work",
		}
		for method := range reflect.TypeOf(h.Caller).Methods() {
			if !slices.Contains(servesNothing, method.Name) {
				assert.Contains(t, errs, method.Name)
			}
		}
	})
}
