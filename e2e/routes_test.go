//go:build unix

package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// All commands connect to cluster a, while b owns /far. Each subtest depends on the previous ones.
func TestCommandsInAFederation(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "waits for a cluster that is down")
	f := harness.StartFederation(t, harness.Options{NodeCount: 1}, "a", "b")
	f["a"].MustRunCLI(t, "routes", "move", "/far", "--to", "b")
	for _, c := range []struct {
		name string
		run  func(t *testing.T, a, b *harness.Cluster)
	}{
		{"paths", testCommandsRouteToOwner},
		{"nested", testNestedLocksAcrossClusters},
		{"move", testWaitersFollowRangeMove},
		{"drain", testDrainAdmitsOnlyHolders},
		{"listings", testListingsCoverAllClusters},
		{"settings", testSettingsReachAllClusters},
		{"outage", testErrorsNameUnresponsiveCluster},
		{"wipe", testWipedClusterNeedsActivation},
		{"conflict", testSplitBrainBlocksRouteChanges},
	} {
		t.Run(c.name, func(t *testing.T) { c.run(t, f["a"], f["b"]) })
	}
}

// assertCLILineExit runs a space-separated command and checks its exit code and output.
func assertCLILineExit(t *testing.T, c *harness.Cluster, want int, line string, patterns ...string) {
	t.Helper()
	code, out := c.RunCLI(t, strings.Fields(line)...)
	t.Logf("$ lockstep %s\n%s", line, out)
	assert.Equal(t, want, code, line)
	for _, pattern := range patterns {
		assert.Regexp(t, pattern, out, line)
	}
}

func startCLIHolder(t *testing.T, c *harness.Cluster, path string) *harness.Process {
	p := c.StartCLI(t, "lock", path, "--note", "on "+path, "--", "sh", "-c", "echo holding; exec sleep 600")
	p.WaitLineWithPrefix(t, "holding")
	return p
}

func testCommandsRouteToOwner(t *testing.T, a, _ *harness.Cluster) {
	handle, lockstep := filepath.Join(t.TempDir(), "handle"), harness.BinaryPath(t, "lockstep")
	for _, line := range []string{
		"set /far/value 1", "get /far/value", "explain /far/value", "elect /far/leader -- true", "join /far/group me -- true",
		"lock /far/pool --permits 1/2 -- true", "lock /far/job --once v1 -- true", "lock /far/job --once v1 -- false",
		"lock /far/x -- " + lockstep + " set /far/x 1", "acquire /far/x --file " + handle, "renew @" + handle, "release @" + handle,
		"acquire /far/x", "release /far/x --force --now", "lock /far/x --try -- true", "acl orphans", "acl usage", "deadlocks",
	} {
		assertCLILineExit(t, a, 0, line)
	}
	assertCLILineExit(t, a, 64, "lock /far/x /near/x -- true", "cluster")
	assertCLILineExit(t, a, 0, "members", "only to cluster a", "a1")
	assertCLILineExit(t, a, 0, "members --cluster b", "b1")
	assertCLILineExit(t, a, 77, "members --cluster z")
	assertCLILineExit(t, a, 75, "routes spread /far", "cannot be undone")
	assertCLILineExit(t, a, 0, "routes /far/x", `/far +b +served`)
	a.MustRunCLI(t, "set", "/", "", "--recursive", "--yes")
	assertCLILineExit(t, a, 1, "get /far/value")
}

func testNestedLocksAcrossClusters(t *testing.T, a, _ *harness.Cluster) {
	inner := " -- " + harness.BinaryPath(t, "lockstep") + " lock "
	assertCLILineExit(t, a, 64, "lock /near/x"+inner+"/far/x -- true", "deadlocks across clusters cannot be detected")
	assertCLILineExit(t, a, 64, "lock /far/x"+inner+"/near/x -- true", "deadlocks across clusters cannot be detected")
	assertCLILineExit(t, a, 0, "lock /near/x"+inner+"/far/x --wait 1m -- true")
	assertCLILineExit(t, a, 0, "lock /far/x"+inner+"/far/y -- true")
	assertCLILineExit(t, a, 0, "lock /far/x"+inner+"/far/x --reentrant -- true")
	assertCLILineExit(t, a, 64, "lock /far/x"+inner+"/far/x -- true", "would wait for itself")
}

