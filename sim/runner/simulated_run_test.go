//go:build !race

// The leak check and the TCP monitor read private fields by reflection while all other goroutines are blocked. They take
// no locks, so the race detector would report those reads.

package runner_test

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/chaos/plan"
	"lockstep/linearizability/history"
	"lockstep/sim/checker"
	"lockstep/sim/host"
)

// This build lacks the runtime patches of `make native`, so runs vary, and the plan must not pause a
// process. See host.NativeRunner.
const contentionPlan = `plan 2
seed 1
set duration=20s
set ttl=3s
worker c1/w1 rounds=20
step c1/w1 think=100ms acquire path=/a keep=300ms act=100ms
step c1/w1 write path=/b
worker c2/w1 rounds=20
step c2/w1 think=100ms acquire path=/a keep=300ms act=100ms
step c2/w1 read path=/b
worker c3/w1 rounds=20
step c3/w1 think=100ms acquire path=/a mode=shared keep=300ms
step c3/w1 write path=/b
step c4/w1 acquire path=/c keep=15s act=200ms
step c1/w2 think=1s acquire path=/c keep=1s act=200ms
fault 1 at=8s for=3s crash-leader
fault 2 at=2s for=5s client-cut-off client=c4
`

// TestSimulatedRunIsLinearizable runs a cluster under faults and checks its history with Porcupine and
// the other oracles. It is the only simulated run in `make test`, because it needs no separate build.
func TestSimulatedRunIsLinearizable(t *testing.T) {
	p, err := plan.Parse(contentionPlan)
	require.NoError(t, err)
	self, err := os.Executable()
	require.NoError(t, err)

	result, err := checker.Simulate(t.Context(), host.NativeRunner{BinaryPath: self}, p, checker.Options{Timeout: 2 * time.Minute})
	require.NoError(t, err)
	require.Equal(t, checker.OK, result.Verdict, "%v", result.Findings)
	assert.Equal(t, len(p.Faults), result.Counts.Faults)
	assert.Positive(t, result.Counts.ExpiredSessions)
	assert.Greater(t, result.Counts.LeaderTerms, 1)
	assert.Positive(t, result.Assessments[history.OracleLinearizability].Checks)
}
