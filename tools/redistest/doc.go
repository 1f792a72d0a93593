// Package redistest tests whether unmodified lock libraries for Redis lose increments when a server fails. It treats Lockstep and
// Redis with Sentinel alike, and measures no speed.
//
// Each counter has a lock and two workers. A worker takes the lock, reads the counter, works for a while, writes the counter plus
// one, frees the lock, and rests. It does not write if the lock's time is over. So an increment is lost only if the service has
// given the lock to both workers at once.
//
// All workers know one address, at which a balancer leads to the servers that take writes. Each run has new servers and one fault.
// Every counter must advance before the fault, during it, and after it has healed.
//
// A second test has no balancer. Its clients ask the nodes of Lockstep as Sentinels, with TLS and a password.
package redistest
