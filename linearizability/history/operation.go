package history

import "time"

// Call records the start of a client API call.
type Call struct {
	// Op is the 1-based operation number, which is unique within the run.
	Op uint64 `json:"op"`
	// Client is the process, such as "c1", and Worker the calling thread, such as "c1/w2". A worker
	// runs one operation at a time.
	Client    string    `json:"client"`
	Worker    string    `json:"worker"`
	Operation Operation `json:"operation"`

	// The remaining fields are the call's arguments. Each operation uses only some of them.

	Session uint64 `json:"session,omitzero"`
	// Cluster is the session's cluster in a federation.
	Cluster string `json:"cluster,omitzero"`
	Owner   uint64 `json:"owner,omitzero"`
	// Path is the lock path. For list operations, it is the prefix to list.
	Path string `json:"path,omitzero"`
	Mode Mode   `json:"mode,omitzero"`
	// Permits is the number of permits requested from a semaphore of size TotalPermits.
	Permits      uint32 `json:"permits,omitzero"`
	TotalPermits uint32 `json:"total_permits,omitzero"`
	// AdditionalLocks lists the additional locks in a multi-lock request, sorted by path.
	AdditionalLocks List[LockRequest] `json:"additional_locks,omitzero"`
	// Priority is the request's priority, which only matters under a priority-based queue policy.
	Priority uint32 `json:"priority,omitzero"`
	// Wait is the maximum time to wait in the queue. Use 0 to fail immediately, or -1 to wait until the context is done.
	Wait      time.Duration `json:"wait_ns,omitzero"`
	Hold      time.Duration `json:"hold_ns,omitzero"`
	LockDelay time.Duration `json:"lock_delay_ns,omitzero"`
	// Timeout is the timeout of the caller's context; 0 means none.
	Timeout time.Duration `json:"timeout_ns,omitzero"`
	// YieldDelay is how long the caller waits before releasing a revoked grant.
	YieldDelay time.Duration `json:"yield_delay_ns,omitzero"`
	// IsBlock is set if the lock is acquired by Do. Its function runs from the call's return until the
	// worker's next OpRelease.
	IsBlock bool `json:"is_block,omitzero"`
	// Token is the token of the grant to release, validate or convert.
	Token uint64 `json:"token,omitzero,string"`
	// Data is the value to write, or empty to clear it. CheckVersion makes the write conditional on IfVersion.
	// Ephemeral ties the value's lifetime to the grant identified by Token.
	Data         string `json:"data,omitzero"`
	CheckVersion bool   `json:"check_version,omitzero"`
	IfVersion    uint64 `json:"if_version,omitzero,string"`
	Ephemeral    bool   `json:"ephemeral,omitzero"`
	// Hierarchy, Policy and DeadlockScheme are the new rules of a namespace.
	Hierarchy      Switch `json:"hierarchy,omitzero"`
	Policy         Policy `json:"policy,omitzero"`
	DeadlockScheme Scheme `json:"deadlock_scheme,omitzero"`
	// MaxStaleness is the maximum staleness that the caller accepts for a read. Use 0 for a linearizable read
	// or -1 for no limit.
	MaxStaleness time.Duration `json:"max_staleness_ns,omitzero"`
	// Cached is set if the read goes through a client-side cache.
	Cached bool `json:"cached,omitzero"`
	// Limit and AfterPath paginate list operations. If Limit is 0, all rows are returned.
	Limit     uint32 `json:"limit,omitzero"`
	AfterPath string `json:"after_path,omitzero"`
	// TTL and Grace are the settings of a new session.
	TTL   time.Duration `json:"ttl_ns,omitzero"`
	Grace time.Duration `json:"grace_ns,omitzero"`
	// SecretHash identifies a lease, as in Command. It is empty if the node generates the secret. HTTP
	// is set if the call uses the HTTP API.
	SecretHash string `json:"secret_hash,omitzero"`
	HTTP       bool   `json:"http,omitzero"`
	// Program lists the Redis commands to send.
	Program List[RedisStatement] `json:"program,omitzero"`
	// Limits lists the rate limits to charge or reset. Their keys are not hashed.
	Limits List[RateLimit] `json:"limits,omitzero"`
	// Retry and Rerun allow a job to run again with the same run ID.
	Retry bool `json:"retry,omitzero"`
	Rerun bool `json:"rerun,omitzero"`
}

