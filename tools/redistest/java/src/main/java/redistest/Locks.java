package redistest;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintWriter;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.time.Duration;
import java.time.Instant;
import java.util.concurrent.TimeUnit;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.provider.redis.spring.RedisLockProvider;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.integration.redis.util.RedisLockRegistry;
import org.springframework.integration.redis.util.RedisLockRegistry.RedisLockType;
import org.springframework.scheduling.concurrent.SimpleAsyncTaskScheduler;

/**
 * Drives Java lock libraries for subprocessLibrary in libraries_test.go. The arguments are Spring Boot
 * properties, and the prefix of a key selects the library.
 *
 * <p>There are two additions to the protocol: "extend", and an optional last argument to "take", which
 * is ShedLock's lockAtLeastFor or the time that the registry waits for the lock.
 */
@EnableAutoConfiguration
public class Locks {
    public static void main(String[] args) throws IOException {
        var connections = SpringApplication.run(Locks.class, args).getBean(RedisConnectionFactory.class);
        try (var server = new ServerSocket(0, 128, InetAddress.getByName("127.0.0.1"))) {
            System.out.println("port " + server.getLocalPort());
            while (true) {
                Socket socket = server.accept();
                new Thread(() -> serve(socket, connections)).start();
            }
        }
    }

    private static void serve(Socket socket, RedisConnectionFactory connections) {
        try (socket) {
            var requests = new BufferedReader(new InputStreamReader(socket.getInputStream()));
            var responses = new PrintWriter(socket.getOutputStream(), true);
            LibraryLock lock = null;
            for (String line = requests.readLine(); line != null; line = requests.readLine()) {
                String[] words = line.split(" ");
                if (lock == null) {
                    lock = newLock(connections, words[1], Duration.ofMillis(Long.parseLong(words[2])));
                }
                responses.println(execute(lock, words));
            }
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    private static String execute(LibraryLock lock, String[] words) {
        try {
            boolean succeeded = switch (words[0]) {
                case "take" -> lock.tryAcquire(Duration.ofMillis(words.length > 3 ? Long.parseLong(words[3]) : 0));
                case "extend" -> lock.extend(Duration.ofMillis(Long.parseLong(words[1])));
                case "free" -> {
                    lock.release();
                    yield true;
                }
                default -> throw new IllegalArgumentException(words[0]);
            };
            return succeeded ? "yes" : "no";
        } catch (InterruptedException | RuntimeException e) {
            return (e + ": " + NestedExceptionUtils.getMostSpecificCause(e)).replace('\n', ' ');
        }
    }

    private static LibraryLock newLock(RedisConnectionFactory connections, String key, Duration ttl) {
        var shedLock = new RedisLockProvider.Builder(connections);
        var registry = new RedisLockRegistry(connections, "registry", ttl.toMillis());
        return switch (key.split("[/:]")[0]) {
            case "shedlock" -> new ShedLock(shedLock.build(), key, ttl);
            case "shedlock-safe" -> new ShedLock(shedLock.safeUpdate(true).build(), key, ttl);
            case "registry" -> new RegistryLock(registry, key);
            case "registry-renewing" -> {
                registry.setRenewalTaskScheduler(new SimpleAsyncTaskScheduler());
                yield new RegistryLock(registry, key);
            }
            case "registry-pubsub" -> {
                registry.setRedisLockType(RedisLockType.PUB_SUB_LOCK);
                yield new RegistryLock(registry, key);
            }
            default -> throw new IllegalArgumentException(key);
        };
    }

    private interface LibraryLock {
        boolean tryAcquire(Duration option) throws InterruptedException;

        boolean extend(Duration ttl);

        void release();
    }

    private record RegistryLock(RedisLockRegistry registry, String key) implements LibraryLock {
        @Override
        public boolean tryAcquire(Duration waitTime) throws InterruptedException {
            return registry.obtain(key).tryLock(waitTime.toMillis(), TimeUnit.MILLISECONDS);
        }

        @Override
        public boolean extend(Duration ttl) {
            registry.renewLock(key, ttl);
            return true;
        }

        @Override
        public void release() {
            registry.obtain(key).unlock();
        }
    }

    private static final class ShedLock implements LibraryLock {
        private final LockProvider provider;
        private final String name;
        private final Duration lockAtMostFor;
        private SimpleLock held;

        ShedLock(LockProvider provider, String name, Duration lockAtMostFor) {
            this.provider = provider;
            this.name = name;
            this.lockAtMostFor = lockAtMostFor;
        }

        @Override
        public boolean tryAcquire(Duration lockAtLeastFor) {
            held = provider.lock(new LockConfiguration(Instant.now(), name, lockAtMostFor, lockAtLeastFor)).orElse(null);
            return held != null;
        }

        @Override
        public boolean extend(Duration ttl) {
            held = held.extend(ttl, Duration.ZERO).orElse(null);
            return held != null;
        }

        @Override
        public void release() {
            held.unlock();
        }
    }
}
