package metrics

import (
	"fmt"
	"reflect"
	"strings"
	"unicode"

	"github.com/prometheus/client_golang/prometheus"

	"lockstep/api/lockpath"
	"lockstep/engine"
	"lockstep/nodes"
	"lockstep/nodes/group/replica"
)

// leaderMetrics records metrics for entries applied while this node is the leader. Its maps are only
// accessed by the apply goroutine.
type leaderMetrics struct {
	commitDuration, commandsPerEntry, lockHandoffDuration prometheus.Observer
	commandsApplied                                       counterCache[reflect.Type]
	commandsRejected                                      counterCache[engine.Reason]
	leasesEnded                                           counterCache[engine.EndReason]
	staleTokenRejections                                  *prometheus.CounterVec
	countersByEventKind                                   map[engine.EventKind]prometheus.Counter
	acquireDuration, holdDuration, queueLength            *prometheus.HistogramVec
	waitsFailed, grantsEnded                              *prometheus.CounterVec
	leasesExpired                                         *prometheus.CounterVec
	tryLocksRejected                                      *prometheus.CounterVec
	rateLimitDecisions, jobRunsEnded                      *prometheus.CounterVec
	lastJobFailureTime                                    *prometheus.GaugeVec
	alertIgnoredPaths                                     engine.IgnoredPaths
	namespaceLabels                                       *namespaceLabels
	metricsByNamespace                                    map[string]*namespaceMetrics
}

var _ nodes.MetricsObserver = (*Metrics)(nil)

