package lockstep.client;

import java.net.InetSocketAddress;
import java.security.cert.CertificateException;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.function.Consumer;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLHandshakeException;

/** One IP address of an endpoint, and what the client knows about its health. It runs in the event loop. */
final class Node {
    private static final int TOO_OLD_ATTEMPTS = 10;

    final Set<NodeSocket> sockets = new LinkedHashSet<>();
    /** Null until the endpoint has been resolved. */
    InetSocketAddress ipAddress;
    /** Carries probes, which must not wait behind other requests. */
    Connection spareConnection;
    Exception failure;
    /** How many upgrades in a row have reached a node without the WebSocket endpoint. */
    int tooOldCount;
    boolean isProbing;
    boolean isPinging;
    long probedAt = Clock.NEVER;
    long respondedAt = Clock.NEVER;
    long pingedAt = Clock.NEVER;
    /** Set from a missed ping until a later one succeeds. */
    long bypassedAt = Clock.NEVER;
    /** The last term in which it reported being the leader, or 0. */
    long leaderTerm;

    private final Endpoint endpoint;

    Node(Endpoint endpoint, InetSocketAddress ipAddress) {
        this.endpoint = endpoint;
        this.ipAddress = ipAddress;
    }

    void resolve(Consumer<InetSocketAddress> onResolved, Consumer<Exception> onFailure) {
        endpoint.resolve(() -> onResolved.accept(ipAddress), onFailure);
    }

    void removeSocket(NodeSocket socket) {
        sockets.remove(socket);
        if (socket.error instanceof WebSocketCodec.NodeTooOldException) {
            tooOldCount++;
        }
    }

    void closeSockets(String reason) {
        for (NodeSocket socket : List.copyOf(sockets)) {
            socket.close(new NodeSocket.ClosedByClient(reason));
        }
    }

    boolean isBypassed() {
        return bypassedAt != Clock.NEVER;
    }

    /** The address may be a load balancer's, so one old node does not mean that all are old. */
    boolean mayHideNewerNode(Exception error) {
        return error instanceof WebSocketCodec.NodeTooOldException && tooOldCount < TOO_OLD_ATTEMPTS;
    }

    /** Reports whether its failure is one that a retry cannot fix. */
    boolean isMisconfigured() {
        boolean isTooOld = failure instanceof WebSocketCodec.NodeTooOldException && !mayHideNewerNode(failure);
        boolean isUntrusted = failure instanceof SSLHandshakeException && failure.getCause() instanceof CertificateException;
        return isTooOld || isUntrusted || failure instanceof ConfigException;
    }

    String describeFailure() {
        String hint = failure instanceof SSLException && !isMisconfigured()
                ? " (check that this is a node's client port, such as 7411)" : "";
        return this + ": " + Objects.requireNonNullElse(failure.getMessage(), failure.toString()) + hint;
    }

    @Override
    public String toString() {
        return endpoint.address + (endpoint.nodes.size() > 1 ? " (" + ipAddress.getAddress().getHostAddress() + ")" : "");
    }
}
