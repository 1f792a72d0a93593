package engine

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestClientDescriptionSurvivesARetryAndARestore(t *testing.T) {
	e, lease := withLeases(), leaseOf(10, "/a")
	lease.Host, lease.ClientKind = "build-7", "deploy"
	open := &OpenSession{SecretHash: hashOf(11), TTL: DefaultTTL, Grace: DefaultTTL / 2, Principal: "p"}
	open.Host, open.ClientKind = lease.Host, lease.ClientKind
	results := applyAfter(e, 0, lease, open)
	ids := []SessionID{results[0].(*Leased).Session, results[1].(*Opened).Session}
	require.IsType(t, &Leased{}, applyAfter(e, 0, leaseOf(10, "/a"))[0], "a retry may come from another host")

	e, err := Restore(bytes.NewReader(snapshot(t, e)), Config{})
	require.NoError(t, err)
	for _, id := range ids {
		s, _ := e.Session(id)
		assert.Equal(t, "build-7", s.Host)
		assert.Equal(t, "deploy", s.ClientKind)
	}
}
