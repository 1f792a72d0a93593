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
	// namespaceLabel avoids the name "namespace", which Kubernetes scrapers use for the pod's namespace.
	namespaceLabel = "lock_namespace"
	// MaxNamespaces limits the label's cardinality. Lock paths are client-controlled, so without a
	// limit, clients could exhaust Prometheus's memory.
	MaxNamespaces = 50
	// otherNamespaces is the label value for namespaces beyond the limit. It cannot collide with a real
	// namespace, which always starts with a slash.
	otherNamespaces = "other"
)

// namespace caches a namespace's metrics to avoid a vector lookup per event.
type namespace struct {
	acquired, held, queued   prometheus.Observer
	grantsEnded, waitsFailed counts[engine.EndReason]
	leasesExpired            prometheus.Counter
	rateDecisions            counts[string]
	runsEnded                counts[engine.RunState]
	label                    string
}

// namespaceLabels tracks which namespaces have a dedicated label value. It is safe for concurrent use.
type namespaceLabels struct {
	mu    sync.Mutex
	named map[string]bool
}

// of returns the label value for a namespace. Once MaxNamespaces is reached, new namespaces share the
// value otherNamespaces.
func (n *namespaceLabels) of(name string) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.named[name] {
		if len(n.named) >= MaxNamespaces {
			return otherNamespaces
		}
		n.named[strings.Clone(name)] = true
	}
	return name
}

// oldest returns the age of the oldest entry in each namespace, keyed by label value. Namespaces with
// no entries report 0.
func (n *namespaceLabels) oldest(all []serve.PathAge, ignore engine.IgnoredPaths) map[string]time.Duration {
	ages := map[string]time.Duration{otherNamespaces: 0}
	n.mu.Lock()
	for name := range n.named {
		ages[name] = 0
	}
	n.mu.Unlock()
	for _, a := range all {
		if !ignore.Contains(a.Path) {
			label := n.of(lockpath.Namespace(a.Path))
			ages[label] = max(ages[label], a.Age)
		}
	}
	return ages
}

// namespace returns the metrics of the namespace that a path belongs to.
func (l *leaderMetrics) namespace(path string) *namespace {
	name := lockpath.Namespace(path)
	if n := l.namespaces[name]; n != nil {
		return n
	}
	name = l.labels.of(name)
	if l.namespaces[name] == nil {
		name = strings.Clone(name)
		l.namespaces[name] = l.newNamespace(name)
	}
	return l.namespaces[name]
}

func (l *leaderMetrics) newNamespace(name string) *namespace {
	own := prometheus.Labels{namespaceLabel: name}
	n := &namespace{
		grantsEnded: countsOf(l.grantsEnded.MustCurryWith(own), label[engine.EndReason]),
		waitsFailed: countsOf(l.waitsFailed.MustCurryWith(own), label[engine.EndReason]),
		acquired:    l.acquired.WithLabelValues(name), held: l.held.WithLabelValues(name), queued: l.queued.WithLabelValues(name),
		leasesExpired: l.leasesExpired.WithLabelValues(name),
		rateDecisions: countsOf(l.rateDecisions.MustCurryWith(own), func(decision string) string { return decision }),
		runsEnded:     countsOf(l.runsEnded.MustCurryWith(own), label[engine.RunState]),
		label:         name,
	}
	// Initialize the series used by alerts, because Prometheus misses the first increase of a new series.
	n.runsEnded.of(engine.RunFailed)
	n.runsEnded.of(engine.RunUnfinished)
	n.grantsEnded.of(engine.EndSessionExpired)
	n.waitsFailed.of(engine.EndWaitTimedOut)
	l.attemptsRejected.WithLabelValues(name) // the dashboard's sum would be empty if this series were missing
	return n
}

// pathOf returns the lock path of an Acquire or Convert command, or "" for other commands.
func pathOf(c engine.Command) string {
	switch c := c.(type) {
	case *engine.Acquire:
		return c.Path
	case *engine.Convert:
		return c.Path
	}
	return ""
}
