package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/e2e/harness"
)

// outageFault injects one fault into a cluster. Most faults last until the benchmark ends.
type outageFault func(b *testing.B, c *harness.Cluster, leader, follower *harness.Node)

var outageFaults = []struct {
	name        string
	injectFault outageFault
}{
	{"none", dropPackets()},
	{"leader-killed", killLeader},
	{"leader-paused", func(b *testing.B, _ *harness.Cluster, leader, _ *harness.Node) {
		leader.Process.Signal(b, syscall.SIGSTOP)
	}},
	{"leader-partitioned", dropPackets("ip saddr LEADER", "ip daddr LEADER")},
	{"leader-cannot-send", dropPackets("ip saddr LEADER")},
	{"leader-cannot-receive", dropPackets("ip daddr LEADER")},
	{"leader-reaches-only-clients", dropPackets("ip saddr LEADER ip daddr != CLIENTS", "ip daddr LEADER ip saddr != CLIENTS")},
	{"leader-loses-large-packets", dropPackets("ip saddr LEADER meta length > 600", "ip daddr LEADER meta length > 600")},
	{"leader-cannot-send-large-packets", dropPackets("ip saddr LEADER meta length > 600")},
	{"leader-loses-10-percent", dropPackets("ip saddr LEADER numgen random mod 10 0", "ip daddr LEADER numgen random mod 10 0")},
	{"leader-udp-blocked", dropPackets("ip saddr LEADER meta l4proto udp", "ip daddr LEADER meta l4proto udp")},
	{"leader-disk-slow", func(b *testing.B, _ *harness.Cluster, leader, _ *harness.Node) { delayDiskSyncs(b, "300ms", leader) }},
	{"leader-disk-stalled", func(b *testing.B, _ *harness.Cluster, leader, _ *harness.Node) { delayDiskSyncs(b, "60s", leader) }},
	{"follower-killed", killFollower},
	{"follower-loses-large-packets", dropPackets("ip saddr FOLLOWER meta length > 600", "ip daddr FOLLOWER meta length > 600")},
	{"follower-disk-slow", func(b *testing.B, _ *harness.Cluster, _, follower *harness.Node) {
		delayDiskSyncs(b, "700ms", follower)
	}},
	{"link-to-follower-cut", dropPackets("ip saddr LEADER ip daddr FOLLOWER", "ip saddr FOLLOWER ip daddr LEADER")},
	{"link-to-clients-cut", dropPackets("ip saddr LEADER ip daddr CLIENTS", "ip saddr CLIENTS ip daddr LEADER")},
	{"link-from-clients-loses-large-packets", dropPackets("ip saddr CLIENTS ip daddr LEADER meta length > 600")},
	{"all-udp-blocked", dropPackets("meta l4proto udp")},
	{"all-mtu-1400", func(b *testing.B, _ *harness.Cluster, _, _ *harness.Node) {
		configureNetwork(b, "ip link set lo mtu 1400")
	}},
	{"all-disks-slow", func(b *testing.B, c *harness.Cluster, _, _ *harness.Node) { delayDiskSyncs(b, "500ms", c.Nodes...) }},
}

type outageScenario struct {
	name string
	// syncDelay, if not empty, slows down one follower's disk before the fault, or every disk if
	// areAllDisksSlow is set. The fault never targets that one follower.
	syncDelay       string
	areAllDisksSlow bool
	// warmupTime is how long the clients run before the fault, and faultWindow is how long they run
	// after it.
	warmupTime, faultWindow time.Duration
	workload                outageWorkload
	injectFault             outageFault
}

// outageWorkload is the size of the value that a client writes, and its pause between cycles.
type outageWorkload struct {
	valueBytes int
	cycleDelay time.Duration
}

var (
	// largeWriteWorkload needs full-size packets.
	largeWriteWorkload = outageWorkload{3000, 100 * time.Millisecond}
	// smallWriteWorkload adds up to about 200 writes per second.
	smallWriteWorkload = outageWorkload{16, 230 * time.Millisecond}
)

