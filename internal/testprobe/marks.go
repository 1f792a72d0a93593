package testprobe

// Coverage marks, grouped by package. Add new marks at the end of their package's block, with a
// description in markNames for reports.
const (
	EngineReentered Mark = iota
	EngineFiredAllItMay
	EngineFreedInPortions
	EngineDiedWaiting
	EngineWokeSeveral
	EnginePassedOverALateWaiter
	EnginePassedOverADeadWaiter
	EngineHoldExpiredInJeopardy
	EngineReopenedForWaiters
	EngineMetItsOwnOverdueGrant
	EngineGrantedBesideALockDelay
	EngineCancelledBeforeItCame
	EngineCameAfterItsCancellation
	EngineCancelledTooLate
	EngineRejectedWhatWasAcknowledged
	EngineAnsweredAgain
	EngineRecoveredFromJeopardy
	EngineOpenedAgain
	EngineReachedALimit
	EngineTimeStoodStill
	EngineClaimedALease
	EngineAbandonedALease
	EngineRepeatedKeys
	EngineFoundOtherKeys
	EngineAnsweredFromAReceipt
	EngineConvertedAfterAWait
	EngineConversionMadeRoom
	EngineConversionLostItsGrant
	EngineRejectedASecondUpgrade
	EngineNamedAnEarlierToken
	EngineRejectedAnOldVersion
	EngineRejectedAWriteOfThePast
	EngineValueWentWithItsGrant
	EngineBrokeADeadlock
	EngineLetAnElderGoFirst
	EngineHadItsPlaceAlready
	EngineGrantedSeveralAtOnce
	EngineCancelledSeveralTooLate
	EngineQueuedAnew
	EngineRevokedAgain
	EngineWoundedAHolder
	EngineWoundedAWaiter
	EngineSawTheRevocationTooLate
	EngineClearedWhatWasLeftBehind
	EngineLeftAGrantBehind
	EngineRejectedOtherPermits
	EngineRejectedOutOfOrder
	EngineKeptHierarchy
	EngineRejectedALateDecision
	EngineLockDelayAbove

	ExpiryHeardOfTheExpiring
	ExpirySilentAgainBeforeAlive
	LeaseSilenceOfTwoLeaderships
	LeaseForgaveItsOwnStall
	DetectorStartedAnElection
	LeadershipNeverBegan
	LeadershipExpiryRejected
	LeadershipTickRejected
	LeadershipSilentDuringARound
	ConfirmAsked
	ConfirmServedByACommit
	ConfirmAnsweredTooLate
	ConfirmNoQuorum
	ConfirmAskedAgain
	ConfirmHeardOfAnotherTerm
	ProposeMoreThanAnEntryTakes
	ProposeLostInFlight
	ProposeEntriesOverlapped
	ProposeOverInTheQueue
	ProposeQueueFull
	ProposeNobodyWaits
	ReplicaReplacedAState
	ReplicaReadWaited
	ReplicaIgnoredALateStamp
	ServeProvedToBeFresh
	ServeHandedOffAKey
	ServeTooStale
	ServeNotBound
	ServeBecomingLeader
	ServeRelayEnded
	ServeSessionWasGone
	ServeStreamsOfALeadershipEnded
	ServeMovedASession
	ServeAnsweredUnasked
	WatchResumedInHistory
	WatchHistoryGone
	WatchHistoryRestored
	WatchJoinedFromBehind
	WatchKnewMoreThanTheNode
	PeersDialedTheLower
	PeersBothDialed
	PeersReplacedAConnection
	PeersFoundACopy

	IdentityJoined
	IdentityWiped
	IdentityNonMember
	IdentityForeign
	IdentityRolledBack
	IdentityReplaced
	IdentityExpelled
	IdentityUnknown
	IdentityLearned
	PeerCallsLost

	ValidityShortenedByAnotherClock
	ClientHeardWhileInJeopardy
	ClientBeatOvertookEvents
	ClientHoldRanOut
	ClientGrantWaitedForValidity
	ClientHeardOfTheEndFirst
	ClientAskedWhatRemains
	ClientTookBackWhatNobodyHeard
	ClientCancelledTooLate
	ClientGaveBackTheOthers
	ClientReleaseGoesOn
	ClientSkippedToTheState
	ClientFoundItsGrantByAsking
	ClientOutcomeUnknown
	ClientLostAConnectionWithRequests
	ClientFoundABetterNode
	ClientWindowFull
	ClientBoundAnew
	ClientNodeFellSilent
	ClientPinged
	ClientNodeDied
	ClientNodeWasOnlySlow
	ClientNodeKnowsNoLeader
	ClientResumedAWatch
	ClientHistoryWasGone
	ClientFollowedAConversion
	ClientYielded
	ClientYieldedTooSlowly
	ClientAwaitedItsOwner
	ClientResponseBehindACancellation
	ClientGrantBehindATimeout
	ClientFoundARevocation
	ClientRevokedWhileItConverts
	FenceRejectedThePast

	DiskSegmentEndedLate
	DiskSegmentWithoutIndex
	DiskDeletedBeforeANewSegment
	DiskSegmentNotMade
	DiskSnapshotLeftUnfinished
	RaftLogDeletedAtTheStart
	RaftAppendTrimmed
	RaftAppendsMerged
	RaftVoteAwaited
	RaftSnapshotNotNeeded
	RaftSnapshotAgain
	RaftRequestTooLate
	RaftCommitClamped
	RaftPipelineRested
	RaftCandidateUnknown
	RaftAbstained
	RaftRejectedInATransfer
	RaftOutcomeUnknown
	RaftStoreFailed
	RaftStoreStalled
	RaftFollowerSyncedFirst
	RaftDeposedBeforeSync

	TransportFrameTornByReset
	TCPOutOfCredit
	TCPPeerSilent
	TransportFellBack
	SimnetForgottenConnection
	SimnetTookTurns
	SimnetNobodyToSendAgain
	SimnetTooEarly
	SimnetHeardOfTheLost
	SimnetDialGivenUpTooLate
	SimnetMiddleboxForgot
	SimnetSocketFull

	lastMark
)

