//go:build unix

package e2e

import (
	"context"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/e2e/harness"
)

// shortTTL is the shortest allowed TTL. It keeps the tests short.
const shortTTL = 3 * time.Second

// A killed client's lock is granted to the next client no earlier than one TTL after its last
// acknowledged heartbeat, and no later than TTL + 1s after it dies.
func TestKilledClientLockExpiresAfterTTL(t *testing.T) {
	c := harness.StartCluster(t, harness.Options{})
	p := startHolderProcess(t, c, "/e2e/killed", shortTTL, "")
	p.WaitLineWithPrefix(t, "granted ")
	next, grace := startWaiter(t, c, "/e2e/killed")
	// Wait for some heartbeats, so that the last acknowledged one is not the first request.
	begin := lastValidUntil(t, p)
	harness.Eventually(t, "heartbeats", func() bool { return lastValidUntil(t, p).After(begin.Add(shortTTL / 2)) })

	stalls := harness.StartCPUStallMeter(t)
	killed := time.Now()
	p.Kill(t)
	got := <-next
	require.NotNil(t, got.grant)
	// The grant is valid until TTL - grace after the last acknowledged heartbeat.
	earliest := lastValidUntil(t, p).Add(grace)
	assert.False(t, got.grantedAt.Before(earliest), "granted %v too early", earliest.Sub(got.grantedAt))
	assert.LessOrEqual(t, got.grantedAt.Sub(killed), shortTTL+time.Second+2*stalls.TotalStall(), "granted too late")
	t.Logf("granted %v after the kill, %v after the earliest instant allowed", got.grantedAt.Sub(killed), got.grantedAt.Sub(earliest))
}

type timedGrant struct {
	grant     *client.Grant
	grantedAt time.Time
}

// startWaiter queues another client on the path, and reports when it is granted the lock.
func startWaiter(t *testing.T, c *harness.Cluster, path string) (<-chan timedGrant, time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	cl := c.NewClient(t)
	session, err := cl.NewSession(ctx, client.WithTTL(shortTTL), client.WithLabel("next"))
	require.NoError(t, err)
	next := make(chan timedGrant, 1)
	go func() {
		g, err := session.Lock(path).Acquire(ctx)
		at := time.Now()
		assert.NoError(t, err)
		next <- timedGrant{g, at}
	}()
	harness.Eventually(t, "a waiter", func() bool { return len(snapshotState(t, cl).Waiters) == 1 })
	return next, session.Grace()
}

// TestSuspendedClientLosesLockAndIsFenced stops a client for longer than its TTL. When the client
// resumes, it no longer considers its grant valid, and the fence rejects its late write.
func TestSuspendedClientLosesLockAndIsFenced(t *testing.T) {
	c := harness.StartCluster(t, harness.Options{})
	r := startFencedResource(t)
	p := startHolderProcess(t, c, "/e2e/stopped", shortTTL, r.url)
	old := p.WaitLineWithPrefix(t, "granted ")
	p.SendLine("write")
	assert.Contains(t, p.WaitLineWithPrefix(t, "wrote held=true answer="), "200")
	next, _ := startWaiter(t, c, "/e2e/stopped")

	p.Signal(t, syscall.SIGSTOP)
	got := <-next
	require.NotNil(t, got.grant)
	r.writeWithGrant(t, got.grant, "new")
	p.Signal(t, syscall.SIGCONT)

	assert.Equal(t, "false", p.WaitLineWithPrefix(t, "woke held="), "it valid when it woke up")
	p.SendLine("write")
	response := p.WaitLineWithPrefix(t, "wrote held=false answer=")
	assert.Contains(t, response, "409", "the late write with token %s", old)
	assert.Equal(t, "new", r.currentValue(), "the late write changed the resource")
}
