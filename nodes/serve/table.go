package serve

import (
	"cmp"
	"errors"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"lockstep/api/lockpath"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/audit"
)

// requestSpecs maps each ClientFrame body field to its handling rules. See request_spec.go for the
// columns.
var requestSpecs = map[protoreflect.Name]*requestSpec{
	// Sessions.
	"open_session": {access: accessAnyPermission, execMode: execViaLog, cost: costNormal, handler: handleCommand, validate: checkOpenSession},
	"bind_session": {
		access: accessBySecret, execMode: execOnLeader, cost: costSessionBinding, handler: bindSession, validate: checkBindSession,
	},
	"end_session": {access: accessBoundSession, execMode: execViaLog, cost: costOverdraftAllowed, handler: handleCommand},
	"send_heartbeats": {
		access: accessEachBoundSession, execMode: execOnLeaderNoWait, cost: costHeartbeat, handler: handleHeartbeats, validate: checkHeartbeats,
	},
	"get_session": {access: accessBoundSession, execMode: execLinearizable, cost: costSessionState, handler: getSessionState},

	// Locks.
	"acquire":        {access: accessBoundSession, execMode: execViaLog, cost: costNormal, handler: handleCommand},
	"convert":        {access: accessBoundSession, execMode: execViaLog, cost: costNormal, handler: handleCommand},
	"extend":         {access: accessBoundSession, execMode: execViaLog, cost: costNormal, handler: handleCommand},
	"release":        {access: accessBoundSession, execMode: execViaLog, cost: costOverdraftAllowed, handler: handleCommand},
	"cancel":         {access: accessBoundSession, execMode: execViaLog, cost: costOverdraftAllowed, handler: handleCommand},
	"set_value":      {access: accessBoundSession, execMode: execViaLog, cost: costNormal, handler: handleCommand},
	"ack_revocation": {access: accessBoundSession, execMode: execViaLog, cost: costOverdraftAllowed, handler: handleCommand},
	"validate":       {access: accessBoundSession, pathField: "path", execMode: execLinearizable, cost: costNormal, handler: validateGrant},
	"revoke":         {access: accessPrivileged, execMode: execViaLog, cost: costNormal, handler: handleCommand},
	"set_rules":      {access: accessPrivileged, execMode: execViaLog, cost: costNormal, handler: handleCommand},

	// Leases. Like releases, extensions may overdraw the quota so that a busy principal does not lose its locks.
	"acquire_lease": {
		access: accessSecretAndPermission, execMode: execViaLog, cost: costNormal, handler: handleCommand, validate: checkLeaseSecret,
	},
	"extend_lease": {
		access: accessSecretAndPermission, execMode: execViaLog, cost: costOverdraftAllowed, handler: handleCommand, validate: checkLeaseSecret,
	},
	"release_lease": {
		access: accessSecretAndPermission, execMode: execViaLog, cost: costOverdraftAllowed, handler: handleCommand, validate: checkLeaseSecret,
	},
	"await_lease": {access: accessBySecret, execMode: execOnLeader, cost: costSessionBinding, handler: awaitLease, validate: checkLeaseSecret},

	// Rate limits and runs. Like releases, finish_run requests may overdraw the quota.
	"take_permits": {access: accessAnyPermission, execMode: execViaLog, cost: costNormal, handler: handleCommand},
	"reset_limiter": {
		access: accessAnyPermission, execMode: execViaLog, cost: costNormal, handler: handleCommand, validate: checkResetLimiter,
	},
	"start_run":  {access: accessAnyPermission, execMode: execViaLog, cost: costNormal, handler: handleCommand},
	"finish_run": {access: accessAnyPermission, execMode: execViaLog, cost: costOverdraftAllowed, handler: handleCommand},
	"delete_run": {access: accessPrivilegedNoSession, execMode: execViaLog, cost: costNormal, handler: handleCommand},
	"get_run": {
		access: accessReadLock, pathField: "path", execMode: execAllowStale, cost: costLargeRead, handler: getRun, validate: checkGetRun,
	},
	"list_runs": {
		access: accessReadPrefix, pathField: "prefix", execMode: execAllowStale, cost: costLargeRead, handler: listRuns, validate: checkListRuns,
	},

	// Requests from the Redis gateway.
	"change_keys":  {access: accessAnyPermission, execMode: execViaLog, cost: costKeyChange, handler: changeKeys, validate: checkChangeKeys},
	"share_script": {access: accessAnyPermission, execMode: execOnLeader, cost: costNormal, handler: shareScript, validate: checkShareScript},

	// Read-only queries.
	"get_lock": {access: accessReadLock, pathField: "path", execMode: execAllowStale, cost: costLargeRead, handler: getLock},
	"list_locks": {
		access: accessReadPrefix, pathField: "prefix", execMode: execAllowStale, cost: costLargeRead,
		handler: listLocks, validate: checkListLocks,
	},
	"list_waiters": {
		access: accessReadPrefix, pathField: "prefix", execMode: execAllowStale, cost: costLargeRead,
		handler: listWaiters, validate: checkListWaiters,
	},
	"get_wait_graph": {access: accessReadPrefix, pathField: "prefix", execMode: execAllowStale, cost: costLargeRead, handler: getWaitGraph},
	"list_orphans": {
		access: accessReadPrefix, pathField: "prefix", execMode: execAllowStale, cost: costLargeRead,
		handler: listOrphans, validate: checkListOrphans,
	},
	"list_rules": {access: accessReadPrefix, pathField: "path", execMode: execAllowStale, cost: costLargeRead, handler: listRules},
	"explain":    {access: accessReadLock, pathField: "path", execMode: execAllowStale, cost: costLargeRead, handler: explainLock},
	"list_sessions": {
		access: accessAnyClient, execMode: execAllowStale, cost: costLargeRead, handler: listSessions, validate: checkListSessions,
	},
	"list_deadlocks": {access: accessAnyClient, execMode: execAllowStale, cost: costLargeRead, handler: listDeadlocks},
	"list_history": {
		access: accessReadHistory, pathField: "prefix", execMode: execAfterACLLoad, cost: costAuditSearch, handler: listHistory,
		validate: checkListHistory,
	},

	// Cluster status and administration.
	"get_status":   {access: accessAnyClient, execMode: execAfterQuorumProbe, cost: costLargeRead, handler: getStatus},
	"get_cluster":  {access: accessAnyClient, execMode: execAfterStatusRefresh, cost: costLargeRead, handler: getClusterStatus},
	"init_cluster": {access: accessOperatorOnly, execMode: execOnAnyNode, cost: costNormal, handler: initCluster},
	"list_members": {access: accessAnyClient, execMode: execLinearizable, cost: costNormal, handler: listMembers},
	"change_member": {
		access: accessOperatorOnly, execMode: execOnLeader, cost: costNormal, handler: changeMember, validate: checkChangeMember,
	},
	"get_acl": {access: accessAnyClient, execMode: execAllowStale, cost: costLargeRead, handler: getACL, validate: checkGetACL},
	"set_acl": {access: accessOperatorOnly, execMode: execViaLog, cost: costNormal, handler: setACL},

	// Federation management.
	"get_routes": {access: accessAnyClient, execMode: execAllowStale, cost: costLargeRead, handler: getRoutes},
	"get_range": {
		access: accessOperatorOnly, execMode: execLinearizable, cost: costLargeRead, handler: getRange, validate: checkGetRange,
	},
	"init_routes":      {access: accessOperatorOnly, execMode: execViaLog, cost: costNormal, handler: handleCommand},
	"set_clusters":     {access: accessOperatorOnly, execMode: execViaLog, cost: costNormal, handler: handleCommand},
	"set_routes":       {access: accessOperatorOnly, execMode: execViaLog, cost: costNormal, handler: handleCommand},
	"spread_namespace": {access: accessOperatorOnly, execMode: execViaLog, cost: costNormal, handler: handleCommand},
	"drain":            {access: accessOperatorOnly, execMode: execViaLog, cost: costNormal, handler: handleCommand},
	"copy_values":      {access: accessOperatorOnly, execMode: execViaLog, cost: costNormal, handler: handleCommand},
	"transfer_range":   {access: accessOperatorOnly, execMode: execViaLog, cost: costNormal, handler: transferRange},
	"accept_range":     {access: accessOperatorOnly, execMode: execViaLog, cost: costNormal, handler: acceptRange},

	"activate_cluster": {access: accessOperatorOnly, execMode: execViaLog, cost: costNormal, handler: handleCommand},
}

