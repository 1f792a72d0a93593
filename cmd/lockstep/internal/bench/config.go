package bench

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"lockstep/client"
)

// Benchmark limits.
const (
	// MaxClients is the maximum number of clients in a Workload.
	MaxClients = 100_000
	// MaxRuns is the maximum value of Config.RunsPerWorkload.
	MaxRuns    = 100
	sessionTTL = 30 * time.Second
)

// Config configures a benchmark.
type Config struct {
	// Workloads are each measured RunsPerWorkload times, and the median is reported.
	Workloads []Workload
	// RunsPerWorkload is the number of times to measure each workload. It must be between 1 and MaxRuns.
	RunsPerWorkload int
	// Warmup is how long to run before each measurement starts. It may be 0.
	Warmup time.Duration
	// Duration is the length of each measurement. It must be positive.
	Duration time.Duration
	// PathPrefix is the path prefix for the benchmark locks.
	PathPrefix string
}

// Workload describes one benchmark, which becomes one row in the results.
type Workload struct {
	// ClientCount is the number of concurrent sessions.
	ClientCount int
	// ConnectionCount is the number of shared connections, or 0 for one per client.
	ConnectionCount int
	// LockCount is the number of contended locks, or 0 for one per client.
	LockCount int
}

// DefaultConfig returns the default configuration. The caller must add at least one Workload.
func DefaultConfig() Config {
	return Config{RunsPerWorkload: 3, Warmup: time.Second, Duration: 3 * time.Second, PathPrefix: "/bench"}
}

// Validate reports the first invalid field.
func (c Config) Validate() error {
	if len(c.Workloads) == 0 {
		return errors.New("bench: at least one client count is required")
	}
	for _, r := range c.Workloads {
		if r.ClientCount < 1 || r.ClientCount > MaxClients {
			return fmt.Errorf("bench: invalid client count %d: must be between 1 and %d", r.ClientCount, MaxClients)
		}
		if r.totalConnections() > r.ClientCount || r.connectionsPerPool() > client.MaxConnections {
			return fmt.Errorf("bench: too many connections (%d) for %d clients", r.ConnectionCount, r.ClientCount)
		}
		if r.LockCount < 0 {
			return fmt.Errorf("bench: invalid lock count %d: must not be negative", r.LockCount)
		}
	}
	if c.RunsPerWorkload < 1 || c.RunsPerWorkload > MaxRuns {
		return fmt.Errorf("bench: invalid run count %d: must be between 1 and %d", c.RunsPerWorkload, MaxRuns)
	}
	if c.Duration <= 0 || c.Warmup < 0 {
		return fmt.Errorf("bench: duration (%v) must be positive and warm-up (%v) must not be negative", c.Duration, c.Warmup)
	}
	return nil
}

func (w Workload) totalConnections() int { return cmp.Or(w.ConnectionCount, w.ClientCount) }

// connectionsPerPool returns how many connections one client.Client opens.
func (w Workload) connectionsPerPool() int { return cmp.Or(w.ConnectionCount, 1) }
