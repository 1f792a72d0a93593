// Package workload runs one client process of a plan. It runs the steps of the process's workers
// with a real client, and records every call, result, validity check and write. It does not judge
// the results. Its dependencies are passed in: time comes from the process's clocks, randomness
// from its own source.
//
// [Run] runs one incarnation of a process, which can be paused between any two instructions for any
// time, or killed at any moment. Two things outlive it: the [Board], where workers publish sessions
// and lease secrets, and the [Guarded] resources that the locks guard.
package workload
