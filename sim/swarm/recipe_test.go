package swarm

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/chaos/plan"
)

func TestSeedReplayCommand(t *testing.T) {
	quic, long := plan.GenerateOptions{Transport: plan.TransportQUIC}, plan.GenerateOptions{Transport: plan.TransportQUIC}
	long.Duration = 30 * time.Minute
	for _, c := range []struct {
		name       string
		planConfig PlanConfig
		want       string
	}{
		{"as usual", PlanConfig{}, "make sim SEED=7"},
		{"longer", PlanConfig{Limits: plan.GenerateOptions{Duration: time.Minute}}, "make sim SEED=7 TIME=1m0s"},
		{"a transport", PlanConfig{Limits: quic}, "make sim SEED=7 TRANSPORT=quic"},
		{"a transport, longer", PlanConfig{Limits: long}, "make sim SEED=7 TRANSPORT=quic TIME=30m0s"},
		{"a scene", PlanConfig{Limits: plan.GenerateOptions{Scene: plan.SceneLoad}}, "bin/lockstep-sim run --seed 7 --scene load"},
		{
			"mutants",
			PlanConfig{Mutants: []string{"readers-pass-writer"}, DisabledOracles: []string{"liveness", "reference-model"}},
			"bin/lockstep-sim run --seed 7 --disable-oracles liveness,reference-model --with-mutant readers-pass-writer",
		},
		{
			"quic, with a mutant",
			PlanConfig{Limits: quic, Mutants: []string{"readers-pass-writer"}},
			"bin/lockstep-sim run --seed 7 --transport quic --with-mutant readers-pass-writer",
		},
		{
			"some kinds",
			PlanConfig{Limits: plan.GenerateOptions{FaultKinds: []string{"crash", "shape=ring"}, MaxClients: 2}},
			"bin/lockstep-sim run --seed 7 --kinds crash,shape=ring --clients 2",
		},
	} {
		t.Run(c.name, func(t *testing.T) { assert.Equal(t, c.want, c.planConfig.SeedReplayCommand(7)) })
	}
}

func TestGeneratedFaultsMatchTransport(t *testing.T) {
	for seed := range uint64(50) {
		for _, f := range (PlanConfig{Limits: plan.GenerateOptions{Transport: plan.TransportQUIC}}).GeneratePlan(seed).Faults {
			assert.NotEqual(t, "middlebox", f.KindName(), "seed %d", seed)
		}
		for _, f := range (PlanConfig{Limits: plan.GenerateOptions{Transport: plan.TransportTCP}}).GeneratePlan(seed).Faults {
			assert.NotContains(t, []string{"reorder", "duplicate", "block-udp"}, f.KindName(), "seed %d", seed)
		}
	}
}

func TestSeedsChooseEveryTransport(t *testing.T) {
	seen := map[plan.Transport]int{}
	for seed := range uint64(16) {
		seen[PlanConfig{}.GeneratePlan(seed).Settings.Transport]++
	}
	assert.Equal(t, map[plan.Transport]int{plan.TransportPlain: 13, plan.TransportTCP: 1, plan.TransportQUIC: 1, plan.TransportAuto: 1}, seen)
}

func TestSeedGeneration(t *testing.T) {
	assert.Equal(t, []uint64{7, 8, 9}, ConsecutiveSeeds(7, 3))
	a, b := DeriveSeeds("3f2a", 100), DeriveSeeds("3f2a", 50)
	assert.Equal(t, b, a[:50], "the same text gives the same seeds, however many")
	assert.NotEqual(t, b, DeriveSeeds("3f2b", 50))
	seen := map[uint64]bool{}
	for _, s := range a {
		assert.Less(t, s, uint64(1)<<seedBits)
		assert.False(t, seen[s])
		seen[s] = true
	}
}

func TestFormatDurationAndNumber(t *testing.T) {
	for d, want := range map[time.Duration]string{
		12 * time.Millisecond: "12ms", 1500 * time.Millisecond: "1.5s", time.Minute: "1m", 80 * time.Second: "1m20s",
		2 * time.Hour: "2h0m", 125*time.Minute + time.Second: "2h5m",
	} {
		assert.Equal(t, want, formatDuration(d))
	}
	assert.Equal(t, "1,234,567", formatNumber(1234567))
	assert.Equal(t, "123", formatNumber(123))
}

func TestTwoSeedsPerCycleGenerateFederations(t *testing.T) {
	for seed := range uint64(2 * seedsPerTransportCycle) {
		assert.Equal(t, seed%16 == 9 || seed%16 == 15, PlanConfig{}.GeneratePlan(seed).Settings.Federated(), "seed %d", seed)
	}
	assert.False(t, PlanConfig{Limits: plan.GenerateOptions{FaultKinds: []string{"crash"}}}.GeneratePlan(9).Settings.Federated())
}

func TestOneSeedPerCycleGeneratesDegradedCluster(t *testing.T) {
	for seed := range uint64(2 * seedsPerTransportCycle) {
		assert.Equal(t, seed == 13 || seed == 29, PlanConfig{}.GeneratePlan(seed).Settings.MaxGrantGap > 0, "seed %d", seed)
	}
}
