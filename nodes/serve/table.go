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

// table maps each ClientFrame body field to its handling rules. See row.go for the columns.
var table = map[protoreflect.Name]*row{
	// Sessions.
	"open_session":    {who: anyPermission, consistency: inLog, cost: ordinary, response: runCommand, check: checkOpening},
	"bind_session":    {who: knowsSecret, consistency: byLeader, cost: bindingQuota, response: bindSession, check: checkBinding},
	"end_session":     {who: ownSession, consistency: inLog, cost: releasing, response: runCommand},
	"send_heartbeats": {who: eachSession, consistency: byLeaderAtOnce, cost: heartbeatQuota, response: heartbeats, check: checkHeartbeats},
	"get_session":     {who: ownSession, consistency: linearizable, cost: bySession, response: sessionState},

	// Locks.
	"acquire":        {who: ownSession, consistency: inLog, cost: ordinary, response: runCommand},
	"convert":        {who: ownSession, consistency: inLog, cost: ordinary, response: runCommand},
	"extend":         {who: ownSession, consistency: inLog, cost: ordinary, response: runCommand},
	"release":        {who: ownSession, consistency: inLog, cost: releasing, response: runCommand},
	"cancel":         {who: ownSession, consistency: inLog, cost: releasing, response: runCommand},
	"set_value":      {who: ownSession, consistency: inLog, cost: ordinary, response: runCommand},
	"ack_revocation": {who: ownSession, consistency: inLog, cost: releasing, response: runCommand},
	"validate":       {who: ownSession, path: "path", consistency: linearizable, cost: ordinary, response: validate},
	"revoke":         {who: affectsOthers, consistency: inLog, cost: ordinary, response: runCommand},
	"set_rules":      {who: affectsOthers, consistency: inLog, cost: ordinary, response: runCommand},

	// Leases. Like releases, extensions may overdraw the quota so that a busy principal does not lose its locks.
	"acquire_lease": {who: secretAndPermission, consistency: inLog, cost: ordinary, response: runCommand, check: checkLease},
	"extend_lease":  {who: secretAndPermission, consistency: inLog, cost: releasing, response: runCommand, check: checkLease},
	"release_lease": {who: secretAndPermission, consistency: inLog, cost: releasing, response: runCommand, check: checkLease},
	"await_lease":   {who: knowsSecret, consistency: byLeader, cost: bindingQuota, response: awaitLease, check: checkLease},

	// Rate limits and runs. Like releases, finish_run requests may overdraw the quota.
	"take_permits":  {who: anyPermission, consistency: inLog, cost: ordinary, response: runCommand},
	"reset_limiter": {who: anyPermission, consistency: inLog, cost: ordinary, response: runCommand, check: checkResetLimiter},
	"start_run":     {who: anyPermission, consistency: inLog, cost: ordinary, response: runCommand},
	"finish_run":    {who: anyPermission, consistency: inLog, cost: releasing, response: runCommand},
	"delete_run":    {who: forcesRecord, consistency: inLog, cost: ordinary, response: runCommand},
	"get_run":       {who: readsLock, path: "path", consistency: asRequested, cost: large, response: getRun, check: checkGetRun},
	"list_runs":     {who: readsBelow, path: "prefix", consistency: asRequested, cost: large, response: listRuns, check: checkListRuns},

	// Requests from the Redis gateway.
	"change_keys":  {who: anyPermission, consistency: inLog, cost: byKeys, response: changeKeys, check: checkKeys},
	"share_script": {who: anyPermission, consistency: byLeader, cost: ordinary, response: shareScript, check: checkScript},

	// Read-only queries.
	"get_lock":       {who: readsLock, path: "path", consistency: asRequested, cost: large, response: getLock},
	"list_locks":     {who: readsBelow, path: "prefix", consistency: asRequested, cost: large, response: listLocks, check: checkListLocks},
	"list_waiters":   {who: readsBelow, path: "prefix", consistency: asRequested, cost: large, response: listWaiters, check: checkListWaiters},
	"get_wait_graph": {who: readsBelow, path: "prefix", consistency: asRequested, cost: large, response: getWaitGraph},
	"list_orphans":   {who: readsBelow, path: "prefix", consistency: asRequested, cost: large, response: listLeftovers, check: checkLeftovers},
	"list_rules":     {who: readsBelow, path: "path", consistency: asRequested, cost: large, response: listRules},
	"explain":        {who: readsLock, path: "path", consistency: asRequested, cost: large, response: explain},
	"list_sessions":  {who: anybody, consistency: asRequested, cost: large, response: listSessions, check: checkListSessions},
	"list_deadlocks": {who: anybody, consistency: asRequested, cost: large, response: listDeadlocks},
	"list_history": {
		who: readsHistory, path: "prefix", consistency: permissionsKnown, cost: bySearchTime, response: listHistory,
		check: checkHistory,
	},

	// Cluster status and administration.
	"get_status":    {who: anybody, consistency: quorumProbed, cost: large, response: status},
	"get_cluster":   {who: anybody, consistency: statusCollected, cost: large, response: getCluster},
	"init_cluster":  {who: operatorsOnly, consistency: byAnyNode, cost: ordinary, response: initCluster},
	"list_members":  {who: anybody, consistency: linearizable, cost: ordinary, response: listMembers},
	"change_member": {who: operatorsOnly, consistency: byLeader, cost: ordinary, response: changeMember, check: checkChange},
	"get_acl":       {who: anybody, consistency: asRequested, cost: large, response: getACL, check: checkGetACL},
	"set_acl":       {who: operatorsOnly, consistency: inLog, cost: ordinary, response: setACL},

	// Federation management.
	"get_routes":       {who: anybody, consistency: asRequested, cost: large, response: getRoutes},
	"get_range":        {who: operatorsOnly, consistency: linearizable, cost: large, response: getRange, check: checkGetRange},
	"init_routes":      {who: operatorsOnly, consistency: inLog, cost: ordinary, response: runCommand},
	"set_clusters":     {who: operatorsOnly, consistency: inLog, cost: ordinary, response: runCommand},
	"set_routes":       {who: operatorsOnly, consistency: inLog, cost: ordinary, response: runCommand},
	"spread_namespace": {who: operatorsOnly, consistency: inLog, cost: ordinary, response: runCommand},
	"drain":            {who: operatorsOnly, consistency: inLog, cost: ordinary, response: runCommand},
	"copy_values":      {who: operatorsOnly, consistency: inLog, cost: ordinary, response: runCommand},
	"transfer_range":   {who: operatorsOnly, consistency: inLog, cost: ordinary, response: transferRange},
	"accept_range":     {who: operatorsOnly, consistency: inLog, cost: ordinary, response: acceptRange},

	"activate_cluster": {who: operatorsOnly, consistency: inLog, cost: ordinary, response: runCommand},
}

