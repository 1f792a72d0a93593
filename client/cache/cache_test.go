package cache_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/cache"
	"lockstep/client/clienttest"
	"lockstep/internal/clientapi"
	"lockstep/internal/clientext"
	"lockstep/nodes"
	"lockstep/nodes/nodestest"
)

var clock = clockwork.NewRealClock() // uses virtual time under synctest

// fixture holds a cluster, a writer, and a reader that watches through a follower.
type fixture struct {
	*clienttest.Cluster
	t              *testing.T
	writer, reader *client.Client
	session        *client.Session
	// watchNode is the node that serves the reader's watches.
	readerHost, watchNode string
}

func withFixture(t *testing.T, f func(t *testing.T, b *fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		configure := func(cfg *nodes.Config) { cfg.WatchConfig.MaxHistoryEvents = 128 }
		b := &fixture{Cluster: clienttest.Start(t, nodestest.Config{Latency: 5 * time.Millisecond, ConfigureNode: configure}), t: t}
		b.watchNode, b.session = b.Followers()[0], b.Session(t)
		b.writer, _ = b.Connect(t)
		network, host := b.NewClientHost("reader")
		b.Net().SetLatency(host, b.watchNode, 0)
		cfg := clientapi.DefaultConfig(b.Address(b.AwaitLeader()))
		cfg.NearestReads = true
		reader, err := clientext.New(t.Context(), cfg, clientapi.Deps{Network: network, Clocks: b.Clocks(), Rand: rand.New(rand.NewPCG(1, 1))})
		require.NoError(t, err)
		t.Cleanup(func() { _ = reader.Close() })
		b.reader, b.readerHost = reader, host
		clock.Sleep(time.Second)
		f(t, b)
	})
}

func (f *fixture) newCache(prefix string, opts ...cache.Option) *cache.Cache {
	k := cache.New(f.reader, prefix, opts...)
	f.t.Cleanup(func() { _ = k.Close() })
	return k
}

func (f *fixture) setValue(path, data string) {
	f.t.Helper()
	require.NoError(f.t, errOf(f.session.SetValue(f.t.Context(), path, []byte(data))))
}

func (f *fixture) readValue(k *cache.Cache, path string) string {
	f.t.Helper()
	v, err := k.Value(f.t.Context(), path)
	assert.NoError(f.t, err)
	defer clear(v.Data) // must not affect the cached copy
	return string(v.Data)
}

func (f *fixture) partitionReader() {
	for _, node := range f.Names() {
		f.Net().Partition(f.readerHost, node)
	}
}

func (f *fixture) restrictReaderTo(paths ...string) {
	access, err := admin.New(f.writer).Access(f.t.Context())
	require.NoError(f.t, err)
	list := admin.ACL{Rules: []admin.AccessRule{{Principal: "operator", Path: "/", Permissions: admin.PermissionAdmin}}}
	for _, path := range paths {
		list.Rules = append(list.Rules, admin.AccessRule{Principal: "reader", Path: path, Permissions: admin.PermissionRead})
	}
	require.NoError(f.t, admin.New(f.writer).SetACL(f.t.Context(), list, access.Version, false))
}

func totalRequestCount(c *clienttest.Cluster) (sum uint64) {
	for _, node := range c.Names() {
		sum += c.Node(node).Stats().RequestCount
	}
	return sum
}

func errOf[T any](_ T, err error) error { return err }

func TestCacheHitsSendOnlyConfirmRequests(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setValue("/s/a", "one")
		k, before := b.newCache("/s"), totalRequestCount(b.Cluster)
		var readers sync.WaitGroup
		for range 10 {
			readers.Go(func() {
				for range 500 {
					assert.Equal(t, "one", b.readValue(k, "/s/a"))
					assert.Empty(t, b.readValue(k, "/s/absent"))
					clock.Sleep(10 * time.Millisecond)
				}
			})
		}
		readers.Wait()
		require.EqualValues(t, 2, k.Stats().Loads)
		require.EqualValues(t, 2+6, totalRequestCount(b.Cluster)-before, "a proof at the start, and about each second")
		clock.Sleep(3 * time.Second)
		require.EqualValues(t, 2+6, totalRequestCount(b.Cluster)-before, "an idle cache renews nothing")
		require.Equal(t, "one", b.readValue(k, "/s/a"))
		require.EqualValues(t, 2, k.Stats().Loads, "the entries outlast their proof")
	})
}

