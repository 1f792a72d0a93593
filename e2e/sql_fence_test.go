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
		require.Equal(t, sqlStateAccepted, s.callFence(t, "/path", 9, 8))
		_, err := s.beginTx(t, sql.LevelDefault).Exec(`CREATE SCHEMA tenant; SET LOCAL search_path = tenant, public;` +
			s.goFence.Schema() + `; SELECT lockstep_fence('/path', 8, 7)`)
		assert.Equal(t, sqlStateStaleToken, sqlStateOf(err))
	})
}

func TestFenceInMySQL(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "starts a database server")
	s := startMySQL(t)
	s.testFence(t)
	t.Run("needs a transaction", func(t *testing.T) {
		_, err := s.Exec("CALL lockstep_fence('/alone', 2, 1)")
		assert.Equal(t, sqlStateNoTransaction, sqlStateOf(err))
		// JDBC and Python's drivers begin their transactions in this way.
		mustRunIn(t, ".", append(s.cliCommand, "-e", "SET autocommit = 0; CALL lockstep_fence('/alone', 2, 1); COMMIT")...)
	})
}

// testFence checks the guarantees common to both SQL implementations.
func (s *sqlServer) testFence(t *testing.T) {
	run := func(name string, test func(*testing.T)) {
		s.resetTables(t)
		t.Run(name, test)
	}
	run("agrees with the guard", s.testSQLMatchesGoGuard)
	run("nonsense", s.testRejectsInvalidArguments)
	run("names", s.testSimilarNamesAreDistinct)
	for _, level := range []sql.IsolationLevel{
		sql.LevelReadUncommitted, sql.LevelReadCommitted, sql.LevelRepeatableRead, sql.LevelSerializable,
	} {
		run(level.String(), func(t *testing.T) {
			for _, known := range []bool{false, true} {
				s.testOverlappingTransactions(t, level, known)
			}
			s.testStaleSnapshotIsFenced(t, level)
		})
	}
	run("stopped holder", s.testRejectsSuspendedHolder)
	run("installed twice", func(t *testing.T) {
		require.Equal(t, sqlStateAccepted, s.callFence(t, "/r", 9, 8))
		s.installFence(t)
		assert.Equal(t, sqlStateStaleToken, s.callFence(t, "/r", 8, 7))
	})
	run("in the table that Go creates", func(t *testing.T) {
		s.execStatements(t, "DROP TABLE lockstep_fence", s.goFence.Schema())
		s.installFence(t)
		s.testSQLMatchesGoGuard(t)
	})
}

// testSQLMatchesGoGuard alternates SQL and Go checks on one table. Both must match the in-memory guard.
func (s *sqlServer) testSQLMatchesGoGuard(t *testing.T) {
	state := func(err error) string {
		switch {
		case errors.Is(err, fence.ErrStale):
			return sqlStateStaleToken
		case errors.Is(err, fence.ErrInvalid):
			return sqlStateInvalid
		}
		return sqlStateOf(err)
	}
	model, guard := fence.New(new(fence.Memory)), fence.New(s.goFence.Store(s.DB))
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
		require.Equal(t, want, s.callFence(t, resource, token, floor), "step %d: %s, token %d, floor %d", i, resource, token, floor)
		seen[want] = true
	}
	assert.Len(t, seen, 3, "accepted, stale and invalid")
}

func (s *sqlServer) testRejectsInvalidArguments(t *testing.T) {
	for name, c := range map[string][3]any{
		"NULL resource": {nil, 2, 1}, "NULL token": {"/r", nil, 1}, "NULL floor": {"/r", 2, nil},
		"no resource": {"", 2, 1}, "long resource": {strings.Repeat("r", 513), 2, 1}, "long with spaces": {"r" + strings.Repeat(" ", 512), 2, 1},
		"no token": {"/r", 0, 0}, "negative floor": {"/r", 2, -1}, "exchanged": {"/r", 1, 2},
	} {
		assert.Equal(t, sqlStateInvalid, s.callFence(t, c[0], c[1], c[2]), name)
	}
	// PostgreSQL rejects these values before the fence runs, with different SQLSTATE codes in the same class.
	for _, text := range []string{"", "undefined", "3x", "2.5", "9223372036854775808", strings.Repeat("9", 30)} {
		assert.Regexp(t, "^22", s.callFence(t, "/r", text, 1), "token %q", text)
		assert.Regexp(t, "^22", s.callFence(t, "/r", 9, text), "floor %q", text)
	}
	assert.Equal(t, "0", s.queryValue(t, "SELECT count(*) FROM lockstep_fence"))
	assert.Equal(t, sqlStateAccepted, s.callFence(t, "/r", "10", "9"), "JSON has the numbers as text")
}

