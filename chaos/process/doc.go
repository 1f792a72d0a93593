//go:build unix

// Package process is a chaos target made of real processes on one machine. The nodes are lockstepd
// processes with real disks, QUIC, TCP and mutual TLS; the client processes are agents; a relay carries
// all traffic between them. The package injects faults into these processes and records what
// happens. It does not judge correctness; oracles do.
//
// # One history of many processes
//
// Every event carries the true time at which it happened. Its own process reads that time from a
// clock that all processes of the machine share (CLOCK_MONOTONIC). The history contains all events
// in the order of these times. This is sound because each process reads the clock on the safe side
// of the event: before a call or a request begins, after a return or a response has arrived, before
// it asks whether a grant is valid, within the decision of a guarded resource, and before any other
// process can know of an applied entry. Intervals in the history are therefore never shorter than
// the real ones. If one operation returns before another is called in the history, it also did so
// in reality; if two times are equal, beginnings come before ends. A process may be stopped between
// reading the clock and the event, which also makes the interval longer.
//
// A log entry takes the position at which the first node applied it, as in the simulated world:
// after its commands were sent, and before every response and event that shows it. No entry is
// missing, because a node records an entry before anything outside the node can know of it.
package process
