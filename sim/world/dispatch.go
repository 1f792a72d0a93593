package world

import (
	"cmp"
	"sync"

	"lockstep/linearizability/history"
	"lockstep/sim/monitors/serving"
)

// dispatcher records a federation's events and routes them to the right cluster's monitors. Workload
// events do not identify a cluster, so the dispatcher infers it.
type dispatcher struct {
	run  *common
	next history.Recorder

	mu sync.Mutex
	// calls holds the pending calls.
	calls map[uint64]history.Call
	// grants maps grants to clusters. secrets maps each lease to the cluster that last received a request for it.
	grants  map[grantName]string
	secrets map[string]string
}

type grantName struct {
	path  string
	token uint64
}

func newDispatcher(run *common, next history.Recorder) *dispatcher {
	return &dispatcher{run: run, next: next, calls: map[uint64]history.Call{}, grants: map[grantName]string{}, secrets: map[string]string{}}
}

// Record implements history.Recorder.
func (d *dispatcher) Record(event history.Event) {
	cluster, e := history.UnwrapClusterEvent(event)
	cluster = d.clusterOf(e, cluster)
	d.next.Record(history.ClusterEvent{Cluster: cluster, Event: e})
	for _, w := range d.run.clusters {
		if w.name == cluster || e.Kind() == history.KindImpairment {
			w.deps.Monitors.Serving(func(m *serving.Monitor) { m.Recorded(e) })
		}
	}
}

// clusterOf returns the cluster that an event belongs to, or "". source is the cluster that recorded it.
func (d *dispatcher) clusterOf(event history.Event, source string) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch e := event.(type) {
	case history.Process, history.Impairment, history.ClockJump:
		return ""
	case history.Entry:
		for _, c := range e.Changes {
			if c.Kind == history.ChangeGranted || c.Kind == history.ChangeConverted {
				d.grants[grantName{c.Path, c.Token}] = source
			}
		}
	case history.Request:
		source = d.run.net.hosts[e.Node].world.name
		if e.Command.Kind == history.CommandAcquireLease {
			d.secrets[e.Command.SecretHash] = source
		}
	case history.Call:
		d.calls[e.Op] = e
		return e.Cluster
	case history.Return:
		c := d.calls[e.Op]
		delete(d.calls, e.Op)
		if c.Operation == history.OpAcquire { // any cluster can check the duration of a failed acquire
			source = d.run.clusters[0].name
		}
		return cmp.Or(c.Cluster, d.grants[grantName{c.Path, e.Token}], d.secrets[c.SecretHash], source)
	case history.ValidityCheck:
		return d.grants[grantName{e.Path, e.Token}]
	case history.ResourceWrite:
		return d.grants[grantName{e.Path, e.Token}]
	}
	return source
}
