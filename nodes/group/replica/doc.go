// Package replica keeps a node's engine. It applies committed Raft entries in order and reports
// them to the node's other packages. It decides nothing itself.
package replica
