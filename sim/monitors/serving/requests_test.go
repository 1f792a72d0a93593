package serving

import (
	"testing"

	"github.com/stretchr/testify/assert"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/transport/clocks"
)

// Two reads with the same ID arrive at times 10 and 20. The first one is for /a.
func TestDuplicateReadsMatchTheirQuorumChecks(t *testing.T) {
	served := &lockstepv1.NodeFrame{Id: 1, Body: &lockstepv1.NodeFrame_Validated{Validated: &lockstepv1.Validated{}}}
	denied := &lockstepv1.NodeFrame{Id: 1, Body: &lockstepv1.NodeFrame_Problem{
		Problem: &lockstepv1.Problem{Code: lockstepv1.Code_CODE_RESOURCE_EXHAUSTED},
	}}
	for name, c := range map[string]struct {
		secondPath    string
		quorumCheck   bootTime
		firstResponse *lockstepv1.NodeFrame
		want          []Rule
	}{
		"duplicate is denied first":  {"/a", 15, denied, nil},
		"check precedes both copies": {"/a", 5, denied, []Rule{ruleCurrentLeaderServesReads}},
		"duplicate joins the check":  {"/a", 15, served, []Rule{ruleCurrentLeaderServesReads}},
		"requests differ":            {"/b", 15, denied, []Rule{ruleCurrentLeaderServesReads}},
	} {
		t.Run(name, func(t *testing.T) {
			var violated []Rule
			m := New(func(r Rule, ok bool, _ string, _ ...any) bool {
				if !ok {
					violated = append(violated, r)
				}
				return ok
			})
			var now bootTime
			m.RegisterNode("n1", clocks.Clocks{Boot: func() bootTime { return now }})
			s := &serverStream{nodeMonitor: m.nodes["n1"]}
			for _, path := range []string{"/a", c.secondPath} {
				now += 10
				s.observeRequest(&lockstepv1.ClientFrame{Id: 1, Body: &lockstepv1.ClientFrame_Validate{Validate: &lockstepv1.Validate{Path: path}}})
			}
			s.leaderTerms = []*leaderTerm{{nodeMonitor: s.nodeMonitor, lastCommitProposedAt: c.quorumCheck}}
			s.observeNodeFrame(c.firstResponse, 0)
			s.observeNodeFrame(served, 0)
			assert.Equal(t, c.want, violated)
		})
	}
}