var markNames = [lastMark]string{
	EngineReentered:                   "engine: an owner acquired a lock that it already held",
	EngineFiredAllItMay:               "engine: an entry fired as many deadlines as it may",
	EngineFreedInPortions:             "engine: an ended session had more grants and waiters than one entry may free",
	EngineDiedWaiting:                 "engine: a session ended while one of its requests was waiting",
	EngineWokeSeveral:                 "engine: one change unblocked several waiters",
	EnginePassedOverALateWaiter:       "engine: a waiter was not granted because its deadline had passed",
	EnginePassedOverADeadWaiter:       "engine: a waiter was not granted because its session had ended",
	EngineHoldExpiredInJeopardy:       "engine: a hold ended while its session was in jeopardy",
	EngineReopenedForWaiters:          "engine: a lock delay ended on a lock with waiters",
	EngineMetItsOwnOverdueGrant:       "engine: an owner acquired a lock on which its own overdue grant had not ended yet",
	EngineGrantedBesideALockDelay:     "engine: a lock was granted during a compatible lock delay",
	EngineCancelledBeforeItCame:       "engine: a cancellation arrived before its request",
	EngineCameAfterItsCancellation:    "engine: a request arrived after its cancellation and was not executed",
	EngineCancelledTooLate:            "engine: a cancellation arrived after its request had been granted",
	EngineRejectedWhatWasAcknowledged: "engine: a request arrived after its client had acknowledged the answer",
	EngineAnsweredAgain:               "engine: a retried request got the answer that was kept for it",
	EngineRecoveredFromJeopardy:       "engine: a session recovered from jeopardy",
	EngineOpenedAgain:                 "engine: a client retried the opening of a session",
	EngineReachedALimit:               "engine: a request was rejected because it would exceed a limit",
	EngineTimeStoodStill:              "engine: the time stamp of an entry was earlier than log time",
	EngineClaimedALease:               "engine: a caller came back for a lease that was granted after a wait",
	EngineAbandonedALease:             "engine: a lease ended because its caller had stopped asking",
	EngineRepeatedKeys:                "engine: a request for keys was repeated",
	EngineFoundOtherKeys:              "engine: a request for keys reached the log, and could not make its changes",
	EngineAnsweredFromAReceipt:        "engine: a request for a lease was repeated after its end",
	EngineConvertedAfterAWait:         "engine: a conversion was granted after a wait",
	EngineConversionMadeRoom:          "engine: a conversion unblocked other requests",
	EngineConversionLostItsGrant:      "engine: a waiting conversion ended because its grant ended or was revoked",
	EngineRejectedASecondUpgrade:      "engine: a second upgrade was rejected because the two would wait for each other",
	EngineNamedAnEarlierToken:         "engine: a request named a token that its grant had before a conversion",
	EngineRejectedAnOldVersion:        "engine: a write was rejected because the value had a newer version",
	EngineRejectedAWriteOfThePast:     "engine: a write of a value was rejected because the grant that it named had ended",
	EngineValueWentWithItsGrant:       "engine: a value was cleared because the grant that it belonged to ended",
	EngineBrokeADeadlock:              "engine: a request was refused to break a deadlock",
	EngineLetAnElderGoFirst:           "engine: wait-die rejected a request that would wait for an older owner",
	EngineHadItsPlaceAlready:          "engine: an owner skipped the queue because it already had the requested permissions",
	EngineGrantedSeveralAtOnce:        "engine: a request was granted several locks at once",
	EngineCancelledSeveralTooLate:     "engine: a cancellation arrived after its request had been granted several locks",
	EngineQueuedAnew:                  "engine: a change of rules requeued a waiter",
	EngineRevokedAgain:                "engine: a revocation named a grant that was already being revoked",
	EngineWoundedAHolder:              "engine: wound-wait revoked the grant of a younger owner",
	EngineWoundedAWaiter:              "engine: wound-wait ended the wait of a younger owner",
	EngineSawTheRevocationTooLate:     "engine: a client answered a revocation after the grant had ended",
	EngineClearedWhatWasLeftBehind:    "engine: an operator revoked a persistent grant that had no session",
	EngineLeftAGrantBehind:            "engine: a persistent grant outlived its session",
	EngineRejectedOtherPermits:        "engine: a request was rejected because it named a different number of permits than the lock has",
	EngineRejectedOutOfOrder:          "engine: a request was rejected because its owner already held a later lock in the order",
	EngineKeptHierarchy:               "engine: a change of hierarchy was rejected because the namespace had locks in use",
	EngineRejectedALateDecision:       "engine: a decision from an earlier term was rejected",
	EngineLockDelayAbove:              "engine: a lock delay on an ancestor blocked a request",

	ExpiryHeardOfTheExpiring:       "expiry: a heartbeat arrived after the expiry of its session had been decided",
	ExpirySilentAgainBeforeAlive:   "expiry: a leader proposed more silence of a session before an earlier Alive was applied",
	LeaseSilenceOfTwoLeaderships:   "expiry: a leader added to the silence that an earlier leadership had recorded",
	LeaseForgaveItsOwnStall:        "expiry: a leader that had been stalled extended all deadlines",
	DetectorStartedAnElection:      "detector: a follower started an election early because the leader no longer answered",
	LeadershipNeverBegan:           "leadership: the BecomeLeader proposal of an elected node failed",
	LeadershipExpiryRejected:       "leadership: the proposal of an expiry failed",
	LeadershipTickRejected:         "leadership: the proposal of a tick failed",
	LeadershipSilentDuringARound:   "leadership: a session was declared silent while its heartbeat waited for a quorum check",
	ConfirmAsked:                   "quorum: a leader asked the voters for their terms",
	ConfirmServedByACommit:         "quorum: a commit served requests that were waiting for a quorum check",
	ConfirmAnsweredTooLate:         "quorum: a voter answered after the round had ended",
	ConfirmNoQuorum:                "quorum: a request timed out because no quorum answered",
	ConfirmAskedAgain:              "quorum: a leader began another round because the last one was still open",
	ConfirmHeardOfAnotherTerm:      "quorum: a voter in another term answered a leader",
	ProposeMoreThanAnEntryTakes:    "propose: more commands were queued than fit into one entry",
	ProposeEntriesOverlapped:       "propose: an entry was proposed while another was in flight",
	ProposeLostInFlight:            "propose: the leadership ended before the outcome of an entry was known",
	ProposeOverInTheQueue:          "propose: the leadership ended while commands were queued",
	ProposeQueueFull:               "propose: a command was rejected because the queue was full",
	ProposeNobodyWaits:             "propose: a queued command was dropped because its caller was gone",
	ReplicaReplacedAState:          "replica: a snapshot replaced an existing state",
	ReplicaReadWaited:              "replica: a read waited until the engine had reached its index",
	ReplicaIgnoredALateStamp:       "replica: the time stamp of an entry was ignored because it came from an earlier term",
	ServeProvedToBeFresh:           "serve: a node proved that its state was fresh enough for a stale read",
	ServeHandedOffAKey:             "serve: the release of a key took a poller along",
	ServeTooStale:                  "serve: a stale read was rejected because the state of the node was too old",
	ServeNotBound:                  "serve: a request named a session that was not bound to its connection",
	ServeBecomingLeader:            "serve: a request reached a node that was becoming leader",
	ServeRelayEnded:                "serve: a relay to the leader ended",
	ServeSessionWasGone:            "serve: a client was rejected when it tried to bind its session",
	ServeStreamsOfALeadershipEnded: "serve: a node closed the client streams that it had served as leader",
	ServeMovedASession:             "serve: a session was bound while another stream still had its events",
	ServeAnsweredUnasked:           "serve: a stream got the answer to a request that it was not waiting for",
	WatchResumedInHistory:          "watch: a watch began with events from the history",
	WatchHistoryGone:               "watch: a watch asked for events that the history no longer contains",
	WatchHistoryRestored:           "watch: a restored snapshot cleared the history",
	WatchJoinedFromBehind:          "watch: a new watch caught up with the other watches of its stream",
	WatchKnewMoreThanTheNode:       "watch: a node skipped events that the watcher already had",
	PeersDialedTheLower:            "peers: a node dialed a node with a lower ID that had not dialed first",
	PeersBothDialed:                "peers: two nodes dialed each other at the same time",
	PeersReplacedAConnection:       "peers: a new connection replaced one that was still open",
	PeersFoundACopy:                "peers: a process was rejected because its disk was a copy of the disk of a running node",
	IdentityJoined:                 "identity: a node with a new disk joined a running cluster",
	IdentityWiped:                  "identity: a member was rejected because it returned with another disk",
	IdentityNonMember:              "identity: a running cluster rejected a node that is not a member",
	IdentityForeign:                "identity: nodes of two clusters connected to each other",
	IdentityRolledBack:             "identity: a node halted because its disk was an old copy",
	IdentityReplaced:               "identity: a node was rejected because another disk had replaced its disk",
	IdentityExpelled:               "identity: a node was rejected because it was removed from the members",
	IdentityUnknown:                "identity: a node did not know a member that others had added meanwhile",
	IdentityLearned:                "identity: a node learned from a majority of the voters that the members had changed meanwhile",
	PeerCallsLost:                  "peerrpc: a stream broke before a call was answered",

	ValidityShortenedByAnotherClock:   "client/validity: a clock jump or a suspended machine shortened a validity",
	ClientHeardWhileInJeopardy:        "client: a heartbeat was acknowledged while its session was in jeopardy",
	ClientBeatOvertookEvents:          "client: the answer to a heartbeat overtook earlier events",
	ClientHoldRanOut:                  "client: a grant lost its validity because its hold had ended",
	ClientGrantWaitedForValidity:      "client: a grant arrived while its session was not valid",
	ClientHeardOfTheEndFirst:          "client: a grant had ended when the client learned of it from the state",
	ClientAskedWhatRemains:            "client: a client had to ask for the remaining time of a hold",
	ClientTookBackWhatNobodyHeard:     "client: a request was withdrawn before any node had received it",
	ClientCancelledTooLate:            "client: an acquire was granted before its cancellation arrived",
	ClientGaveBackTheOthers:           "client: one grant of a request ended early, and the client released the others",
	ClientReleaseGoesOn:               "client: a release continued after its caller had timed out",
	ClientSkippedToTheState:           "client: an event or an answer arrived while the client fetched the state of its session",
	ClientFoundItsGrantByAsking:       "client: a client found its grant in the fetched state",
	ClientOutcomeUnknown:              "client: a node reported that the outcome of a request is unknown",
	ClientLostAConnectionWithRequests: "client: a connection broke before all requests were answered",
	ClientFoundABetterNode:            "client: a client switched to a better node",
	ClientWindowFull:                  "client: a request waited because the window was full",
	ClientBoundAnew:                   "client: a session was bound again after its node had forgotten it",
	ClientNodeFellSilent:              "client: a node left requests unanswered",
	ClientPinged:                      "client: a silent node answered that it still runs",
	ClientNodeWasOnlySlow:             "client: a node answered after the client had given it up for dead",
	ClientNodeDied:                    "client: a node no longer answered while the client waited for it",
	ClientNodeKnowsNoLeader:           "client: a node answered that it knows of no leader",
	ClientResumedAWatch:               "client: a watch resumed after a position",
	ClientHistoryWasGone:              "client: a watch restarted with a listing because the history was gone",
	ClientFollowedAConversion:         "client: a client learned of a conversion from the state",
	ClientYielded:                     "client: an application was given time to release a revoked lock",
	ClientYieldedTooSlowly:            "client: an application took longer to release a revoked lock than it had asked for",
	ClientFoundARevocation:            "client: a client learned of a revocation from the state",
	ClientResponseBehindACancellation: "client: the answer to a request arrived after the client had withdrawn it",
	ClientGrantBehindATimeout:         "client: a grant arrived after its caller had stopped waiting for the cancellation",
	ClientRevokedWhileItConverts:      "client: a grant was revoked during its conversion",
	ClientAwaitedItsOwner:             "client: an acquire waited for its owner's previous release or withdrawal",
	FenceRejectedThePast:              "client/fence: a guard rejected a write with an old token",

	DiskSegmentEndedLate:         "disk: a node crashed after a segment was full and before this was recorded",
	DiskSegmentWithoutIndex:      "disk: a node opened a complete segment that has no index",
	DiskDeletedBeforeANewSegment: "disk: a deletion of entries waited until the next segment was ready",
	DiskSegmentNotMade:           "disk: the next segment could not be created",
	DiskSnapshotLeftUnfinished:   "disk: a starting node deleted an unfinished snapshot",
	RaftLogDeletedAtTheStart:     "raftwire: a starting node deleted a log that did not continue the newest snapshot",
	RaftAppendsMerged:            "raftwire: a follower merged appends that were waiting for Raft",
	RaftVoteAwaited:              "raftwire: a candidate kept waiting for a voter that was busy with its disk",
	RaftAppendTrimmed:            "raftwire: a node received entries that its newest snapshot covers",
	RaftSnapshotNotNeeded:        "raftwire: a node received a snapshot that contained nothing new",
	RaftSnapshotAgain:            "raftwire: a node received the same snapshot again",
	RaftRequestTooLate:           "raftwire: a request timed out before Raft took it",
	RaftCommitClamped:            "raftwire: a leader lowered the commit index of a request to the last entry that the request covers",
	RaftPipelineRested:           "raftwire: a leader stopped repeating a commit index that the follower knows",
	RaftCandidateUnknown:         "raftwire: a node received a vote request from an unknown voter",
	RaftAbstained:                "raftwire: a node abstained from an election because its disk may have forgotten votes or entries",
	RaftRejectedInATransfer:      "raftwire: a proposal was rejected during a leadership transfer",
	RaftOutcomeUnknown:           "raftwire: a proposal failed and its outcome is unknown",
	RaftStoreFailed:              "raftwire: a node halted because a store failed",
	RaftStoreStalled:             "raftwire: a node halted because a store stalled",
	RaftFollowerSyncedFirst:      "raftwire: a follower confirmed an entry that the leader had not synced yet",
	RaftDeposedBeforeSync:        "raftwire: a leader met a later term before it had synced its last entry",

	TransportFrameTornByReset: "transport: a stream was reset in the middle of a frame",
	TCPOutOfCredit:            "tcp: a sender waited for credit",
	TCPPeerSilent:             "tcp: a connection was lost because its peer was silent",
	TransportFellBack:         "quictcp: only the transport that a process does not prefer has worked",
	SimnetForgottenConnection: "simnet: a process sent data on a connection that its peer had forgotten",
	SimnetTookTurns:           "simnet: several connections took turns on a link with limited bandwidth",
	SimnetNobodyToSendAgain:   "simnet: lost data was not sent again because its sender was gone",
	SimnetTooEarly:            "simnet: data waited for earlier data of its connection",
	SimnetHeardOfTheLost:      "simnet: data waited for a paused process on a connection that its peer had given up",
	SimnetDialGivenUpTooLate:  "simnet: a dial was given up after the connection had been accepted",
	SimnetMiddleboxForgot:     "simnet: a middlebox dropped a packet of a connection that it had forgotten",
	SimnetSocketFull:          "simnet: a writer waited because its socket was full",
}
