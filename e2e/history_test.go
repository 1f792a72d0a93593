//go:build unix

package e2e

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client/admin"
	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

func queryAuditHistory(t *testing.T, c *harness.Cluster, args ...string) admin.History {
	t.Helper()
	code, out := c.RunCLI(t, append([]string{"history", "-o", "json"}, args...)...)
	require.Contains(t, []int{0, 69}, code, "69: nothing was found, and a node is down: %s", out)
	var h admin.History
	document := out[max(0, strings.IndexByte(out, '{')):] // skip stderr output
	require.NoError(t, json.NewDecoder(strings.NewReader(document)).Decode(&h), out)
	return h
}

// Break a lock while one node is down. The holder, the audit log and the recovered node must all
// identify the operator.
func TestHistoryRecordsWhoForceReleasedLock(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "restarts nodes many times")
	c := harness.StartCluster(t, harness.Options{})
	down := c.Followers(c.WaitLeader(t))[0]
	down.Kill(t)
	code, out := c.RunCLI(t, "acquire", "/stuck", "--ttl", "1m")
	require.Zero(t, code, out)
	code, out = c.RunCLI(t, "release", "/stuck", "--force", "--now", "--reason", "nobody needs it")
	require.Zero(t, code, "a lock can be freed although %s is down: %s", down.Name, out)
	harness.Eventually(t, "the record to be written", func() bool {
		h := queryAuditHistory(t, c, "/stuck", "--action", "broken")
		return len(h.Records) == 1 && strings.HasSuffix(h.Records[0].ActorClient, "] release") && h.Records[0].Reason == "nobody needs it"
	})
	down.Start(t)
	c.WaitCaughtUp(t, c.Nodes...)
	code, out = c.RunCLI(t, "acl", "allow", "*", "/", "admin")
	require.Zero(t, code, out)
	harness.Eventually(t, "the history to say who changed permissions, and on which machine", func() bool {
		_, out := c.RunCLI(t, "history", "--action", "permissions-set")
		return strings.Contains(out, "] acl ")
	})
	down = c.Followers(c.WaitLeader(t))[0]
	down.Kill(t)

	holder := c.StartCLI(t, "lock", "/deploy", "--", "sh", "-c", "echo working; exec sleep 60")
	holder.WaitLineWithPrefix(t, "working")
	code, out = c.RunCLI(t, "release", "/deploy", "--force", "--now", "--reason", "the deployment is stuck")
	require.Zero(t, code, out)
	assert.Equal(t, 76, holder.Wait(t))
	assert.Regexp(t, `/deploy.*release\): the deployment is stuck`, holder.Output())

	quiet := c.StartCLI(t, "lock", "/report", "--min-hold", "1m", "--", "sh", "-c", "echo $$")
	output := quiet.WaitLineWithPrefix(t, "")
	pid, err := strconv.Atoi(output)
	require.NoError(t, err)
	harness.Eventually(t, "the end of the command", func() bool { return errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) })
	code, out = c.RunCLI(t, "release", "/report", "--force", "--reason", "run it again")
	require.Zero(t, code, out)
	assert.Zero(t, quiet.Wait(t))
	assert.Equal(t, output, quiet.Output(), "nothing is taken from a command that has ended")

	check := func(h admin.History) admin.HistoryRecord {
		require.Len(t, h.Records, 1, h)
		r := h.Records[0]
		assert.Equal(t, "the deployment is stuck", r.Reason)
		assert.Contains(t, r.ActorClient, "] release")
		assert.Contains(t, r.Client, "] sh")
		assert.NotEmpty(t, r.Actor)
		assert.NotEmpty(t, r.Host)
		return r
	}
	var first admin.HistoryRecord
	harness.Eventually(t, "the record to be written", func() bool {
		h := queryAuditHistory(t, c, "/deploy", "--action", "broken", "--since", "1h")
		if len(h.Records) == 0 {
			return false
		}
		first = check(h)
		for _, n := range h.Nodes {
			assert.Equal(t, n.Node == down.Name, n.Problem != "", n)
		}
		return true
	})
	code, out = c.RunCLI(t, "explain", "/deploy")
	require.Zero(t, code, out)
	assert.Contains(t, out, "the deployment is stuck")

	// Replaying the logs must not create duplicate records.
	down.Start(t)
	harness.Eventually(t, down.Name+" to record what it has missed", func() bool {
		text, err := os.ReadFile(filepath.Join(c.DataDir, down.Name, "data", "audit", "audit.log"))
		return err == nil && strings.Contains(string(text), `"action":"broken"`)
	})
	before := queryAuditHistory(t, c, "/deploy", "--exact").Records
	require.Len(t, before, 2)
	for _, n := range c.Nodes {
		n.Kill(t)
	}
	for _, n := range c.Nodes {
		n.Start(t)
	}
	c.WaitCaughtUp(t, c.Nodes...)
	after := queryAuditHistory(t, c, "/deploy", "--exact")
	assert.Equal(t, before, after.Records)
	assert.Equal(t, first, check(queryAuditHistory(t, c, "/deploy", "--action", "broken")), "must be the event time, not the replay time")
}
