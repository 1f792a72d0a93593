package lockstep.client;

import java.lang.ref.WeakReference;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.BiConsumer;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;

/**
 * A call that holds locks, from its request to its release. Subclasses acquire and release them. This class
 * decides when they are lost, and keeps them until the application has stopped using them.
 */
abstract class Holding extends Call {
    /** Tells the loop that the application can no longer close a grant. */
    static final class GrantReference extends WeakReference<Grant> {
        final Holding holding;

        GrantReference(Grant grant, Holding holding) {
            super(grant, holding.core.collectedGrants);
            this.holding = holding;
        }
    }

    static final long RELEASE_WAIT = 5 * Clock.SECOND;
    private static final long MAX_CHECK_INTERVAL = Clock.SECOND;
    /** Makes a release happen before the next grant in this JVM, as the Java memory model expects of a lock. */
    private static final AtomicLong HANDOFF_COUNT = new AtomicLong();

    // The caller may set these until it submits the call.
    long threadId = Thread.currentThread().threadId();
    Throwable site = new Throwable("the grant was acquired here");
    /** If set, the locks have no {@link Grant}, and no work relies on them. They are only lost when the server ends them. */
    boolean isManaged;

    /** Runs in the event loop after a loss, and when the release has finished. It may be null. */
    Runnable onChange;
    /** An adoption only knows its locks once it is granted. */
    volatile LockRequest request;
    volatile AcquireRecord record;
    /** How long before the locks can expire they are reported as lost. */
    volatile long margin;
    /** It is constant once the call is granted. */
    volatile LockOwner owner;

    /** Null unless the application has the grant, and it counts in metrics. */
    private volatile Metrics.Namespace metrics;
    private volatile long grantedAt;
    private final CompletableFuture<AcquireRecord.Loss> firstLoss = new CompletableFuture<>();
    private final Latch released = new Latch();
    private GrantReference grantReference;
    private EventLoop.Timer timer;
    private volatile boolean isGranted;
    private boolean isLossHandled;
    private boolean isPastMargin;
    private boolean isPastLockDelay;
    private boolean isCollected;
    private boolean isReleasing;

    Holding(ClientCore core, String routePath, LockRequest request) {
        super(core, routePath);
        this.request = request;
        this.record = new AcquireRecord(this, request);
        this.margin = request.hold > 0 ? Math.min(core.stopMargin, request.hold / 6) : core.stopMargin;
    }

    /** Moves the request forward, and finally calls {@link #grant} or {@link #fail}. */
    abstract void acquire();

    /** Releases the locks or withdraws the request, and reports whether all grants were still held. */
    abstract void release(Consumer<Boolean> report);

    /** Extends the hold limit, if there is one. */
    abstract void extend(long hold, BooleanSupplier isWanted, Reply reply);

    /** Creates the application's handle, before the call is submitted. */
    final Grant newGrant() {
        var grant = new Grant(this);
        grantReference = new GrantReference(grant, this);
        return grant;
    }

    /** It is thread-safe. */
    final boolean isOpen() {
        return isGranted && !isStopped;
    }

    /** Returns why the granted locks were lost, or null. A loss is permanent. It is thread-safe. */
    final LockLostException lossError() {
        detectLoss();
        AcquireRecord.Loss loss = firstLoss.getNow(null);
        return loss == null ? null : newLossError(loss);
    }

    /** Like {@link #lossError}, but also reports a release. */
    final LockLostException invalidError() {
        LockLostException loss = lossError();
        return loss == null && isStopped ? newLossError(new AcquireRecord.Loss("it was released", "released")) : loss;
    }

    /** It is thread-safe. */
    final boolean isValid() {
        detectLoss();
        return !firstLoss.isDone() && !isStopped;
    }

    /** Records a loss if the locks are about to expire, have ended, or the client is closed. It is thread-safe. */
    final void detectLoss() {
        if (!isOpen() || firstLoss.isDone()) {
            return;
        }
        AcquireRecord.Loss loss = findLoss();
        if (loss != null && firstLoss.complete(loss)) {
            if (record.loss == null) {
                record.loss = loss; // for reentrant calls
            }
            core.loop.post(record::notifyChanged);
        }
    }

    /** It is thread-safe. */
    final void addLossListener(Consumer<LockLostException> listener) {
        var _ = firstLoss.thenAcceptAsync(
                loss -> Log.runLogged("the loss listener for " + subject(), () -> listener.accept(newLossError(loss))),
                core.loop::runListener);
    }

    /** Called in the application's thread after the grant. The meter provider is application code, so the loop never calls it. */
    final void startMetrics(Metrics.Namespace namespace) {
        grantedAt = Clock.now();
        metrics = namespace;
        var _ = firstLoss.thenAcceptAsync(loss -> {
            if (!loss.reason().equals("closed")) {
                namespace.recordLoss();
            }
        }, core.listeners::execute);
    }

    /** Reports whether the release has finished. */
    final boolean isReleased() {
        return released.isSet();
    }

    /** Called in the application's thread after the grant. */
    final void observeHandoff() {
        HANDOFF_COUNT.get();
    }

