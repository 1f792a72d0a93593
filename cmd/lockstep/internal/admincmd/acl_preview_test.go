package admincmd

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/clienttest"
	"lockstep/cmd/internal/acledit"
	"lockstep/internal/clientapi"
	"lockstep/internal/clientext"
	"lockstep/nodes/nodestest"
	"lockstep/nodes/serve"
)

// downloadCounter counts the locks and sessions that a client receives in list responses.
type downloadCounter struct{ atomic.Int64 }

func (d *downloadCounter) OnResponse(_ clientapi.RequestAttempt, f *lockstepv1.NodeFrame) {
	d.Add(int64(len(f.GetLockList().GetLocks()) + len(f.GetSessionList().GetSessions())))
}
func (d *downloadCounter) ForCluster(string) clientapi.Observer  { return d }
func (*downloadCounter) OnRequest(clientapi.RequestAttempt)      {}
func (*downloadCounter) Now() time.Duration                      { return 0 }
func (*downloadCounter) OnKeepAliveAck(clientapi.KeepAliveAck)   {}
func (*downloadCounter) OnSessionChange(clientapi.SessionChange) {}

// parseAcquireRules parses rules of the form PRINCIPAL:PATH.
func parseAcquireRules(text string) (list admin.ACL) {
	for rule := range strings.FieldsSeq(text) {
		principal, path, _ := strings.Cut(rule, ":")
		list.Rules = append(list.Rules, admin.AccessRule{Principal: principal, Path: path, Permissions: admin.PermissionAcquire})
	}
	return list
}

func TestACLPreviewDownloadsFewLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := clienttest.StartFederation(t, nodestest.Config{NodeCount: 1}, "a", "b")
		f.Move(t, "/far", "b")
		cluster := f.Clusters["a"]
		hold := func(principal string, paths ...string) {
			c, _ := cluster.ConnectAs(t, principal)
			for _, path := range paths {
				_, err := c.AcquireLease(t.Context(), client.LeaseRequest{Path: path, TTL: time.Hour}, client.WithMode(client.ModeShared))
				require.NoError(t, err)
			}
		}
		var keys []string
		for i := range 600 {
			keys = append(keys, fmt.Sprintf("/keys/%03d", i))
		}
		hold("cache", append(keys, "/keys-old", "/keys0")...)
		hold("crowd", strings.Fields(strings.Repeat("/shared ", 100))...)
		hold("late", "/shared")
		hold("ci", "/keys/ci")
		hold("ci2", "/keys/ci2")
		for i := range maxPerPrincipalSearches + 1 {
			hold(fmt.Sprint("team", i), fmt.Sprint("/teams/", min(i, 1)))
		}
		waiter, _ := cluster.ConnectAs(t, "waiter")
		go func() { _, _ = waiter.AcquireLease(t.Context(), client.LeaseRequest{Path: "/keys0", TTL: time.Hour}) }()
		cluster.Sleep(time.Second)

		var received downloadCounter
		network, _ := cluster.NewClientHost("operator")
		c, err := clientext.New(t.Context(), clientapi.DefaultConfig(cluster.Addresses()...),
			clientapi.Deps{Network: network, Clocks: cluster.Clocks(), Rand: rand.New(rand.NewPCG(1, 2)), Observer: &received})
		require.NoError(t, err)
		defer c.Close()
		current, err := fetchACLAsOperator(t.Context(), c, "test")
		require.NoError(t, err)

		held := func(principal string, paths ...string) []acledit.PermissionLoss {
			return []acledit.PermissionLoss{{Principal: principal, HeldLocks: paths}}
		}
		for name, tc := range map[string]struct {
			before, after string
			downloads     int64
			want          []acledit.PermissionLoss
		}{
			"added rule":      {"cache:/keys", "cache:/keys ci:/", 0, nil},
			"idle principal":  {"cache:/ idle:/", "cache:/", 0, nil},
			"another cluster": {"cache:/keys cache:/far", "cache:/keys", 0, nil},
			"similar name":    {"ci:/ ci2:/", "ci:/x ci2:/", 2, held("ci", "/keys/ci")},
			"kept subtree":    {"cache:/", "cache:/keys", 102, held("cache", "/keys-old", "/keys0")},
			"first rules":     {"", "*:/keys *:/keys0 *:/shared *:/teams", 229, held("cache", "/keys-old")},
			"omitted holder":  {"late:/", "late:/x", 102, held("late", "/shared")},
			"many principals": {"team*:/teams", "team*:/teams/1", 2, held("team0", "/teams/0")},
			"waiter":          {"waiter:/", "waiter:/x", 2, []acledit.PermissionLoss{{Principal: "waiter", AwaitedLocks: []string{"/keys0"}}}},
			"many locks": {"cache:/keys", "x:/x", 101, []acledit.PermissionLoss{
				{Principal: "cache", HeldLocks: keys[:100], HasMoreHeldLocks: true, LosesAllPermissions: true},
			}},
		} {
			received.Store(0)
			current.ACL = parseAcquireRules(tc.before)
			got, err := predictPermissionLosses(t.Context(), c.Home(), current, parseAcquireRules(tc.after))
			require.NoError(t, err, name)
			assert.Equal(t, tc.want, got, name)
			assert.Equal(t, tc.downloads, received.Load(), name)

			truncated := &admin.Access{ACL: current.ACL, Usage: make([]admin.Usage, serve.MaxUsageEntries)}
			got, err = predictPermissionLosses(t.Context(), c.Home(), truncated, parseAcquireRules(tc.after))
			require.NoError(t, err, name)
			assert.Equal(t, tc.want, got, "%s, with truncated usage", name)
		}

		// In a large cluster, even a change that affects every principal does not download all locks.
		received.Store(0)
		large := &admin.Access{Usage: append([]admin.Usage{{Principal: "other", Locks: 400_000}}, current.Usage...)}
		got, err := predictPermissionLosses(t.Context(), c.Home(), large, parseAcquireRules("x:/x"))
		require.NoError(t, err)
		assert.Greater(t, len(got), maxPerPrincipalSearches)
		assert.Less(t, received.Load(), int64(len(keys)))
	})
}
