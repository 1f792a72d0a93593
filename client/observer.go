package client

import (
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/traffic"
)

// stamp reads the observer's time. It is called just before the clocks are read.
func (c *Cluster) stamp() time.Duration {
	if c.deps.Observer == nil {
		return 0
	}
	return c.deps.Observer.Now()
}

// observeRequestLocked reports a request that is about to be sent on n.
func (l *link) observeRequestLocked(c *call, n *conn) {
	o := l.cluster.deps.Observer
	if o == nil {
		return
	}
	if c.name == 0 {
		c.name = l.cluster.lastCall.Add(1)
	}
	o.Request(traffic.Sending{Call: c.name, Attempt: c.attempts + 1, Node: n.node(), Frame: &c.frame})
}

// observeAnswer reports an answer that arrived on n.
func (l *link) observeAnswer(c *call, n *conn, f *lockstepv1.NodeFrame) {
	if o := l.cluster.deps.Observer; o != nil {
		o.Answer(traffic.Sending{Call: c.name, Attempt: c.attempts, Node: n.node(), Frame: &c.frame}, f)
	}
}

// observeAcknowledged reports an acknowledgement of a message sent at the observer's time sent.
func (s *Session) observeAcknowledged(what traffic.Acknowledged, sent time.Duration, behind bool) {
	if o := s.cluster.deps.Observer; o != nil {
		o.Acknowledged(traffic.Acknowledgement{
			Session: uint64(s.id), What: what, Sent: sent,
			TTL: s.lifetime.ttl, Grace: s.lifetime.grace, Behind: behind,
		})
	}
}

// observeChangeLocked reports the session's state.
func (s *Session) observeChangeLocked() {
	if o := s.cluster.deps.Observer; o != nil {
		o.SessionChanged(traffic.SessionChange{
			Session: uint64(s.id), State: uint8(s.state), TTL: s.lifetime.ttl, Grace: s.lifetime.grace, Cause: s.cause,
		})
	}
}

// hooksHandle gives the embedded field an unexported name.
type hooksHandle = traffic.SessionHandle

// sessionHooks implements traffic.SessionHooks.
type sessionHooks struct{ session *Session }

func (h sessionHooks) Credential() traffic.Credential {
	s := h.session
	return traffic.Credential{Session: uint64(s.id), Secret: s.secret, Cluster: string(s.cluster.origin())}
}

func (h sessionHooks) Abandon() {
	h.session.over(&Error{Op: "session", Err: ErrSessionExpired, Reason: ReasonClosed})
}
