package lockstep.client;

import java.lang.ref.ReferenceQueue;
import java.net.InetAddress;
import java.net.UnknownHostException;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.BooleanSupplier;

/** A client's event loop, sessions and calls. Methods run in the loop unless they say otherwise. */
final class ClientCore {
    /** All times are in nanoseconds. */
    record Settings(long ttl, long stopMargin, long timeout, boolean usesCircuitBreaker, String label) {}

    /** The cores whose loops are running. */
    static final Set<ClientCore> RUNNING = ConcurrentHashMap.newKeySet();
    private static final long TICK_INTERVAL = 250 * Clock.MILLISECOND;
    private static final long END_SESSION_TIMEOUT = 2 * Clock.SECOND;
    /** A tick that is this late means that the process was paused. Calls then get some time to catch up before they time out. */
    private static final long PAUSE_THRESHOLD = Clock.SECOND;
    private static final long CATCH_UP_TIME = 3 * Clock.SECOND;
    private static final long CLOSE_POLL_INTERVAL = 2 * Clock.MILLISECOND;
    private static final int MAX_HOST_LENGTH = 64;

    final long ttl;
    final long stopMargin;
    final long timeout;
    final boolean usesCircuitBreaker;
    final String hostName;
    final String label;
    final Log log = new Log();
    final ListenerPool listeners = new ListenerPool();
    final EventLoop loop;
    final Router router;
    final SendOrder sendOrder = new SendOrder();
    final Budget warningBudget = new Budget();
    final Budget conflictLookupBudget = new Budget();
    /** Limits how many waits poll the same rate limiters. */
    final Map<List<String>, RequestSlots> pollerSlots = new HashMap<>();
    /** Receives the references to grants that were garbage collected without being closed. */
    final ReferenceQueue<Grant> collectedGrants = new ReferenceQueue<>();
    /** Leases that may still be extended or released after a close, with their TTLs. It is thread-safe. */
    final Map<JobLease, Countdown> openLeases = new ConcurrentHashMap<>();
    /** It is thread-safe, so that readers can be woken even if the loop has crashed. */
    final Set<MergedWatch> watches = ConcurrentHashMap.newKeySet();
    /** Guarded by its own monitor. */
    final Map<BarrierArrivals.Key, BarrierArrivals> barrierArrivals = new HashMap<>();
    /** Completes after {@link #isClosing} is set. */
    final CompletableFuture<Void> closed = new CompletableFuture<>();
    volatile boolean isClosing;

    /** The calls that have not been cleaned up. It is thread-safe. */
    private final Set<Call> calls = ConcurrentHashMap.newKeySet();
    private final Set<Call> undecidedCalls = new LinkedHashSet<>();
    private final Map<ClusterLink, Session> sessions = new HashMap<>();
    private final Map<ClusterLink, WatchStream> watchStreams = new HashMap<>();
    private volatile boolean hasExited;
    private boolean isEndingSessions;
    private long callCount;
    private long lastTickAt = Clock.now();
    private long catchUpUntil = Clock.NEVER;

    /** Starts connecting. */
    ClientCore(ClientConfig config, Settings settings) {
        ttl = settings.ttl();
        stopMargin = settings.stopMargin();
        timeout = settings.timeout();
        usesCircuitBreaker = settings.usesCircuitBreaker();
        var loader = new Certificates.Loader(config);
        Certificates certificates = loader.call();
        loop = new EventLoop();
        router = new Router(loop, log, config, new Refreshed<>(loop, certificates, loader), () -> undecidedCalls.forEach(Call::wake));
        RUNNING.add(this);
        loop.post(router.homeLink.nodes::refreshStatusIfDue); // a new JVM is slow at its first TLS handshake, so start it now
        loop.post(this::tick);
        loop.start(this::handleExit);
        hostName = findHostName();
        label = settings.label() != null ? settings.label() : "java[" + ProcessHandle.current().pid() + "] at " + hostName;
    }

    /** Starts a call. It is thread-safe. */
    void submit(Call call) {
        calls.add(call); // before the check, so that either this thread or the closing one sees the other
        if (hasExited || (isClosing && !call.outlivesClose)) {
            calls.remove(call);
            throw new ClientClosedException();
        }
        loop.post(() -> begin(call));
    }

    void submitInLoop(Call call) {
        calls.add(call);
        begin(call);
    }

    void markDecided(Call call) {
        undecidedCalls.remove(call);
        sendOrder.dequeue(call);
    }

    void remove(Call call) {
        calls.remove(call);
        if (isClosing) {
            loop.defer(this::shutDownIfUnused);
        }
    }

    /** Returns the session for a cluster, and opens one if necessary. */
    Session session(ClusterLink link) {
        Session session = sessions.get(link);
        if (session != null && session.isStale()) {
            session.end(() -> { });
        }
        if (session == null || session.isEnded) {
            session = new Session(link, this);
            sessions.put(link, session);
        }
        return session;
    }

