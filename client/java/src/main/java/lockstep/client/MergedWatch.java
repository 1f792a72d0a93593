package lockstep.client;

import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashSet;
import java.util.Iterator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;

/**
 * Merges the watches of all clusters that own part of a scope, and restarts with new listings when one ends. An unreachable
 * cluster delays only its own part of the listing, and the CURRENT event. Methods run in the event loop unless they say otherwise.
 */
final class MergedWatch {
    private static final int MAX_READY_EVENTS = 256;
    private static final long ROUTE_CHECK_INTERVAL = Clock.SECOND;
    /** Restarts in a row. A move needs one or two. */
    private static final int RESTARTS_UNTIL_UNCONFIRMED = 5;

    /** Called in any thread when the reader has something to read. */
    volatile Runnable onReady = () -> { };

    private final ClientCore core;
    private final RoutingTable.Scope scope;
    private final boolean listsHolders;

    // Shared with the reader. The semaphore counts the events.
    private final Queue<WatchEvent> readyEvents = new ConcurrentLinkedQueue<>();
    private final Semaphore readyCount = new Semaphore(0);
    private final AtomicBoolean isFull = new AtomicBoolean();
    private final AtomicReference<LockstepException> endError = new AtomicReference<>();

    private final Map<ClusterLink, ClusterWatch> watches = new LinkedHashMap<>();
    private final Set<ClusterLink> listedLinks = new HashSet<>();
    private final Set<ClusterLink> confirmedLinks = new HashSet<>();
    private int restartCount;
    private boolean isAwake;
    private boolean isRestarting;
    private boolean isRouteCheckScheduled;

    private MergedWatch(ClientCore core, RoutingTable.Scope scope, boolean listsHolders) {
        this.core = core;
        this.scope = scope;
        this.listsHolders = listsHolders;
    }

    /** Called in the application's thread. With {@code listsHolders}, the listing of a single lock has a GRANTED event for each holder. */
    static MergedWatch start(ClientCore core, RoutingTable.Scope scope, boolean listsHolders) {
        var watch = new MergedWatch(core, scope, listsHolders);
        core.watches.add(watch); // before the check, so that either this thread or the closing one sees the other
        if (core.isClosing) {
            core.watches.remove(watch);
            throw new ClientClosedException();
        }
        core.loop.post(watch::wake);
        return watch;
    }

    /** Returns null after the timeout. Called in the reader's thread. */
    WatchEvent poll(long timeout) throws InterruptedException {
        resumeIfDrained();
        return readyCount.tryAcquire(timeout, TimeUnit.NANOSECONDS) ? takeReadyEvent() : null;
    }

    /** Like {@link #poll}, but never waits. */
    WatchEvent pollNow() {
        resumeIfDrained();
        return readyCount.tryAcquire() ? takeReadyEvent() : null;
    }

    /** It is thread-safe. */
    void close() {
        var error = new ClientClosedException("the watch is closed");
        endError.set(error);
        readyCount.release();
        core.loop.post(() -> end(error));
    }

    /** Makes the reader fail. It is thread-safe. */
    void report(LockstepException error) {
        if (endError.compareAndSet(null, error)) {
            readyCount.release();
            onReady.run();
        }
    }

    void end(LockstepException error) {
        report(error);
        core.watches.remove(this);
        unsubscribe();
    }

    private void resumeIfDrained() {
        if (readyEvents.isEmpty() && isFull.getAndSet(false)) {
            core.loop.post(this::wake);
        }
    }

    private WatchEvent takeReadyEvent() {
        WatchEvent event = endError.get() instanceof ClientClosedException ? null : readyEvents.poll();
        if (event == null) {
            readyCount.release();
            throw Errors.copy(endError.get(), endError.get() instanceof ClientClosedException ? "" : scope.path() + ": ");
        }
        return event;
    }

    private void wake() {
        if (!isAwake) {
            isAwake = true;
            core.loop.defer(this::advance);
        }
    }

    private void advance() {
        isAwake = false;
        if (endError.get() != null || isRestarting) {
            return;
        }
        if (watches.isEmpty()) {
            core.router.linksFor(scope).forEach(link -> watches.put(link, new ClusterWatch(core.watchStream(link), scope, this::wake)));
        }
        collectListings();
        if (!forwardEvents()) {
            return;
        }
        if (mustRestart()) {
            restart();
            return;
        }
        for (ClusterWatch watch : watches.values()) {
            if (watch.events.isEmpty()) {
                watch.stream.add(watch);
            }
        }
        if (!isRouteCheckScheduled && (core.router.hasTable() || listedLinks.isEmpty())) {
            isRouteCheckScheduled = true;
            core.loop.schedule(ROUTE_CHECK_INTERVAL, () -> {
                isRouteCheckScheduled = false;
                wake();
            });
        }
    }

