package simnet_test

import (
	"testing"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/transport/clocks"
	"lockstep/transport/simnet"
	"lockstep/transport/transporttest"
)

func TestContract(t *testing.T) {
	for _, c := range []struct {
		name    string
		latency time.Duration
		clock   clockwork.Clock
	}{
		{"without latency, fake clock", 0, clockwork.NewFakeClock()},
		{"with latency, real clock", 100 * time.Microsecond, clockwork.NewRealClock()},
	} {
		t.Run(c.name, func(t *testing.T) {
			transporttest.Run(t, func(t *testing.T, settings transporttest.Settings) transporttest.Fixture {
				return newWorld(t, settings, c.latency, c.clock)
			})
		})
	}
}

func newWorld(t *testing.T, settings transporttest.Settings, latency time.Duration, clock clockwork.Clock) transporttest.Fixture {
	t.Helper()
	cfg := simnet.DefaultConfig()
	cfg.Latency = latency
	if settings.Faults {
		cfg.TCP.KeepAlive, cfg.TCP.IdleTimeout, cfg.TCP.HandshakeTimeout = 100*time.Millisecond, 400*time.Millisecond, 500*time.Millisecond
	}
	if settings.MaxStreams != 0 {
		cfg.TCP.MaxStreams = settings.MaxStreams
	}
	net := simnet.New(clocks.Clocks{Mono: clock}, cfg)
	t.Cleanup(net.Close)
	elapse := func() {}
	if fake, ok := clock.(*clockwork.FakeClock); ok {
		elapse = func() { fake.Advance(10 * time.Millisecond) }
	}
	return transporttest.Fixture{
		Server:           net.Host("server", simnet.AsNode(transporttest.ServerNode)),
		Client:           net.Host("client", simnet.AsClient(transporttest.ClientPrincipal)),
		Untrusted:        net.Host("stranger", simnet.AsUntrusted("mallory")),
		ServerAddress:    "server:0",
		UntrustedAddress: "stranger:0",
		Nowhere:          "server:9999",
		BadAddress:       "elsewhere",
		Clock:            clock,
		Elapse:           elapse,
		Silence:          func() { net.Partition("client", "server") },
		Resume:           func() { net.Heal("client", "server") },
		Mute:             func() { net.Cut("client", "server") },
		Unmute:           func() { net.Join("client", "server") },
		Pause:            func() { net.Pause("server") },
		Unpause:          func() { net.Resume("server") },
	}
}
