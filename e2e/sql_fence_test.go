//go:build unix

package e2e

import (
	"database/sql"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/fence"
	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

func TestFenceInPostgreSQL(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "starts a database server")
	s := startPostgreSQL(t)
	s.testFence(t)
	t.Run("another search path", func(t *testing.T) {
		require.Equal(t, sqlAccepted, s.check(t, "/path", 9, 8))
		_, err := s.begin(t, sql.LevelDefault).Exec(`CREATE SCHEMA tenant; SET LOCAL search_path = tenant, public;` +
			s.guard.Schema() + `; SELECT lockstep_fence('/path', 8, 7)`)
		assert.Equal(t, sqlStale, sqlState(err))
	})
}

func TestFenceInMySQL(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "starts a database server")
	s := startMySQL(t)
	s.testFence(t)
	t.Run("needs a transaction", func(t *testing.T) {
		_, err := s.Exec("CALL lockstep_fence('/alone', 2, 1)")
		assert.Equal(t, sqlNoTransaction, sqlState(err))
		// JDBC and Python's drivers begin their transactions in this way.
		succeedIn(t, ".", append(s.shell, "-e", "SET autocommit = 0; CALL lockstep_fence('/alone', 2, 1); COMMIT")...)
	})
}

// testFence checks the guarantees common to both SQL implementations.
func (s *sqlServer) testFence(t *testing.T) {
	run := func(name string, test func(*testing.T)) {
		s.reset(t)
		t.Run(name, test)
	}
	run("agrees with the guard", s.sqlMatchesGoGuard)
	run("nonsense", s.rejectsNonsense)
	run("names", s.keepsNamesApart)
	for _, level := range []sql.IsolationLevel{
		sql.LevelReadUncommitted, sql.LevelReadCommitted, sql.LevelRepeatableRead, sql.LevelSerializable,
	} {
		run(level.String(), func(t *testing.T) {
			for _, known := range []bool{false, true} {
				s.ordersTransactions(t, level, known)
			}
			s.fencesStaleSnapshot(t, level)
		})
	}
	run("stopped holder", s.rejectsSuspendedHolder)
	run("installed twice", func(t *testing.T) {
		require.Equal(t, sqlAccepted, s.check(t, "/r", 9, 8))
		s.install(t)
		assert.Equal(t, sqlStale, s.check(t, "/r", 8, 7))
	})
	run("in the table that Go creates", func(t *testing.T) {
		s.run(t, "DROP TABLE lockstep_fence", s.guard.Schema())
		s.install(t)
		s.sqlMatchesGoGuard(t)
	})
}

// sqlMatchesGoGuard alternates SQL and Go checks on one table. Both must match the in-memory guard.
func (s *sqlServer) sqlMatchesGoGuard(t *testing.T) {
	state := func(err error) string {
		switch {
		case errors.Is(err, fence.ErrStale):
			return sqlStale
		case errors.Is(err, fence.ErrInvalid):
			return sqlInvalid
		}
		return sqlState(err)
	}
	model, guard := fence.New(new(fence.Memory)), fence.New(s.guard.Store(s.DB))
	rng, seen := rand.New(rand.NewPCG(1, 0)), map[string]bool{}
	for i := range 300 {
		n := rng.IntN(20)
		base := []int64{0, math.MaxInt64 - 11}[n%2] // floating point cannot tell the large numbers apart
		resource, token, floor := fmt.Sprint("/r", n), base+rng.Int64N(12), base+rng.Int64N(8)
		want := state(model.Check(t.Context(), resource, client.Token(token), client.Token(floor)))
		if i%4 == 0 {
			require.Equal(t, want, state(guard.Check(t.Context(), resource, client.Token(token), client.Token(floor))), "step %d", i)
			continue
		}
		require.Equal(t, want, s.check(t, resource, token, floor), "step %d: %s, token %d, floor %d", i, resource, token, floor)
		seen[want] = true
	}
	assert.Len(t, seen, 3, "accepted, stale and invalid")
}

