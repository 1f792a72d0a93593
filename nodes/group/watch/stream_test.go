package watch_test

import (
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"lockstep/api/lockpath"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/engine/authz"
	"lockstep/nodes/group/watch"
	"lockstep/transport"
)

func TestWatchesReceiveMatchingEvents(t *testing.T) {
	hub := newHub(t, config())
	c := connect(t, hub, newState(hub), clockwork.NewFakeClock())
	c.start(&lockstepv1.StartWatch{Watch: 1, Prefix: "/a"})
	c.started(1)
	feed(hub, 1, "/b", "/a/x", "/ab", "/a")
	assert.Equal(t, []string{"/a/x", "/a"}, c.events(1, 2))
	c.start(&lockstepv1.StartWatch{Watch: 2, Prefix: "/a", Exact: true})
	c.started(2)
	c.send(&lockstepv1.WatchRequest{Body: &lockstepv1.WatchRequest_Stop{Stop: &lockstepv1.StopWatch{Watch: 1}}})
	assert.Equal(t, lockstepv1.WatchEnded_REASON_STOPPED, c.ended(1).GetReason())
	feed(hub, 2, "/a/x", "/a")
	assert.Equal(t, []string{"/a"}, c.events(2, 1))
}

// counted is a Source that counts how many initial snapshots have been started.
type counted struct {
	*state
	listings atomic.Int64
}

func (c *counted) Locked(f func(e *engine.Engine)) {
	c.listings.Add(1)
	c.state.Locked(f)
}

// An initial snapshot pins an old version of the state until the client has read it, so the number of
// unread snapshots must be limited.
func TestUnreadListingsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hub := newHub(t, config())
		s := &counted{state: newState(hub)}
		s.apply(&engine.OpenSession{SecretHash: [32]byte{1}, TTL: engine.DefaultTTL, Grace: engine.DefaultTTL / 2, Principal: "p"})
		held := make(chan struct{})
		var lazy []*client
		for range 10 {
			c := connect(t, hub, s, clockwork.NewRealClock())
			c.held = held
			c.start(&lockstepv1.StartWatch{Watch: 1, Prefix: "/", WithListing: true})
			synctest.Wait()
			lazy = append(lazy, c)
		}
		assert.EqualValues(t, 4, s.listings.Load())
		close(held)
		for _, c := range lazy {
			c.started(1)
			assert.NotNil(t, c.next().GetListing())
		}
	})
}

// A permission can be revoked between checking the ACL and reading the events.
func TestEventsAfterALostPermissionStayHidden(t *testing.T) {
	hub := newHub(t, config())
	s := newState(hub)
	s.apply(&engine.OpenSession{SecretHash: [32]byte{1}, TTL: engine.DefaultTTL, Grace: engine.DefaultTTL / 2, Principal: "p"})
	set := func(sequence uint64, path string) {
		s.apply(&engine.SetValue{Request: engine.Request{Session: 1, Sequence: sequence}, Path: path, Data: "x"})
	}
	before := &authz.ACL{Rules: []authz.Rule{{Principal: "w", Path: "/", Permissions: authz.Read}}}
	after := &authz.ACL{Rules: []authz.Rule{{Principal: "o", Path: "/", Permissions: authz.Admin}}}
	var now atomic.Pointer[authz.ACL]
	var armed atomic.Bool
	now.Store(before)
	c := connectAs(t, hub, watch.Deps{
		Operator: func() bool { return false }, Recovered: func() bool { return true }, Source: s,
		Clock: clockwork.NewRealClock(), Node: "n1", Principal: "w", ACL: func() *authz.ACL {
			known := now.Load()
			if armed.CompareAndSwap(true, false) {
				now.Store(after)
				set(2, "/secret")
			}
			return known
		},
	})
	c.start(&lockstepv1.StartWatch{Watch: 1, Prefix: "/"})
	c.started(1)
	armed.Store(true)
	set(1, "/public")
	for {
		f := c.next()
		for _, e := range f.GetEvents().GetEvents() {
			require.Equal(t, "/public", e.GetPath())
		}
		if f.GetEnded() != nil {
			require.Equal(t, lockstepv1.WatchEnded_REASON_FORBIDDEN, f.GetEnded().GetReason())
			return
		}
	}
}

