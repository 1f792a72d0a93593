// Package once decides whether a run of a job still has to run, by a record and never by timing. It starts nothing by itself.
//
// A run is one occasion on which many hosts start the same job: a scheduled time, or a release. The value of the job's lock records
// the last 32 run IDs. A host takes the lock, records the run as started, runs the job, and records the outcome.
// Package schedule turns a cron expression into run IDs.
//
// The command `lockstep lock --once` and the clients for Python and TypeScript keep the same record.
package once
