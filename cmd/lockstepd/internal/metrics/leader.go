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
	commits, batches, handoffs prometheus.Observer
	commands                   counts[reflect.Type]
	rejections                 counts[engine.Reason]
	leasesEnded                counts[engine.EndReason]
	stale                      *prometheus.CounterVec
	events                     map[engine.EventKind]prometheus.Counter
	acquired, held, queued     *prometheus.HistogramVec
	waitsFailed, grantsEnded   *prometheus.CounterVec
	leasesExpired              *prometheus.CounterVec
	attemptsRejected           *prometheus.CounterVec
	rateDecisions, runsEnded   *prometheus.CounterVec
	lastFailedRun              *prometheus.GaugeVec
	ignore                     engine.IgnoredPaths
	labels                     *namespaceLabels
	namespaces                 map[string]*namespace
}

var _ nodes.MetricsObserver = (*Metrics)(nil)

func newLed(m *Metrics) leaderMetrics {
	sessions := m.counter("lockstep_sessions_ended_total", "Total number of sessions closed by the client (`ended`) or timed out (`expired`).",
		"reason")
	l := leaderMetrics{
		commits: m.histogram("lockstep_commit_duration_seconds",
			"Latency from sealing a command batch to applying it on the leader.", fast).WithLabelValues(),
		batches: m.histogram("lockstep_commit_commands",
			"Number of commands per committed log entry.", prometheus.ExponentialBuckets(1, 2, 11)).WithLabelValues(),
		handoffs: m.histogram("lockstep_handoff_duration_seconds",
			"Latency from sealing the batch that releases a lock to granting it to the next waiter.", fast).WithLabelValues(),
		commands: countsOf(m.counter("lockstep_commands_total", "Total number of commands applied by the leader.", "command"), nameOf),
		rejections: countsOf(m.counter("lockstep_rejections_total",
			"Total number of commands rejected by the leader.", "reason"), label[engine.Reason]),
		stale: m.counter("lockstep_rejected_tokens_total",
			"Total number of requests rejected because of a stale fencing token.", "command"),
		events: map[engine.EventKind]prometheus.Counter{
			engine.EventLeadershipBegan: m.counter("lockstep_leaderships_total", "Number of times this node became leader.").WithLabelValues(),
			engine.EventSessionOpened:   m.counter("lockstep_sessions_opened_total", "Total number of sessions opened.").WithLabelValues(),
			engine.EventSessionJeopardy: m.counter("lockstep_sessions_jeopardy_total",
				"Number of times a session entered jeopardy because of missed heartbeats.").WithLabelValues(),
			engine.EventSessionExpired: sessions.WithLabelValues("expired"),
			engine.EventSessionEnded:   sessions.WithLabelValues("ended"),
		},
		acquired: m.histogram("lockstep_acquire_duration_seconds",
			"Time taken to acquire a lock, including time in the queue.", long, namespaceLabel),
		held: m.histogram("lockstep_hold_duration_seconds",
			"Time a lock was held, measured from its grant or last mode conversion.", long, namespaceLabel),
		queued: m.histogram("lockstep_queue_length",
			"Lock queue length, sampled each time a request is queued.", prometheus.ExponentialBuckets(1, 2, 15), namespaceLabel),
		waitsFailed: m.counter("lockstep_waits_failed_total",
			"Total number of waits that failed to acquire the lock, by reason, such as `wait_timed_out`.", namespaceLabel, "reason"),
		grantsEnded: m.counter("lockstep_grants_ended_total",
			"Total number of grants ended, by reason, such as `released` or `session_expired`.", namespaceLabel, "reason"),
		leasesEnded: countsOf(m.counter("lockstep_lease_grants_ended_total",
			"Total number of lease grants ended, by reason: `released`, `hold_expired` (TTL elapsed), `abandoned` or `broken`.", "reason"),
			label[engine.EndReason]),
		leasesExpired: m.counter("lockstep_leases_expired_total",
			"Total number of expired lease grants and Redis keys, excluding paths in `alerts.ignore`.", namespaceLabel),
		attemptsRejected: m.counter("lockstep_attempts_rejected_total",
			"Total number of non-blocking attempts (try-lock, lease, Terraform, Redis) rejected because the lock was held.", namespaceLabel),
		rateDecisions: m.counter("lockstep_rate_limit_decisions_total",
			"Total number of rate limit decisions: `allowed`, `denied` or `queued`. Each poll by a waiter is counted.", namespaceLabel, "decision"),
		runsEnded: m.counter("lockstep_runs_ended_total",
			"Total number of run attempts by outcome: `succeeded`, `failed` or `unfinished`. Outcomes reported late are counted again.",
			namespaceLabel,
			"outcome"),
		lastFailedRun: m.gauge("lockstep_last_failed_run_timestamp_seconds",
			"Unix time of the last failed or unfinished run recorded by this leader.", namespaceLabel),
		ignore:     m.ignore,
		labels:     &namespaceLabels{named: map[string]bool{}},
		namespaces: map[string]*namespace{},
	}
	for _, command := range []string{"release", "convert", "set_value"} {
		l.stale.WithLabelValues(command) // Prometheus misses the first increase of a series that did not exist
	}
	for _, reason := range []engine.EndReason{engine.EndReleased, engine.EndHoldExpired, engine.EndAbandoned, engine.EndBroken} {
		l.leasesEnded.of(reason)
	}
	return l
}

