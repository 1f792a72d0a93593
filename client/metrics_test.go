package client_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/attribute"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/clienttest"
	"lockstep/client/members"
	"lockstep/internal/clientapi"
	"lockstep/internal/clientext"
	"lockstep/nodes/nodestest"
)

type meteredCluster struct {
	*clienttest.Cluster
	reader   *sdkmetric.ManualReader
	provider *sdkmetric.MeterProvider
}

func startMeteredCluster(t *testing.T) meteredCluster {
	t.Helper()
	reader := sdkmetric.NewManualReader()
	return meteredCluster{clienttest.Start(t, nodestest.Config{}), reader, sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader))}
}

func (m meteredCluster) connect(t *testing.T) (c *client.Client, host string) {
	t.Helper()
	network, host := m.NewClientHost("operator")
	c, err := clientext.New(t.Context(), clientapi.DefaultConfig(m.Addresses()...), clientapi.Deps{
		Network: network, Clocks: m.Clocks(), Rand: rand.New(rand.NewPCG(1, rand.Uint64())), MeterProvider: m.provider,
	})
	require.NoError(t, err)
	t.Cleanup(func() {
		_ = c.Close()
		m.Sleep(time.Minute) // let its session end
	})
	return c, host
}

// collect returns the series whose names contain filter. A histogram is reported as its count and its sum in whole seconds.
func (m meteredCluster) collect(t *testing.T, filter string) map[string]string {
	t.Helper()
	var data metricdata.ResourceMetrics
	require.NoError(t, m.reader.Collect(t.Context(), &data))
	series := map[string]string{}
	add := func(name string, attributes attribute.Set, value string) {
		key := strings.NewReplacer("lockstep.client.", "", "lockstep.", "").Replace(name + " " + attributes.Encoded(attribute.DefaultEncoder()))
		if strings.Contains(key, filter) {
			series[key] = value
		}
	}
	for _, metric := range data.ScopeMetrics[0].Metrics {
		switch data := metric.Data.(type) {
		case metricdata.Sum[int64]:
			for _, p := range data.DataPoints {
				add(metric.Name, p.Attributes, fmt.Sprint(p.Value))
			}
		case metricdata.Histogram[float64]:
			for _, p := range data.DataPoints {
				add(metric.Name, p.Attributes, fmt.Sprintf("%d in %.0fs", p.Count, p.Sum))
			}
		}
	}
	return series
}

func TestMetricsRecordEachCallOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, ctx := startMeteredCluster(t), t.Context()
		c, _ := cluster.connect(t)
		require.NoError(t, c.Do(ctx, "/orders/1", func(_ context.Context, g *client.Grant) error {
			_, err := c.Acquire(ctx, "/orders/1", client.WithWait(0))
			require.ErrorIs(t, err, client.ErrHeld)
			_, err = c.Acquire(ctx, "/orders/1", client.WithWait(3*time.Second))
			require.ErrorIs(t, err, client.ErrTimeout)
			return c.Do(ctx, "/orders/1", func(context.Context, *client.Grant) error { return nil }, client.Within(g), client.Reentrant())
		}))
		_, err := c.Acquire(ctx, "no-slash")
		require.ErrorIs(t, err, client.ErrInvalid)
		canceledCtx, cancel := context.WithCancel(ctx)
		cancel()
		_, err = c.Acquire(canceledCtx, "no-slash") // the server never validates this path
		require.ErrorIs(t, err, context.Canceled)

		both, err := mustOpenSession(t, c).Locks([]client.LockRequest{{Path: "/pair/a"}, {Path: "/pair/b"}}).Acquire(ctx)
		require.NoError(t, err)
		for _, path := range []string{"/pair/a", "/pair/b"} {
			_, err = admin.New(c).Revoke(ctx, path, both.ForPath(path).Token())
			require.NoError(t, err)
		}
		cluster.Sleep(2 * time.Second)
		require.ErrorIs(t, both.Release(ctx), client.ErrLost)

		me, err := members.Join(ctx, c, "/group", "a", []byte("x"))
		require.NoError(t, err)
		require.NoError(t, me.Leave(ctx))
		open, err := c.Acquire(ctx, "/closed")
		require.NoError(t, err)
		require.NoError(t, c.Close())
		require.ErrorIs(t, open.Release(ctx), client.ErrLost)

		require.Equal(t, map[string]string{
			"wait.duration namespace=/orders,outcome=acquired":    "1 in 0s",
			"wait.duration namespace=/orders,outcome=failed":      "2 in 3s",
			"acquire.failures namespace=/orders,reason=held":      "1",
			"acquire.failures namespace=/orders,reason=timed_out": "1",
			"hold.duration namespace=/orders":                     "1 in 3s",
			"wait.duration namespace=other,outcome=failed":        "2 in 0s",
			"acquire.failures namespace=other,reason=canceled":    "1",
			"acquire.failures namespace=other,reason=other":       "1",
			"wait.duration namespace=/pair,outcome=acquired":      "1 in 0s",
			"hold.duration namespace=/pair":                       "1 in 2s",
			"losses namespace=/pair":                              "1",
			"wait.duration namespace=/closed,outcome=acquired":    "1 in 0s",
			"hold.duration namespace=/closed":                     "1 in 4s", // Close waits for the stop margin
		}, cluster.collect(t, ""))
	})
}

func TestMetricNamespacesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := startMeteredCluster(t)
		c, _ := cluster.connect(t)
		for i := range 60 {
			require.NoError(t, c.Do(t.Context(), fmt.Sprint("/order-", i), func(context.Context, *client.Grant) error { return nil }))
		}
		holds := cluster.collect(t, "hold.duration")
		require.Len(t, holds, 51)
		require.Regexp(t, "^10 in", holds["hold.duration namespace=other"])
	})
}

func TestStateMetricCountsClientsAndIgnoresElections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := startMeteredCluster(t)
		steady, _ := cluster.connect(t)
		_, host := cluster.connect(t)
		expect := func(connected, disconnected string) {
			require.Equal(t, map[string]string{
				"connection.state state=connecting": "0", "connection.state state=connected": connected,
				"connection.state state=disconnected": disconnected,
			}, cluster.collect(t, "state"))
		}
		expect("2", "0")
		states := make(chan client.ConnectionState, 10)
		go func() {
			defer close(states)
			for state := range steady.ConnectionStates(t.Context()) {
				states <- state
			}
		}()
		for _, node := range cluster.Names() {
			cluster.Net().Partition(host, node)
		}
		cluster.Sleep(5500 * time.Millisecond)
		expect("1", "1")
		cluster.Net().HealAll()
		cluster.Crash(cluster.AwaitLeader())
		cluster.Sleep(20 * time.Second)
		expect("2", "0")
		require.NoError(t, steady.Close())
		expect("1", "0")
		require.Equal(t, []client.ConnectionState{client.StateConnected, client.StateClosed}, []client.ConnectionState{<-states, <-states})
	})
}
