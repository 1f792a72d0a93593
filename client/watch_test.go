package client

import (
	"context"
	"errors"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/logpos"
	"lockstep/transport"
)

type fakeWatchServer struct {
	service       *fakeService
	oldestIndex   uint64
	lastIndex     uint64
	startRequests []*lockstepv1.StartWatch
	streams       map[uint64]*fakeStream
}

func newFakeWatchServer(s *fakeService) *fakeWatchServer {
	w := &fakeWatchServer{service: s, streams: make(map[uint64]*fakeStream)}
	s.onWatch = func(o *fakeStream, start *lockstepv1.StartWatch) {
		s.mu.Lock()
		defer s.mu.Unlock()
		w.startRequests = append(w.startRequests, start)
		id := start.GetWatch()
		after := w.lastIndex
		if start.GetAfterPosition() != nil {
			after = start.GetAfterPosition().GetIndex()
		}
		switch {
		case start.GetWithListing():
			w.send(o, &lockstepv1.WatchFrame{Watch: id, Body: &lockstepv1.WatchFrame_Listing{Listing: &lockstepv1.LockList{
				Locks: []*lockstepv1.Lock{{Path: "/a", Holders: []*lockstepv1.Grant{{Token: 1}}}},
				More:  true, ReadInfo: &lockstepv1.ReadInfo{Position: protoPositionAt(w.lastIndex)},
			}}})
			w.send(o, &lockstepv1.WatchFrame{Watch: id, Body: &lockstepv1.WatchFrame_Listing{Listing: &lockstepv1.LockList{
				Locks:    []*lockstepv1.Lock{{Path: "/a", Holders: []*lockstepv1.Grant{{Token: 2}}}, {Path: "/b"}},
				ReadInfo: &lockstepv1.ReadInfo{Position: protoPositionAt(w.lastIndex)},
			}}})
		case after < w.oldestIndex:
			w.send(o, &lockstepv1.WatchFrame{Watch: id, Body: &lockstepv1.WatchFrame_Ended{Ended: &lockstepv1.WatchEnded{
				Reason: lockstepv1.WatchEnded_REASON_HISTORY_GONE, OldestPosition: protoPositionAt(w.oldestIndex),
			}}})
			return
		}
		w.streams[id] = o
		w.send(o, &lockstepv1.WatchFrame{
			Watch: id, Body: &lockstepv1.WatchFrame_Started{Started: &lockstepv1.WatchStarted{Position: protoPositionAt(after)}},
		})
		for n := after + 1; n <= w.lastIndex; n++ {
			w.send(o, newEventFrame(id, n))
		}
	}
	return w
}

func protoPositionAt(index uint64) *lockstepv1.Position {
	return &lockstepv1.Position{Index: index, Ordinal: 1}
}

func newEventFrame(id, n uint64) *lockstepv1.WatchFrame {
	return &lockstepv1.WatchFrame{Watch: id, Body: &lockstepv1.WatchFrame_Events{Events: &lockstepv1.WatchEvents{
		Events:          []*lockstepv1.Event{{Kind: lockstepv1.EventKind_EVENT_KIND_GRANTED, Position: protoPositionAt(n), Token: n}},
		ThroughPosition: protoPositionAt(n),
	}}}
}

func (w *fakeWatchServer) send(o *fakeStream, f *lockstepv1.WatchFrame) {
	_ = o.writer.TryEnqueueMessage(f)
}

func (w *fakeWatchServer) appendEvents(n int) {
	w.service.mu.Lock()
	defer w.service.mu.Unlock()
	for range n {
		w.lastIndex++
		for id, o := range w.streams {
			w.send(o, newEventFrame(id, w.lastIndex))
		}
	}
}

func watchInBackground(ctx context.Context, c *Client, each func(Event), opts ...WatchOption) (done <-chan error) {
	ended := make(chan error, 1)
	go func() {
		var last error
		for e, err := range c.Watch(ctx, "/", opts...) {
			if err != nil {
				last = err
				continue
			}
			each(e)
		}
		ended <- last
	}()
	synctest.Wait()
	return ended
}

