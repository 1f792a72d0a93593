// Package monitors checks what only the inside of a simulated cluster shows: that replicas have equal
// states (the replica-state oracle), that nodes and clients keep their rules (the protocol-rules
// oracle), and that logs stay in their cluster (the single-history oracle). It observes every
// message, and every entry that a node stores, deletes or applies, and never relies on a node's own
// account. Each rule has a name, and its findings contain the numbers involved.
package monitors
