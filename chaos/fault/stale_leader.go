package fault

import (
	"time"

	"lockstep/chaos/random"
)

// Faults in which an old leader keeps running after its successor has taken over, or acts on decisions
// from an earlier term.
var staleLeaderFaultKinds = []Kind{
	{
		Name: "unheard-transfer", Family: familyMembership, RequiredCaps: CanTransferLeader | CanImpairLinks | CanCutLinks,
		MinDuration:  200 * time.Millisecond,
		precondition: hasMultipleVoters,
		Guarantee:    guaranteeAckAfterQuorumCheck,
		Description: "leadership is transferred, but the old leader receives nothing from its successor, " +
			"and messages from the other voters arrive late or never; non-voters stay with the old leader",
		HealDescription: "the old leader discovers the new leader",
		params:          []paramDef{delayParam, cutAllVotersParam},
		inject:          injectOverlappingLeaders,
	},
	{
		Name: "failed-transfer", Family: familyMembership, RequiredCaps: CanTransferLeader | CanCutLinks,
		MinDuration: 2 * time.Second, DoubleSelectionWeight: true,
		precondition:    hasAtLeastThreeVoters,
		Guarantee:       guaranteeDeadSessionsExpire,
		Description:     "the leader attempts a transfer to an unreachable voter, and Raft rejects entries until the transfer fails",
		HealDescription: "the leader can reach that voter again",
		inject:          injectFailedTransfer,
	},
	{
		Name: "late-answers", Family: familyMembership, RequiredCaps: CanImpairLinks | CanCutLinks,
		MinDuration: 200 * time.Millisecond, DoubleSelectionWeight: true,
		precondition: hasMultipleVoters,
		Guarantee:    guaranteeAckAfterQuorumCheck,
		Description: "messages from the voters to the leader are delayed more and more, " +
			"and then all messages from the leader are lost, so it still receives responses while another leader is elected",
		HealDescription: "the leader can reach the voters again",
		params:          []paramDef{delayParam},
		inject:          injectLateResponses,
	},
	{
		Name: "late-decisions", Family: familyMembership, RequiredCaps: CanTransferLeader | CanPreemptThreads,
		MinDuration:     500 * time.Millisecond,
		precondition:    hasMultipleVoters,
		Guarantee:       guaranteeNoEarlyExpiry,
		Description:     "the leader's threads are preempted, and it loses and regains leadership before they resume",
		HealDescription: "the threads run without interruption",
		params:          []paramDef{probabilityParam(1_000_000, 300_000), delayParam},
		inject:          injectPreemptedLeader,
	},
}

func (in *Injection) leaderAndOtherVoters() (leader string, others []string, err error) {
	leader, err = in.pickVictim(selectorLeader, in.voters())
	if err != nil {
		return "", nil, err
	}
	others = withoutName(in.voters(), leader)
	if len(others) == 0 {
		return "", nil, errNoVictim
	}
	return leader, others, nil
}

// injectOverlappingLeaders uses a leadership transfer. An isolated leader normally steps down before a
// successor can be elected, but a transfer skips the election timeout.
func injectOverlappingLeaders(in *Injection, v paramValues) error {
	oldLeader, others, err := in.leaderAndOtherVoters()
	if err != nil {
		return err
	}
	nonvoters := in.filterNodes(func(n NodeState) bool { return n.IsMember && !n.IsVoter })
	for _, voter := range others {
		in.impairLink(voter, oldLeader, LinkQuality{Latency: v.timeDelta})
		for _, nonvoter := range nonvoters {
			in.cutBothWays(voter, nonvoter)
		}
	}
	in.transferLeadership(random.Pick(in.rng, others...))
	// Messages that the successor has already sent are still in flight, and are lost as well.
	in.runEvery(max(v.timeDelta/8, time.Millisecond), func() {
		switch leader := in.target.Leader(); {
		case leader == "" || leader == oldLeader:
		case v.cutAllVoters:
			for _, voter := range others {
				in.cutLink(voter, oldLeader)
			}
		default:
			in.cutLink(leader, oldLeader)
		}
	})
	return nil
}

func injectFailedTransfer(in *Injection, _ paramValues) error {
	leader, others, err := in.leaderAndOtherVoters()
	if err != nil {
		return err
	}
	successor := random.Pick(in.rng, others...)
	in.cutLink(leader, successor)
	in.transferLeadership(successor)
	return nil
}

func injectLateResponses(in *Injection, v paramValues) error {
	leader, others, err := in.leaderAndOtherVoters()
	if err != nil {
		return err
	}
	// Increase the delay gradually, because a sudden gap in responses would make the leader step down.
	const steps = 10
	for i := range time.Duration(steps) {
		in.runAfter(v.timeDelta*i/steps, func() {
			for _, voter := range others {
				in.impairLink(voter, leader, LinkQuality{Latency: v.timeDelta * (i + 1) / steps})
			}
		})
	}
	in.runAfter(v.timeDelta, func() {
		for _, voter := range others {
			in.cutLink(leader, voter)
		}
	})
	return nil
}

func injectPreemptedLeader(in *Injection, v paramValues) error {
	leader, others, err := in.leaderAndOtherVoters()
	if err != nil {
		return err
	}
	in.preemptThreads(leader, Preemption{ProbabilityPPM: v.probabilityPPM, MaxPause: v.timeDelta})
	in.runAfter(in.duration/2, func() {
		in.injector.preemptions.removeOverride(in, leader)
		in.transferLeadership(random.Pick(in.rng, others...))
		in.runEvery(10*time.Millisecond, func() {
			if current := in.target.Leader(); current != "" && current != leader {
				in.transferLeadership(leader)
			}
		})
	})
	return nil
}
