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
	beforeSecondPrepare = "^before .*PREPARE TRANSACTION .* 1'"
	beforeDecision      = "^after .*PREPARE TRANSACTION .* 1'"
	afterDecision       = "^before COMMIT PREPARED"
)

func TestTwoPhaseCommitExample(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "starts a database server")
	w := bankWorld{servers: [2]*sqlServer{startPostgreSQL(t), startPostgreSQL(t)}, program: exampleProgram(t, "twophase")}
	w.cluster = harness.StartCluster(t, harness.Options{})
	w.client = w.cluster.Client(t)

	recorder := breakAtStep(-1)
	w.newBank(t).succeed(t, recorder, "alice", "bob", "10")
	var waiting sync.WaitGroup
	waiting.Go(func() {
		t.Run("recovery commits", func(t *testing.T) { w.recoverySurvives(t, afterDecision, "90 110") })
	})
	waiting.Go(func() {
		t.Run("recovery rolls back", func(t *testing.T) { w.recoverySurvives(t, beforeDecision, "100 100") })
	})
	killAndFreezeAtEachStep(t, recorder.seen(), w.transferSurvives)
	waiting.Wait()
	killLeaderAtEachStep(t, w.cluster, recorder.seen(), w.transferSurvives)
	for _, s := range w.servers {
		disruptAtEachStep(t, "database restarted", recorder.seen(), w.transferSurvives, func() {
			s.crash()
			s.start()
		})
	}
	t.Run("rejected", w.rejectsBadTransfers)
	t.Run("prepares late", w.rollsBackLatePrepare)
	t.Run("decides late", w.rejectsLateDecision)
	t.Run("needs the lock of the transaction", func(t *testing.T) {
		assert.Equal(t, "90 110", w.recoverTooEarly(t))
		assert.Equal(t, "100 110", w.edited(t, "Do(ctx, tx", "Do(ctx, tx"+privateLock).recoverTooEarly(t))
	})
	t.Run("needs the fence and the locks of the accounts", func(t *testing.T) {
		assert.False(t, w.latePrepareBlocks(t))
		assert.True(t, w.edited(t, "SELECT lockstep_fence(", "SELECT (").latePrepareBlocks(t))
		assert.True(t, w.edited(t, `"/accounts"`, `"/accounts"`+privateLock).latePrepareBlocks(t))
	})
}

// bankWorld is the shared fixture for the docs/examples/twophase tests.
type bankWorld struct {
	program string
	servers [2]*sqlServer
	cluster *harness.Cluster
	client  *client.Client
}

func (w bankWorld) edited(t *testing.T, edits ...string) bankWorld {
	w.program = exampleProgram(t, "twophase", edits...)
	return w
}

func (w bankWorld) transferSurvives(t *testing.T, b *sqlBreakpoint, fault stepFault) {
	k := w.newBank(t)
	p := k.start(t, b, "alice", "bob", "10")
	fault(t, p, b, func() { k.succeed(t, nil, "alice", "bob", "1") })
	decided := slices.ContainsFunc(b.seen(), regexp.MustCompile(afterDecision).MatchString)
	if decided || p.Wait(t) == 0 {
		assert.Equal(t, "89 111", k.settle(t), p.Output())
	} else {
		assert.Contains(t, []string{"99 101", "89 111"}, k.settle(t), p.Output())
	}
}

// recoverySurvives kills a coordinator at one step, and then kills and freezes its recovery at each step.
func (w bankWorld) recoverySurvives(t *testing.T, step, want string) {
	crashed := func(t *testing.T) testBank {
		k, b := w.newBank(t), breakAt(step)
		p := k.start(t, b, "alice", "bob", "10")
		b.await(t, p)
		p.Kill(t)
		breakLocksBelow(t, w.client, k.prefix)
		return k
	}
	recorder := breakAtStep(-1)
	crashed(t).succeed(t, recorder, "recover")
	killAndFreezeAtEachStep(t, recorder.seen(), func(t *testing.T, b *sqlBreakpoint, fault stepFault) {
		k := crashed(t)
		fault(t, k.start(t, b, "recover"), b, func() { assert.Equal(t, want, k.settle(t)) })
		assert.Equal(t, want, k.settle(t))
	})
}

func (w bankWorld) rejectsBadTransfers(t *testing.T) {
	k := w.newBank(t)
	for _, args := range [][]string{{"alice", "bob", "101"}, {"alice", "bob", "-101"}, {"alice", "o'hara", "1"}} {
		p := k.start(t, nil, args...)
		assert.NotZero(t, p.Wait(t))
		assert.Contains(t, p.Output(), "violates")
		assert.False(t, k.prepared(t))
	}
	assert.Equal(t, "100 100", k.settle(t))
}

