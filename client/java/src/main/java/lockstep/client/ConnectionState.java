package lockstep.client;

/** Whether the cluster is serving a client. Use it for readiness checks, and never to decide whether you hold a lock. */
public enum ConnectionState {
    /** The client has not reached the cluster yet, and has been trying for less than 3 seconds. */
    CONNECTING,
    /** The cluster has a quorum and accepts the client's credentials. */
    CONNECTED,
    /** The cluster has not served a check for 3 seconds, or has rejected the client. */
    DISCONNECTED,
    /** The application has closed the client. */
    CLOSED,
}
