// Package peerrpc implements the node-to-node requests that are not part of Raft, such as quorum checks, read
// indexes and failure detector probes. The RequestHandler passed to New handles incoming requests.
package peerrpc
