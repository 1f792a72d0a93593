// Package leakcheck measures what a process holds: its tables, queues, counters and goroutines. It finds them by reflection, so it also
// covers those that are added later. It does not judge them.
package leakcheck
