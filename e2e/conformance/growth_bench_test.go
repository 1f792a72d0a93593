//go:build linux

package conformance

import (
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"lockstep/e2e/harness"
)

var growthSize = flag.Int("growth-size", 200, "the smaller size in BenchmarkGrowth")

const growthFactor = 10

// BenchmarkGrowth runs each feature at two sizes. For each phase, it reports how many times more CPU the client
// and the node use at the larger size, and the client's CPU time per item there. A linear phase has a ratio of about 10.
func BenchmarkGrowth(b *testing.B) {
	cluster := harness.StartCluster(b, harness.Options{NodeCount: 1})
	runCount := 0
	for _, row := range growthRows {
		for _, api := range listGrowthAPIs() {
			if row.skips != nil && row.skips(api) {
				continue
			}
			b.Run(row.name+"/"+api.name, func(b *testing.B) {
				driver := api.language.StartDriver(b, "LOCKSTEP_DATA="+cluster.DataDir)
				runAtSize := func(size int) []phaseCost {
					runCount++
					r := &growthRun{
						Client: driver.OpenClient(b, "timeout=60"), api: api, nodePID: cluster.Nodes[0].Process.Pid(),
						path: fmt.Sprint("/growth-", runCount), size: size,
					}
					r.MustAcquire("lock %s", r.path).Release() // opens the session
					row.run(r)
					r.MustCall("close")
					return r.costs
				}
				size := *growthSize
				if row.maxSize > 0 {
					size = min(size, row.maxSize/growthFactor)
				}
				runAtSize(size) // warms up the JIT compiler
				for b.Loop() {
					reportGrowth(b, runAtSize(size), runAtSize(size*growthFactor), size*growthFactor)
				}
			})
		}
	}
}

func reportGrowth(b *testing.B, small, large []phaseCost, largeSize int) {
	b.Helper()
	b.ReportMetric(0, "ns/op")
	for i, cost := range large {
		b.ReportMetric(float64(cost.client)/float64(small[i].client), cost.phase+"-client-ratio")
		b.ReportMetric(float64(cost.node)/float64(small[i].node), cost.phase+"-node-ratio")
		b.ReportMetric(float64(cost.client.Microseconds())/float64(largeSize), cost.phase+"-µs/item")
	}
}

// growthAPI is one API of a client library.
type growthAPI struct {
	name       string
	language   *Language
	isBlocking bool
}

func listGrowthAPIs() (apis []growthAPI) {
	for _, l := range Languages {
		if l.Name == "python" {
			apis = append(apis, growthAPI{name: "python-threads", language: l, isBlocking: true}, growthAPI{name: "asyncio", language: l})
		} else {
			apis = append(apis, growthAPI{name: l.Name, language: l})
		}
	}
	return apis
}

// phaseCost is the CPU time of one phase of a run.
type phaseCost struct {
	phase        string
	client, node time.Duration
}

// growthRun is one run of a row, with its own client and path.
type growthRun struct {
	Client
	api     growthAPI
	nodePID int
	path    string
	size    int
	costs   []phaseCost
}

// cpuTime returns the CPU time of a process. See clock_getcpuclockid(3).
func (r *growthRun) cpuTime(pid int) time.Duration {
	var t unix.Timespec
	require.NoError(r.t, unix.ClockGettime(int32(^pid<<3|2), &t))
	return time.Duration(t.Nano())
}

func (r *growthRun) measure(phase string, work func()) {
	client, node := r.cpuTime(r.process.Pid()), r.cpuTime(r.nodePID)
	work()
	r.costs = append(r.costs, phaseCost{phase, r.cpuTime(r.process.Pid()) - client, r.cpuTime(r.nodePID) - node})
}

// awaitIdle waits until the client and the node have worked off the calls, which emit no event while they wait.
func (r *growthRun) awaitIdle() {
	const window, maxIdleCPU, maxWindows = 100 * time.Millisecond, 5 * time.Millisecond, 50
	totalCPU := func() time.Duration { return r.cpuTime(r.process.Pid()) + r.cpuTime(r.nodePID) }
	r.MustCall("get %s", r.path)
	for range maxWindows {
		before := totalCPU()
		time.Sleep(window)
		if totalCPU()-before < maxIdleCPU {
			return
		}
	}
}

// start starts one call. In the request, PATH is the run's path, SIZE is its size, and INDEX is the index.
func (r *growthRun) start(request string, index int) *DriverCall {
	if r.api.isBlocking {
		request += " blocking"
	}
	return r.StartCall("%s", strings.NewReplacer("PATH", r.path, "SIZE", fmt.Sprint(r.size), "INDEX", fmt.Sprint(index)).Replace(request))
}

// startAll starts one call for each item.
func (r *growthRun) startAll(request string) (calls driverCalls) {
	for i := range r.size {
		calls = append(calls, r.start(request, i))
	}
	return calls
}

type driverCalls []*DriverCall

// expect requires the next event of each call.
func (calls driverCalls) expect(pattern string) driverCalls {
	for _, c := range calls {
		c.Expect(pattern)
	}
	return calls
}

func (calls driverCalls) startFollowUpCalls(request string) (followUps driverCalls) {
	for _, c := range calls {
		followUps = append(followUps, c.StartFollowUpCall(request))
	}
	return followUps
}

func (calls driverCalls) release() {
	calls.startFollowUpCalls("release")
	calls.expect("ok")
}