func TestWatchReconnects(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		w := newFakeWatchServer(s)
		c := s.connect(t, "c")
		ctx, cancel := context.WithCancel(t.Context())
		var got []Token
		done := watchInBackground(ctx, c.Client, func(e Event) { got = append(got, e.Token) })
		for range 10 {
			w.appendEvents(5)
			synctest.Wait()
			s.withMutex(func() { clear(w.streams) })
			s.net.CutConnections("c", "n1")
			w.appendEvents(5)
			sleep(time.Second)
		}
		cancel()
		require.NoError(t, <-done, "a context that ends is no error")
		require.Len(t, got, 100)
		for i, token := range got {
			require.EqualValues(t, i+1, token)
		}
	})
}

func TestWatchFromAPosition(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		w := newFakeWatchServer(s)
		w.appendEvents(10)
		c := s.connect(t, "c")
		var got []Token
		for e, err := range c.Watch(t.Context(), "/", WatchAfter(fakePosition(7)), WatchExact()) {
			require.NoError(t, err)
			got = append(got, e.Token)
			if len(got) == 3 {
				break
			}
		}
		assert.Equal(t, []Token{8, 9, 10}, got)
		assert.True(t, w.startRequests[0].GetExact())
	})
}

func TestWatchWithListing(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		w := newFakeWatchServer(s)
		w.appendEvents(3)
		c := s.connect(t, "c")
		var got []Event
		ctx, cancel := context.WithCancel(t.Context())
		done := watchInBackground(ctx, c.Client, func(e Event) { got = append(got, e) }, WatchListing())
		w.appendEvents(1)
		synctest.Wait()
		cancel()
		require.NoError(t, <-done)
		require.Len(t, got, 2)
		assert.Equal(t, EventListing, got[0].Kind)
		assert.Equal(t, fakePosition(3), got[0].Position)
		require.Len(t, got[0].Locks, 2)
		assert.Len(t, got[0].Locks[0].Holders, 2, "told in two records")
		assert.EqualValues(t, 4, got[1].Token)
	})
}

func TestWatchRelistsAfterCompaction(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		w := newFakeWatchServer(s)
		w.appendEvents(20)
		w.oldestIndex = 10
		c := s.connect(t, "c")
		n := 0
		for e, err := range c.Watch(t.Context(), "/", WatchAfter(fakePosition(3))) {
			n++
			if n == 1 {
				var gapErr *CompactedError
				require.ErrorAs(t, err, &gapErr)
				assert.Equal(t, fakePosition(10), gapErr.OldestPosition)
				assert.Len(t, gapErr.Locks, 2)
				assert.Equal(t, fakePosition(20), gapErr.Position)
				w.appendEvents(1)
				continue
			}
			require.NoError(t, err)
			assert.EqualValues(t, 21, e.Token)
			break
		}
	})
}

// After missing events, a watch may resume on a lagging node. Its new snapshot must not be older than
// the events already delivered.
func TestListingIsNotOlderThanPastEvents(t *testing.T) {
	for name, opts := range map[string][]WatchOption{
		"history is gone": {WatchAfter(fakePosition(8))},
		"as asked for":    {WatchAfter(fakePosition(8)), WatchListing()},
	} {
		t.Run(name, func(t *testing.T) {
			runInVirtualTime(t, func(t *testing.T) {
				s := newFakeService(t, "n1")
				w := newFakeWatchServer(s)
				w.appendEvents(5)
				w.oldestIndex = 10
				c := s.connect(t, "c")
				ctx, cancel := context.WithCancel(t.Context())
				done := make(chan struct{})
				var listed []Position
				go func() {
					defer close(done)
					for e, err := range c.Watch(ctx, "/", opts...) {
						if gapErr, ok := errors.AsType[*CompactedError](err); ok {
							e.Position = gapErr.Position
						}
						listed = append(listed, e.Position)
					}
				}()
				time.Sleep(5 * time.Second) //nolint:forbidigo // virtual time
				synctest.Wait()
				require.Empty(t, listed)
				w.appendEvents(4)
				time.Sleep(time.Minute) //nolint:forbidigo // virtual time
				synctest.Wait()
				require.Equal(t, []Position{fakePosition(9)}, listed)
				cancel()
				<-done
			})
		})
	}
}

