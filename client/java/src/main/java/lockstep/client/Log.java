package lockstep.client;

import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Writes the log in its own thread, so that a slow appender cannot delay heartbeats. It is thread-safe. */
final class Log {
    static final Logger LOGGER = LoggerFactory.getLogger(LockstepClient.class);
    private static final int MAX_PENDING_MESSAGES = 100_000;

    private final ThreadPoolExecutor writer = new ThreadPoolExecutor(0, 1, 1, TimeUnit.SECONDS,
            new LinkedBlockingQueue<>(MAX_PENDING_MESSAGES), Threads.factory("log"), new ThreadPoolExecutor.DiscardPolicy());

    void debug(String message) {
        if (LOGGER.isDebugEnabled()) {
            writer.execute(() -> LOGGER.debug("{}", Errors.escapeControls(message)));
        }
    }

    void info(String message) {
        writer.execute(() -> LOGGER.info("{}", Errors.escapeControls(message)));
    }

    void warn(String message) {
        warn(message, null);
    }

    void warn(String message, Throwable site) {
        writer.execute(() -> warnNow(message, site));
    }

    /** Runs application code, and logs its failure. */
    static void runLogged(String description, Runnable listener) {
        try {
            listener.run();
        } catch (Throwable error) { // Kotlin, Groovy and Lombok code can throw checked exceptions
            warnNow(description + " failed", error);
        }
    }

    /** Logs in the calling thread. */
    static void warnNow(String message, Throwable site) {
        LOGGER.warn(Errors.escapeControls(message), site);
    }
}
