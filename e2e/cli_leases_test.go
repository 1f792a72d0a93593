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

// leaseScene is a cluster in which lease 1 holds /web/timed for an hour, and lease 2 holds /web/endless.
type leaseScene struct {
	*harness.Cluster
	web            *client.Client
	timed, endless *client.Lease
}

func TestCommandsShowAndFreeLeases(t *testing.T) {
	t.Parallel()
	s := &leaseScene{Cluster: harness.StartCluster(t, harness.Options{Nodes: 1})}
	s.web = s.clientOf(t, "web")
	s.timed, s.endless = s.take(t, "/web/timed", time.Hour), s.take(t, "/web/endless", client.NoTTL)
	for _, step := range []func(*testing.T){s.list, s.wait, s.revoke, s.audit, s.restore} {
		step(t)
	}
}

func (s *leaseScene) clientOf(t *testing.T, principal string) *client.Client {
	ca, err := pki.ReadCA(filepath.Join(s.Data, "pki"))
	require.NoError(t, err)
	dir := filepath.Join(s.Data, principal)
	require.NoError(t, pki.IssueClient(ca, dir, principal, certs.Validity{IssuedAt: time.Now(), Lifetime: time.Hour}))
	return s.Client(t,
		client.WithTLSFiles(filepath.Join(dir, pki.CAFile), filepath.Join(dir, pki.ClientFile), filepath.Join(dir, pki.ClientKeyFile)))
}

func (s *leaseScene) take(t *testing.T, path string, ttl time.Duration) *client.Lease {
	l, err := s.web.AcquireLease(t.Context(), client.LeaseRequest{Path: path, TTL: ttl, Label: "curl"})
	require.NoError(t, err)
	return l
}

