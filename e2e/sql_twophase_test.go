//go:build unix

package e2e

import (
	"regexp"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/e2e/harness"
	"lockstep/internal/clientconfig"
	"lockstep/internal/testenv"
)

// These are the steps at which a test can pause the transaction coordinator.
const (
	stepBeforeSecondPrepare  = "^before .*PREPARE TRANSACTION .* 1'"
	stepBeforeCommitDecision = "^after .*PREPARE TRANSACTION .* 1'"
	stepAfterCommitDecision  = "^before COMMIT PREPARED"
)

func TestTwoPhaseCommitExample(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "starts a database server")
	w := twoPhaseFixture{databases: [2]*sqlServer{startPostgreSQL(t), startPostgreSQL(t)}, programPath: buildExampleProgram(t, "twophase")}
	w.cluster = harness.StartCluster(t, harness.Options{})
	w.client = w.cluster.NewClient(t)

	recorder := breakAtStep(-1)
	w.newBank(t).mustRunProgram(t, recorder, "alice", "bob", "10")
	var waiting sync.WaitGroup
	waiting.Go(func() {
		t.Run("recovery commits", func(t *testing.T) { w.testRecoveryUnderFaults(t, stepAfterCommitDecision, "90 110") })
	})
	waiting.Go(func() {
		t.Run("recovery rolls back", func(t *testing.T) { w.testRecoveryUnderFaults(t, stepBeforeCommitDecision, "100 100") })
	})
	killAndFreezeAtEachStep(t, recorder.recordedSteps(), w.testTransferUnderFault)
	waiting.Wait()
	killLeaderAtEachStep(t, w.cluster, recorder.recordedSteps(), w.testTransferUnderFault)
	for _, s := range w.databases {
		disruptAtEachStep(t, "database restarted", recorder.recordedSteps(), w.testTransferUnderFault, func() {
			s.crashServer()
			s.startServer()
		})
	}
	t.Run("rejected", w.testRejectsBadTransfers)
	t.Run("prepares late", w.testRollsBackLatePrepare)
	t.Run("decides late", w.testRejectsLateDecision)
	t.Run("needs the lock of the transaction", func(t *testing.T) {
		assert.Equal(t, "90 110", w.recoverDuringTransfer(t))
		assert.Equal(t, "100 110", w.withEditedProgram(t, "Do(ctx, tx", "Do(ctx, tx"+perProcessLockSuffix).recoverDuringTransfer(t))
	})
	t.Run("needs the fence and the locks of the accounts", func(t *testing.T) {
		assert.False(t, w.canLatePrepareLockRow(t))
		assert.True(t, w.withEditedProgram(t, "SELECT lockstep_fence(", "SELECT (").canLatePrepareLockRow(t))
		assert.True(t, w.withEditedProgram(t, `"/accounts"`, `"/accounts"`+perProcessLockSuffix).canLatePrepareLockRow(t))
	})
}

type twoPhaseFixture struct {
	programPath string
	databases   [2]*sqlServer
	cluster     *harness.Cluster
	client      *client.Client
}

func (f twoPhaseFixture) withEditedProgram(t *testing.T, edits ...string) twoPhaseFixture {
	f.programPath = buildExampleProgram(t, "twophase", edits...)
	return f
}

func (f twoPhaseFixture) testTransferUnderFault(t *testing.T, b *sqlBreakpoint, fault breakpointFault) {
	k := f.newBank(t)
	p := k.startProgram(t, b, "alice", "bob", "10")
	fault(t, p, b, func() { k.mustRunProgram(t, nil, "alice", "bob", "1") })
	decided := slices.ContainsFunc(b.recordedSteps(), regexp.MustCompile(stepAfterCommitDecision).MatchString)
	if decided || p.Wait(t) == 0 {
		assert.Equal(t, "89 111", k.recoverAndReadBalances(t), p.Output())
	} else {
		assert.Contains(t, []string{"99 101", "89 111"}, k.recoverAndReadBalances(t), p.Output())
	}
}

// testRecoveryUnderFaults kills a coordinator at one step, and then kills and freezes its recovery at each step.
func (f twoPhaseFixture) testRecoveryUnderFaults(t *testing.T, step, want string) {
	crashed := func(t *testing.T) testBank {
		k, b := f.newBank(t), breakAtPattern(step)
		p := k.startProgram(t, b, "alice", "bob", "10")
		b.awaitHit(t, p)
		p.Kill(t)
		breakLocksBelow(t, f.client, k.lockPrefix)
		return k
	}
	recorder := breakAtStep(-1)
	crashed(t).mustRunProgram(t, recorder, "recover")
	killAndFreezeAtEachStep(t, recorder.recordedSteps(), func(t *testing.T, b *sqlBreakpoint, fault breakpointFault) {
		k := crashed(t)
		fault(t, k.startProgram(t, b, "recover"), b, func() { assert.Equal(t, want, k.recoverAndReadBalances(t)) })
		assert.Equal(t, want, k.recoverAndReadBalances(t))
	})
}

func (f twoPhaseFixture) testRejectsBadTransfers(t *testing.T) {
	k := f.newBank(t)
	for _, args := range [][]string{{"alice", "bob", "101"}, {"alice", "bob", "-101"}, {"alice", "o'hara", "1"}} {
		p := k.startProgram(t, nil, args...)
		assert.NotZero(t, p.Wait(t))
		assert.Contains(t, p.Output(), "violates")
		assert.False(t, k.hasPreparedTx(t))
	}
	assert.Equal(t, "100 100", k.recoverAndReadBalances(t))
}