func checkOpenSession(f *lockstepv1.ClientFrame) error {
	return checkSessionSecret(f.GetOpenSession().GetSecret())
}

func checkBindSession(f *lockstepv1.ClientFrame) error {
	m := f.GetBindSession()
	return cmp.Or(checkSessionID(m.GetSession()), checkSessionSecret(m.GetSecret()))
}

func checkListLocks(f *lockstepv1.ClientFrame) error {
	m := f.GetListLocks()
	return cmp.Or(
		checkPageCursor(m.GetAfterPath()), checkTextField("path to search for", m.GetSearch().GetPath(), lockpath.MaxBytes),
		checkSearch(m.GetSearch(), m.GetSearch().GetOrder(), m.GetAfterPath() != ""),
	)
}

func checkListWaiters(f *lockstepv1.ClientFrame) error {
	return checkPageCursor(f.GetListWaiters().GetAfterPath())
}

func checkListOrphans(f *lockstepv1.ClientFrame) error {
	m := f.GetListOrphans()
	return cmp.Or(
		checkTextField("principal", m.GetPrincipal(), engine.MaxPrincipalBytes), checkPageCursorOrRoot(m.GetAfterOrphan().GetPath()),
		checkKeyHash(m.GetAfterOrphan().GetKeyHash()),
	)
}

