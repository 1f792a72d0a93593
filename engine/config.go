package engine

import "fmt"

// Config configures an engine.
type Config struct {
	// Epoch is the cluster epoch, starting at 1. If it is 0, Restore uses the snapshot's epoch.
	Epoch uint64
	// Limits must be identical on all replicas. If it is zero, Restore uses the snapshot's limits.
	Limits Limits
}

// DefaultConfig returns a Config with the default limits.
func DefaultConfig(epoch uint64) Config {
	return Config{Epoch: epoch, Limits: DefaultLimits()}
}

// Validate returns a wrapped ErrConfig that names the first invalid field.
func (c Config) Validate() error {
	if c.Epoch == 0 {
		return fmt.Errorf("%w: epoch must be at least 1", ErrConfig)
	}
	return c.Limits.Validate()
}

// Counts holds the number of objects of each kind in the state.
type Counts struct {
	Sessions uint64
	Leases   uint64
	// Locks counts locks that are held, waited for, under a lock delay, or have a value.
	Locks uint64
	// LockRecords also counts the ancestors of those locks. Limits.Locks applies to this number.
	LockRecords uint64
	Grants      uint64
	Waiters     uint64
	// Values counts the locks that have a value.
	Values uint64
	// These fields count the rate limiters, cached rate limit responses, queued rate limit requests and
	// run records.
	Limiters, RateReceipts, RateWaiters, Runs uint64
}
