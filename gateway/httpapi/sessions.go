package httpapi

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// HTTP clients and proxies choose connections as they like. So each request shows the secret of its session, and the gateway binds
// the session where the request arrives.

const (
	headerSession = "Lockstep-Session"
	sessionFormat = "%d.%d.%x"
	// maxBound is how many sessions a caller remembers as bound.
	maxBound = 64
)

// session is the content of a header Lockstep-Session.
type session struct {
	id          uint64
	incarnation uint32
	secret      string
}

func (s session) String() string { return fmt.Sprintf(sessionFormat, s.id, s.incarnation, s.secret) }

// sessionsOf returns the sessions for which a request acts.
func sessionsOf(request proto.Message) (ids []uint64) {
	switch m := request.(type) {
	case *lockstepv1.BindSession, *lockstepv1.TakeOverSession: // they have the secret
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

var errNoSession = invalid("the request names no session: send the header " + headerSession +
	" that OpenSession has returned, or use LeaseService, which needs none")

// fillIn lets a request that names no session act for those in its headers.
func fillIn(request proto.Message, shown []session) {
	if m, is := request.(*lockstepv1.SendHeartbeats); is && len(m.GetHeartbeats()) == 0 {
		for _, s := range shown {
			m.Heartbeats = append(m.Heartbeats, &lockstepv1.Heartbeat{Session: s.id, Incarnation: s.incarnation})
		}
	}
	if len(shown) != 1 || !slices.Equal(sessionsOf(request), []uint64{0}) {
		return
	}
	m := request.ProtoReflect()
	if f := m.Descriptor().Fields().ByName("header"); f != nil {
		header := m.Mutable(f).Message().Interface().(*lockstepv1.RequestHeader)
		header.Session, header.Incarnation = shown[0].id, shown[0].incarnation
	} else if f := m.Descriptor().Fields().ByName("session"); f != nil {
		m.Set(f, protoreflect.ValueOfUint64(shown[0].id))
	}
}

// nameSessions takes the sessions of a request from its headers.
func (c *call) nameSessions(request proto.Message) error {
	if m, binds := request.(*lockstepv1.BindSession); binds {
		m.WithoutEvents = true // only Follow passes them on
	}
	var all []session
	shown := map[uint64]session{}
	for _, line := range c.header[headerSession] {
		for text := range strings.SplitSeq(line, ",") {
			var s session
			if _, err := fmt.Sscanf(text, sessionFormat+"\n", &s.id, &s.incarnation, &s.secret); err != nil {
				return invalid("the header %s is malformed: send it as OpenSession has returned it", headerSession)
			}
			shown[s.id], all = s, append(all, s)
		}
	}
	fillIn(request, all)
	if m, is := request.(*lockstepv1.SendHeartbeats); is && len(m.GetHeartbeats()) == 0 {
		return errNoSession
	}
	for _, id := range sessionsOf(request) {
		s, found := shown[id]
		switch {
		case id == 0:
			return errNoSession
		case !found:
			return problem(lockstepv1.Code_CODE_NOT_BOUND, fmt.Sprintf(
				"the request has no header %s for session %d, or names that twice: send the header that OpenSession has returned", headerSession, id))
		}
		delete(shown, id)
		c.sessions = append(c.sessions, s)
	}
	return nil
}

// tellSession sets the header for a session that was opened or taken over.
func (c *call) tellSession(request proto.Message, answer *lockstepv1.NodeFrame) {
	switch m := request.(type) {
	case *lockstepv1.OpenSession:
		c.out.Header().Set(headerSession, session{answer.GetSessionOpened().GetSession(), 1, string(m.GetSecret())}.String())
	case *lockstepv1.TakeOverSession:
		c.out.Header().Set(headerSession, session{m.GetSession(), answer.GetSessionTakenOver().GetIncarnation(), string(m.GetSecret())}.String())
	}
}

func (s session) binding(withoutEvents bool) *lockstepv1.ClientFrame {
	return frameOf(&lockstepv1.BindSession{Session: s.id, Incarnation: s.incarnation, Secret: []byte(s.secret), WithoutEvents: withoutEvents})
}

// leftOut reports whether a frame goes on although binding a session has failed with err. The heartbeats of other sessions do. That of
// this session gets an incarnation that nobody has bound, so its result says so.
func (s session) leftOut(f *lockstepv1.ClientFrame, err error) bool {
	heartbeats := f.GetSendHeartbeats().GetHeartbeats()
	if len(heartbeats) < 2 || reasonOf(err) == 0 {
		return false
	}
	for _, h := range heartbeats {
		if h.GetSession() == s.id {
			h.Incarnation = math.MaxUint32
		}
	}
	return true
}

// bind binds a session, unless the caller has done so with the same secret.
func (c *caller) bind(ctx context.Context, s session) error {
	c.mu.Lock()
	bound := c.bound[s]
	c.mu.Unlock()
	if bound {
		return nil
	}
	if _, err := handle(ctx, c.Caller, s.binding(true /* withoutEvents */)); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.bound == nil || len(c.bound) == maxBound {
		c.bound = map[session]bool{}
	}
	c.bound[s] = true
	return nil
}

// forget lets the next requests bind their sessions again.
func (c *caller) forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.bound = nil
}
