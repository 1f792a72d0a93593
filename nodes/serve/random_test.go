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
	defaultSeedCount   = 6
	requestsPerFuzzRun = 3000
)

func openSessionFrame(secret []byte) *lockstepv1.ClientFrame {
	return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_OpenSession{OpenSession: &lockstepv1.OpenSession{
		Secret: secret, TtlNs: int64(10 * time.Second), GraceNs: int64(4 * time.Second), Label: "test",
	}}}
}

// FuzzRequestsAtEngine runs random requests directly against an engine, bypassing the node's checks,
// and reads back the paths they use.
func FuzzRequestsAtEngine(f *testing.F) {
	for seed := range uint64(defaultSeedCount) {
		f.Add(seed)
	}
	f.Fuzz(runRandomEngineRequests)
}

func runRandomEngineRequests(t *testing.T, seed uint64) {
	e := engine.New(engine.DefaultConfig(1))
	apply := func(c engine.Command) engine.Result {
		b := engine.Batch{Time: e.Time() + engine.LogTime(50*time.Millisecond), Commands: []engine.Command{c}}
		return e.Apply(engine.Entry{Index: e.Index() + 1, Term: 1, Batch: b}).Results[0]
	}
	apply(&engine.BecomeLeader{Node: "n1", Term: 1})
	names := []string{"ops", "reader", "user", "team", "nobody"}
	all := make([]*nodestest.RequestGenerator, len(names))
	open := func(i int) {
		all[i].SessionSecret = fmt.Appendf(nil, "%s, with the random number %d", names[i], all[i].Uint64())
		if opened, ok := apply(serve.ParseCommand(openSessionFrame(all[i].SessionSecret), names[i])).(*engine.Opened); ok {
			all[i].SetSession(uint64(opened.Session))
		}
	}
	for i := range all {
		all[i] = &nodestest.RequestGenerator{Rand: rand.New(rand.NewPCG(seed, uint64(i)))}
		open(i)
	}
	for n := range requestsPerFuzzRun {
		i := n % len(all)
		frame := all[i].NextRequest()
		if n == requestsPerFuzzRun/2 { // the first half runs without an ACL
			frame = &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetAcl{SetAcl: &lockstepv1.SetACL{
				Header: all[i].NextHeader(), Acl: &lockstepv1.ACL{Rules: nodestest.SampleACLRules()},
			}}}
		}
		command := serve.ParseCommand(frame, names[i])
		if command == nil {
			readRequestedPaths(e.View().FilterFor(names[i]), frame)
			continue
		}
		switch a := apply(command).(type) {
		case *engine.Granted:
			all[i].RecordSeenID(uint64(a.Grant.Token))
		case *engine.Keys:
			all[i].RecordSeenID(uint64(a.Keys[0].Token))
		case *engine.Rejected:
			if all[i].IsSessionLost(lockstepv1.Reason(a.Reason)) {
				open(i)
			}
		}
	}
	require.NoError(t, e.CheckInvariants())
}

func readRequestedPaths(v *engine.FilteredView, f *lockstepv1.ClientFrame) {
	path, after := serve.ParseReadPath(f), f.GetListLocks().GetAfterPath()+f.GetListWaiters().GetAfterPath()
	_ = slices.Collect(v.Locks(path, after))
	_ = slices.Collect(v.Waiters(path, after, engine.WaiterID(f.GetListWaiters().GetAfterWaiter())))
	_ = slices.Collect(v.Sessions(engine.SessionID(f.GetListSessions().GetAfterSession())))
	v.Lock(path)
	v.RulesOf(path)
	v.Explain(path, int(f.GetExplain().GetLimit()))
	v.CanReadAnyBelow(path)
}
