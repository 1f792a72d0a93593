package lockstep.client;

import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;

/**
 * Carries all watches of a cluster on one socket, and resumes them after a reconnect. It runs in the event loop.
 *
 * <p>A watch that cannot join a running topic, because it needs a listing or older events, starts another one.
 * The two are merged as soon as that has started.
 */
final class WatchStream {
    /** Confirmations also keep proxies from closing the socket. */
    private static final long CONFIRM_INTERVAL = 3 * Clock.SECOND;
    private static final long STREAM_TIMEOUT = 6 * Clock.SECOND;

    private final ClusterLink link;
    /** The topic is null while a watch is not on the server. */
    private final Map<ClusterWatch, WatchTopic> topicsByWatch = new LinkedHashMap<>();
    private WatchSocket socket;
    private int failureCount;

    WatchStream(ClusterLink link) {
        this.link = link;
    }

    void add(ClusterWatch watch) {
        if (topicsByWatch.containsKey(watch)) {
            return;
        }
        topicsByWatch.put(watch, null);
        if (socket != null) {
            socket.unstarted.add(watch);
            socket.wake();
        }
        if (!link.isWatching) {
            link.isWatching = true;
            link.loop.defer(this::connect);
        }
    }

    void remove(ClusterWatch watch) {
        WatchTopic topic = topicsByWatch.remove(watch);
        if (socket == null) {
            return;
        }
        socket.unstarted.remove(watch);
        if (topic != null && topic.watches.remove(watch) && topic.watches.isEmpty()) {
            socket.stopTopic(topic);
        }
    }

    private void connect() {
        link.isWatching = !topicsByWatch.isEmpty();
        if (!link.isWatching) {
            return;
        }
        var opened = new WatchSocket();
        link.open(opened, () -> {
            socket = opened;
            socket.onSilence = _ -> { }; // a listing can be slow
            socket.unstarted.addAll(topicsByWatch.keySet());
            socket.keepRunning();
        }, this::handleFailure);
    }

    private void handleFailure(LockstepException error) {
        if (error instanceof UnavailableException) {
            reportUnconfirmed();
        } else {
            List.copyOf(topicsByWatch.keySet()).forEach(watch -> watch.fail(error));
        }
        failureCount++;
        link.backOff(failureCount, this::connect);
    }

    private void reportUnconfirmed() {
        List.copyOf(topicsByWatch.keySet()).forEach(watch -> watch.reportConfirmation(false));
    }

    /** Holds everything that ends with one socket. */
    private final class WatchSocket extends NodeSocket {
        final Set<ClusterWatch> unstarted = new LinkedHashSet<>();
        private final Map<Long, WatchTopic> topics = new HashMap<>();
        private final Map<RoutingTable.Scope, WatchTopic> running = new HashMap<>();
        private final Map<RoutingTable.Scope, WatchTopic> starting = new HashMap<>();
        /** These are started again with the next periodic confirmation. */
        private final List<ClusterWatch> postponed = new ArrayList<>();
        private final List<ClusterWatch> neverConfirmed = new ArrayList<>();
        /** The watches that the pending confirmation covers, or null if there is none. */
        private List<ClusterWatch> confirming;
        /** The last topic that the pending confirmation covers. A watch that has moved to a later one may still be behind. */
        private long confirmingThrough;
        private long lastNumber;
        private long nextConfirmAt;
        private boolean isAwake;

        WatchSocket() {
            super(link, "/lockstep.v1.Stream/Watches");
            timeout = STREAM_TIMEOUT;
        }

        void keepRunning() {
            if (error == null) {
                link.connect(_ -> { }, _ -> { }); // its keepalives detect an unresponsive node
                link.loop.schedule(TICK_INTERVAL, this::keepRunning);
                wake();
            }
        }

        void wake() {
            if (!isAwake) {
                isAwake = true;
                link.loop.defer(this::advance);
            }
        }

        void stopTopic(WatchTopic topic) {
            forgetTopic(topic);
            send(Json.of("stop", Json.of("watch", topic.number)));
        }

        @Override
        void close(Exception cause) {
            if (error != null) {
                return;
            }
            super.close(cause);
            socket = null;
            topicsByWatch.replaceAll((_, _) -> null);
            handleFailure(link.classifyClose(this));
        }

        @Override
        void handleWelcome() {
            wake();
        }

        @Override
        boolean isResponseDue() {
            return confirming != null;
        }

        @Override
        void handleOversized(Json frame, String detail) {
            handleFrame(Json.of("watch", frame.body().number("watch"))
                    .put("ended", Json.of("reason", "REASON_INVALID").put("detail", detail)));
        }

        @Override
        void handleFrame(Json frame) {
            WatchTopic topic = topics.get(frame.number("watch"));
            if (frame.has("confirmed") || frame.has("unconfirmed")) {
                applyConfirmation(frame);
            } else if (topic != null && frame.has("events")) {
                topic.addEvents(frame.child("events"));
            } else if (topic != null && frame.has("ended")) {
                endTopic(topic, frame.child("ended"));
            } else if (topic != null) {
                if (frame.has("listing")) {
                    topic.addPage(frame.child("listing"), NodeSelector.epochOf(welcome));
                }
                if (!topic.needsListing && starting.remove(topic.scope, topic)) {
                    mergeTopic(topic);
                }
            }
        }

