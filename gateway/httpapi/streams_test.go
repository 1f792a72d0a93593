package httpapi

import (
	"compress/gzip"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect/v2/connecthttp"
	"github.com/stretchr/testify/require"

	"lockstep/api/lockpath"
	lockstepv1 "lockstep/api/lockstep/v1"
)

// newWatchSet returns a request with one watch per prefix. Watch IDs start at 1.
func newWatchSet(prefixes ...string) *lockstepv1.WatchSet {
	set := new(lockstepv1.WatchSet)
	for i, prefix := range prefixes {
		set.Watches = append(set.Watches, &lockstepv1.StartWatch{Watch: uint64(i + 1), Prefix: prefix})
	}
	return set
}

// readUntilConfirmed reads a stream until the next confirmation and returns the reason for each closed watch.
func readUntilConfirmed(t *testing.T, stream *testStream[lockstepv1.WatchFrame]) map[uint64]string {
	t.Helper()
	ended := map[uint64]string{}
	for f := receiveNext(t, stream); f.GetConfirmed() == nil; f = receiveNext(t, stream) {
		if f.GetEnded() != nil {
			ended[f.GetWatch()] = enumToReasonName(f.GetEnded().GetReason())
		}
	}
	return ended
}

func (c testClient) openWatch(set *lockstepv1.WatchSet) *testStream[lockstepv1.WatchFrame] {
	return openStream[lockstepv1.WatchFrame](c, "LockService/Watch", set, connecthttp.WithProtoJSON())
}

func TestInvalidWatchSetsAreRejected(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		one := newWatchSet("/").GetWatches()
		for want, set := range map[string]*lockstepv1.WatchSet{
			"at least one":         {},
			"at least 250":         {Watches: one, ConfirmIntervalMs: 1},
			"maximum 64":           {Watches: one, StreamId: strings.Repeat("x", 65)},
			"duplicate watch ID 1": {Watches: slices.Repeat(one, 2)},
		} {
			stream := b.newClient("a", "n1").openWatch(set)
			require.False(t, stream.Receive())
			require.ErrorContains(t, stream.Err(), want)
			require.NoError(t, stream.Close())
		}
	})
}

func TestWatchesOnOneStreamFailIndependently(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setUpACL(`{"principal":"a","requests":5}`)
		longest := ("/open" + strings.Repeat("/"+strings.Repeat("x", 99), 20))[:lockpath.MaxBytes]
		u := b.newClient("a", "n1")
		stream := u.openWatch(newWatchSet(slices.Concat([]string{"/closed", "/open/a"}, slices.Repeat([]string{longest}, 1024))...))
		defer stream.Close()
		require.Equal(t, map[uint64]string{1: "forbidden", 1026: "quota"}, readUntilConfirmed(t, stream))
		u.mustPost("200", "Lease/Acquire", `{"path":"/open/a"}`)
		f := receiveNext(t, stream)
		for len(f.GetEvents().GetEvents()) == 0 {
			f = receiveNext(t, stream)
		}
		require.EqualValues(t, 2, f.GetWatch())
	})
}

func TestReopenedStreamTakesOverTheWatchQuota(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setUpACL(`{"principal":"a","watches":2}`)
		set := newWatchSet("/open/a", "/open/b", "/open/c")
		set.StreamId = "same"
		other := b.newClient("b", "n1").openWatch(set)
		defer other.Close()
		require.Empty(t, readUntilConfirmed(t, other))
		for range 3 {
			stream := b.newClient("a", "n1").openWatch(set)
			defer stream.Close()
			require.Equal(t, map[uint64]string{3: "quota"}, readUntilConfirmed(t, stream))
		}
		require.Empty(t, readUntilConfirmed(t, other), "another principal's stream is not replaced")
	})
}

func TestResumedWatchCatchesUpBeforeConfirmation(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		u, set := b.newClient("a", b.AwaitLeader()), newWatchSet("/quiet", "/busy")
		old := u.openWatch(set)
		for _, start := range set.GetWatches() {
			start.AfterPosition = receiveNext(t, old).GetStarted().GetPosition()
		}
		require.NoError(t, old.Close())
		u.mustPost("200", "Lease/Acquire", `{"path":"/busy"}`)

		began, stream := clock.Now(), u.openWatch(set)
		defer stream.Close()
		got := map[uint64]*lockstepv1.WatchEvents{}
		for f := receiveNext(t, stream); f.GetConfirmed() == nil; f = receiveNext(t, stream) {
			got[f.GetWatch()] = f.GetEvents()
		}
		require.Less(t, clock.Since(began), time.Second)
		require.Len(t, got[2].GetEvents(), 1)
		require.Equal(t, got[2].GetThroughPosition().GetIndex(), got[1].GetThroughPosition().GetIndex())
	})
}

func TestWatchBeyondTheLogReportsAGapBeforeConfirmation(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		set := newWatchSet("/a", "/b")
		set.Watches[1].AfterPosition = &lockstepv1.Position{Index: 1000}
		for _, node := range b.Names() {
			stream := b.newClient("a", node).openWatch(set)
			require.Equal(t, map[uint64]string{2: "history_gone"}, readUntilConfirmed(t, stream), node)
			require.NoError(t, stream.Close())
		}
	})
}

func TestWatchIsUnconfirmedOnlyWhilePartitioned(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		node := b.Followers()[0]
		u := b.newClient("a", node)
		watch := openStream[lockstepv1.WatchFrame](u, "LockService/Watch", newWatchSet("/x"), connecthttp.WithProtoJSON())
		defer watch.Close()
		nextStatus := func() string {
			for began := clock.Now(); ; {
				f := receiveNext(t, watch)
				require.Less(t, clock.Since(began), 7*time.Second)
				if f.GetConfirmed() != nil || f.GetUnconfirmed() != nil {
					return f.GetUnconfirmed().GetDetail()
				}
			}
		}
		require.Empty(t, nextStatus())
		b.Isolate(node)
		require.Contains(t, nextStatus(), "may have missed events")
		b.Net().HealAll()
		nextStatus() // the node may still be connecting
		require.Empty(t, nextStatus())
	})
}

func TestResponseCompression(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		u := b.newClient("a", b.AwaitLeader()).withHeader("Accept-Encoding", "deflate, gzip")
		for i := range 100 {
			require.Empty(t, u.mustPost("200", "Lease/Acquire", `{"path":"/x/%d"}`, i).header.Get("Content-Encoding"))
		}
		for word, r := range map[string]testResponse{
			"/x/99": u.mustPost("200", "Lock/ListLocks", `{"prefix":"/x"}`), "openapi": u.send(http.MethodGet, openAPIPath, nil),
		} {
			require.Equal(t, "gzip", r.header.Get("Content-Encoding"))
			reader, err := gzip.NewReader(strings.NewReader(r.body))
			require.NoError(t, err)
			plain, err := io.ReadAll(reader)
			require.NoError(t, err)
			require.Contains(t, string(plain), word)
			require.Less(t, 3*len(r.body), len(plain))
		}
		plain := b.newClient("a", b.AwaitLeader()).withHeader("Accept-Encoding", "identity")
		require.Contains(t, plain.mustPost("200", "Lock/ListLocks", `{"prefix":"/x"}`).body, "/x/99")

		via := []connecthttp.Option{connecthttp.WithGRPCWeb(), connecthttp.WithSendGzip()}
		bomb := openStream[lockstepv1.WatchFrame](plain, "LockService/Watch", newWatchSet("/x"), via...)
		defer bomb.Close()
		require.False(t, bomb.Receive())
		require.ErrorContains(t, bomb.Err(), "send the body uncompressed")
	})
}
