//go:build unix

package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"lockstep/client"
	"lockstep/e2e/harness"
)

// envProfileDir sets the directory where BenchmarkMemory saves heap profiles.
const envProfileDir = "LOCKSTEP_E2E_PROFILES"

const memorySettleDelay = 20 * time.Second

// BenchmarkMemory measures how many bytes each node needs for a session lock, a lease, a Redis key,
// an idle session, and an idle client with its own connection. -short uses a tenth as many of each.
func BenchmarkMemory(b *testing.B) {
	for _, tc := range []struct {
		name string
		n    int
		add  func(*testing.B, *harness.Cluster, int)
	}{
		{"locks", 1_000_000, holdSessionLocks},
		{"leases", 400_000, holdLeases},
		{"keys", 400_000, holdRedisKeys},
		{"sessions", 99_999, openIdleSessions}, // the limit is 100,000, and the first client has one
		{"clients", 1000, openIdleClients},
	} {
		if testing.Short() {
			tc.n /= 10
		}
		b.Run(tc.name, func(b *testing.B) {
			c := harness.StartCluster(b, harness.Options{EnableRedis: true})
			leader := c.WaitLeader(b)
			nodes := append([]*harness.Node{leader}, c.Followers(leader)...)
			openIdleClients(b, c, 1) // warm up
			measureFootprints(b, nodes, tc.name)
			time.Sleep(memorySettleDelay / 2) // startup garbage would mask some growth
			before := measureFootprints(b, nodes, tc.name)
			tc.add(b, c, tc.n)
			time.Sleep(memorySettleDelay)
			var all memoryFootprint
			for i, after := range measureFootprints(b, nodes, tc.name) {
				var each memoryFootprint
				before[i][1] = before[i][0] // ignore the startup peak
				for k := range each {
					each[k] = (after[k] - before[i][k]) / float64(tc.n)
					all[k] += each[k]
				}
				b.Logf("%s: %s: %.0f", nodeRoleNames[i], footprintUnits, each)
			}
			for k, unit := range footprintUnits {
				b.ReportMetric(all[k], unit)
			}
			require.Equal(b, leader.Name, c.WaitLeader(b).Name, "the leader has changed")
		})
	}
}

// memoryFootprint holds a node's memory usage for each of the footprintUnits.
type memoryFootprint [len(footprintUnits)]float64

var (
	footprintUnits = [...]string{"B-resident", "B-peak", "B-live", "B-stacks"}
	nodeRoleNames  = [...]string{"leader", "follower1", "follower2"}
)

// measureFootprints reads resident memory first, because measuring the live heap triggers garbage collection.
func measureFootprints(b *testing.B, nodes []*harness.Node, name string) (all []memoryFootprint) {
	b.Helper()
	for i, n := range nodes {
		status := readProcStatus(b, n)
		profile := fetchAdminPage(b, n, "/debug/pprof/heap?gc=1")
		if dir := os.Getenv(envProfileDir); dir != "" {
			require.NoError(b, os.WriteFile(filepath.Join(dir, name+"-"+nodeRoleNames[i]+".pprof"), profile, 0o600))
		}
		stats := fetchAdminPage(b, n, "/debug/pprof/heap?gc=1&debug=1")
		all = append(all, memoryFootprint{
			1024 * parseNumberAfter(b, status, "VmRSS:"), 1024 * parseNumberAfter(b, status, "VmHWM:"),
			parseNumberAfter(b, stats, "# HeapAlloc ="), parseNumberAfter(b, stats, "# Stack ="),
		})
	}
	return all
}

func readProcStatus(b *testing.B, n *harness.Node) []byte {
	b.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.Process.Pid()))
	require.NoError(b, err)
	return status
}

func parseNumberAfter(b *testing.B, text []byte, label string) float64 {
	b.Helper()
	found := regexp.MustCompile(`(?m)^` + label + `\s+(\S+)`).FindSubmatch(text)
	require.NotNil(b, found, label)
	n, err := strconv.ParseFloat(string(found[1]), 64)
	require.NoError(b, err)
	return n
}

func fetchAdminPage(b *testing.B, n *harness.Node, path string) []byte {
	b.Helper()
	request, err := http.NewRequestWithContext(b.Context(), http.MethodGet, "http://"+n.AdminAddress+path, nil)
	require.NoError(b, err)
	response, err := http.DefaultClient.Do(request)
	require.NoError(b, err)
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	require.NoError(b, err)
	require.Equal(b, http.StatusOK, response.StatusCode, "%s", page)
	return page
}

// openIdleSessions opens n sessions, 1,000 per connection. The TTL is long enough for one process to keep
// them all alive.
func openIdleSessions(b *testing.B, c *harness.Cluster, n int) {
	b.Helper()
	const perConn = 1000
	for ; n > 0; n -= perConn {
		cl := c.NewClient(b)
		runConcurrently(b, min(n, perConn), 250, func() error {
			_, err := cl.NewSession(b.Context(), client.WithTTL(time.Minute))
			return err
		})
	}
}

// openIdleClients opens n clients with one session each.
func openIdleClients(b *testing.B, c *harness.Cluster, n int) {
	b.Helper()
	runConcurrently(b, n, 8, func() error {
		cl, err := client.Open(b.Context(), client.WithDataDir(c.DataDir))
		if err != nil {
			return err
		}
		b.Cleanup(func() { _ = cl.Close() })
		_, err = cl.NewSession(b.Context())
		return err
	})
}

// runConcurrently calls do n times, with at most atOnce calls in progress.
func runConcurrently(b *testing.B, n, atOnce int, do func() error) {
	b.Helper()
	calls, ctx := errgroup.WithContext(b.Context())
	calls.SetLimit(atOnce)
	for i := 0; i < n && ctx.Err() == nil; i++ {
		calls.Go(do)
	}
	require.NoError(b, calls.Wait())
}
