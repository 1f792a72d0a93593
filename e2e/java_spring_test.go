//go:build unix

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client/inspect"
	"lockstep/e2e/harness"
)

// springDeployment is three instances of the application in testdata/spring, with their cluster and database.
// A deposit uses the native API, and a withdrawal uses the LockRegistry.
type springDeployment struct {
	cluster   *harness.Cluster
	db        *sqlServer
	instances []*harness.Process
}

func testSpringUnderFaults(t *testing.T, java, jar string) {
	t.Helper()
	d := startSpringDeployment(t, java, jar)
	d.awaitProgress(t, "startup")
	for i, operation := range []string{"deposit", "withdrawal"} {
		d.killAndRestartLeader(t)
		d.pausePastTTL(t, d.instances[i], operation)
	}
	d.killAndRestartLeader(t)
	d.terminateDuringDeposit(t, d.instances[2])
	d.instances = d.instances[:2]
	d.awaitProgress(t, "a shutdown")

	d.requireNoLostUpdate(t)
	assert.Equal(t, "0", d.db.queryValue(t, "SELECT count(*) - count(DISTINCT id) FROM runs"), "a run-once job ran twice")
	assert.NotEqual(t, "0", d.db.queryValue(t, "SELECT count(*) FROM runs WHERE id LIKE '%:00Z'"), "the guide's job never ran")
	assert.Equal(t, "0", d.db.queryValue(t, "SELECT count(*) FROM cleanups a, cleanups b WHERE a.ctid < b.ctid AND a.period && b.period"),
		"ShedLock jobs overlapped")
}

func startSpringDeployment(t *testing.T, java, jar string) *springDeployment {
	t.Helper()
	d := &springDeployment{cluster: harness.StartCluster(t, harness.Options{}), db: startPostgreSQL(t)}
	d.db.execStatements(t,
		"CREATE TABLE accounts (id BIGINT PRIMARY KEY, balance BIGINT)", "INSERT INTO accounts VALUES (42, 0)",
		"CREATE TABLE changes (amount BIGINT)", "CREATE TABLE runs (id TEXT)", "CREATE TABLE cleanups (period TSTZRANGE)",
		`CREATE FUNCTION record_change() RETURNS trigger LANGUAGE plpgsql AS
			'BEGIN INSERT INTO changes VALUES (NEW.balance - OLD.balance); RETURN NEW; END'`,
		"CREATE TRIGGER record_change AFTER UPDATE ON accounts FOR EACH ROW EXECUTE FUNCTION record_change()")
	for i := range 3 {
		p := harness.StartProcess(t, harness.Command{Path: java, Args: []string{quickJITFlag, "-jar", jar}, Env: []string{
			"LOCKSTEP_DATA=" + d.cluster.DataDir, "SPRING_DATASOURCE_URL=jdbc:postgresql://127.0.0.1:" + d.db.port + "/postgres?user=postgres",
		}})
		t.Cleanup(func() {
			if t.Failed() {
				lines := slices.DeleteFunc(p.Lines(), func(line string) bool { return strings.HasPrefix(line, "committed ") })
				t.Logf("output of instance %d:\n%s", i, strings.Join(lines, "\n"))
			}
		})
		p.WaitLineWithPrefix(t, "ready")
		d.instances = append(d.instances, p)
	}
	return d
}

func (d *springDeployment) killAndRestartLeader(t *testing.T) {
	t.Helper()
	leader := d.cluster.WaitLeader(t)
	leader.Kill(t)
	d.awaitProgress(t, "a leader kill")
	leader.Start(t)
	d.cluster.WaitCaughtUp(t, leader)
}

// pausePastTTL stops a JVM between its read and its write, until another instance has updated the account.
func (d *springDeployment) pausePastTTL(t *testing.T, p *harness.Process, operation string) {
	t.Helper()
	p.SendLine("block " + operation)
	p.WaitLineWithPrefix(t, "blocked "+operation)
	p.Signal(t, syscall.SIGSTOP)
	d.awaitNewRow(t, "changes", "a pause")
	d.awaitNewRow(t, "runs", "a pause")
	seenCount := len(p.Lines())
	p.Signal(t, syscall.SIGCONT)
	p.SendLine("resume")
	d.awaitProgress(t, "a pause")
	d.requireNoLostUpdate(t)
	require.Contains(t, p.Lines()[seenCount:], "rejected "+operation+" "+sqlStateStaleToken)
}

// terminateDuringDeposit checks that SIGTERM lets a critical section finish, and that its lock is released.
func (d *springDeployment) terminateDuringDeposit(t *testing.T, p *harness.Process) {
	t.Helper()
	inspector := inspect.New(d.cluster.NewClient(t))
	holderTokens := func() (tokens []string) {
		explanation, err := inspector.Explain(t.Context(), "/accounts/42", 1)
		require.NoError(t, err)
		for _, holder := range explanation.Lock.Holders {
			tokens = append(tokens, holder.Token.String())
		}
		return tokens
	}
	p.SendLine("block deposit")
	p.WaitLineWithPrefix(t, "blocked deposit")
	seenCount, tokens := len(p.Lines()), holderTokens()
	require.Len(t, tokens, 1)
	p.Signal(t, syscall.SIGTERM)
	p.WaitLineWithPrefix(t, "stopping")
	require.Equal(t, tokens, holderTokens(), "the lock was released during the critical section")
	p.SendLine("resume")
	require.Equal(t, 128+int(syscall.SIGTERM), p.Wait(t))
	require.NotEqual(t, tokens, holderTokens(), "the lock is still held")
	require.Contains(t, p.Lines()[seenCount:], "committed deposit")
	require.NotContains(t, strings.Join(p.Lines()[seenCount:], "\n"), "Exception")
}

// awaitProgress waits until every instance has committed through both APIs, and both kinds of job have run.
func (d *springDeployment) awaitProgress(t *testing.T, event string) {
	t.Helper()
	for i, p := range d.instances {
		seenCount := len(p.Lines())
		harness.Eventually(t, fmt.Sprintf("updates by instance %d after %s", i, event), func() bool {
			lines := p.Lines()[seenCount:]
			return slices.Contains(lines, "committed deposit") && slices.Contains(lines, "committed withdrawal")
		})
	}
	d.awaitNewRow(t, "runs", event)
	d.awaitNewRow(t, "cleanups", event)
}

func (d *springDeployment) awaitNewRow(t *testing.T, table, event string) {
	t.Helper()
	query := "SELECT count(*) FROM " + table
	before := d.db.queryValue(t, query)
	harness.Eventually(t, "a new row in "+table+" after "+event, func() bool { return d.db.queryValue(t, query) != before })
}

// requireNoLostUpdate checks that every write changed the balance by its own amount. A write that is
// based on a stale read also undoes the writes since that read.
func (d *springDeployment) requireNoLostUpdate(t *testing.T) {
	t.Helper()
	require.Equal(t, "0", d.db.queryValue(t, "SELECT count(*) FROM changes WHERE amount NOT IN (1000, -1)"), "an update was lost")
}
