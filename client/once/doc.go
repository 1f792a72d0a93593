// Package once runs a job at most once per run ID, however many hosts start it. It is not a
// scheduler.
//
// A job is a lock path. A run ID is a name, such as a release, or a scheduled time. A host acquires
// the lock, records the start, runs the job, and records the outcome. The cluster keeps these
// records separately from the lock's value, and shares them with all clients and with
// `lockstep lock --once`.
package once
