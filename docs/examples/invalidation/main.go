// Command invalidation caches a PostgreSQL row in memory without ever serving stale data.
//
//	DATABASE_URL=postgres://... LOCK=/prices invalidation serve ADDRESS
//	DATABASE_URL=postgres://... LOCK=/prices invalidation set CENTS
//
// Load client/fence/postgresql.sql and schema.sql first. See docs/guides/cache-invalidation.md.
package main

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"time"

	_ "github.com/lib/pq"

	"lockstep/client"
	"lockstep/client/cache"
)

func main() {
	if len(os.Args) != 3 || os.Args[1] != "serve" && os.Args[1] != "set" || os.Getenv("LOCK") == "" {
		log.Fatal("usage: LOCK=PATH invalidation serve ADDRESS, or LOCK=PATH invalidation set CENTS")
	}
	if err := run(context.Background(), os.Getenv("LOCK"), os.Args[1], os.Args[2]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, lock, command, argument string) error {
	db, err := sql.Open("postgres", os.Getenv("DATABASE_URL"))
	if err != nil {
		return err
	}
	defer db.Close()
	c, err := client.Open(ctx, client.WithBackgroundConnect())
	if err != nil {
		return err
	}
	defer c.Close()
	if command == "serve" {
		return serve(c, db, lock, argument)
	}
	// The lock is granted once every server has dropped its copy, or its session has expired.
	return c.Do(ctx, lock, func(ctx context.Context, g *client.Grant) error { return updatePrice(ctx, db, g, argument) })
}

func serve(c *client.Client, db *sql.DB, lock, address string) error {
	price := cache.Guard(c, lock, cache.LeaseTTL(10*time.Second), func(ctx context.Context, g *client.GrantInfo) (cents int, err error) {
		// This is the write barrier. Without it, a writer that has lost its lock could still commit after the read below.
		if g != nil {
			if _, err := db.ExecContext(ctx, "SELECT lockstep_fence($1, $2, $3)", g.Path, g.Token, g.Floor); err != nil {
				return 0, err
			}
		}
		err = db.QueryRowContext(ctx, "SELECT cents FROM prices").Scan(&cents)
		return cents, err
	})
	defer price.Close()

	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	fmt.Println("serving at", listener.Addr())
	return http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		cents, err := price.Get(r.Context())
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, cents)
	}))
}

func updatePrice(ctx context.Context, db *sql.DB, g *client.Grant, cents string) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	// Set a timeout so that a stalled writer cannot keep the fence row locked and block all servers.
	if _, err := tx.ExecContext(ctx, "SET LOCAL idle_in_transaction_session_timeout = '10s'"); err != nil {
		return err
	}
	if _, err := tx.ExecContext(ctx, "SELECT lockstep_fence($1, $2, $3)", g.Path(), g.Token(), g.Floor()); err != nil {
		return err
	}
	if _, err := tx.ExecContext(ctx, "UPDATE prices SET cents = $1", cents); err != nil {
		return err
	}
	return tx.Commit()
}
