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
	"open_session": {
		accessPolicy: accessAnyPermission, execMode: execViaLog, costClass: costNormal, handler: handleCommand, validate: checkOpenSession,
	},
	"bind_session": {
		accessPolicy: accessBySecret, execMode: execOnLeader, costClass: costSessionBinding, handler: bindSession, validate: checkBindSession,
	},
	"end_session": {accessPolicy: accessBoundSession, execMode: execViaLog, costClass: costOverdraftAllowed, handler: handleCommand},
	"send_heartbeats": {
		accessPolicy: accessEachBoundSession, execMode: execOnLeaderNoWait, costClass: costHeartbeat,
		handler: handleHeartbeats, validate: checkHeartbeats,
	},
	"ping": {
		accessPolicy: accessAnyClient, execMode: execOnLeaderNoWait, costClass: costHeartbeat, handler: echoPing, validate: checkPing,
	},
	"get_session": {accessPolicy: accessBoundSession, execMode: execLinearizable, costClass: costSessionState, handler: getSessionState},

	// Locks.
	"acquire":        {accessPolicy: accessBoundSession, execMode: execViaLog, costClass: costNormal, handler: handleCommand},
	"convert":        {accessPolicy: accessBoundSession, execMode: execViaLog, costClass: costNormal, handler: handleCommand},
	"extend":         {accessPolicy: accessBoundSession, execMode: execViaLog, costClass: costNormal, handler: handleCommand},
	"release":        {accessPolicy: accessBoundSession, execMode: execViaLog, costClass: costOverdraftAllowed, handler: handleCommand},
	"cancel":         {accessPolicy: accessBoundSession, execMode: execViaLog, costClass: costOverdraftAllowed, handler: handleCommand},
	"set_value":      {accessPolicy: accessBoundSession, execMode: execViaLog, costClass: costNormal, handler: handleCommand},
	"ack_revocation": {accessPolicy: accessBoundSession, execMode: execViaLog, costClass: costOverdraftAllowed, handler: handleCommand},
	"validate": {
		accessPolicy: accessBoundSession, pathField: "path", execMode: execLinearizable, costClass: costNormal, handler: validateGrant,
	},
	"revoke":    {accessPolicy: accessPrivileged, execMode: execViaLog, costClass: costNormal, handler: handleCommand},
	"set_rules": {accessPolicy: accessPrivileged, execMode: execViaLog, costClass: costNormal, handler: handleCommand},

	// Leases. Like releases, extensions may overdraw the quota so that a busy principal does not lose its locks.
	"acquire_lease": {
		accessPolicy: accessSecretAndPermission, execMode: execViaLog, costClass: costNormal, handler: handleCommand, validate: checkLeaseSecret,
	},
	"extend_lease": {
		accessPolicy: accessSecretAndPermission, execMode: execViaLog, costClass: costOverdraftAllowed,
		handler: handleCommand, validate: checkLeaseSecret,
	},
	"release_lease": {
		accessPolicy: accessSecretAndPermission, execMode: execViaLog, costClass: costOverdraftAllowed,
		handler: handleCommand, validate: checkLeaseSecret,
	},
	"await_lease": {
		accessPolicy: accessBySecret, execMode: execOnLeader, costClass: costSessionBinding, handler: awaitLease, validate: checkLeaseSecret,
	},

	// Rate limits and runs. Like releases, finish_run requests may overdraw the quota.
	"take_permits": {accessPolicy: accessAnyPermission, execMode: execViaLog, costClass: costNormal, handler: handleCommand},
	"reset_limiter": {
		accessPolicy: accessAnyPermission, execMode: execViaLog, costClass: costNormal, handler: handleCommand, validate: checkResetLimiter,
	},
	"start_run":  {accessPolicy: accessAnyPermission, execMode: execViaLog, costClass: costNormal, handler: handleCommand},
	"finish_run": {accessPolicy: accessAnyPermission, execMode: execViaLog, costClass: costOverdraftAllowed, handler: handleCommand},
	"delete_run": {accessPolicy: accessPrivilegedNoSession, execMode: execViaLog, costClass: costNormal, handler: handleCommand},
	"get_run": {
		accessPolicy: accessReadLock, pathField: "path",
		execMode: execAllowStale, costClass: costLargeRead, handler: getJobRun, validate: checkGetJobRun,
	},
	"list_runs": {
		accessPolicy: accessReadPrefix, pathField: "prefix",
		execMode: execAllowStale, costClass: costLargeRead, handler: listJobRuns, validate: checkListJobRuns,
	},
	"list_jobs": {
		accessPolicy: accessReadPrefix, pathField: "prefix",
		execMode: execAllowStale, costClass: costLargeRead, handler: listJobs, validate: checkListJobs,
	},
	"search_runs": {
		accessPolicy: accessAnyClient, execMode: execAllowStale, costClass: costLargeRead, handler: searchJobRuns, validate: checkSearchJobRuns,
	},
	"list_limiters": {
		accessPolicy: accessReadPrefix, pathField: "prefix",
		execMode: execAllowStale, costClass: costLargeRead, handler: listLimiters, validate: checkListLimiters,
	},

	// Requests from the Redis gateway.
	"change_keys": {
		accessPolicy: accessAnyPermission, execMode: execViaLog, costClass: costKeyChange, handler: changeKeys, validate: checkChangeKeys,
	},
	"share_script": {
		accessPolicy: accessAnyPermission, execMode: execOnLeader, costClass: costNormal, handler: storeSharedScript, validate: checkShareScript,
	},

	// Read-only queries.
	"get_lock": {accessPolicy: accessReadLock, pathField: "path", execMode: execAllowStale, costClass: costLargeRead, handler: getLock},
	"list_locks": {
		accessPolicy: accessReadPrefix, pathField: "prefix", execMode: execAllowStale, costClass: costLargeRead,
		handler: listLocks, validate: checkListLocks,
	},
	"list_waiters": {
		accessPolicy: accessReadPrefix, pathField: "prefix", execMode: execAllowStale, costClass: costLargeRead,
		handler: listWaiters, validate: checkListWaiters,
	},
	"get_wait_graph": {
		accessPolicy: accessReadPrefix, pathField: "prefix", execMode: execAllowStale, costClass: costLargeRead, handler: getWaitGraph,
	},
	"list_orphans": {
		accessPolicy: accessReadPrefix, pathField: "prefix", execMode: execAllowStale, costClass: costLargeRead,
		handler: listOrphans, validate: checkListOrphans,
	},
	"list_rules": {accessPolicy: accessReadPrefix, pathField: "path", execMode: execAllowStale, costClass: costLargeRead, handler: listRules},
	"explain":    {accessPolicy: accessReadLock, pathField: "path", execMode: execAllowStale, costClass: costLargeRead, handler: explainLock},
	"list_sessions": {
		accessPolicy: accessAnyClient, execMode: execAllowStale, costClass: costLargeRead, handler: listSessions, validate: checkListSessions,
	},
	"list_deadlocks": {accessPolicy: accessAnyClient, execMode: execAllowStale, costClass: costLargeRead, handler: listDeadlocks},
	"list_history": {
		accessPolicy: accessReadHistory, pathField: "prefix", execMode: execAfterACLLoad, costClass: costAuditSearch, handler: listHistory,
		validate: checkListHistory,
	},

	// Cluster status and administration.
	"get_status":   {accessPolicy: accessAnyClient, execMode: execAfterQuorumProbe, costClass: costLargeRead, handler: getStatus},
	"get_cluster":  {accessPolicy: accessAnyClient, execMode: execAfterStatusRefresh, costClass: costLargeRead, handler: getClusterStatus},
	"init_cluster": {accessPolicy: accessOperatorOnly, execMode: execOnAnyNode, costClass: costNormal, handler: initCluster},
	"list_members": {accessPolicy: accessAnyClient, execMode: execLinearizable, costClass: costNormal, handler: listMembers},
	"change_member": {
		accessPolicy: accessOperatorOnly, execMode: execOnLeader, costClass: costNormal, handler: changeMember, validate: checkChangeMember,
	},
	"get_acl": {accessPolicy: accessAnyClient, execMode: execAllowStale, costClass: costLargeRead, handler: getACL, validate: checkGetACL},
	"set_acl": {accessPolicy: accessOperatorOnly, execMode: execViaLog, costClass: costNormal, handler: setACL},

	// Federation management.
	"get_routes": {accessPolicy: accessAnyClient, execMode: execAllowStale, costClass: costLargeRead, handler: getRoutes},
	"get_range": {
		accessPolicy: accessOperatorOnly, execMode: execLinearizable, costClass: costLargeRead,
		handler: getRouteRange, validate: checkGetRouteRange,
	},
	"init_routes":      {accessPolicy: accessOperatorOnly, execMode: execViaLog, costClass: costNormal, handler: handleCommand},
	"set_clusters":     {accessPolicy: accessOperatorOnly, execMode: execViaLog, costClass: costNormal, handler: handleCommand},
	"set_routes":       {accessPolicy: accessOperatorOnly, execMode: execViaLog, costClass: costNormal, handler: handleCommand},
	"spread_namespace": {accessPolicy: accessOperatorOnly, execMode: execViaLog, costClass: costNormal, handler: handleCommand},
	"drain":            {accessPolicy: accessOperatorOnly, execMode: execViaLog, costClass: costNormal, handler: handleCommand},
	"copy_values":      {accessPolicy: accessOperatorOnly, execMode: execViaLog, costClass: costNormal, handler: handleCommand},
	"transfer_range":   {accessPolicy: accessOperatorOnly, execMode: execViaLog, costClass: costNormal, handler: transferRouteRange},
	"accept_range":     {accessPolicy: accessOperatorOnly, execMode: execViaLog, costClass: costNormal, handler: acceptRouteRange},

	"raise_restore_time": {accessPolicy: accessOperatorOnly, execMode: execViaLog, costClass: costNormal, handler: raiseRestoreTime},

	"activate_cluster": {accessPolicy: accessOperatorOnly, execMode: execViaLog, costClass: costNormal, handler: handleCommand},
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
