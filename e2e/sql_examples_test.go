//go:build unix

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/e2e/harness"
)

// readExampleFile returns a file from docs/examples. edits lists old/new string pairs, and each old string
// must occur exactly once.
func readExampleFile(t *testing.T, file string, edits ...string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join("../docs/examples", file))
	require.NoError(t, err)
	for i := 0; i < len(edits); i += 2 {
		require.Equal(t, 1, strings.Count(string(data), edits[i]), "occurrences of %q in %s", edits[i], file)
	}
	return strings.NewReplacer(edits...).Replace(string(data))
}

// buildExampleProgram compiles a program from docs/examples after applying edits. See readExampleFile.
func buildExampleProgram(t *testing.T, name string, edits ...string) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), name)
	buildGoProgram(t, program, map[string]string{"main.go": readExampleFile(t, name+"/main.go", edits...)})
	return program
}

// perProcessLockSuffix is a path suffix that disables mutual exclusion by giving each process a different lock.
const perProcessLockSuffix = `+fmt.Sprint("-", os.Getpid())`

// sqlSchema is a per-test PostgreSQL schema. All schemas on a server share the fence table.
type sqlSchema struct {
	server *sqlServer
	// name is unique in this process.
	name string
}

var sqlSchemaCount atomic.Int64

func (s *sqlServer) createExampleSchema(t *testing.T, example string) sqlSchema {
	t.Helper()
	name := fmt.Sprint("case", sqlSchemaCount.Add(1))
	s.execStatements(t, fmt.Sprintf("CREATE SCHEMA %s; SET LOCAL search_path = %[1]s; %s", name, readExampleFile(t, example+"/schema.sql")))
	return sqlSchema{server: s, name: name}
}

func (s sqlSchema) connectionURL(address string) string {
	return fmt.Sprintf("postgres://postgres@%s/postgres?sslmode=disable&search_path=%s,public&application_name=%[2]s", address, s.name)
}

// queryValue returns the single result of a query, in which @ stands for the schema's name.
func (s sqlSchema) queryValue(t *testing.T, query string) string {
	t.Helper()
	return s.server.queryValue(t, strings.ReplaceAll(query, "@", s.name))
}

func (s sqlSchema) hasRowLockWaiter(t *testing.T) bool {
	t.Helper()
	return s.queryValue(t, "SELECT count(*) FROM pg_stat_activity WHERE application_name = '@' AND wait_event_type = 'Lock'") != "0"
}

// breakpointFault injects a fault at a process's breakpoint and waits for it to exit. It calls takeOver once
// another process should be able to proceed.
type breakpointFault func(t *testing.T, p *harness.Process, b *sqlBreakpoint, takeOver func())

func killAtStep(t *testing.T, p *harness.Process, b *sqlBreakpoint, takeOver func()) {
	b.awaitHit(t, p)
	p.Kill(t)
	takeOver()
	b.resume()
}

func freezeAtStep(t *testing.T, p *harness.Process, b *sqlBreakpoint, takeOver func()) {
	b.awaitHit(t, p)
	p.Signal(t, syscall.SIGSTOP)
	takeOver()
	b.resume()
	p.Signal(t, syscall.SIGCONT)
	p.Wait(t)
}

// breakpointTest runs a program behind b, applies the fault, and checks the outcome.
type breakpointTest func(t *testing.T, b *sqlBreakpoint, fault breakpointFault)

// formatStepName shortens a step to its first two words.
func formatStepName(n int, step string) string {
	return fmt.Sprint(n, " ", strings.Join(strings.Fields(step)[:2], " "))
}

// killAndFreezeAtEachStep runs all cases concurrently, because they mostly wait for sessions to expire.
func killAndFreezeAtEachStep(t *testing.T, steps []string, test breakpointTest) {
	require.NotEmpty(t, steps)
	var cases sync.WaitGroup
	for name, fault := range map[string]breakpointFault{"killed": killAtStep, "frozen": freezeAtStep} {
		for n, step := range steps {
			cases.Go(func() { t.Run(name+" "+formatStepName(n, step), func(t *testing.T) { test(t, breakAtStep(n), fault) }) })
		}
	}
	cases.Wait()
}

// disruptAtEachStep pauses one process at each step, calls disrupt once, and resumes them all.
func disruptAtEachStep(t *testing.T, name string, steps []string, test breakpointTest, disrupt func()) {
	require.NotEmpty(t, steps)
	var cases, arrivals sync.WaitGroup
	defer cases.Wait()
	disrupted := make(chan struct{})
	defer close(disrupted)
	for n, step := range steps {
		arrivals.Add(1)
		arrive := sync.OnceFunc(arrivals.Done)
		fault := func(t *testing.T, p *harness.Process, b *sqlBreakpoint, takeOver func()) {
			b.awaitHit(t, p)
			arrive()
			<-disrupted
			b.resume()
			p.Wait(t)
			takeOver()
		}
		cases.Go(func() {
			defer arrive() // the case may fail early, or be left out by -run
			t.Run(name+" "+formatStepName(n, step), func(t *testing.T) { test(t, breakAtStep(n), fault) })
		})
	}
	arrivals.Wait()
	disrupt()
}

// killLeaderAtEachStep pauses one process at each step and kills the Lockstep leader. It restarts the
// node afterward.
func killLeaderAtEachStep(t *testing.T, c *harness.Cluster, steps []string, test breakpointTest) {
	var leader *harness.Node
	disruptAtEachStep(t, "leader killed", steps, test, func() {
		leader = c.WaitLeader(t)
		leader.Kill(t)
	})
	leader.Start(t)
	c.WaitCaughtUp(t, leader)
}

func listLocksBelow(t *testing.T, c *client.Client, path string) []client.LockInfo {
	t.Helper()
	locks, err := c.ListLocks(t.Context(), path).Collect()
	require.NoError(t, err)
	return locks
}

// breakLocksBelow force-releases the locks at and below path instead of waiting for them to expire.
func breakLocksBelow(t *testing.T, c *client.Client, path string) {
	t.Helper()
	for _, l := range listLocksBelow(t, c, path) {
		for _, h := range l.Holders {
			if err := admin.New(c).Break(t.Context(), l.Path, h.Token); err != nil {
				require.ErrorIs(t, err, client.ReasonNotHeld)
			}
		}
	}
}
