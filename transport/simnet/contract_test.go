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
			transporttest.Run(t, func(t *testing.T, settings transporttest.FixtureSettings) transporttest.Fixture {
				return newFixture(t, settings, c.latency, c.clock)
			})
		})
	}
}

func newFixture(t *testing.T, settings transporttest.FixtureSettings, latency time.Duration, clock clockwork.Clock) transporttest.Fixture {
	t.Helper()
	cfg := simnet.DefaultConfig()
	cfg.Latency = latency
	if settings.InjectsFaults {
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
		Server:             net.AddHost("server", simnet.NodeIdentity(transporttest.ServerNodeID)),
		Client:             net.AddHost("client", simnet.ClientIdentity(transporttest.ClientPrincipal)),
		Untrusted:          net.AddHost("stranger", simnet.UntrustedIdentity("mallory")),
		ServerAddress:      "server:0",
		UntrustedAddress:   "stranger:0",
		UnreachableAddress: "server:9999",
		BadAddress:         "elsewhere",
		Clock:              clock,
		AdvanceClock:       elapse,
		Partition:          func() { net.Partition("client", "server") },
		Heal:               func() { net.Heal("client", "server") },
		PartitionOneWay:    func() { net.CutLink("client", "server") },
		HealOneWay:         func() { net.RestoreLink("client", "server") },
		PauseServer:        func() { net.Pause("server") },
		ResumeServer:       func() { net.Resume("server") },
	}
}