// After Sync, the cache must match the cluster, even when entries are being evicted.
func TestProp_CacheAgreesWithTheCluster(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		const maxBytes = 6000
		k, r := b.newCache("/", cache.MaxStaleness(time.Hour), cache.MaxBytes(maxBytes)), rand.New(rand.NewPCG(2, 3))
		paths := []string{"/a", "/a/b", "/a/b/c", "/a-b", "/a0", "/ab", "/a/b-c", "/"}
		normalize := func(locks []client.LockInfo, err error) []client.LockInfo {
			require.NoError(t, err)
			for i := range locks {
				locks[i].Now, locks[i].LastToken = 0, 0
			}
			return locks
		}
		var held []*client.Grant
		for range 600 {
			switch path := paths[r.IntN(len(paths)-1)]; r.IntN(10) {
			case 0:
				_, _ = b.session.SetValue(t.Context(), path, []byte("value")[:r.IntN(3)]) // rejected while it is held
			case 1:
				if g, err := b.session.Lock(path).TryAcquire(t.Context()); err == nil {
					held = append(held, g)
				}
			case 2:
				for _, g := range held {
					require.NoError(t, g.Release(t.Context()))
				}
				held = nil
			}
			require.NoError(t, k.Sync(t.Context()))
			path := paths[r.IntN(len(paths))]
			want := normalize(b.writer.ListLocks(t.Context(), path).Collect())
			if r.IntN(2) == 0 || path == "/" { // the root is not a lock
				require.Equal(t, want, normalize(k.List(t.Context(), path)))
				continue
			}
			if len(want) == 0 || want[0].Path != path {
				want = []client.LockInfo{{Path: path, State: client.LockFree}}
			}
			lock, err := k.Lock(t.Context(), path)
			require.Equal(t, want[:1], normalize([]client.LockInfo{lock}, err))
			require.LessOrEqual(t, k.Stats().Bytes, maxBytes)
		}
		require.Greater(t, k.Stats().Hits, uint64(200))
	})
}

func TestPartitionedCacheFailsAndRecovers(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setValue("/s/a", "one")
		k := b.newCache("/s")
		b.readValue(k, "/s/a")
		b.partitionReader()
		b.setValue("/s/a", "two")
		require.Equal(t, "one", b.readValue(k, "/s/a"))
		clock.Sleep(cache.DefaultMaxStaleness)
		require.ErrorIs(t, errOf(k.Value(t.Context(), "/s/a")), client.ErrUnavailable)
		require.ErrorIs(t, k.Sync(t.Context()), client.ErrUnavailable)
		limited, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		require.ErrorIs(t, errOf(k.Value(limited, "/s/a")), client.ReasonCircuitOpen)
		for range 200 { // force the event to be compacted
			b.setValue("/s/other", "x")
		}
		b.Net().HealAll()
		require.NoError(t, k.Sync(t.Context()))
		require.Equal(t, "two", b.readValue(k, "/s/a"))
	})
}

func TestReadsAreMonotonic(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		k := b.newCache("/s")
		require.Empty(t, b.readValue(k, "/s/a"))
		b.Net().SetLatency(b.watchNode, b.readerHost, 200*time.Millisecond)
		b.setValue("/s/a", "one")
		locks, err := k.List(t.Context(), "/s")
		require.NoError(t, err)
		require.Len(t, locks, 1)
		require.Equal(t, "one", b.readValue(k, "/s/a"))
	})
}

func TestLateResponseIsDiscarded(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		k := b.newCache("/s")
		require.NoError(t, k.Sync(t.Context()))
		b.Net().SetLatency(b.AwaitLeader(), b.readerHost, 250*time.Millisecond)
		late := make(chan string, 1)
		go func() { late <- b.readValue(k, "/s/a") }()
		clock.Sleep(30 * time.Millisecond)
		b.setValue("/s/a", "one")
		require.NoError(t, k.Sync(t.Context()))
		require.Empty(t, late, "the first response must still be in flight")
		require.Equal(t, "one", b.readValue(k, "/s/a"))
		require.Empty(t, <-late)
	})
}

