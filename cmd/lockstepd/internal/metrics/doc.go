// Package metrics measures a node for Prometheus. It counts what the node does as leader, and reads the
// node's counters when it is scraped. A scrape walks only the waiters and what blocks them, and never waits for the disk.
package metrics
