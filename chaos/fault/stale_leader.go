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

func (inj *Injection) leaderAndOtherVoters() (leader string, others []string, err error) {
	leader, err = inj.pickVictim(selectorLeader, inj.voters())
	if err != nil {
		return "", nil, err
	}
	others = withoutName(inj.voters(), leader)
	if len(others) == 0 {
		return "", nil, errNoVictim
	}
	return leader, others, nil
}

// injectOverlappingLeaders uses a leadership transfer. An isolated leader normally steps down before a
// successor can be elected, but a transfer skips the election timeout.
func injectOverlappingLeaders(inj *Injection, v paramValues) error {
	oldLeader, others, err := inj.leaderAndOtherVoters()
	if err != nil {
		return err
	}
	nonvoters := inj.filterNodes(func(n NodeState) bool { return n.IsMember && !n.IsVoter })
	for _, voter := range others {
		inj.impairLink(voter, oldLeader, LinkQuality{Latency: v.timeDelta})
		for _, nonvoter := range nonvoters {
			inj.cutBothWays(voter, nonvoter)
		}
	}
	inj.transferLeadership(random.Pick(inj.rng, others...))
	// Messages that the successor has already sent are still in flight, and are lost as well.
	inj.runEvery(max(v.timeDelta/8, time.Millisecond), func() {
		switch leader := inj.target.Leader(); {
		case leader == "" || leader == oldLeader:
		case v.cutAllVoters:
			for _, voter := range others {
				inj.cutLink(voter, oldLeader)
			}
		default:
			inj.cutLink(leader, oldLeader)
		}
	})
	return nil
}

func injectFailedTransfer(inj *Injection, _ paramValues) error {
	leader, others, err := inj.leaderAndOtherVoters()
	if err != nil {
		return err
	}
	successor := random.Pick(inj.rng, others...)
	inj.cutLink(leader, successor)
	inj.transferLeadership(successor)
	return nil
}

func injectLateResponses(inj *Injection, v paramValues) error {
	leader, others, err := inj.leaderAndOtherVoters()
	if err != nil {
		return err
	}
	// Increase the delay gradually, because a sudden gap in responses would make the leader step down.
	const steps = 10
	for i := range time.Duration(steps) {
		inj.runAfter(v.timeDelta*i/steps, func() {
			for _, voter := range others {
				inj.impairLink(voter, leader, LinkQuality{Latency: v.timeDelta * (i + 1) / steps})
			}
		})
	}
	inj.runAfter(v.timeDelta, func() {
		for _, voter := range others {
			inj.cutLink(leader, voter)
		}
	})
	return nil
}

func injectPreemptedLeader(inj *Injection, v paramValues) error {
	leader, others, err := inj.leaderAndOtherVoters()
	if err != nil {
		return err
	}
	inj.preemptThreads(leader, Preemption{ProbabilityPPM: v.probabilityPPM, MaxPause: v.timeDelta})
	inj.runAfter(inj.duration/2, func() {
		inj.injector.preemptions.removeOverride(inj, leader)
		inj.transferLeadership(random.Pick(inj.rng, others...))
		inj.runEvery(10*time.Millisecond, func() {
			if current := inj.target.Leader(); current != "" && current != leader {
				inj.transferLeadership(leader)
			}
		})
	})
	return nil
}
