// Package clienthooks defines the hooks through which tests record a client's traffic with the nodes. Users
// of the client cannot import it.
package clienthooks

import (
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// Observer sees the traffic between a client and the nodes, for test recorders. Its methods are
// called from any goroutine, often while the client holds locks: they must be quick and must not
// call the client. Their arguments are valid during the call only, must not be changed, and may
// contain secrets.
type Observer interface {
	// Now returns the observer's own time. The client calls it whenever it reads its clocks to
	// start a validity, and returns the result in Acknowledgement.
	Now() time.Duration
	// Request is called when a request is about to be sent. If sending fails, Request is called
	// again with the same attempt.
	Request(s Sending)
	// Response is called when a response has arrived, before the client processes it. Answers that
	// nobody waits for any more are not reported.
	Response(s Sending, f *lockstepv1.NodeFrame)
	// Acknowledged is called when the service has acknowledged something that keeps a session
	// alive.
	Acknowledged(a Acknowledgement)
	// SessionChanged is called when a session's state has changed from the client's point of view.
	SessionChanged(c SessionChange)
	// Dialed returns the observer for further connections of the client, to a cluster of its federation. Their calls and sessions
	// have numbers of their own. The result may be nil.
	Dialed(cluster string) Observer
}

// Sending is one transmission of a request.
type Sending struct {
	// Call numbers the client's requests, from 1. Attempt numbers the transmissions of one request,
	// from 1.
	Call    uint64
	Attempt uint32
	// Node is the node that the request is sent to.
	Node  string
	Frame *lockstepv1.ClientFrame
}

// Acknowledgement says that the service counts a session's TTL from no earlier than the first
// transmission of a message.
type Acknowledgement struct {
	Session uint64
	What    Acknowledged
	// Sent is the result of Observer.Now just before the first transmission.
	Sent time.Duration
	// TTL and Grace are the session's TTL and grace period.
	TTL, Grace time.Duration
	// Behind is set if the session's grants changed before the acknowledgement and the client has
	// not received that change yet. The client extends the validity of the grants only when it has.
	Behind bool
}

// Acknowledged is the kind of message that keeps a session alive.
type Acknowledged uint8

const (
	// AcknowledgedHeartbeat: a heartbeat.
	AcknowledgedHeartbeat Acknowledged = 1
	// AcknowledgedOpening: the request that opened the session.
	AcknowledgedOpening Acknowledged = 2
)

// SessionChange is a session's new state.
type SessionChange struct {
	Session uint64
	// State is a client.State.
	State      uint8
	TTL, Grace time.Duration
	// Cause is why the session is over. It is set with StateExpired only.
	Cause error
}
