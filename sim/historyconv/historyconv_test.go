package historyconv

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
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

// Fields are matched by name, so renaming only one side would leave the oracles reading zero.
func TestOnlyListedFieldsAreDropped(t *testing.T) {
	dropped := map[string]bool{}
	var walk func(dst, src reflect.Type)
	walk = func(dst, src reflect.Type) {
		if items, isList := dst.MethodByName("Items"); isList {
			walk(items.Type.Out(0), src)
		} else if dst.Kind() == reflect.Slice {
			walk(dst.Elem(), src)
		} else if src.Kind() == reflect.Slice || src.Kind() == reflect.Pointer {
			walk(dst, src.Elem())
		} else if src.Kind() == reflect.Struct {
			for f := range src.Fields() {
				name := src.Name() + "." + f.Name
				if dstField, found := dst.FieldByName(cmp.Or(engineToHistoryNames[name], f.Name)); found {
					walk(dstField.Type, f.Type)
				} else if f.Anonymous {
					walk(dst, f.Type)
				} else {
					dropped[name] = true
				}
			}
		}
	}
	for dst, sources := range engineTypesByHistoryType {
		for _, src := range sources {
			walk(dst, reflect.TypeOf(src))
		}
	}
	require.ElementsMatch(t, strings.Fields(droppedFields), slices.Collect(maps.Keys(dropped)))
}

const droppedFields = `
	ACL.Passwords Acquire.Source AcquireLease.ClientKind AcquireLease.Source Deadlock.Labels Deadlock.Time Event.Client Event.Command
	Event.IsAdditionalLock Event.Revoker Event.Routes Event.Source Event.StartedAt Grant.Source OpenSession.ClientKind
	Revoke.ForMove Revoke.Reason RunChange.Command SessionInfo.ClientKind SessionInfo.Host SessionInfo.LastSequence
	SessionInfo.OpenedAt SessionInfo.SecretHash`

var engineTypesByHistoryType = map[reflect.Type][]any{
	reflect.TypeFor[history.Command](): {
		engine.BecomeLeader{},
		engine.Tick{},
		engine.OpenSession{},
		engine.EndSession{},
		engine.Unresponsive{},
		engine.Alive{},
		engine.ExpireSession{},
		engine.Acquire{},
		engine.Release{},
		engine.Cancel{},
		engine.Convert{},
		engine.SetValue{},
		engine.Revoke{},
		engine.AckRevocation{},
		engine.SetRules{},
		engine.SetACL{},
		engine.RaiseClusterVersion{},
		engine.Extend{},
		engine.AcquireLease{},
		engine.ExtendLease{},
		engine.ReleaseLease{},
		engine.ChangeKeys{},
		engine.RequireRoutes{},
		engine.InitRoutes{},
		engine.SetClusters{},
		engine.SetRoutes{},
		engine.SpreadNamespace{},
		engine.Drain{},
		engine.TransferRange{},
		engine.CopyValues{},
		engine.TakePermits{},
		engine.ResetLimiter{},
		engine.StartRun{},
		engine.FinishRun{},
		engine.DeleteRun{},
		engine.AcceptRange{},
		engine.RaiseRestoreTime{},
		engine.ActivateCluster{},
	},
	reflect.TypeFor[history.Result](): {
		engine.BecameLeader{},
		engine.Keys{},
		engine.Leased{},
		engine.Opened{},
		engine.RateDecision{},
		engine.RunFinished{},
		engine.RunStarted{},
		engine.Done{},
		engine.Granted{},
		engine.Queued{},
		engine.Released{},
		engine.Cancelled{},
		engine.Rejected{},
		engine.ValueSet{},
		engine.Revoked{},
		engine.Drained{},
	},
	reflect.TypeFor[history.Change]():      {engine.Event{}},
	reflect.TypeFor[history.RunChange]():   {engine.RunChange{}},
	reflect.TypeFor[history.Lock]():        {engine.LockInfo{}},
	reflect.TypeFor[history.SessionInfo](): {engine.SessionInfo{}},
	reflect.TypeFor[history.WaitOutcome](): {engine.WaitOutcome{}},
	reflect.TypeFor[history.Deadlock]():    {engine.Deadlock{}},
}
