package engine

import (
	"bytes"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"lockstep/api/lockpath"
)

// keysOne generates a ChangeKeys command whose preconditions usually hold.
func (w *world) keysOne(t *rapid.T) *ChangeKeys {
	w.keys++
	c := keysOf(w.keys)
	c.Principal = oneOf(t, []string{"p", "p", "q", "r"}, "principal")
	one := oneOf(t, propPaths, "path")
	for _, path := range propPaths {
		if path != one && (lockpath.Depth(path) != lockpath.Depth(one) || pick(t, 3, "and") < 2) {
			continue
		}
		k := changeOf(w.known, path, oneOf(t, []KeyAction{KeySetExpiry, KeyDelete, KeyPut, KeySetExpiry, 0}, "action"), w.span(t))
		k.Data, k.Forced = "val"[:pick(t, 4, "bytes")], pick(t, 3, "forced") == 2
		switch pick(t, 10, "odd") {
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

// DryRun runs only on the leader, so it must not modify the state. Its responses must match Apply, and
// any command that it lets through must succeed.
func TestProp_ForeseeChangesNothingAndAgreesWithApply(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		limits := smallLimits()
		limits.Locks, limits.DeadlinesPerEntry, limits.CleanupsPerEntry = oneOf(t, []uint32{100, 4}, "locks"), 1000, 1000
		w, leader := newWorld(limits), New(Config{Epoch: 1, Limits: limits})
		for range 1 + pick(t, 40, "entries") {
			entry := w.entry(t, 1+pick(t, 3, "commands"))
			w.apply(entry)
			leader.Apply(entry)
			c := w.keysOne(t)
			if pick(t, 10, "secret of a lease") == 9 { // a real node never proposes this
				c.SecretHash = hashOf(max(0, len(w.leases)-1))
			}
			_, repeated := leader.receiptStore.receiptOf(c.SecretHash)
			response, needsLog := leader.DryRun(c)
			require.NoError(t, leader.CheckInvariants())
			require.Len(t, leader.Usages(), len(w.known.Usages()))
			require.Equal(t, w.known.Digest(), leader.Digest())

			entry.Index, entry.Commands = entry.Index+1, []Command{c}
			w.apply(entry)
			out := leader.Apply(entry)
			// Unlike Apply, DryRun ignores deferred work and receipts.
			_, kept := leader.receiptStore.receiptOf(c.SecretHash)
			switch keys, _ := out.Results[0].(*Keys); {
			case repeated || slices.ContainsFunc(out.Events, func(ev Event) bool { return ev.Command == 0 }):
			case needsLog:
				require.True(t, keys != nil && keys.Changed, "%v", out.Results[0])
			case kept:
				require.Equal(t, unplaced(t, Outcome{Results: []Result{response}}), unplaced(t, out))
			default:
				require.Empty(t, out.Events)
			}
		}
		require.True(t, bytes.Equal(snapshot(t, w.known), snapshot(t, leader)))
	})
}
