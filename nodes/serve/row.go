package serve

import (
	"google.golang.org/protobuf/reflect/protoreflect"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// row says how a node handles one kind of request. who, fresh, cost and answer are required.
type row struct {
	who access
	// path names the field with the path that a read asks about. The node checks that path, and the permissions at it. The
	// paths of a command are in the command: the engine checks them, and the permissions that hold at its place in the log.
	path        protoreflect.Name
	consistency consistency
	cost        cost
	// check validates the remaining fields, independently of any state. It returns why they are invalid, or "". It is nil if there
	// are no such fields, or if engine.Check covers them.
	check func(*lockstepv1.ClientFrame) string
	// response replies once, now or later. The node calls it when the other columns are satisfied.
	response func(*request)
}

// access says who may send a request. A command with a header also needs its session bound on the connection.
type access uint8

const (
	// anybody needs no permission. The response has only what the principal may read.
	anybody access = iota + 1
	// anyPermission needs a permission at some path.
	anyPermission
	// knowsSecret needs the secret of a session or a lease, which is part of the request.
	knowsSecret
	// secretAndPermission is like knowsSecret. It also needs a permission at some path, unless the secret
	// is one that the principal still uses.
	secretAndPermission
	// ownSession needs the request's session bound on the connection.
	ownSession
	// eachSession is ownSession for several sessions. The response says which of them are not bound.
	eachSession
	// affectsOthers is checked by the engine. Until access rules exist, it is restricted to operators.
	affectsOthers
	// forcesRecord is affectsOthers without a session, so it also needs a permission at some path.
	forcesRecord
	// operatorsOnly is for operators.
	operatorsOnly
	// readsBelow needs the permission to read something at or below the path, which is a prefix.
	readsBelow
	// readsLock needs the permission to read the lock at the path.
	readsLock
	// readsHistory needs the permission to read everything at and below the path, which is a prefix.
	readsHistory
)

// consistency says how fresh a response must be, and therefore which node gives it.
type consistency uint8

const (
	// inLog is a command of the engine, which is decided at its place in the log. The leader calls answer in the order of
	// arrival, so answer must not block.
	inLog consistency = iota + 1
	// byLeader is like inLog for a request that is not a command. Its response asks for a quorum check if it needs one.
	byLeader
	// byLeaderAtOnce is like byLeader, but does not wait for an election. Any node answers a request that only pings it.
	byLeaderAtOnce
	// linearizable is answered by the leader after a quorum check.
	linearizable
	// asRequested is linearizable, unless the request's Consistency allows staleness. Then any node answers. The response
	// comes from the request's view.
	asRequested
	// quorumProbed is answered by any node, after it has found out whether a quorum answers.
	quorumProbed
	// statusCollected is answered by any node, after it has asked all nodes for their status.
	statusCollected
	// permissionsKnown is answered by any node that knows who has which permissions.
	permissionsKnown
)

// cost says how a request is charged to its principal's quota and share.
type cost uint8

const (
	// ordinary counts as one request, or as its command's weight. So do large and search.
	ordinary cost = iota + 1
	// releasing counts as one request. It may overdraw the quota by one second's worth, because others may be waiting for the release.
	releasing
	// byKeys is ordinary, but may overdraw like releasing if it only extends or deletes keys.
	byKeys
	// bindingQuota counts towards a larger quota of its own.
	bindingQuota
	// heartbeatQuota counts its heartbeats towards a larger quota of their own, at the node that the client is connected to. It waits
	// when that is used up. No statistic counts it as a request.
	heartbeatQuota
	// large waits for a slot for large replies, and is charged the time that its response takes.
	large
	// bySession is large if its session has many grants and waiters. It may overdraw like releasing: after a change of leader, a
	// client keeps its locks only if it gets their state.
	bySession
	// bySearchTime is charged the time that all nodes together work for it.
	bySearchTime
)

// bodies is the set of all requests.
var bodies = new(lockstepv1.ClientFrame).ProtoReflect().Descriptor().Oneofs().ByName("body")

// unknown is the row of frames without a body that this node knows. Nobody may send them.
var unknown = &row{cost: ordinary, check: func(*lockstepv1.ClientFrame) string {
	return "the request type is unknown to this node: is the client newer than the node?"
}}

// rowOf returns the row of a request.
func rowOf(f *lockstepv1.ClientFrame) *row {
	if r := table[f.BodyName()]; r != nil {
		return r
	}
	return unknown
}

// bodyOf returns the message in a frame that has a row.
func bodyOf(f *lockstepv1.ClientFrame) protoreflect.Message {
	m := f.ProtoReflect()
	return m.Get(m.WhichOneof(bodies)).Message()
}
