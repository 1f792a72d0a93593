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
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/chaos/process/relay"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/e2e/harness"
)

func (l installedClient) countsWhileLeadersDie(t *testing.T) {
	t.Helper()
	countWhileLeadersDie(t, harness.StartCluster(t, harness.Options{}), nil, slices.Repeat([]installedClient{l}, 20), 150, 450, 750)
}

// countWhileLeadersDie lets one process of each client add 50 to a counter, and kills the leader at the given counts.
func countWhileLeadersDie(t *testing.T, c *harness.Cluster, env []string, clients []installedClient, kills ...int) {
	t.Helper()
	dir, total := t.TempDir(), 50*len(clients)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "counter"), []byte("0000"), 0o600))
	counter := func() int { return readCounter(t, filepath.Join(dir, "counter")) }
	// A holder pauses if the count gets far ahead of a kill. So each kill falls into the run, however slow this test is.
	pause := func(kill int) string { return filepath.Join(dir, fmt.Sprint("pause-", kill+200)) }
	for _, kill := range kills {
		require.NoError(t, os.WriteFile(pause(kill), nil, 0o600))
	}
	processes := make([]*harness.Process, len(clients))
	for i, l := range clients {
		processes[i] = l.start(t, c.Data, env, "driver", "count", dir, strconv.Itoa(i))
	}
	for _, p := range processes {
		p.Line(t, "ready")
	}
	for _, p := range processes {
		p.Send("")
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
	validities := reportedValidities(t, processes)
	require.NoError(t, validities.Check())
	require.Len(t, validities.All(), total)
	require.Equal(t, total, counter())
}

// reportedValidities waits for the processes. They all read the same monotonic clock.
func reportedValidities(t *testing.T, processes []*harness.Process) *harness.Validities {
	t.Helper()
	validities := new(harness.Validities)
	for i, p := range processes {
		require.Zero(t, p.Wait(t), p.Output())
		for _, line := range p.Lines() {
			v := harness.Validity{Path: "/counter", Client: strconv.Itoa(i)}
			var begin, end int64
			if _, err := fmt.Sscanf(line, "held %d %d %d %d", &v.Token, &v.Floor, &begin, &end); err != nil {
				require.Regexp(t, "^ready$|stays taken|--trace-warnings", line, p.Output())
				continue
			}
			v.Begin, v.End = time.Unix(0, begin), time.Unix(0, end)
			validities.Add(v)
		}
	}
	return validities
}

// clientsLeaveAFrozenNode stops the only node that the clients were told of. Holders keep their locks, and waiters their places.
func clientsLeaveAFrozenNode(t *testing.T, all []installedClient) {
	t.Helper()
	c := harness.StartCluster(t, harness.Options{})
	leader := c.WaitLeader(t)
	observer, env := c.Client(t), []string{"LOCKSTEP_ENDPOINTS=" + leader.Address}
	var processes []*harness.Process
	for _, l := range all {
		holder := l.start(t, c.Data, env, "driver", "hold", "/"+l.name, "8")
		holder.Line(t, "holds ")
		processes = append(processes, holder, l.start(t, c.Data, env, "driver", "hold", "/"+l.name, "8"))
	}
	harness.Eventually(t, "the waiters", func() bool { return len(waitersBelow(t, observer, "/")) == len(all) })
	var watchers []*harness.Process
	for _, l := range all {
		watchers = append(watchers, l.start(t, c.Data, env, "driver", "observe", "/"+l.name))
		watchers[len(watchers)-1].Line(t, "leader mine")
	}
	places := waitersBelow(t, observer, "/")

	leader.Process.Signal(t, syscall.SIGSTOP)
	time.Sleep(12 * time.Second) // an election and a TTL
	require.Equal(t, places, waitersBelow(t, observer, "/"))
	for _, p := range processes {
		p.Send("")
		p.Line(t, "released")
	}
	for _, p := range watchers {
		harness.Eventually(t, "all leaders", func() bool { return len(p.Lines()) >= 4 })
		require.Equal(t, []string{"leader mine", "leader none", "leader mine", "leader none"}, p.Lines())
	}
}