// Return records the result of a call. It is missing if the client crashed during the call.
type Return struct {
	Op      uint64  `json:"op"`
	Outcome Outcome `json:"outcome"`
	// Error names the most specific matching sentinel error, such as "ErrHeld". It is empty on success.
	// ErrOutcomeUnknown is recorded in Outcome instead.
	Error string `json:"error,omitzero"`
	// Detail is a human-readable explanation.
	Detail string `json:"detail,omitzero"`

	// The remaining fields are the call's results. Each operation sets only some of them.

	Session uint64 `json:"session,omitzero"`
	Token   uint64 `json:"token,omitzero,string"`
	Floor   uint64 `json:"floor,omitzero,string"`
	// AdditionalGrants contains the results for the locks in Call.AdditionalLocks, in the same order.
	AdditionalGrants List[TokenAndFloor] `json:"additional_grants,omitzero"`
	// Waited and ValidFor are the durations reported by the HTTP API when it grants or extends a lease.
	Waited   time.Duration `json:"waited_ns,omitzero"`
	ValidFor time.Duration `json:"valid_for_ns,omitzero"`
	// Value is the value that was read, or the version that was written.
	Value Value `json:"value,omitzero"`
	// View is the result of a list operation.
	View View `json:"view,omitzero"`
	// Replies contains the Redis replies that were received. If the call was interrupted, there may be
	// fewer replies than commands.
	Replies List[RedisReply] `json:"replies,omitzero"`
	// FollowMessages lists the stream messages received after the initial session state.
	FollowMessages List[FollowMessage] `json:"follow_messages,omitzero"`
}

// Operation identifies a client API method. The comment on each value lists the Call and Return fields
// that it uses.
type Operation uint8

const (
	// OpOpenSession opens a session. It uses TTL and Grace, and returns Session.
	OpOpenSession Operation = 1
	// OpEndSession closes Session.
	OpEndSession Operation = 2
	// OpAbandonSession stops sending heartbeats for Session without notifying the server.
	OpAbandonSession Operation = 3
	// OpAcquire acquires locks. It uses Session, Owner, Path, Mode, AdditionalLocks, Wait, Hold and
	// LockDelay, and returns Token, Floor and AdditionalGrants.
	OpAcquire Operation = 4
	// OpTryAcquire is OpAcquire with a Wait of 0.
	OpTryAcquire Operation = 5
	// OpRelease releases a grant. It uses Session, Owner, Path, Mode and Token.
	OpRelease Operation = 6
	// OpValidate checks a grant with the server. It uses Session, Owner, Path, Mode and Token.
	OpValidate Operation = 7
	// OpListLocks lists one page of the locks under Path. It uses MaxStaleness, Limit and
	// AfterPath, and returns View.
	OpListLocks Operation = 8
	// OpListSessions lists sessions. It uses MaxStaleness and Limit, and returns View.
	OpListSessions Operation = 9
	// OpListWaiters lists the waiters under Path. It uses MaxStaleness and Limit, and returns View.
	OpListWaiters Operation = 10
	// OpStatus asks a node for its status.
	OpStatus Operation = 11
	// OpCloseClient closes the client, invalidating all of its grants.
	OpCloseClient Operation = 12
	// OpConvert converts a grant to Mode. It uses Session, Owner, Path, Wait and the last Token that the caller received, and returns
	// Token and Floor.
	OpConvert Operation = 13
	// OpReadAfterPublish reads the leader or member at Path after the caller has published Data there. It returns
	// the caller's Token and the Value that was read.
	OpReadAfterPublish Operation = 14
	// OpEnterBarrier enters the barrier at Path and returns Token. TotalPermits is the number of participants.
	OpEnterBarrier Operation = 15
	// OpLeaveBarrier leaves the barrier at Path and returns Token.
	OpLeaveBarrier Operation = 16
	// OpAwaitGateOpen waits until the gate at Path is open.
	OpAwaitGateOpen Operation = 17
	// OpAwaitMemberListed waits for the member at Path to appear in the member list, and fails if the member
	// has stopped. It returns Token in either case.
	OpAwaitMemberListed Operation = 18
	// OpRunUnderRecipeLock marks the start of a function that a recipe must run while holding the lock at Path
	// with Mode and Permits. It returns Token. For the write of an update, Call.Token is the token of its read.
	OpRunUnderRecipeLock Operation = 19
	// OpPeekLimiter reads the rate limiters in Limits without consuming permits.
	OpPeekLimiter Operation = 20
	// OpSetValue writes the value at Path. It uses Session, Token, Data, CheckVersion, IfVersion
	// and Ephemeral, and returns Value.
	OpSetValue Operation = 29
	// OpReadValue reads the value at Path. It uses MaxStaleness and Cached, and returns Value.
	OpReadValue Operation = 30
	// OpSetRules sets the rules for Path. It uses Session, Hierarchy, Policy and DeadlockScheme. A
	// zero field leaves that rule unchanged.
	OpSetRules Operation = 31
	// OpStealSession tries to use Session without its secret. OutcomeOK means that a node allowed it.
	OpStealSession Operation = 32
	// OpAcquireLease acquires a lease. It uses SecretHash, Path, Mode, AdditionalLocks, Wait, Hold,
	// LockDelay, Data, CheckVersion and IfVersion, and returns Session (the lease ID), Token, Floor
	// and AdditionalGrants.
	OpAcquireLease Operation = 33
	// OpExtendLease extends a lease. It uses SecretHash, Path, AdditionalLocks and Hold, and
	// returns the same fields as OpAcquireLease.
	OpExtendLease Operation = 34
	// OpReleaseLease releases a lease. It uses SecretHash, Path, AdditionalLocks and, if the caller
	// knows it, Token.
	OpReleaseLease Operation = 35
	// OpAcquireKeys creates the Redis keys in Path and AdditionalLocks if none of them exist. Data
	// is their value and Hold is their TTL. It may return Token and AdditionalGrants.
	OpAcquireKeys Operation = 36
	// OpReadKeyToken returns the Token of the key at Path if its value equals Data.
	OpReadKeyToken Operation = 37
	// OpSetKeyTTL sets the TTL of the keys in Path and AdditionalLocks to Hold if all of them have
	// the value Data. A Hold of 0 removes the TTL. Token is set if the caller knows it.
	OpSetKeyTTL Operation = 38
	// OpDeleteKeys deletes the keys in Path and AdditionalLocks if all of them have the value Data.
	// It also uses Token.
	OpDeleteKeys Operation = 39
	// OpRedisProgram sends the Redis commands in Program to the database at Path. It returns Replies even if
	// the outcome is unknown.
	OpRedisProgram Operation = 40
	// OpFollowSession reads the HTTP Follow stream for Session. It returns the position of the initial snapshot
	// in View.Position, and the subsequent messages in FollowMessages.
	OpFollowSession Operation = 41
	// OpUseReleasedGrant calls the method named by Data on a released grant, which is expected to fail.
	// Session, Owner, Path and Token identify the grant.
	OpUseReleasedGrant Operation = 42
	// OpTakePermits requests permits from rate limiters. It uses Limits and Wait. OutcomeOK means that the request was allowed.
	OpTakePermits Operation = 43
	// OpResetLimiter resets the rate limiters in Limits.
	OpResetLimiter Operation = 44
	// OpRunOnce runs the job at Path once. Data is the normalized run ID and TTL is the retention period. It also
	// uses Retry and Rerun. OutcomeOK means that the run succeeded, possibly in a different call.
	OpRunOnce Operation = 45
	// OpExecuteJob is the execution of a job by the worker's current OpRunOnce call. It uses Path, Data and
	// Token, and fails if the job is interrupted.
	OpExecuteJob Operation = 46
	// OpDeleteRun deletes the run record identified by Path and Data.
	OpDeleteRun Operation = 47
)

