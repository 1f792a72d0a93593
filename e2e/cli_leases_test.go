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
	for _, step := range []func(*testing.T){s.checkListings, s.checkWaitersAndWatch, s.checkForceRelease, s.checkQuotaAndAuditLog, s.checkBackupRestore} {
		step(t)
	}
}

func (s *leaseFixture) newClientAs(t *testing.T, principal string) *client.Client {
	ca, err := pki.ReadCA(filepath.Join(s.DataDir, "pki"))
	require.NoError(t, err)
	dir := filepath.Join(s.DataDir, principal)
	require.NoError(t, pki.IssueClient(ca, dir, principal, certs.Validity{IssuedAt: time.Now(), Lifetime: time.Hour}))
	return s.NewClient(t,
		client.WithTLSFiles(filepath.Join(dir, pki.CAFile), filepath.Join(dir, pki.ClientFile), filepath.Join(dir, pki.ClientKeyFile)))
}

func (s *leaseFixture) acquireLease(t *testing.T, path string, ttl time.Duration) *client.Lease {
	l, err := s.webClient.AcquireLease(t.Context(), client.LeaseRequest{Path: path, TTL: ttl, Label: "curl"})
	require.NoError(t, err)
	return l
}

// expectCommandOutput runs a command and checks that its output matches the patterns and never calls a lease a session.
func (s *leaseFixture) expectCommandOutput(t *testing.T, command string, want int, patterns ...string) {
	t.Helper()
	code, out := s.RunCLI(t, strings.Fields(command)...)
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

func (s *leaseFixture) checkListings(t *testing.T) {
	s.expectCommandOutput(t, "locks", 0, `timed .* lease 1 \(curl\) .* in 5\dm`, `endless .* lease 2 \(curl\) .* when released`)
	s.expectCommandOutput(t, "sessions", 0, `1 +HOLDING +curl +web +1h +1 +in 5\dm`, `2 +HOLDING +curl +web +none +1 +when released`, `web +0 +2 `)
	s.expectCommandOutput(t, "sessions /web/timed --stale -1s", 0, `EXPIRES\n +1 +HOLDING .* in `)
	s.expectCommandOutput(t, "sessions --no-leases", 0, `No open sessions`)
	s.expectCommandOutput(t, "explain /web/timed", 0, `lease 1, .*\n.*expires in 5\dm\w* unless it is extended`, `--force --token .* block extensions`)
	s.expectCommandOutput(t, "explain /web", 0, `curl \(lease 2\) .* principal web.*\n.* has no TTL`, `release /web/endless --force --now`)
	s.expectCommandOutput(t, "top --once", 0, `0 sessions · 2 leases`, `in 5\dm\w* +lease 1 \(curl\)`)
	s.expectCommandOutput(t, "status", 0, `0 sessions, 2 leases`)
	s.expectCommandOutput(t, "acl usage", 0, `SESSIONS +LEASES +LOCKS`, `web +0 +2 +2 `)
}

func (s *leaseFixture) checkWaitersAndWatch(t *testing.T) {
	watch := s.StartCLI(t, "watch", "/web", "--listing")
	waitForText := func(text string) {
		t.Helper()
		harness.Eventually(t, "the watch to say "+text, func() bool { return strings.Contains(watch.Output(), text) })
	}
	waitForText("by lease 2 with token 2 (expires when released)")
	request := client.LeaseRequest{Path: "/web/timed", Label: "next", Secret: "the secret of the next"}
	waited := make(chan error, 1)
	go func() {
		_, err := s.webClient.AcquireLease(t.Context(), request)
		waited <- err
	}()
	waitForText("lease=3")
	s.expectCommandOutput(t, "waiters", 0, `lease 3 \(next\)`)
	s.expectCommandOutput(t, "sessions", 0, `3 +WAITING +next`)
	s.expectCommandOutput(t, "explain /web/timed", 0, `next, next in line`)
	require.NoError(t, s.webClient.Lease(request.Secret).Release(t.Context()))
	require.Error(t, <-waited)
	require.NoError(t, s.ttlLease.Extend(t.Context(), 0))
	waitForText("lease=1")
	assert.NotContains(t, watch.Output(), "session")
	watch.Kill(t)
	s.expectCommandOutput(t, "lock /web/endless --try -- true", 75, `by lease 2 \(curl\); the lease has no TTL`)
}

func (s *leaseFixture) checkForceRelease(t *testing.T) {
	waiter := s.StartCLI(t, "lock", "/web/timed", "--", "true")
	assert.Regexp(t, `lease 1 \(curl\) has held for .*; the lease expires in 5\dm`, waiter.WaitLineWithPrefix(t, "lockstep: waiting for /web/timed"))
	release := s.StartCLI(t, "release", "/web/timed", "--force", "--timeout", "1h")
	release.WaitLineWithPrefix(t, "lockstep: waiting for lease 1, which expires in 5")
	require.ErrorIs(t, s.ttlLease.Extend(t.Context(), 0), client.ReasonRevoked)
	release.Signal(t, syscall.SIGINT)
	assert.Contains(t, release.WaitLineWithPrefix(t, "/web/timed: the grant for lease 1"), "can no longer be extended and expires in 5")
	require.NoError(t, s.ttlLease.Release(t.Context()))
	assert.Zero(t, waiter.Wait(t))

	s.expectCommandOutput(t, "release /web/endless --force --timeout 1h", 75, `lease 2 .* has no TTL`, `lockstep release /web/endless --force --now`)
	s.expectCommandOutput(t, "release /web/endless --force --now", 0, `lease 2 .* was released`)
	require.ErrorIs(t, s.noTTLLease.Extend(t.Context(), 0), client.ErrLost)
}

func (s *leaseFixture) checkQuotaAndAuditLog(t *testing.T) {
	s.expectCommandOutput(t, "acl allow operator / admin", 0)
	s.expectCommandOutput(t, "acl allow web /web acquire", 0)
	s.expectCommandOutput(t, "acl quota web --locks 1", 0)
	l, unauthorized := s.acquireLease(t, "/web/passed", time.Hour), s.newClientAs(t, "stranger")
	s.expectCommandOutput(t, "acl usage", 0, `web +0 +1 +1 of 1 `)
	_, err := s.webClient.AcquireLease(t.Context(), client.LeaseRequest{Path: "/web/more"})
	require.ErrorContains(t, err, "quota")
	_, err = unauthorized.AcquireLease(t.Context(), client.LeaseRequest{Path: "/web/more"})
	require.ErrorIs(t, err, client.ErrNotPermitted)
	require.ErrorIs(t, unauthorized.Lease(l.Secret()).Release(t.Context()), client.ErrNotPermitted)
	require.NoError(t, s.NewClient(t).Lease(l.Secret()).Release(t.Context()))
	harness.Eventually(t, "the records to be written", func() bool {
		return len(queryAuditHistory(t, s.Cluster, "/web/passed").Records) == 2 && len(queryAuditHistory(t, s.Cluster, "--action", "rejected").Records) == 2
	})
	s.expectCommandOutput(t, "history /web", 0, `released, held by +/web/passed +web +lease \d+ \(curl\) .* by operator`, `broken.* lease 2 \(curl\)`)
	s.expectCommandOutput(t, "history --principal stranger", 0, `rejected +/web/more +stranger`, `rejected +- +stranger`)
}

func (s *leaseFixture) checkBackupRestore(t *testing.T) {
	l, node, file := s.acquireLease(t, "/web/saved", time.Hour), s.Nodes[0], filepath.Join(s.DataDir, "leases.backup")
	s.expectCommandOutput(t, "backup save "+file, 0)
	assertLeaseOutput(t, "backup inspect", harness.MustRunLockstepd(t, "backup", "inspect", file),
		`, 1 lease,`, `/web/saved .* lease \d+ \(curl\)`, `TIME LEFT\n.* web +curl +1h +1 +(1h|5\dm)`)
	node.Kill(t)
	s.WipeNodeData(t, node)
	restored := s.RestoreBackup(t, node.Name, file)
	assertLeaseOutput(t, "backup restore", restored, `1 lease.* but not extended`)
	node.Start(t)
	s.WaitLeader(t)
	l = s.NewClient(t).Lease(l.Secret())
	require.ErrorIs(t, l.Extend(t.Context(), 0), client.ErrLost)
	s.expectCommandOutput(t, "locks", 0, `/web/saved .* lease \d+ \(curl\)`)
	require.NoError(t, l.Release(t.Context()))
}
