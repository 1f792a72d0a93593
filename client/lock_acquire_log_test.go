package client_test

import (
	"log/slog"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/internal/clientapi"
	"lockstep/internal/clientext"
	"lockstep/nodes/nodestest"
)

func TestLongWaitLogsTheHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{})
		holder, _ := c.connect(t, func(cfg *clientapi.Config) { cfg.Agent = "importer" })
		_, err := holder.Acquire(t.Context(), "/a")
		require.NoError(t, err)
		var log strings.Builder
		network, _ := c.NewClientHost("operator")
		cfg := clientapi.DefaultConfig(c.Addresses()...)
		cfg.LongWaitThreshold = 10 * time.Second
		cl, err := clientext.New(t.Context(), cfg, clientapi.Deps{
			Network: network, Clocks: c.Clocks(), Rand: rand.New(rand.NewPCG(1, 2)), Logger: slog.New(slog.NewTextHandler(&log, nil)),
		})
		require.NoError(t, err)
		for _, wait := range []time.Duration{9 * time.Second, time.Minute} {
			_, err = cl.Acquire(t.Context(), "/a/b", client.WithWait(wait))
			require.ErrorIs(t, err, client.ErrTimeout)
		}
		require.NoError(t, cl.Close())
		synctest.Wait()
		require.Equal(t, 1, strings.Count(log.String(), "path=/a/b after=10s holders=[importer]"), log.String())
	})
}
