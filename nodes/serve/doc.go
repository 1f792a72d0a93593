// Package serve handles client requests. It binds sessions to connections, turns requests into
// commands and reads, relays requests that need the leader, and sends each session its events. All changes
// to locks and sessions are decided by the engine, in log order.
//
// table.go defines how each request type is handled, and Caller.submit applies those rules. Native
// protocol streams call submit directly (streams.go). Gateways call HandleRequest, which submits the request and
// waits for the response.
//
// A request can fail in two ways. A rejection is the cluster's decision, for example because the lock is held. A problem means that
// the request was not decided, or that its outcome is unknown, for example because there is no leader.
//
// Each principal (an authenticated client identity) is subject to two kinds of limits. Its quota is
// set by operators and includes a request rate. Its share is the fixed portion of this node's memory
// and CPU time that it may use.
//
// Other terms:
//   - A caller is one client's sequence of requests; see Caller.
//   - A leadership is this node's time as leader in one Raft term.
//   - A quorum check confirms with a majority that this node is still the leader, as in Raft's ReadIndex.
//   - A sync is a completed ReadIndex request. It bounds how stale this node's state can be.
//   - A hold is the TTL of a grant. It is measured in log time, which pauses while there is no leader.
//   - An ops stream carries a client's ordinary requests. Heartbeats have a separate stream, so that they are not delayed.
package serve
