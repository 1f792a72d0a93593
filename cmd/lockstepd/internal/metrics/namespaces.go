package metrics

import (
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"lockstep/api/lockpath"
	"lockstep/engine"
	"lockstep/nodes/serve"
)

const (
	// namespaceLabelName avoids the name "namespace", which Kubernetes scrapers use for the pod's namespace.
	namespaceLabelName = "lock_namespace"
	// MaxNamespaceLabels limits the label's cardinality. Lock paths are client-controlled, so without a
	// limit, clients could exhaust Prometheus's memory.
	MaxNamespaceLabels = 50
	// overflowNamespaceLabel is the label value for namespaces beyond the limit. It cannot collide with a real
	// namespace, which always starts with a slash.
	overflowNamespaceLabel = "other"
)

// namespaceMetrics caches a namespace's metrics to avoid a vector lookup per event.
type namespaceMetrics struct {
	acquireDuration, holdDuration, queueLength prometheus.Observer
	grantsEnded, waitsFailed                   counterCache[engine.EndReason]
	leasesExpired                              prometheus.Counter
	rateLimitDecisions                         counterCache[string]
	jobRunsEnded                               counterCache[engine.RunState]
	label                                      string
}

// namespaceLabels tracks which namespaces have a dedicated label value. It is safe for concurrent use.
type namespaceLabels struct {
	mu                sync.Mutex
	labeledNamespaces map[string]bool
}

// labelFor returns the label value for a namespace. Once MaxNamespaceLabels is reached, new namespaces share the
// value overflowNamespaceLabel.
func (n *namespaceLabels) labelFor(name string) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.labeledNamespaces[name] {
		if len(n.labeledNamespaces) >= MaxNamespaceLabels {
			return overflowNamespaceLabel
		}
		n.labeledNamespaces[strings.Clone(name)] = true
	}
	return name
}

// oldestAgeByNamespace returns the age of the oldest entry in each namespace, keyed by label value.
// Namespaces with no entries report 0.
func (n *namespaceLabels) oldestAgeByNamespace(all []serve.PathAge, ignore engine.IgnoredPaths) map[string]time.Duration {
	ages := map[string]time.Duration{overflowNamespaceLabel: 0}
	n.mu.Lock()
	for name := range n.labeledNamespaces {
		ages[name] = 0
	}
	n.mu.Unlock()
	for _, a := range all {
		if !ignore.Contains(a.Path) {
			label := n.labelFor(lockpath.Namespace(a.Path))
			ages[label] = max(ages[label], a.Age)
		}
	}
	return ages
}

func (l *leaderMetrics) metricsForPath(path string) *namespaceMetrics {
	name := lockpath.Namespace(path)
	if n := l.metricsByNamespace[name]; n != nil {
		return n
	}
	name = l.namespaceLabels.labelFor(name)
	if l.metricsByNamespace[name] == nil {
		name = strings.Clone(name)
		l.metricsByNamespace[name] = l.newNamespaceMetrics(name)
	}
	return l.metricsByNamespace[name]
}

func (l *leaderMetrics) newNamespaceMetrics(name string) *namespaceMetrics {
	labels := prometheus.Labels{namespaceLabelName: name}
	n := &namespaceMetrics{
		grantsEnded:     newCounterCache(l.grantsEnded.MustCurryWith(labels), reasonLabel[engine.EndReason]),
		waitsFailed:     newCounterCache(l.waitsFailed.MustCurryWith(labels), reasonLabel[engine.EndReason]),
		acquireDuration: l.acquireDuration.WithLabelValues(name), holdDuration: l.holdDuration.WithLabelValues(name),
		queueLength:        l.queueLength.WithLabelValues(name),
		leasesExpired:      l.leasesExpired.WithLabelValues(name),
		rateLimitDecisions: newCounterCache(l.rateLimitDecisions.MustCurryWith(labels), func(decision string) string { return decision }),
		jobRunsEnded:       newCounterCache(l.jobRunsEnded.MustCurryWith(labels), reasonLabel[engine.RunState]),
		label:              name,
	}
	// Initialize the series used by alerts, because Prometheus misses the first increase of a new series.
	n.jobRunsEnded.get(engine.RunFailed)
	n.jobRunsEnded.get(engine.RunUnfinished)
	n.grantsEnded.get(engine.EndSessionExpired)
	n.waitsFailed.get(engine.EndWaitTimedOut)
	l.tryLocksRejected.WithLabelValues(name) // the dashboard's sum would be empty if this series were missing
	return n
}

// commandLockPath returns the lock path of an Acquire or Convert command, or "" for other commands.
func commandLockPath(c engine.Command) string {
	switch c := c.(type) {
	case *engine.Acquire:
		return c.Path
	case *engine.Convert:
		return c.Path
	}
	return ""
}
