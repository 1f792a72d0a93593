package fence_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client/fence"
	"lockstep/internal/testenv"
	"lockstep/transport/clocks/system"
)

// openWithoutBusyTimeout opens a database with SQLite's defaults, so a conflict fails immediately.
func openWithoutBusyTimeout(t *testing.T, txLock string) *sql.DB {
	t.Helper()
	db, err := sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "fence.db")+"?_txlock="+txLock)
	require.NoError(t, err)
	t.Cleanup(func() { db.Close() })
	require.NoError(t, fence.SQL{}.Create(t.Context(), db))
	return db
}

// beginWith leaves a transaction open after running a statement in it.
func beginWith(t *testing.T, db *sql.DB, statement string) *sql.Tx {
	t.Helper()
	tx, err := db.BeginTx(t.Context(), nil)
	require.NoError(t, err)
	_, err = tx.ExecContext(t.Context(), statement)
	require.NoError(t, err)
	return tx
}

func TestDoWaitsForBusyDatabase(t *testing.T) {
	testenv.SkipWithoutSQLite(t)
	for _, txLock := range []string{"deferred", "immediate"} { // the check fails, or the BEGIN
		t.Run(txLock, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db, calls := openWithoutBusyTimeout(t, txLock), 0
				do := func(ctx context.Context) error {
					return fence.SQL{}.Do(ctx, db, "r", 2, 1, func(*sql.Tx) error { calls++; return nil })
				}
				writer := beginWith(t, db, "DELETE FROM lockstep_fence")
				require.ErrorContains(t, do(t.Context()), "SQLITE_BUSY", "it gives up eventually")
				ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
				defer cancel()
				require.ErrorIs(t, do(ctx), context.DeadlineExceeded)

				system.Clocks().Mono.AfterFunc(time.Second, func() { assert.NoError(t, writer.Commit()) })
				require.NoError(t, do(t.Context()))
				assert.Equal(t, 1, calls)
			})
		})
	}
}

func TestDoRepeatsWriteOnlyOnRequest(t *testing.T) {
	testenv.SkipWithoutSQLite(t)
	db := openWithoutBusyTimeout(t, "deferred")
	do := func(firstResult error) (calls int, err error) {
		err = fence.SQL{}.Do(t.Context(), db, "r", 2, 1, func(*sql.Tx) error {
			calls++
			if calls == 1 {
				return firstResult
			}
			return nil
		})
		return calls, err
	}
	calls, err := do(fmt.Errorf("deadlock: %w", fence.ErrConflict))
	require.NoError(t, err)
	assert.Equal(t, 2, calls)

	calls, err = do(errors.New("deadlock"))
	require.EqualError(t, err, "deadlock")
	assert.Equal(t, 1, calls)

	beginWith(t, db, "SELECT * FROM lockstep_fence") // a reader blocks the commit
	calls, err = do(nil)
	require.ErrorContains(t, err, "fence: commit")
	assert.Equal(t, 1, calls)
}
