package monitors

import (
	"lockstep/linearizability/history"
	"lockstep/sim/monitors/serving"
)

func (chk *Checker) newServingMonitor() *serving.Monitor {
	return serving.New(func(r serving.Rule, ok bool, format string, args ...any) bool {
		return chk.require(protocolRule(r), ok, format, args...)
	})
}

// WithServingMonitor passes the serving monitor to the given callback with mu held. The callback must not block.
func (chk *Checker) WithServingMonitor(f func(*serving.Monitor)) {
	chk.mu.Lock()
	defer chk.mu.Unlock()
	f(chk.servingMonitor)
}

// WrapRecorder returns a recorder that passes each event to next, and then to the monitors.
func (chk *Checker) WrapRecorder(next history.Recorder) history.Recorder {
	return monitoredRecorder{next, chk}
}

type monitoredRecorder struct {
	next    history.Recorder
	checker *Checker
}

// Record implements history.Recorder.
func (r monitoredRecorder) Record(e history.Event) {
	r.next.Record(e)
	r.checker.WithServingMonitor(func(m *serving.Monitor) { m.ObserveEvent(e) })
}

// servingStreamMonitors returns the request-serving monitors that apply to a stream. The caller holds mu.
func (chk *Checker) servingStreamMonitors(end StreamEnd) []streamMonitor {
	switch s := chk.servingMonitor.NewStreamMonitor(end.LocalHost, end.RemoteHost, end.Purpose, end.IsOpener); {
	case s == nil:
		return nil
	case end.IsOpener:
		return []streamMonitor{servingStreamMonitor{onSent: s.ObserveRequest, onReceived: s.ObserveResponse}}
	default:
		return []streamMonitor{servingStreamMonitor{onSent: s.ObserveResponse, onReceived: s.ObserveRequest}}
	}
}

type servingStreamMonitor struct{ onSent, onReceived func(payload []byte) }

func (s servingStreamMonitor) observeSent(payload []byte)     { s.onSent(payload) }
func (s servingStreamMonitor) observeReceived(payload []byte) { s.onReceived(payload) }
