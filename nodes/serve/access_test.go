package serve

import (
	"io"
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/engine"
	"lockstep/engine/authz"
	"lockstep/nodes/audit"
	"lockstep/transport"
)

// The leader must disconnect a revoked client, because the relaying node may not have seen the revocation yet.
func TestRevokedCallerEnds(t *testing.T) {
	s, peer := new(Server), transport.Peer{Principal: "p", Serial: "ab"}
	s.acl.Store(&knownACL{revoked: authz.NewRevocationIndex([]authz.Revocation{{Serial: "ab"}})})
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

func TestRejectionRecordOmitsInvalidPath(t *testing.T) {
	log := new(lastNote)
	q := &request{Caller: &Caller{server: &Server{audit: log}, conn: new(conn)}}
	for _, path := range []string{"/deploy", ""} {
		q.noteIfForbidden(&engine.Rejected{Reason: engine.ReasonForbidden, Cause: engine.Cause{Permission: authz.Acquire, Path: path}})
		assert.Equal(t, path, log.record.Path)
	}
}
