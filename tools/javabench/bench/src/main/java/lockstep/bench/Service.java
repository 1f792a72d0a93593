package lockstep.bench;

import java.nio.file.Path;
import lockstep.client.LockstepClient;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.ExponentialBackoffRetry;

/** Two clients of one lock service. Both have default settings and are connected to the leader. */
record Service(String name, Client first, Client second) {
    interface Client {
        /** Waits for an exclusive lock. The same thread must close the result to release it. */
        AutoCloseable acquire(String path) throws Exception;
    }

    static Service connectToLockstep(Path dataDir) {
        LockstepClient.Builder builder = LockstepClient.builder().dataDir(dataDir);
        return new Service("Lockstep", builder.build()::acquire, builder.build()::acquire);
    }

    static Service connectToZooKeeper(String address) {
        return new Service("Curator", newCuratorClient(address), newCuratorClient(address));
    }

    private static Client newCuratorClient(String address) {
        // The ensemble tracker would move the connection to a random server.
        CuratorFramework curator = CuratorFrameworkFactory.builder()
                .connectString(address).ensembleTracker(false).retryPolicy(new ExponentialBackoffRetry(1000, 3)).build();
        curator.start();
        return path -> {
            var mutex = new InterProcessMutex(curator, path);
            mutex.acquire();
            return mutex::release;
        };
    }
}
