// Package simnet simulates TCP sockets between named hosts, and runs the production transport/tcp over them. It has no streams of
// its own. The caller's clock determines when data arrives.
//
// The faults are those of TCP. A socket never loses, duplicates or reorders bytes: a lost packet stalls everything behind it. A crash
// leaves connections half open, a reset overtakes data that is under link, and a middlebox forgets idle connections.
//
// Faults and random events happen only if the caller asks for them. Without latency, written data is in the peer's socket when
// Write returns.
package simnet