// slowDiskWindow leaves time for a slow recovery, and then for a session TTL to elapse under the new leader.
const slowDiskWindow = 35 * time.Second

// slowDiskScenarios combine a lasting degradation with a later fault.
var slowDiskScenarios = []outageScenario{
	{
		name: "slow-follower-then-leader-killed", syncDelay: "400ms",
		warmupTime: 3 * time.Second, faultWindow: slowDiskWindow, workload: largeWriteWorkload, injectFault: killLeader,
	},
	{
		name: "slow-disks-then-leader-paused", syncDelay: "400ms", areAllDisksSlow: true,
		warmupTime: 3 * time.Second, faultWindow: slowDiskWindow, workload: largeWriteWorkload, injectFault: pauseLeaderBriefly,
	},
	{
		name: "slow-follower-then-other-killed", syncDelay: "200ms",
		warmupTime: 20 * time.Second, faultWindow: slowDiskWindow, workload: smallWriteWorkload, injectFault: killFollower,
	},
}

// BenchmarkOutage injects each fault into three nodes with default settings, while 16 clients each
// hold one lock, and keep acquiring another, writing a value and releasing it. It reports:
//
//	outage-s    the longest time that any client waited for a successful request
//	settled-ms  the median request time near the end, with the fault still in place
//	elections   by how much the Raft term rose
//	lost        held locks that their clients reported as lost
//	failed      requests that failed
//	expired     sessions that the cluster expired; only a leader can do so
//	writes/s    the request rate before the fault
//
// It changes the firewall and the MTU, so it runs only in a new network namespace: use `make bench-outage`.
func BenchmarkOutage(b *testing.B) {
	if !inNewNetworkNamespace() {
		b.Skip("needs its own network namespace; run make bench-outage")
	}
	var scenarios []outageScenario
	for _, fault := range outageFaults {
		// Each fault lasts longer than the default session TTL.
		scenarios = append(scenarios, outageScenario{
			name: fault.name, warmupTime: 2 * time.Second, faultWindow: 11 * time.Second,
			workload: largeWriteWorkload, injectFault: fault.injectFault,
		})
	}
	for _, s := range append(scenarios, slowDiskScenarios...) {
		b.Run(s.name, func(b *testing.B) { measureOutage(b, s) })
	}
}

// inNewNetworkNamespace detects a new network namespace, in which even the loopback interface is down.
var inNewNetworkNamespace = sync.OnceValue(func() bool {
	all, err := net.Interfaces()
	return err == nil && !slices.ContainsFunc(all, func(i net.Interface) bool { return i.Flags&net.FlagUp != 0 })
})

func measureOutage(b *testing.B, s outageScenario) {
	const settled = 3 * time.Second
	configureNetwork(b, "ip link set lo up mtu 1500")
	c := harness.StartCluster(b, harness.Options{SeparateIPs: true})
	load := startOutageLoad(b, c, s.workload)
	defer load.stop()
	slowFollower := s.slowDownDisks(b, c)
	load.drainLatencies()
	<-time.After(s.warmupTime)
	rate := float64(len(load.drainLatencies())) / s.warmupTime.Seconds()

	leader := c.WaitLeader(b)
	require.NotSame(b, slowFollower, leader, "the slow follower became the leader before the fault")
	follower, bystander := c.Followers(leader)[0], c.Followers(leader)[1]
	if follower == slowFollower {
		follower, bystander = bystander, follower
	}
	before := c.NodeStatus(bystander)
	require.NotNil(b, before)

	load.drainLatencies()
	s.injectFault(b, c, leader, follower)
	<-time.After(s.faultWindow - settled)
	early := load.drainLatencies()
	<-time.After(settled)
	load.stop()
	late := load.drainLatencies()

	after := c.NodeStatus(bystander)
	require.NotNil(b, after)
	require.NotEmpty(b, late)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(slices.Max(slices.Concat(early, late)).Seconds(), "outage-s")
	b.ReportMetric(1000*late[len(late)/2].Seconds(), "settled-ms")
	b.ReportMetric(float64(after.Term-before.Term), "elections")
	b.ReportMetric(float64(load.lostLocks.Load()), "lost")
	b.ReportMetric(float64(len(load.failures)), "failed")
	b.ReportMetric(countExpiredSessions(b, c), "expired")
	b.ReportMetric(rate, "writes/s")
	if len(load.failures) > 0 {
		b.Log("first failed request:", load.failures[0])
	}
	if testing.Verbose() {
		for _, n := range c.Nodes {
			b.Logf("log of %s:\n%s", n.Name, n.Process.Output())
		}
	}
}

