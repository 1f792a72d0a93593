// Command workflow processes an order in steps. After a crash, the next worker resumes at the first
// incomplete step.
//
//	DATABASE_URL=postgres://... PAYMENTS_URL=https://... workflow ID
//
// Load client/fence/postgresql.sql and schema.sql first. See docs/guides/workflows.md.
package main

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"net/http"
	"os"
	"time"

	_ "github.com/lib/pq"

	"lockstep/client"
)

// maxFailures limits the failed attempts per step, across all workers.
const maxFailures = 3

type step struct {
	name   string
	action func(ctx context.Context, tx *sql.Tx, flow string) error
}

var steps = []step{{"reserve", reserveStock}, {"charge", chargePayment}, {"ship", shipParcel}}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: workflow ID")
	}
	if err := run(context.Background(), os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, flow string) error {
	db, err := sql.Open("postgres", os.Getenv("DATABASE_URL"))
	if err != nil {
		return err
	}
	defer db.Close()
	c, err := client.Open(ctx)
	if err != nil {
		return err
	}
	defer c.Close()

	return c.Do(ctx, "/flows/"+flow, func(ctx context.Context, g *client.Grant) error {
		for _, s := range steps {
			// The value is only for progress reporting. The database is the source of truth.
			if _, err := g.SetValue(ctx, []byte(s.name), client.UntilReleased()); err != nil {
				return err
			}
			for {
				done, err := s.attempt(ctx, db, g, flow)
				if err != nil {
					return fmt.Errorf("%s: %w", s.name, err)
				}
				if done {
					break
				}
				time.Sleep(time.Second)
			}
			fmt.Println(s.name, "is done")
		}
		return nil
	})
}

// attempt runs the step unless it has already succeeded. It checks the fencing token, does the work
// and records the result in a single transaction.
func (s step) attempt(ctx context.Context, db *sql.DB, g *client.Grant, flow string) (done bool, err error) {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return false, err
	}
	defer tx.Rollback()
	// Set a timeout so that a stalled worker cannot keep the fence row locked and block the next worker.
	if _, err := tx.ExecContext(ctx, "SET LOCAL idle_in_transaction_session_timeout = '15s'"); err != nil {
		return false, err
	}
	// Fence before reading. This waits for a previous worker's open transaction and rejects its later ones.
	if _, err := tx.ExecContext(ctx, "SELECT lockstep_fence($1, $2, $3)", g.Path(), g.Token(), g.Floor()); err != nil {
		return false, err
	}
	var attempts, failures int
	row := tx.QueryRowContext(ctx, "SELECT count(*), count(error) FROM attempts WHERE flow = $1 AND step = $2", flow, s.name)
	if err := row.Scan(&attempts, &failures); err != nil {
		return false, err
	}
	if attempts > failures {
		return true, nil
	}
	if failures >= maxFailures {
		return false, fmt.Errorf("failed %d times: see its rows in the table attempts, and delete them to try again", failures)
	}

	if _, err := tx.ExecContext(ctx, "SAVEPOINT attempt"); err != nil {
		return false, err
	}
	var failure sql.NullString
	if err := s.action(ctx, tx, flow); err != nil {
		failure = sql.NullString{String: err.Error(), Valid: true}
		if _, err := tx.ExecContext(ctx, "ROLLBACK TO attempt"); err != nil {
			return false, err
		}
	}
	if _, err := tx.ExecContext(ctx, "INSERT INTO attempts VALUES ($1, $2, $3)", flow, s.name, failure); err != nil {
		return false, err
	}
	return !failure.Valid, tx.Commit()
}

func reserveStock(ctx context.Context, tx *sql.Tx, _ string) error {
	_, err := tx.ExecContext(ctx, "UPDATE stock SET items = items - 1")
	return err
}

// chargePayment calls the payment service. The call cannot be rolled back, so it carries an idempotency key.
func chargePayment(ctx context.Context, _ *sql.Tx, flow string) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, os.Getenv("PAYMENTS_URL"), nil)
	if err != nil {
		return err
	}
	request.Header.Set("Idempotency-Key", flow+"/charge")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("the payment service answered %s", response.Status)
	}
	return nil
}

func shipParcel(ctx context.Context, tx *sql.Tx, flow string) error {
	_, err := tx.ExecContext(ctx, "INSERT INTO parcels VALUES ($1)", flow)
	return err
}
