package bench

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"lockstep/client"
)

// Limits of a measurement.
const (
	// MaxClients bounds the sessions of one row.
	MaxClients = 100_000
	// MaxRuns bounds how often a row is repeated.
	MaxRuns = 100
	// ttl is the TTL of the sessions.
	ttl = 30 * time.Second
)

// Config configures a benchmark.
type Config struct {
	// Rows are measured in turn, each Runs times; the medians are reported.
	Rows []Row
	// Runs is how many times each row is measured, 1 to MaxRuns.
	Runs int
	// Warmup precedes each measurement and is not counted; 0: none.
	Warmup time.Duration
	// Duration of one measurement; positive.
	Duration time.Duration
	// Prefix is the path below which the locks are taken.
	Prefix string
}

// Row is one line of the table.
type Row struct {
	// Clients is how many sessions acquire and release at the same time.
	Clients int
	// Connections is how many connections the sessions share; 0: one for each.
	Connections int
	// Locks is how many locks the clients contend for; 0: one lock per client.
	Locks int
}

// DefaultConfig returns a Config without rows.
func DefaultConfig() Config {
	return Config{Runs: 3, Warmup: time.Second, Duration: 3 * time.Second, Prefix: "/bench"}
}

// Validate reports the first invalid field.
func (c Config) Validate() error {
	if len(c.Rows) == 0 {
		return errors.New("bench: no number of clients given: want at least one")
	}
	for _, r := range c.Rows {
		if r.Clients < 1 || r.Clients > MaxClients {
			return fmt.Errorf("bench: %d clients: want 1 to %d", r.Clients, MaxClients)
		}
		if r.connections() > r.Clients || r.connectionsEach() > client.MaxConnections {
			return fmt.Errorf("bench: %d connections for %d clients are too many: want fewer", r.Connections, r.Clients)
		}
		if r.Locks < 0 {
			return fmt.Errorf("bench: %d locks: want at least 0", r.Locks)
		}
	}
	if c.Runs < 1 || c.Runs > MaxRuns {
		return fmt.Errorf("bench: %d runs: want 1 to %d", c.Runs, MaxRuns)
	}
	if c.Duration <= 0 || c.Warmup < 0 {
		return fmt.Errorf("bench: duration %v and warm-up %v: want a positive duration and a warm-up of at least 0", c.Duration, c.Warmup)
	}
	return nil
}

func (r Row) connections() int { return cmp.Or(r.Connections, r.Clients) }

// connectionsEach returns how many connections one client.Client opens for the row.
func (r Row) connectionsEach() int { return cmp.Or(r.Connections, 1) }
