//go:build unix

package e2e

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/e2e/harness"
	"lockstep/transport/certs"
	"lockstep/transport/certs/pki"
)

// leaseFixture is a cluster in which lease 1 holds /web/timed for an hour, and lease 2 holds /web/endless.
type leaseFixture struct {
	*harness.Cluster
	webClient            *client.Client
	ttlLease, noTTLLease *client.Lease
}

func TestCLIShowsAndReleasesLeases(t *testing.T) {
	t.Parallel()
	s := &leaseFixture{Cluster: harness.StartCluster(t, harness.Options{NodeCount: 1})}
	s.webClient = s.newClientAs(t, "web")
	s.ttlLease, s.noTTLLease = s.acquireLease(t, "/web/timed", time.Hour), s.acquireLease(t, "/web/endless", client.NoTTL)
	for _, step := range []func(*testing.T){
		s.checkListings, s.checkWaitersAndWatch, s.checkForceRelease, s.checkQuotaAndAuditLog, s.checkBackupRestore,
	} {
		step(t)
	}
}

func (f *leaseFixture) newClientAs(t *testing.T, principal string) *client.Client {
	ca, err := pki.ReadCA(filepath.Join(f.DataDir, "pki"))
	require.NoError(t, err)
	dir := filepath.Join(f.DataDir, principal)
	require.NoError(t, pki.IssueClient(ca, dir, principal, certs.Validity{IssuedAt: time.Now(), Lifetime: time.Hour}))
	return f.NewClient(t,
		client.WithTLSFiles(filepath.Join(dir, pki.CAFile), filepath.Join(dir, pki.ClientCertFile), filepath.Join(dir, pki.ClientKeyFile)))
}

func (f *leaseFixture) acquireLease(t *testing.T, path string, ttl time.Duration) *client.Lease {
	l, err := f.webClient.AcquireLease(t.Context(), client.LeaseRequest{Path: path, TTL: ttl, Label: "curl"})
	require.NoError(t, err)
	return l
}

// expectCommandOutput runs a command and checks that its output matches the patterns and never
// calls a lease a session.
func (f *leaseFixture) expectCommandOutput(t *testing.T, command string, want int, patterns ...string) {
	t.Helper()
	code, out := f.RunCLI(t, strings.Fields(command)...)
	assert.Equal(t, want, code, "%s: %s", command, out)
	assertLeaseOutput(t, command, out, patterns...)
}

func assertLeaseOutput(t *testing.T, command, out string, patterns ...string) {
	t.Helper()
	for _, p := range patterns {
		assert.Regexp(t, p, out, command)
	}
	assert.NotRegexp(t, `(?i)heartbeat|silent|session[ =]\d|its session`, out, command)
}

func (f *leaseFixture) checkListings(t *testing.T) {
	f.expectCommandOutput(t, "locks", 0, `timed .* lease 1 \(curl\) .* in 5\dm`, `endless .* lease 2 \(curl\) .* when released`)
	f.expectCommandOutput(t, "sessions", 0, `1 +HOLDING +curl +web +1h +1 +in 5\dm`,
		`2 +HOLDING +curl +web +none +1 +when released`, `web +0 +2 `)
	f.expectCommandOutput(t, "sessions /web/timed --stale -1s", 0, `EXPIRES\n +1 +HOLDING .* in `)
	f.expectCommandOutput(t, "sessions --no-leases", 0, `No open sessions`)
	f.expectCommandOutput(t, "explain /web/timed",
		0, `lease 1, .*\n.*expires in 5\dm\w* unless it is extended`, `--force --token .* block extensions`)
	f.expectCommandOutput(t, "explain /web", 0, `curl \(lease 2\) .* principal web.*\n.* has no TTL`, `release /web/endless --force --now`)
	f.expectCommandOutput(t, "top --once", 0, `0 sessions · 2 leases`, `in 5\dm\w* +lease 1 \(curl\)`)
	f.expectCommandOutput(t, "status", 0, `0 sessions, 2 leases`)
	f.expectCommandOutput(t, "acl usage", 0, `SESSIONS +LEASES +LOCKS`, `web +0 +2 +2 `)
}

func (f *leaseFixture) checkWaitersAndWatch(t *testing.T) {
	watch := f.StartCLI(t, "watch", "/web", "--listing")
	waitForText := func(text string) {
		t.Helper()
		harness.Eventually(t, "the watch to say "+text, func() bool { return strings.Contains(watch.Output(), text) })
	}
	waitForText("by lease 2 with token 2 (expires when released)")
	request := client.LeaseRequest{Path: "/web/timed", Label: "next", Secret: "the secret of the next"}
	waited := make(chan error, 1)
	go func() {
		_, err := f.webClient.AcquireLease(t.Context(), request)
		waited <- err
	}()
	waitForText("lease=3")
	f.expectCommandOutput(t, "waiters", 0, `lease 3 \(next\)`)
	f.expectCommandOutput(t, "sessions", 0, `3 +WAITING +next`)
	f.expectCommandOutput(t, "explain /web/timed", 0, `next, next in line`)
	require.NoError(t, f.webClient.Lease(request.Secret).Release(t.Context()))
	require.Error(t, <-waited)
	require.NoError(t, f.ttlLease.Extend(t.Context(), 0))
	waitForText("lease=1")
	assert.NotContains(t, watch.Output(), "session")
	watch.Kill(t)
	f.expectCommandOutput(t, "lock /web/endless --try -- true", 75, `by lease 2 \(curl\); the lease has no TTL`)
}