func TestSlowWatchIsPausedAndMissesNothing(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		w := newFakeWatchServer(s)
		c := s.connect(t, "c")
		hold := make(chan struct{})
		var slow, quick []Token
		ctx, cancel := context.WithCancel(t.Context())
		slowDone := watchInBackground(ctx, c.Client, func(e Event) {
			<-hold
			slow = append(slow, e.Token)
		})
		quickDone := watchInBackground(ctx, c.Client, func(e Event) { quick = append(quick, e.Token) })
		const all = 2*MaxWatchBuffer + 100
		w.appendEvents(all)
		synctest.Wait()
		assert.Len(t, quick, all, "a slow watcher does not block others")
		close(hold)
		synctest.Wait()
		cancel()
		require.NoError(t, <-slowDone)
		require.NoError(t, <-quickDone)
		require.Len(t, slow, all)
		for i, token := range slow {
			require.EqualValues(t, i+1, token)
		}
		assert.Greater(t, len(w.startRequests), 1, "both watches shared a start, and the slow one needed another")
	})
}

func TestInvalidWatchEnds(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		s.onWatch = func(o *fakeStream, start *lockstepv1.StartWatch) {
			_ = o.writer.TryEnqueueMessage(
				&lockstepv1.WatchFrame{Watch: start.GetWatch(), Body: &lockstepv1.WatchFrame_Ended{Ended: &lockstepv1.WatchEnded{
					Reason: lockstepv1.WatchEnded_REASON_INVALID, Detail: "no such prefix",
				}}})
		}
		c := s.connect(t, "c")
		n := 0
		for _, err := range c.Watch(t.Context(), "nonsense") {
			n++
			require.ErrorIs(t, err, ErrInvalid)
			require.ErrorContains(t, err, "no such prefix")
		}
		assert.Equal(t, 1, n)
		for _, err := range c.Watch(t.Context(), string(make([]byte, maxStringBytes+1))) {
			require.ErrorIs(t, err, ErrInvalid)
		}
	})
}

// A node can be at its watch limit while still accepting requests.
func TestWatchLimitDoesNotAffectSessions(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		w := newFakeWatchServer(s)
		c := s.connect(t, "c")
		grant, err := c.openSession(t).Lock("/a").Acquire(t.Context())
		require.NoError(t, err)
		s.withMutex(func() {
			s.rejectStream = func(p transport.StreamPurpose) *lockstepv1.Problem {
				if p != transport.PurposeWatch {
					return nil
				}
				return &lockstepv1.Problem{Code: lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, Detail: "too many streams"}
			}
		})
		rejected := <-watchInBackground(t.Context(), c.Client, func(Event) {})
		require.ErrorIs(t, rejected, ReasonLimit)
		require.ErrorContains(t, rejected, "too many streams")
		sleep(time.Minute)
		require.NoError(t, grant.Context().Err(), "the connection goes on")

		s.withMutex(func() { s.rejectStream = nil })
		ctx, cancel := context.WithCancel(t.Context())
		seen := 0
		done := watchInBackground(ctx, c.Client, func(Event) { seen++ })
		w.appendEvents(1)
		synctest.Wait()
		assert.Equal(t, 1, seen, "capacity is available again")
		cancel()
		require.NoError(t, <-done)
	})
}

func TestRejectedWatchStreamsDoNotAccumulateOnConnection(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c := s.connect(t, "c")
		synctest.Wait()
		s.withMutex(func() {
			s.rejectStream = func(transport.StreamPurpose) *lockstepv1.Problem {
				return &lockstepv1.Problem{Code: lockstepv1.Code_CODE_RESOURCE_EXHAUSTED}
			}
		})
		connChildren := reflect.ValueOf(c.home.links[0].conn.ctx).Elem().FieldByName("children")
		before := connChildren.Len()
		for range 10 {
			require.ErrorIs(t, <-watchInBackground(t.Context(), c.Client, func(Event) {}), ReasonLimit)
		}
		synctest.Wait()
		require.Equal(t, before, connChildren.Len())
	})
}

// fakePosition returns the position of the first event at an index in the fake cluster's log.
func fakePosition(index uint64) Position {
	return Position(logpos.NewPosition(index, 1).WithLogID(logpos.LogID{Epoch: fakeEpoch}))
}
