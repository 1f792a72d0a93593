// Package bench measures how many acquire-release pairs per second a running cluster completes for
// a given number of clients, and the latency of each operation.
package bench