// testRollsBackLatePrepare delays the second participant's PREPARE until recovery has rolled back the
// first participant. The fence cannot reject it, because it has not seen a newer token.
func (f twoPhaseFixture) testRollsBackLatePrepare(t *testing.T) {
	k, b := f.newBank(t), breakAtPattern(stepBeforeSecondPrepare)
	freezeAtStep(t, k.startProgram(t, b, "alice", "bob", "10"), b, func() {
		breakLocksBelow(t, f.client, k.lockPrefix)
		k.recoverAndReadBalances(t)
	})
	assert.Equal(t, "100 100", k.recoverAndReadBalances(t))
}

// testRejectsLateDecision resumes a paused coordinator after recovery has rolled back only one of its
// prepared transactions.
func (f twoPhaseFixture) testRejectsLateDecision(t *testing.T) {
	k, b := f.newBank(t), breakAtPattern(stepBeforeCommitDecision)
	p := k.startProgram(t, b, "alice", "bob", "10")
	freezeAtStep(t, p, b, func() {
		free := func() { breakLocksBelow(t, f.client, k.lockPrefix) }
		free()
		halfway := breakAtPattern("after ROLLBACK")
		killAtStep(t, k.startProgram(t, halfway, "recover"), halfway, free)
	})
	assert.NotZero(t, p.Wait(t))
	assert.Equal(t, "100 100", k.recoverAndReadBalances(t))
}

// recoverDuringTransfer runs recovery while a slow coordinator is still alive, and returns the balances.
func (f twoPhaseFixture) recoverDuringTransfer(t *testing.T) string {
	k, b := f.newBank(t), breakAtPattern(stepBeforeSecondPrepare)
	p := k.startProgram(t, b, "alice", "bob", "10")
	b.awaitHit(t, p)
	k.mustRunProgram(t, nil, "recover")
	b.resume()
	require.Zero(t, p.Wait(t), p.Output())
	return k.recoverAndReadBalances(t)
}

// canLatePrepareLockRow reports whether a dead coordinator can still lock the row of an account
// that its successor has used.
func (f twoPhaseFixture) canLatePrepareLockRow(t *testing.T) bool {
	k, b := f.newBank(t), breakAtPattern(stepBeforeSecondPrepare)
	killAtStep(t, k.startProgram(t, b, "alice", "bob", "10"), b, func() {
		breakLocksBelow(t, f.client, k.lockPrefix)
		k.mustRunProgram(t, nil, "alice", "bob", "1")
	})
	return k.hasPreparedTx(t)
}

type testBank struct {
	fixture                    twoPhaseFixture
	sourceSchema, targetSchema sqlSchema
	lockPrefix                 string
}

func (f twoPhaseFixture) newBank(t *testing.T) testBank {
	t.Helper()
	from, to := f.databases[0].createExampleSchema(t, "twophase"), f.databases[1].createExampleSchema(t, "twophase")
	return testBank{fixture: f, sourceSchema: from, targetSchema: to, lockPrefix: "/" + from.name}
}

func (tb testBank) startProgram(t *testing.T, b *sqlBreakpoint, args ...string) *harness.Process {
	t.Helper()
	return harness.StartProcess(t, harness.Command{Path: tb.fixture.programPath, Args: args, Env: []string{
		clientconfig.EnvDataDir + "=" + tb.fixture.cluster.DataDir, "BANK=" + tb.lockPrefix,
		"FROM_URL=" + b.startProxy(t, tb.sourceSchema), "TO_URL=" + b.startProxy(t, tb.targetSchema),
	}})
}

func (tb testBank) mustRunProgram(t *testing.T, b *sqlBreakpoint, args ...string) {
	t.Helper()
	p := tb.startProgram(t, b, args...)
	require.Zero(t, p.Wait(t), p.Output())
}

func (tb testBank) hasPreparedTx(t *testing.T) bool {
	t.Helper()
	query := "SELECT count(*) FROM pg_prepared_xacts WHERE starts_with(gid, '" + tb.lockPrefix + "/')"
	return tb.sourceSchema.queryValue(t, query) != "0" || tb.targetSchema.queryValue(t, query) != "0"
}

// recoverAndReadBalances runs recovery once all locks are free, checks that it leaves nothing
// behind, and returns the two balances.
func (tb testBank) recoverAndReadBalances(t *testing.T) string {
	t.Helper()
	harness.Eventually(t, "the locks to be free", func() bool {
		return !slices.ContainsFunc(listLocksBelow(t, tb.fixture.client, tb.lockPrefix),
			func(l client.LockInfo) bool { return len(l.Holders) > 0 })
	})
	tb.mustRunProgram(t, nil, "recover")
	assert.False(t, tb.hasPreparedTx(t), "a prepared transaction is left")
	assert.Empty(t, listLocksBelow(t, tb.fixture.client, tb.lockPrefix), "a decision is left")
	const query = "SELECT balance FROM @.accounts WHERE name = "
	return tb.sourceSchema.queryValue(t, query+"'alice'") + " " + tb.targetSchema.queryValue(t, query+"'bob'")
}