// ObserveLeaderApply implements nodes.MetricsObserver.
func (m *Metrics) ObserveLeaderApply(_ *engine.Engine, a *replica.AppliedEntry, now engine.LogTime) {
	l := &m.led
	closed := a.Entry.Time
	if closed == 0 {
		closed = now // the entry was not timestamped by this leader
	} else {
		l.commits.Observe(seconds(closed, now))
	}
	l.batches.Observe(float64(len(a.Entry.Commands)))
	for i, c := range a.Entry.Commands {
		l.decided(c, a.Outcome.Results[i])
	}
	for i := range a.Outcome.RunChanges {
		l.runChanged(&a.Outcome.RunChanges[i])
	}
	for i := range a.Outcome.Events {
		ev := &a.Outcome.Events[i]
		if ev.IsAdditionalLock {
			continue // count a multi-lock wait only once
		}
		l.event(ev, closed, now)
		if ev.Kind == engine.EventQueued && ev.Command != 0 { // lease requests are retried, but only queued once
			if r, is := a.Outcome.Results[ev.Command-1].(*engine.Leased); is {
				l.namespace(ev.Path).queued.Observe(float64(r.WaitersAhead) + 1)
			}
		}
	}
}

// RecordFailedTryLock implements serve.RequestMeter.
func (m *Metrics) RecordFailedTryLock(path string) {
	m.led.attemptsRejected.WithLabelValues(m.led.labels.of(lockpath.Namespace(path))).Inc()
}

// decided counts a command and its result.
func (l *leaderMetrics) decided(c engine.Command, result engine.Result) {
	t := reflect.TypeOf(c)
	l.commands.of(t).Inc()
	switch r := result.(type) {
	case *engine.Queued:
		l.namespace(pathOf(c)).queued.Observe(float64(r.WaitersAhead) + 1)
	case *engine.RateDecision:
		l.rateDecided(c.(*engine.TakePermits), r)
	case *engine.Rejected:
		l.rejections.of(r.Reason).Inc()
		if r.Reason == engine.ReasonNotHolder {
			l.stale.WithLabelValues(nameOf(t)).Inc()
		}
	}
}

// event records metrics for an event. closed is the log time at which its batch was sealed.
func (l *leaderMetrics) event(ev *engine.Event, closed, now engine.LogTime) {
	switch ev.Kind { //nolint:exhaustive // other events only increment a counter, if any
	case engine.EventGranted:
		begun := closed
		if ev.Waiter != 0 {
			begun = ev.StartedAt
			l.handoffs.Observe(seconds(closed, now))
		}
		l.namespace(ev.Path).acquired.Observe(seconds(begun, now))
	case engine.EventGrantEnded:
		n := l.namespace(ev.Path)
		n.held.Observe(seconds(ev.StartedAt, ev.Time))
		n.grantsEnded.of(ev.Reason).Inc()
		if ev.Client != nil && ev.Client.IsLease {
			l.leasesEnded.of(ev.Reason).Inc()
			if ev.Reason == engine.EndHoldExpired && !l.ignore.Contains(ev.Path) {
				n.leasesExpired.Inc()
			}
		}
	case engine.EventWaitEnded:
		l.namespace(ev.Path).waitsFailed.of(ev.Reason).Inc()
	default:
		if c := l.events[ev.Kind]; c != nil {
			c.Inc()
		}
	}
}

func seconds(from, to engine.LogTime) float64 { return max(0, to.Sub(from).Seconds()) }

// counts caches counters by key to avoid vector lookups. name converts a key to the value of the last label.
type counts[K comparable] struct {
	vector *prometheus.CounterVec
	name   func(K) string
	known  map[K]prometheus.Counter
}

func countsOf[K comparable](vector *prometheus.CounterVec, name func(K) string) counts[K] {
	return counts[K]{vector, name, map[K]prometheus.Counter{}}
}

func (c counts[K]) of(key K) prometheus.Counter {
	if c.known[key] == nil {
		c.known[key] = c.vector.WithLabelValues(c.name(key))
	}
	return c.known[key]
}

// nameOf returns the name of a command's type, such as "set_value".
func nameOf(command reflect.Type) string {
	var b strings.Builder
	for i, r := range command.Elem().Name() {
		if unicode.IsUpper(r) && i > 0 {
			b.WriteByte('_')
		}
		b.WriteRune(unicode.ToLower(r))
	}
	return b.String()
}

// label formats a reason as a label value.
func label[R fmt.Stringer](reason R) string {
	return strings.NewReplacer(" ", "_", "-", "").Replace(reason.String())
}
