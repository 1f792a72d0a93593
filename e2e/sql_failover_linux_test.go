package e2e

import (
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// The commands in docs/examples/failover that promote a standby and attach a new one.
var (
	promotionSteps     = []string{`stop`, `record "$NAME"`, `start`, `pg_ctl promote`, `commits_wait_for ''`}
	attachStandbySteps = []string{`commits_wait_for "\"$PEER\""`, `sql CHECKPOINT`, `record "$NAME $PEER"`}
)

func TestDatabaseFailoverExample(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "starts a database server")
	testenv.FindBinaryOrSkip(t, "bash")
	setUpPostgreSQLEnv(t) // skips without PostgreSQL
	c := harness.StartCluster(t, harness.Options{})
	var cases sync.WaitGroup // they mostly wait
	run := func(name string, test func(*testing.T)) { cases.Go(func() { t.Run(name, test) }) }
	pair := func(t *testing.T, edits ...string) *failoverPair {
		p := startFailoverPair(t, c, edits...)
		p.awaitHealthy(t)
		return p
	}

	for name, frozen := range map[string]bool{"killed": false, "frozen": true} {
		run(name+" during promotion", func(t *testing.T) { pair(t).checkFailoverAtSteps(t, promotionSteps, frozen) })
		run(name+" while it takes a standby", func(t *testing.T) { pair(t).checkFailoverAtSteps(t, attachStandbySteps, frozen) })
	}
	run("primary killed, frozen and partitioned", func(t *testing.T) { pair(t).checkPrimaryReplaced(t) })
	run("deposed primary, stale standby, crashes", func(t *testing.T) {
		p := pair(t)
		assert.Zero(t, p.deposePrimaryAndCountLost(t))
		p.primary.unfreeze()
		p.awaitHealthy(t)
		p.checkStaleStandbyRejected(t)
		p.checkServerAndRewindCrashes(t)
	})
	run("faults of Lockstep", testDBFailoverWithLockstepFaults)
	run("needs the fence", func(t *testing.T) {
		assert.Positive(t, pair(t, `record "$NAME" # before`, "#").deposePrimaryAndCountLost(t))
	})
	run("needs the lock", func(t *testing.T) {
		p := startFailoverPair(t, c, `lockstep lock "$LOCK" --ttl "${TTL:-30s}" --wait 3s --skip --kill-daemons --`, "",
			`--token "$LOCKSTEP_TOKEN"`, "")
		p.standby.awaitCommits(t)
		p.primary.awaitCommits(t)
		assert.Positive(t, p.countLostCommits(t, p.primary))
		assert.Positive(t, p.countLostCommits(t, p.standby))
	})
	cases.Wait()
}

// checkFailoverAtSteps causes one failover for each step. The new primary is killed or frozen
// before that step, and loses its lock.
func (p *failoverPair) checkFailoverAtSteps(t *testing.T, steps []string, frozen bool) {
	for _, step := range steps {
		t.Log("before", step)
		old, next := p.primary, p.standby
		next.setBreakpoint(t, step)
		old.kill(t)
		breakLocksBelow(t, p.client, p.lockPath)
		awaitFailoverCondition(t, "the next holder", func() bool { return len(listLocksBelow(t, p.client, p.lockPath)[0].Holders) > 0 })
		old.start(t)
		next.awaitBreakpoint(t)
		next.freeze()
		next.resumeFromBreakpoint(t)
		breakLocksBelow(t, p.client, p.lockPath)
		if strings.Contains(string(listLocksBelow(t, p.client, p.lockPath)[0].Value.Data), old.name) {
			old.awaitCommits(t) // it still has all commits
		}
		if frozen {
			next.unfreeze()
		} else {
			next.kill(t)
			next.start(t)
		}
		p.awaitHealthy(t)
	}
}

