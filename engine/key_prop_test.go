package engine

import (
	"bytes"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"lockstep/api/lockpath"
)

// randomChangeKeys generates a ChangeKeys command whose preconditions usually hold.
func (lg *logGenerator) randomChangeKeys(t *rapid.T) *ChangeKeys {
	lg.keyCommandCount++
	c := newKeysCommand(lg.keyCommandCount)
	c.Principal = randomElement(t, []string{"p", "p", "q", "r"}, "principal")
	one := randomElement(t, generatedPaths, "path")
	for _, path := range generatedPaths {
		if path != one && (lockpath.Depth(path) != lockpath.Depth(one) || randomInt(t, 3, "and") < 2) {
			continue
		}
		k := newKeyChange(lg.engine, path, randomElement(t, []KeyAction{KeySetExpiry, KeyDelete, KeyPut, KeySetExpiry, 0}, "action"),
			lg.randomDuration(t))
		k.Data, k.Forced = "val"[:randomInt(t, 4, "bytes")], randomInt(t, 3, "forced") == 2
		switch randomInt(t, 10, "odd") {
		case 8:
			k.Hold = 0
		case 9:
			k.ExpectedToken, k.ExpectedExpiry, k.ExpectedBlocked = 0, 0, false
		}
		if k.ExpectedBlocked {
			k.Action = 0
		} else if k.ExpectedToken == 0 {
			k.Action = min(k.Action, KeyPut)
		}
		c.Keys = append(c.Keys, k)
	}
	return c
}

// DryRunKeys runs only on the leader, so it must not modify the state. Its responses must match Apply, and
// any command that it lets through must succeed.
func TestProp_DryRunIsReadOnlyAndMatchesApply(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		limits := smallLimits()
		limits.Locks, limits.DeadlinesPerEntry, limits.CleanupsPerEntry = randomElement(t, []uint32{100, 4}, "locks"), 1000, 1000
		w, leader := newLogGenerator(limits), New(Config{Epoch: 1, Limits: limits})
		for range 1 + randomInt(t, 40, "entries") {
			entry := w.randomEntry(t, 1+randomInt(t, 3, "commands"))
			w.apply(entry)
			leader.Apply(entry)
			c := w.randomChangeKeys(t)
			if randomInt(t, 10, "secret of a lease") == 9 { // a real node never proposes this
				c.SecretHash = testHash(max(0, len(w.leases)-1))
			}
			_, repeated := leader.receiptStore.findReceipt(c.SecretHash)
			response, needsLog := leader.DryRunKeys(c)
			require.NoError(t, leader.CheckInvariants())
			require.Len(t, leader.Usages(), len(w.engine.Usages()))
			require.Equal(t, w.engine.Digest(), leader.Digest())

			entry.Index, entry.Commands = entry.Index+1, []Command{c}
			w.apply(entry)
			out := leader.Apply(entry)
			// Unlike Apply, DryRunKeys ignores deferred work and receipts.
			_, kept := leader.receiptStore.findReceipt(c.SecretHash)
			switch keys, _ := out.Results[0].(*Keys); {
			case repeated || slices.ContainsFunc(out.Events, func(ev Event) bool { return ev.Command == 0 }):
			case needsLog:
				require.True(t, keys != nil && keys.Changed, "%v", out.Results[0])
			case kept:
				require.Equal(t, formatWithoutPositions(t, ApplyResult{Results: []Result{response}}), formatWithoutPositions(t, out))
			default:
				require.Empty(t, out.Events)
			}
		}
		require.True(t, bytes.Equal(encodeSnapshot(t, w.engine), encodeSnapshot(t, leader)))
	})
}