func TestLateWatchCatchesUpWithoutDuplicates(t *testing.T) {
	hub := newHub(t, config())
	feed(hub, 1, "/a/1")
	c := connect(t, hub, newState(hub), clockwork.NewFakeClock())
	c.start(&lockstepv1.StartWatch{Watch: 1, Prefix: "/a"})
	c.started(1)
	feed(hub, 2, "/a/2", "/a/3")
	assert.Equal(t, []string{"/a/2", "/a/3"}, c.events(1, 2))
	c.start(&lockstepv1.StartWatch{Watch: 2, Prefix: "/", AfterPosition: &lockstepv1.Position{Index: 1}})
	c.started(2)
	assert.Equal(t, []string{"/a/1", "/a/2", "/a/3"}, c.events(2, 3))
	c.send(&lockstepv1.WatchRequest{Body: &lockstepv1.WatchRequest_Stop{Stop: &lockstepv1.StopWatch{Watch: 1}}})
	c.ended(1)
	feed(hub, 3, "/c")
	assert.Equal(t, []string{"/c"}, c.events(2, 1))
}

func TestWatcherAheadOfNodeGetsNoDuplicates(t *testing.T) {
	hub := newHub(t, config())
	feed(hub, 1, "/a/1")
	c := connect(t, hub, newState(hub), clockwork.NewFakeClock())
	c.start(&lockstepv1.StartWatch{Watch: 1, Prefix: "/", AfterPosition: &lockstepv1.Position{Index: 3, Ordinal: 1}})
	assert.Equal(t, at(3, 1), c.started(1))
	feed(hub, 2, "/a/2")
	feed(hub, 3, "/a/3", "/a/4")
	assert.Equal(t, []string{"/a/4"}, c.events(1, 1))
}

func TestNoGapBetweenListingAndEvents(t *testing.T) {
	hub := newHub(t, config())
	s := newState(hub)
	out := s.apply(&engine.OpenSession{SecretHash: [32]byte{1}, TTL: 10 * time.Second, Grace: 4 * time.Second, Principal: "p"})
	id := out.Results[0].(*engine.Opened).Session
	acquire := func(seq uint64, path string) {
		out := s.apply(&engine.Acquire{
			Request: engine.Request{Session: id, Sequence: seq}, Owner: 1, Path: path, Mode: engine.Exclusive,
		})
		require.IsType(t, &engine.Granted{}, out.Results[0])
	}
	acquire(1, "/a/1")
	acquire(2, "/ab")
	c := connect(t, hub, s, clockwork.NewFakeClock())
	c.start(&lockstepv1.StartWatch{Watch: 1, Prefix: "/a", WithListing: true})
	assert.Equal(t, at(3, math.MaxUint32), c.started(1))
	listing := c.next().GetListing()
	require.Len(t, listing.GetLocks(), 1)
	assert.Equal(t, "/a/1", listing.GetLocks()[0].GetPath())
	assert.False(t, listing.GetMore())
	acquire(3, "/a/2")
	assert.Equal(t, []string{"/a/2"}, c.events(1, 1))
}

// A node that joins a restored cluster has no data at first. It must not send an initial snapshot,
// which would make all locks appear to be released.
func TestNodeWithoutDataListsNothing(t *testing.T) {
	hub := newHub(t, config())
	s := newState(hub)
	c := connect(t, hub, s, clockwork.NewFakeClock())
	c.start(&lockstepv1.StartWatch{Watch: 1, Prefix: "/", WithListing: true})
	ended := c.ended(1)
	assert.Equal(t, lockstepv1.WatchEnded_REASON_STOPPED, ended.GetReason(), "the client tries again")
	assert.Contains(t, ended.GetDetail(), "no data yet")
	s.apply(&engine.OpenSession{SecretHash: [32]byte{1}, TTL: 10 * time.Second, Grace: 4 * time.Second, Principal: "p"})
	c.start(&lockstepv1.StartWatch{Watch: 2, Prefix: "/", WithListing: true})
	assert.Equal(t, at(1, math.MaxUint32), c.started(2))
}