func checkOpening(f *lockstepv1.ClientFrame) error {
	return checkSecret(f.GetOpenSession().GetSecret())
}

func checkBinding(f *lockstepv1.ClientFrame) error {
	m := f.GetBindSession()
	return cmp.Or(checkSession(m.GetSession()), checkSecret(m.GetSecret()))
}

func checkListLocks(f *lockstepv1.ClientFrame) error {
	m := f.GetListLocks()
	return cmp.Or(
		checkCursor(m.GetAfterPath()), checkText("path to search for", m.GetSearch().GetPath(), lockpath.MaxBytes),
		checkSearch(m.GetSearch(), m.GetSearch().GetOrder(), m.GetAfterPath() != ""),
	)
}

func checkListWaiters(f *lockstepv1.ClientFrame) error {
	return checkCursor(f.GetListWaiters().GetAfterPath())
}

func checkLeftovers(f *lockstepv1.ClientFrame) error {
	m := f.GetListOrphans()
	return cmp.Or(
		checkText("principal", m.GetPrincipal(), engine.MaxPrincipalBytes), checkRulesPath(m.GetAfterOrphan().GetPath()),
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
	if hash != "" && (len(hash) != engine.MaxHashTextBytes || strings.Trim(hash, "0123456789abcdef") != "") {
		return errors.New("invalid key hash: use a value returned by ListOrphans")
	}
	return nil
}

// checkHistory validates a history request. Package audit checks the action names.
func checkHistory(f *lockstepv1.ClientFrame) error {
	m := f.GetListHistory()
	_, err := audit.FromRequest(m)
	return cmp.Or(
		checkText("principal", m.GetPrincipal(), engine.MaxPrincipalBytes),
		checkText("cursor node name", m.GetBeforePosition().GetNode(), engine.MaxNodeNameBytes), err,
	)
}

// maxAddressBytes is the maximum length of an address. It is enough for the longest host name plus a port.
const maxAddressBytes = 300

// maxDiskIDBytes is the maximum length of a disk ID in a request.
const maxDiskIDBytes = 64

// checkChange checks the field lengths in a membership change. Package nodes validates the change itself.
func checkChange(f *lockstepv1.ClientFrame) error {
	m := f.GetChangeMember()
	return cmp.Or(
		checkText("node name", m.GetNode(), engine.MaxNodeNameBytes), checkText("old node name", m.GetReplacedNode(), engine.MaxNodeNameBytes),
		checkText("leader name", m.GetExpectedLeader(), engine.MaxNodeNameBytes), checkText("host", m.GetHost(), engine.MaxHostBytes),
		checkText("address", m.GetAddress(), maxAddressBytes), checkText("client description", m.GetClientLabel(), engine.MaxLabelBytes),
		checkText("disk ID", m.GetExpectedDiskId(), maxDiskIDBytes),
	)
}
