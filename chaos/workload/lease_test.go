package workload_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/linearizability/history"
)

func TestLeaseHandoffAndSecretReuse(t *testing.T) {
	inWorld(t, `
		plan 2
		worker c1/w1 rounds=1
		step c1/w1 think=5s lease locks=/b,/a:shared ttl=3s value=yes to=c2/w1
		step c1/w1 lease locks=/b keep=1s extend=1s
		worker c2/w1 rounds=1
		step c2/w1 think=7s inherit ttl=500ms keep=100ms
		step c2/w1 think=100ms reuse acquire=yes extend=yes release=yes
	`, func(w *world) {
		w.start("c1")
		w.start("c2")
		w.pass(15 * time.Second)
		w.finish()
		w.whole()
		assert.Equal(t, map[history.Outcome]int{history.OutcomeOK: 2, history.OutcomeRejected: 1}, w.outcomes(history.OpAcquireLease))
		assert.Equal(t, map[history.Outcome]int{history.OutcomeOK: 2, history.OutcomeRejected: 2}, w.outcomes(history.OpExtendLease),
			"the second adoption and the late extension are rejected")
		late := 0
		for _, act := range of[history.ResourceWrite](w) {
			if !act.Accepted {
				late++
			}
		}
		assert.Equal(t, 1, late, "the fence of /b rejects the former holder")
	})
}
