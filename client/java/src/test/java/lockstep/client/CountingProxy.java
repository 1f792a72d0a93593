package lockstep.client;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicInteger;

/** Forwards TCP connections to a cluster's node, and counts them. */
final class CountingProxy implements AutoCloseable {
    final AtomicInteger connectionCount = new AtomicInteger();
    /** Responses and events are delayed until this completes. */
    volatile CompletableFuture<Void> delivery = CompletableFuture.completedFuture(null);
    /** Requests are delayed until this completes. */
    volatile CompletableFuture<Void> submission = CompletableFuture.completedFuture(null);
    private final DevCluster cluster;
    private final ServerSocket listener = new ServerSocket(0, 1000, InetAddress.getLoopbackAddress());
    private final List<Socket> sockets = new CopyOnWriteArrayList<>();

    CountingProxy(DevCluster cluster) throws IOException {
        this.cluster = cluster;
        int nodePort = Integer.parseInt(cluster.nodeAddress().replaceAll(".*:", ""));
        var _ = DevCluster.startThread(() -> {
            while (true) {
                Socket client = listener.accept();
                connectionCount.incrementAndGet();
                var node = new Socket(InetAddress.getLoopbackAddress(), nodePort);
                sockets.add(client);
                forward(client, node, () -> submission.join());
                forward(node, client, () -> delivery.join());
            }
        });
    }

    int port() {
        return listener.getLocalPort();
    }

    LockstepClient connect() throws InterruptedException {
        return cluster.connect(cluster.builder().endpoints("127.0.0.1:" + port()).onlyEndpoints());
    }

    void resetConnections() throws IOException {
        for (Socket socket : sockets) {
            socket.close();
        }
    }

    @Override
    public void close() throws IOException {
        listener.close();
    }

    private static void forward(Socket from, Socket to, Runnable beforeWrite) {
        var _ = DevCluster.startThread(() -> {
            try (to) {
                to.setTcpNoDelay(true);
                byte[] buffer = new byte[16 << 10];
                for (int count = from.getInputStream().read(buffer); count >= 0; count = from.getInputStream().read(buffer)) {
                    beforeWrite.run();
                    to.getOutputStream().write(buffer, 0, count);
                }
                return null;
            }
        });
    }
}
