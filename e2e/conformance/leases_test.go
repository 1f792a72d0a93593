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

func TestLeaseHasOneAdopter(t *testing.T) {
	run(t, func(s *scenario) {
		producer, worker := s.open(""), s.open("")
		secret := producer.Do("lease /job ttl=600")
		producer.Start("lease /job ttl=600 wait=0").Expect("error NotAcquired")
		bySecret := s.observer.Lease(secret)
		require.NoError(s, bySecret.Extend(s.Context(), time.Hour), "an extension is not an adoption")
		adopter := worker.Hold("adopt secret=%s", secret)
		worker.Start("adopt secret=%s", secret).Expect("error NotAcquired adopted")
		producer.Start("adopt secret=%s", secret).Expect("error NotAcquired adopted")
		require.ErrorIs(s, bySecret.Extend(s.Context(), time.Hour), client.ErrHeld)
		require.ErrorIs(s, bySecret.Release(s.Context()), client.ErrHeld)
		producer.Do("close")
		adopter.Release()
		s.awaitUnused("/")
		worker.Start("adopt secret=%s", secret).Expect("error LockLost")
		worker.Start("adopt secret=x%s", secret).Expect("error LockLost")
	})
}

func TestAdoptionIsRetried(t *testing.T) {
	run(t, func(s *scenario) {
		net := s.newNetwork()
		c := s.open("", net.env...)
		secret := c.Do("lease /job ttl=600")
		net.delayResponses()
		adopter := c.Start("adopt secret=%s", secret)
		time.Sleep(500 * time.Millisecond)
		net.reset()
		net.heal()
		adopter.Held().Release()
		s.awaitUnused("/")
	})
}

func TestLeaseExpiresWithItsAdopter(t *testing.T) {
	testenv.SkipIfShort(t, "outlasts two TTLs")
	run(t, func(s *scenario) {
		c := s.open("ttl=8")
		adopter := c.Hold("adopt secret=%s", c.Do("lease /job ttl=600"))
		c.Do("lease /unadopted ttl=600")
		time.Sleep(10 * time.Second)
		adopter.Send("check").Expect("ok")
		require.Len(s, s.holders("/job"), 1)
		c.Signal(syscall.SIGKILL)
		s.awaitUnused("/job")
		s.requireStaysHeld("/unadopted")
	})
}