func (s *sqlServer) testSimilarNamesAreDistinct(t *testing.T) {
	long, wide := strings.Repeat("x", 511), strings.Repeat("🔒", 511)
	for _, name := range []string{"/a", "/A", "/ä", "/a ", "/%", `/'";\`, long + "a", long + "A", wide + "🔒", wide + "🔑"} {
		assert.Equal(t, sqlStateAccepted, s.callFence(t, name, 1, 0), name)
		assert.Equal(t, sqlStateAccepted, s.callFence(t, name, 2, 1), name)
		assert.Equal(t, sqlStateStaleToken, s.callFence(t, name, 1, 0), name)
	}
}

// testOverlappingTransactions runs two overlapping transactions. The second must block until the first finishes
// and then observe its outcome. If known is false, the first transaction creates the resource's row.
func (s *sqlServer) testOverlappingTransactions(t *testing.T, level sql.IsolationLevel, known bool) {
	for name, c := range map[string]struct {
		first, second int
		end           func(*sql.Tx) error
		want          string
	}{
		"old holder first":      {5, 6, (*sql.Tx).Commit, sqlStateAccepted},
		"new holder first":      {6, 5, (*sql.Tx).Commit, sqlStateStaleToken},
		"new holder rolls back": {6, 5, (*sql.Tx).Rollback, sqlStateAccepted},
	} {
		resource := fmt.Sprintf("%s, known %v", name, known)
		t.Run(resource, func(t *testing.T) {
			if known {
				require.Equal(t, sqlStateAccepted, s.callFence(t, resource, 5, 4))
			}
			first, second, response := s.beginTx(t, level), s.beginTx(t, level), make(chan string, 1)
			require.Equal(t, sqlStateAccepted, s.callFenceInTx(first, resource, c.first, c.first-1))
			require.Equal(t, sqlStateAccepted, s.callFence(t, resource+" beside", 1, 0), "other resources do not wait")
			go func() { response <- s.callFenceInTx(second, resource, c.second, c.second-1) }()
			harness.Eventually(t, "the second to wait", func() bool { return len(response) > 0 || s.queryValue(t, s.rowLockWaitersQuery) != "0" })
			require.Empty(t, response, "the second came between the check and the write of the first")
			require.NoError(t, c.end(first))
			state := <-response
			require.NoError(t, second.Rollback())
			if state == sqlStateSerializationFailure && level >= sql.LevelRepeatableRead {
				state = s.callFence(t, resource, c.second, c.second-1)
			}
			assert.Equal(t, c.want, state)
		})
	}
}

// testStaleSnapshotIsFenced lets the old holder read before the new holder writes.
func (s *sqlServer) testStaleSnapshotIsFenced(t *testing.T, level sql.IsolationLevel) {
	require.Equal(t, sqlStateAccepted, s.callFence(t, "/known", 5, 4))
	for _, resource := range []string{"/known", "/unknown"} {
		old := s.beginTx(t, level)
		require.NoError(t, old.QueryRow("SELECT state FROM orders").Scan(new(string)))
		require.Equal(t, sqlStateAccepted, s.callFence(t, resource, 6, 5))
		assert.Contains(t, []string{sqlStateStaleToken, sqlStateSerializationFailure}, s.callFenceInTx(old, resource, 5, 4), resource)
		require.NoError(t, old.Rollback())
	}
}