        private void advance() {
            isAwake = false;
            if (error == null && topicsByWatch.isEmpty() && Clock.now() >= nextConfirmAt) {
                close(new ClosedByClient("no watches are left"));
            } else if (error == null && welcome != null) {
                startWatches();
                confirmIfDue();
            }
        }

        private void startWatches() {
            var groups = new LinkedHashMap<RoutingTable.Scope, List<ClusterWatch>>();
            // Running watches go first, so that a limit never rejects them.
            for (ClusterWatch watch : unstarted.stream().sorted(Comparator.comparing(watch -> watch.listing == null)).toList()) {
                if (watch.listing != null && !watch.epoch.equals(NodeSelector.epochOf(welcome))) {
                    watch.fail(new UnavailableException("the cluster was restored, which invalidates positions", ""));
                } else if (!starting.containsKey(watch.scope)) {
                    groups.computeIfAbsent(watch.scope, _ -> new ArrayList<>()).add(watch);
                }
            }
            groups.forEach(this::startTopic);
        }

        private void startTopic(RoutingTable.Scope scope, List<ClusterWatch> watches) {
            List<ClusterWatch> resuming = watches.stream().filter(watch -> watch.listing != null).toList();
            lastNumber++;
            var topic = new WatchTopic(lastNumber, scope,
                    resuming.stream().map(watch -> watch.resumeAfter).min(Position::compareTo).orElse(null));
            topics.put(topic.number, topic);
            starting.put(scope, topic);
            for (ClusterWatch watch : resuming.isEmpty() ? watches : resuming) {
                unstarted.remove(watch);
                attach(watch, topic);
                neverConfirmed.add(watch);
            }
            send(topic.buildRequest());
        }

        private void attach(ClusterWatch watch, WatchTopic topic) {
            topicsByWatch.put(watch, topic);
            topic.watches.add(watch);
        }

        private void confirmIfDue() {
            boolean isPeriodic = Clock.now() >= nextConfirmAt;
            if (confirming != null || (!isPeriodic && neverConfirmed.isEmpty())) {
                return;
            }
            confirming = isPeriodic ? topicsByWatch.keySet().stream().filter(this::isOnServer).toList() : List.copyOf(neverConfirmed);
            confirmingThrough = lastNumber;
            neverConfirmed.clear();
            if (isPeriodic) {
                postponed.stream().filter(watch -> topicsByWatch.containsKey(watch) && !isOnServer(watch)).forEach(unstarted::add);
                postponed.clear();
                nextConfirmAt = Clock.now() + CONFIRM_INTERVAL;
            }
            waitingSince = Clock.now();
            send(Json.of("confirm", Json.object()));
        }

        private boolean isOnServer(ClusterWatch watch) {
            return topicsByWatch.get(watch) != null;
        }

        private void applyConfirmation(Json frame) {
            List<ClusterWatch> covered = Objects.requireNonNullElse(confirming, List.of());
            confirming = null;
            wake();
            if (frame.has("confirmed")) {
                failureCount = 0;
                covered.stream().filter(watch -> isOnServer(watch) && watch.listing != null)
                        .filter(watch -> topicsByWatch.get(watch).number <= confirmingThrough)
                        .forEach(watch -> watch.reportConfirmation(true));
                return;
            }
            LockstepException problem = Errors.fromProblem(frame.child("unconfirmed"));
            if (Errors.isBusy(problem)) {
                reportUnconfirmed();
            } else {
                close(new UnavailableException(problem.getMessage(), problem.reason())); // another node may be up to date
            }
        }

        /** Keeps the topic that is further behind, because its future events include everything that the other's watches need. */
        private void mergeTopic(WatchTopic started) {
            wake();
            WatchTopic other = running.putIfAbsent(started.scope, started);
            if (other == null) {
                return;
            }
            WatchTopic kept = other.position.isAfter(started.position) ? started : other;
            WatchTopic stopped = kept == started ? other : started;
            stopTopic(stopped);
            running.put(kept.scope, kept);
            stopped.watches.forEach(watch -> attach(watch, kept));
        }

        private void forgetTopic(WatchTopic topic) {
            topics.remove(topic.number);
            running.remove(topic.scope, topic);
            starting.remove(topic.scope, topic);
            wake();
        }

        private void endTopic(WatchTopic topic, Json ended) {
            forgetTopic(topic);
            String reason = ended.enumName("reason", "REASON_");
            Position oldest = Position.parse(ended.child("oldestPosition"));
            for (ClusterWatch watch : topic.watches) {
                topicsByWatch.put(watch, null);
                boolean isStillInHistory = !oldest.isAfter(watch.resumeAfter) && watch.resumeAfter.isAfter(topic.position);
                if (reason.equals("too_slow") || (reason.equals("history_gone") && isStillInHistory)) {
                    unstarted.add(watch);
                } else if (reason.equals("quota") && watch.listing != null) { // the node may still count those of the previous socket
                    postponed.add(watch);
                    watch.reportConfirmation(false);
                } else if (Set.of("invalid", "forbidden", "quota", "moved").contains(reason)) {
                    watch.fail(Errors.fromReason(ended.text("detail"), reason));
                } else {
                    watch.fail(new UnavailableException(ended.text("detail"), reason));
                }
            }
        }
    }
}