// clientsThatArePausedCostOneTTL stops a process with ten waiters. When it goes on, they queue again.
func clientsThatArePausedCostOneTTL(t *testing.T, all []installedClient) {
	t.Helper()
	c := harness.StartCluster(t, harness.Options{Nodes: 1})
	rival := c.Client(t)
	for _, l := range all {
		first, err := rival.Acquire(t.Context(), "/hot")
		require.NoError(t, err)
		p := l.start(t, c.Data, nil, "driver", "queue", "/hot")
		harness.Eventually(t, "the waiters", func() bool { return len(waitersBelow(t, rival, "/hot")) == 10 })
		p.Signal(t, syscall.SIGSTOP)
		require.NoError(t, first.Release(t.Context()))
		second, err := rival.Acquire(t.Context(), "/hot")
		require.NoError(t, err)
		require.Equal(t, first.Token()+2, second.Token(), "only one waiter of %s gets the lock", l.name)
		p.Signal(t, syscall.SIGCONT)
		harness.Eventually(t, "the waiters", func() bool { return len(waitersBelow(t, rival, "/hot")) == 10 })
		require.NoError(t, second.Release(t.Context()))
		require.Zero(t, p.Wait(t), p.Output())
	}
}

// clientsGoOnAfterARestore restores a backup that has the session of a holder, but neither that of a leader nor that of its successor.
func clientsGoOnAfterARestore(t *testing.T, all []installedClient) {
	t.Helper()
	c, file := harness.StartCluster(t, harness.Options{Nodes: 1}), filepath.Join(t.TempDir(), "x.backup")
	run, node := operating(t, c), c.Nodes[0]
	each := func(line, role, path string, args ...string) (processes []*harness.Process) {
		for _, l := range all {
			p := l.start(t, c.Data, nil, "driver", append([]string{role, path + l.name}, args...)...)
			if line != "" {
				p.Line(t, line)
			}
			processes = append(processes, p)
		}
		return processes
	}
	saved := each("holds ", "hold", "/saved/", "600")
	run(0, "backup save "+file)
	leaders := each("holds ", "hold", "/later/", "600")
	watchers := each("leader mine", "observe", "/later/")
	successors, observer := each("", "hold", "/later/", "600"), c.Client(t)
	harness.Eventually(t, "the waiters", func() bool { return len(waitersBelow(t, observer, "/later")) == len(all) })

	node.Kill(t)
	c.Wipe(t, node)
	c.Restore(t, node.Name, file)
	node.Start(t)
	for i := range all {
		saved[i].Line(t, "lost session_expired")
		leaders[i].Line(t, "lost session_expired")
		successors[i].Line(t, "holds ")
		successors[i].Send("")
		watchers[i].Line(t, "leader none")
	}
}

// clientsTellOfALossInTime lets the requests of holders hang. A rival still reaches the node, over QUIC.
func clientsTellOfALossInTime(t *testing.T, c *harness.Cluster, all []installedClient) {
	t.Helper()
	const margin = time.Second
	rival := c.Client(t, client.WithTransport("quic"))
	holders, taken := make([]*harness.Process, len(all)), make([]chan time.Time, len(all))
	for i, l := range all {
		holders[i], taken[i] = l.start(t, c.Data, nil, "driver", "hold", "/cut/"+l.name, "4"), make(chan time.Time, 1)
		holders[i].Line(t, "holds ")
		go func() {
			defer close(taken[i])
			if _, err := rival.Acquire(t.Context(), "/cut/"+l.name); err == nil {
				taken[i] <- time.Now()
			}
		}()
	}
	stalls := harness.StartStallMeter(t)
	c.Relay.Block(relay.TCP)
	for i, p := range holders {
		var told, left int64
		_, err := fmt.Sscanf(p.Line(t, "lost "), "not_extended %d %d", &told, &left)
		require.NoError(t, err, p.Output())
		p.Send("")
		if at := <-taken[i]; left > 0 || stalls.Stalled() < margin/2 {
			require.Positive(t, left, "%s was told too late", all[i].name)
			require.Less(t, told+left, at.UnixMilli(), "the validity of %s overlaps that of its rival", all[i].name)
		}
	}
	for _, p := range holders {
		p.Line(t, "failed LockLost")
	}
}