    /** Releases the locks in the application's thread, and returns the loss if there was one. */
    final LockLostException releaseAndWait() {
        detectLoss();
        HANDOFF_COUNT.incrementAndGet();
        stop();
        if (metrics != null) {
            metrics.recordHold(Clock.since(grantedAt));
        }
        if (!released.awaitUninterruptibly(RELEASE_WAIT)) {
            Log.warnNow("the release of " + subject() + " is continuing in the background, and the lock expires if it fails", null);
        }
        return lossError();
    }

    /** Logs a warning, at most once, if the locks are lost but still keep other clients waiting. It is thread-safe. */
    final void warnIfStillHeld(BiConsumer<String, Throwable> log) {
        if (isOpen() && !isManaged && !record.heldTokens.isEmpty() && !record.hasWarned.getAndSet(true)) {
            log.accept(subject() + " was lost, but is still held because its grant is open", site);
        }
    }

    final void handleCollected() {
        isCollected = true;
        if (isValid()) {
            core.log.warn(subject() + " stays locked, because its grant was never closed", site);
        }
        wake();
    }

    /** Writes the value of one of the locks. An ephemeral value is cleared when the grant ends. */
    final void writeValue(String path, byte[] data, boolean isEphemeral, BooleanSupplier isWanted, Reply reply) {
        Json write = Json.of("path", path).put("token", record.fences.get(path).token()).put("data", data)
                .put("ephemeral", isEphemeral && data.length > 0);
        core.session(target.link).write("setValue", write, isWanted, isWanted, reply);
    }

    /** Hands the locks to the application. */
    final void grant() {
        isGranted = true;
        target.rejection = null;
        owner.addGrant(this);
        watchForLoss();
        succeed();
    }

    /** Reports whether the locks can expire before the session, whose heartbeats otherwise detect the loss. */
    boolean hasOwnExpiry() {
        return record.hold != null;
    }

    @Override
    final String subject() {
        return request.firstPath();
    }

    @Override
    final void advance() {
        if (isGranted) {
            watchForLoss();
        } else {
            acquire();
        }
    }

    @Override
    final void handleClose() {
        super.handleClose();
        wake();
    }

    @Override
    final void abort(ClientClosedException failure) {
        super.abort(failure);
        detectLoss();
        released.set();
    }

    @Override
    final void cleanUp() {
        if (isReleasing) {
            return;
        }
        isReleasing = true;
        cancelTimer();
        if (grantReference != null) {
            grantReference.clear();
        }
        if (firstLoss.isDone()) {
            handleLoss();
        }
        if (owner != null) {
            owner.remove(this);
        }
        release(wasIntact -> {
            // A grant that ended before it could expire was force-released during the work.
            if (!wasIntact && isGranted && Math.min(record.validity.getAsLong(), record.holdTimeLeft()) > 0) {
                firstLoss.complete(Objects.requireNonNullElse(record.loss, new AcquireRecord.Loss("it was force-released", "broken")));
            }
            core.remove(this);
            released.set();
            notifyChanged();
        });
    }

    private AcquireRecord.Loss findLoss() {
        long timeLeft = record.timeLeft();
        if (record.loss != null) {
            return record.loss;
        }
        if (timeLeft <= margin && !isManaged) {
            return record.holdTimeLeft() <= margin
                    ? new AcquireRecord.Loss("its hold limit was reached", "hold_expired")
                    : new AcquireRecord.Loss("it was not renewed in time (the process was paused or the cluster is unreachable)",
                            "not_extended");
        }
        return core.isClosing ? new AcquireRecord.Loss("the client is closed", "closed") : null;
    }

    private void watchForLoss() {
        detectLoss();
        if (!firstLoss.isDone()) {
            cancelTimer();
            timer = hasOwnExpiry() ? core.loop.schedule(Math.min(record.timeLeft() - margin, MAX_CHECK_INTERVAL), this::wake) : null;
            return;
        }
        handleLoss();
        if (!isPastMargin) {
            return;
        }
        // No block can have a collected grant. The server applies no lock delay after a release, so the client waits it out.
        boolean isAbandoned = isCollected && (isPastLockDelay || record.isRevoked);
        // A grant that the server has ended need not keep a closed client running.
        if (isAbandoned || (core.isClosing && record.heldTokens.isEmpty())) {
            stop();
        } else {
            warnIfStillHeld(core.log::warn);
        }
    }

    private void handleLoss() {
        if (isLossHandled) {
            return;
        }
        isLossHandled = true;
        LockLostException loss = lossError();
        if (!loss.reason().equals("closed") && !isManaged && core.warningBudget.tryTake()) {
            core.log.warn(loss.getMessage());
        }
        owner.handleLoss(this, loss);
        notifyChanged();
        cancelTimer();
        if (!isReleasing) {
            timer = core.loop.schedule(margin, this::endStopMargin);
        }
    }

    private void endStopMargin() {
        isPastMargin = true;
        wake();
        timer = core.loop.schedule(record.request.lockDelay, () -> {
            isPastLockDelay = true;
            wake();
        });
    }

    private void notifyChanged() {
        if (onChange != null) {
            onChange.run();
        }
    }

    private void cancelTimer() {
        if (timer != null) {
            timer.cancel();
        }
    }

    private LockLostException newLossError(AcquireRecord.Loss loss) {
        return new LockLostException("lock " + subject() + " is no longer safe to use, so stop the work: " + loss.detail(), loss.reason());
    }
}
