//go:build unix

package e2e

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/api/routes"
	"lockstep/client/admin/federation"
	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

func TestClientsInAFederation(t *testing.T) {
	testenv.Slow(t, "packs and installs the clients, and starts several clusters")
	for _, program := range []string{"python3", "flit", "node", "npm"} {
		testenv.Binary(t, program)
	}
	all := []installedClient{installWheel(t), installTarball(t)}
	t.Run("routes", func(t *testing.T) {
		f := harness.StartFederation(t, harness.Options{Nodes: 1}, "a", "b", "c")
		t.Run("calls", func(t *testing.T) { clientsAreRedirectedOnce(t, all, f) })
		t.Run("slots", func(t *testing.T) { clientsKnowTheSlots(t, all, f) })
		t.Run("nested", func(t *testing.T) { clientsRejectHiddenDeadlocks(t, all, f) })
		t.Run("moving", func(t *testing.T) { clientsWaitForAMove(t, all, f) })
		t.Run("watches", func(t *testing.T) { clientsWatchAllClusters(t, all, f) })
		t.Run("old table", func(t *testing.T) { clientsHealAnOldTable(t, all, f) })
	})
	t.Run("isolation", func(t *testing.T) { clientsKeepClustersApart(t, all) })
	t.Run("counting", func(t *testing.T) { clientsCountWhileARangeMoves(t, all) })
}

func moveRange(t *testing.T, f harness.Federation, prefix, to string) {
	t.Helper()
	f["a"].Must(t, "routes", "move", prefix, "--to", to)
}

func (p *puppet) redirects() int { return strings.Count(p.Output(), " has moved: ") }

// clientsAreRedirectedOnce lets each call be the first one after a move.
func clientsAreRedirectedOnce(t *testing.T, all []installedClient, f harness.Federation) {
	puppets := startPuppets(t, all, f["a"])
	for i, step := range [][2]string{
		{"lock 0 /calls/@ /calls/both", ""},
		{"set /calls/@ kept", ""},
		{"get /calls/@", "kept"},
		{"holders /calls/@", "0"},
		{"allow /calls/@-rate", "1"},
		{"once /calls/@-job", "1"},
		{"once /calls/@-job", "0"},
		{"elect /calls/@-leader", ""},
	} {
		moveRange(t, f, "/calls", []string{"b", "c", "a"}[i%3])
		for _, p := range puppets {
			before := p.redirects()
			p.begin(step[0])("ok " + step[1])
			p.must("lock 0 /calls/@")
			require.LessOrEqual(t, p.redirects(), before+1, p.Output())
		}
	}
	for i, adopter := range startPuppets(t, all, f["b"]) {
		p := puppets[1-i]
		require.Positive(t, p.redirects())
		p.must("resign")
		secret := p.must("lease /calls/@")
		adopter.begin("adopt " + secret)("ok /calls/" + p.language)
		p.begin("get /calls/@")("ok adopted")
		p.must("lock 0 /calls/@")
		adopter.begin("adopt " + secret)("LockLost lease_ended")
		adopter.begin("adopt x" + secret)("LockLost lease_unknown")
	}
}

func clientsKnowTheSlots(t *testing.T, all []installedClient, f harness.Federation) {
	paths := []string{"/a", "/a/123456789", "/b/123456789/items", "/a/x{123456789}y{z}", "/a/{}{123456789}", "/a/{123456789", "/a/x/{1}"}
	rng, letters := rand.New(rand.NewPCG(1, 0)), []rune("{{}}/ab%2ä🔒")
	for range 500 {
		key := make([]rune, 1+rng.IntN(8))
		for i := range key {
			key[i] = letters[rng.IntN(len(letters))]
		}
		paths = append(paths, "/a/"+string(key))
	}
	f["a"].Must(t, "routes", "spread", "/slots", "--yes")
	f["a"].Must(t, "routes", "balance", "/slots")
	for _, p := range startPuppets(t, all, f["a"]) {
		slots := strings.Fields(p.must("slots " + strings.Join(paths, " ")))
		for i, path := range paths {
			require.Equal(t, fmt.Sprint(routes.Slot(path)), slots[i], "%s: %s", p.language, path)
		}
		for i := range 30 {
			p.must(fmt.Sprintf("lock 0 /slots/%d /slots/items{%[1]d}", i))
		}
		require.LessOrEqual(t, p.redirects(), 1)
		p.begin("lock inf /slots/1 /slots/2")("Rejected cross_shard")
		p.begin("lock inf /slots")("Rejected spread")
	}
}

