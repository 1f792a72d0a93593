package spans_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/engine"
	"lockstep/engine/authz"
	"lockstep/nodes/group/replica"
	"lockstep/nodes/spans"
	"lockstep/transport/clocks"
)

func TestWaitSpanLinksRequireReadPermission(t *testing.T) {
	for principal, links := range map[string]int{"ops": 1, "team": 0} {
		r, e := newTestRecorder(), engine.New(engine.DefaultConfig(1))
		tracer := spans.New(r.provider, clocks.AllMonotonic(), func() bool { return true })
		request := func(n uint64) engine.Request { return engine.Request{Session: 1, Sequence: n} }
		source := func() *engine.Source {
			return &engine.Source{TraceContext: string(newAcquireFrame(r.startJobTrace(t)).GetTraceContext())}
		}
		for i, command := range []engine.Command{
			&engine.BecomeLeader{Node: "n1", Term: 1},
			&engine.OpenSession{SecretHash: [32]byte{1}, Principal: "ops", TTL: time.Minute, Grace: 10 * time.Second},
			&engine.SetRules{Request: request(1), Path: "/a", Hierarchy: engine.SwitchOn},
			&engine.SetACL{Request: request(2), ACL: authz.ACL{Rules: []authz.Rule{
				{Principal: "ops", Path: "/", Permissions: authz.Admin | authz.Acquire}, {Principal: "team", Path: "/a/b", Permissions: authz.Acquire},
			}}},
			&engine.Acquire{Request: request(3), Owner: 1, Path: "/a", Mode: engine.Exclusive, Source: source()},
			&engine.AcquireLease{
				SecretHash: [32]byte{2}, Principal: principal, Path: "/a/b", Mode: engine.Exclusive, Wait: engine.WaitForever, Source: source(),
			},
			&engine.EndSession{Request: request(4)},
		} {
			outcome := e.Apply(engine.Entry{Index: uint64(i + 1), Term: 1, Batch: engine.Batch{Commands: []engine.Command{command}}})
			rejection, _ := outcome.Results[0].(*engine.Rejected)
			require.Nil(t, rejection)
			tracer.OnApply(e, &replica.AppliedEntry{Outcome: outcome})
		}
		require.Len(t, r.Ended(), 2, "the grant and the wait")
		require.Len(t, r.Ended()[1].Links(), links, principal)
	}
}
