package swarm

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/chaos/plan"
)

func TestCommandReplaysTheRecipe(t *testing.T) {
	quic, long := plan.Limits{Transport: plan.QUIC}, plan.Limits{Transport: plan.QUIC}
	long.Duration = 30 * time.Minute
	for _, c := range []struct {
		name   string
		recipe Recipe
		want   string
	}{
		{"as usual", Recipe{}, "make sim SEED=7"},
		{"longer", Recipe{Limits: plan.Limits{Duration: time.Minute}}, "make sim SEED=7 TIME=1m0s"},
		{"a transport", Recipe{Limits: quic}, "make sim SEED=7 TRANSPORT=quic"},
		{"a transport, longer", Recipe{Limits: long}, "make sim SEED=7 TRANSPORT=quic TIME=30m0s"},
		{"a scene", Recipe{Limits: plan.Limits{Scene: plan.SceneLoad}}, "bin/lockstep-sim run --seed 7 --scene load"},
		{
			"mutants",
			Recipe{Mutants: []string{"readers-pass-writer"}, Disabled: []string{"liveness", "reference-model"}},
			"bin/lockstep-sim run --seed 7 --disable-oracles liveness,reference-model --with-mutant readers-pass-writer",
		},
		{
			"quic, with a mutant",
			Recipe{Limits: quic, Mutants: []string{"readers-pass-writer"}},
			"bin/lockstep-sim run --seed 7 --transport quic --with-mutant readers-pass-writer",
		},
		{
			"some kinds",
			Recipe{Limits: plan.Limits{Kinds: []string{"crash", "shape=ring"}, MaxClients: 2}},
			"bin/lockstep-sim run --seed 7 --kinds crash,shape=ring --clients 2",
		},
	} {
		t.Run(c.name, func(t *testing.T) { assert.Equal(t, c.want, c.recipe.Command(7)) })
	}
}

func TestRecipeDrawsForItsTransport(t *testing.T) {
	for seed := range uint64(50) {
		for _, f := range (Recipe{Limits: plan.Limits{Transport: plan.QUIC}}).Generate(seed).Faults {
			assert.NotEqual(t, "middlebox", f.Kind(), "seed %d", seed)
		}
		for _, f := range (Recipe{Limits: plan.Limits{Transport: plan.TCP}}).Generate(seed).Faults {
			assert.NotContains(t, []string{"reorder", "duplicate", "block-udp"}, f.Kind(), "seed %d", seed)
		}
	}
}

func TestSeedsChooseEveryTransport(t *testing.T) {
	seen := map[plan.Transport]int{}
	for seed := range uint64(16) {
		seen[Recipe{}.Generate(seed).Settings.Transport]++
	}
	assert.Equal(t, map[plan.Transport]int{plan.Plain: 13, plan.TCP: 1, plan.QUIC: 1, plan.Auto: 1}, seen)
}

func TestSeeds(t *testing.T) {
	assert.Equal(t, []uint64{7, 8, 9}, SeedsFrom(7, 3))
	a, b := SeedsOf("3f2a", 100), SeedsOf("3f2a", 50)
	assert.Equal(t, b, a[:50], "the same text gives the same seeds, however many")
	assert.NotEqual(t, b, SeedsOf("3f2b", 50))
	seen := map[uint64]bool{}
	for _, s := range a {
		assert.Less(t, s, uint64(1)<<seedBits)
		assert.False(t, seen[s])
		seen[s] = true
	}
}

func TestSpan(t *testing.T) {
	for d, want := range map[time.Duration]string{
		12 * time.Millisecond: "12ms", 1500 * time.Millisecond: "1.5s", time.Minute: "1m", 80 * time.Second: "1m20s",
		2 * time.Hour: "2h0m", 125*time.Minute + time.Second: "2h5m",
	} {
		assert.Equal(t, want, formatDuration(d))
	}
	assert.Equal(t, "1,234,567", number(1234567))
	assert.Equal(t, "123", number(123))
}

func TestOneSeedOfEachCycleDrawsAFederation(t *testing.T) {
	for seed := range uint64(2 * transportCycle) {
		assert.Equal(t, seed == 9 || seed == 25, Recipe{}.Generate(seed).Settings.Federated(), "seed %d", seed)
	}
	assert.False(t, Recipe{Limits: plan.Limits{Kinds: []string{"crash"}}}.Generate(9).Settings.Federated())
}

func TestOneSeedOfEachCycleDegradesTheCluster(t *testing.T) {
	for seed := range uint64(2 * transportCycle) {
		assert.Equal(t, seed == 13 || seed == 29, Recipe{}.Generate(seed).Settings.GrantWithin > 0, "seed %d", seed)
	}
}
