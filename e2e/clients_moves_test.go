//go:build unix

package e2e

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/api/routes"
	"lockstep/client"
	"lockstep/client/admin/federation"
	"lockstep/e2e/conformance"
	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

const roleRangeMover = "mover"

// startMovePausedAt starts a move and pauses it at the given phase. Send a line to the process to resume it.
func startMovePausedAt(t *testing.T, f harness.Federation, prefix, to string, phase federation.Phase) *harness.Process {
	t.Helper()
	self, err := os.Executable()
	require.NoError(t, err)
	p := harness.StartProcess(t, harness.Command{
		Path: self, Args: []string{prefix, to, string(phase)},
		Env: []string{envHelperRole + "=" + roleRangeMover, "LOCKSTEP_DATA=" + f["a"].DataDir},
	})
	p.WaitLineWithPrefix(t, "reached")
	return p
}

func runRangeMover() error {
	c, err := client.Open(context.Background())
	if err != nil {
		return err
	}
	prefix, to, phase := os.Args[1], os.Args[2], federation.Phase(os.Args[3])
	stop := func(s federation.Step) {
		if s.Phase == phase {
			phase = ""
			fmt.Println("reached")
			_, _ = fmt.Scanln()
		}
	}
	return federation.New(c).Move(context.Background(), routes.Range{Prefix: prefix}, to, federation.MoveOptions{OnProgress: stop})
}

const countersSchema = `
CREATE TABLE counters (path text PRIMARY KEY, n int);
INSERT INTO counters VALUES ('/counters/1', 0), ('/counters/2', 0);
CREATE TABLE writes (id serial, path text, token bigint, floor bigint, client text);
CREATE FUNCTION store(text, bigint, bigint, int, text) RETURNS int LANGUAGE sql AS $$
  SELECT lockstep_fence($1, $2, $3);
  INSERT INTO writes (path, token, floor, client) VALUES ($1, $2, $3, $5);
  UPDATE counters SET n = $4 WHERE path = $1 RETURNING n;
$$`

// incrementCounterRow adds 1 to a row under its lock, and keeps a copy in the lock's value.
// lastCopy is the latest copy.
func incrementCounterRow(t *testing.T, c conformance.Client, db *sql.DB, path string, lastCopy *atomic.Int64) {
	t.Helper()
	holder := c.MustAcquire("lock %s", path)
	var n int
	require.NoError(t, db.QueryRow("SELECT n FROM counters WHERE path = $1", path).Scan(&n))
	require.Equal(t, fmt.Sprint(lastCopy.Load()), cmp.Or(c.MustCall("get %s", path), "0"))
	_, err := db.Exec("SELECT store($1, $2, $3, $4, $5)", path, holder.Token, holder.Floor, n+1, c.Language)
	require.NoError(t, err)
	holder.StartFollowUpCall(fmt.Sprint("write value=", n+1)).Expect("ok")
	lastCopy.Store(int64(n + 1))
	holder.Release()
}

// Clients increment counters while their range is moved between clusters. They wait for locks
// indefinitely, so every call must succeed.
func TestClientsLoseNoIncrementsDuringRangeMoves(t *testing.T) {
	testenv.SkipIfShort(t, "moves a range 40 times")
	const moves = 2 * 20
	db := startPostgreSQL(t)
	db.execStatements(t, countersSchema)
	f := harness.StartFederation(t, harness.Options{}, "a", "b")
	pool, err := sql.Open("postgres", db.cliCommand[len(db.cliCommand)-1])
	require.NoError(t, err)
	defer pool.Close()
	var counters sync.WaitGroup
	var total atomic.Int64
	counting, stop := context.WithCancel(t.Context())
	defer counters.Wait()
	defer stop()
	paths := []string{"/counters/1", "/counters/2"}
	lastCopies := make([]atomic.Int64, len(paths))
	for _, l := range conformance.Languages {
		c := l.StartDriver(t, "LOCKSTEP_DATA="+f["a"].DataDir).OpenClient(t, "")
		for i, path := range paths {
			counters.Go(func() {
				for ; counting.Err() == nil; time.Sleep(20 * time.Millisecond) {
					incrementCounterRow(t, c, pool, path, &lastCopies[i])
					total.Add(1)
				}
			})
		}
	}
	writers := strconv.Itoa(len(conformance.Languages) * len(paths))
	awaitWrites := func() {
		last := db.queryValue(t, "SELECT coalesce(max(id), 0) FROM writes")
		harness.Eventually(t, "a write of each counter", func() bool {
			return db.queryValue(t, "SELECT count(DISTINCT (path, client)) FROM writes WHERE id > "+last) == writers
		})
	}
	awaitWrites()
	for i := range moves {
		old := strings.Fields(db.queryValue(t, "SELECT concat_ws(' ', path, token, floor) FROM writes ORDER BY id DESC LIMIT 1"))
		moveWithFault(t, f, i)
		awaitWrites()
		require.Equal(t, sqlStateStaleToken, db.callFence(t, old[0], old[1], old[2]), "a late writer from the old cluster")
	}
	stop()
	counters.Wait()
	require.Equal(t, fmt.Sprint(total.Load()), db.queryValue(t, "SELECT sum(n) FROM counters"))
	require.Equal(t, "0", db.queryValue(t, `SELECT count(*) FROM
		(SELECT floor < lag(token) OVER (PARTITION BY path ORDER BY id) AS low FROM writes) AS floors WHERE low`))
	t.Logf("%d increments during %d moves", total.Load(), moves)
}

// moveWithFault performs move i. Successive moves kill the mover, the source leader or the target
// leader at each phase.
func moveWithFault(t *testing.T, f harness.Federation, i int) {
	t.Helper()
	from, to := []string{"a", "b"}[i%2], []string{"b", "a"}[i%2]
	phases := []federation.Phase{
		federation.PhaseDraining, federation.PhaseCopying, federation.PhaseCopied, federation.PhaseTransferred, federation.PhaseMoved,
	}
	mover := startMovePausedAt(t, f, "/counters", to, phases[i%len(phases)])
	if victim := []*harness.Cluster{nil, f[from], f[to]}[i%3]; victim == nil {
		mover.Kill(t)
	} else {
		leader := victim.WaitLeader(t)
		leader.Kill(t)
		mover.SendLine("")
		if mover.Wait(t) != 0 {
			t.Logf("move %d: %s", i, mover.Output()) // the drain may have timed out
		}
		leader.Start(t)
		victim.WaitCaughtUp(t, leader)
	}
	f["a"].MustRunCLI(t, "routes", "move", "/counters", "--to", to)
}
