// Package group holds the parts of one replicated log and its leader. A node has one group.
//
// The parts are the packages below this one:
//
//   - raftwire runs hashicorp/raft, and replica applies its log to the engine. epoch writes the first state of a log.
//   - leadership says when this node may act as the leader, and detector notices that the leader is gone.
//   - propose turns commands into entries, quorum proves that the node still leads, and expiry knows when sessions expire.
//   - watch sends the events of the log to watchers.
//
// What a node has once lies beside this folder: its connections, its identity, its disk and the service for clients.
package group
