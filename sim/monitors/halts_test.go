package monitors

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"

	"lockstep/nodes/group/raftwire"
)

// Each case halts n1, which has been the leader, one minute into the run.
func TestStuckTransferHaltRequiresTransfer(t *testing.T) {
	const haltAt = time.Minute
	type transfer struct {
		node string
		age  time.Duration
	}
	for name, tc := range map[string]struct {
		transfers []transfer
		restarts  bool
		findings  int
	}{
		"no transfer":                   {nil, false, 1},
		"transfer on another node":      {[]transfer{{"n2", 5 * time.Second}}, false, 1},
		"transfer before a restart":     {[]transfer{{"n1", 50 * time.Second}}, true, 1},
		"transfer within its timeout":   {[]transfer{{"n1", time.Second}}, false, 1},
		"timeout on a fast clock":       {[]transfer{{"n1", 1960 * time.Millisecond}}, false, 0},
		"transfer long before the halt": {[]transfer{{"n1", 50 * time.Second}}, false, 0},
		"stuck transfer and a new one":  {[]transfer{{"n1", 5 * time.Second}, {"n1", time.Millisecond}}, false, 0},
	} {
		t.Run(name, func(t *testing.T) {
			c := newTestCluster(t)
			var now time.Duration
			c.SetClock(func() time.Duration { return now })
			for _, transfer := range tc.transfers {
				now = haltAt - transfer.age
				c.RecordLeaderTransfer(transfer.node)
			}
			if tc.restarts {
				log := raft.NewInmemStore()
				assert.NoError(t, log.StoreLogs([]*raft.Log{newVotersEntry(1, 1, "n1", "n2", "n3"), newEntry(2, 2, "a")}))
				c.raft.nodes["n1"].term, c.raft.nodes["n1"].vote = 0, voteKey{} // syncedDisk stores neither
				newMonitoredLog(c.Checker, "n1", log)
				c.electLeader("n1", 3, "n2")
			}
			assert.Empty(t, c.Report().Findings)
			now = haltAt
			c.CheckHalt("n1", raftwire.ErrLeaderTransferStuck, FaultHistory{})
			assert.Len(t, c.Report().Findings, tc.findings)
		})
	}
}
