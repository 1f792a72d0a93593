package render

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/inspect"
)

func newTestGrant(path string, session client.SessionID, modify func(*client.GrantInfo)) *client.GrantInfo {
	g := &client.GrantInfo{Path: path, Session: session, Owner: 1, Mode: client.ModeExclusive, Token: 9, GrantedAt: 40 * logTimeSecond}
	if modify != nil {
		modify(g)
	}
	return g
}

func TestExplanationEncodesEmptyListsAsArrays(t *testing.T) {
	var b bytes.Buffer
	require.NoError(t, WriteLockExplanation(&b, FormatJSON, NewLockExplanation(&inspect.Explanation{Lock: client.LockInfo{Path: "/a"}})))
	assert.NotContains(t, b.String(), "null")
}
