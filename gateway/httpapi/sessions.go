package httpapi

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// HTTP clients and proxies may send a request over any connection, so every request includes its session secret.
// The gateway binds the session to that connection by presenting the secret to the leader.

const (
	sessionHeader       = "Lockstep-Session"
	sessionHeaderFormat = "%d.%x"
	maxBoundSessions    = 64
)

// sessionCredential is the value of a Lockstep-Session header.
type sessionCredential struct {
	id     uint64
	secret string
}

func (s sessionCredential) String() string { return fmt.Sprintf(sessionHeaderFormat, s.id, s.secret) }

func referencedSessionIDs(request proto.Message) (ids []uint64) {
	switch m := request.(type) {
	case *lockstepv1.BindSession: // the secret is in the body, so no header is needed
	case *lockstepv1.SendHeartbeats:
		for _, h := range m.GetHeartbeats() {
			ids = append(ids, h.GetSession())
		}
	case interface {
		GetHeader() *lockstepv1.RequestHeader
	}:
		ids = append(ids, m.GetHeader().GetSession())
	case interface{ GetSession() uint64 }:
		ids = append(ids, m.GetSession())
	}
	return ids
}

var errNoSession = invalidf("no session specified: send the " + sessionHeader +
	" header returned by OpenSession, or use LeaseService, which does not require a session")

func fillMissingSessionIDs(request proto.Message, presented []sessionCredential) {
	if m, ok := request.(*lockstepv1.SendHeartbeats); ok && len(m.GetHeartbeats()) == 0 {
		for _, s := range presented {
			m.Heartbeats = append(m.Heartbeats, &lockstepv1.Heartbeat{Session: s.id})
		}
	}
	if len(presented) != 1 || !slices.Equal(referencedSessionIDs(request), []uint64{0}) {
		return
	}
	m := request.ProtoReflect()
	if f := m.Descriptor().Fields().ByName("header"); f != nil {
		header := m.Mutable(f).Message().Interface().(*lockstepv1.RequestHeader)
		header.Session = presented[0].id
	} else if f := m.Descriptor().Fields().ByName("session"); f != nil {
		m.Set(f, protoreflect.ValueOfUint64(presented[0].id))
	}
}

// parseSessionHeaders sets c.sessionCreds from the headers. A header is required for every session in
// the request, even if the session is already bound to this connection.
func (c *apiCall) parseSessionHeaders(request proto.Message) error {
	if m, binds := request.(*lockstepv1.BindSession); binds {
		m.WithoutEvents = true // events are only delivered by Follow
	}
	var all []sessionCredential
	presented := map[uint64]sessionCredential{}
	for _, line := range c.header[sessionHeader] {
		for text := range strings.SplitSeq(line, ",") {
			var s sessionCredential
			if _, err := fmt.Sscanf(text, sessionHeaderFormat+"\n", &s.id, &s.secret); err != nil {
				return invalidf("malformed %s header: use the exact value returned by OpenSession", sessionHeader)
			}
			presented[s.id], all = s, append(all, s)
		}
	}
	fillMissingSessionIDs(request, all)
	if m, ok := request.(*lockstepv1.SendHeartbeats); ok && len(m.GetHeartbeats()) == 0 {
		return errNoSession
	}
	for _, id := range referencedSessionIDs(request) {
		s, found := presented[id]
		switch {
		case id == 0:
			return errNoSession
		case !found:
			return newProblemError(lockstepv1.Code_CODE_NOT_BOUND, fmt.Sprintf(
				"missing %s header for session %d, or the session is listed twice: send the header returned by OpenSession", sessionHeader, id))
		}
		delete(presented, id)
		c.sessionCreds = append(c.sessionCreds, s)
	}
	return nil
}

func (c *apiCall) setSessionHeader(request proto.Message, response *lockstepv1.NodeFrame) {
	if m, opens := request.(*lockstepv1.OpenSession); opens {
		c.writer.Header().Set(sessionHeader, sessionCredential{response.GetSessionOpened().GetSession(), string(m.GetSecret())}.String())
	}
}

func (s sessionCredential) newBindFrame(withoutEvents bool) *lockstepv1.ClientFrame {
	return newClientFrame(&lockstepv1.BindSession{Session: s.id, Secret: []byte(s.secret), WithoutEvents: withoutEvents})
}

// skipRejectedHeartbeat reports whether f should still be sent after binding s failed with err. One rejected
// session must not block heartbeats for the others. The rejected heartbeat is redirected to session 0,
// which always returns "not bound". Otherwise it could succeed, because an earlier request with the
// correct secret may have bound s on this connection.
func (s sessionCredential) skipRejectedHeartbeat(f *lockstepv1.ClientFrame, err error) bool {
	heartbeats := f.GetSendHeartbeats().GetHeartbeats()
	if len(heartbeats) < 2 || rejectionReason(err) == 0 {
		return false
	}
	for _, h := range heartbeats {
		if h.GetSession() == s.id {
			h.Session = 0
		}
	}
	return true
}

// restoreHeartbeatSessionIDs undoes skipRejectedHeartbeat in a response. Results are in the order of
// c.sessionCreds.
func (c *apiCall) restoreHeartbeatSessionIDs(response *lockstepv1.NodeFrame) {
	for i, result := range response.GetHeartbeatReply().GetResults() {
		result.Session = c.sessionCreds[i].id
	}
}

// bindSession binds s to the caller. It does nothing if s is already bound with the same secret.
func (c *sessionCaller) bindSession(ctx context.Context, s sessionCredential) error {
	c.mu.Lock()
	bound := c.boundSessions[s]
	c.mu.Unlock()
	if bound {
		return nil
	}
	if _, err := handleFrame(ctx, c.Caller, s.newBindFrame(true /* withoutEvents */)); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.boundSessions == nil || len(c.boundSessions) == maxBoundSessions {
		c.boundSessions = map[sessionCredential]bool{}
	}
	c.boundSessions[s] = true
	return nil
}

func (c *sessionCaller) forgetBoundSession(s sessionCredential) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.boundSessions, s)
}

// clearBoundSessions clears the cache, so that later requests bind their sessions again.
func (c *sessionCaller) clearBoundSessions() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.boundSessions = nil
}
