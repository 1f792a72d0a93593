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
func (w *world) changeKeys(p *testClient) *engine.ChangeKeys {
	if len(w.changes) > 0 && w.chance(6) {
		return pick(w, w.changes[max(0, len(w.changes)-pick(w, 2, 40)):]...)
	}
	c := &engine.ChangeKeys{SecretHash: secret(fmt.Sprint("k", len(w.changes))), Principal: w.principalOf(p), Label: pick(w, "", "l")}
	one := pick(w, w.paths...)
	for _, path := range slices.Sorted(slices.Values(append([]string{"/k", "/k/1", "/k/2", "/k/1/1"}, w.paths...))) {
		if path == one && !w.chance(8) || strings.Count(path, "/") == strings.Count(one, "/") && w.chance(4) {
			c.Keys = append(c.Keys, w.keyChange(path))
		}
	}
	if len(c.Keys) > 0 && w.wild > 0 && w.chance(w.wild) {
		w.corruptKeys(c, &c.Keys[w.rng.IntN(len(c.Keys))])
	}
	w.changes = append(w.changes, c)
	return c
}

func (w *world) keyChange(path string) engine.KeyChange {
	state := w.key(path)
	k := engine.KeyChange{
		Path: path, ExpectedToken: engine.Token(state.Token), ExpectedExpiry: engine.LogTime(state.ExpiresAt),
		ExpectedBlocked: state.Blocked, Forced: w.chance(4),
		Data: strings.Repeat("v", pick(w, 0, 1, 5, 900)), Hold: pick(w, 0, time.Millisecond, time.Second, 4*time.Second, 12*time.Second),
	}
	switch {
	case k.ExpectedBlocked || w.chance(8):
	case k.ExpectedToken == 0:
		k.Action = engine.KeyPut
	default:
		k.Action = pick(w, engine.KeyPut, engine.KeySetExpiry, engine.KeySetExpiry, engine.KeyDelete)
	}
	return k
}

// corruptKeys makes a command invalid or gives it an incorrect precondition.
func (w *world) corruptKeys(c *engine.ChangeKeys, k *engine.KeyChange) {
	pick(w,
		func() { c.SecretHash = [32]byte{} },
		func() { c.Principal = strings.Repeat("x", pick(w, 256, 257)) },
		func() { c.Label = strings.Repeat("x", pick(w, 256, 257)) },
		func() { c.Keys = append(c.Keys, *k) },
		func() { k.Path = strings.ToValidUTF8(w.oddPath(), "//") },
		func() { k.Path = strings.Repeat("/k", pick(w, 8, 9)) },
		func() { k.Hold = pick(w, -1, 1, engine.MaxKeyTTL, engine.MaxKeyTTL+1) },
		func() { k.Data = strings.Repeat("x", pick(w, 4096, 4097)) },
		func() { k.Action = engine.KeyAction(w.rng.IntN(4)) },
		func() { k.ExpectedBlocked = !k.ExpectedBlocked },
		func() { k.ExpectedToken++ },
		func() { k.ExpectedExpiry-- },
	)()
}

// dryRunAgrees checks that the engine and the model agree on ChangeKeys requests that can be served
// without a log entry.
func dryRunAgrees(t *testing.T, where string, c *engine.ChangeKeys, e *engine.Engine, m *model.Service) {
	t.Helper()
	if engine.ValidateCommand(c) != nil {
		return
	}
	var want history.Result
	if response, needsLog := e.DryRunKeys(c); !needsLog {
		want = historyconv.To[history.Result](response)
	}
	want.Detail = ""
	require.Equal(t, want, m.ReadKeys(new(historyconv.To[history.Command](engine.Command(c)))), where)
}

// TestProp_ModelAgreesOnKeys tests contention between keys, leases and sessions.
func TestProp_ModelAgreesOnKeys(t *testing.T) {
	if testing.Short() {
		t.Skip("not with -short: a long search of a single goroutine")
	}
	happened := make(map[string]int)
	for seed := range uint64(56) {
		agree(t, 30_000+seed, mix{acls: []int{0, 0, 0, 4, 4, 20, 20}[seed%7], leases: 12, keys: 2}, happened)
	}
	for _, what := range []string{"keys", "invalid", "held", "lease-ended", "revoked", "forbidden", "quota", "resource-exhausted"} {
		require.Positive(t, happened["change-keys "+what], "never happened: %s", what)
	}
}