// slowDownDisks applies the scenario's syncDelay. It returns the slow node if there is exactly one.
func (s outageScenario) slowDownDisks(b *testing.B, c *harness.Cluster) *harness.Node {
	b.Helper()
	if s.syncDelay == "" {
		return nil
	}
	if s.areAllDisksSlow {
		delayDiskSyncs(b, s.syncDelay, c.Nodes...)
		return nil
	}
	follower := c.Followers(c.WaitLeader(b))[0]
	delayDiskSyncs(b, s.syncDelay, follower)
	return follower
}

var expiredSessionsMetric = regexp.MustCompile(`(?m)^lockstep_sessions_ended_total\{reason="expired"\} (\S+)$`)

// countExpiredSessions adds up the sessions that each node expired as the leader. It skips nodes that
// are down or paused.
func countExpiredSessions(b *testing.B, c *harness.Cluster) (expired float64) {
	b.Helper()
	web, responded := http.Client{Timeout: 2 * time.Second}, 0
	for _, n := range c.Nodes {
		request, err := http.NewRequestWithContext(b.Context(), http.MethodGet, "http://"+n.AdminAddress+"/metrics", nil)
		require.NoError(b, err)
		response, err := web.Do(request)
		if err != nil {
			continue
		}
		metrics, err := io.ReadAll(response.Body)
		require.NoError(b, errors.Join(err, response.Body.Close()))
		match := expiredSessionsMetric.FindSubmatch(metrics)
		require.NotNil(b, match, "%s does not report expired sessions", n.Name)
		count, err := strconv.ParseFloat(string(match[1]), 64)
		require.NoError(b, err)
		expired += count
		responded++
	}
	require.Greater(b, responded, len(c.Nodes)/2, "too few nodes returned their metrics")
	return expired
}

// outageLoad sends requests, and records how long they take.
type outageLoad struct {
	outageWorkload
	cancel    context.CancelFunc
	workers   sync.WaitGroup
	lostLocks atomic.Int64

	mu        sync.Mutex
	latencies []time.Duration
	failures  []error
}

// startOutageLoad starts the clients. The caller must call stop.
func startOutageLoad(b *testing.B, c *harness.Cluster, w outageWorkload) *outageLoad {
	b.Helper()
	const clients = 16
	ctx, cancel := context.WithCancel(b.Context())
	l := &outageLoad{outageWorkload: w, cancel: cancel}
	for i := range clients {
		cl := c.NewClient(b)
		grant, err := cl.Acquire(b.Context(), fmt.Sprint("/held/", i))
		require.NoError(b, err)
		valid := grant.Context()
		l.workers.Go(func() {
			l.runClient(ctx, cl, fmt.Sprint("/cycled/", i))
			if valid.Err() != nil {
				l.lostLocks.Add(1)
			}
			_ = grant.Release(ctx) // this and Close fail if the outage has not ended
			_ = cl.Close()
		})
	}
	return l
}

func (l *outageLoad) stop() {
	l.cancel()
	l.workers.Wait()
}

