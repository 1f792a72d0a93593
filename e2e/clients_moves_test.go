//go:build unix

package e2e

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/api/routes"
	"lockstep/client"
	"lockstep/client/admin/federation"
	"lockstep/e2e/harness"
)

const roleMover = "mover"

// moveAndDie kills a mover at a phase.
func moveAndDie(t *testing.T, f harness.Federation, prefix, to string, phase federation.Phase) {
	t.Helper()
	moveUntil(t, f, prefix, to, phase).Kill(t)
}

// moveUntil returns a mover that has reached a phase. It goes on when it gets a line.
func moveUntil(t *testing.T, f harness.Federation, prefix, to string, phase federation.Phase) *harness.Process {
	t.Helper()
	p := startRole(t, f["a"], roleMover, prefix, to, string(phase))
	p.Line(t, "reached")
	return p
}

func runMover() error {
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
	return federation.New(c).Move(context.Background(), routes.Range{Prefix: prefix}, to, federation.MoveOptions{Progress: stop})
}

func freezeCluster(t *testing.T, c *harness.Cluster) (thaw func()) {
	t.Helper()
	for _, n := range c.Nodes {
		n.Process.Signal(t, syscall.SIGSTOP)
	}
	return func() {
		for _, n := range c.Nodes {
			n.Process.Signal(t, syscall.SIGCONT)
		}
		c.WaitLeader(t)
	}
}

// clientsKeepClustersApart floods and then freezes each cluster. The flood comes from the clients that use the other one.
func clientsKeepClustersApart(t *testing.T, all []installedClient) {
	f := harness.StartFederation(t, harness.Options{Nodes: 1}, "a", "b")
	moveRange(t, f, "/b", "b")
	for _, names := range [][2]string{{"a", "b"}, {"b", "a"}} {
		sick, well := names[0], names[1]
		t.Run(sick, func(t *testing.T) {
			puppets := append(startPuppets(t, all, f["a"]), startGoPuppet(t, f["a"]))
			for _, p := range puppets {
				p.must("lock 5 /" + sick + "/@")
				p.must("flood /" + sick + "/@-flood")
			}
			useFor(t, 3*time.Second, puppets, "/"+well+"/@")
			idle := append(startPuppets(t, all, f["a"]), startGoPuppet(t, f["a"])) // they have never used the other cluster
			for _, p := range idle {
				p.must("lock 5 /" + sick + "/@")
			}
			defer freezeCluster(t, f[sick])()
			useFor(t, 8*time.Second, append(puppets, idle...), "/"+well+"/@") // until well after the circuit breakers have opened
			for _, p := range puppets {
				require.Contains(t, p.begin("lock 0 /"+sick+"/@")(""), "cluster "+sick)
				p.must("stop") // the first try of a new process needs the processor time
			}
			late := startPuppets(t, all, f["a"], "LOCKSTEP_ENDPOINTS="+f[sick].Nodes[0].Address+","+f[well].Nodes[0].Address)
			useFor(t, time.Second, late, "/"+well+"/@")
		})
	}
}

// useFor makes calls that all have to succeed.
func useFor(t *testing.T, d time.Duration, puppets []*puppet, path string) {
	t.Helper()
	rounds, began := 0, time.Now()
	for ; rounds < 3 || time.Since(began) < d; rounds++ {
		for _, p := range puppets {
			p.must("lock 0 " + path)
			p.must(fmt.Sprintf("set %s %d", path, rounds))
			require.Equal(t, strconv.Itoa(rounds), p.must("get "+path))
			if p.language != "go" {
				p.must("adopt " + p.must("lease "+path))
				p.begin("allow " + path + "-rate")("ok 1")
			}
		}
		time.Sleep(100 * time.Millisecond)
	}
	t.Logf("%d rounds of %d clients in %v", rounds, len(puppets), time.Since(began))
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

// clientsCountWhileARangeMoves sets no limit on waits, so no call may fail at all.
func clientsCountWhileARangeMoves(t *testing.T, all []installedClient) {
	const moves = 2 * 20
	db := startPostgreSQL(t)
	db.run(t, countersSchema)
	f := harness.StartFederation(t, harness.Options{}, "a", "b")
	puppets := append(startPuppets(t, all, f["a"]), startGoPuppet(t, f["a"]))
	var counters []func(string) string
	for _, p := range puppets {
		for _, path := range []string{"/counters/1", "/counters/2"} {
			counters = append(counters, p.begin("count "+path+" "+strings.Join(db.shell, " ")))
		}
	}
	awaitWrites := func() {
		last := db.value(t, "SELECT coalesce(max(id), 0) FROM writes")
		harness.Eventually(t, "a write of each counter", func() bool {
			for _, p := range puppets {
				require.NotRegexp(t, "(?m)^#", p.Output(), "%s has stopped counting", p.language)
			}
			return db.value(t, "SELECT count(DISTINCT (path, client)) FROM writes WHERE id > "+last) == strconv.Itoa(len(counters))
		})
	}
	awaitWrites()
	for i := range moves {
		old := strings.Fields(db.value(t, "SELECT concat_ws(' ', path, token, floor) FROM writes ORDER BY id DESC LIMIT 1"))
		moveWithFault(t, f, i)
		awaitWrites()
		require.Equal(t, sqlStale, db.check(t, old[0], old[1], old[2]), "a late writer from the old cluster")
	}
	for _, p := range puppets {
		p.must("stop")
	}
	total := 0
	for _, expect := range counters {
		added, err := strconv.Atoi(expect("ok "))
		require.NoError(t, err)
		total += added
	}
	require.Equal(t, strconv.Itoa(total), db.value(t, "SELECT sum(n) FROM counters"))
	require.Equal(t, "0", db.value(t, `SELECT count(*) FROM
		(SELECT floor < lag(token) OVER (PARTITION BY path ORDER BY id) AS low FROM writes) AS floors WHERE low`))
	t.Logf("%d increments during %d moves", total, moves)
}

// moveWithFault makes move number i. At each phase in turn, it kills the mover, the leader of the source, or that of the target.
func moveWithFault(t *testing.T, f harness.Federation, i int) {
	t.Helper()
	from, to := []string{"a", "b"}[i%2], []string{"b", "a"}[i%2]
	phases := []federation.Phase{
		federation.PhaseDraining, federation.PhaseCopying, federation.PhaseCopied, federation.PhaseGiven, federation.PhaseMoved,
	}
	mover := moveUntil(t, f, "/counters", to, phases[i%len(phases)])
	if victim := []*harness.Cluster{nil, f[from], f[to]}[i%3]; victim == nil {
		mover.Kill(t)
	} else {
		leader := victim.WaitLeader(t)
		leader.Kill(t)
		mover.Send("")
		if mover.Wait(t) != 0 {
			t.Logf("move %d: %s", i, mover.Output()) // its drain may have lapsed
		}
		leader.Start(t)
		victim.WaitServing(t, leader)
	}
	moveRange(t, f, "/counters", to)
}