func testWaitersFollowRangeMove(t *testing.T, a, _ *harness.Cluster) {
	a.MustRunCLI(t, "set", "/moving/value", "before")
	follower, watcher := a.StartCLI(t, "get", "/moving/value", "--follow"), a.StartCLI(t, "watch", "--listing")
	follower.WaitLineWithPrefix(t, "before")
	watcher.WaitLineWithPrefix(t, "")
	holder := startCLIHolder(t, a, "/moving/held")
	assertCLILineExit(t, a, 0, "routes move /moving --to b --dry-run", `on /moving/held`, "421")
	assertCLILineExit(t, a, 75, "routes move /moving --to b --pause 50ms -o json", `"blocked_step": \{`, `on /moving/held`)
	startMove := func() *harness.Process {
		p := a.StartCLI(t, "routes", "move", "/moving", "--to", "b", "--pause", "1m")
		p.WaitLineWithPrefix(t, "lockstep: /moving: waiting for 1 lock")
		return p
	}
	mover := startMove()
	assertCLILineExit(t, a, 0, "routes", "/moving is moving to b")
	assertCLILineExit(t, a, 75, "lock /moving/free --wait 200ms -- true", "moving")
	mover.Signal(t, syscall.SIGINT)
	assert.NotZero(t, mover.Wait(t))
	assert.NotContains(t, a.MustRunCLI(t, "routes"), "/moving")

	mover = startMove()
	writer := a.StartCLI(t, "set", "/moving/value", "after")
	waiters := []*harness.Process{
		a.StartCLI(t, "lock", "/moving/held", "--", "true"), a.StartCLI(t, "elect", "/moving/leader", "--", "true"),
		a.StartCLI(t, "join", "/moving/group", "me", "--strict", "--", "true"),
	}
	for _, p := range waiters {
		p.WaitLineWithPrefix(t, "lockstep: waiting for /moving/")
	}
	assertCLILineExit(t, a, 0, "release /moving/held --force")
	assert.Equal(t, 76, holder.Wait(t))
	for _, p := range append(waiters, mover, writer) {
		assert.Zero(t, p.Wait(t), p.Output())
	}
	follower.WaitLineWithPrefix(t, "after")
	harness.Eventually(t, "the new value in the watch", func() bool { return containsAll(watcher.Output(), `"after"`) })
	t.Log(watcher.Output())
	harness.Eventually(t, "the history of both clusters", func() bool {
		return regexp.MustCompile(`(?s) b +granted.* a +granted`).MatchString(a.MustRunCLI(t, "history", "/moving/held"))
	})
}

func testDrainAdmitsOnlyHolders(t *testing.T, a, _ *harness.Cluster) {
	script := `echo holding; read line; "$0" lock /draining/inner -- echo nested; read line`
	holder := a.StartCLI(t, "lock", "/draining/x", "--", "sh", "-c", script, harness.BinaryPath(t, "lockstep"))
	holder.WaitLineWithPrefix(t, "holding")
	queue := func(line string) *harness.Process {
		p := a.StartCLI(t, strings.Fields(line)...)
		p.WaitLineWithPrefix(t, "lockstep: waiting for /draining/x, which ")
		return p
	}
	latest, lease := queue("lock /draining/x --latest -- true"), queue("acquire /draining/x")
	mover := a.StartCLI(t, "routes", "move", "/draining", "--to", "b", "--pause", "1m")
	mover.WaitLineWithPrefix(t, "lockstep: /draining: waiting for 1 lock")
	assertCLILineExit(t, a, 0, "explain /draining/x", `moving\s+to\s+another\s+cluster`)
	assertCLILineExit(t, a, 69, "lock /draining/y --latest -- true", "cannot check for newer requests")
	holder.SendLine("")
	holder.WaitLineWithPrefix(t, "nested")
	holder.SendLine("")
	for _, p := range []*harness.Process{holder, mover, lease} {
		assert.Zero(t, p.Wait(t), p.Output())
	}
	assert.Equal(t, 69, latest.Wait(t), latest.Output())
	a.MustRunCLI(t, "release", "/draining/x", "--force", "--now")
}

