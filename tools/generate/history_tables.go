package main

import (
	"slices"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// commandUnion defines history.Command, which represents both client requests and server-generated commands.
var commandUnion = unionSpec{
	name: "Command", frameMessage: "ClientFrame", doc: "a client request or a server-generated command",
	extraKinds: []string{"become_leader", "tick", "unresponsive", "alive", "expire_session", "raise_cluster_version", "require_routes"},
	frameBodyFilter: func(f protoreflect.FieldDescriptor) bool {
		return hasField(f, "header") || hasField(f, "secret") && f.Name() != "bind_session" && f.Name() != "await_lease"
	},
	trailingBodyNames: []protoreflect.Name{
		"take_permits", "reset_limiter", "start_run", "finish_run", "delete_run",
		// The remaining kinds are reads. history.FirstReadCommandKind must refer to the first one.
		"bind_session", "get_session", "validate", "list_locks", "list_sessions", "list_waiters", "get_status", "get_lock",
		"get_run", "list_runs",
	},
	extraFields: []fieldSpec{
		{jsonKey: "check_version", goType: "bool", doc: "means that a write requires the current value to have IfVersion"},
		{jsonKey: "hierarchy", goType: "Switch", doc: "specifies how a set-rules command changes hierarchical locking"},
		{jsonKey: "node", goType: "string", doc: "is the node that is becoming the leader"},
		{jsonKey: "cluster", goType: "string", doc: "names the cluster receiving its first routing table. It is only set in log entries"},
		{jsonKey: "term", goType: "uint64", doc: "is the Raft term in which the server generated the command"},
		{jsonKey: "heartbeat_age_ns", goType: "time.Duration", doc: "is how long the leader has gone without a heartbeat from the session"},
		{jsonKey: "secret_hash", goType: "string", doc: "is the hex-encoded hash of the secret. For sessions, it is only set in log entries"},
		{jsonKey: "request_hash", goType: "string", doc: "replaces RequestID in the log"},
		{jsonKey: "principal", goType: "string", doc: "is the principal that sent the request. It is only set in log entries"},
	},
}

// resultUnion defines history.Result, which represents any response. Read results are stored in a history.View.
var resultUnion = unionSpec{
	name: "Result", frameMessage: "NodeFrame", doc: "the response to a command",
	// "view" is the response to a read. "lost" means that the connection failed before a response arrived.
	extraKinds: []string{"became_leader", "view", "lost"},
	frameBodyFilter: func(f protoreflect.FieldDescriptor) bool {
		return hasField(f, "position") && !slices.Contains([]protoreflect.Name{"session_state", "validated", "status"}, f.Name())
	},
	trailingBodyNames: []protoreflect.Name{"problem"},
	extraFields: []fieldSpec{
		{jsonKey: "time_ns", goType: "time.Duration", doc: "is the log time at which the node became the leader"},
		{jsonKey: "links", goType: "List[Link]", doc: "describes the wait cycle if Reason is ReasonDeadlock. It is only set in log entries"},
	},
}

var historyMessages = []messageSpec{
	{protoName: "Grant"},
	{protoName: "Waiter"},
	{protoName: "WaitOutcome"},
	{protoName: "LockRequest"},
	{protoName: "KeyChange"},
	{protoName: "KeyState"},
	{protoName: "LockDelay"},
	{protoName: "Lock", useSlices: true, extraFields: []fieldSpec{
		{jsonKey: "permits", goType: "uint32", doc: "is an active semaphore's total permit count"},
	}},
	{protoName: "Value"},
	{protoName: "SessionInfo"},
	{protoName: "OpenSession.EnclosingOwner"},
	{protoName: "ACL"},
	{protoName: "AccessRule"},
	{protoName: "Quota"},
	{protoName: "RevokedCertificate"},
	{protoName: "Range"},
	{protoName: "Route"},
	{protoName: "FederatedCluster"},
	{protoName: "RouteTable"},
	{protoName: "CopiedValue"},
	{protoName: "RateLimit"},
	{protoName: "Bucket"},
	{protoName: "Run"},
	{protoName: "Event", skipTrafficLog: true},
	{protoName: "Deadlock", skipTrafficLog: true},
	{protoName: "Deadlock.Link", skipTrafficLog: true},
}

var historyEnums = []enumSpec{
	{protoName: "Mode"},
	{protoName: "Policy", storeAsNumbers: true},
	{protoName: "DeadlockScheme", storeAsNumbers: true},
	{protoName: "Reason", constPrefix: "Reason"},
	{protoName: "KeyAction", constPrefix: "Key"},
	{protoName: "RecordKind", constPrefix: "Record"},
	{protoName: "RunState", constPrefix: "Run"},
	{protoName: "Code", constPrefix: "Code"},
	{protoName: "EndReason", constPrefix: "End"},
	{protoName: "EventKind", constPrefix: "Change"},
	{protoName: "Cancelled.Outcome", constPrefix: "Cancel"},
	// "ended" is the client-side state of a session that the client closed.
	{protoName: "SessionStateKind", constPrefix: "Session", extraValues: []string{"ended"}},
}

// historyEventKinds lists the history event kinds. Each has a corresponding struct in package history.
var historyEventKinds = []string{
	"header", "call", "return", "request", "response", "validity_check", "resource_write", "session", "heartbeat_ack", "watch",
	"entry", "applied", "role", "fault", "process", "phase", "clock_jump", "disk_swap", "participation", "epoch", "impairment",
	"members", "leader_transfer", "data_loss",
}

// handwrittenEnums lists the handwritten enums in package history that also get generated methods.
var handwrittenEnums = []string{
	"Operation", "Outcome", "HeartbeatKind", "WatchStep", "PhaseName", "FaultEdge", "ProcessTransition", "DiskContents", "ParticipationKind",
}

var omittedFields = []string{
	// These fields contain secrets.
	"OpenSession.secret", "BindSession.secret", "AcquireLease.secret", "ExtendLease.secret", "ReleaseLease.secret",
	"ChangeKeys.secret", "StartRunResponse.nonce",
	// Package trafficlog merges these into Command.Key.
	"ResetLimiter.binary_key", "ResetLimiter.key_hash",
	// Package trafficlog joins these into Command.Hierarchy.
	"SetRules.hierarchy", "SetRules.remove",
	// These fields hold node-local state that is not derived from the log.
	"Problem.leader", "SessionInfo.heartbeat_age_ns", "SessionInfo.requests_per_second", "SessionInfo.address",
	"Event.wall_time_ns", "Rejection.addresses", "Rejection.federated", "Problem.disk_rejected",
	// The reference model does not compute these fields.
	"BindSession.without_events", "ChangeKeys.is_polling",
	"Revoke.reason", "Revoke.for_move", "Event.revoker", "Lock.state", "Lock.now_ns", "SessionInfo.opened_at_ns", "Deadlock.time_ns",
	// These fields are only used to display leases.
	"Grant.is_lease", "Event.is_lease", "SessionInfo.remaining_ns", "ListSessions.session_ids", "ListSessions.without_leases",
	// These fields are only used for search and diagnostics.
	"ListLocks.search", "ListSessions.search", "Lock.waiting_since_ns", "Lock.attempts", "SessionInfo.near_expiry",
	"OpenSession.host", "AcquireLease.host", "ChangeKeys.host", "SessionInfo.host",
	"OpenSession.client_kind", "AcquireLease.client_kind", "SessionInfo.client_kind",
	"Acquire.link", "AcquireLease.link",
	"Grant.link", "Grant.trace_id", "Event.label", "Deadlock.Link.label",
	// These fields are only used by GetACL.
	"ACL.version", "ACL.principal", "ACL.operator", "ACL.read_info", "ACL.usage", "ACL.nodes", "GetACL.find_credentials",
	// Passwords only affect authentication.
	"ACL.passwords", "SetACL.password", "GetACL.with_hashes",
}

// inlinedMessages lists the messages that are flattened into their parent.
var inlinedMessages = []protoreflect.Name{"RequestHeader", "Consistency"}

// historyNameOverrides maps protobuf names to history names. Unqualified keys apply to all messages.
var historyNameOverrides = map[string]string{
	"Event": "Change", "EventKind": "ChangeKind", "SessionStateKind": "SessionState", "DeadlockScheme": "Scheme",
	"Cancelled.Outcome": "CancelOutcome", "OUTCOME_GRANTED": "was_granted", "OUTCOME_ENDED": "was_ended", "OUTCOME_LOST": "was_lost",

	"rejection": "rejected", "session_opened": "opened", "session_bound": "bound",

	// These fields share one history field with their counterparts in other messages.
	"prefix": "path", "Range.prefix": "prefix", "after_session": "after_number", "after_waiter": "after_number",
	"holder": "grant", "Event.node": "name", "Event.principal": "name",

	"StartRun.nonce": "nonce_hash", "FinishRun.nonce": "nonce_hash",
}

// initialisms lists the name parts that are capitalized in Go.
var initialisms = map[string]string{"ttl": "TTL", "acl": "ACL", "fifo": "FIFO", "id": "ID"}

// jsonStringFields lists the integer fields that are encoded as JSON strings because they may need all 64 bits.
var jsonStringFields = []string{
	"token", "floor", "previous_token", "first_token", "converting_token", "last_token", "grant_token", "expected_token", "above_token",
	"version", "if_version", "seed", "nonce", "adopter", "digest",
}
