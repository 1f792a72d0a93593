package expiry_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"lockstep/engine"
	"lockstep/nodes/group/expiry"
)

const ttl = 10 * time.Second

func TestUnresponsiveTimeIsRecordedInStepsUntilExpiry(t *testing.T) {
	table := expiry.New(0, nil)
	table.AddSession(1, ttl, 0)
	var got []expiry.DueCommand
	for {
		next, ok := table.ScheduleNextWake()
		if !ok {
			break
		}
		got = append(got, table.TakeDueCommands(next)...)
	}
	step := ttl / 4
	want := []expiry.DueCommand{
		{Session: 1, UnresponsiveFor: step},
		{Session: 1, UnresponsiveFor: step},
		{Session: 1, UnresponsiveFor: step},
		{Session: 1, ShouldExpire: true},
	}
	assert.Equal(t, want, got)
	assert.Equal(t, expiry.StateExpiring, table.SessionState(1))
	assert.Equal(t, expiry.StateExpiring, table.AcknowledgeHeartbeat(1, ttl))
}

// Thousands of sessions becoming unresponsive together must not flood the log.
func TestUnresponsiveProposalsAreRateLimited(t *testing.T) {
	table := expiry.New(0, nil)
	for id := range engine.SessionID(12_000) {
		table.AddSession(id+1, ttl, 0)
	}
	var recorded []int
	for range 3 {
		next, _ := table.ScheduleNextWake()
		recorded = append(recorded, len(table.TakeDueCommands(next)))
	}
	assert.Equal(t, []int{5000, 5000, 2000}, recorded)
}

func TestHeartbeatConfirmedAfterUnresponsiveNeedsAlive(t *testing.T) {
	table := expiry.New(0, nil)
	table.AddSession(1, ttl, 0)
	require.Equal(t, expiry.StateHealthy, table.SessionState(1))
	require.Len(t, table.TakeDueCommands(ttl/4), 1)
	assert.Equal(t, expiry.StateMarkedUnresponsive, table.AcknowledgeHeartbeat(1, time.Second),
		"the round ended after Unresponsive was proposed")
	assert.Equal(t, expiry.StateHealthy, table.RecordAliveCommand(1, table.UnresponsiveCommandCount(1), 3*time.Second))
	assert.Equal(t, expiry.StateHealthy, table.AcknowledgeHeartbeat(1, 4*time.Second))
}

func TestAliveDoesNotClearLaterUnresponsive(t *testing.T) {
	table := expiry.New(0, nil)
	table.AddSession(1, ttl, 0)
	require.Len(t, table.TakeDueCommands(ttl/4), 1)
	proposed := table.UnresponsiveCommandCount(1)
	require.Len(t, table.TakeDueCommands(ttl/2), 1, "before Alive is applied")
	assert.Equal(t, expiry.StateMarkedUnresponsive, table.RecordAliveCommand(1, proposed, ttl/2-1), "the log has Alive, then Unresponsive")
	assert.Equal(t, expiry.StateMarkedUnresponsive, table.AcknowledgeHeartbeat(1, ttl/2))
	assert.Equal(t, expiry.StateHealthy, table.RecordAliveCommand(1, table.UnresponsiveCommandCount(1), ttl/2))
}

func TestNewTableDeductsRecordedUnresponsiveTime(t *testing.T) {
	table := expiry.New(time.Hour, []expiry.ExistingSession{{ID: 1, TTL: ttl, UnresponsiveFor: 9 * time.Second}})
	assert.Equal(t, expiry.StateMarkedUnresponsive, table.SessionState(1))
	assert.Empty(t, table.TakeDueCommands(time.Hour+time.Second-1))
	assert.Equal(t, []expiry.DueCommand{{Session: 1, ShouldExpire: true}}, table.TakeDueCommands(time.Hour+time.Second))
}

func TestLeaderStallExtendsDeadlines(t *testing.T) {
	table := expiry.New(0, nil)
	table.AddSession(1, ttl, 0)
	planned, ok := table.ScheduleNextWake()
	require.True(t, ok)
	stall := 20 * time.Second
	decisions := table.TakeDueCommands(planned + stall)
	for _, d := range decisions {
		assert.False(t, d.ShouldExpire, "the node itself did not run for that time")
		assert.LessOrEqual(t, d.UnresponsiveFor, ttl/4, "only what was observed is recorded")
	}
	assert.Empty(t, filterExpiries(table.TakeDueCommands(planned+stall+ttl-ttl/4-1)))
}

