package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/logpos"
	"lockstep/transport"
)

// watched serves watches from a growing list of events.
type watched struct {
	s       *service
	oldest  uint64
	last    uint64
	starts  []*lockstepv1.StartWatch
	streams map[uint64]*fakeStream
}

func watches(s *service) *watched {
	w := &watched{s: s, streams: make(map[uint64]*fakeStream)}
	s.onWatch = func(o *fakeStream, start *lockstepv1.StartWatch) {
		s.mu.Lock()
		defer s.mu.Unlock()
		w.starts = append(w.starts, start)
		id := start.GetWatch()
		after := w.last
		if start.GetAfterPosition() != nil {
			after = start.GetAfterPosition().GetIndex()
		}
		switch {
		case start.GetWithListing():
			w.send(o, &lockstepv1.WatchFrame{Watch: id, Body: &lockstepv1.WatchFrame_Listing{Listing: &lockstepv1.LockList{
				Locks: []*lockstepv1.Lock{{Path: "/a", Holders: []*lockstepv1.Grant{{Token: 1}}}},
				More:  true, ReadInfo: &lockstepv1.ReadInfo{Position: at(w.last)},
			}}})
			w.send(o, &lockstepv1.WatchFrame{Watch: id, Body: &lockstepv1.WatchFrame_Listing{Listing: &lockstepv1.LockList{
				Locks:    []*lockstepv1.Lock{{Path: "/a", Holders: []*lockstepv1.Grant{{Token: 2}}}, {Path: "/b"}},
				ReadInfo: &lockstepv1.ReadInfo{Position: at(w.last)},
			}}})
		case after < w.oldest:
			w.send(o, &lockstepv1.WatchFrame{Watch: id, Body: &lockstepv1.WatchFrame_Ended{Ended: &lockstepv1.WatchEnded{
				Reason: lockstepv1.WatchEnded_REASON_HISTORY_GONE, OldestPosition: at(w.oldest),
			}}})
			return
		}
		w.streams[id] = o
		w.send(o, &lockstepv1.WatchFrame{Watch: id, Body: &lockstepv1.WatchFrame_Started{Started: &lockstepv1.WatchStarted{Position: at(after)}}})
		for n := after + 1; n <= w.last; n++ {
			w.send(o, happened(id, n))
		}
	}
	return w
}

func at(index uint64) *lockstepv1.Position { return &lockstepv1.Position{Index: index, Ordinal: 1} }

func happened(id, n uint64) *lockstepv1.WatchFrame {
	return &lockstepv1.WatchFrame{Watch: id, Body: &lockstepv1.WatchFrame_Events{Events: &lockstepv1.WatchEvents{
		Events: []*lockstepv1.Event{{Kind: lockstepv1.EventKind_EVENT_KIND_GRANTED, Position: at(n), Token: n}}, ThroughPosition: at(n),
	}}}
}

func (w *watched) send(o *fakeStream, f *lockstepv1.WatchFrame) { _ = o.out.TryEnqueueMessage(f) }

// happen adds n events.
func (w *watched) happen(n int) {
	w.s.mu.Lock()
	defer w.s.mu.Unlock()
	for range n {
		w.last++
		for id, o := range w.streams {
			w.send(o, happened(id, w.last))
		}
	}
}

// collect runs a watch in the background.
func collect(ctx context.Context, c *Client, each func(Event), opts ...WatchOption) (done <-chan error) {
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
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		w := watches(s)
		c := s.connect(t, "c")
		ctx, cancel := context.WithCancel(t.Context())
		var got []Token
		done := collect(ctx, c.Client, func(e Event) { got = append(got, e.Token) })
		for range 10 {
			w.happen(5)
			synctest.Wait()
			s.with(func() { clear(w.streams) })
			s.net.CutConnections("c", "n1")
			w.happen(5)
			pass(time.Second)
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
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		w := watches(s)
		w.happen(10)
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
		assert.True(t, w.starts[0].GetExact())
	})
}

