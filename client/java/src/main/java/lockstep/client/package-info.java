/**
 * A client for the Lockstep lock service. Start with {@link lockstep.client.LockstepClient}.
 *
 * <p>A client holds its locks in one session per cluster, which a background thread keeps alive over WebSockets.
 * It never guesses which code owns a {@link lockstep.client.Grant}: nesting and releasing are explicit.
 */
package lockstep.client;
