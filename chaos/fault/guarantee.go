package fault

// GuaranteeRef links a statement in docs/concepts/guarantees.md to the oracle that checks it.
type GuaranteeRef struct {
	// Guarantee is the guarantee number in the document.
	Guarantee int    `json:"guarantee"`
	Oracle    string `json:"oracle"`
	// Quote is an exact quote, with emphasis and links removed.
	Quote string `json:"quote"`
}

// Guarantees exercised by the fault kinds.
var (
	guaranteeExclusion     = GuaranteeRef{2, "exclusion", "Two clients never consider conflicting grants valid at the same time."}
	guaranteeGrantValidity = GuaranteeRef{2, "retention", "A client considers its grants valid for the TTL minus the grace period, measured " +
		"on its local clock from when it sent its last acknowledged heartbeat."}
	guaranteeAckAfterQuorumCheck = GuaranteeRef{
		2, "protocol-rules",
		"The leader acknowledges a heartbeat only once a majority has confirmed its term " +
			"after the heartbeat arrived, and expires the session no earlier than one TTL " +
			"later.",
	}
	guaranteeFencing = GuaranteeRef{4, "fencing", "Once a fenced resource accepts a write from an exclusive holder, it rejects writes " +
		"from all earlier exclusive holders."}
	guaranteeLinearizable = GuaranteeRef{
		5, "reference-model",
		"Acquire, release, cancel, validate and all listings without `--stale` take effect " +
			"atomically between call and return.",
	}
	guaranteeExactlyOnce = GuaranteeRef{6, "reference-model", "A request has one effect and one result, even if it is retried after a lost " +
		"response, broken connection, leader change or restart."}
	guaranteeDurability = GuaranteeRef{7, "protocol-rules", "Acknowledged commands survive a crash of all nodes with intact " +
		"disks, and the loss of any minority of the disks."}
	guaranteeHaltOnDiskError = GuaranteeRef{
		7, "protocol-rules",
		"If a disk fills up or fails, the node halts without acknowledging any data that it " +
			"has not stored.",
	}
	guaranteeIdenticalReplicas = GuaranteeRef{
		8, "replica-state",
		"Nodes that have applied the same log have byte-identical state, even if they " +
			"started from a snapshot.",
	}
	guaranteeNoEarlyExpiry = GuaranteeRef{11, "deadlines", "A session never expires until a full TTL has passed since its last acknowledged " +
		"heartbeat."}
	guaranteeNoEarlyHoldExpiry   = GuaranteeRef{11, "deadlines", "Timed holds and lock delays never expire early."}
	guaranteeDeadSessionsExpire  = GuaranteeRef{12, "deadlines", "As a result, dead sessions expire even if the leader keeps changing."}
	guaranteeSurvivesOneFailure  = GuaranteeRef{13, "liveness", "If one of three nodes fails or its disk stalls, clients only see a pause."}
	guaranteeReachableViaOneNode = GuaranteeRef{13, "liveness", "A client only needs UDP or TCP access to one node that can reach the leader."}
	guaranteeStableLeader        = GuaranteeRef{
		13, "stable-leader", "A healthy leader remains leader as long as a healthy majority can reach it.",
	}
	guaranteeLeaderTransfer = GuaranteeRef{
		13, "stable-leader",
		"In a healthy cluster, the leader transfers leadership on request and before " +
			"shutting down.",
	}
	guaranteeTimelyShutdown = GuaranteeRef{13, "protocol-rules", "A node on a healthy machine stops within its stop timeout, after " +
		"its gateways have closed."}
	guaranteeWaitersServed = GuaranteeRef{14, "liveness", "Every waiting request is eventually granted or rejected, provided that holders " +
		"either release their locks or die and lose them (guarantee 12)."}
	guaranteeNonMemberRejected = GuaranteeRef{
		16, "single-history",
		"A client cannot impersonate a node, nodes reject node keys that do not belong to a " +
			"member, and a session cannot be used without its secret.",
	}
	guaranteeNoClusterTakeover = GuaranteeRef{
		18, "single-history",
		"New nodes cannot outvote a running cluster if their member list includes one of " +
			"its members.",
	}
	guaranteeOneClusterPerDisk = GuaranteeRef{18, "single-history", "A disk belongs to one cluster forever."}
	guaranteeStaleDiskNoVote   = GuaranteeRef{
		18, "single-history",
		"A node with a wiped or stale disk does not vote, and neither does a second process " +
			"on a cloned disk.",
	}
	guaranteeNoAutoBootstrap     = GuaranteeRef{18, "single-history", "Only an operator creates a cluster."}
	guaranteeClonesDoNotServe    = GuaranteeRef{18, "single-history", "Copies of a majority of the disks do not serve at new addresses."}
	guaranteeMembershipCommitted = GuaranteeRef{18, "protocol-rules", "A membership change is committed before the request succeeds."}
	guaranteeNoTokenReuse        = GuaranteeRef{20, "fencing", "A restore never reuses a token."}
	guaranteeSingleRestoreWins   = GuaranteeRef{
		20, "single-history", "If several nodes are restored separately, at most one of them ever serves.",
	}
	guaranteeCompleteBackup      = GuaranteeRef{21, "protocol-rules", "A backup contains everything that was acknowledged before it started."}
	guaranteeACLEnforced         = GuaranteeRef{22, "permissions", "Clients cannot exceed their permissions."}
	guaranteeRevocationEnforced  = GuaranteeRef{22, "permissions", "No request follows the revocation of its credential in the log."}
	guaranteeOneClusterPerPath   = GuaranteeRef{23, "path-ownership", "In a federation, at most one cluster serves a path."}
	guaranteeHeldLocksNeverMove  = GuaranteeRef{23, "path-ownership", "a held lock never moves"}
	guaranteeRoutesBeforeServing = GuaranteeRef{
		23, "path-ownership",
		"A restored or wiped cluster serves no paths until `lockstep routes activate` gives " +
			"it the routing tables from all other clusters.",
	}
)
