/**
 * A client for the Lockstep lock service. Start with {@link lockstep.client.LockstepClient}.
 *
 * <p>Each acquisition is a separate lease on the HTTP API. The client has no session, so it offers no
 * deadlock detection, watches or nesting, and does not order the requests of different threads.
 */
package lockstep.client;