func testListingsCoverAllClusters(t *testing.T, a, _ *harness.Cluster) {
	startCLIHolder(t, a, "/near/held")
	startCLIHolder(t, a, "/far/held")
	waiter := a.StartCLI(t, "lock", "/far/held", "--note", "next", "--", "true")
	waiter.WaitLineWithPrefix(t, "lockstep: waiting")
	assertCLILineExit(t, a, 0, "locks", `/near/held .*on /near/held`, `/far/held .*on /far/held`)
	assertCLILineExit(t, a, 0, "top", `/near/held +a .*on /near/held`, `/far/held +b .*on /far/held`)
	assertCLILineExit(t, a, 0, "top /far", `/far/held +b`)
	assertCLILineExit(t, a, 0, "sessions", `(?s)Cluster a.*on /near/held.*Cluster b.*on /far/held`)
	assertCLILineExit(t, a, 0, "sessions /far --stale 1m", `on /far/held`)
	assertCLILineExit(t, a, 0, "waiters", `/far/held .*next`)
	assertCLILineExit(t, a, 0, "waiters --tree -o yaml", `path: /far/held`)
	assertCLILineExit(t, a, 0, "status", "OK: federation", "leader: a1", "leader: b1")
	type lock struct{ Path, Cluster string }
	var listed struct {
		Locks []lock
		Total int
	}
	require.NoError(t, json.Unmarshal([]byte(a.MustRunCLI(t, "locks", "--search", "held", "-o", "json")), &listed))
	assert.Equal(t, []lock{{"/near/held", "a"}, {"/far/held", "b"}}, listed.Locks)
	assert.Equal(t, 2, listed.Total)

	assertCLILineExit(t, a, 75, "policy /far --hierarchy off")
	assert.NotContains(t, a.MustRunCLI(t, "routes"), "different", "the owner has rejected first")
	assertCLILineExit(t, a, 0, "release / --force --recursive --yes", "2 ended")
	assert.Zero(t, waiter.Wait(t))
}

func acceptsPassword(t *testing.T, c *harness.Cluster, password string) bool {
	ca, err := os.ReadFile(filepath.Join(c.FileLayout().ClientDir(), "ca.pem"))
	require.NoError(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	url := "https://" + c.Nodes[0].Address + "/lockstep.v1.LeaseService/Acquire"
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, strings.NewReader("{}"))
	require.NoError(t, err)
	request.Header.Set("Authorization", "Bearer "+password)
	response, err := (&http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}).RoundTrip(request)
	require.NoError(t, err)
	defer response.Body.Close()
	return response.StatusCode != http.StatusUnauthorized
}

func testSettingsReachAllClusters(t *testing.T, a, b *harness.Cluster) {
	for _, line := range []string{
		"acl allow operator / admin", "acl allow ann /far admin", "acl quota ann --locks 7", "acl allow thief /far admin",
		"acl revoke thief",
		"policy /far --queue priority",
	} {
		assertCLILineExit(t, a, 0, line)
	}
	assertCLILineExit(t, a, 0, "acl revoke node/b1", "b1's current certificate")
	assertCLILineExit(t, a, 64, "acl remove nobody", "no such rule")
	assertCLILineExit(t, b, 0, "acl", "ann", "(?s)REVOKED.*thief")
	file := filepath.Join(t.TempDir(), "permissions.yaml")
	require.NoError(t, os.WriteFile(file, []byte(a.MustRunCLI(t, "acl", "-o", "yaml")), 0o600))
	a.MustRunCLI(t, "acl", "allow", "bob", "/far", "admin")
	assertCLILineExit(t, a, 75, "acl load "+file, "the file has version")
	assertCLILineExit(t, b, 0, "acl", "bob")
	password := a.MustRunCLI(t, "passwords", "issue", "ann")
	assert.True(t, acceptsPassword(t, b, password))
	a.MustRunCLI(t, "passwords", "limit", password, "--expires", "1d")
	assert.NotContains(t, a.MustRunCLI(t, "routes"), "different")
	a.MustRunCLI(t, "passwords", "revoke", password)
	assert.False(t, acceptsPassword(t, b, password))
}