func TestCacheAppliesACLChanges(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setValue("/s/a", "one")
		k := b.newCache("/s")
		b.readValue(k, "/s/a")
		b.restrictReaderTo("/s/b")
		require.NoError(t, k.Sync(t.Context()))
		require.ErrorIs(t, errOf(k.Value(t.Context(), "/s/a")), client.ErrNotPermitted)
		b.restrictReaderTo("/other")
		require.ErrorIs(t, k.Sync(t.Context()), client.ErrNotPermitted)
		b.restrictReaderTo("/s")
		require.Equal(t, "one", b.readValue(k, "/s/a"))
		b.setValue("/s/a", "two")
		require.NoError(t, k.Sync(t.Context()))
		require.Equal(t, "two", b.readValue(k, "/s/a"))
	})
}

func TestCachedListDoesNotMaskPermissionErrors(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setValue("/s", "hidden")
		b.setValue("/s/a", "hidden")
		b.restrictReaderTo("/s/b")
		k := b.newCache("/s")
		require.NoError(t, errOf(k.List(t.Context(), "/s")))
		require.ErrorIs(t, errOf(k.Value(t.Context(), "/s")), client.ErrNotPermitted)
		require.ErrorIs(t, errOf(k.Value(t.Context(), "/s/a")), client.ErrNotPermitted)
		require.ErrorIs(t, errOf(k.List(t.Context(), "/s/a")), client.ErrNotPermitted)
	})
}

func TestConfirmationsCountTowardRequestQuota(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		require.NoError(t, admin.New(b.writer).SetACL(t.Context(), admin.ACL{Quotas: []admin.Quota{{Principal: "reader", Requests: 2}}}, 0, true))
		k, start := b.newCache("/s"), clock.Now()
		for range 20 {
			require.NoError(t, k.Sync(t.Context()))
		}
		require.Greater(t, clock.Since(start), 8*time.Second)
	})
}

func TestCacheSizeLimit(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		k := b.newCache("/s", cache.MaxBytes(10_000))
		for i := range 10 {
			b.setValue(fmt.Sprint("/s/", i), strings.Repeat("x", 2000))
			b.readValue(k, fmt.Sprint("/s/", i))
			b.readValue(k, "/s/0")
			require.LessOrEqual(t, k.Stats().Bytes, 10_000)
		}
		require.EqualValues(t, 10, k.Stats().Loads, "the entry in use stays")
		_, err := k.List(t.Context(), "/s")
		require.ErrorIs(t, err, cache.ErrTooLarge)
		require.ErrorContains(t, err, "raise cache.MaxBytes")
	})
}

func TestInvalidInputIsRejected(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		for _, k := range []*cache.Cache{
			b.newCache(""), b.newCache("/s/"), b.newCache("/s", cache.MaxStaleness(0)), b.newCache("/s", cache.MaxBytes(-1)),
		} {
			require.ErrorIs(t, errOf(k.Value(t.Context(), "/s/a")), client.ErrInvalid)
			require.ErrorIs(t, k.Sync(t.Context()), client.ErrInvalid)
		}
		k := b.newCache("/s")
		for _, path := range []string{"", "s", "/", "/st", "/s/", "/s//a", "/s/\xff"} {
			require.ErrorIs(t, errOf(k.Value(t.Context(), path)), client.ErrInvalid, path)
		}
		require.NoError(t, k.Close())
		require.ErrorIs(t, errOf(k.Value(t.Context(), "/s/a")), client.ReasonClosed)

		require.ErrorIs(t, errOf(b.newGuardedCounter("/s", 0).Get(t.Context())), client.ErrInvalid)
		require.ErrorIs(t, errOf(b.newGuardedCounter("s", time.Second).Get(t.Context())), client.ErrInvalid)
		b.restrictReaderTo("/s")
		require.ErrorIs(t, errOf(b.newGuardedCounter("/s", time.Second).Get(t.Context())), client.ErrNotPermitted)
	})
}
