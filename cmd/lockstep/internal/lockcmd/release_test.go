package lockcmd

import (
	"context"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/clienttest"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/nodes/nodestest"
)

func TestForceReleaseSharesCommitsAmongHolders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const holders = 300
		ctx := t.Context()
		c, _ := clienttest.Start(t, nodestest.Config{}).Connect(t)
		for range holders {
			_, err := c.AcquireLease(ctx, client.LeaseRequest{Path: "/a", TTL: time.Hour}, client.WithMode(client.ModeShared))
			require.NoError(t, err)
		}
		commitIndex := func() uint64 {
			status, err := admin.New(c).Status(ctx, c.Home().Endpoints()[0])
			require.NoError(t, err)
			return status.CommitIndex
		}
		before := commitIndex()
		released, err := forceRelease(ctx, cli.Output{Stdout: io.Discard, Stderr: io.Discard}, c, "/a", releaseFlags{skipHolderWait: true})
		require.NoError(t, err)
		require.Len(t, released, holders)
		require.False(t, slices.ContainsFunc(released, isStillHeld))
		require.True(t, released[0].IsForced)
		require.NotEmpty(t, released[0].Holder, "the lease has ended, but its process may still be running")
		require.Less(t, commitIndex()-before, uint64(holders/2))
		lock, _, err := c.GetLock(ctx, "/a")
		require.NoError(t, err)
		require.Empty(t, lock.Holders)
	})
}

func TestInterruptedForceReleaseReportsProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const holders = 500
		c, _ := clienttest.Start(t, nodestest.Config{}).Connect(t)
		for range holders {
			_, err := c.AcquireLease(t.Context(), client.LeaseRequest{Path: "/a", TTL: time.Hour}, client.WithMode(client.ModeShared))
			require.NoError(t, err)
		}
		ctx, interrupt := context.WithCancel(t.Context())
		go func() {
			defer interrupt()
			for {
				if lock, _, err := c.GetLock(ctx, "/a"); err != nil || len(lock.Holders) < holders-100 {
					return
				}
			}
		}()
		var stderr strings.Builder
		_, err := forceRelease(ctx, cli.Output{Stdout: io.Discard, Stderr: &stderr}, c, "/a", releaseFlags{skipHolderWait: true})
		require.ErrorIs(t, err, context.Canceled)
		require.Regexp(t, `stopped early after revoking at least \d+ of 500 grants`, stderr.String())
	})
}
