package client

import (
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client/validity"
	"lockstep/internal/probe"
)

// retimeLocked applies the TTL from a heartbeat's answer. The service lengthens TTLs under load,
// and offers the original TTL when the load has passed. Answers may overtake each other, so
// versions show which one is newer.
func (s *Session) retimeLocked(r *lockstepv1.HeartbeatResult) {
	ttl, grace := time.Duration(r.GetTtlNs()), time.Duration(r.GetGraceNs())
	if ttl > 0 && r.GetTtlVersion() > s.ttlVersion {
		if ttl > s.ttl {
			probe.Reached(probe.ClientHeardOfALongerTTL)
		}
		s.ttl, s.grace, s.ttlVersion = ttl, grace, r.GetTtlVersion()
	}
	ttl, grace = time.Duration(r.GetOfferedTtlNs()), time.Duration(r.GetOfferedGraceNs())
	if ttl > 0 && ttl < s.ttl && r.GetTtlVersion() == s.ttlVersion && !s.shortening {
		s.shortenLocked(ttl, grace)
	}
}

// shortenLocked starts to use a shorter TTL and then tells the service, which uses the longer one
// until it learns of that. If the service has lengthened the TTL again meanwhile, it refuses, and
// the next heartbeat's answer brings the new TTL.
func (s *Session) shortenLocked(ttl, grace time.Duration) {
	s.ttl, s.grace = ttl, grace
	length := validity.SessionLength(ttl, grace)
	s.span.Cut(length)
	s.grantSpan.Cut(length)
	if s.claim != nil {
		s.claim.span.Cut(length)
	}
	s.shortening = true
	e := s.newBackground("shorten the TTL", "", func(f *lockstepv1.NodeFrame, err error) {
		s.shortening = false
		if err == nil {
			s.toldLocked(f.GetDone().GetPosition())
		}
	})
	e.frame.Body = &lockstepv1.ClientFrame_ShortenTtl{ShortenTtl: &lockstepv1.ShortenTTL{
		Header: &e.header, TtlNs: int64(ttl), GraceNs: int64(grace), Version: s.ttlVersion,
	}}
	s.issueLocked(&e.request)
}
