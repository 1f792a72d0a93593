package client

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/logpos"
)

func TestTokensAreStringsInJSON(t *testing.T) {
	b, err := json.Marshal(GrantInfo{Path: "/a", Token: 1<<63 + 1, Mode: ModeShared, GrantedPosition: Position(logpos.NewPosition(3, 2))})
	require.NoError(t, err)
	assert.Contains(t, string(b), `"token":"9223372036854775809"`)
	assert.Contains(t, string(b), `"mode":"shared"`)
	assert.Contains(t, string(b), `"granted_position":"3.2"`)
	var back GrantInfo
	require.Error(t, json.Unmarshal([]byte(`{"token":"x"}`), &back))
}

// The representation may change, so users can only compare, print and parse positions.
func TestPositionsAreOpaque(t *testing.T) {
	position := reflect.TypeFor[*Position]()
	var methods []string
	for method := range position.Methods() {
		methods = append(methods, method.Name)
	}
	assert.Equal(t, []string{"Cluster", "Compare", "MarshalText", "String", "UnmarshalText"}, methods)
	for _, field := range reflect.VisibleFields(position.Elem()) {
		assert.False(t, field.IsExported(), field.Name)
	}
}

func TestProp_PositionsPrintAndParse(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		log := logpos.LogID{Cluster: rapid.SampledFrom([]string{"", "east-1"}).Draw(t, "cluster"), Epoch: rapid.Uint64().Draw(t, "epoch")}
		p := Position(logpos.NewPosition(rapid.Uint64().Draw(t, "index"), rapid.Uint32().Draw(t, "n")).WithLogID(log))
		q, err := ParsePosition(p.String())
		require.NoError(t, err)
		require.Equal(t, p, q)
		require.Zero(t, p.Compare(q))
		token := Token(rapid.Uint64().Draw(t, "token"))
		text, _ := token.MarshalText()
		var parsed Token
		require.NoError(t, parsed.UnmarshalText(text))
		require.Equal(t, token, parsed)
	})
	for _, bad := range []string{"", "x", "1.", "1.x", "-1", "1.2.3", "1-", "1-x", "1.4294967296"} {
		_, err := ParsePosition(bad)
		require.ErrorIs(t, err, ErrInvalid, bad)
	}
	whole, err := ParsePosition("12")
	require.NoError(t, err)
	assert.Equal(t, Position(logpos.NewPosition(12, ^uint32(0))), whole, "a bare index is the whole entry")
}

// Every reason, code, kind and state of the protocol has a value and a name in this package.
func TestEveryWireValueIsKnown(t *testing.T) {
	for number, name := range lockstepv1.Reason_name {
		e := newRejectionError("op", "/a", &lockstepv1.Rejection{Reason: lockstepv1.Reason(number)})
		require.NotNil(t, e.Err, name)
		assert.NotContains(t, e.Detail, "unknown reason", name)
	}
	assert.Contains(t, newRejectionError("op", "/a", &lockstepv1.Rejection{Reason: 999}).Detail, "unknown reason")
	for number, name := range lockstepv1.Code_name {
		what, err := classifyProblem(&lockstepv1.Problem{Code: lockstepv1.Code(number)})
		assert.NotZero(t, what, name)
		require.Error(t, err, name)
	}
	what, _ := classifyProblem(&lockstepv1.Problem{Code: 999})
	assert.Equal(t, actionRetryUncertain, what, "nothing is known about a problem of a later version")
	for number, name := range lockstepv1.EventKind_name {
		if number != 0 {
			assert.NotEqual(t, "unknown", EventKind(number).String(), name)
		}
	}
	for number, name := range lockstepv1.EndReason_name {
		if number != 0 {
			assert.NotContains(t, []string{"", "unknown"}, EndReason(number).String(), name)
		}
	}
	for number, name := range lockstepv1.Mode_name {
		if number != 0 {
			assert.NotContains(t, Mode(number).String(), "(", name)
		}
	}
	for number, name := range lockstepv1.LockState_name {
		if number != 0 {
			assert.NotContains(t, LockState(number).String(), "(", name)
		}
	}
	for number, name := range lockstepv1.SessionStateKind_name {
		if number != 0 {
			assert.NotContains(t, State(number).String(), "(", name)
		}
	}
}