// Frames must stay small even for a lock with the longest path and the maximum number of holders.
func TestListingOfALockWithManyHolders(t *testing.T) {
	hub := newHub(t, config())
	s := newState(hub)
	path := "/" + strings.Repeat("p", lockpath.MaxBytes-1)
	holders := int(engine.DefaultLimits().RequestsPerLock)
	var batch []engine.Command
	for held := 0; held < holders; {
		if held%(holders/2) == 0 {
			s.apply(&engine.OpenSession{SecretHash: [32]byte{1, byte(held / (holders / 2))}, TTL: time.Hour, Grace: time.Hour / 2, Principal: "p"})
		}
		sequence := uint64(held % (holders / 2))
		batch = batch[:0]
		for range engine.ResponseWindow {
			held++
			sequence++
			batch = append(batch, &engine.Acquire{
				Request: engine.Request{
					Session: s.last(), Sequence: sequence, AckedThrough: (sequence - 1) / engine.ResponseWindow * engine.ResponseWindow,
				},
				Owner: engine.OwnerID(held), Path: path, Mode: engine.Shared,
			})
		}
		require.IsType(t, &engine.Granted{}, s.apply(batch...).Results[0])
	}
	c := connect(t, hub, s, clockwork.NewFakeClock())
	c.start(&lockstepv1.StartWatch{Watch: 1, Prefix: "/", WithListing: true})
	c.started(1)
	for more := true; more; {
		listing := c.next().GetListing()
		assert.Less(t, proto.Size(listing), 1<<20)
		for _, l := range listing.GetLocks() {
			assert.Equal(t, path, l.GetPath())
			holders -= len(l.GetHolders())
		}
		more = listing.GetMore()
	}
	assert.Zero(t, holders)
}

func TestRejections(t *testing.T) {
	cfg := config()
	cfg.Events, cfg.Watches = 2, 1
	hub := newHub(t, cfg)
	for index := uint64(1); index <= 5; index++ {
		feed(hub, index, "/a")
	}
	c := connect(t, hub, newState(hub), clockwork.NewFakeClock())
	c.start(&lockstepv1.StartWatch{Watch: 1, Prefix: "/", AfterPosition: &lockstepv1.Position{Index: 1}})
	gone := c.ended(1)
	assert.Equal(t, lockstepv1.WatchEnded_REASON_HISTORY_GONE, gone.GetReason())
	assert.Equal(t, uint64(3), gone.GetOldestPosition().GetIndex())
	for name, s := range map[string]*lockstepv1.StartWatch{
		"watch 0":                      {Prefix: "/"},
		"no prefix":                    {Watch: 2},
		"a prefix that is no path":     {Watch: 2, Prefix: "/a/../b"},
		"exactly the root":             {Watch: 2, Prefix: "/", Exact: true},
		"a listing and a resume point": {Watch: 2, Prefix: "/", WithListing: true, AfterPosition: &lockstepv1.Position{}},
	} {
		t.Run(name, func(t *testing.T) {
			c.start(s)
			assert.Equal(t, lockstepv1.WatchEnded_REASON_INVALID, c.ended(s.GetWatch()).GetReason())
		})
	}
	c.start(&lockstepv1.StartWatch{Watch: 3, Prefix: "/"})
	c.started(3)
	c.start(&lockstepv1.StartWatch{Watch: 4, Prefix: "/"})
	assert.Equal(t, lockstepv1.WatchEnded_REASON_QUOTA, c.ended(4).GetReason(), "as many as a stream may carry")
	c.start(&lockstepv1.StartWatch{Watch: 3, Prefix: "/"})
	assert.Equal(t, lockstepv1.WatchEnded_REASON_INVALID, c.ended(3).GetReason(), "the number is taken")
}

