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
	promotionSteps = []string{`stop`, `record "$NAME"`, `start`, `pg_ctl promote`, `commits_wait_for ''`}
	adoptionSteps  = []string{`commits_wait_for "\"$PEER\""`, `sql CHECKPOINT`, `record "$NAME $PEER"`}
)

func TestDatabaseFailoverExample(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "starts a database server")
	testenv.FindBinaryOrSkip(t, "bash")
	postgreSQLEnv(t) // skips without PostgreSQL
	c := harness.StartCluster(t, harness.Options{})
	var cases sync.WaitGroup // they mostly wait
	run := func(name string, test func(*testing.T)) { cases.Go(func() { t.Run(name, test) }) }
	pair := func(t *testing.T, edits ...string) *dbPair {
		p := startDBPair(t, c, edits...)
		p.awaitBoth(t)
		return p
	}

	for name, frozen := range map[string]bool{"killed": false, "frozen": true} {
		run(name+" during promotion", func(t *testing.T) { pair(t).survivesAt(t, promotionSteps, frozen) })
		run(name+" while it takes a standby", func(t *testing.T) { pair(t).survivesAt(t, adoptionSteps, frozen) })
	}
	run("primary killed, frozen and partitioned", func(t *testing.T) { pair(t).replacesPrimary(t) })
	run("deposed primary, stale standby, crashes", func(t *testing.T) {
		p := pair(t)
		assert.Zero(t, p.deposedPrimaryLoss(t))
		p.primary.wake()
		p.awaitBoth(t)
		p.rejectsStaleStandby(t)
		p.survivesServerAndRewindCrashes(t)
	})
	run("faults of Lockstep", failoverSurvivesLockstepFaults)
	run("needs the fence", func(t *testing.T) {
		assert.Positive(t, pair(t, `record "$NAME" # before`, "#").deposedPrimaryLoss(t))
	})
	run("needs the lock", func(t *testing.T) {
		p := startDBPair(t, c, `lockstep lock "$LOCK" --ttl "${TTL:-30s}" --wait 3s --skip --kill-daemons --`, "LOCKSTEP_TOKEN=0")
		p.standby.awaitCommits(t)
		p.primary.awaitCommits(t)
		assert.Positive(t, p.lost(t, p.primary))
		assert.Positive(t, p.lost(t, p.standby))
	})
	cases.Wait()
}

// survivesAt causes one failover for each step. The new primary is killed or frozen before that step, and loses its lock.
func (p *dbPair) survivesAt(t *testing.T, steps []string, frozen bool) {
	for _, step := range steps {
		t.Log("before", step)
		old, next := p.primary, p.standby
		next.breakBefore(t, step)
		old.kill(t)
		breakLocksBelow(t, p.client, p.lock)
		awaitFailover(t, "the next holder", func() bool { return len(locksBelow(t, p.client, p.lock)[0].Holders) > 0 })
		old.start(t)
		next.awaitBreakpoint(t)
		next.freeze()
		next.resume(t)
		breakLocksBelow(t, p.client, p.lock)
		if strings.Contains(string(locksBelow(t, p.client, p.lock)[0].Value.Data), old.name) {
			old.awaitCommits(t) // it still has all commits
		}
		if frozen {
			next.wake()
		} else {
			next.kill(t)
			next.start(t)
		}
		p.awaitBoth(t)
	}
}

// replacesPrimary relies on Lockstep to detect each failure.
func (p *dbPair) replacesPrimary(t *testing.T) {
	p.primary.kill(t)
	p.standby.awaitCommits(t)
	p.primary.start(t)
	p.awaitBoth(t)
	assert.Contains(t, p.standby.script.Output(), "pg_rewind: servers diverged")
	assert.NotContains(t, p.standby.script.Output(), "pg_rewind: error")

	p.primary.freeze()
	p.standby.awaitCommits(t)
	p.primary.wake()
	p.awaitBoth(t)

	p.primary.eachLink(p.relay.CutLink)
	p.standby.awaitCommits(t)
	p.primary.eachLink(p.relay.RestoreLink)
	p.awaitBoth(t)
}

// deposedPrimaryLoss suspends lockstep and its guard, so that the script and database keep running
// without the lock. It returns the number of commits missing from the new primary.
func (p *dbPair) deposedPrimaryLoss(t *testing.T) int {
	require.NotEmpty(t, p.primary.signal(syscall.SIGSTOP, "lockstep"))
	breakLocksBelow(t, p.client, p.lock)
	p.standby.awaitCommits(t)
	awaitFailover(t, "a rejection or a lost commit", func() bool {
		return strings.Contains(p.primary.script.Output(), "write value "+p.lock) || p.lost(t, p.standby) > 0
	})
	return p.lost(t, p.standby)
}

func (p *dbPair) rejectsStaleStandby(t *testing.T) {
	p.standby.kill(t)
	p.primary.awaitCommits(t)
	p.primary.kill(t)
	breakLocksBelow(t, p.client, p.lock)
	p.standby.start(t)
	awaitFailover(t, "the standby to reject", func() bool { return strings.Contains(p.standby.script.Output(), "may lack commits") })
	assert.Positive(t, p.lost(t, p.standby))
	p.primary.start(t)
	p.awaitBoth(t)
}

// survivesServerAndRewindCrashes kills the postmaster but not its workers, then kills the host while
// it is rejoining.
func (p *dbPair) survivesServerAndRewindCrashes(t *testing.T) {
	old := p.primary
	text, err := os.ReadFile(old.dir + "data/postmaster.pid")
	require.NoError(t, err)
	postmaster, err := strconv.Atoi(strings.Fields(string(text))[0])
	require.NoError(t, err)
	old.script.Signal(t, syscall.SIGSTOP) // keep it from reacquiring the lock
	require.NoError(t, syscall.Kill(postmaster, syscall.SIGKILL))
	p.standby.awaitCommits(t)
	old.breakBefore(t, `touch "$work/standby.signal"`)
	old.wake()
	old.awaitBreakpoint(t)
	old.kill(t)
	old.resume(t)
	old.start(t)
	p.awaitBoth(t)
}

func failoverSurvivesLockstepFaults(t *testing.T) {
	c := harness.StartCluster(t, harness.Options{})
	p := startDBPair(t, c)
	p.awaitBoth(t)
	first := c.WaitLeader(t)
	first.Kill(t)
	second := c.WaitLeader(t)
	p.awaitBoth(t)

	second.Kill(t)
	awaitFailover(t, "the primary to stop without a quorum", func() bool { return len(p.primary.signal(0, "postgres")) == 0 })
	assert.FileExists(t, p.standby.dir+"data/standby.signal")
	before := p.primary.commits.Load() + p.standby.commits.Load()
	first.Start(t)
	second.Start(t)
	awaitFailover(t, "a new primary", func() bool { return p.primary.commits.Load()+p.standby.commits.Load() > before+1 })
	p.awaitBoth(t)
}
