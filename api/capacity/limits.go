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
	// Budget limits are the main limits on replicated state. `lockstep status` always shows them.
	Budget Scope = iota + 1
	// Cluster limits are the other limits on replicated state.
	Cluster
	// Node limits apply to each node separately.
	Node
)

const (
	raiseQuota  = "raise the quota with `lockstep acl quota`"
	addCluster  = "release unused locks, or add a cluster"
	spreadLoad  = "spread clients across more nodes"
	raiseFiles  = "raise the open file limit (LimitNOFILE in systemd)"
	usePatterns = "combine entries with principal patterns"
	watchPrefix = "watch a common prefix instead of many paths"
)

// The limits on replicated state.
var (
	Sessions     = define(Budget, "sessions", "open sessions", "look for clients that leak sessions")
	Locks        = define(Budget, "locks", "locks in use or with a value, and their ancestors", addCluster)
	MemoryBytes  = define(Budget, "memory_bytes", "memory for grants, leases and waiters", addCluster)
	ValueBytes   = define(Budget, "value_bytes", "total size of values", "clear unused values")
	RateLimiters = define(Budget, "rate_limiters", "rate limiters that are refilling", "use fewer keys or shorter periods, or add a cluster")
	RunRecords   = define(Budget, "run_records", "run records", "use `lockstep runs prune`, and set a retention period")

	RateReceipts = define(Cluster, "rate_receipts", "rate limit requests allowed in the last 30 s", "request permits in batches")
	RateWaiters  = define(Cluster, "rate_waiters", "queued rate limit requests", "shorten the waits")
	Policies     = define(Cluster, "policies", "paths with their own policy", "remove unused policies with `lockstep policy`")

	LockRequests   = define(Cluster, "lock_requests", "holders and waiters per lock", "split the lock")
	SessionLocks   = define(Cluster, "session_locks", "held and requested locks per session", "use more sessions")
	SessionWaiters = define(Cluster, "session_waiters", "waiters per session", "use more sessions")
	WaitingLeases  = define(Cluster, "waiting_leases", "waiting leases per principal", "use sessions instead of leases")
	Reentries      = define(Cluster, "reentries", "reentrant acquisitions per grant", "look for a missing release")

	SessionQuota = define(Cluster, "session_quota", "sessions per principal", raiseQuota)
	LockQuota    = define(Cluster, "lock_quota", "locks per principal", raiseQuota)
	WaiterQuota  = define(Cluster, "waiter_quota", "waiters per principal", raiseQuota)
	LimiterQuota = define(Cluster, "limiter_quota", "rate limiters per principal", raiseQuota)
	RunQuota     = define(Cluster, "run_quota", "run records per principal", raiseQuota)

	NamespaceLockQuota    = define(Cluster, "namespace_lock_quota", "locks per namespace", raiseQuota)
	NamespaceLimiterQuota = define(Cluster, "namespace_limiter_quota", "rate limiters per namespace", raiseQuota)
	NamespaceRunQuota     = define(Cluster, "namespace_run_quota", "run records per namespace", raiseQuota)

	ACLRules       = define(Cluster, "acl_rules", "ACL rules", usePatterns)
	ACLQuotas      = define(Cluster, "acl_quotas", "quota entries", usePatterns)
	ACLRevocations = define(Cluster, "acl_revocations", "revocation entries", "revoke names or patterns instead of individual credentials")
	Passwords      = define(Cluster, "passwords", "issued passwords", "revoke unused passwords")

	RoutedNamespaces = define(Cluster, "routed_namespaces", "namespaces with their own route", "move / instead of individual namespaces")
	SpreadNamespaces = define(Cluster, "spread_namespaces", "namespaces spread across clusters", "move whole namespaces instead")
	RouteBytes       = define(Cluster, "route_bytes", "size of the route table", "use fewer routes")
	Clusters         = define(Cluster, "clusters", "clusters ever added to the federation", "reuse existing clusters")
)

// Per-node limits.
var (
	Connections   = define(Node, "connections", "client connections", spreadLoad)
	TCPSockets    = define(Node, "tcp_sockets", "TCP connections to the main port", raiseFiles)
	RedisSockets  = define(Node, "redis_sockets", "TCP connections to the Redis port", raiseFiles)
	Streams       = define(Node, "streams", "client streams", spreadLoad)
	Relays        = define(Node, "relays", "streams relayed to the leader", spreadLoad)
	Bindings      = define(Node, "bindings", "sessions bound to connections", "close unused connections")
	RequestBytes  = define(Node, "request_bytes", "memory for in-flight requests", "send fewer large requests concurrently")
	ResponseBytes = define(Node, "response_bytes", "memory for unread responses", "look for stalled clients")
	Reads         = define(Node, "reads", "reads in progress", "send fewer concurrent reads")
	Searches      = define(Node, "searches", "audit log searches in progress", "run fewer concurrent searches")
	Commands      = define(Node, "commands", "commands waiting for the Raft log", "check the disk latency, or add a cluster")
	QuorumChecks  = define(Node, "quorum_checks", "requests waiting for a quorum check", "check the network between the nodes")
	Watches       = define(Node, "watches", "open watches", watchPrefix)
	StreamWatches = define(Node, "stream_watches", "watches per client", watchPrefix)
	WatchQuota    = define(Node, "watch_quota", "watches per principal", raiseQuota)
	RequestQuota  = define(Node, "request_quota", "request or heartbeat rate per principal", raiseQuota)
)

var all []*Limit

func define(scope Scope, name, description, remedy string) *Limit {
	l := &Limit{Name: name, Scope: scope, Description: description, Remedy: remedy}
	all = append(all, l)
	return l
}

// All returns every limit, in display order. The caller must not change the result.
func All() []*Limit { return all }
