package serve

import (
	"errors"

	"google.golang.org/protobuf/reflect/protoreflect"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// row describes how to handle one request type. All fields except path and check are required.
type row struct {
	who access
	// path names the field that holds a read's path, which the node validates and authorizes. Commands
	// leave it empty, because the engine checks their paths when it applies them.
	path        protoreflect.Name
	consistency consistency
	cost        cost
	// check performs stateless validation of the remaining fields. It is nil if the request needs no
	// validation beyond engine.ValidateCommand.
	check func(*lockstepv1.ClientFrame) error
	// response is called after all checks pass. It must reply exactly once, but may do so asynchronously.
	response func(*request)
}

// access is the authorization required for a request. Commands with a header also require a bound session.
type access uint8

const (
	// anybody requires no permission. The response only includes data that the principal may see.
	anybody access = iota + 1
	// anyPermission requires a permission on at least one path.
	anyPermission
	// knowsSecret requires the session or lease secret in the request.
	knowsSecret
	// secretAndPermission combines knowsSecret and anyPermission. The permission is waived for the
	// principal's existing leases.
	secretAndPermission
	// ownSession requires the session to be bound on the connection.
	ownSession
	// eachSession is like ownSession, but applies to each session in a batch. An unbound session does
	// not fail the whole request.
	eachSession
	// affectsOthers is for commands that affect other clients, such as revocations. The engine
	// authorizes them against the ACL. If there are no ACL rules, they are restricted to operators.
	affectsOthers
	// forcesRecord combines affectsOthers and anyPermission, for requests without a session.
	forcesRecord
	// operatorsOnly requires operator access.
	operatorsOnly
	// readsBelow requires read permission on at least one path under the prefix.
	readsBelow
	// readsLock requires read permission on the lock.
	readsLock
	// readsHistory requires read permission on the entire prefix.
	readsHistory
)

// consistency is the freshness that a request needs, which determines the node that serves it.
type consistency uint8

const (
	// inLog requests are engine commands that go through the Raft log. The leader calls their handlers
	// in arrival order, so handlers must not block.
	inLog consistency = iota + 1
	// byLeader requests are handled by the leader in arrival order, but are not written to the log. The
	// handler runs a quorum check if it needs one.
	byLeader
	// byLeaderAtOnce is like byLeader, but does not wait for an election. Pings are served by any node.
	byLeaderAtOnce
	// linearizable requests are served by the leader after a quorum check.
	linearizable
	// asRequested reads are linearizable by default, but any node can serve them if the client allows
	// staleness. They read from request.view.
	asRequested
	// quorumProbed requests are served by any node after it probes for a quorum.
	quorumProbed
	// statusCollected requests are served by any node after it collects the status of all members.
	statusCollected
	// permissionsKnown requests are served by any node that has loaded the ACL.
	permissionsKnown
	// byAnyNode requests are served by the node that receives them, even if it has no data.
	byAnyNode
)

// isLocal reports whether requests are served without being relayed to the leader.
func (c consistency) isLocal() bool {
	return c == quorumProbed || c == statusCollected || c == permissionsKnown || c == byAnyNode
}

// cost determines how a request counts against the principal's request quota and CPU limit.
type cost uint8

const (
	// ordinary counts as one request, or as engine.CommandWeight requests for a command. The large and
	// bySearchTime classes also incur this charge.
	ordinary cost = iota + 1
	// releasing charges one request. It can overdraw the quota by one second's worth, because other
	// clients may be waiting for the release.
	releasing
	// byKeys is like ordinary, except that a request that only extends or deletes keys may overdraw the quota.
	byKeys
	// bindingQuota requests count against a separate quota of at least bindingsPerSecond.
	bindingQuota
	// heartbeatQuota charges each heartbeat to a separate, larger quota on the client's node, and blocks
	// instead of failing when it is exhausted. These requests are excluded from statistics.
	heartbeatQuota
	// large requests wait for a slot in Server.largeSlots, and are charged for the time spent building the response.
	large
	// bySession requests are treated as large if the session has many grants and waiters. They may overdraw the
	// quota, because a client must fetch its session state after a leader change to keep its locks.
	bySession
	// bySearchTime requests are charged for the total time spent searching on all nodes.
	bySearchTime
)

// bodies describes the oneof that lists all request types.
var bodies = new(lockstepv1.ClientFrame).ProtoReflect().Descriptor().Oneofs().ByName("body")

// unknown is the row for unrecognized request types, which are always rejected.
var unknown = &row{cost: ordinary, check: func(*lockstepv1.ClientFrame) error {
	return errors.New("unknown request type; the client may be newer than the server")
}}

func rowOf(f *lockstepv1.ClientFrame) *row {
	if r := table[f.BodyName()]; r != nil {
		return r
	}
	return unknown
}

// bodyOf returns the body of a frame, which must be of a known type.
func bodyOf(f *lockstepv1.ClientFrame) protoreflect.Message {
	m := f.ProtoReflect()
	return m.Get(m.WhichOneof(bodies)).Message()
}