func TestWatchWithListing(t *testing.T) {
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		w := watches(s)
		w.happen(3)
		c := s.connect(t, "c")
		var got []Event
		ctx, cancel := context.WithCancel(t.Context())
		done := collect(ctx, c.Client, func(e Event) { got = append(got, e) }, WatchListing())
		w.happen(1)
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
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		w := watches(s)
		w.happen(20)
		w.oldest = 10
		c := s.connect(t, "c")
		n := 0
		for e, err := range c.Watch(t.Context(), "/", WatchAfter(fakePosition(3))) {
			n++
			if n == 1 {
				var gone *CompactedError
				require.ErrorAs(t, err, &gone)
				assert.Equal(t, fakePosition(10), gone.OldestPosition)
				assert.Len(t, gone.Locks, 2)
				assert.Equal(t, fakePosition(20), gone.Position)
				w.happen(1)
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
			run(t, func(t *testing.T) {
				s := newService(t, "n1")
				w := watches(s)
				w.happen(5)
				w.oldest = 10
				c := s.connect(t, "c")
				ctx, cancel := context.WithCancel(t.Context())
				done := make(chan struct{})
				var listed []Position
				go func() {
					defer close(done)
					for e, err := range c.Watch(ctx, "/", opts...) {
						var gone *CompactedError
						if errors.As(err, &gone) {
							e.Position = gone.Position
						}
						listed = append(listed, e.Position)
					}
				}()
				time.Sleep(5 * time.Second) //nolint:forbidigo // virtual time
				synctest.Wait()
				require.Empty(t, listed)
				w.happen(4)
				time.Sleep(time.Minute) //nolint:forbidigo // virtual time
				synctest.Wait()
				require.Equal(t, []Position{fakePosition(9)}, listed)
				cancel()
				<-done
			})
		})
	}
}

func TestSlowWatchIsHaltedAndMissesNothing(t *testing.T) {
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		w := watches(s)
		c := s.connect(t, "c")
		hold := make(chan struct{})
		var slow, quick []Token
		ctx, cancel := context.WithCancel(t.Context())
		slowDone := collect(ctx, c.Client, func(e Event) {
			<-hold
			slow = append(slow, e.Token)
		})
		quickDone := collect(ctx, c.Client, func(e Event) { quick = append(quick, e.Token) })
		const all = 2*MaxWatchBuffer + 100
		w.happen(all)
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
		assert.Greater(t, len(w.starts), 1, "both watches shared a start, and the slow one needed another")
	})
}

func TestInvalidWatchEnds(t *testing.T) {
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		s.onWatch = func(o *fakeStream, start *lockstepv1.StartWatch) {
			_ = o.out.TryEnqueueMessage(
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
func TestWatchOverLimitIsIsolated(t *testing.T) {
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		w := watches(s)
		c := s.connect(t, "c")
		grant, err := c.session(t).Lock("/a").Acquire(t.Context())
		require.NoError(t, err)
		s.with(func() {
			s.reject = func(p transport.Purpose) *lockstepv1.Problem {
				if p != transport.PurposeWatch {
					return nil
				}
				return &lockstepv1.Problem{Code: lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, Detail: "too many streams"}
			}
		})
		rejected := <-collect(t.Context(), c.Client, func(Event) {})
		require.ErrorIs(t, rejected, ReasonLimit)
		require.ErrorContains(t, rejected, "too many streams")
		pass(time.Minute)
		require.NoError(t, grant.Context().Err(), "the connection goes on")

		s.with(func() { s.reject = nil })
		ctx, cancel := context.WithCancel(t.Context())
		seen := 0
		done := collect(ctx, c.Client, func(Event) { seen++ })
		w.happen(1)
		synctest.Wait()
		assert.Equal(t, 1, seen, "capacity is available again")
		cancel()
		require.NoError(t, <-done)
	})
}

// fakePosition returns the position of the first event at an index in the fake cluster's log.
func fakePosition(index uint64) Position {
	return Position(logpos.At(index, 1).In(logpos.Log{Epoch: fakeEpoch}))
}
