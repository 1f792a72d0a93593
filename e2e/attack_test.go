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

// envAttack sets the duration of each attack in BenchmarkAttacks. The default is one minute.
const envAttack = "LOCKSTEP_E2E_ATTACK"

// BenchmarkAttacks measures each attack's impact on a well-behaved client in a separate namespace. The baseline
// is a new cluster running alongside a harmless process that uses as much CPU as the attackers. The benchmark
// fails if a node exits, a client request fails, or the cluster is not fully usable afterward.
//
// CPU steal on virtual machines can triple the 99th percentile of either run. The benchmark therefore
// compares only the seconds without steal, and reports the overall ratio separately.
func BenchmarkAttacks(b *testing.B) {
	span := time.Minute
	if text := os.Getenv(envAttack); text != "" {
		var err error
		span, err = time.ParseDuration(text)
		require.NoError(b, err, envAttack)
	}
	for _, a := range attacks {
		b.Run(strings.ReplaceAll(a.name, " ", "-"), func(b *testing.B) {
			for range b.N {
				c := attacked(b, a)
				others := c.Client(b, as(c, "other")...)
				stop := func() {}
				if a.gateways {
					stop = newcomers(b, c)
				}
				var attackers []*harness.Process
				for _, name := range a.processes() {
					attackers = append(attackers, attacker(b, c, name, 0))
				}
				time.Sleep(time.Second) // let the attack ramp up
				began, used := time.Now(), processorTime(b, attackers)
				during := measure(b, c, others, span, span/3)
				share := (processorTime(b, attackers) - used) / time.Since(began).Seconds()
				stop()
				for _, p := range attackers {
					require.False(b, p.Ended(), "an attacker has ended: %s", p.Output())
					p.Kill(b)
				}
				afterwards(b, c, others)
				for _, n := range c.Nodes { // keep leftover load from skewing the baseline
					n.Process.Kill(b)
				}
				c = attacked(b, a)
				harmless := attacker(b, c, harmless, share)
				beside := measure(b, c, c.Client(b, as(c, "other")...), span/3, span/3)
				harmless.Kill(b)
				b.ReportMetric(milliseconds(during.p50), "ms-p50")
				b.ReportMetric(milliseconds(during.p99), "ms-p99")
				b.ReportMetric(milliseconds(beside.p99), "ms-p99-beside-harmless")
				b.ReportMetric(float64(during.p99)/float64(beside.p99), "times-p99")
				b.ReportMetric(float64(during.p99OfAll)/float64(beside.p99OfAll), "times-p99-of-all-seconds")
				b.ReportMetric(share, "attacker-cores")
				b.ReportMetric(float64(during.memory)/(1<<20), "MiB-node")
				b.ReportMetric(0, "ns/op")
			}
		})
	}
}

// attacked starts a cluster with an ACL for the attacker, regular clients and an operator.
func attacked(b *testing.B, a attack) *harness.Cluster {
	b.Helper()
	c := harness.StartCluster(b, harness.Options{Redis: true, Serve: []string{"--redis-anonymous="}})
	rules := [][]string{{"operator", "/", "admin"}, {"other", "/other", "admin"}, {"other", "/redis/0", "acquire"}}
	if a.permissions != "" {
		rules = append(rules, []string{"hostile", "/hostile", a.permissions})
	}
	for _, rule := range rules {
		code, out := c.Run(b, append([]string{"acl", "allow"}, rule...)...)
		require.Zero(b, code, out)
	}
	code, out := c.Run(b, "policy", "/other", "--queue", "priority") // some faults need a policy
	require.Zero(b, code, out)
	ca, err := pki.ReadCA(filepath.Join(c.Data, "pki"))
	require.NoError(b, err)
	valid := certs.Validity{IssuedAt: time.Now(), Lifetime: time.Hour}
	for _, principal := range []string{"hostile", "other"} {
		require.NoError(b, pki.IssueClient(ca, filepath.Join(c.Data, principal), principal, valid))
	}
	require.NoError(b, pki.IssueNode(ca, filepath.Join(c.Data, "hostile"), noMember, []string{"127.0.0.1"}, valid))
	return c
}

// as returns client options that authenticate as principal.
func as(c *harness.Cluster, principal string) []client.Option {
	file := func(name string) string { return filepath.Join(c.Data, principal, name) }
	return []client.Option{client.WithTLSFiles(file(pki.CAFile), file(pki.ClientFile), file(pki.ClientKeyFile))}
}

