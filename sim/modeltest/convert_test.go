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

// Conversions of a single lock must not deadlock, even without deadlock detection. At least one holder
// is always free to release its grant.
func TestProp_ConversionsDoNotDeadlock(t *testing.T) {
	const sessions = 4
	for seed := range uint64(100) {
		rng := rand.New(rand.NewPCG(seed, 4))
		e, m := engine.New(engine.DefaultConfig(1)), model.New(history.Limits{})
		var sequence [sessions + 1]uint64
		request := func(s engine.SessionID) engine.Request {
			sequence[s]++
			return engine.Request{
				Session: s, Sequence: sequence[s], AckedThrough: sequence[s] - 1, EventsSeenThrough: engine.Position{Index: e.Index()},
			}
		}
		apply := func(c engine.Command) {
			entry := engine.Entry{Index: e.Index() + 1, Term: 1}
			entry.Commands = []engine.Command{c}
			_, changes := m.Apply(history.Entry{Index: entry.Index, Term: 1, Commands: historyconv.Convert[[]history.Command](entry.Commands)})
			require.Equal(t, historyconv.Convert[[]history.Change](e.Apply(entry).Events), changes, "seed %d entry %d", seed, entry.Index)
		}
		for i := range sessions {
			apply(&engine.OpenSession{SecretHash: secretHash(fmt.Sprint(i)), TTL: time.Hour, Grace: 20 * time.Minute})
		}
		apply(&engine.SetRules{Request: request(1), Path: "/", DeadlockScheme: engine.SchemeTimeout})
		for range 300 {
			s := engine.SessionID(1 + rng.IntN(sessions))
			switch held := e.SessionGrants(s); {
			case len(held) == 0:
				apply(&engine.Acquire{Request: request(s), Owner: 1, Path: "/a", Mode: engine.IntentShared, Wait: engine.NoWait})
			case rng.IntN(8) == 0:
				apply(&engine.Release{Request: request(s), Owner: 1, Path: "/a", Token: held[0].Token})
			default:
				to := engine.Mode(1 + rng.IntN(int(engine.Exclusive)))
				apply(&engine.Convert{Request: request(s), Owner: 1, Path: "/a", Token: held[0].Token, Mode: to, Wait: engine.WaitForever})
			}
			if locks, _ := m.Locks("/a", "", 0); len(locks) > 0 {
				require.Less(t, int(locks[0].Waiters), len(locks[0].Holders), "seed %d entry %d: every holder is waiting", seed, e.Index())
			}
		}
	}
}
