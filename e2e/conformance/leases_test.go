//go:build unix

package conformance

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/internal/testenv"
)

func TestLeaseCanBeAdoptedOnlyOnce(t *testing.T) {
	runScenario(t, func(s *scenario) {
		producer, worker := s.openClient(""), s.openClient("")
		secret := producer.MustCall("lease /job ttl=600")
		producer.StartCall("lease /job ttl=600 wait=0").Expect("error NotAcquired")
		bySecret := s.observerClient.Lease(secret)
		require.NoError(s, bySecret.Extend(s.Context(), time.Hour), "an extension is not an adoption")
		adopter := worker.MustAcquire("adopt secret=%s", secret)
		worker.StartCall("adopt secret=%s", secret).Expect("error NotAcquired adopted")
		producer.StartCall("adopt secret=%s", secret).Expect("error NotAcquired adopted")
		require.ErrorIs(s, bySecret.Extend(s.Context(), time.Hour), client.ErrHeld)
		require.ErrorIs(s, bySecret.Release(s.Context()), client.ErrHeld)
		producer.MustCall("close")
		adopter.Release()
		s.awaitReleased("/")
		worker.StartCall("adopt secret=%s", secret).Expect("error LockLost")
		worker.StartCall("adopt secret=x%s", secret).Expect("error LockLost")
	})
}

func TestLeaseAdoptionIsRetried(t *testing.T) {
	runScenario(t, func(s *scenario) {
		net := s.newFaultyNetwork()
		c := s.openClient("", net.clientEnv...)
		secret := c.MustCall("lease /job ttl=600")
		net.delayResponses()
		adopter := c.StartCall("adopt secret=%s", secret)
		time.Sleep(500 * time.Millisecond)
		net.resetConnections()
		net.heal()
		adopter.WaitHeld().Release()
		s.awaitReleased("/")
	})
}

func TestAdoptedLeaseExpiresWhenAdopterIsKilled(t *testing.T) {
	testenv.SkipIfShort(t, "outlasts two TTLs")
	runScenario(t, func(s *scenario) {
		c := s.openClient("ttl=8")
		adopter := c.MustAcquire("adopt secret=%s", c.MustCall("lease /job ttl=600"))
		c.MustCall("lease /unadopted ttl=600")
		time.Sleep(10 * time.Second)
		adopter.StartFollowUpCall("check").Expect("ok")
		require.Len(s, s.listHolders("/job"), 1)
		c.Signal(syscall.SIGKILL)
		s.awaitReleased("/job")
		s.requireStaysHeld("/unadopted")
	})
}
