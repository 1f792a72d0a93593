//go:build unix

package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/e2e/harness"
	"lockstep/internal/clientconfig"
	"lockstep/transport/certs"
	"lockstep/transport/certs/pki"
)

// envAttackDuration sets the duration of each attack in BenchmarkAttacks. The default is one minute.
const envAttackDuration = "LOCKSTEP_E2E_ATTACK"

// BenchmarkAttacks measures each attack's impact on a well-behaved client in a separate namespace. The baseline
// is a new cluster running alongside a harmless process that uses as much CPU as the attackers. The benchmark
// fails if a node exits, a client request fails, or the cluster is not fully usable afterward.
//
// CPU steal on virtual machines can triple the 99th percentile of either run. The benchmark therefore
// compares only the seconds without steal, and reports the overall ratio separately.
func BenchmarkAttacks(b *testing.B) {
	span := time.Minute
	if text := os.Getenv(envAttackDuration); text != "" {
		var err error
		span, err = time.ParseDuration(text)
		require.NoError(b, err, envAttackDuration)
	}
	for _, a := range attackSpecs {
		b.Run(strings.ReplaceAll(a.name, " ", "-"), func(b *testing.B) {
			for range b.N {
				c := startAttackCluster(b, a)
				victim := c.NewClient(b, principalTLSOptions(c, "other")...)
				stop := func() {}
				if a.targetsGateways {
					stop = startNewClientProbes(b, c)
				}
				var attackers []*harness.Process
				for _, name := range a.attackerNames() {
					attackers = append(attackers, startAttacker(b, c, name, 0))
				}
				time.Sleep(time.Second) // let the attack ramp up
				began, used := time.Now(), totalCPUSeconds(b, attackers)
				during := measureAttackImpact(b, c, victim, span, span/3)
				cores := (totalCPUSeconds(b, attackers) - used) / time.Since(began).Seconds()
				stop()
				for _, p := range attackers {
					require.False(b, p.Exited(), "an attacker has ended: %s", p.Output())
					p.Kill(b)
				}
				checkUsableAfterAttack(b, c, victim)
				for _, n := range c.Nodes { // keep leftover load from skewing the baseline
					n.Process.Kill(b)
				}
				c = startAttackCluster(b, a)
				baselineLoad := startAttacker(b, c, baselineLoadName, cores)
				baseline := measureAttackImpact(b, c, c.NewClient(b, principalTLSOptions(c, "other")...), span/3, span/3)
				baselineLoad.Kill(b)
				b.ReportMetric(milliseconds(during.latencyP50), "ms-p50")
				b.ReportMetric(milliseconds(during.latencyP99), "ms-p99")
				b.ReportMetric(milliseconds(baseline.latencyP99), "ms-p99-beside-harmless")
				b.ReportMetric(float64(during.latencyP99)/float64(baseline.latencyP99), "times-p99")
				b.ReportMetric(float64(during.unfilteredP99)/float64(baseline.unfilteredP99), "times-p99-of-all-seconds")
				b.ReportMetric(cores, "attacker-cores")
				b.ReportMetric(float64(during.peakNodeMemory)/(1<<20), "MiB-node")
				b.ReportMetric(0, "ns/op")
			}
		})
	}
}

// startAttackCluster starts a cluster with an ACL for the attacker, regular clients and an operator.
func startAttackCluster(b *testing.B, a attackSpec) *harness.Cluster {
	b.Helper()
	c := harness.StartCluster(b, harness.Options{EnableRedis: true, ServeArgs: []string{"--redis-anonymous="}})
	rules := [][]string{{"operator", "/", "admin"}, {"other", "/other", "admin"}, {"other", "/redis/0", "acquire"}}
	if a.permissions != "" {
		rules = append(rules, []string{"hostile", "/hostile", a.permissions})
	}
	for _, rule := range rules {
		code, out := c.RunCLI(b, append([]string{"acl", "allow"}, rule...)...)
		require.Zero(b, code, out)
	}
	code, out := c.RunCLI(b, "policy", "/other", "--queue", "priority") // some faults need a policy
	require.Zero(b, code, out)
	ca, err := pki.ReadCA(filepath.Join(c.DataDir, "pki"))
	require.NoError(b, err)
	valid := certs.Validity{IssuedAt: time.Now(), Lifetime: time.Hour}
	for _, principal := range []string{"hostile", "other"} {
		require.NoError(b, pki.IssueClient(ca, filepath.Join(c.DataDir, principal), principal, valid))
	}
	require.NoError(b, pki.IssueNode(ca, filepath.Join(c.DataDir, "hostile"), nonMemberNode, []string{"127.0.0.1"}, valid))
	return c
}

func principalTLSOptions(c *harness.Cluster, principal string) []client.Option {
	file := func(name string) string { return filepath.Join(c.DataDir, principal, name) }
	return []client.Option{client.WithTLSFiles(file(pki.CAFile), file(pki.ClientCertFile), file(pki.ClientKeyFile))}
}

// startAttacker starts a process that attacks until it is killed. cores sets the baseline process's CPU load.
func startAttacker(b *testing.B, c *harness.Cluster, name string, cores float64) *harness.Process {
	b.Helper()
	self, err := os.Executable()
	require.NoError(b, err)
	var addresses, admins, redis []string
	for _, n := range c.Nodes {
		addresses, admins = append(addresses, n.Address), append(admins, n.AdminAddress)
		redis = append(redis, n.RedisAddress)
	}
	p := harness.StartProcess(b, harness.Command{Path: self, Env: []string{
		envHelperRole + "=" + roleAttacker, envLockPath + "=" + name, "LOCKSTEP_DATA=" + filepath.Join(c.DataDir, "hostile"),
		envResourceURL + "=" + strings.Join(addresses, ","), envAdminAddresses + "=" + strings.Join(admins, ","),
		envRedisAddresses + "=" + strings.Join(redis, ","),
		envSessionTTL + "=" + strconv.FormatFloat(cores, 'f', 3, 64), clientconfig.EnvTransport + "=" + string(attackerTransport()),
	}})
	p.WaitLineWithPrefix(b, "attacking")
	return p
}

