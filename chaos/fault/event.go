package fault

import (
	"slices"
	"time"

	"lockstep/chaos/planfield"
)

// Event marks the start of a short window in which the cluster is especially vulnerable. On targets
// with CanReportEvents, a fault can be triggered by an event instead of starting at a fixed time.
type Event uint8

// The zero value means no event.
const (
	// EventElected fires when a node has won an election and stored the first entry of its term.
	EventElected Event = 1
	// EventVoterAdded and EventVoterRemoved fire when the leader stores a configuration that adds or removes
	// a voter, respectively.
	EventVoterAdded   Event = 2
	EventVoterRemoved Event = 3
	// EventDiskSwapped fires when a node starts with an empty or rolled-back disk.
	EventDiskSwapped Event = 4
	// EventSessionUnresponsive fires when the log records that a session is missing heartbeats.
	EventSessionUnresponsive Event = 5
	// EventQuorumCheck fires when the leader polls the voters to confirm its leadership.
	EventQuorumCheck Event = 6
	// EventAppendingLog fires when the leader starts writing commands to disk and replicating them.
	EventAppendingLog Event = 7
	// EventVoted fires after a node stores a vote and before it responds to the candidate.
	EventVoted Event = 8
	// EventDiscardingLog fires when a node truncates its log, or deletes it after receiving a snapshot.
	EventDiscardingLog Event = 9
	// EventJoining fires when an empty node persists the term of the cluster it is joining.
	EventJoining Event = 10
	// EventRemovingMember fires just before an operator removes a member.
	EventRemovingMember Event = 11
	// EventGatewayBurst fires just before a burst of requests is sent to a node's gateways.
	EventGatewayBurst Event = 12
	// EventRangeMoveStep fires when a range move reaches the step set in RangeMove.InterruptAtStep.
	EventRangeMoveStep Event = 13
	// EventCampaigning fires when a candidate persists its new term.
	EventCampaigning Event = 14
	// EventSendingSnapshot and EventReceivingSnapshot fire when a snapshot transfer starts.
	EventSendingSnapshot   Event = 15
	EventReceivingSnapshot Event = 16
	// EventOpeningSession fires when a client starts to open a session.
	EventOpeningSession Event = 17
	// EventAcquiring, EventConverting and EventReleasing fire when a client starts the corresponding call.
	EventAcquiring  Event = 18
	EventConverting Event = 19
	EventReleasing  Event = 20
	// EventRequestQueued fires when a client is notified that its request is queued.
	EventRequestQueued Event = 21
	// EventHoldingGrant fires after a client checks that its grant is still valid.
	EventHoldingGrant Event = 22
	// EventJeopardy fires when a client's session enters jeopardy.
	EventJeopardy Event = 23
)

var eventNames = []string{
	"none", EventElected: "elected", EventVoterAdded: "vote-given", EventVoterRemoved: "vote-taken",
	EventDiskSwapped: "other-disk", EventSessionUnresponsive: "silence", EventQuorumCheck: "quorum-check",
	EventAppendingLog: "appending", EventVoted: "voted", EventDiscardingLog: "discarding",
	EventJoining: "joining", EventRemovingMember: "removal",
	EventGatewayBurst: "rush", EventRangeMoveStep: "mover",
	EventCampaigning: "campaigning", EventSendingSnapshot: "sending-snapshot", EventReceivingSnapshot: "receiving-snapshot",
	EventOpeningSession: "opening", EventAcquiring: "acquiring", EventConverting: "converting", EventReleasing: "releasing",
	EventRequestQueued: "waiting", EventHoldingGrant: "holding", EventJeopardy: "jeopardy",
}

// eventSpecs lists each event's description and a fault kind that causes it. Quorum checks and writes
// happen without a fault.
var eventSpecs = []struct {
	description, causingKind string
	// pairedKinds lists the fault kinds that the generator may attach to the event.
	pairedKinds []string
}{
	EventElected:             {"a node is elected", "transfer", deposeKindNames},
	EventVoterAdded:          {"a member becomes a voter", "promote", deposeKindNames},
	EventVoterRemoved:        {"a voter is demoted or removed", "remove", deposeKindNames},
	EventDiskSwapped:         {"a node restarts with a different disk", "wiped-minority", deposeKindNames},
	EventSessionUnresponsive: {"a session is marked unresponsive", "client-cut-off", deposeKindNames},
	EventQuorumCheck:         {"a quorum check is under way", "", deposeKindNames},
	EventAppendingLog:        {"the leader begins a write", "", []string{"crash", "stalled-disk"}},
	EventVoted:               {"a node has stored a vote", "transfer", []string{"crash"}},
	EventDiscardingLog:       {"a node discards entries", "partition shape=isolate-leader", []string{"crash"}},
	EventJoining:             {"an empty node joins", "wiped-minority", []string{"stalled-disk"}},
	EventRemovingMember:      {"an operator removes a member", "remove", []string{"crash"}},
	EventGatewayBurst:        {}, // generated together with the workload
	EventRangeMoveStep:       {}, // generated together with the move

	// The generator combines the remaining events freely with faults, so they have no pairs.
	EventCampaigning:       {causingKind: "transfer"},
	EventSendingSnapshot:   {causingKind: "crash"},
	EventReceivingSnapshot: {causingKind: "crash"},
	EventJeopardy:          {causingKind: "client-cut-off"},
}