func (s *sqlServer) rejectsNonsense(t *testing.T) {
	for name, c := range map[string][3]any{
		"NULL resource": {nil, 2, 1}, "NULL token": {"/r", nil, 1}, "NULL floor": {"/r", 2, nil},
		"no resource": {"", 2, 1}, "long resource": {strings.Repeat("r", 513), 2, 1}, "long with spaces": {"r" + strings.Repeat(" ", 512), 2, 1},
		"no token": {"/r", 0, 0}, "negative floor": {"/r", 2, -1}, "exchanged": {"/r", 1, 2},
	} {
		assert.Equal(t, sqlInvalid, s.check(t, c[0], c[1], c[2]), name)
	}
	// PostgreSQL rejects these values before the fence runs, with different SQLSTATE codes in the same class.
	for _, text := range []string{"", "undefined", "3x", "2.5", "9223372036854775808", strings.Repeat("9", 30)} {
		assert.Regexp(t, "^22", s.check(t, "/r", text, 1), "token %q", text)
		assert.Regexp(t, "^22", s.check(t, "/r", 9, text), "floor %q", text)
	}
	assert.Equal(t, "0", s.value(t, "SELECT count(*) FROM lockstep_fence"))
	assert.Equal(t, sqlAccepted, s.check(t, "/r", "10", "9"), "JSON has the numbers as text")
}

func (s *sqlServer) keepsNamesApart(t *testing.T) {
	long, wide := strings.Repeat("x", 511), strings.Repeat("🔒", 511)
	for _, name := range []string{"/a", "/A", "/ä", "/a ", "/%", `/'";\`, long + "a", long + "A", wide + "🔒", wide + "🔑"} {
		assert.Equal(t, sqlAccepted, s.check(t, name, 1, 0), name)
		assert.Equal(t, sqlAccepted, s.check(t, name, 2, 1), name)
		assert.Equal(t, sqlStale, s.check(t, name, 1, 0), name)
	}
}

// ordersTransactions runs two overlapping transactions. The second must block until the first finishes
// and then observe its outcome. If known is false, the first transaction creates the resource's row.
func (s *sqlServer) ordersTransactions(t *testing.T, level sql.IsolationLevel, known bool) {
	for name, c := range map[string]struct {
		first, second int
		end           func(*sql.Tx) error
		want          string
	}{
		"old holder first":      {5, 6, (*sql.Tx).Commit, sqlAccepted},
		"new holder first":      {6, 5, (*sql.Tx).Commit, sqlStale},
		"new holder rolls back": {6, 5, (*sql.Tx).Rollback, sqlAccepted},
	} {
		resource := fmt.Sprintf("%s, known %v", name, known)
		t.Run(resource, func(t *testing.T) {
			if known {
				require.Equal(t, sqlAccepted, s.check(t, resource, 5, 4))
			}
			first, second, response := s.begin(t, level), s.begin(t, level), make(chan string, 1)
			require.Equal(t, sqlAccepted, s.call(first, resource, c.first, c.first-1))
			require.Equal(t, sqlAccepted, s.check(t, resource+" beside", 1, 0), "other resources do not wait")
			go func() { response <- s.call(second, resource, c.second, c.second-1) }()
			harness.Eventually(t, "the second to wait", func() bool { return len(response) > 0 || s.value(t, s.waiting) != "0" })
			require.Empty(t, response, "the second came between the check and the write of the first")
			require.NoError(t, c.end(first))
			state := <-response
			require.NoError(t, second.Rollback())
			if state == sqlTryAgain && level >= sql.LevelRepeatableRead {
				state = s.check(t, resource, c.second, c.second-1)
			}
			assert.Equal(t, c.want, state)
		})
	}
}

// fencesStaleSnapshot lets the old holder read before the new holder writes.
func (s *sqlServer) fencesStaleSnapshot(t *testing.T, level sql.IsolationLevel) {
	require.Equal(t, sqlAccepted, s.check(t, "/known", 5, 4))
	for _, resource := range []string{"/known", "/unknown"} {
		old := s.begin(t, level)
		require.NoError(t, old.QueryRow("SELECT state FROM orders").Scan(new(string)))
		require.Equal(t, sqlAccepted, s.check(t, resource, 6, 5))
		assert.Contains(t, []string{sqlStale, sqlTryAgain}, s.call(old, resource, 5, 4), resource)
		require.NoError(t, old.Rollback())
	}
}