// A leader that resumes from a stall may open or renew a session before it calls TakeDueCommands.
func TestStallBeforeLastHeartbeatDoesNotExtendDeadline(t *testing.T) {
	const resumed = 2 * ttl
	table := expiry.New(0, nil)
	table.AddSession(1, ttl, 0)
	_, _ = table.ScheduleNextWake()
	require.Equal(t, expiry.StateHealthy, table.AcknowledgeHeartbeat(1, resumed))
	table.AddSession(2, ttl, resumed)
	assert.Empty(t, table.TakeDueCommands(resumed))
	assert.Empty(t, filterExpiries(table.TakeDueCommands(resumed+ttl-1)))
	assert.Len(t, filterExpiries(table.TakeDueCommands(resumed+ttl)), 2)
}

func TestSmallScheduleLagDoesNotDelayExpiry(t *testing.T) {
	table := expiry.New(0, nil)
	table.AddSession(1, ttl, 0)
	_, _ = table.ScheduleNextWake()
	table.TakeDueCommands(ttl/4 + 500*time.Millisecond)
	assert.Len(t, filterExpiries(table.TakeDueCommands(ttl)), 1)
}

func TestClosedSessionIsRemoved(t *testing.T) {
	table := expiry.New(0, nil)
	table.AddSession(1, ttl, 0)
	table.RemoveSession(1)
	table.RemoveSession(1)
	assert.Equal(t, expiry.StateUnknown, table.SessionState(1))
	_, ok := table.ScheduleNextWake()
	assert.False(t, ok)
}

func filterExpiries(ds []expiry.DueCommand) []expiry.DueCommand {
	var out []expiry.DueCommand
	for _, d := range ds {
		if d.ShouldExpire {
			out = append(out, d)
		}
	}
	return out
}

// For any heartbeat sequence, a session expires exactly one TTL after its last acknowledged heartbeat,
// and the unresponsive time recorded in the log never exceeds the time since that heartbeat.
func TestProp_ExpiryIsNeitherEarlyNorLate(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		table := expiry.New(0, nil)
		last := map[engine.SessionID]time.Duration{}
		recorded := map[engine.SessionID]time.Duration{}
		ttls := map[engine.SessionID]time.Duration{}
		for id := engine.SessionID(1); id <= 4; id++ {
			ttls[id] = time.Duration(rapid.IntRange(3, 30).Draw(t, "ttl")) * time.Second
			table.AddSession(id, ttls[id], 0)
		}
		now := time.Duration(0)
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			to := now + time.Duration(rapid.IntRange(1, 4000).Draw(t, "ms"))*time.Millisecond
			for {
				next, ok := table.ScheduleNextWake()
				if !ok || next > to {
					break
				}
				now = max(now, next)
				for _, d := range table.TakeDueCommands(now) {
					if !d.ShouldExpire {
						recorded[d.Session] += d.UnresponsiveFor
						require.LessOrEqual(t, recorded[d.Session], now-last[d.Session])
						continue
					}
					require.Equal(t, last[d.Session]+ttls[d.Session], now, "session %d", d.Session)
					table.RemoveSession(d.Session)
					delete(ttls, d.Session)
				}
			}
			now = to
			id := engine.SessionID(rapid.IntRange(1, 4).Draw(t, "session"))
			switch table.SessionState(id) {
			case expiry.StateHealthy:
				require.Equal(t, expiry.StateHealthy, table.AcknowledgeHeartbeat(id, now))
				last[id], recorded[id] = now, 0
			case expiry.StateMarkedUnresponsive:
				require.Equal(t, expiry.StateHealthy, table.RecordAliveCommand(id, table.UnresponsiveCommandCount(id), now))
				last[id], recorded[id] = now, 0
			case expiry.StateUnknown:
				require.NotContains(t, ttls, id)
			case expiry.StateExpiring:
				t.Fatalf("session %d was expiring and not removed", id)
			}
		}
	})
}

func BenchmarkHeartbeats100k(b *testing.B) {
	const n = 100_000
	table := expiry.New(0, nil)
	for id := range n {
		table.AddSession(engine.SessionID(id+1), ttl, 0)
	}
	b.ReportAllocs()
	now := time.Duration(0)
	for i := 0; b.Loop(); i++ {
		now += 20 * time.Microsecond
		table.AcknowledgeHeartbeat(engine.SessionID(i%n+1), now)
		if next, ok := table.ScheduleNextWake(); ok && next <= now {
			table.TakeDueCommands(now)
		}
	}
}
