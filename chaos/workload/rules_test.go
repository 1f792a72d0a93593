package workload_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/linearizability/history"
)

// TestNamespaceRulesAndSemaphores covers initial namespace rules, hierarchical locks, rule changes with queued
// requests, and semaphores.
func TestNamespaceRulesAndSemaphores(t *testing.T) {
	withPlanText(t, `
		plan 2
		set ttl=3s
		namespace /a hierarchy=on queue=priority deadlocks=detect
		step c1/w1 acquire path=/a keep=2s
		step c1/w1 acquire path=/b permits=2 of=3 keep=1s
		step c2/w1 think=1s acquire path=/a/b wait=0s
		step c2/w1 acquire path=/a/b priority=7
		step c2/w1 acquire path=/b permits=2 of=3 wait=0s
		step c2/w1 acquire path=/b permits=1 of=3 wait=0s
		step c2/w2 think=1500ms rules path=/a queue=hybrid step=20ms
		step c2/w2 burst path=/a/c size=3 ranked=yes
	`, func(env *testEnv) {
		env.startClient("c1")
		env.startClient("c2")
		env.sleep(10 * time.Second)
		env.healAndWait()
		env.assertHistoryInvariants()
		assert.Equal(t, map[history.Outcome]int{history.OutcomeOK: 3}, env.countOutcomes(history.OpSetRules), "of two processes and a worker")
		assert.Equal(t, 2, env.countOutcomes(history.OpTryAcquire)[history.OutcomeRejected], "below what is held, and beyond what there is")
		assert.Equal(t, 1, env.countOutcomes(history.OpTryAcquire)[history.OutcomeOK])
		permits := map[uint32]int{}
		for _, c := range eventsOfType[history.Call](env) {
			if c.Mode == history.Permit && (c.Operation == history.OpAcquire || c.Operation == history.OpTryAcquire) {
				permits[c.Permits]++
				assert.EqualValues(t, 3, c.TotalPermits)
			}
		}
		assert.Equal(t, map[uint32]int{1: 1, 2: 2, 3: 2}, permits, "in the end each wants all")
	})
}