// clientsGiveUpWithoutAQuorum has a timeout that is shorter than a node looks for a leader. That silence is no wait in a queue.
func clientsGiveUpWithoutAQuorum(t *testing.T, all []installedClient) {
	t.Helper()
	c := harness.StartCluster(t, harness.Options{})
	for _, n := range c.Followers(c.WaitLeader(t)) {
		n.Kill(t)
	}
	time.Sleep(4 * time.Second) // until it steps down, the leader also delays GetStatus
	var waiters []*harness.Process
	for _, l := range all {
		waiters = append(waiters, l.start(t, c.Data, nil, "driver", "wait", "/a", "1.2"))
	}
	for _, p := range waiters {
		p.Line(t, "failed Unavailable")
	}
}

// clientsGetThroughWhileBusy uses up the quota of requests. A node then rejects GetStatus, but still extends and releases.
func clientsGetThroughWhileBusy(t *testing.T, all []installedClient) {
	t.Helper()
	c := harness.StartCluster(t, harness.Options{Nodes: 1})
	clientScript(t, c.Data, "lockstep acl quota 'busy-*' --requests 1 --data .")
	observer, holders := c.Client(t), map[string]*harness.Process{}
	for _, l := range all {
		password, _, err := admin.New(observer).IssuePassword(t.Context(), "busy-"+l.name, "", admin.PasswordLimits{})
		require.NoError(t, err)
		holders[password] = l.start(t, c.Data, []string{"LOCKSTEP_PASSWORD=" + password}, "driver", "hold", "/"+l.name, "12")
	}
	own, err := c.Credentials()
	require.NoError(t, err)
	rival := &http.Client{Transport: &http.Transport{TLSClientConfig: own.ClientTLS("http/1.1")}}
	defer rival.CloseIdleConnections()
	for password, p := range holders {
		p.Line(t, "holds ")
		go func() {
			url := "https://:" + password + "@" + c.Nodes[0].Address + "/lockstep.v1.ClusterService/GetStatus"
			for ; t.Context().Err() == nil; time.Sleep(10 * time.Millisecond) {
				if response, err := rival.Post(url, "application/json", strings.NewReader("{}")); err == nil {
					_, _ = io.Copy(io.Discard, response.Body)
					_ = response.Body.Close()
				}
			}
		}()
	}
	time.Sleep(6 * time.Second) // several heartbeats
	for _, p := range holders {
		p.Send("")
		p.Line(t, "released")
	}
	locks, err := observer.ListLocks(t.Context(), "/").Collect()
	require.NoError(t, err)
	require.Empty(t, locks)
}

// clientsKnowOfAnOutage takes the quorum away. Watches say so and tries fail at once, while a release and a patient request go on.
func clientsKnowOfAnOutage(t *testing.T, all []installedClient) {
	t.Helper()
	c := harness.StartCluster(t, harness.Options{})
	var processes []*harness.Process
	for _, l := range all {
		processes = append(processes, l.start(t, c.Data, nil, "driver", "outage", "/"+l.name))
	}
	awaitLines(t, processes, "ready")
	followers := c.Followers(c.WaitLeader(t))
	for _, n := range followers {
		n.Kill(t)
	}
	awaitLines(t, processes, "open")
	followers[0].Start(t)
	awaitLines(t, processes, "closed")
}

func awaitLines(t *testing.T, processes []*harness.Process, line string) {
	t.Helper()
	for _, p := range processes {
		p.Line(t, line)
	}
}

// clientsShareEqualWatches gives 60 watches a quota of 12. That leaves room for listings, and for streams whose end is on its way.
func clientsShareEqualWatches(t *testing.T, all []installedClient) {
	t.Helper()
	const early, count = 200, 4600
	c := harness.StartCluster(t, harness.Options{Nodes: 1})
	clientScript(t, c.Data, "lockstep acl quota '*' --watches 12 --data .")
	writer, err := c.Client(t).NewSession(t.Context())
	require.NoError(t, err)
	var processes []*harness.Process
	for i := range count + 1 {
		_, err := writer.SetValue(t.Context(), "/count", []byte(strconv.Itoa(i)))
		require.NoError(t, err)
		switch {
		case i < len(all):
			processes = append(processes, all[i].start(t, c.Data, nil, "driver", "share", "/count", strconv.Itoa(count)))
		case i < early:
			time.Sleep(10 * time.Millisecond)
		case i == early:
			awaitLines(t, processes, "ready")
		}
	}
	awaitLines(t, processes, "complete")
}