func checkResetLimiter(f *lockstepv1.ClientFrame) error {
	m := f.GetResetLimiter()
	if m.GetKeyHash() != "" && len(m.GetKey())+len(m.GetBinaryKey()) > 0 {
		return errors.New("specify either a key or a key hash, not both")
	}
	return checkKeyHash(m.GetKeyHash())
}

func checkKeyHash(hash string) error {
	if hash != "" && (len(hash) != engine.MaxHashStringBytes || strings.Trim(hash, "0123456789abcdef") != "") {
		return errors.New("invalid key hash: use a value returned by ListOrphans")
	}
	return nil
}

// checkListHistory validates a history request. Package audit checks the action names.
func checkListHistory(f *lockstepv1.ClientFrame) error {
	m := f.GetListHistory()
	_, err := audit.QueryFromProto(m)
	return cmp.Or(
		checkTextField("principal", m.GetPrincipal(), engine.MaxPrincipalBytes),
		checkTextField("cursor node name", m.GetBeforePosition().GetNode(), engine.MaxNodeNameBytes), err,
	)
}

// maxAddressBytes is the maximum length of an address. It is enough for the longest host name plus a port.
const maxAddressBytes = 300

// maxDiskIDBytes is the maximum length of a disk ID in a request.
const maxDiskIDBytes = 64

// checkChangeMember checks the field lengths in a membership change. Package nodes validates the change itself.
func checkChangeMember(f *lockstepv1.ClientFrame) error {
	m := f.GetChangeMember()
	return cmp.Or(
		checkTextField("node name", m.GetNode(), engine.MaxNodeNameBytes),
		checkTextField("old node name", m.GetReplacedNode(), engine.MaxNodeNameBytes),
		checkTextField("leader name", m.GetExpectedLeader(), engine.MaxNodeNameBytes), checkTextField("host", m.GetHost(), engine.MaxHostBytes),
		checkTextField("address", m.GetAddress(), maxAddressBytes),
		checkTextField("client description", m.GetClientLabel(), engine.MaxLabelBytes),
		checkTextField("disk ID", m.GetExpectedDiskId(), maxDiskIDBytes),
	)
}
