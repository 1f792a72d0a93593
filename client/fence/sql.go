package fence

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"lockstep/client"
)

// maxAttempts is how often Raise and Do try a transaction that conflicts with others.
const maxAttempts = 10

// SQL keeps floors in a table of the database whose data they protect, so that the check and the
// guarded write are one transaction:
//
//	err := fences.Do(ctx, db, "orders/42", g.Token(), g.Floor(), func(tx *sql.Tx) error {
//		_, err := tx.ExecContext(ctx, `UPDATE orders SET state = 'paid' WHERE id = 42`)
//		return err
//	})
//
// Each check writes to the resource's row and thereby locks the row until the transaction ends. Of
// two guarded transactions, the second one therefore sees the floor of the first, at every
// isolation level from READ COMMITTED on. The statements are plain SQL-92, except for the
// placeholders.
//
// Floors are stored as signed 64-bit numbers. Tokens count grants, and stay far below 2^63 even
// after restores.
//
// The files postgresql.sql and mysql.sql in this directory make the same check for other languages,
// in the same table. On MySQL, create the table with mysql.sql and not with Create. MySQL's default
// collation gives "/a" and "/A" one floor, so the holder of one may be rejected because of the other.
type SQL struct {
	// Table is the name of the table, "lockstep_fence" if empty. It is inserted into statements as
	// it is, so it must not come from untrusted input.
	Table string
	// Dollar is set for databases with the placeholders $1, $2 (PostgreSQL), and false for those
	// with ? (SQLite, MySQL).
	Dollar bool
}

// Schema returns the statement that creates the table.
func (s SQL) Schema() string {
	return "CREATE TABLE IF NOT EXISTS " + s.table() +
		" (resource VARCHAR(512) NOT NULL PRIMARY KEY, floor BIGINT NOT NULL, checks BIGINT NOT NULL)"
}

// Create creates the table if it does not exist.
func (s SQL) Create(ctx context.Context, db *sql.DB) error {
	if _, err := db.ExecContext(ctx, s.Schema()); err != nil {
		return fmt.Errorf("fence: create table %s: %w", s.table(), err)
	}
	return nil
}

// Check stores the floor, and rejects the write with a *StaleError if its token is not above the
// highest floor seen. It runs inside the caller's transaction: the caller's writes are committed
// together with the floor, and no other guarded transaction on the resource comes between. After
// any error the caller must roll back. After ErrConflict it may try again.
func (s SQL) Check(ctx context.Context, tx *sql.Tx, resource string, token, floor client.Token) error {
	if err := validate(resource, token, floor); err != nil {
		return err
	}
	highest, err := s.raise(ctx, tx, resource, floor)
	if err != nil {
		return err
	}
	return checkToken(resource, token, highest)
}

// Do runs write in a new transaction, after the check. If the transaction conflicts with another
// one, or the database is busy, Do rolls back and tries again. write may therefore be called more
// than once, each time in a new transaction.
func (s SQL) Do(ctx context.Context, db *sql.DB, resource string, token, floor client.Token, write func(*sql.Tx) error) error {
	return s.retry(ctx, db, func(tx *sql.Tx) error {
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
	sql SQL
	db  *sql.DB
}

// Raise implements Store.
func (s sqlStore) Raise(ctx context.Context, resource string, floor client.Token) (highest client.Token, err error) {
	err = s.sql.retry(ctx, s.db, func(tx *sql.Tx) error {
		highest, err = s.sql.raise(ctx, tx, resource, floor)
		return err
	})
	return highest, err
}

func (s SQL) table() string { return cmp.Or(s.Table, "lockstep_fence") }

// statement inserts the database's placeholders.
func (s SQL) statement(format string) string {
	format = strings.ReplaceAll(format, "{table}", s.table())
	for n := 1; s.Dollar && strings.Contains(format, "?"); n++ {
		format = strings.Replace(format, "?", "$"+strconv.Itoa(n), 1)
	}
	return format
}

// raise sets the floor to the higher of the stored one and floor, and returns it. It updates the
// row before it reads anything, so that it holds the row's lock from the start. The update always
// changes the row, because some databases do not count a row that stays the same.
func (s SQL) raise(ctx context.Context, tx *sql.Tx, resource string, floor client.Token) (client.Token, error) {
	updated, err := tx.ExecContext(ctx,
		s.statement("UPDATE {table} SET floor = CASE WHEN floor < ? THEN ? ELSE floor END, checks = checks + 1 WHERE resource = ?"),
		int64(floor), int64(floor), resource)
	if err != nil {
		return 0, conflict("raise the floor", resource, err)
	}
	rows, err := updated.RowsAffected()
	if err != nil {
		return 0, fmt.Errorf("fence: raise the floor of %q: %w", resource, err)
	}
	if rows == 0 {
		_, err := tx.ExecContext(ctx,
			s.statement("INSERT INTO {table} (resource, floor, checks) VALUES (?, ?, 1)"), resource, int64(floor))
		if err != nil {
			return 0, conflict("create the row", resource, err)
		}
		return floor, nil
	}
	var highest int64
	if err := tx.QueryRowContext(ctx, s.statement("SELECT floor FROM {table} WHERE resource = ?"), resource).Scan(&highest); err != nil {
		return 0, conflict("read the floor", resource, err)
	}
	return client.Token(highest), nil
}

// conflict wraps an error of the database. Drivers report a violated key or a serialisation failure
// in different ways, so any error may be a conflict. The caller tries again a few times before it
// returns the driver's error.
func conflict(what, resource string, err error) error {
	return fmt.Errorf("%w: %s of %q: %w", ErrConflict, what, resource, err)
}

// retry runs do in transactions until one commits or a retry cannot help.
func (s SQL) retry(ctx context.Context, db *sql.DB, do func(*sql.Tx) error) error {
	for attempt := 1; ; attempt++ {
		err := transact(ctx, db, do)
		if err == nil || !errors.Is(err, ErrConflict) || attempt == maxAttempts || ctx.Err() != nil {
			return err
		}
	}
}

// transact runs do in one transaction.
func transact(ctx context.Context, db *sql.DB, do func(*sql.Tx) error) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return fmt.Errorf("fence: begin: %w", err)
	}
	defer func() { _ = tx.Rollback() }() // also after a panic; a no-op after Commit
	if err := do(tx); err != nil {
		return err
	}
	if err := tx.Commit(); err != nil {
		return fmt.Errorf("fence: commit: %w", err)
	}
	return nil
}
