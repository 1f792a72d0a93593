package workload_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/linearizability/history"
)

func TestLeaseHandoffAndSecretReuse(t *testing.T) {
	withPlanText(t, `
		plan 2
		worker c1/w1 rounds=1
		step c1/w1 think=5s lease locks=/b,/a:shared ttl=3s value=yes to=c2/w1
		step c1/w1 lease locks=/b keep=1s extend=1s
		worker c2/w1 rounds=1
		step c2/w1 think=7s inherit ttl=500ms keep=100ms
		step c2/w1 think=100ms reuse acquire=yes extend=yes release=yes
	`, func(env *testEnv) {
		env.startClient("c1")
		env.startClient("c2")
		env.sleep(15 * time.Second)
		env.healAndWait()
		env.assertHistoryInvariants()
		assert.Equal(t, map[history.Outcome]int{history.OutcomeOK: 2, history.OutcomeRejected: 1}, env.countOutcomes(history.OpAcquireLease))
		assert.Equal(t, map[history.Outcome]int{history.OutcomeOK: 2, history.OutcomeRejected: 2}, env.countOutcomes(history.OpExtendLease),
			"the second adoption and the late extension are rejected")
		rejectedCount := 0
		for _, write := range eventsOfType[history.ResourceWrite](env) {
			if !write.Accepted {
				rejectedCount++
			}
		}
		assert.Equal(t, 1, rejectedCount, "the fence of /b rejects the former holder")
	})
}
