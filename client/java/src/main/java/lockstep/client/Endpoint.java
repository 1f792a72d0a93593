package lockstep.client;

import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.SocketException;
import java.net.UnknownHostException;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Objects;
import java.util.function.Consumer;

/** A host and port. A DNS name may stand for several nodes, of which only some are healthy. It runs in the event loop. */
final class Endpoint {
    private static final long CACHED_ANSWER_PATIENCE = 50 * Clock.MILLISECOND;
    private static final long REFRESH_INTERVAL = 30 * Clock.SECOND;

    final String address;
    /** One for each IP address. It is never empty. */
    List<Node> nodes = List.of(new Node(this, null));
    private final Refreshed<List<InetSocketAddress>> dnsAnswer;

    Endpoint(EventLoop loop, String address) {
        this.address = address;
        this.dnsAnswer = new Refreshed<>(loop, null, this::lookUp);
    }

    /** Resolves the name before it is needed, in case DNS fails at the same time as the leader. */
    void prefetch() {
        dnsAnswer.refreshIfOlderThan(REFRESH_INTERVAL);
    }

    /** Updates the nodes' addresses. A late DNS response is kept for the next call. */
    void resolve(Runnable onResolved, Consumer<Exception> onFailure) {
        dnsAnswer.refreshThen(dnsAnswer.value() == null ? NodeSocket.RESPONSE_TIMEOUT : CACHED_ANSWER_PATIENCE, () -> {
            if (dnsAnswer.value() == null) {
                onFailure.accept(Objects.requireNonNullElse(dnsAnswer.failure(), new UnknownHostException("DNS lookup timed out")));
            } else {
                assignAddresses(dnsAnswer.value());
                onResolved.run();
            }
        });
    }

    /** Ignores addresses that cannot be dialed, such as the IPv6 address of localhost. */
    boolean isMisconfigured() {
        List<Node> reached = nodes.stream().filter(node -> !(node.failure instanceof SocketException)).toList();
        return !reached.isEmpty() && reached.stream().allMatch(Node::isMisconfigured);
    }

    private List<InetSocketAddress> lookUp() throws UnknownHostException {
        int colon = address.lastIndexOf(':');
        var found = new LinkedHashSet<InetSocketAddress>();
        for (InetAddress ip : InetAddress.getAllByName(address.substring(0, colon))) {
            found.add(new InetSocketAddress(ip, Integer.parseInt(address.substring(colon + 1))));
        }
        return List.copyOf(found);
    }

    /** Gives each address a node. A node keeps its address for as long as DNS lists it. */
    private void assignAddresses(List<InetSocketAddress> addresses) {
        var unassigned = new ArrayDeque<>(addresses);
        for (Node node : nodes) {
            unassigned.remove(node.ipAddress);
        }
        var kept = new ArrayList<Node>();
        for (Node node : nodes) {
            if (node.ipAddress != null && addresses.contains(node.ipAddress)) {
                kept.add(node);
            } else if (!unassigned.isEmpty()) {
                node.ipAddress = unassigned.remove();
                kept.add(node);
            } else {
                node.ipAddress = addresses.getFirst(); // the link may still be using it
            }
        }
        for (InetSocketAddress ipAddress : unassigned) {
            kept.add(new Node(this, ipAddress));
        }
        nodes = kept;
    }
}
