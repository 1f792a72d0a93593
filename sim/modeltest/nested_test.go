package modeltest

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/engine"
	"lockstep/linearizability/history"
	"lockstep/linearizability/model"
	"lockstep/sim/historyconv"
)

// Granting a lock to an outer owner can create a deadlock that a later entry resolves. The other tests
// rarely reach this case.
func TestProp_ModelAgreesOnNestedDeadlocks(t *testing.T) {
	const sessions = 8
	deferredDeadlocks := 0
	for seed := range uint64(150) {
		rng := rand.New(rand.NewPCG(seed, 3))
		e, m := engine.New(engine.DefaultConfig(1)), model.New(history.Limits{})
		entry := engine.Entry{Term: 1}
		for i := range sessions {
			entry.Commands = append(entry.Commands, &engine.OpenSession{
				SecretHash: secretHash(fmt.Sprint(i)), TTL: time.Hour, Grace: 20 * time.Minute, Principal: fmt.Sprint(i % 2),
				EnclosingOwners: []engine.EnclosingOwner{{Session: engine.SessionID(1 + rng.IntN(4)), Owner: 1}},
			})
		}
		var sequence [sessions + 1]uint64
		for entry.Index = 1; entry.Index < 200; entry.Index++ {
			out := e.Apply(entry)
			_, changes := m.Apply(history.Entry{
				Index: entry.Index, Term: 1, Time: time.Duration(entry.Time), Commands: historyconv.Convert[[]history.Command](entry.Commands),
			})
			require.Equal(t, historyconv.Convert[[]history.Change](out.Events), changes, "seed %d entry %d", seed, entry.Index)
			for _, ev := range out.Events {
				if ev.Reason == engine.EndDeadlock && ev.Command == 0 {
					deferredDeadlocks++
				}
			}
			s := engine.SessionID(1 + rng.IntN(sessions))
			sequence[s]++
			r := engine.Request{
				Session: s, Sequence: sequence[s], AckedThrough: sequence[s] - 1, EventsSeenThrough: engine.Position{Index: entry.Index},
			}
			entry.Commands = []engine.Command{
				&engine.Acquire{Request: r, Owner: 1, Path: fmt.Sprint("/", rng.IntN(5)), Mode: engine.Exclusive, Wait: engine.WaitForever},
			}
			if held := e.SessionGrants(s); len(held) > 0 && rng.IntN(2) == 0 {
				entry.Commands[0] = &engine.Release{Request: r, Owner: 1, Path: held[0].Path, Token: held[0].Token}
			}
			entry.Time += engine.LogTime(rng.IntN(600) * int(time.Millisecond))
		}
	}
	require.Greater(t, deferredDeadlocks, 20)
}