var operationNames = enumNames{
	OpOpenSession:        "open-session",
	OpEndSession:         "end-session",
	OpAbandonSession:     "abandon-session",
	OpAcquire:            "acquire",
	OpTryAcquire:         "try",
	OpRelease:            "release",
	OpValidate:           "validate",
	OpListLocks:          "list-locks",
	OpListSessions:       "list-sessions",
	OpListWaiters:        "list-waiters",
	OpStatus:             "status",
	OpCloseClient:        "close",
	OpConvert:            "convert",
	OpReadAfterPublish:   "look-up",
	OpEnterBarrier:       "enter-barrier",
	OpLeaveBarrier:       "leave-barrier",
	OpAwaitGateOpen:      "pass-gate",
	OpAwaitMemberListed:  "await-listed",
	OpRunUnderRecipeLock: "run-under-lock",
	OpPeekLimiter:        "peek-limiter",
	OpSetValue:           "set-value",
	OpReadValue:          "read-value",
	OpSetRules:           "set-rules",
	OpStealSession:       "steal",
	OpAcquireLease:       "acquire-lease",
	OpExtendLease:        "extend-lease",
	OpReleaseLease:       "release-lease",
	OpAcquireKeys:        "take-keys",
	OpReadKeyToken:       "read-token",
	OpSetKeyTTL:          "hold-keys",
	OpDeleteKeys:         "delete-keys",
	OpRedisProgram:       "program",
	OpFollowSession:      "follow",
	OpUseReleasedGrant:   "use-released",
	OpTakePermits:        "take-permits",
	OpResetLimiter:       "reset-limiter",
	OpRunOnce:            "run-once",
	OpExecuteJob:         "job",
	OpDeleteRun:          "delete-run",
}

// Outcome classifies an operation's result as seen by the caller.
type Outcome uint8

const (
	// OutcomeOK means that the operation succeeded.
	OutcomeOK Outcome = 1
	// OutcomeRejected means that the operation definitely had no lasting effect.
	OutcomeRejected Outcome = 2
	// OutcomeUnknown means that the operation may have taken effect, or may do so later.
	OutcomeUnknown Outcome = 3
	// OutcomeClosed means that the outcome is unknown because the client or session was closed during the call.
	OutcomeClosed Outcome = 4
)

var outcomeNames = enumNames{
	OutcomeOK: "ok", OutcomeRejected: "rejected", OutcomeUnknown: "unknown", OutcomeClosed: "closed",
}