// rollsBackLatePrepare delays the second participant's PREPARE until recovery has rolled back the
// first participant. The fence cannot reject it, because it has not seen a newer token.
func (w bankWorld) rollsBackLatePrepare(t *testing.T) {
	k, b := w.newBank(t), breakAt(beforeSecondPrepare)
	freezeAtStep(t, k.start(t, b, "alice", "bob", "10"), b, func() {
		breakLocksBelow(t, w.client, k.prefix)
		k.settle(t)
	})
	assert.Equal(t, "100 100", k.settle(t))
}

// rejectsLateDecision resumes a paused coordinator after recovery has rolled back only one of its
// prepared transactions.
func (w bankWorld) rejectsLateDecision(t *testing.T) {
	k, b := w.newBank(t), breakAt(beforeDecision)
	p := k.start(t, b, "alice", "bob", "10")
	freezeAtStep(t, p, b, func() {
		free := func() { breakLocksBelow(t, w.client, k.prefix) }
		free()
		halfway := breakAt("after ROLLBACK")
		killAtStep(t, k.start(t, halfway, "recover"), halfway, free)
	})
	assert.NotZero(t, p.Wait(t))
	assert.Equal(t, "100 100", k.settle(t))
}

// recoverTooEarly runs recovery while a slow coordinator is still alive, and returns the balances.
func (w bankWorld) recoverTooEarly(t *testing.T) string {
	k, b := w.newBank(t), breakAt(beforeSecondPrepare)
	p := k.start(t, b, "alice", "bob", "10")
	b.await(t, p)
	k.succeed(t, nil, "recover")
	b.resume()
	require.Zero(t, p.Wait(t), p.Output())
	return k.settle(t)
}

// latePrepareBlocks reports whether a dead coordinator can still lock the row of an account that its successor has used.
func (w bankWorld) latePrepareBlocks(t *testing.T) bool {
	k, b := w.newBank(t), breakAt(beforeSecondPrepare)
	killAtStep(t, k.start(t, b, "alice", "bob", "10"), b, func() {
		breakLocksBelow(t, w.client, k.prefix)
		k.succeed(t, nil, "alice", "bob", "1")
	})
	return k.prepared(t)
}

// testBank has the accounts and locks of one test.
type testBank struct {
	world    bankWorld
	from, to sqlSchema
	prefix   string
}

func (w bankWorld) newBank(t *testing.T) testBank {
	t.Helper()
	from, to := w.servers[0].exampleSchema(t, "twophase"), w.servers[1].exampleSchema(t, "twophase")
	return testBank{world: w, from: from, to: to, prefix: "/" + from.name}
}

func (k testBank) start(t *testing.T, b *sqlBreakpoint, args ...string) *harness.Process {
	t.Helper()
	return harness.Start(t, harness.Command{Path: k.world.program, Args: args, Env: []string{
		clientconfig.EnvData + "=" + k.world.cluster.Data, "BANK=" + k.prefix, "FROM_URL=" + b.url(t, k.from), "TO_URL=" + b.url(t, k.to),
	}})
}

func (k testBank) succeed(t *testing.T, b *sqlBreakpoint, args ...string) {
	t.Helper()
	p := k.start(t, b, args...)
	require.Zero(t, p.Wait(t), p.Output())
}

func (k testBank) prepared(t *testing.T) bool {
	t.Helper()
	query := "SELECT count(*) FROM pg_prepared_xacts WHERE starts_with(gid, '" + k.prefix + "/')"
	return k.from.value(t, query) != "0" || k.to.value(t, query) != "0"
}

// settle runs recovery once all locks are free, checks that it leaves nothing behind, and returns the two balances.
func (k testBank) settle(t *testing.T) string {
	t.Helper()
	harness.Eventually(t, "the locks to be free", func() bool {
		return !slices.ContainsFunc(locksBelow(t, k.world.client, k.prefix), func(l client.LockInfo) bool { return len(l.Holders) > 0 })
	})
	k.succeed(t, nil, "recover")
	assert.False(t, k.prepared(t), "a prepared transaction is left")
	assert.Empty(t, locksBelow(t, k.world.client, k.prefix), "a decision is left")
	const query = "SELECT balance FROM @.accounts WHERE name = "
	return k.from.value(t, query+"'alice'") + " " + k.to.value(t, query+"'bob'")
}