    WatchStream watchStream(ClusterLink link) {
        return watchStreams.computeIfAbsent(link, WatchStream::new);
    }

    /** Reports whether there are no calls, grants, members or watches. */
    boolean isIdle() {
        return calls.isEmpty() && watches.isEmpty();
    }

    /** Returns the calls whose grants are open. It is thread-safe. */
    List<Holding> holdings() {
        return calls.stream().filter(Holding.class::isInstance).map(Holding.class::cast).filter(Holding::isOpen).toList();
    }

    /** Closes the client, in the application's thread. The loop keeps the sessions alive until the last grant is closed. */
    void close() {
        isClosing = true;
        closed.complete(null);
        var notified = new Latch();
        loop.post(() -> {
            List.copyOf(calls).stream().filter(call -> call.target != null).forEach(Call::handleClose);
            List.copyOf(watches).forEach(watch -> watch.end(new ClientClosedException()));
            shutDownIfUnused();
            notified.set();
        });
        long deadline = Clock.now() + stopMargin;
        awaitCondition(deadline, () -> notified.isSet() || hasExited); // a member that is leaving releases its name then
        long thisThread = Thread.currentThread().threadId();
        for (Holding holding : holdings()) {
            awaitCondition(deadline, () -> holding.threadId == thisThread || !holding.isOpen());
        }
        awaitCondition(deadline, () -> openLeases.keySet().stream().allMatch(lease -> lease.threadId == thisThread));
        List<Holding> open = holdings().stream().filter(holding -> !holding.isManaged).toList();
        // An application server may stop the logger's class loader next, so this does not log in the background.
        open.forEach(holding -> holding.warnIfStillHeld(Log::warnNow));
        boolean canExit = open.isEmpty() && openLeases.isEmpty();
        awaitCondition(Clock.now() + END_SESSION_TIMEOUT,
                () -> hasExited || (!canExit && calls.stream().noneMatch(call -> call.isStopped)));
    }

    /** Polls in the application's thread, which keeps its interrupt status. */
    static void awaitCondition(long deadline, BooleanSupplier condition) {
        while (!condition.getAsBoolean() && Clock.now() < deadline) {
            new Latch().awaitUninterruptibly(CLOSE_POLL_INTERVAL);
        }
    }

    private void begin(Call call) {
        callCount++;
        call.number = callCount;
        call.target = new RouteTarget(router, call.routePath);
        undecidedCalls.add(call);
        if (isClosing && !call.outlivesClose) {
            call.fail(new ClientClosedException());
        } else if (!call.isStopped) {
            call.start();
            call.wake();
        }
    }

    private void tick() {
        loop.schedule(TICK_INTERVAL, this::tick);
        if (Clock.since(lastTickAt) > TICK_INTERVAL + PAUSE_THRESHOLD && Clock.since(catchUpUntil) > CATCH_UP_TIME) {
            catchUpUntil = Clock.now() + CATCH_UP_TIME;
        }
        lastTickAt = Clock.now();
        List.copyOf(undecidedCalls).forEach(lastTickAt < catchUpUntil ? Call::wake : Call::tick);
        while (collectedGrants.poll() instanceof Holding.GrantReference reference) {
            reference.holding.handleCollected();
        }
        listeners.resize();
        openLeases.values().removeIf(validity -> validity.timeLeft() == 0);
        shutDownIfUnused();
    }

    /** Ending a session also withdraws its requests and finishes its releases, so those need no waiting. */
    private void shutDownIfUnused() {
        if (!isClosing || isEndingSessions || !openLeases.isEmpty() || !calls.stream().allMatch(ClientCore::endsWithSession)) {
            return;
        }
        isEndingSessions = true;
        var pending = new HashSet<>(sessions.values());
        Runnable stopIfDone = () -> {
            if (pending.isEmpty()) {
                loop.stop();
            }
        };
        stopIfDone.run();
        for (Session session : sessions.values()) {
            session.end(() -> {
                pending.remove(session);
                stopIfDone.run();
            });
        }
        loop.schedule(END_SESSION_TIMEOUT, loop::stop);
    }

    private static boolean endsWithSession(Call call) {
        return call instanceof SessionLock && call.isStopped;
    }

    private void handleExit(Throwable crash) {
        isClosing = true;
        hasExited = true;
        closed.complete(null);
        RUNNING.remove(this);
        var error = crash == null ? new ClientClosedException() : new ClientClosedException("the client's thread has crashed: " + crash);
        calls.forEach(call -> call.abort(error));
        watches.forEach(watch -> watch.report(error));
        if (crash != null) {
            Log.LOGGER.error("the client's thread has crashed, so its locks are lost and it accepts no more calls", crash);
        }
    }

    private static String findHostName() {
        try {
            String name = InetAddress.getLocalHost().getHostName();
            return name.substring(0, Math.min(name.length(), MAX_HOST_LENGTH));
        } catch (UnknownHostException unresolved) {
            return "";
        }
    }
}
