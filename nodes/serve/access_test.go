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
func TestRevokedCallerIsDisconnected(t *testing.T) {
	s, peer := new(Server), transport.Peer{Principal: "p", Credential: "ab"}
	s.acl.Store(&cachedACL{revocationIndex: authz.NewRevocationIndex([]authz.Revocation{{Serial: "ab"}})})
	c := s.newCaller(&clientConn{peer: peer, isRelayed: true}, writerSink{transport.NewFrameWriter(io.Discard, maxUnsentBytes)})
	assert.True(t, c.disconnectIfRevoked())
	assert.ErrorContains(t, c.frameSink.Err(), "is revoked")
}

type lastRecordAuditLog struct {
	audit.Log
	record audit.Record
}

func (l *lastRecordAuditLog) AddRecord(r audit.Record) { l.record = r }

func TestRejectionRecordOmitsInvalidPath(t *testing.T) {
	log := new(lastRecordAuditLog)
	req := &request{Caller: &Caller{server: &Server{auditLog: log}, conn: new(clientConn)}}
	for _, path := range []string{"/deploy", ""} {
		req.auditIfForbidden(&engine.Rejected{Reason: engine.ReasonForbidden, Cause: engine.Cause{Permission: authz.Acquire, Path: path}})
		assert.Equal(t, path, log.record.Path)
	}
}
