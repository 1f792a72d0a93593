package world

import (
	"cmp"
	"sync"

	"lockstep/linearizability/history"
	"lockstep/sim/monitors/serving"
)

// eventDispatcher records a federation's events and routes them to the right cluster's monitors. Workload
// events do not identify a cluster, so the dispatcher infers it.
type eventDispatcher struct {
	shared *sharedState
	next   history.Recorder

	mu           sync.Mutex
	pendingCalls map[uint64]history.Call
	// clusterBySecret maps each lease to the cluster that last received a request for it.
	clusterByGrant  map[grantKey]string
	clusterBySecret map[string]string
}

type grantKey struct {
	path  string
	token uint64
}

func newEventDispatcher(shared *sharedState, next history.Recorder) *eventDispatcher {
	return &eventDispatcher{
		shared: shared, next: next, pendingCalls: map[uint64]history.Call{}, clusterByGrant: map[grantKey]string{},
		clusterBySecret: map[string]string{},
	}
}

// Record implements history.Recorder.
func (d *eventDispatcher) Record(event history.Event) {
	cluster, e := history.UnwrapClusterEvent(event)
	cluster = d.inferCluster(e, cluster)
	d.next.Record(history.ClusterEvent{Cluster: cluster, Event: e})
	for _, w := range d.shared.clusters {
		if w.clusterName == cluster || e.Kind() == history.KindImpairment {
			w.deps.Monitors.WithServingMonitor(func(m *serving.Monitor) { m.ObserveEvent(e) })
		}
	}
}

// inferCluster returns the cluster that an event belongs to, or "". source is the cluster that recorded it.
func (d *eventDispatcher) inferCluster(event history.Event, source string) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch e := event.(type) {
	case history.Process, history.Impairment, history.ClockJump:
		return ""
	case history.Entry:
		for _, c := range e.Changes {
			if c.Kind == history.ChangeGranted || c.Kind == history.ChangeConverted {
				d.clusterByGrant[grantKey{c.Path, c.Token}] = source
			}
		}
	case history.Request:
		source = d.shared.net.hostsByName[e.Node].world.clusterName
		if e.Command.Kind == history.CommandAcquireLease {
			d.clusterBySecret[e.Command.SecretHash] = source
		}
	case history.Call:
		d.pendingCalls[e.Op] = e
		return e.Cluster
	case history.Return:
		c := d.pendingCalls[e.Op]
		delete(d.pendingCalls, e.Op)
		if c.Operation == history.OpAcquire { // any cluster can check the duration of a failed acquire
			source = d.shared.clusters[0].clusterName
		}
		return cmp.Or(c.Cluster, d.clusterByGrant[grantKey{c.Path, e.Token}], d.clusterBySecret[c.SecretHash], source)
	case history.ValidityCheck:
		return d.clusterByGrant[grantKey{e.Path, e.Token}]
	case history.ResourceWrite:
		return d.clusterByGrant[grantKey{e.Path, e.Token}]
	}
	return source
}
