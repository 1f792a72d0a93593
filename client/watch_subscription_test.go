package client_test

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/internal/clientapi"
	"lockstep/nodes/nodestest"
)

// collectEvents runs a watch until the test ends. It blocks until each event is received from the channel.
func collectEvents(t *testing.T, cl *client.Client, prefix string, opts ...client.WatchOption) <-chan client.Event {
	t.Helper()
	events := make(chan client.Event)
	go func() {
		defer close(events)
		for e, err := range cl.Watch(t.Context(), prefix, opts...) {
			if t.Context().Err() != nil || !assert.NoError(t, err) {
				return
			}
			select {
			case events <- e:
			case <-t.Context().Done():
			}
		}
	}()
	synctest.Wait()
	return events
}

// Start every kind of watch at random times. Each must receive exactly the events after its start.
func TestIdenticalWatchesShareASubscription(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, r := startCluster(t, nodestest.Config{NodeCount: 1, Latency: time.Millisecond}), rand.New(rand.NewPCG(1, 2))
		writer, _ := c.connect(t)
		require.NoError(t, admin.New(writer).SetACL(t.Context(), admin.ACL{Quotas: []admin.Quota{{Principal: "operator", Watches: 2}}}, 0, true))
		cl, host := c.connect(t)
		s, first := mustOpenSession(t, writer), collectEvents(t, cl, "/a")
		<-testClock.After(time.Second)
		var all []client.Event
		write := func() {
			require.NoError(t, errorOnly(s.SetValue(t.Context(), "/a", fmt.Append(nil, len(all)))))
			all = append(all, <-first)
		}
		from := map[<-chan client.Event]int{}
		for range 60 {
			write()
			old := r.IntN(len(all))
			from[collectEvents(t, cl, "/a")] = len(all)
			from[collectEvents(t, cl, "/a", client.WatchAfter(all[old].Position))] = old + 1
			from[collectEvents(t, cl, "/a", client.WatchListing())] = -1
			if r.IntN(10) == 0 {
				c.Net().CutConnections(host, "n1")
			}
		}
		<-testClock.After(time.Second)
		write()
		require.Equal(t, 1, c.Node("n1").Stats().Watches.OpenWatches)
		for events, next := range from {
			if next < 0 {
				listed := (<-events).Locks[0].Value
				next = 1 + slices.IndexFunc(all, func(e client.Event) bool { return e.Value.Version == listed.Version })
			}
			for i := next; i < len(all); i++ {
				data := (<-events).Value.Data
				require.Equal(t, fmt.Sprint(i), string(data))
				clear(data) // must not affect other watches
			}
		}
	})
}

func TestSlowWatchDoesNotDelayIdenticalWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{NodeCount: 1})
		cl, _ := c.connect(t)
		s, slow, fast := mustOpenSession(t, cl), collectEvents(t, cl, "/a"), collectEvents(t, cl, "/a")
		<-testClock.After(time.Second)
		var positions []client.Position
		for range client.MaxWatchBuffer + 100 {
			require.NoError(t, errorOnly(s.SetValue(t.Context(), "/a", []byte("x"))))
			positions = append(positions, (<-fast).Position)
		}
		for _, p := range positions {
			require.Equal(t, p, (<-slow).Position)
		}
		<-testClock.After(time.Second)
		require.Equal(t, 1, c.Node("n1").Stats().Watches.OpenWatches)
	})
}

func TestWatchConfirmsFreshness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{})
		node := c.Followers()[0]
		writer, _ := c.connect(t)
		cl, _ := c.connect(t, func(cfg *clientapi.Config) { cfg.Endpoints, cfg.OnlyEndpoints = []string{c.Address(node)}, true })
		events := collectEvents(t, cl, "/a", client.WatchConfirmInterval(time.Second))
		for range 3 {
			require.Equal(t, client.EventConfirmed, (<-events).Kind)
		}
		c.Net().Partition(node, c.Followers()[1])
		c.Net().Partition(node, c.AwaitLeader())
		for range 3 {
			require.Equal(t, client.EventUnconfirmed, (<-events).Kind)
		}
		require.NoError(t, errorOnly(writer.Acquire(t.Context(), "/a")))
		c.Net().HealAll()
		e := <-events
		for e.Kind == client.EventUnconfirmed {
			e = <-events
		}
		require.Equal(t, client.EventGranted, e.Kind)
		for e.Kind != client.EventConfirmed {
			e = <-events
		}
	})
}

func TestWatchAfterPositionFromDeletedCluster(t *testing.T) {
	for name, c := range map[string]struct{ hasIdenticalWatch, withListing bool }{
		"alone": {}, "beside an identical watch": {hasIdenticalWatch: true}, "with a listing": {withListing: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cl, _ := startCluster(t, nodestest.Config{}).connect(t)
				write := func(data string) { require.NoError(t, errorOnly(cl.SetValue(t.Context(), "/a", []byte(data)))) }
				write("listed")
				if c.hasIdenticalWatch {
					collectEvents(t, cl, "/a")
					<-testClock.After(time.Second)
				}
				old, err := client.ParsePosition("1000.1")
				require.NoError(t, err)
				options := []client.WatchOption{client.WatchAfter(old)}
				if c.withListing {
					options = append(options, client.WatchListing())
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				next, stop := iter.Pull2(cl.Watch(ctx, "/a", options...))
				defer stop()

				_, err, _ = next()
				var gapErr *client.CompactedError
				require.ErrorAs(t, err, &gapErr)
				assert.True(t, gapErr.Restored)
				assert.Len(t, gapErr.Locks, 1)
				write("new")
				event, err, _ := next()
				require.NoError(t, err)
				assert.Equal(t, client.EventValueSet, event.Kind)
			})
		})
	}
}

// The restored cluster reuses log indexes, so an old position would silently skip its events.
func TestWatchAfterPositionFromBeforeRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{})
		write := func(cl *client.Client, times int) client.Position {
			for range times {
				require.NoError(t, errorOnly(cl.SetValue(t.Context(), "/a", []byte("x"))))
			}
			_, read, err := cl.GetLock(t.Context(), "/a")
			require.NoError(t, err)
			saved, err := client.ParsePosition(read.Position.String())
			require.NoError(t, err)
			return saved
		}
		cl, _ := c.connect(t)
		for range 2 { // once from the first epoch, and once from a restored one
			backup := c.CloneLeaderDisk()
			old := write(cl, 20)
			c.RestoreFromDisk(backup)
			<-testClock.After(time.Minute)
			current := write(cl, 40)
			write(cl, 1)

			fresh, _ := c.connect(t)
			for _, watcher := range []*client.Client{cl, fresh} {
				for _, err := range watcher.Watch(t.Context(), "/a", client.WatchAfter(old)) {
					var gapErr *client.CompactedError
					require.ErrorAs(t, err, &gapErr)
					assert.True(t, gapErr.Restored)
					assert.Len(t, gapErr.Locks, 1)
					break
				}
				for _, err := range watcher.Watch(t.Context(), "/a", client.WatchAfter(current)) {
					require.NoError(t, err)
					break
				}
			}
		}

		mustAcquire(t, mustOpenSession(t, cl), "/held")
		lock, _, err := cl.GetLock(t.Context(), "/held")
		require.NoError(t, err)
		var held *client.Error
		require.ErrorAs(t, errorOnly(mustOpenSession(t, cl).Lock("/held").TryAcquire(t.Context())), &held)
		assert.Equal(t, lock.Holders[0].GrantedPosition, held.Holder.GrantedPosition, "a rejection's position includes the epoch")
	})
}
