package capacity

// Limit describes one limit.
type Limit struct {
	// Name identifies the limit in metrics and status output. Size limits end in "_bytes".
	Name  string
	Scope Scope
	// Description is what the limit counts, and Remedy is what to do when it is nearly reached.
	Description, Remedy string
}

// Scope is what a limit applies to.
type Scope uint8

const (
	// ScopeBudget limits are the main limits on replicated state. `lockstep status` always shows them.
	ScopeBudget Scope = iota + 1
	// ScopeCluster limits are the other limits on replicated state.
	ScopeCluster
	// ScopeNode limits apply to each node separately.
	ScopeNode
)

const (
	remedyRaiseQuota     = "raise the quota with `lockstep acl quota`"
	remedyAddCluster     = "release unused locks, or add a cluster"
	remedySpreadLoad     = "spread clients across more nodes"
	remedyRaiseFileLimit = "raise the open file limit (LimitNOFILE in systemd)"
	remedyUsePatterns    = "combine entries with principal patterns"
	remedyWatchPrefix    = "watch a common prefix instead of many paths"
)

// The limits on replicated state.
var (
	Sessions     = newLimit(ScopeBudget, "sessions", "open sessions", "look for clients that leak sessions")
	Locks        = newLimit(ScopeBudget, "locks", "locks in use or with a value, and their ancestors", remedyAddCluster)
	MemoryBytes  = newLimit(ScopeBudget, "memory_bytes", "memory for grants, leases and waiters", remedyAddCluster)
	ValueBytes   = newLimit(ScopeBudget, "value_bytes", "total size of values", "clear unused values")
	RateLimiters = newLimit(ScopeBudget, "rate_limiters", "rate limiters that are refilling",
		"use fewer keys or shorter periods, or add a cluster")
	RunRecords = newLimit(ScopeBudget, "run_records", "run records", "use `lockstep runs prune`, and set a retention period")

	RateReceipts = newLimit(ScopeCluster, "rate_receipts", "rate limit requests allowed in the last 30 s", "request permits in batches")
	RateWaiters  = newLimit(ScopeCluster, "rate_waiters", "queued rate limit requests", "shorten the waits")
	PathPolicies = newLimit(ScopeCluster, "policies", "paths with their own policy", "remove unused policies with `lockstep policy`")

	RequestsPerLock   = newLimit(ScopeCluster, "lock_requests", "holders and waiters per lock", "split the lock")
	SessionLocks      = newLimit(ScopeCluster, "session_locks", "held and requested locks per session", "use more sessions")
	SessionWaiters    = newLimit(ScopeCluster, "session_waiters", "waiters per session", "use more sessions")
	WaitingLeases     = newLimit(ScopeCluster, "waiting_leases", "waiting leases per principal", "use sessions instead of leases")
	ReentrantAcquires = newLimit(ScopeCluster, "reentries", "reentrant acquisitions per grant", "look for a missing release")

	SessionQuota = newLimit(ScopeCluster, "session_quota", "sessions per principal", remedyRaiseQuota)
	LockQuota    = newLimit(ScopeCluster, "lock_quota", "locks per principal", remedyRaiseQuota)
	WaiterQuota  = newLimit(ScopeCluster, "waiter_quota", "waiters per principal", remedyRaiseQuota)
	LimiterQuota = newLimit(ScopeCluster, "limiter_quota", "rate limiters per principal", remedyRaiseQuota)
	RunQuota     = newLimit(ScopeCluster, "run_quota", "run records per principal", remedyRaiseQuota)

	NamespaceLockQuota    = newLimit(ScopeCluster, "namespace_lock_quota", "locks per namespace", remedyRaiseQuota)
	NamespaceLimiterQuota = newLimit(ScopeCluster, "namespace_limiter_quota", "rate limiters per namespace", remedyRaiseQuota)
	NamespaceRunQuota     = newLimit(ScopeCluster, "namespace_run_quota", "run records per namespace", remedyRaiseQuota)

	ACLRules       = newLimit(ScopeCluster, "acl_rules", "ACL rules", remedyUsePatterns)
	ACLQuotas      = newLimit(ScopeCluster, "acl_quotas", "quota entries", remedyUsePatterns)
	ACLRevocations = newLimit(ScopeCluster, "acl_revocations", "revocation entries",
		"revoke names or patterns instead of individual credentials")
	Passwords = newLimit(ScopeCluster, "passwords", "issued passwords", "revoke unused passwords")

	RoutedNamespaces = newLimit(ScopeCluster, "routed_namespaces", "namespaces with their own route",
		"move / instead of individual namespaces")
	SpreadNamespaces   = newLimit(ScopeCluster, "spread_namespaces", "namespaces spread across clusters", "move whole namespaces instead")
	RouteTableBytes    = newLimit(ScopeCluster, "route_bytes", "size of the route table", "use fewer routes")
	FederationClusters = newLimit(ScopeCluster, "clusters", "clusters ever added to the federation", "reuse existing clusters")
)

// Per-node limits.
var (
	Connections      = newLimit(ScopeNode, "connections", "client connections", remedySpreadLoad)
	TCPSockets       = newLimit(ScopeNode, "tcp_sockets", "TCP connections to the main port", remedyRaiseFileLimit)
	RedisSockets     = newLimit(ScopeNode, "redis_sockets", "TCP connections to the Redis port", remedyRaiseFileLimit)
	Streams          = newLimit(ScopeNode, "streams", "client streams", remedySpreadLoad)
	RelayedStreams   = newLimit(ScopeNode, "relays", "streams relayed to the leader", remedySpreadLoad)
	SessionBindings  = newLimit(ScopeNode, "bindings", "sessions bound to connections", "close unused connections")
	RequestBytes     = newLimit(ScopeNode, "request_bytes", "memory for in-flight requests", "send fewer large requests concurrently")
	ResponseBytes    = newLimit(ScopeNode, "response_bytes", "memory for unread responses", "look for stalled clients")
	ConcurrentReads  = newLimit(ScopeNode, "reads", "reads in progress", "send fewer concurrent reads")
	AuditSearches    = newLimit(ScopeNode, "searches", "audit log searches in progress", "run fewer concurrent searches")
	PendingCommands  = newLimit(ScopeNode, "commands", "commands waiting for the Raft log", "check the disk latency, or add a cluster")
	QuorumChecks     = newLimit(ScopeNode, "quorum_checks", "requests waiting for a quorum check", "check the network between the nodes")
	Watches          = newLimit(ScopeNode, "watches", "open watches", remedyWatchPrefix)
	WatchesPerStream = newLimit(ScopeNode, "stream_watches", "watches per client", remedyWatchPrefix)
	WatchQuota       = newLimit(ScopeNode, "watch_quota", "watches per principal", remedyRaiseQuota)
	RequestQuota     = newLimit(ScopeNode, "request_quota", "request or heartbeat rate per principal", remedyRaiseQuota)
)

var allLimits []*Limit

func newLimit(scope Scope, name, description, remedy string) *Limit {
	l := &Limit{Name: name, Scope: scope, Description: description, Remedy: remedy}
	allLimits = append(allLimits, l)
	return l
}

// All returns every limit, in display order. The caller must not change the result.
func All() []*Limit { return allLimits }
