package serve

import "time"

// Meter counts requests at the node to which their client is connected. Its methods must return quickly, and may be called from
// any goroutine.
type Meter interface {
	// Request counts a request that has ended. took is the time until its response, or Untimed.
	Request(protocol Protocol, outcome Outcome, took time.Duration)
	// LoginFailed counts credentials that a gateway has rejected.
	LoginFailed(protocol Protocol)
	// RedisError counts an error reply of the Redis port. reason is one of a fixed set of words.
	RedisError(reason string)
	// AttemptRejected counts a request that found a lock taken and did not wait. Unlike the others, the leader calls it.
	AttemptRejected(path string)
}

// Untimed stands for the duration of a request that lasts by design, such as a wait for a lock, or that got no response.
const Untimed time.Duration = -1

// Protocol is the way by which a request has arrived.
type Protocol uint8

// The protocols. ProtocolHTTP includes gRPC. Protocols is their number.
const (
	ProtocolNative Protocol = iota
	ProtocolHTTP
	ProtocolTerraform
	ProtocolRedis
	Protocols
)

// String returns the protocol's name in lower case.
func (p Protocol) String() string {
	return [Protocols]string{"native", "http", "terraform", "redis"}[p]
}

// Outcome is how a request has ended.
type Outcome uint8

const (
	// OutcomeOK means that the request was executed, or queued.
	OutcomeOK Outcome = iota
	// OutcomeRejected is an ordinary no, such as for a lock that is held.
	OutcomeRejected
	// OutcomeInvalid means that the request is malformed or not supported.
	OutcomeInvalid
	// OutcomeDenied means that the client lacks credentials or permissions.
	OutcomeDenied
	// OutcomeLimited means that a quota or a limit is used up.
	OutcomeLimited
	// OutcomeFailed means that the service could not decide the request, usually for lack of a leader.
	OutcomeFailed
	// OutcomeCancelled means that the client left before the response.
	OutcomeCancelled
	// Outcomes is the number of outcomes.
	Outcomes
)

// String returns the outcome's name in lower case.
func (o Outcome) String() string {
	return [Outcomes]string{"ok", "rejected", "invalid", "denied", "limited", "failed", "cancelled"}[o]
}
