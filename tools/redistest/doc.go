// Package redistest checks whether unmodified Redis lock libraries preserve mutual exclusion during a
// failover. It runs the same workload against Lockstep and Redis Sentinel.
//
// Two workers compete to increment each counter. A worker acquires the lock, reads the counter, waits,
// writes the new value, and releases the lock. It skips the write if the lock has expired, so a lost
// increment means that both workers held the lock at the same time.
//
// Workers connect through a load balancer that routes to writable servers. Each run starts fresh
// servers and injects one fault. Every counter must advance before, during and after the fault.
//
// A second test uses Lockstep's Sentinel discovery instead of a load balancer, with TLS and password
// authentication.
//
// The Java tests check how ShedLock and Spring's RedisLockRegistry behave, including the unsafe cases
// that the migration guide warns about. They need Maven.
package redistest
