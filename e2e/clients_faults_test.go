//go:build unix

package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client/admin"
	"lockstep/e2e/harness"
)

func (i installedClient) testCounterWithLeaderKills(t *testing.T) {
	t.Helper()
	runCounterWithLeaderKills(t, harness.StartCluster(t, harness.Options{}), nil, slices.Repeat([]installedClient{i}, 20), 150, 450, 750)
}

// runCounterWithLeaderKills has each client increment a counter 50 times, and kills the leader at
// the given counts.
func runCounterWithLeaderKills(t *testing.T, c *harness.Cluster, env []string, clients []installedClient, kills ...int) {
	t.Helper()
	dir, total := t.TempDir(), 50*len(clients)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "counter"), []byte("0000"), 0o600))
	counter := func() int { return readCounter(t, filepath.Join(dir, "counter")) }
	// Holders pause if the count gets too far ahead, so that every kill happens during the run even on a
	// slow machine.
	pause := func(kill int) string { return filepath.Join(dir, fmt.Sprint("pause-", kill+200)) }
	for _, kill := range kills {
		require.NoError(t, os.WriteFile(pause(kill), nil, 0o600))
	}
	processes := make([]*harness.Process, len(clients))
	for i, l := range clients {
		processes[i] = l.startProgram(t, c.DataDir, env, "app", "count", dir, strconv.Itoa(i))
	}
	for _, p := range processes {
		p.WaitLineWithPrefix(t, "ready")
	}
	for _, p := range processes {
		p.SendLine("")
	}
	for _, kill := range kills {
		harness.Eventually(t, fmt.Sprint("a count of ", kill), func() bool { return counter() >= kill })
		leader := c.WaitLeader(t)
		leader.Kill(t)
		t.Logf("killed %s at %d", leader.Name, counter())
		require.Less(t, counter(), total)
		require.NoError(t, os.Remove(pause(kill)))
		leader.Start(t)
	}
	intervals := collectGrantIntervals(t, processes)
	require.NoError(t, intervals.CheckMutualExclusion())
	require.Len(t, intervals.All(), total)
	require.Equal(t, total, counter())
}

// collectGrantIntervals waits for the processes. They all read the same monotonic clock.
func collectGrantIntervals(t *testing.T, processes []*harness.Process) *harness.GrantIntervals {
	t.Helper()
	intervals := new(harness.GrantIntervals)
	for i, p := range processes {
		require.Zero(t, p.Wait(t), p.Output())
		for _, line := range p.Lines() {
			v := harness.GrantInterval{Path: "/counter", Client: strconv.Itoa(i)}
			var begin, end int64
			if _, err := fmt.Sscanf(line, "held %d %d %d %d", &v.Token, &v.Floor, &begin, &end); err != nil {
				require.Regexp(t, "^ready$|until a node responds|still waiting for|--trace-warnings", line, p.Output())
				continue
			}
			v.StartTime, v.EndTime = time.Unix(0, begin), time.Unix(0, end)
			intervals.Add(v)
		}
	}
	return intervals
}

// testClientsRenewOverRequestQuota exhausts the request quota. Nodes then reject GetStatus but still allow
// renewals and releases.
func testClientsRenewOverRequestQuota(t *testing.T, all []installedClient) {
	t.Helper()
	c := harness.StartCluster(t, harness.Options{NodeCount: 1})
	runBashScript(t, c.DataDir, "lockstep acl quota 'busy-*' --requests 1 --data .")
	observer, holders := c.NewClient(t), map[string]*harness.Process{}
	for _, l := range all {
		password, _, err := admin.New(observer).IssuePassword(t.Context(), "busy-"+l.language, "", admin.PasswordLimits{})
		require.NoError(t, err)
		holders[password] = l.startProgram(t, c.DataDir, []string{"LOCKSTEP_PASSWORD=" + password}, "app", "hold", "/"+l.language, "12")
	}
	own, err := c.Credentials()
	require.NoError(t, err)
	flooder := &http.Client{Transport: &http.Transport{TLSClientConfig: own.ClientTLS("http/1.1")}}
	defer flooder.CloseIdleConnections()
	for password, p := range holders {
		p.WaitLineWithPrefix(t, "holds ")
		go func() {
			url := "https://:" + password + "@" + c.Nodes[0].Address + "/lockstep.v1.ClusterService/GetStatus"
			for ; t.Context().Err() == nil; time.Sleep(10 * time.Millisecond) {
				if response, err := flooder.Post(url, "application/json", strings.NewReader("{}")); err == nil {
					_, _ = io.Copy(io.Discard, response.Body)
					_ = response.Body.Close()
				}
			}
		}()
	}
	time.Sleep(6 * time.Second) // several heartbeats
	for _, p := range holders {
		p.SendLine("")
		p.WaitLineWithPrefix(t, "released")
	}
	locks, err := observer.ListLocks(t.Context(), "/").Collect()
	require.NoError(t, err)
	require.Empty(t, locks)
}
