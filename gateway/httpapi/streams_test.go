package httpapi

import (
	"compress/gzip"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// watchSet returns a request for watches that are numbered from 1.
func watchSet(prefixes ...string) *lockstepv1.WatchSet {
	set := new(lockstepv1.WatchSet)
	for i, prefix := range prefixes {
		set.Watches = append(set.Watches, &lockstepv1.StartWatch{Watch: uint64(i + 1), Prefix: prefix})
	}
	return set
}

func TestIdleWatchDiffersFromADeadOne(t *testing.T) {
	inBed(t, func(t *testing.T, b *bed) {
		node := b.Followers()[0]
		u := b.user("a", node)
		set := watchSet("/")
		set.ConfirmMs = 1
		hasty := streamOf[lockstepv1.WatchFrame](u, "LockService/Watch", set, connect.WithGRPCWeb())
		require.False(t, hasty.Receive())
		require.ErrorContains(t, hasty.Err(), "at least 250")
		require.NoError(t, hasty.Close())

		watch := streamOf[lockstepv1.WatchFrame](u, "LockService/Watch", watchSet("/x"), connect.WithProtoJSON())
		defer watch.Close()
		verdict := func() string {
			for began := clock.Now(); ; {
				f := next(t, watch)
				require.Less(t, clock.Since(began), 7*time.Second)
				if f.GetConfirmed() != nil || f.GetUnconfirmed() != nil {
					return f.GetUnconfirmed().GetDetail()
				}
			}
		}
		require.Empty(t, verdict())
		b.Isolate(node)
		require.Contains(t, verdict(), "may have missed events")
		b.Net().HealAll()
		verdict() // the node may still be connecting
		require.Empty(t, verdict())
	})
}

func TestLargeAnswersAreCompressed(t *testing.T) {
	inBed(t, func(t *testing.T, b *bed) {
		u := b.user("a", b.Leader()).with("Accept-Encoding", "deflate, gzip")
		for i := range 100 {
			require.Empty(t, u.want("200", "Lease/Acquire", `{"path":"/x/%d"}`, i).header.Get("Content-Encoding"))
		}
		for word, r := range map[string]reply{
			"/x/99": u.want("200", "Lock/ListLocks", `{"prefix":"/x"}`), "openapi": u.send(http.MethodGet, openAPIPath, nil),
		} {
			require.Equal(t, "gzip", r.header.Get("Content-Encoding"))
			reader, err := gzip.NewReader(strings.NewReader(r.body))
			require.NoError(t, err)
			plain, err := io.ReadAll(reader)
			require.NoError(t, err)
			require.Contains(t, string(plain), word)
			require.Less(t, 3*len(r.body), len(plain))
		}
		plain := b.user("a", b.Leader()).with("Accept-Encoding", "identity")
		require.Contains(t, plain.want("200", "Lock/ListLocks", `{"prefix":"/x"}`).body, "/x/99")

		via := connect.WithClientOptions(connect.WithGRPCWeb(), connect.WithSendGzip())
		bomb := streamOf[lockstepv1.WatchFrame](plain, "LockService/Watch", watchSet("/x"), via)
		defer bomb.Close()
		require.False(t, bomb.Receive())
		require.ErrorContains(t, bomb.Err(), "send it uncompressed")
	})
}