// checkPrimaryReplaced relies on Lockstep to detect each failure.
func (p *failoverPair) checkPrimaryReplaced(t *testing.T) {
	p.primary.kill(t)
	p.standby.awaitCommits(t)
	p.primary.start(t)
	p.awaitHealthy(t)
	assert.Contains(t, p.standby.scriptProcess.Output(), "pg_rewind: servers diverged")
	assert.NotContains(t, p.standby.scriptProcess.Output(), "pg_rewind: error")

	p.primary.freeze()
	p.standby.awaitCommits(t)
	p.primary.unfreeze()
	p.awaitHealthy(t)

	p.primary.forEachRelayLink(p.relay.CutLink)
	p.standby.awaitCommits(t)
	p.primary.forEachRelayLink(p.relay.RestoreLink)
	p.awaitHealthy(t)
}

// deposePrimaryAndCountLost suspends lockstep and its guard, so that the script and database keep running
// without the lock. It returns the number of commits missing from the new primary.
func (p *failoverPair) deposePrimaryAndCountLost(t *testing.T) int {
	require.NotEmpty(t, p.primary.signalProcesses(syscall.SIGSTOP, "lockstep"))
	breakLocksBelow(t, p.client, p.lockPath)
	p.standby.awaitCommits(t)
	awaitFailoverCondition(t, "a rejection or a lost commit", func() bool {
		return strings.Contains(p.primary.scriptProcess.Output(), "write value "+p.lockPath) || p.countLostCommits(t, p.standby) > 0
	})
	return p.countLostCommits(t, p.standby)
}

func (p *failoverPair) checkStaleStandbyRejected(t *testing.T) {
	p.standby.kill(t)
	p.primary.awaitCommits(t)
	p.primary.kill(t)
	breakLocksBelow(t, p.client, p.lockPath)
	p.standby.start(t)
	awaitFailoverCondition(t, "the standby to reject",
		func() bool { return strings.Contains(p.standby.scriptProcess.Output(), "may lack commits") })
	assert.Positive(t, p.countLostCommits(t, p.standby))
	p.primary.start(t)
	p.awaitHealthy(t)
}

// checkServerAndRewindCrashes kills the postmaster but not its workers, then kills the host while
// it is rejoining.
func (p *failoverPair) checkServerAndRewindCrashes(t *testing.T) {
	old := p.primary
	text, err := os.ReadFile(old.dir + "data/postmaster.pid")
	require.NoError(t, err)
	postmaster, err := strconv.Atoi(strings.Fields(string(text))[0])
	require.NoError(t, err)
	old.scriptProcess.Signal(t, syscall.SIGSTOP) // keep it from reacquiring the lock
	require.NoError(t, syscall.Kill(postmaster, syscall.SIGKILL))
	p.standby.awaitCommits(t)
	old.setBreakpoint(t, `touch "$work/standby.signal"`)
	old.unfreeze()
	old.awaitBreakpoint(t)
	old.kill(t)
	old.resumeFromBreakpoint(t)
	old.start(t)
	p.awaitHealthy(t)
}

func testDBFailoverWithLockstepFaults(t *testing.T) {
	c := harness.StartCluster(t, harness.Options{})
	p := startFailoverPair(t, c)
	p.awaitHealthy(t)
	first := c.WaitLeader(t)
	first.Kill(t)
	second := c.WaitLeader(t)
	p.awaitHealthy(t)

	second.Kill(t)
	awaitFailoverCondition(t, "the primary to stop without a quorum",
		func() bool { return len(p.primary.signalProcesses(0, "postgres")) == 0 })
	assert.FileExists(t, p.standby.dir+"data/standby.signal")
	before := p.primary.commitCount.Load() + p.standby.commitCount.Load()
	first.Start(t)
	second.Start(t)
	awaitFailoverCondition(t, "a new primary", func() bool { return p.primary.commitCount.Load()+p.standby.commitCount.Load() > before+1 })
	p.awaitHealthy(t)
}
