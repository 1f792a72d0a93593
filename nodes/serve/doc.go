// Package serve handles client requests. It binds sessions to connections, turns requests into
// commands and reads, relays requests that need the leader, and sends each session its events. It never
// decides what the log has to decide.
//
// table.go has one row for each request. Streams and gateways pass all requests to Handle, which follows that row.
package serve
