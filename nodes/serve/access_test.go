package serve

import (
	"io"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/engine"
	"lockstep/engine/rights"
	"lockstep/nodes/audit"
	"lockstep/nodes/group/replica"
	"lockstep/transport"
)

// The leader does not answer a revoked client, and the node that relays for it may not know of the revocation.
func TestRevokedCallerEnds(t *testing.T) {
	s, peer := new(Server), transport.Peer{Principal: "p", Serial: "ab"}
	s.acl.Store(&knownACL{List: rights.List{Revoked: []rights.Revoked{{Serial: "ab"}}}})
	c := s.newCaller(&conn{client: peer, relay: true}, piped{transport.NewFrameWriter(io.Discard, maxUnsentBytes)})
	assert.True(t, c.endIfRevoked())
	assert.ErrorContains(t, c.out.Err(), "is revoked")
}

// lastNote is an audit log that keeps one record.
type lastNote struct {
	audit.Log
	record audit.Record
}

func (l *lastNote) Note(r audit.Record) { l.record = r }

func TestRecordOfARefusalHasOnlyARealPath(t *testing.T) {
	log := new(lastNote)
	q := &request{Caller: &Caller{server: &Server{audit: log}, conn: new(conn)}}
	for right, path := range map[string]string{"acquire at /deploy": "/deploy", "acquire at the locks of this lease": ""} {
		q.noteIfForbidden(&engine.Refused{Reason: engine.ReasonForbidden, Limit: right})
		assert.Equal(t, path, log.record.Path)
	}
}

func TestPrincipalWithoutRightsTakesOverOnlyItsOwnSession(t *testing.T) {
	r, err := replica.New(engine.DefaultConfig(1), slog.New(slog.DiscardHandler), func(reason string) { t.Fatal(reason) })
	require.NoError(t, err)
	r.Apply(1, 1, replica.AppendEntry(nil, 1, engine.Batch{Commands: []engine.Command{
		&engine.OpenSession{SecretHash: [32]byte{1}, TTL: time.Hour, Grace: time.Hour / 2, Principal: "p"},
	}}))
	s := &Server{replica: r, operators: noOperator{}}
	s.acl.Store(&knownACL{List: rights.List{Rules: []rights.Rule{{Principal: "ops", Path: "/", Verbs: rights.Admin}}}})
	refusal := func(principal string, hash byte) *engine.Refused {
		q := &request{Caller: &Caller{server: s, conn: &conn{key: connKey{principal: principal}}}, row: table["take_over_session"]}
		q.command = &engine.TakeOver{Session: 1, Principal: principal, SecretHash: [32]byte{hash}}
		return q.checkAccess()
	}
	assert.Nil(t, refusal("p", 1), "it must be able to release what it holds")
	assert.NotNil(t, refusal("p", 2))
	assert.NotNil(t, refusal("q", 1))
}