func (l *outageLoad) runClient(ctx context.Context, c *client.Client, path string) {
	value := make([]byte, l.valueBytes)
	var waitingSince time.Time
	for ; ctx.Err() == nil; <-time.After(l.cycleDelay) {
		var grant *client.Grant
		l.measureRequest(ctx, &waitingSince, func() (err error) {
			grant, err = c.Acquire(ctx, path)
			return err
		})
		if grant == nil {
			continue
		}
		l.measureRequest(ctx, &waitingSince, func() error {
			_, err := grant.SetValue(ctx, value)
			return err
		})
		l.measureRequest(ctx, &waitingSince, func() error { return grant.Release(ctx) })
	}
}

// measureRequest records the latency of a request. A failure does not end an outage, so waitingSince carries
// its start time over to the client's next request. Requests interrupted by the end of the benchmark
// are included, because they may have been stuck.
func (l *outageLoad) measureRequest(ctx context.Context, waitingSince *time.Time, request func() error) {
	if waitingSince.IsZero() {
		*waitingSince = time.Now()
	}
	stopped := ctx.Err() != nil
	err := request()
	if stopped {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.latencies = append(l.latencies, time.Since(*waitingSince))
	if err == nil {
		*waitingSince = time.Time{}
	} else if ctx.Err() == nil {
		l.failures = append(l.failures, err)
	}
}

// drainLatencies returns the latencies since the last call, sorted.
func (l *outageLoad) drainLatencies() []time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	taken := l.latencies
	l.latencies = nil
	slices.Sort(taken)
	return taken
}

func killLeader(b *testing.B, _ *harness.Cluster, leader, _ *harness.Node) {
	b.Helper()
	leader.Kill(b)
}

func killFollower(b *testing.B, _ *harness.Cluster, _, follower *harness.Node) {
	b.Helper()
	follower.Kill(b)
}

func pauseLeaderBriefly(b *testing.B, _ *harness.Cluster, leader, _ *harness.Node) {
	b.Helper()
	leader.Process.Signal(b, syscall.SIGSTOP)
	<-time.After(2 * time.Second)
	leader.Process.Signal(b, syscall.SIGCONT)
}

// dropPackets drops packets that match any of the nftables expressions. They are dropped on arrival,
// so the sender gets no error.
func dropPackets(matches ...string) outageFault {
	return func(b *testing.B, _ *harness.Cluster, leader, follower *harness.Node) {
		host := func(n *harness.Node) string { return netip.MustParseAddrPort(n.Address).Addr().String() }
		hosts := strings.NewReplacer("LEADER", host(leader), "FOLLOWER", host(follower), "CLIENTS", "127.0.0.1")
		commands := []string{"nft add table ip fault", "add chain ip fault input { type filter hook input priority 0 ; }"}
		for _, match := range matches {
			commands = append(commands, "add rule ip fault input "+hosts.Replace(match)+" drop")
		}
		configureNetwork(b, strings.Join(commands, " ; "))
		b.Cleanup(func() { configureNetwork(b, "nft delete table ip fault") })
	}
}

func configureNetwork(b *testing.B, command string) {
	b.Helper()
	args := strings.Fields(command)
	output, err := exec.Command(args[0], args[1:]...).CombinedOutput()
	require.NoError(b, err, "%s: %s", command, output)
}

func delayDiskSyncs(b *testing.B, delay string, nodes ...*harness.Node) {
	b.Helper()
	strace, err := exec.LookPath("strace")
	require.NoError(b, err)
	var tracers []*harness.Process
	for _, n := range nodes {
		tracers = append(tracers, harness.StartProcess(b, harness.Command{Path: strace, Args: []string{
			"-f", "-o", "/dev/null", "-e", "trace=fsync,fdatasync", "-e", "inject=fsync,fdatasync:delay_enter=" + delay,
			"-p", strconv.Itoa(n.Process.Pid()),
		}}))
	}
	for _, tracer := range tracers {
		tracer.WaitLineWithPrefix(b, strace+": Process")
	}
}