// expect runs a command and checks that its output matches the patterns and never calls a lease a session.
func (s *leaseScene) expect(t *testing.T, command string, want int, patterns ...string) {
	t.Helper()
	code, out := s.Run(t, strings.Fields(command)...)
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

func (s *leaseScene) list(t *testing.T) {
	s.expect(t, "locks", 0, `timed .* lease 1 \(curl\) .* in 5\dm`, `endless .* lease 2 \(curl\) .* when released`)
	s.expect(t, "sessions", 0, `1 +HOLDING +curl +web +1h +1 +in 5\dm`, `2 +HOLDING +curl +web +none +1 +when released`, `web +0 +2 `)
	s.expect(t, "sessions /web/timed --stale -1s", 0, `EXPIRES\n +1 +HOLDING .* in `)
	s.expect(t, "sessions --no-leases", 0, `No open sessions`)
	s.expect(t, "explain /web/timed", 0, `lease 1, .*\n.*expires in 5\dm\w* unless it is extended`, `--force --token .* block extensions`)
	s.expect(t, "explain /web", 0, `curl \(lease 2\) .* principal web.*\n.* has no TTL`, `release /web/endless --force --now`)
	s.expect(t, "top --once", 0, `0 sessions · 2 leases`, `in 5\dm\w* +lease 1 \(curl\)`)
	s.expect(t, "status", 0, `0 sessions, 2 leases`)
	s.expect(t, "acl usage", 0, `SESSIONS +LEASES +LOCKS`, `web +0 +2 +2 `)
}

func (s *leaseScene) wait(t *testing.T) {
	watch := s.CLI(t, "watch", "/web", "--listing")
	sees := func(text string) {
		t.Helper()
		harness.Eventually(t, "the watch to say "+text, func() bool { return strings.Contains(watch.Output(), text) })
	}
	sees("by lease 2 with token 2 (expires when released)")
	request := client.LeaseRequest{Path: "/web/timed", Label: "next", Secret: "the secret of the next"}
	waited := make(chan error, 1)
	go func() {
		_, err := s.web.AcquireLease(t.Context(), request)
		waited <- err
	}()
	sees("lease=3")
	s.expect(t, "waiters", 0, `lease 3 \(next\)`)
	s.expect(t, "sessions", 0, `3 +WAITING +next`)
	s.expect(t, "explain /web/timed", 0, `next, next in line`)
	require.NoError(t, s.web.Lease(request.Secret).Release(t.Context()))
	require.Error(t, <-waited)
	require.NoError(t, s.timed.Extend(t.Context(), 0))
	sees("lease=1")
	assert.NotContains(t, watch.Output(), "session")
	watch.Kill(t)
	s.expect(t, "lock /web/endless --try -- true", 75, `by lease 2 \(curl\); the lease has no TTL`)
}

func (s *leaseScene) revoke(t *testing.T) {
	behind := s.CLI(t, "lock", "/web/timed", "--", "true")
	assert.Regexp(t, `lease 1 \(curl\) has held for .*; the lease expires in 5\dm`, behind.Line(t, "lockstep: waiting for /web/timed"))
	release := s.CLI(t, "release", "/web/timed", "--force", "--timeout", "1h")
	release.Line(t, "lockstep: waiting for lease 1, which expires in 5")
	require.ErrorIs(t, s.timed.Extend(t.Context(), 0), client.ReasonRevoked)
	release.Signal(t, syscall.SIGINT)
	assert.Contains(t, release.Line(t, "/web/timed: the grant for lease 1"), "can no longer be extended and expires in 5")
	require.NoError(t, s.timed.Release(t.Context()))
	assert.Zero(t, behind.Wait(t))

	s.expect(t, "release /web/endless --force --timeout 1h", 75, `lease 2 .* has no TTL`, `lockstep release /web/endless --force --now`)
	s.expect(t, "release /web/endless --force --now", 0, `lease 2 .* was released`)
	require.ErrorIs(t, s.endless.Extend(t.Context(), 0), client.ErrLost)
}

func (s *leaseScene) audit(t *testing.T) {
	s.expect(t, "acl allow operator / admin", 0)
	s.expect(t, "acl allow web /web acquire", 0)
	s.expect(t, "acl quota web --locks 1", 0)
	l, stranger := s.take(t, "/web/passed", time.Hour), s.clientOf(t, "stranger")
	s.expect(t, "acl usage", 0, `web +0 +1 +1 of 1 `)
	_, err := s.web.AcquireLease(t.Context(), client.LeaseRequest{Path: "/web/more"})
	require.ErrorContains(t, err, "quota")
	_, err = stranger.AcquireLease(t.Context(), client.LeaseRequest{Path: "/web/more"})
	require.ErrorIs(t, err, client.ErrNotPermitted)
	require.ErrorIs(t, stranger.Lease(l.Secret()).Release(t.Context()), client.ErrNotPermitted)
	require.NoError(t, s.Client(t).Lease(l.Secret()).Release(t.Context()))
	harness.Eventually(t, "the records to be written", func() bool {
		return len(history(t, s.Cluster, "/web/passed").Records) == 2 && len(history(t, s.Cluster, "--action", "rejected").Records) == 2
	})
	s.expect(t, "history /web", 0, `released, held by +/web/passed +web +lease \d+ \(curl\) .* by operator`, `broken.* lease 2 \(curl\)`)
	s.expect(t, "history --principal stranger", 0, `rejected +/web/more +stranger`, `rejected +- +stranger`)
}

func (s *leaseScene) restore(t *testing.T) {
	l, node, file := s.take(t, "/web/saved", time.Hour), s.Nodes[0], filepath.Join(s.Data, "leases.backup")
	s.expect(t, "backup save "+file, 0)
	assertLeaseOutput(t, "backup inspect", harness.MustLockstepd(t, "backup", "inspect", file),
		`, 1 lease,`, `/web/saved .* lease \d+ \(curl\)`, `TIME LEFT\n.* web +curl +1h +1 +(1h|5\dm)`)
	node.Kill(t)
	s.Wipe(t, node)
	restored := s.Restore(t, node.Name, file)
	assertLeaseOutput(t, "backup restore", restored, `1 lease.* but not extended`)
	node.Start(t)
	s.WaitLeader(t)
	l = s.Client(t).Lease(l.Secret())
	require.ErrorIs(t, l.Extend(t.Context(), 0), client.ErrLost)
	s.expect(t, "locks", 0, `/web/saved .* lease \d+ \(curl\)`)
	require.NoError(t, l.Release(t.Context()))
}
