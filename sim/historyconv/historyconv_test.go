package historyconv

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/engine"
	"lockstep/engine/authz"
	"lockstep/linearizability/history"
)

// Package modeltest compares the converted commands, results and events of random logs with the model's.

func TestCommandsKeepTheirFields(t *testing.T) {
	require.Equal(t, []history.Command{
		{Kind: history.CommandBecomeLeader, Node: "n1", Term: 2},
		{Kind: history.CommandRaiseClusterVersion, Term: 2, Version: 1},
		{Kind: history.CommandOpenSession, SecretHash: "ab" + strings.Repeat("00", 31)},
		{Kind: history.CommandSetACL, Sequence: 4, ACL: history.ACL{Rules: history.ListOf(history.AccessRule{Path: "/", Permissions: 3})}},
	}, Convert[[]history.Command]([]engine.Command{
		&engine.BecomeLeader{Node: "n1", Term: 2},
		&engine.RaiseClusterVersion{Term: 2, Version: 1},
		&engine.OpenSession{SecretHash: [32]byte{0xab}},
		&engine.SetACL{Request: engine.Request{Sequence: 4}, ACL: authz.ACL{Rules: []authz.Rule{{Path: "/", Permissions: 3}}}},
	}))
}

func TestUnsupportedValuePanics(t *testing.T) {
	type Mystery struct{}
	require.Panics(t, func() { Convert[history.Command](Mystery{}) })
	require.Panics(t, func() { Convert[history.Result](Mystery{}) })
	require.Panics(t, func() { Convert[history.Grant](struct{ Path uint64 }{}) })
}
