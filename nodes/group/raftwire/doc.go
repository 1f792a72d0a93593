// Package raftwire connects hashicorp/raft to this project. It contains the transport, wrappers for
// the stores, watchdogs, and a small API in front of Raft. It decides which requests Raft sees, and
// never lets Raft see an error of a store. It knows nothing about locks.
package raftwire