    /** Returns false if the reader must catch up first. */
    private boolean forwardEvents() {
        for (Map.Entry<ClusterLink, ClusterWatch> entry : watches.entrySet()) {
            ClusterWatch watch = entry.getValue();
            while (!watch.events.isEmpty() && (listedLinks.contains(entry.getKey()) || watch.listing == null)) {
                if (isReaderBehind()) {
                    return false;
                }
                forward(entry.getKey(), watch.events.remove());
            }
        }
        return !isReaderBehind();
    }

    private boolean isReaderBehind() {
        if (readyCount.availablePermits() < MAX_READY_EVENTS) {
            return false;
        }
        isFull.set(true); // before the second check, so that either this thread or the reader sees the other
        return readyCount.availablePermits() >= MAX_READY_EVENTS;
    }

    private void collectListings() {
        if (listedLinks.size() == watches.size()) {
            return;
        }
        List<ClusterLink> listed = watches.keySet().stream().filter(link -> watches.get(link).listing != null).toList();
        List<ClusterWatch.Listing> added = listed.stream().filter(link -> !listedLinks.contains(link))
                .map(link -> watches.get(link).listing).toList();
        if (added.isEmpty() || !watches.values().stream().allMatch(watch -> watch.listing != null || watch.isUnconfirmed)) {
            return;
        }
        added.stream().map(ClusterWatch.Listing::table).filter(Objects::nonNull).forEach(table -> core.router.adoptIfNewer(table, false));
        boolean isComplete = listed.size() == watches.size();
        List<RoutingTable> tables = listed.stream().map(link -> watches.get(link).listing.table()).toList();
        if (isComplete && !RoutingTable.isCoveredExactlyOnce(scope, tables)) {
            tables.forEach(core.router::adoptIfNamespaceIsNew);
            return;
        }
        if (listedLinks.isEmpty()) {
            publishStatus(WatchEvent.Kind.RESET, "");
        }
        added.stream().flatMap(listing -> listing.locks().stream()).sorted(Comparator.comparing(WatchEvent::path)).forEach(this::publish);
        if (listsHolders) {
            added.forEach(listing -> listing.holderTokens().forEach(token -> publish(WatchEvent.granted(scope.path(), token))));
        }
        if (isComplete) {
            publishStatus(WatchEvent.Kind.CURRENT, "");
        }
        listed.forEach(link -> watches.get(link).forgetListedLocks());
        listedLinks.addAll(listed);
        restartCount = 0;
    }

    private void forward(ClusterLink link, WatchEvent event) {
        if (event.kind() == WatchEvent.Kind.CONFIRMED) {
            confirmedLinks.add(link);
            if (confirmedLinks.size() == watches.size()) {
                confirmedLinks.clear();
                publish(event);
            }
        } else if (event.kind() == WatchEvent.Kind.UNCONFIRMED) {
            confirmedLinks.clear();
            publishStatus(event.kind(), link.isFederated ? "cluster " + link.cluster + " is not responding" : "");
        } else {
            publish(event);
        }
    }

    private void publishStatus(WatchEvent.Kind kind, String reason) {
        publish(WatchEvent.status(kind, scope.path(), reason));
    }

    private void publish(WatchEvent event) {
        readyEvents.add(event);
        readyCount.release();
        onReady.run();
    }

    private boolean mustRestart() {
        boolean isUncovered = listedLinks.size() < watches.size() && watches.values().stream().allMatch(watch -> watch.listing != null);
        // An unreachable cluster cannot report that its paths have moved.
        boolean isStalled = watches.keySet().stream().anyMatch(link -> link.breaker.isStalled());
        return isUncovered || watches.values().stream().anyMatch(watch -> watch.error != null)
                || (isStalled && !core.router.linksFor(scope).equals(watches.keySet()));
    }

    private void restart() {
        var movedLinks = new ArrayList<ClusterLink>();
        for (Map.Entry<ClusterLink, ClusterWatch> entry : watches.entrySet()) {
            LockstepException error = entry.getValue().error;
            if (error != null && Errors.isMove(error)) {
                movedLinks.add(entry.getKey());
            } else if (error != null && !(error instanceof UnavailableException)) {
                end(error);
                return;
            }
        }
        unsubscribe();
        restartCount++;
        isRestarting = true;
        refreshRoutesAndResume(movedLinks.iterator());
    }

    private void refreshRoutesAndResume(Iterator<ClusterLink> movedLinks) {
        if (movedLinks.hasNext()) {
            ClusterLink link = movedLinks.next();
            core.router.fetchTable(link, /* replace= */ true, _ -> {
                if (restartCount > 2) {
                    core.router.refreshFromOthers(link);
                }
                refreshRoutesAndResume(movedLinks);
            });
            return;
        }
        core.router.backOff(restartCount, () -> {
            if (restartCount == RESTARTS_UNTIL_UNCONFIRMED) {
                publishStatus(WatchEvent.Kind.UNCONFIRMED, "some paths are not served by any cluster");
            }
            isRestarting = false;
            wake();
        });
    }

    private void unsubscribe() {
        watches.values().forEach(watch -> watch.stream.remove(watch));
        watches.clear();
        listedLinks.clear();
        confirmedLinks.clear();
    }
}
