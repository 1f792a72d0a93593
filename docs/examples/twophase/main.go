// Command twophase atomically transfers money between accounts in two databases.
//
//	export FROM_URL=postgres://... TO_URL=postgres://... BANK=/bank
//	twophase alice bob 10
//	twophase recover
//
// BANK is the lock prefix and must be unique to this pair of databases. Each database needs
// client/fence/postgresql.sql, schema.sql, and max_prepared_transactions above 0. See docs/guides/workflows.md.
package main

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"strconv"

	"github.com/lib/pq"

	"lockstep/client"
)

var errUsage = errors.New("usage: set FROM_URL, TO_URL and BANK, and run `twophase FROM TO AMOUNT` or `twophase recover`")

type bank struct {
	client    *client.Client
	prefix    string
	databases [2]*sql.DB
}

func main() {
	if err := run(context.Background(), os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, args []string) error {
	c, err := client.Open(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	b := bank{client: c, prefix: os.Getenv("BANK")}
	for i, url := range []string{os.Getenv("FROM_URL"), os.Getenv("TO_URL")} {
		if url == "" || b.prefix == "" {
			return errUsage
		}
		db, err := sql.Open("postgres", url)
		if err != nil {
			return err
		}
		defer db.Close()
		db.SetMaxIdleConns(0) // a failed prepare leaves its connection in a transaction
		b.databases[i] = db
	}
	if slices.Equal(args, []string{"recover"}) {
		return b.recover(ctx)
	}
	if len(args) != 3 {
		return errUsage
	}
	amount, err := strconv.Atoi(args[2])
	if err != nil {
		return errUsage
	}
	if err := b.transfer(ctx, args[0], args[1], amount); err != nil {
		// The commit decision may have been recorded despite the error, so run recovery.
		return errors.Join(err, b.recover(ctx))
	}
	fmt.Println("committed")
	return nil
}

// transfer coordinates one transaction.
func (b bank) transfer(ctx context.Context, from, to string, amount int) error {
	session, err := b.client.NewSession(ctx)
	if err != nil {
		return err
	}
	defer session.End(ctx)
	// IDs are unique, so a delayed statement cannot affect another transaction.
	tx := b.prefix + "/tx/" + rand.Text()
	fmt.Println("transfer", tx)
	accounts := b.prefix + "/accounts"
	source, target := accounts+"/0/"+from, accounts+"/1/"+to
	locks := session.Locks([]client.LockRequest{{Path: tx}, {Path: source}, {Path: target}})
	return locks.Do(ctx, func(ctx context.Context, g *client.Grants) error {
		// Recover first, because a leftover prepared transaction keeps the fence row locked.
		if err := b.recover(ctx); err != nil {
			return err
		}
		if err := b.prepare(ctx, tx, 0, g.ForPath(source), from, -amount); err != nil {
			return err
		}
		if err := b.prepare(ctx, tx, 1, g.ForPath(target), to, amount); err != nil {
			return err
		}
		// This is the commit point. Lockstep rejects the write if the lock has been lost.
		if _, err := g.ForPath(tx).SetValue(ctx, []byte("commit")); err != nil {
			return err
		}
		return b.commitOrRollBack(ctx, tx, g.ForPath(tx))
	})
}

// prepare runs the prepare phase of tx in one database. It sends all statements in a single message,
// so a stalled coordinator cannot leave a transaction open.
func (b bank) prepare(ctx context.Context, tx string, database int, g *client.Grant, account string, amount int) error {
	quote := pq.QuoteLiteral // a message with several statements cannot have parameters
	script := "BEGIN; SET LOCAL lock_timeout = '5s';"
	script += fmt.Sprintf("SELECT lockstep_fence(%s, %d, %d);", quote(g.Path()), g.Token(), g.Floor())
	script += fmt.Sprintf("UPDATE accounts SET balance = balance + %d WHERE name = %s;", amount, quote(account))
	script += fmt.Sprintf("INSERT INTO transfers VALUES (%s, %s, %d);", quote(tx), quote(account), amount)
	script += "PREPARE TRANSACTION " + preparedTxName(tx, database)
	_, err := b.databases[database].ExecContext(ctx, script)
	return err
}

// preparedTxName returns the quoted name of a prepared transaction. The name includes the database index
// because both databases may be on the same server.
func preparedTxName(tx string, database int) string {
	return pq.QuoteLiteral(fmt.Sprintf("%s %d", tx, database))
}

// commitOrRollBack commits tx if a commit decision was recorded, and otherwise rolls it back. Holding the
// transaction lock g prevents any other coordinator from recording a decision.
func (b bank) commitOrRollBack(ctx context.Context, tx string, g *client.Grant) error {
	decision, err := b.client.Value(ctx, tx)
	if err != nil {
		return err
	}
	verb := "ROLLBACK PREPARED "
	if string(decision.Data) == "commit" {
		verb = "COMMIT PREPARED "
	}
	for i, db := range b.databases {
		const undefinedObject = "42704" // already finished or never prepared in this database
		if _, err := db.ExecContext(ctx, verb+preparedTxName(tx, i)); err != nil && pq.As(err, undefinedObject) == nil {
			return err
		}
	}
	_, err = g.SetValue(ctx, nil)
	return err
}

// recover finishes transactions whose locks are no longer held.
func (b bank) recover(ctx context.Context) error {
	unfinished, err := b.listUnfinished(ctx)
	if err != nil {
		return err
	}
	for _, tx := range unfinished {
		commitOrRollBack := func(ctx context.Context, g *client.Grant) error { return b.commitOrRollBack(ctx, tx, g) }
		if err := b.client.Do(ctx, tx, commitOrRollBack, client.WithWait(0)); err != nil && !errors.Is(err, client.ErrHeld) {
			return err
		}
	}
	return nil
}

// listUnfinished returns the transactions that are still prepared in a database or have a recorded decision.
func (b bank) listUnfinished(ctx context.Context) ([]string, error) {
	const query = "SELECT array_agg(split_part(gid, ' ', 1)) FROM pg_prepared_xacts WHERE starts_with(gid, $1)"
	var all []string
	for _, db := range b.databases {
		var prepared pq.StringArray
		if err := db.QueryRowContext(ctx, query, b.prefix+"/tx/").Scan(&prepared); err != nil {
			return nil, err
		}
		all = append(all, prepared...)
	}
	for lock, err := range b.client.ListLocks(ctx, b.prefix+"/tx").All() {
		if err != nil {
			return nil, err
		}
		if lock.Value != nil {
			all = append(all, lock.Path)
		}
	}
	slices.Sort(all)
	return slices.Compact(all), nil
}
