// Package peerrpc carries requests between nodes that are not part of Raft: terms for quorum
// checks, read indexes, and views of the leader. The caller of New provides the responses.
package peerrpc
