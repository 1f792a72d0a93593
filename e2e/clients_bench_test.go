//go:build unix

package e2e

import (
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

const redisCyclesScript = `import redis, sys
lock = redis.Redis.from_url("redis://" + sys.argv[1]).lock("pairs", timeout=30)
for line in sys.stdin:
    for _ in range(int(line)):
        with lock:
            pass
    print("done", flush=True)`

func timeLockCycles(b *testing.B, p *harness.Process, cycles int) time.Duration {
	b.Helper()
	began, before := time.Now(), len(p.Lines())
	p.SendLine(strconv.Itoa(cycles))
	for !slices.Contains(p.Lines()[before:], "done") {
		if p.Exited() {
			b.Fatal(p.Output())
		}
		time.Sleep(2 * time.Millisecond)
	}
	return time.Since(began)
}

// BenchmarkClients compares acquire/release latency in Python and TypeScript with redis-py on the
// leader's plaintext Redis port. It then stops the leader and measures how long each client takes to
// recover once a new leader is serving.
func BenchmarkClients(b *testing.B) {
	const cycles = 300
	c := harness.StartCluster(b, harness.Options{EnableRedis: true})
	leader := c.WaitLeader(b)
	processes := map[string]*harness.Process{
		"redis-py": harness.StartProcess(b,
			harness.Command{Path: "python3", Args: []string{"-c", redisCyclesScript, leader.RedisAddress}}),
	}
	all := []installedClient{installPythonClient(b), installTypeScriptClient(b)}
	for _, l := range all {
		processes[l.language] = l.startProgram(b, c.DataDir, nil, "app", "pairs", "/"+l.language)
	}
	times := map[string][]time.Duration{}
	for b.Loop() {
		for name, p := range processes {
			times[name] = append(times[name], timeLockCycles(b, p, cycles)/cycles)
		}
	}
	for _, l := range all {
		leader, elected := c.WaitLeader(b), make(chan time.Time)
		timeLockCycles(b, processes[l.language], cycles)
		leader.Process.Signal(b, syscall.SIGSTOP)
		go func() {
			for !slices.ContainsFunc(c.Followers(leader), func(n *harness.Node) bool { s := c.NodeStatus(n); return s != nil && s.Serving }) {
				time.Sleep(10 * time.Millisecond)
			}
			elected <- time.Now()
		}()
		timeLockCycles(b, processes[l.language], 1)
		done := time.Now()
		b.ReportMetric(done.Sub(<-elected).Seconds(), l.language+"-s-after-election")
		leader.Process.Signal(b, syscall.SIGCONT)
		c.WaitCaughtUp(b, leader)
	}
	for name, all := range times {
		slices.Sort(all)
		b.ReportMetric(float64(all[len(all)/2].Microseconds()), name+"-µs/pair")
	}
}
