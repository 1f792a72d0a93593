package modeltest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/engine"
	"lockstep/linearizability/history"
	"lockstep/linearizability/model"
	"lockstep/sim/historyconv"
)

// changeKeys generates a new or retried ChangeKeys command. Its keys have the same path depth, and its
// preconditions are usually up to date.
func (g *logGenerator) changeKeys(client *testClient) *engine.ChangeKeys {
	if len(g.sentKeyCommands) > 0 && g.oneIn(6) {
		return pickOne(g, g.sentKeyCommands[max(0, len(g.sentKeyCommands)-pickOne(g, 2, 40)):]...)
	}
	c := &engine.ChangeKeys{
		SecretHash: secretHash(fmt.Sprint("k", len(g.sentKeyCommands))), Principal: g.principalOf(client), Label: pickOne(g, "", "l"),
	}
	chosen := pickOne(g, g.paths...)
	for _, path := range slices.Sorted(slices.Values(append([]string{"/k", "/k/1", "/k/2", "/k/1/1"}, g.paths...))) {
		if path == chosen && !g.oneIn(8) || strings.Count(path, "/") == strings.Count(chosen, "/") && g.oneIn(4) {
			c.Keys = append(c.Keys, g.keyChange(path))
		}
	}
	if len(c.Keys) > 0 && g.invalidOneIn > 0 && g.oneIn(g.invalidOneIn) {
		g.corruptKeys(c, &c.Keys[g.rng.IntN(len(c.Keys))])
	}
	g.sentKeyCommands = append(g.sentKeyCommands, c)
	return c
}

func (g *logGenerator) keyChange(path string) engine.KeyChange {
	state := g.keyState(path)
	k := engine.KeyChange{
		Path: path, ExpectedToken: engine.Token(state.Token), ExpectedExpiry: engine.LogTime(state.ExpiresAt),
		ExpectedBlocked: state.Blocked, Forced: g.oneIn(4),
		Data: strings.Repeat("v", pickOne(g, 0, 1, 5, 900)), Hold: pickOne(g, 0, time.Millisecond, time.Second, 4*time.Second, 12*time.Second),
	}
	switch {
	case k.ExpectedBlocked || g.oneIn(8):
	case k.ExpectedToken == 0:
		k.Action = engine.KeyPut
	default:
		k.Action = pickOne(g, engine.KeyPut, engine.KeySetExpiry, engine.KeySetExpiry, engine.KeyDelete)
	}
	return k
}

// corruptKeys makes a command invalid or gives it an incorrect precondition.
func (g *logGenerator) corruptKeys(c *engine.ChangeKeys, k *engine.KeyChange) {
	pickOne(g,
		func() { c.SecretHash = [32]byte{} },
		func() { c.Principal = strings.Repeat("x", pickOne(g, 256, 257)) },
		func() { c.Label = strings.Repeat("x", pickOne(g, 256, 257)) },
		func() { c.Keys = append(c.Keys, *k) },
		func() { k.Path = strings.ToValidUTF8(g.edgeCasePath(), "//") },
		func() { k.Path = strings.Repeat("/k", pickOne(g, 8, 9)) },
		func() { k.Hold = pickOne(g, -1, 1, engine.MaxKeyTTL, engine.MaxKeyTTL+1) },
		func() { k.Data = strings.Repeat("x", pickOne(g, 4096, 4097)) },
		func() { k.Action = engine.KeyAction(g.rng.IntN(4)) },
		func() { k.ExpectedBlocked = !k.ExpectedBlocked },
		func() { k.ExpectedToken++ },
		func() { k.ExpectedExpiry-- },
	)()
}

// requireSameDryRun checks that the engine and the model agree on ChangeKeys requests that can be served
// without a log entry.
func requireSameDryRun(t *testing.T, where string, c *engine.ChangeKeys, e *engine.Engine, m *model.Service) {
	t.Helper()
	if engine.ValidateCommand(c) != nil {
		return
	}
	var want history.Result
	if response, needsLog := e.DryRunKeys(c); !needsLog {
		want = historyconv.Convert[history.Result](response)
	}
	want.Detail = ""
	require.Equal(t, want, m.DryRunChangeKeys(new(historyconv.Convert[history.Command](engine.Command(c)))), where)
}

// TestProp_ModelAgreesOnKeys tests contention between keys, leases and sessions.
func TestProp_ModelAgreesOnKeys(t *testing.T) {
	if testing.Short() {
		t.Skip("not with -short: a long search of a single goroutine")
	}
	coverage := make(map[string]int)
	for seed := range uint64(56) {
		checkModelMatchesEngine(t, 30_000+seed, commandMix{aclOneIn: []int{0, 0, 0, 4, 4, 20, 20}[seed%7], leaseOneIn: 12, keyOneIn: 2}, coverage)
	}
	for _, what := range []string{"keys", "invalid", "held", "lease-ended", "revoked", "forbidden", "quota", "resource-exhausted"} {
		require.Positive(t, coverage["change-keys "+what], "never happened: %s", what)
	}
}