func testErrorsNameUnresponsiveCluster(t *testing.T, a, b *harness.Cluster) {
	a.MustRunCLI(t, "set", "/near/value", "1")
	watcher := a.StartCLI(t, "watch", "--listing")
	watcher.WaitLineWithPrefix(t, "")
	b.Nodes[0].Kill(t)
	assertCLILineExit(t, a, 0, "lock /near/x -- true")
	assertCLILineExit(t, a, 0, "locks /near")
	assertCLILineExit(t, a, 69, "locks --timeout 1s", "/near/value", "quorum: cluster b: no")
	for _, command := range []string{"status", "routes", "sessions -o json", "waiters", "history /near/x", "top", "lock /far/x -- true"} {
		assertCLILineExit(t, a, 69, "--timeout 1s "+command, `(?i)cluster b|b: MISSING`)
	}
	watcher.WaitLineWithPrefix(t, "lockstep: cluster b has no leader")
	assertCLILineExit(t, a, 69, "acl revoke burglar --timeout 1s", "applied to a, but NOT to b")
	b.Nodes[0].Start(t)
	b.WaitLeader(t)
	assertCLILineExit(t, a, 0, "status", "different revocations")
	assertCLILineExit(t, a, 75, "routes move /near --to b", "sync --from CLUSTER")
	assertCLILineExit(t, a, 0, "routes sync --from b", "copied from a to b")
}

func testWipedClusterNeedsActivation(t *testing.T, a, b *harness.Cluster) {
	b.Nodes[0].Kill(t)
	b.WipeNodeData(t, b.Nodes[0])
	b.Nodes[0].Start(t)
	b.MustRunCLI(t, "init")
	assertCLILineExit(t, b, 0, "status --wait 1m", "DOWN: cluster b is inactive")
	assertCLILineExit(t, b, 75, "routes init "+harness.FederationName, "routes activate")
	assertCLILineExit(t, b, 69, "runs --timeout 1s", "inactive")
	assertCLILineExit(t, a, 69, "status", "no cluster serves .*/far")
	assertCLILineExit(t, a, 69, "lock /far/x --timeout 1s -- true", "lockstep routes")
	assertCLILineExit(t, a, 75, "routes sync", "routes activate b")
	assertCLILineExit(t, a, 75, "routes add "+b.Nodes[0].Address, "routes activate b")
	assertCLILineExit(t, a, 75, "routes activate b", "--old-cluster-stopped")
	assertCLILineExit(t, a, 0, "routes activate b --old-cluster-stopped", "copied from a to b: permissions")
	assertCLILineExit(t, a, 0, "lock /far/x -- true")
}

func testSplitBrainBlocksRouteChanges(t *testing.T, a, b *harness.Cluster) {
	b.Nodes[0].Kill(t)
	b.WipeNodeData(t, b.Nodes[0])
	b.Nodes[0].Start(t)
	b.MustRunCLI(t, "init")
	b.MustRunCLI(t, "routes", "activate", "b", "--first")
	assertCLILineExit(t, a, 70, "routes", "SPLIT BRAIN")
	for _, command := range []string{"move /near --to b", "spread /near --yes", "balance", "remove b"} {
		assertCLILineExit(t, a, 75, "routes "+command, "SPLIT BRAIN")
	}
}

// Add a second development cluster and check that both are restarted.
func TestDevelopmentFederation(t *testing.T) {
	c := &harness.Cluster{DataDir: t.TempDir()}
	harness.WriteClusterFiles(t, c.DataDir, 1)
	start := func(flags ...string) *harness.Process {
		args := append([]string{"dev", "--data", c.DataDir, "--http-port", "0"}, flags...)
		return harness.StartProcess(t, harness.Command{Path: harness.BinaryPath(t, "lockstepd"), Args: args})
	}
	during := func(dev *harness.Process, line, want string) {
		dev.WaitLineWithPrefix(t, "Press Ctrl-C")
		assertCLILineExit(t, c, 0, line, want)
		dev.Signal(t, syscall.SIGINT)
		require.Zero(t, dev.Wait(t), dev.Output())
	}
	during(start(), "set /demo kept", `^\d{16}\b`)
	during(start("--clusters", "2"), "routes move /demo --to b", "1 value")
	during(start(), "get /demo", "kept")
	fewer := start("--clusters", "1")
	assert.NotZero(t, fewer.Wait(t))
	assert.Contains(t, fewer.Output(), "has 2 clusters")
}
