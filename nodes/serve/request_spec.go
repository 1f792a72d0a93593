package serve

import (
	"errors"

	"google.golang.org/protobuf/reflect/protoreflect"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// requestSpec describes how to handle one request type. All fields except pathField and validate are
// required.
type requestSpec struct {
	accessPolicy accessPolicy
	// pathField names the field that holds a read's path, which the node validates and authorizes. Commands
	// leave it empty, because the engine checks their paths when it applies them.
	pathField protoreflect.Name
	execMode  execMode
	costClass costClass
	// validate performs stateless validation of the remaining fields. It is nil if the request needs no
	// validation beyond engine.ValidateCommand.
	validate func(*lockstepv1.ClientFrame) error
	// handler is called after all checks pass. It must reply exactly once, but may do so asynchronously.
	handler func(*request)
}

// accessPolicy is the authorization required for a request. Commands with a header also require a bound session.
type accessPolicy uint8

const (
	// accessAnyClient requires no permission. The response only includes data that the principal may see.
	accessAnyClient accessPolicy = iota + 1
	accessAnyPermission
	// accessBySecret requires the session or lease secret in the request.
	accessBySecret
	// accessSecretAndPermission combines accessBySecret and accessAnyPermission. The permission is waived for the
	// principal's existing leases.
	accessSecretAndPermission
	accessBoundSession
	// accessEachBoundSession is like accessBoundSession, but applies to each session in a batch. An
	// unbound session does not fail the whole request.
	accessEachBoundSession
	// accessPrivileged is for commands that affect other clients, such as revocations. The engine
	// authorizes them against the ACL. If there are no ACL rules, they are restricted to operators.
	accessPrivileged
	// accessPrivilegedNoSession combines accessPrivileged and accessAnyPermission, for requests without a session.
	accessPrivilegedNoSession
	accessOperatorOnly
	accessReadPrefix
	accessReadLock
	accessReadHistory
)

// execMode determines which node serves a request, and how fresh its state must be.
type execMode uint8

const (
	// execViaLog requests are engine commands that go through the Raft log. The leader calls their handlers
	// in arrival order, so handlers must not block.
	execViaLog execMode = iota + 1
	// execOnLeader requests are handled by the leader in arrival order, but are not written to the log. The
	// handler runs a quorum check if it needs one.
	execOnLeader
	// execOnLeaderNoWait is like execOnLeader, but does not wait for an election. Pings are served by any node.
	execOnLeaderNoWait
	// execLinearizable requests are served by the leader after a quorum check.
	execLinearizable
	// execAllowStale reads are linearizable by default, but any node can serve them if the client allows
	// staleness. They read from request.readView.
	execAllowStale
	// execAfterQuorumProbe requests are served by any node after it probes for a quorum.
	execAfterQuorumProbe
	// execAfterStatusRefresh requests are served by any node after it collects the status of all members.
	execAfterStatusRefresh
	// execAfterACLLoad requests are served by any node that has loaded the ACL.
	execAfterACLLoad
	// execOnAnyNode requests are served by the node that receives them, even if it has no data.
	execOnAnyNode
)

// isLocal reports whether requests are served without being relayed to the leader.
func (m execMode) isLocal() bool {
	return m == execAfterQuorumProbe || m == execAfterStatusRefresh || m == execAfterACLLoad || m == execOnAnyNode
}

// costClass determines how a request counts against the principal's request quota and CPU limit.
type costClass uint8

const (
	// costNormal counts as one request, or as engine.CommandWeight requests for a command. costLargeRead and
	// costAuditSearch also incur this charge.
	costNormal costClass = iota + 1
	// costOverdraftAllowed charges one request. It can overdraw the quota by one second's worth, because other
	// clients may be waiting for the release.
	costOverdraftAllowed
	// costKeyChange is like costNormal, except that a request that only extends or deletes keys may
	// overdraw the quota.
	costKeyChange
	// costSessionBinding requests count against a separate quota of at least minBindingsPerSecond.
	costSessionBinding
	// costHeartbeat charges each heartbeat to a separate, larger quota on the client's node, and blocks
	// instead of failing when it is exhausted. These requests are excluded from statistics.
	costHeartbeat
	// costLargeRead requests wait for a slot in Server.largeReplySem, and are charged for the
	// time spent building the response.
	costLargeRead
	// costSessionState requests are treated as large if the session has many grants and waiters.
	// They may overdraw the quota, because a client must fetch its session state after a leader
	// change to keep its locks.
	costSessionState
	// costAuditSearch requests are charged for the total time spent searching on all nodes.
	costAuditSearch
)

var requestBodyOneof = new(lockstepv1.ClientFrame).ProtoReflect().Descriptor().Oneofs().ByName("body")

var unknownRequestSpec = &requestSpec{costClass: costNormal, validate: func(*lockstepv1.ClientFrame) error {
	return errors.New("unknown request type; the client may be newer than the server")
}}

func requestSpecOf(f *lockstepv1.ClientFrame) *requestSpec {
	if r := requestSpecs[f.BodyName()]; r != nil {
		return r
	}
	return unknownRequestSpec
}

// requestBodyOf returns the body of a frame, which must be of a known type.
func requestBodyOf(f *lockstepv1.ClientFrame) protoreflect.Message {
	m := f.ProtoReflect()
	return m.Get(m.WhichOneof(requestBodyOneof)).Message()
}
