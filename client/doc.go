// Package client is the Go client for the Lockstep distributed lock service.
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
// # Getting started
//
// [Open] connects to a cluster. With no options, it reads the client configuration file, falling back to the
// `lockstepd dev` cluster in ./data. A [Client] is safe for concurrent use, so most applications need only one.
//
// [Client.Do] runs a function while holding a lock. [Client.Acquire] returns a [Grant] that the caller
// must release. Use [WithWait] to limit the wait, [WithMode] to acquire a shared lock, and [Within] to
// nest one call inside another.
//
// A lock can be lost while it is held, for example during a network outage. Stop working as soon as
// the function's context (or [Grant.Context]) is canceled. A paused process may still write after it
// has lost its lock, and only the protected resource can reject that write. Send [Grant.Token] and
// [Grant.Floor] with each write, and check them with package [lockstep/client/fence].
//
// The client retries automatically across reconnects and leader changes. A retried request never takes
// effect twice.
//
// # Other features
//
//   - A [Session] holds locks and is kept alive by background heartbeats. Do and Acquire use a default
//     session. Call [Client.NewSession] to tie a group of locks to a separate session.
//   - A [Lock] is a reusable handle for one path in a session. [Locks] acquires several paths atomically.
//   - A [Lease] holds locks without a session and can be handed to another process. See [Client.AcquireLease].
//   - [Client.ListLocks] and [Client.Watch] show the current holders. Package
//     [lockstep/client/inspect] explains why a request is waiting.
//   - The election, semaphore, rwlock and barrier subpackages implement common coordination patterns.
//   - Package [lockstep/client/admin] manages cluster membership, permissions, backups and the audit log.
//   - In a federation, where paths are sharded across clusters, the client routes each request
//     automatically. Only explicit sessions need [Client.ClusterFor].
//
// # Validity
//
// A disconnected client must stop working before the cluster grants its locks to another client. To
// guarantee this, the client treats a grant as valid only for a limited time after it sent the last
// acknowledged heartbeat. This time is measured locally, so clocks do not need to be synchronized.
//
// [Grant.Held] and [Grant.HeldUntil] report whether a grant is currently valid. [Grant.Context] is
// canceled when it becomes invalid.
//
// A lost grant never becomes valid again. Even after a loss, a revocation or [Client.Close], the client
// keeps the lock until the function passed to Do returns. A lost grant from Acquire is kept until Release is
// called, so defer that call. After Close, it is kept for at most the stop margin (4s by default).
//
// Explicit sessions behave differently. If heartbeats are not acknowledged in time, the session enters
// the JEOPARDY state and its grants' contexts are canceled with [ReasonJeopardy]. The session keeps
// its locks, and the next acknowledged heartbeat makes them valid again. Once the session is ALIVE,
// call [Grant.Context] to get a new context.
//
// # Errors
//
// Use errors.Is to test an error against the following values:
//
//   - [ErrHeld]: the lock is unavailable and the request did not wait.
//   - [ErrTimeout]: the request timed out before the lock was granted.
//   - [ErrLost]: the grant is no longer valid.
//   - [ErrSessionExpired]: the session has expired or was closed.
//   - [ErrOutcomeUnknown]: the request may or may not have taken effect.
//   - [ErrUnavailable]: the cluster is unreachable or has reached a limit.
//   - [ErrNotPermitted]: the client does not have the required permission.
//   - [ErrInvalid]: the request is invalid and should not be retried.
//
// Many errors also match a more specific [Reason]. Use errors.As with an [*Error] to get the details.
package client