func (f *leaseFixture) checkForceRelease(t *testing.T) {
	waiter := f.StartCLI(t, "lock", "/web/timed", "--", "true")
	assert.Regexp(t, `lease 1 \(curl\) has held for .*; the lease expires in 5\dm`,
		waiter.WaitLineWithPrefix(t, "lockstep: waiting for /web/timed"))
	release := f.StartCLI(t, "release", "/web/timed", "--force", "--timeout", "1h")
	release.WaitLineWithPrefix(t, "lockstep: waiting for lease 1, which expires in 5")
	require.ErrorIs(t, f.ttlLease.Extend(t.Context(), 0), client.ReasonRevoked)
	release.Signal(t, syscall.SIGINT)
	assert.Contains(t, release.WaitLineWithPrefix(t, "/web/timed: the grant for lease 1"), "can no longer be extended and expires in 5")
	require.NoError(t, f.ttlLease.Release(t.Context()))
	assert.Zero(t, waiter.Wait(t))

	f.expectCommandOutput(t, "release /web/endless --force --timeout 1h",
		75, `lease 2 .* has no TTL`, `lockstep release /web/endless --force --now`)
	f.expectCommandOutput(t, "release /web/endless --force --now", 0, `lease 2 .* was released`)
	require.ErrorIs(t, f.noTTLLease.Extend(t.Context(), 0), client.ErrLost)
}

func (f *leaseFixture) checkQuotaAndAuditLog(t *testing.T) {
	f.expectCommandOutput(t, "acl allow operator / admin", 0)
	f.expectCommandOutput(t, "acl allow web /web acquire", 0)
	f.expectCommandOutput(t, "acl quota web --locks 1", 0)
	l, unauthorized := f.acquireLease(t, "/web/passed", time.Hour), f.newClientAs(t, "stranger")
	f.expectCommandOutput(t, "acl usage", 0, `web +0 +1 +1 of 1 `)
	_, err := f.webClient.AcquireLease(t.Context(), client.LeaseRequest{Path: "/web/more"})
	require.ErrorContains(t, err, "quota")
	_, err = unauthorized.AcquireLease(t.Context(), client.LeaseRequest{Path: "/web/more"})
	require.ErrorIs(t, err, client.ErrNotPermitted)
	require.ErrorIs(t, unauthorized.Lease(l.Secret()).Release(t.Context()), client.ErrNotPermitted)
	require.NoError(t, f.NewClient(t).Lease(l.Secret()).Release(t.Context()))
	harness.Eventually(t, "the records to be written", func() bool {
		return len(queryAuditHistory(t, f.Cluster, "/web/passed").Records) == 2 &&
			len(queryAuditHistory(t, f.Cluster, "--action", "rejected").Records) == 2
	})
	f.expectCommandOutput(t, "history /web",
		0, `released, held by +/web/passed +web +lease \d+ \(curl\) .* by operator`, `broken.* lease 2 \(curl\)`)
	f.expectCommandOutput(t, "history --principal stranger", 0, `rejected +/web/more +stranger`, `rejected +- +stranger`)
}

func (f *leaseFixture) checkBackupRestore(t *testing.T) {
	l, node, file := f.acquireLease(t, "/web/saved", time.Hour), f.Nodes[0], filepath.Join(f.DataDir, "leases.backup")
	f.expectCommandOutput(t, "backup save "+file, 0)
	assertLeaseOutput(t, "backup inspect", harness.MustRunLockstepd(t, "backup", "inspect", file),
		`, 1 lease,`, `/web/saved .* lease \d+ \(curl\)`, `TIME LEFT\n.* web +curl +1h +1 +(1h|5\dm)`)
	node.Kill(t)
	f.WipeNodeData(t, node)
	restored := f.RestoreBackup(t, node.Name, file)
	assertLeaseOutput(t, "backup restore", restored, `1 lease.* but not extended`)
	node.Start(t)
	f.WaitLeader(t)
	l = f.NewClient(t).Lease(l.Secret())
	require.ErrorIs(t, l.Extend(t.Context(), 0), client.ErrLost)
	f.expectCommandOutput(t, "locks", 0, `/web/saved .* lease \d+ \(curl\)`)
	require.NoError(t, l.Release(t.Context()))
}
