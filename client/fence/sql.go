package fence

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"lockstep/client"
	"lockstep/transport/clocks/system"
)

const (
	// maxAttempts is the number of times Raise and Do attempt a conflicting transaction.
	maxAttempts = 10
	// firstBackoff doubles with every attempt. With jitter, all pauses add up to 1 to 2 seconds.
	firstBackoff = 2 * time.Millisecond
)

// SQL stores floors in the same database as the protected data, so that the check and the write happen
// in one transaction:
//
//	err := fences.Do(ctx, db, "orders/42", g.Token(), g.Floor(), func(tx *sql.Tx) error {
//		_, err := tx.ExecContext(ctx, `UPDATE orders SET state = 'paid' WHERE id = 42`)
//		return err
//	})
//
// Each check updates the resource's row, which locks it until the transaction ends. Concurrent
// transactions therefore see each other's floors at READ COMMITTED or any stronger isolation level.
// Apart from placeholders, the statements are plain SQL-92.
//
// Floors are stored as signed 64-bit integers. Tokens remain far below 2^63, even after restores.
//
// The files postgresql.sql and mysql.sql in this directory implement the same check on the same table,
// for use from other languages. On MySQL, create the table with mysql.sql instead of Create. The
// default collation is case-insensitive, so "/a" and "/A" would share a floor and fence each other.
type SQL struct {
	// Table is the table name. The default is "lockstep_fence". It is not escaped, so it must not come
	// from untrusted input.
	Table string
	// DollarPlaceholders selects $1-style placeholders (PostgreSQL) instead of ? (SQLite, MySQL).
	DollarPlaceholders bool
}

// Schema returns the statement that creates the table.
func (s SQL) Schema() string {
	return "CREATE TABLE IF NOT EXISTS " + s.tableName() +
		" (resource VARCHAR(512) NOT NULL PRIMARY KEY, floor BIGINT NOT NULL, checks BIGINT NOT NULL)"
}

// Create creates the table if it does not exist.
func (s SQL) Create(ctx context.Context, db *sql.DB) error {
	if _, err := db.ExecContext(ctx, s.Schema()); err != nil {
		return fmt.Errorf("fence: create table %s: %w", s.tableName(), err)
	}
	return nil
}

// Check is like [Guard.Check], but runs in the caller's transaction, so the check and the caller's writes commit
// atomically. The caller must roll back after any error, and can retry after [ErrConflict].
func (s SQL) Check(ctx context.Context, tx *sql.Tx, resource string, token, floor client.Token) error {
	if err := validateArgs(resource, token, floor); err != nil {
		return err
	}
	highest, err := s.raiseFloor(ctx, tx, resource, floor)
	if err != nil {
		return err
	}
	return checkToken(resource, token, highest)
}

// Do runs Check and then write in a new transaction. If the transaction cannot begin or the check
// conflicts, for example because the database is busy, Do retries with backoff for about two seconds.
//
// Errors from write and from the commit are returned without a retry, because write may have effects
// outside the transaction, and a failed commit may have succeeded. The exception is an error from
// write that wraps [ErrConflict]: Do then rolls back and calls write again.
func (s SQL) Do(ctx context.Context, db *sql.DB, resource string, token, floor client.Token, write func(*sql.Tx) error) error {
	return runTxWithRetry(ctx, db, func(tx *sql.Tx) error {
		if err := s.Check(ctx, tx, resource, token, floor); err != nil {
			return err
		}
		return write(tx)
	})
}

// Store returns a Store for a Guard. Each Raise is a separate transaction, so a write is not atomic
// with its check; use Do for that.
func (s SQL) Store(db *sql.DB) Store { return sqlStore{s, db} }

type sqlStore struct {
	fenceTable SQL
	db         *sql.DB
}

// Raise implements Store.
func (s sqlStore) Raise(ctx context.Context, resource string, floor client.Token) (highest client.Token, err error) {
	err = runTxWithRetry(ctx, s.db, func(tx *sql.Tx) error {
		highest, err = s.fenceTable.raiseFloor(ctx, tx, resource, floor)
		return err
	})
	return highest, err
}

func (s SQL) tableName() string { return cmp.Or(s.Table, "lockstep_fence") }

// formatStatement fills in the table name and the database's placeholders.
func (s SQL) formatStatement(format string) string {
	format = strings.ReplaceAll(format, "{table}", s.tableName())
	for n := 1; s.DollarPlaceholders && strings.Contains(format, "?"); n++ {
		format = strings.Replace(format, "?", "$"+strconv.Itoa(n), 1)
	}
	return format
}

// raiseFloor increases the stored floor to at least floor and returns the result. It updates before reading
// so that it holds the row lock throughout. It always increments checks, because some databases do not
// report unchanged rows as affected.
func (s SQL) raiseFloor(ctx context.Context, tx *sql.Tx, resource string, floor client.Token) (client.Token, error) {
	updated, err := tx.ExecContext(ctx,
		s.formatStatement("UPDATE {table} SET floor = CASE WHEN floor < ? THEN ? ELSE floor END, checks = checks + 1 WHERE resource = ?"),
		int64(floor), int64(floor), resource)
	if err != nil {
		return 0, newConflictError("raise the floor", resource, err)
	}
	rows, err := updated.RowsAffected()
	if err != nil {
		return 0, fmt.Errorf("fence: raise the floor of %q: %w", resource, err)
	}
	if rows == 0 {
		_, err := tx.ExecContext(ctx,
			s.formatStatement("INSERT INTO {table} (resource, floor, checks) VALUES (?, ?, 1)"), resource, int64(floor))
		if err != nil {
			return 0, newConflictError("create the row", resource, err)
		}
		return floor, nil
	}
	var highest int64
	if err := tx.QueryRowContext(ctx, s.formatStatement("SELECT floor FROM {table} WHERE resource = ?"), resource).Scan(&highest); err != nil {
		return 0, newConflictError("read the floor", resource, err)
	}
	return client.Token(highest), nil
}

// newConflictError wraps a database error as ErrConflict. Drivers report key violations and serialization
// failures inconsistently, so every error is treated as a possible conflict and retried a few times.
func newConflictError(op, resource string, err error) error {
	return fmt.Errorf("%w: %s of %q: %w", ErrConflict, op, resource, err)
}

func runTxWithRetry(ctx context.Context, db *sql.DB, do func(*sql.Tx) error) error {
	for attempt, backoff := 1, firstBackoff; ; attempt, backoff = attempt+1, 2*backoff {
		canRetry, err := runTx(ctx, db, do)
		if !canRetry || attempt == maxAttempts || ctx.Err() != nil {
			return err
		}
		jitter := time.Duration(system.Rand().Int64N(int64(backoff)))
		select {
		case <-system.Clocks().Mono.After(backoff + jitter):
		case <-ctx.Done():
			return errors.Join(err, ctx.Err())
		}
	}
}

func runTx(ctx context.Context, db *sql.DB, do func(*sql.Tx) error) (canRetry bool, err error) {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return true, fmt.Errorf("fence: begin: %w", err) // SQLite reports a busy database at BEGIN IMMEDIATE
	}
	defer func() { _ = tx.Rollback() }() // also after a panic; a no-op after Commit
	if err := do(tx); err != nil {
		return errors.Is(err, ErrConflict), err
	}
	if err := tx.Commit(); err != nil {
		return false, fmt.Errorf("fence: commit: %w", err)
	}
	return false, nil
}
