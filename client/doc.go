// Package client is the Go client of the Lockstep lock service.
//
//	c, err := client.Open(ctx)
//	if err != nil {
//		return err
//	}
//	defer c.Close()
//	return c.Do(ctx, "/orders/eu/42", func(ctx context.Context, g *client.Grant) error {
//		return process(ctx, g.Token(), g.Floor())
//	})
//
// # Five things to know
//
//  1. [Open] connects to a cluster. Without options it uses the machine's configuration file, or else the cluster that
//     `lockstepd dev` keeps in ./data. One [Client] serves all goroutines of a program.
//  2. [Client.Do] runs a function under a lock. [Client.Acquire] returns a [Grant] that you release yourself.
//     [WithWait] limits the wait, [WithMode] shares the lock, and [Within] nests one call in another.
//  3. A lock can be lost, for example in a network outage. Stop working when the function's context, or [Grant.Context], ends.
//  4. Only the protected resource can reject the late write of a paused process. Send [Grant.Token] and [Grant.Floor]
//     with each write, and check them with package [lockstep/client/fence].
//  5. The client retries through reconnects and changes of leader, and no request takes effect twice. Test the errors
//     that remain with errors.Is; they are listed below.
//
// # When you need more
//
//   - A [Session] holds locks for as long as background heartbeats keep it alive. Do and Acquire use a default session.
//     [Client.NewSession] opens another, for locks that must live and die together.
//   - A [Lock] is a session's handle on a path, and [Locks] is one on several paths.
//   - A [Lease] holds locks without a session, for whoever knows its secret. [Client.AcquireLease] returns one.
//   - [Client.ListLocks] and [Client.Watch] show who holds locks. Package [lockstep/client/inspect] explains why requests wait.
//   - The packages election, semaphore, rwlock and barrier, below this one, are recipes built on locks.
//   - Package [lockstep/client/admin] is for operators: members, permissions, backups and the audit log.
//   - If the paths are divided among several clusters, the client finds them by itself. Only explicit sessions need [Client.For].
//
// # Validity
//
// A client that loses its connection must stop acting before the service gives its locks to
// somebody else. The client therefore treats a grant as valid only for a limited time after it sent
// the last acknowledged heartbeat. It measures this time on its own clocks; no clocks need to be
// synchronised.
//
// [Grant.Held] and [Grant.HeldUntil] report the validity at the moment of the call. [Grant.Context]
// ends when the validity ends.
//
// A loss is final. The client releases a lost lock when its work has stopped (the function of Do has
// returned, or Release was called), or else after the stop margin, 2/5 of the TTL. Revocation and
// [Client.Close] follow the same rule.
//
// An explicit session whose validity lapses is in JEOPARDY instead. Its grants' contexts end with
// [ReasonJeopardy], but it keeps its locks, and the next acknowledged heartbeat makes them valid
// again. Call [Grant.Context] for a new context once the session is ALIVE again.
//
// # Errors
//
// Every error matches one of these:
//
//   - [ErrHeld]: the lock is not free, and the request does not wait.
//   - [ErrTimeout]: the wait ended without a grant.
//   - [ErrLost]: the grant has ended, or is no longer valid.
//   - [ErrSessionExpired]: the session has ended, and its locks with it.
//   - [ErrOutcomeUnknown]: the request may have taken effect.
//   - [ErrUnavailable]: the service did not answer, or has reached a limit.
//   - [ErrNotPermitted]: the client lacks a permission.
//   - [ErrInvalid]: the request is wrong, and a retry does not help.
//
// Many also match a more precise [Reason]. errors.As finds the details in an [*Error].
//
// # Layers
//
// From top to bottom, with the prefixes of their file names:
//
//   - [Client] (client, open, route) has the options and the routing table. It follows moves, and
//     merges reads and watches that span clusters.
//   - [Cluster] (cluster) is the connection to one cluster, and knows no other. It reaches its
//     Client only through two callbacks.
//   - Sessions, locks and leases (session, lock, lease), reads (read, value) and watches (watch) each
//     belong to one Cluster.
//   - Connections (conn) dial nodes, retry calls, and run the failure detector and the circuit
//     breaker. They know no routes.
//
// The packages below this one use its internal API (backend) through client/internal/backend.
package client
