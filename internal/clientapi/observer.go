package clientapi

import (
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// Observer lets tests record the traffic between a client and the nodes. Its methods may be called from any
// goroutine, often with client mutexes held, so they must return quickly and must not call back into the client.
// Arguments are read-only, are valid only during the call, and may contain secrets.
type Observer interface {
	// Now returns the observer's current time. The client calls it at the start of each validity period
	// and reports the result in KeepAliveAck.
	Now() time.Duration
	// OnRequest is called when a request is about to be sent. If sending fails, it is called
	// again with the same attempt.
	OnRequest(s RequestAttempt)
	// OnResponse is called before the client processes a response. Responses to abandoned requests
	// are not reported.
	OnResponse(s RequestAttempt, f *lockstepv1.NodeFrame)
	// OnKeepAliveAck is called when the server acknowledges a message that keeps a session alive.
	OnKeepAliveAck(a KeepAliveAck)
	// OnSessionChange is called when a session's state has changed from the client's point of view.
	OnSessionChange(c SessionChange)
	// ForCluster returns the observer for connections to another cluster in the federation, or nil. Calls
	// and sessions on those connections are numbered independently.
	ForCluster(cluster string) Observer
}

// RequestAttempt describes one transmission of a request.
type RequestAttempt struct {
	// CallID is the request's sequence number, and Attempt counts its transmissions. Both start at 1.
	CallID  uint64
	Attempt uint32
	// Node is the node that the request is sent to.
	Node  string
	Frame *lockstepv1.ClientFrame
}

// KeepAliveAck confirms that the server restarted a session's TTL no earlier than the time a
// message was first sent.
type KeepAliveAck struct {
	Session uint64
	Kind    KeepAliveKind
	// SentAt is the result of Observer.Now just before the first transmission.
	SentAt time.Duration
	// TTL and Grace are the session's TTL and grace period.
	TTL, Grace time.Duration
	// IsMissingEvents is set if the client has not yet received a grant change that preceded the acknowledgement.
	// The client does not extend its grants' validity until it catches up.
	IsMissingEvents bool
}

// KeepAliveKind is the kind of message that keeps a session alive.
type KeepAliveKind uint8

const (
	// KeepAliveHeartbeat is a heartbeat.
	KeepAliveHeartbeat KeepAliveKind = 1
	// KeepAliveOpenSession is the request that opened the session.
	KeepAliveOpenSession KeepAliveKind = 2
)

// SessionChange describes a change in a session's state.
type SessionChange struct {
	Session uint64
	// State is a client.State.
	State      uint8
	TTL, Grace time.Duration
	// Cause is the reason the session ended. It is only set for StateExpired.
	Cause error
}