func clientsRejectHiddenDeadlocks(t *testing.T, all []installedClient, f harness.Federation) {
	moveRange(t, f, "/inner", "b")
	puppets := startPuppets(t, all, f["a"])
	for _, p := range puppets {
		p.begin("nested /outer inf /inner")("Rejected cross_shard")
		p.begin("lock inf /outer /inner")("Rejected cross_shard")
		p.must("nested /outer 5 /inner")
		p.must("nested /inner inf /inner/x")
	}
	moveRange(t, f, "/inner", "a")
	for _, p := range puppets {
		p.must("nested /outer inf /inner") // its table is old
	}
}

func clientsWaitForAMove(t *testing.T, all []installedClient, f harness.Federation) {
	puppets := startPuppets(t, all, f["a"])
	for i, phase := range []federation.Phase{federation.PhaseDraining, federation.PhaseGiven} {
		to := []string{"b", "a"}[i]
		var timeouts, successes []func()
		for _, p := range puppets {
			p.must("lock 0 /moving/@")
		}
		moveAndDie(t, f, "/moving", to, phase)
		for _, p := range puppets {
			for call, want := range map[string]string{"lock 0": "Unavailable", "allow": "Unavailable", "lock 1": "NotAcquired"} {
				expect := p.begin(call + " /moving/@")
				timeouts = append(timeouts, func() { expect(want + " moving") })
			}
			for _, call := range []string{"lock inf /moving/@", "lock 30 /moving/@", "set /moving/@-value v", "get /moving/@"} {
				expect := p.begin(call)
				successes = append(successes, func() { expect("ok ") })
			}
		}
		for _, step := range slices.Concat(timeouts, []func(){func() { moveRange(t, f, "/moving", to) }}, successes) {
			step()
		}
	}
}

// watched returns the values below /watched, as a program would know them from the watch of a prefix.
func (p *puppet) watched(prefix string) map[string]string {
	values := map[string]string{}
	for _, line := range p.Lines() {
		event, found := strings.CutPrefix(line, "watch "+prefix+" ")
		switch words := strings.Fields(event); {
		case found && words[0] == "reset":
			clear(values)
		case found && (words[0] == "listed" || words[0] == "value_set") && strings.HasPrefix(words[1], "/watched/"):
			values[words[1]] = words[2]
		}
	}
	return values
}

func clientsWatchAllClusters(t *testing.T, all []installedClient, f harness.Federation) {
	puppets, sizes := startPuppets(t, all, f["a"]), map[string]int{"/": 10, "/watched": 10, "/watched/7": 1}
	for _, p := range puppets {
		for prefix := range sizes {
			p.begin("watch " + prefix)
			p.Line(t, "watch "+prefix+" current")
		}
	}
	for round, change := range []string{"move /watched --to b", "spread /watched --yes", "balance /watched", "move /watched --to c"} {
		f["a"].Must(t, strings.Fields("routes "+change)...)
		value := fmt.Sprint("round", round)
		for i := range 10 {
			puppets[i%2].must(fmt.Sprintf("set /watched/%d %s", i, value))
		}
		for _, p := range puppets {
			for prefix, size := range sizes {
				harness.Eventually(t, fmt.Sprintf("%s to see %s after %s", p.language, prefix, change), func() bool {
					return strings.Count(fmt.Sprint(p.watched(prefix)), value) == size
				})
			}
		}
	}
	late := startPuppets(t, all, f["a"])
	for _, p := range late {
		p.must("get /watched/7")
	}
	f["a"].Must(t, "routes", "balance", "/watched")
	for _, p := range late { // their tables have all slots at c, which rejects nothing and lists its own part
		p.begin("watch /watched")
		p.Line(t, "watch /watched current")
		require.Len(t, p.watched("/watched"), sizes["/watched"], p.language)
	}
	defer freezeCluster(t, f["c"])()
	for _, p := range puppets {
		p.Line(t, "watch / unconfirmed / cluster c does not answer")
	}
}

// clientsHealAnOldTable freezes the cluster that the clients take for the owner, whether or not they have ever connected to it.
func clientsHealAnOldTable(t *testing.T, all []installedClient, f harness.Federation) {
	for _, calls := range [][2]string{
		{"lock 0 /old/@", "lock 0 /old/@"},
		{"get /old/@", "allow /old/@-rate"},
		{"get /old/@", "get /old/@"},
		{"", "lock 0 /old/@"},
		{"", "allow /old/@-rate"},
		{"", "set /old/@ v"},
	} {
		t.Run(strings.ReplaceAll(calls[0]+", "+calls[1], "/", ""), func(t *testing.T) {
			moveRange(t, f, "/old", "b")
			puppets := startPuppets(t, all, f["a"])
			for _, p := range puppets {
				p.must("lock 0 /@")
				if calls[0] != "" {
					p.must(calls[0])
				}
			}
			moveRange(t, f, "/old", "c")
			defer freezeCluster(t, f["b"])()
			for _, p := range puppets {
				p.must(calls[1])
			}
		})
	}
}
