package admin_test

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/clienttest"
	"lockstep/internal/clientapi"
	"lockstep/nodes"
	"lockstep/nodes/audit"
	"lockstep/nodes/backup"
	"lockstep/nodes/nodestest"
)

// A backup includes every write acknowledged before the call, regardless of which node serves it. A
// partitioned node must not serve a stale backup.
func TestBackupIncludesAcknowledgedWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		leader := c.AwaitLeader()
		cl, _ := c.Connect(t)
		session := c.Session(t)
		for i, lagging := range append([]string{""}, c.Followers()...) {
			if lagging != "" {
				c.Isolate(lagging)
				<-c.Clocks().Mono.After(time.Second)
			}
			grant, err := session.Lock("/held").Acquire(t.Context())
			require.NoError(t, err)
			var file bytes.Buffer
			require.NoError(t, admin.New(cl).Backup(t.Context(), &file))
			h, state, err := backup.Read(&file)
			require.NoError(t, err)
			assert.Equal(t, uint64(grant.Token()), h.LastToken, "round %d", i)
			assert.Equal(t, nodestest.DefaultClusterName, h.Cluster)
			assert.NotEqual(t, lagging, h.Node)
			if lagging == "" {
				assert.NotEqual(t, leader, h.Node, "the leader has enough to do")
			}
			assert.EqualValues(t, 1, state.Counts().Grants)
			require.NoError(t, grant.Release(t.Context()))
			if lagging != "" {
				c.Net().HealAll()
				c.AwaitLeader()
			}
		}
	})
}

// limitedWriter simulates a disk that runs out of space.
type limitedWriter struct{ freeBytes int }

var errDiskFull = errors.New("no space left")

func (w *limitedWriter) Write(p []byte) (int, error) {
	w.freeBytes -= len(p)
	if w.freeBytes < 0 {
		return 0, errDiskFull
	}
	return len(p), nil
}

func TestBackupWithoutQuorumOrSpaceFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		cl, _ := c.Connect(t)
		require.ErrorIs(t, admin.New(cl).Backup(t.Context(), &limitedWriter{freeBytes: 100}), errDiskFull)
		require.NoError(t, admin.New(cl).Backup(t.Context(), io.Discard), "the node is ready for the next one")
		for _, name := range c.Followers() {
			c.Crash(name)
		}
		<-c.Clocks().Mono.After(time.Millisecond) // let the last quorum check become stale
		start := c.Clocks().Mono.Now()
		var file bytes.Buffer
		err := admin.New(cl).Backup(t.Context(), &file)
		require.ErrorIs(t, err, client.ErrUnavailable)
		assert.Contains(t, err.Error(), "up to date")
		assert.Zero(t, file.Len())
		assert.Less(t, c.Clocks().Mono.Since(start), time.Minute)
	})
}

// A denied backup is not retried, even though one node is down and has not responded.
func TestRejectedBackupIsNotRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := new(nodestest.MemoryAuditLog)
		c := clienttest.Start(t, nodestest.Config{AuditLog: log, ConfigureNode: func(cfg *nodes.Config) {
			cfg.OperatorPrincipals = []string{"ops"}
		}})
		cl, host := c.ConnectAs(t, "guest")
		c.Crash(c.Followers()[0])
		start := c.Clocks().Mono.Now()
		err := admin.New(cl).Backup(t.Context(), io.Discard)
		require.ErrorIs(t, err, client.ErrNotPermitted)
		var rejected *client.Error
		require.ErrorAs(t, err, &rejected)
		assert.Equal(t, client.ReasonForbidden, rejected.Reason)
		assert.Equal(t, "backup", rejected.Op)
		assert.Less(t, c.Clocks().Mono.Since(start), clientapi.DefaultConfig().RequestTimeout)
		records := log.TakeRecords(audit.ActionRejected)
		require.Len(t, records, 1, "one attempt")
		assert.Equal(t, host, records[0].Host)
	})
}
