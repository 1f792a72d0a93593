package serve_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/nodestest"
	"lockstep/nodes/serve"
)

// Normal test runs use a few seeds. `make hunt` explores new ones.
const (
	seedsPlayed = 6
	// engineRequests is the number of requests applied in each run.
	engineRequests = 3000
)

func opening(secret []byte) *lockstepv1.ClientFrame {
	return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_OpenSession{OpenSession: &lockstepv1.OpenSession{
		Secret: secret, TtlNs: int64(10 * time.Second), GraceNs: int64(4 * time.Second), Label: "test",
	}}}
}

// FuzzRequestsAtEngine runs random requests directly against an engine, bypassing the node's checks,
// and reads back the paths they use.
func FuzzRequestsAtEngine(f *testing.F) {
	for seed := range uint64(seedsPlayed) {
		f.Add(seed)
	}
	f.Fuzz(requestsAtEngine)
}

func requestsAtEngine(t *testing.T, seed uint64) {
	e := engine.New(engine.DefaultConfig(1))
	apply := func(c engine.Command) engine.Result {
		b := engine.Batch{Time: e.Time() + engine.LogTime(50*time.Millisecond), Commands: []engine.Command{c}}
		return e.Apply(engine.Entry{Index: e.Index() + 1, Term: 1, Batch: b}).Results[0]
	}
	apply(&engine.BecomeLeader{Node: "n1", Term: 1})
	names := []string{"ops", "reader", "user", "team", "nobody"}
	all := make([]*nodestest.Random, len(names))
	open := func(i int) {
		all[i].Secret = fmt.Appendf(nil, "%s, with the random number %d", names[i], all[i].Uint64())
		if opened, yes := apply(serve.Command(opening(all[i].Secret), names[i])).(*engine.Opened); yes {
			all[i].Begin(uint64(opened.Session))
		}
	}
	for i := range all {
		all[i] = &nodestest.Random{Rand: rand.New(rand.NewPCG(seed, uint64(i)))}
		open(i)
	}
	for n := range engineRequests {
		i := n % len(all)
		frame := all[i].Request()
		if n == engineRequests/2 { // the first half runs without an ACL
			frame = &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetAcl{SetAcl: &lockstepv1.SetACL{
				Header: all[i].Header(), Acl: &lockstepv1.ACL{Rules: nodestest.Cast()},
			}}}
		}
		command := serve.Command(frame, names[i])
		if command == nil {
			look(e.View().FilterFor(names[i]), frame)
			continue
		}
		switch a := apply(command).(type) {
		case *engine.Granted:
			all[i].Notice(uint64(a.Grant.Token))
		case *engine.Keys:
			all[i].Notice(uint64(a.Keys[0].Token))
		case *engine.Rejected:
			if all[i].Ended(lockstepv1.Reason(a.Reason)) {
				open(i)
			}
		}
	}
	require.NoError(t, e.CheckInvariants())
}

// look reads the paths that a request refers to.
func look(v *engine.FilteredView, f *lockstepv1.ClientFrame) {
	path, after := serve.Path(f), f.GetListLocks().GetAfterPath()+f.GetListWaiters().GetAfterPath()
	_ = slices.Collect(v.Locks(path, after))
	_ = slices.Collect(v.Waiters(path, after, engine.WaiterID(f.GetListWaiters().GetAfterWaiter())))
	_ = slices.Collect(v.Sessions(engine.SessionID(f.GetListSessions().GetAfterSession())))
	v.Lock(path)
	v.RulesOf(path)
	v.Explain(path, int(f.GetExplain().GetLimit()))
	v.CanReadAnyBelow(path)
}
