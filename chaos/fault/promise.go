package fault

// Promise is a sentence of docs/guarantees.md, with the oracle that checks it.
type Promise struct {
	// Guarantee is the number of the guarantee.
	Guarantee int    `json:"guarantee"`
	Oracle    string `json:"oracle"`
	// Sentence quotes the document, without its emphasis and links.
	Sentence string `json:"sentence"`
}

// The promises that faults test.
var (
	exclusion  = Promise{2, "VALIDITY", "Two clients never consider conflicting grants valid at the same time."}
	validUntil = Promise{2, "HELD", "A client considers its grants valid until the time when it sent its last acknowledged " +
		"heartbeat + TTL - grace period, by its own clock."}
	confirmedTerm = Promise{2, "RULES", "The service acknowledges a heartbeat only after a majority has confirmed the leader's term " +
		"after the heartbeat arrived, and expires the session no earlier than one TTL later."}
	takeOver = Promise{2, "VALIDITY", "No other session gets its locks meanwhile"}
	fencing  = Promise{4, "FENCE", "Such a resource accepts no write of an earlier exclusive holder after the first write of a " +
		"later one."}
	linearizable = Promise{5, "WIT", "Acquire, release, cancel, validate and all listings without `--stale` take effect at one " +
		"instant between call and return."}
	exactlyOnce = Promise{6, "WIT", "A request has one effect and one answer, even if it is repeated because of lost answers, " +
		"broken connections, new leaders or restarts."}
	durable = Promise{7, "RULES", "Acknowledged commands survive a crash of all nodes with intact disks, and the loss of any " +
		"minority of the disks."}
	halts = Promise{7, "RULES", "If a disk is full or fails, its node halts before it acknowledges anything that it did not " +
		"store."}
	sameState = Promise{8, "HASH", "Nodes that have applied the same log have the same state, to the byte, even if one of them " +
		"started from a snapshot."}
	noLostLock        = Promise{9, "WIT", "A grant ends only by release, by revocation, at the end of its hold, or with its session."}
	sessionNotEarly   = Promise{11, "TIME", "A session never ends before its TTL has passed since its last acknowledged heartbeat."}
	holdNotEarly      = Promise{11, "TIME", "A hold or lock delay never ends before its time."}
	deadClientsExpire = Promise{12, "TIME", "So sessions of dead clients expire even if the leader keeps changing."}
	onlyAPause        = Promise{13, "LIVE", "One node of three may be down, or have a disk that stalls, and clients notice only a pause."}
	anyRoute          = Promise{13, "LIVE", "A client needs only one node that reaches the leader, and either UDP or TCP."}
	leaderStays       = Promise{13, "STEADY", "A healthy leader stays while a majority is healthy and can reach it."}
	leaderGivesWay    = Promise{13, "STEADY", "In a healthy cluster, a leader gives way when an operator asks it to, and before it stops."}
	stopsInTime       = Promise{13, "RULES", "A node on a healthy machine stops within its stop timeout, after its gateways have closed."}
	waitersAreServed  = Promise{14, "LIVE", "Every waiter is granted or refused, provided that holders release their locks, or die and " +
		"lose them (12)."}
	keyOpensNothing = Promise{16, "ONE", "the key of a node that is not a member opens nothing"}
	notOutvoted     = Promise{18, "ONE", "If the member list of new nodes names a member of a running cluster, the new nodes cannot " +
		"outvote that cluster."}
	oneClusterPerDisk = Promise{18, "ONE", "A disk belongs to one cluster forever."}
	copiesDoNotVote   = Promise{18, "ONE", "A member that returns with a wiped disk or an old copy of its disk does not vote, and " +
		"neither does a second process on a copy of a disk."}
	noNewCluster = Promise{18, "ONE", "If all disks are lost, the nodes form a new cluster unless one of them sees a backup or an " +
		"audit log of the old one."}
	changeIsCommitted = Promise{18, "RULES", "A change of members is committed before its request succeeds."}
	noTokenRepeats    = Promise{20, "FENCE", "A restore repeats no token."}
	oneRestoreServes  = Promise{20, "ONE", "So if several nodes were restored, at most one of them ever serves."}
	wholeBackup       = Promise{21, "RULES", "A backup is whole or refused. It contains everything that was acknowledged before it began."}
	withinRights      = Promise{22, "RIGHTS", "Nobody acts beyond their rights."}
	oneOwner          = Promise{23, "OWNER", "In a federation, at most one cluster serves a path."}
	heldLocksStay     = Promise{23, "OWNER", "a held lock never moves"}
	confirmedByAll    = Promise{23, "OWNER", "A restored or wiped cluster serves no path until it has the tables of all others."}
)
