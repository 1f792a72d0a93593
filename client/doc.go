// Package client is the Go client of the Lockstep lock service.
//
// [Open] connects to a cluster. Without options it uses the machine's configuration file, or else the
// endpoints and certificates that `lockstepd dev` wrote to ./data. [Client.Do] runs a function under a lock:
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
// # Where to look
//
// `go doc lockstep/client.Client` lists the methods of a type, and `go doc lockstep/client.Client.Do` describes one.
//
//   - A [Client] keeps a few connections to the cluster and finds the leader. It retries interrupted requests so that
//     each takes effect exactly once. One client serves all goroutines of a program. It also lists and watches locks.
//   - A [Grant] is one acquisition of a lock. [Client.Acquire] returns one, and a [LockOption] sets its mode or a limit.
//   - A [Session] holds locks for as long as background heartbeats keep it alive. Do and Acquire use one that the
//     client keeps. [Client.NewSession] opens another, for locks that must live and die together.
//   - A [Lock] is a session's handle on a path, and [Locks] is one on several paths.
//   - A [Lease] holds locks without a session, for whoever knows its secret. [Client.AcquireLease] returns one.
//   - Package [lockstep/client/admin] has the calls of operators.
//
// The packages election, semaphore, rwlock and barrier, below this one, are recipes that are made of locks.
//
// # Validity
//
// A client that loses its connection must stop acting before the service gives its locks to
// somebody else. The client therefore treats a grant as valid only for a limited time after it sent
// the last acknowledged heartbeat. It measures this time on its own clocks; no clocks need to be
// synchronised.
//
// [Grant.Held] and [Grant.HeldUntil] report the validity at the moment of the call. [Grant.Context]
// ends when the validity ends. A process that is suspended between the check and the write is
// protected only by fencing: pass [Grant.Token] and [Grant.Floor] to the resource, and check them
// there with package lockstep/client/fence.
//
// When the validity of a session ends, the session is in JEOPARDY. The client must not act, but it
// keeps its locks during the grace period, and the next acknowledged heartbeat makes them valid
// again. A context that has ended stays ended: call [Grant.Context] for a new one once the session
// is ALIVE again.
//
// # Errors
//
// Every error is one of [ErrHeld], [ErrTimeout], [ErrLost], [ErrSessionExpired], [ErrOutcomeUnknown],
// [ErrUnavailable], [ErrNotPermitted] and [ErrInvalid], and many have a [Reason]. errors.Is finds both, and
// errors.As finds the details in an [*Error].
package client
