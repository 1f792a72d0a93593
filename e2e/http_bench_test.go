//go:build linux

package e2e

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"lockstep/e2e/harness"
)

// BenchmarkHTTPCost compares server CPU time per acquire/release cycle for JSON over HTTP/1.1 and the
// native protocol. Each client has a separate lock and connection to the leader. The protocols
// alternate and use separate clusters to avoid interference. Results are medians, and the last rows
// cover more expensive request paths.
func BenchmarkHTTPCost(b *testing.B) {
	for _, row := range []struct {
		clients int
		variant string
	}{{1, ""}, {16, ""}, {64, ""}, {256, ""}, {64, ",follower"}, {64, ",http2"}} {
		b.Run(fmt.Sprint("clients=", row.clients, row.variant), func(b *testing.B) {
			nativeCluster, httpCluster := harness.StartCluster(b, harness.Options{}), harness.StartCluster(b, harness.Options{})
			node := httpCluster.WaitLeader(b)
			if row.variant == ",follower" {
				node = httpCluster.Followers(node)[0]
			}
			var nativeCycles, httpCycles []func() error
			for i := range row.clients {
				path := fmt.Sprint("/bench/", i)
				nativeCycles = append(nativeCycles, newNativeCycle(b, nativeCluster, path))
				if row.variant == ",http2" {
					httpCycles = append(httpCycles, newHTTPCycle(dialHTTP2(b, httpCluster, node), path))
				} else {
					httpCycles = append(httpCycles, newHTTPCycle(dialLeaseService(b, httpCluster, node).post, path))
				}
				require.NoError(b, httpCycles[i]())
			}
			figures := map[string][]float64{}
			for b.Loop() {
				native, _ := measureCycleCost(b, nativeCluster, nativeCycles)
				byJSON, rate := measureCycleCost(b, httpCluster, httpCycles)
				turn := map[string]float64{"own-µs/pair": native, "json-µs/pair": byJSON, "json/own": byJSON / native, "json-pairs/s": rate}
				for unit, value := range turn {
					figures[unit] = append(figures[unit], value)
				}
			}
			b.ReportMetric(0, "ns/op")
			for unit, values := range figures {
				slices.Sort(values)
				b.ReportMetric(values[len(values)/2], unit)
			}
		})
	}
}

// BenchmarkIdleLeases measures idle server CPU time as the number of leases grows.
func BenchmarkIdleLeases(b *testing.B) {
	c := harness.StartCluster(b, harness.Options{})
	leader, held := c.WaitLeader(b), int64(0)
	for _, leases := range []int64{0, 1, 100_000} {
		var all errgroup.Group
		var next atomic.Int64
		next.Store(held)
		for range min(64, leases) {
			conn := dialLeaseService(b, c, leader)
			all.Go(func() (err error) {
				defer conn.Close()
				for n := next.Add(1); n <= leases && err == nil; n = next.Add(1) {
					_, err = conn.post("Acquire", fmt.Sprintf(`{"path":"/idle/%d","ttlMs":3600000}`, n))
				}
				return err
			})
		}
		require.NoError(b, all.Wait())
		held = leases
		require.EqualValues(b, leases, c.NodeStatus(leader).Leases)
		time.Sleep(15 * time.Second) // let snapshots and audit log writes finish
		before, began := nodeCPUTime(c), time.Now()
		time.Sleep(20 * time.Second)
		b.ReportMetric(100*float64(nodeCPUTime(c)-before)/float64(time.Since(began)), fmt.Sprintf("%%core/%d-leases", leases))
	}
	b.ReportMetric(0, "ns/op")
}

// measureCycleCost runs all clients for three seconds and returns server CPU microseconds per cycle
// and cycles per second.
func measureCycleCost(b *testing.B, c *harness.Cluster, cycles []func() error) (cost, rate float64) {
	b.Helper()
	var all errgroup.Group
	var done atomic.Int64
	before, began := nodeCPUTime(c), time.Now()
	for _, cycle := range cycles {
		all.Go(func() (err error) {
			for ; time.Since(began) < 3*time.Second && err == nil; done.Add(1) {
				err = cycle()
			}
			return err
		})
	}
	require.NoError(b, all.Wait())
	return float64((nodeCPUTime(c) - before).Microseconds()) / float64(done.Load()), float64(done.Load()) / time.Since(began).Seconds()
}

// nodeCPUTime returns the nodes' total CPU time. See clock_getcpuclockid(3).
func nodeCPUTime(c *harness.Cluster) (sum time.Duration) {
	for _, n := range c.Nodes {
		var t unix.Timespec
		_ = unix.ClockGettime(int32(^n.Process.Pid()<<3|2), &t) // a dead node also fails requests
		sum += time.Duration(t.Nano())
	}
	return sum
}

func newNativeCycle(b *testing.B, c *harness.Cluster, path string) func() error {
	b.Helper()
	s, err := c.NewClient(b).NewSession(b.Context())
	require.NoError(b, err)
	lock := s.Lock(path)
	return func() error {
		g, err := lock.Acquire(context.Background())
		if err != nil {
			return err
		}
		return g.Release(context.Background())
	}
}

type leaseHTTPConn struct {
	*tls.Conn
	responseReader *bufio.Reader
}

func dialLeaseService(tb testing.TB, c *harness.Cluster, n *harness.Node) leaseHTTPConn {
	tb.Helper()
	own, err := c.Credentials()
	require.NoError(tb, err)
	conn, err := tls.Dial("tcp", n.Address, own.ClientTLS("http/1.1"))
	require.NoError(tb, err)
	tb.Cleanup(func() { _ = conn.Close() })
	return leaseHTTPConn{conn, bufio.NewReader(conn)}
}

// post sends a request with the same headers as curl.
func (h leaseHTTPConn) post(method, body string) ([]byte, error) {
	_, _ = fmt.Fprintf(h, "POST /lockstep.v1.LeaseService/%s HTTP/1.1\r\nHost: localhost\r\nUser-Agent: bench\r\nAccept: */*\r\n"+
		"Content-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", method, len(body), body) // errors surface on the next read
	return readResponseBody(http.ReadResponse(h.responseReader, nil))
}

type leasePostFunc func(method, body string) ([]byte, error)

func dialHTTP2(b *testing.B, c *harness.Cluster, n *harness.Node) leasePostFunc {
	b.Helper()
	own, err := c.Credentials()
	require.NoError(b, err)
	via := &http.Client{Transport: &http.Transport{TLSClientConfig: own.ClientTLS("h2"), ForceAttemptHTTP2: true}}
	return func(method, body string) ([]byte, error) {
		return readResponseBody(via.Post("https://"+n.Address+"/lockstep.v1.LeaseService/"+method, "application/json", strings.NewReader(body)))
	}
}

func readResponseBody(response *http.Response, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", response.Header.Get("Lockstep-Reason"), body)
	}
	return body, err
}

func newHTTPCycle(post leasePostFunc, path string) func() error {
	return func() error {
		var lease struct{ Secret string }
		body, err := post("Acquire", `{"path":"`+path+`","ttlMs":30000}`)
		if err == nil {
			err = json.Unmarshal(body, &lease)
		}
		if err == nil {
			_, err = post("Release", `{"secret":"`+lease.Secret+`"}`)
		}
		return err
	}
}