func newLeaderMetrics(m *Metrics) leaderMetrics {
	sessions := m.registerCounter("lockstep_sessions_ended_total",
		"Total number of sessions closed by the client (`ended`) or timed out (`expired`).",
		"reason")
	l := leaderMetrics{
		commitDuration: m.registerHistogram("lockstep_commit_duration_seconds",
			"Latency from sealing a command batch to applying it on the leader.", latencyBuckets).WithLabelValues(),
		commandsPerEntry: m.registerHistogram("lockstep_commit_commands",
			"Number of commands per committed log entry.", prometheus.ExponentialBuckets(1, 2, 11)).WithLabelValues(),
		lockHandoffDuration: m.registerHistogram("lockstep_handoff_duration_seconds",
			"Latency from sealing the batch that releases a lock to granting it to the next waiter.", latencyBuckets).WithLabelValues(),
		commandsApplied: newCounterCache(m.registerCounter("lockstep_commands_total",
			"Total number of commands applied by the leader.", "command"), commandLabel),
		commandsRejected: newCounterCache(m.registerCounter("lockstep_rejections_total",
			"Total number of commands rejected by the leader.", "reason"), reasonLabel[engine.Reason]),
		staleTokenRejections: m.registerCounter("lockstep_rejected_tokens_total",
			"Total number of requests rejected because of a stale fencing token.", "command"),
		countersByEventKind: map[engine.EventKind]prometheus.Counter{
			engine.EventLeadershipBegan: m.registerCounter("lockstep_leaderships_total",
				"Number of times this node became leader.").WithLabelValues(),
			engine.EventSessionOpened: m.registerCounter("lockstep_sessions_opened_total", "Total number of sessions opened.").WithLabelValues(),
			engine.EventSessionJeopardy: m.registerCounter("lockstep_sessions_jeopardy_total",
				"Number of times a session entered jeopardy because of missed heartbeats.").WithLabelValues(),
			engine.EventSessionExpired: sessions.WithLabelValues("expired"),
			engine.EventSessionEnded:   sessions.WithLabelValues("ended"),
		},
		acquireDuration: m.registerHistogram("lockstep_acquire_duration_seconds",
			"Time taken to acquire a lock, including time in the queue.", waitAndHoldBuckets, namespaceLabelName),
		holdDuration: m.registerHistogram("lockstep_hold_duration_seconds",
			"Time a lock was held, measured from its grant or last mode conversion.", waitAndHoldBuckets, namespaceLabelName),
		queueLength: m.registerHistogram("lockstep_queue_length",
			"Lock queue length, sampled each time a request is queued.", prometheus.ExponentialBuckets(1, 2, 15), namespaceLabelName),
		waitsFailed: m.registerCounter("lockstep_waits_failed_total",
			"Total number of waits that failed to acquire the lock, by reason, such as `wait_timed_out`.", namespaceLabelName, "reason"),
		grantsEnded: m.registerCounter("lockstep_grants_ended_total",
			"Total number of grants ended, by reason, such as `released` or `session_expired`.", namespaceLabelName, "reason"),
		leasesEnded: newCounterCache(m.registerCounter("lockstep_lease_grants_ended_total",
			"Total number of lease grants ended, by reason: `released`, `hold_expired` (TTL elapsed), `abandoned` or `broken`.", "reason"),
			reasonLabel[engine.EndReason]),
		leasesExpired: m.registerCounter("lockstep_leases_expired_total",
			"Total number of expired lease grants and Redis keys, excluding paths in `alerts.ignore`.", namespaceLabelName),
		tryLocksRejected: m.registerCounter("lockstep_attempts_rejected_total",
			"Total number of non-blocking attempts (try-lock, lease, Terraform, Redis) rejected because the lock was held.", namespaceLabelName),
		rateLimitDecisions: m.registerCounter("lockstep_rate_limit_decisions_total",
			"Total number of rate limit decisions: `allowed`, `denied` or `queued`. Each poll by a waiter is counted.",
			namespaceLabelName, "decision"),
		jobRunsEnded: m.registerCounter("lockstep_runs_ended_total",
			"Total number of run attempts by outcome: `succeeded`, `failed` or `unfinished`. Outcomes reported late are counted again.",
			namespaceLabelName,
			"outcome"),
		lastJobFailureTime: m.registerGauge("lockstep_last_failed_run_timestamp_seconds",
			"Unix time of the last failed or unfinished run recorded by this leader.", namespaceLabelName),
		alertIgnoredPaths:  m.alertIgnoredPaths,
		namespaceLabels:    &namespaceLabels{labeledNamespaces: map[string]bool{}},
		metricsByNamespace: map[string]*namespaceMetrics{},
	}
	for _, command := range []string{"release", "convert", "set_value"} {
		l.staleTokenRejections.WithLabelValues(command) // Prometheus misses the first increase of a series that did not exist
	}
	for _, reason := range []engine.EndReason{engine.EndReleased, engine.EndHoldExpired, engine.EndAbandoned, engine.EndBroken} {
		l.leasesEnded.get(reason)
	}
	return l
}

// ObserveLeaderApply implements nodes.MetricsObserver.
func (m *Metrics) ObserveLeaderApply(_ *engine.Engine, a *replica.AppliedEntry, now engine.LogTime) {
	l := &m.leaderMetrics
	sealedAt := a.Entry.Time
	if sealedAt == 0 {
		sealedAt = now // the entry was not timestamped by this leader
	} else {
		l.commitDuration.Observe(secondsBetween(sealedAt, now))
	}
	l.commandsPerEntry.Observe(float64(len(a.Entry.Commands)))
	for i, c := range a.Entry.Commands {
		l.recordCommand(c, a.Outcome.Results[i])
	}
	for i := range a.Outcome.RunChanges {
		l.recordJobRunEnd(&a.Outcome.RunChanges[i])
	}
	for i := range a.Outcome.Events {
		ev := &a.Outcome.Events[i]
		if ev.IsAdditionalLock {
			continue // count a multi-lock wait only once
		}
		l.recordEvent(ev, sealedAt, now)
		if ev.Kind == engine.EventQueued && ev.Command != 0 { // lease requests are retried, but only queued once
			if r, ok := a.Outcome.Results[ev.Command-1].(*engine.Leased); ok {
				l.metricsForPath(ev.Path).queueLength.Observe(float64(r.WaitersAhead) + 1)
			}
		}
	}
}

