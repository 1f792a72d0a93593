package trafficlog

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/prototext"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/linearizability/history"
)

func TestRequestsConvertToCommands(t *testing.T) {
	for text, want := range map[string]history.Command{
		`acquire {header {session: 1 sequence: 2 events_seen_through {index: 3}} path: "/a" wait_ns: 4
			additional_locks {path: "/b" mode: MODE_SHARED}}`: {
			Kind: history.CommandAcquire, Session: 1, Sequence: 2, EventsSeenThrough: history.Position{Index: 3}, Path: "/a", Wait: 4,
			AdditionalLocks: history.ListOf(history.LockRequest{Path: "/b", Mode: history.Shared}),
		},
		`bind_session {session: 1 secret: "s"}`: {Kind: history.CommandBindSession, Session: 1},

		`set_value {data: "x"}`:        {Kind: history.CommandSetValue, Data: "x"},
		`set_value {if_version: 0}`:    {Kind: history.CommandSetValue, CheckVersion: true},
		`set_rules {}`:                 {Kind: history.CommandSetRules},
		`set_rules {hierarchy: true}`:  {Kind: history.CommandSetRules, Hierarchy: history.SwitchOn},
		`set_rules {hierarchy: false}`: {Kind: history.CommandSetRules, Hierarchy: history.SwitchOff},
		`set_rules {remove: true}`:     {Kind: history.CommandSetRules, Hierarchy: history.SwitchUnset},
		`list_rules {path: "/a"}`:      {Kind: history.CommandGetStatus},

		`list_locks {prefix: "/a" after_path: "/a/b" consistency {max_staleness_ns: -1}}`: {
			Kind: history.CommandListLocks, Path: "/a", AfterPath: "/a/b", MaxStaleness: -1,
		},
	} {
		var f lockstepv1.ClientFrame
		require.NoError(t, prototext.Unmarshal([]byte(text), &f))
		require.Equal(t, want, requestToHistory(&f), text)
	}
}

func TestResponsesConvertToResultsOrViews(t *testing.T) {
	read := history.Result{Kind: history.ResultView}
	for text, want := range map[string]history.Response{
		`rejection {reason: REASON_HELD holder {token: 7}}`: {
			Result: history.Result{Kind: history.ResultRejected, Reason: history.ReasonHeld, Grant: history.Grant{Token: 7}},
		},
		`validated {held: true grant {token: 7} hold_remaining_ns: 5}`: {
			Result: read,
			View:   history.View{Linearizable: true, Held: true, Grants: []history.Grant{{Token: 7}}, Remaining: []time.Duration{5}},
		},
		`lock_list {locks {path: "/a" holders {token: 7}} more: true}`: {
			Result: read,
			View:   history.View{More: true, Locks: []history.Lock{{Path: "/a", Holders: []history.Grant{{Path: "/a", Token: 7}}}}},
		},
	} {
		var f lockstepv1.NodeFrame
		require.NoError(t, prototext.Unmarshal([]byte(text), &f))
		var got history.Response
		got.Result, got.View = responseToHistory(&f)
		require.Equal(t, want, got, text)
	}
}