// attacker starts a process that attacks until it is killed. cores sets the baseline process's CPU load.
func attacker(b *testing.B, c *harness.Cluster, name string, cores float64) *harness.Process {
	b.Helper()
	self, err := os.Executable()
	require.NoError(b, err)
	var addresses, admins, redis []string
	for _, n := range c.Nodes {
		addresses, admins = append(addresses, n.Address), append(admins, n.Admin)
		redis = append(redis, n.Redis)
	}
	p := harness.Start(b, harness.Command{Path: self, Env: []string{
		envRole + "=" + roleAttacker, envPath + "=" + name, "LOCKSTEP_DATA=" + filepath.Join(c.Data, "hostile"),
		envResource + "=" + strings.Join(addresses, ","), envAdmins + "=" + strings.Join(admins, ","), envRedis + "=" + strings.Join(redis, ","),
		envTTL + "=" + strconv.FormatFloat(cores, 'f', 3, 64), clientconfig.EnvTransport + "=" + string(attackersTransport()),
	}})
	p.Line(b, "attacking")
	return p
}

// attackImpact records an attack's impact on other clients.
type attackImpact struct {
	// p50 and p99 exclude seconds with CPU steal.
	p50, p99, p99OfAll time.Duration
	// memory is the highest memory usage of any node.
	memory uint64
}

// measure acquires and releases a lock every few milliseconds for the duration span. If less than
// quiet of that time was free of CPU steal, it continues for up to two more minutes.
func measure(b *testing.B, c *harness.Cluster, others *client.Client, span, quiet time.Duration) (s attackImpact) {
	b.Helper()
	session, err := others.NewSession(b.Context())
	require.NoError(b, err)
	var all, undisturbed []time.Duration
	for end := time.Now().Add(span); time.Until(end) > 0 || quiet > 0 && time.Since(end) < 2*time.Minute; {
		before, first := stolen(b), len(all)
		for second := time.Now(); time.Since(second) < time.Second; time.Sleep(5 * time.Millisecond) {
			began := time.Now()
			err := session.Lock(fmt.Sprintf("/other/%d", len(all)%10)).Do(b.Context(), func(context.Context, *client.Grant) error {
				all = append(all, time.Since(began))
				return nil
			})
			require.NoError(b, err, "after %d locks", len(all))
			if len(all)%20 == 0 {
				for _, n := range c.Nodes {
					s.memory = max(s.memory, memoryOf(b, n.Process.Pid()))
				}
			}
		}
		if stolen(b)-before <= mostStolen {
			undisturbed, quiet = append(undisturbed, all[first:]...), quiet-time.Second
		}
	}
	require.NoError(b, session.End(b.Context()))
	require.NotEmpty(b, undisturbed, "the host of this virtual machine disturbed every second: measure later")
	slices.Sort(all)
	slices.Sort(undisturbed)
	s.p50, s.p99, s.p99OfAll = undisturbed[len(undisturbed)/2], undisturbed[len(undisturbed)*99/100], all[len(all)*99/100]
	return s
}

// mostStolen is the maximum steal time for a second to be considered undisturbed.
const mostStolen = 40 * time.Millisecond

// stolen returns the CPU steal time. See proc_stat(5).
func stolen(b *testing.B) time.Duration {
	b.Helper()
	stat, err := os.ReadFile("/proc/stat")
	require.NoError(b, err)
	ticks, err := strconv.Atoi(strings.Fields(string(stat))[8])
	require.NoError(b, err)
	return time.Duration(ticks) * 10 * time.Millisecond
}

// afterwards checks that all nodes are running and the cluster is fully usable after an attack.
func afterwards(b *testing.B, c *harness.Cluster, others *client.Client) {
	b.Helper()
	for _, n := range c.Nodes {
		require.False(b, n.Process.Ended(), "%s has ended: %s", n.Name, n.Process.Output())
	}
	session, err := others.NewSession(b.Context())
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
		code, out := c.Run(b, command...)
		require.Zero(b, code, "%v: %s", command, out)
	}
}

// processorTime returns the processes' total CPU time in seconds.
func processorTime(b *testing.B, all []*harness.Process) (used float64) {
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

// memoryOf returns the resident memory of a process in bytes.
func memoryOf(b *testing.B, pid int) uint64 {
	b.Helper()
	statm, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	require.NoError(b, err)
	pages, err := strconv.ParseUint(strings.Fields(string(statm))[1], 10, 64)
	require.NoError(b, err)
	return pages * uint64(syscall.Getpagesize())
}

func milliseconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// burn uses as much CPU time as the given number of cores.
func burn(cores float64) {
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