// RecordFailedTryLock implements serve.RequestMeter.
func (m *Metrics) RecordFailedTryLock(path string) {
	m.leaderMetrics.tryLocksRejected.WithLabelValues(m.leaderMetrics.namespaceLabels.labelFor(lockpath.Namespace(path))).Inc()
}

func (l *leaderMetrics) recordCommand(c engine.Command, result engine.Result) {
	t := reflect.TypeOf(c)
	l.commandsApplied.get(t).Inc()
	switch r := result.(type) {
	case *engine.Queued:
		l.metricsForPath(commandLockPath(c)).queueLength.Observe(float64(r.WaitersAhead) + 1)
	case *engine.RateDecision:
		l.recordRateLimitDecision(c.(*engine.TakePermits), r)
	case *engine.Rejected:
		l.commandsRejected.get(r.Reason).Inc()
		if r.Reason == engine.ReasonNotHolder {
			l.staleTokenRejections.WithLabelValues(commandLabel(t)).Inc()
		}
	}
}

// recordEvent records metrics for an event. sealedAt is the log time at which its batch was sealed.
func (l *leaderMetrics) recordEvent(ev *engine.Event, sealedAt, now engine.LogTime) {
	switch ev.Kind { //nolint:exhaustive // other events only increment a counter, if any
	case engine.EventGranted:
		start := sealedAt
		if ev.Waiter != 0 {
			start = ev.StartedAt
			l.lockHandoffDuration.Observe(secondsBetween(sealedAt, now))
		}
		l.metricsForPath(ev.Path).acquireDuration.Observe(secondsBetween(start, now))
	case engine.EventGrantEnded:
		n := l.metricsForPath(ev.Path)
		n.holdDuration.Observe(secondsBetween(ev.StartedAt, ev.Time))
		n.grantsEnded.get(ev.Reason).Inc()
		if ev.Client != nil && ev.Client.IsLease {
			l.leasesEnded.get(ev.Reason).Inc()
			if ev.Reason == engine.EndHoldExpired && !l.alertIgnoredPaths.Contains(ev.Path) {
				n.leasesExpired.Inc()
			}
		}
	case engine.EventWaitEnded:
		l.metricsForPath(ev.Path).waitsFailed.get(ev.Reason).Inc()
	default:
		if c := l.countersByEventKind[ev.Kind]; c != nil {
			c.Inc()
		}
	}
}

func secondsBetween(from, to engine.LogTime) float64 { return max(0, to.Sub(from).Seconds()) }

// counterCache caches counters by key to avoid vector lookups. labelForKey returns the value of the
// last label.
type counterCache[K comparable] struct {
	vector        *prometheus.CounterVec
	labelForKey   func(K) string
	countersByKey map[K]prometheus.Counter
}

func newCounterCache[K comparable](vector *prometheus.CounterVec, labelForKey func(K) string) counterCache[K] {
	return counterCache[K]{vector, labelForKey, map[K]prometheus.Counter{}}
}

func (c counterCache[K]) get(key K) prometheus.Counter {
	if c.countersByKey[key] == nil {
		c.countersByKey[key] = c.vector.WithLabelValues(c.labelForKey(key))
	}
	return c.countersByKey[key]
}

// commandLabel returns the name of a command's type, such as "set_value".
func commandLabel(command reflect.Type) string {
	var b strings.Builder
	for i, r := range command.Elem().Name() {
		if unicode.IsUpper(r) && i > 0 {
			b.WriteByte('_')
		}
		b.WriteRune(unicode.ToLower(r))
	}
	return b.String()
}

func reasonLabel[R fmt.Stringer](reason R) string {
	return strings.NewReplacer(" ", "_", "-", "").Replace(reason.String())
}