type attackImpact struct {
	// latencyP50 and latencyP99 exclude seconds with CPU steal.
	latencyP50, latencyP99, unfilteredP99 time.Duration
	peakNodeMemory                        uint64
}

// measureAttackImpact acquires and releases a lock every few milliseconds for the duration span. If less than
// quiet of that time was free of CPU steal, it continues for up to two more minutes.
func measureAttackImpact(b *testing.B, c *harness.Cluster, victim *client.Client, span, quiet time.Duration) (s attackImpact) {
	b.Helper()
	session, err := victim.NewSession(b.Context())
	require.NoError(b, err)
	var all, undisturbed []time.Duration
	for end := time.Now().Add(span); time.Until(end) > 0 || quiet > 0 && time.Since(end) < 2*time.Minute; {
		before, first := cpuStealTime(b), len(all)
		for second := time.Now(); time.Since(second) < time.Second; time.Sleep(5 * time.Millisecond) {
			began := time.Now()
			err := session.Lock(fmt.Sprintf("/other/%d", len(all)%10)).Do(b.Context(), func(context.Context, *client.Grant) error {
				all = append(all, time.Since(began))
				return nil
			})
			require.NoError(b, err, "after %d locks", len(all))
			if len(all)%20 == 0 {
				for _, n := range c.Nodes {
					s.peakNodeMemory = max(s.peakNodeMemory, residentMemory(b, n.Process.Pid()))
				}
			}
		}
		if cpuStealTime(b)-before <= maxStealTime {
			undisturbed, quiet = append(undisturbed, all[first:]...), quiet-time.Second
		}
	}
	require.NoError(b, session.End(b.Context()))
	require.NotEmpty(b, undisturbed, "the host of this virtual machine disturbed every second: measure later")
	slices.Sort(all)
	slices.Sort(undisturbed)
	s.latencyP50, s.latencyP99, s.unfilteredP99 = undisturbed[len(undisturbed)/2], undisturbed[len(undisturbed)*99/100], all[len(all)*99/100]
	return s
}

// maxStealTime is the most CPU steal time in a second that still counts as undisturbed.
const maxStealTime = 40 * time.Millisecond

// cpuStealTime returns the CPU steal time. See proc_stat(5).
func cpuStealTime(b *testing.B) time.Duration {
	b.Helper()
	stat, err := os.ReadFile("/proc/stat")
	require.NoError(b, err)
	ticks, err := strconv.Atoi(strings.Fields(string(stat))[8])
	require.NoError(b, err)
	return time.Duration(ticks) * 10 * time.Millisecond
}

// checkUsableAfterAttack checks that all nodes are running and the cluster is fully usable after an attack.
func checkUsableAfterAttack(b *testing.B, c *harness.Cluster, victim *client.Client) {
	b.Helper()
	for _, n := range c.Nodes {
		require.False(b, n.Process.Exited(), "%s has ended: %s", n.Name, n.Process.Output())
	}
	session, err := victim.NewSession(b.Context())
	require.NoError(b, err)
	grant, err := session.Lock("/other/after", client.WithPersistence()).Acquire(b.Context())
	require.NoError(b, err)
	_, err = grant.SetValue(b.Context(), []byte("others can write values"))
	require.NoError(b, err)
	require.NoError(b, grant.Release(b.Context()))
	require.NoError(b, session.End(b.Context()))
	for _, command := range [][]string{
		{"policy", "/other", "--queue", "fifo"}, {"acl", "quota", "hostile", "--locks", "1000000"}, {"status"},
	} {
		code, out := c.RunCLI(b, command...)
		require.Zero(b, code, "%v: %s", command, out)
	}
}

// totalCPUSeconds returns the processes' total CPU time in seconds.
func totalCPUSeconds(b *testing.B, all []*harness.Process) (used float64) {
	b.Helper()
	for _, p := range all {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.Pid()))
		require.NoError(b, err)
		_, rest, _ := strings.Cut(string(stat), ") ")
		for _, field := range strings.Fields(rest)[11:13] { // utime and stime, in hundredths of a second
			ticks, err := strconv.Atoi(field)
			require.NoError(b, err)
			used += float64(ticks) / 100
		}
	}
	return used
}

// residentMemory returns the resident memory of a process in bytes.
func residentMemory(b *testing.B, pid int) uint64 {
	b.Helper()
	statm, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	require.NoError(b, err)
	pages, err := strconv.ParseUint(strings.Fields(string(statm))[1], 10, 64)
	require.NoError(b, err)
	return pages * uint64(syscall.Getpagesize())
}

func milliseconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

func burnCPU(cores float64) {
	const period = 10 * time.Millisecond
	var all sync.WaitGroup
	for ; cores > 0; cores-- {
		busy := time.Duration(min(cores, 1) * float64(period))
		all.Go(func() {
			for {
				began := time.Now()
				for i := 0; time.Since(began) < busy; i++ {
					_ = i
				}
				time.Sleep(period - busy)
			}
		})
	}
	all.Wait()
}