var deposeKindNames = []string{"depose"}

// String returns the name of the event in plans.
func (e Event) String() string { return planfield.EnumName(e, eventNames) }

// IsShortOperation reports whether the event marks a single short operation by a node or an operator, such as
// storing a vote. The faults generated for these events are short enough to fit in any run.
func (e Event) IsShortOperation() bool { return e >= EventAppendingLog && e <= EventRemovingMember }

// EventField returns a plan field that holds an event. The default is none.
func EventField(name string, ptr *Event) planfield.Field {
	return planfield.Enum(name, ptr, eventNames, 0)
}

// TriggeredKindName prefixes the name of a fault kind with its trigger event, as in "on=voted crash".
func (e Event) TriggeredKindName(kind string) string {
	if e == 0 {
		return kind
	}
	return "on=" + e.String() + " " + kind
}

// CausingKind returns a fault kind that causes the event, or false if no fault is needed.
func (e Event) CausingKind() (Kind, bool) { return findKind(allKinds, eventSpecs[e].causingKind) }

// appendTriggeredKinds appends a new fault kind for each combination of a trigger event and a fault, so that
// each combination is generated and counted separately. The new kind applies only to clusters in which
// the event can occur.
func appendTriggeredKinds(all []Kind) []Kind {
	timedKinds := all
	for e := EventElected; int(e) < len(eventSpecs); e++ {
		cause, _ := findKind(all, eventSpecs[e].causingKind)
		for _, k := range timedKinds {
			if !k.MatchesAnyName(eventSpecs[e].pairedKinds) {
				continue
			}
			k.Trigger = e
			k.DoubleSelectionWeight = false
			k.Name = e.TriggeredKindName(k.Name)
			k.Description = "when " + eventSpecs[e].description + ", " + k.Description
			k.RequiredCaps |= CanReportEvents | cause.RequiredCaps
			k.precondition = func(c ClusterSpec) bool { return hasMultipleVoters(c) && cause.AppliesTo(c) }
			all = append(all, k)
		}
	}
	return all
}

// Faults that isolate the leader for longer than a TTL.
var deposeLeaderFaultKinds = []Kind{
	newDeposeLeaderKind("cut", "the leader is partitioned", 0),
	newDeposeLeaderKind("freeze", "the leader is frozen and partitioned", CanPause),
	newDeposeLeaderKind("kill", "the leader crashes and is partitioned", CanCrash),
}

func newDeposeLeaderKind(how, description string, needs Capabilities) Kind {
	return Kind{
		Name: "depose how=" + how, Family: familyNetwork, RequiredCaps: CanCutLinks | needs,
		MinDuration: 2 * resumeBeforeHealMargin, DurationClass: DurationClassPastTTL, DoubleSelectionWeight: true,
		Guarantee:       guaranteeAckAfterQuorumCheck,
		Description:     description + ", with some nodes and one client on its side",
		HealDescription: "the old leader reconnects and discovers the new leader",
		precondition:    hasMultipleVoters, params: []paramDef{leaderSideNodeCountParam, clientParam},
		inject: func(inj *Injection, v paramValues) error { return injectDeposeLeader(inj, v, how) },
	}
}

// resumeBeforeHealMargin is how long before the partition heals that a paused leader resumes. During that time it
// receives messages only from its side of the partition.
const resumeBeforeHealMargin = 100 * time.Millisecond

// injectDeposeLeader partitions the leader and up to v.leaderSideNodeCount other nodes from the rest.
// The leader's side never contains more than half of the nodes.
func injectDeposeLeader(inj *Injection, v paramValues, how string) error {
	leader, err := inj.pickVictim(selectorLeader, inj.runningNodes())
	if err != nil {
		return err
	}
	// A node that has just been removed is not a member, but may still be needed for a quorum.
	otherSide := inj.pickRandom(inj.filterNodes(func(n NodeState) bool { return n.Name != leader && (n.IsMember || n.Running) }), 1<<10)
	extra := min(v.leaderSideNodeCount, max(len(otherSide)-1, 0)/2)
	leaderSide, otherSide := append([]string{leader}, otherSide[:extra]...), otherSide[extra:]
	inj.addParamDetail("%s | %s", formatProcessGroup(leaderSide), formatProcessGroup(otherSide))
	clients := inj.clients()
	if client, err := inj.pickVictim(v.clientSelector, inj.liveClients()); err == nil {
		inj.partitionGroups([]string{client}, otherSide)
		clients = withoutName(clients, client)
	}
	inj.partitionGroups(leaderSide, slices.Concat(otherSide, clients))
	switch how {
	case "freeze":
		inj.pause(leader, PauseModeProcess)
		inj.runAfter(inj.duration-resumeBeforeHealMargin, func() { inj.resume(leader) })
	case "kill":
		inj.crash(leader, UnsyncedWritesKept)
	}
	return nil
}