func TestSlowWatcherIsDisconnected(t *testing.T) {
	cfg := config()
	cfg.Events = 8
	hub := newHub(t, cfg)
	c := connect(t, hub, newState(hub), clockwork.NewFakeClock())
	c.start(&lockstepv1.StartWatch{Watch: 1, Prefix: "/"})
	c.started(1)
	c.stall.Lock()
	for index := uint64(1); index <= 100; index++ {
		feed(hub, index, "/a") // must not wait for the watcher
	}
	c.stall.Unlock()
	for last := uint64(0); ; {
		f := c.next()
		if ended := f.GetEnded(); ended != nil {
			assert.Equal(t, lockstepv1.WatchEnded_REASON_TOO_SLOW, ended.GetReason())
			break
		}
		for _, e := range f.GetEvents().GetEvents() {
			require.Equal(t, last+1, e.GetPosition().GetIndex(), "no gap before the cut")
			last++
		}
	}
	assert.Equal(t, uint64(1), hub.Stats().TooSlow)
	assert.Zero(t, hub.Stats().Watches)
}

func TestIdleWatchReceivesProgress(t *testing.T) {
	hub := newHub(t, config())
	clock := clockwork.NewFakeClock()
	c := connect(t, hub, newState(hub), clock)
	c.start(&lockstepv1.StartWatch{Watch: 1, Prefix: "/a"})
	c.started(1)
	feed(hub, 7, "/b")
	require.Eventually(t, func() bool {
		clock.Advance(time.Second)
		select {
		case f := <-c.frames:
			return assert.Empty(t, f.GetEvents().GetEvents()) && assert.Equal(t, uint64(7), f.GetEvents().GetThroughPosition().GetIndex())
		default:
			return false
		}
	}, 10*time.Second, time.Millisecond)
}

func TestGarbageEndsTheStream(t *testing.T) {
	hub := newHub(t, config())
	c := connect(t, hub, newState(hub), clockwork.NewFakeClock())
	_, err := c.toNode.Write(transport.AppendFrame(nil, []byte{0xff, 0xff, 0xff}))
	require.NoError(t, err)
	<-c.done
	c.mu.Lock()
	defer c.mu.Unlock()
	assert.True(t, c.reset)
}

func TestConfigIsChecked(t *testing.T) {
	require.NoError(t, watch.DefaultConfig().Validate())
	require.Error(t, watch.Config{}.Validate())
}

func BenchmarkHubApplied(b *testing.B) {
	hub := newHub(b, watch.DefaultConfig())
	b.ReportAllocs()
	for i := uint64(1); b.Loop(); i++ {
		feed(hub, i, "/orders/eu/42", "/orders/eu/43")
	}
}

// Events on unrelated paths must not cost a watch anything or make it fall behind.
func TestUnrelatedEventsAreSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := config()
		cfg.Events = 8
		hub := newHub(t, cfg)
		c := connect(t, hub, newState(hub), clockwork.NewRealClock())
		c.start(&lockstepv1.StartWatch{Watch: 1, Prefix: "/a"})
		c.started(1)
		feed(hub, 1, "/a/1")
		assert.Equal(t, []string{"/a/1"}, c.events(1, 1))
		for index := uint64(2); index <= 100; index++ {
			feed(hub, index, "/b") // more events than the history can hold
		}
		synctest.Wait()
		feed(hub, 101, "/a/2")
		assert.Equal(t, []string{"/a/2"}, c.events(1, 1))
		assert.Zero(t, hub.Stats().TooSlow)
	})
}

