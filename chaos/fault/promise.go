package fault

// Promise links a statement in docs/internals/guarantees.md to the oracle that checks it.
type Promise struct {
	// Guarantee is the guarantee number in the document.
	Guarantee int    `json:"guarantee"`
	Oracle    string `json:"oracle"`
	// Quote is an exact quote, with emphasis and links removed.
	Quote string `json:"quote"`
}

// Guarantees exercised by the fault kinds.
var (
	exclusion  = Promise{2, "exclusion", "Two clients never consider conflicting grants valid at the same time."}
	validUntil = Promise{2, "retention", "A client considers its grants valid for the TTL minus the grace period, measured " +
		"on its local clock from when it sent its last acknowledged heartbeat."}
	confirmedTerm = Promise{2, "protocol-rules", "The leader acknowledges a heartbeat only once a majority has confirmed its term " +
		"after the heartbeat arrived, and expires the session no earlier than one TTL " +
		"later."}
	fencing = Promise{4, "fencing", "Once a fenced resource accepts a write from an exclusive holder, it rejects writes " +
		"from all earlier exclusive holders."}
	linearizable = Promise{5, "reference-model", "Acquire, release, cancel, validate and all listings without `--stale` take effect " +
		"atomically between call and return."}
	exactlyOnce = Promise{6, "reference-model", "A request has one effect and one result, even if it is retried after a lost " +
		"response, broken connection, leader change or restart."}
	durable = Promise{7, "protocol-rules", "Acknowledged commands survive a crash of all nodes with intact " +
		"disks, and the loss of any minority of the disks."}
	halts = Promise{7, "protocol-rules", "If a disk fills up or fails, the node halts without acknowledging any data that it " +
		"has not stored."}
	sameState = Promise{8, "replica-state", "Nodes that have applied the same log have byte-identical state, even if they " +
		"started from a snapshot."}
	sessionNotEarly = Promise{11, "deadlines", "A session never expires until a full TTL has passed since its last acknowledged " +
		"heartbeat."}
	holdNotEarly      = Promise{11, "deadlines", "Timed holds and lock delays never expire early."}
	deadClientsExpire = Promise{12, "deadlines", "As a result, dead sessions expire even if the leader keeps changing."}
	onlyAPause        = Promise{13, "liveness", "If one of three nodes fails or its disk stalls, clients only see a pause."}
	anyRoute          = Promise{13, "liveness", "A client only needs UDP or TCP access to one node that can reach the leader."}
	leaderStays       = Promise{13, "stable-leader", "A healthy leader remains leader as long as a healthy majority can reach it."}
	leaderGivesWay    = Promise{13, "stable-leader", "In a healthy cluster, the leader transfers leadership on request and before " +
		"shutting down."}
	stopsInTime = Promise{13, "protocol-rules", "A node on a healthy machine stops within its stop timeout, after " +
		"its gateways have closed."}
	waitersAreServed = Promise{14, "liveness", "Every waiting request is eventually granted or rejected, provided that holders " +
		"either release their locks or die and lose them (guarantee 12)."}
	nonMemberRejected = Promise{16, "single-history", "A client cannot impersonate a node, nodes reject node keys that do not belong to a " +
		"member, and a session cannot be used without its secret."}
	notOutvoted = Promise{18, "single-history", "New nodes cannot outvote a running cluster if their member list includes one of " +
		"its members."}
	oneClusterPerDisk = Promise{18, "single-history", "A disk belongs to one cluster forever."}
	copiesDoNotVote   = Promise{18, "single-history", "A node with a wiped or stale disk does not vote, and neither does a second process " +
		"on a cloned disk."}
	noNewCluster      = Promise{18, "single-history", "Only an operator creates a cluster."}
	movedCopiesWait   = Promise{18, "single-history", "Copies of a majority of the disks do not serve at new addresses."}
	changeIsCommitted = Promise{18, "protocol-rules", "A membership change is committed before the request succeeds."}
	noTokenRepeats    = Promise{20, "fencing", "A restore never reuses a token."}
	oneRestoreServes  = Promise{20, "single-history", "If several nodes are restored separately, at most one of them ever serves."}
	wholeBackup       = Promise{21, "protocol-rules", "A backup contains everything that was acknowledged before it started."}
	withinPermissions = Promise{22, "permissions", "Clients cannot exceed their permissions."}
	oneOwner          = Promise{23, "path-ownership", "In a federation, at most one cluster serves a path."}
	heldLocksStay     = Promise{23, "path-ownership", "a held lock never moves"}
	confirmedByAll    = Promise{23, "path-ownership", "A restored or wiped cluster serves no paths until `lockstep routes activate` gives " +
		"it the routing tables from all other clusters."}
)
