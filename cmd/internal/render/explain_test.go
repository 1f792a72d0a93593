package render

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/inspect"
)

func holder(path string, session client.SessionID, more func(*client.GrantInfo)) *client.GrantInfo {
	g := &client.GrantInfo{Path: path, Session: session, Owner: 1, Mode: client.ModeExclusive, Token: 9, GrantedAt: 40 * second}
	if more != nil {
		more(g)
	}
	return g
}

func TestEmptyListsOfAnExplanationAreNotNull(t *testing.T) {
	var b bytes.Buffer
	require.NoError(t, WriteExplained(&b, JSON, Explain(&inspect.Explanation{Lock: client.LockInfo{Path: "/a"}})))
	assert.NotContains(t, b.String(), "null")
}