// One principal's watches must not monopolize the CPU.
func TestWatchesOfOnePrincipalPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hub := newHub(t, watch.DefaultConfig())
		s := newState(hub)
		connected := func(principal string, watches uint64) *client {
			c := connectAs(t, hub, watch.Deps{
				Operator: func() bool { return false }, Recovered: func() bool { return true }, Source: s,
				Clock: clockwork.NewRealClock(), Node: "n1", Principal: principal, ACL: func() *authz.ACL { return nil },
			})
			c.quiet.Store(true)
			for id := range watches {
				c.start(&lockstepv1.StartWatch{Watch: id + 1, Prefix: "/"})
			}
			return c
		}
		many, one := connected("many", 400), connected("one", 1)
		synctest.Wait()
		began := many.written.Load()
		const events = 1000
		for index := range uint64(events) {
			feed(hub, index+1, "/"+strings.Repeat("a", 100))
		}
		clockwork.NewRealClock().Sleep(time.Millisecond)
		synctest.Wait()
		assert.Greater(t, one.written.Load(), int64(events*100), "it gets everything at once")
		soon := many.written.Load() - began
		assert.Less(t, soon, int64(25<<20))
		clockwork.NewRealClock().Sleep(time.Minute)
		synctest.Wait()
		assert.Greater(t, many.written.Load()-began, int64(events*400*100), "it gets everything later")
	})
}

// Delivering many events to many watches without yielding would occupy a CPU for tens of milliseconds.
func TestManyWatchesGetEventsInSmallParts(t *testing.T) {
	hub := newHub(t, watch.DefaultConfig())
	c := connect(t, hub, newState(hub), clockwork.NewRealClock())
	const watches, events = 256, 100
	for id := range uint64(watches) {
		c.start(&lockstepv1.StartWatch{Watch: id + 1, Prefix: "/"})
		c.started(id + 1)
	}
	feed(hub, 1, slices.Repeat([]string{"/a"}, events)...)
	got := map[uint64]uint32{}
	for left := watches * events; left > 0; {
		f := c.next()
		part := f.GetEvents().GetEvents()
		require.LessOrEqual(t, len(part), 8192/watches)
		for _, e := range part {
			got[f.GetWatch()]++
			require.Equal(t, got[f.GetWatch()], e.GetPosition().GetOrdinal(), "none is missing, and none comes twice")
		}
		require.Equal(t, got[f.GetWatch()], f.GetEvents().GetThroughPosition().GetOrdinal(), "the watch may resume from here")
		left -= len(part)
	}
}

// buggy is a Source that panics.
type buggy struct{}

func (buggy) Locked(func(*engine.Engine)) { panic("a bug") }

func TestPanicIsReportedAndEndsTheStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hub, err := watch.New(watch.DefaultConfig())
		require.NoError(t, err)
		var reported any
		c := connectAs(t, hub, watch.Deps{
			Operator: func() bool { return false }, Recovered: func() bool { return true }, ACL: func() *authz.ACL { return nil },
			Source: buggy{}, Clock: clockwork.NewRealClock(), Bug: func(bug any) { reported = bug },
		})
		c.start(&lockstepv1.StartWatch{Watch: 1, Prefix: "/", WithListing: true})
		synctest.Wait()
		assert.Equal(t, "a bug", reported)
		assert.True(t, c.reset)
	})
}

// Clients stop and later resume slow watches. Stopping must abort the catch-up, which blocks the
// stream's other watches.
func TestStopCancelsCatchUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const backlog = 5000
		hub := newHub(t, watch.DefaultConfig())
		feed(hub, 1, slices.Repeat([]string{"/a"}, backlog)...)
		c := connect(t, hub, newState(hub), clockwork.NewRealClock())
		c.held = make(chan struct{}, 1)
		c.held <- struct{}{}
		c.start(&lockstepv1.StartWatch{Watch: 1, Prefix: "/b"})
		c.started(1)

		replay := &lockstepv1.StartWatch{Watch: 2, Prefix: "/a", AfterPosition: &lockstepv1.Position{Index: 1}}
		c.start(replay)
		c.send(&lockstepv1.WatchRequest{Body: &lockstepv1.WatchRequest_Stop{Stop: &lockstepv1.StopWatch{Watch: 2}}})
		synctest.Wait()
		close(c.held)
		sent := 0
		for f := c.next(); f.GetEnded() == nil; f = c.next() {
			sent += len(f.GetEvents().GetEvents())
		}
		require.LessOrEqual(t, sent, 512, "one read of the history")
		c.ended(2)

		c.start(replay) // the watch ID can be reused
		c.started(2)
		c.events(2, backlog)
	})
}
