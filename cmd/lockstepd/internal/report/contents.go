package report

import (
	"runtime/pprof"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"lockstep/engine"
	"lockstep/nodes/protoconv"
)

// holdersPerLine is the maximum number of lock holders printed on one line.
const holdersPerLine = 100

// contents lists the files in a report. Files may be truncated, so each starts with its most important data.
func (r *Reporter) contents() []*part {
	node := r.deps.Node
	state := func(write func(*output, *engine.View)) func(*output) {
		return func(out *output) { write(out, node.Replica().View()) }
	}
	return []*part{
		{name: "goroutines.txt", write: writeGoroutines},
		{name: "log.txt", write: r.writeLog},
		{name: "configuration.txt", write: func(out *output) { out.text(r.deps.Configuration) }},
		{name: "events-notable.jsonl", write: func(out *output) { writeEvents(out, r.events.of(&r.events.notable)) }},
		{name: "events-routine.jsonl", write: func(out *output) { writeEvents(out, r.events.of(&r.events.routine)) }},
		{name: "metrics.txt", write: r.writeMetrics},
		{name: "status.json", write: func(out *output) { out.message(proto.CloneOf(node.Status())) }},
		{name: "blocked.json", write: func(out *output) { out.message(node.WaitGraph()) }},
		{name: "locks.jsonl", write: state(writeLocks)},
		{name: "sessions.jsonl", write: state(writeSessions)},
		{name: "deadlocks.jsonl", write: state(writeDeadlocks)},
		{name: "policies.jsonl", write: state(writePolicies)},
	}
}

func writeGoroutines(out *output) {
	var stacks strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&stacks, 1 /* text, without arguments */) // a Builder never fails
	out.text(stacks.String())
}

func (r *Reporter) writeLog(out *output) {
	for _, line := range slices.Backward(r.deps.Log.all()) {
		out.text(line)
	}
}

func (r *Reporter) writeMetrics(out *output) {
	for _, s := range r.deps.Samples() {
		if s.Bound == 0 || s.Value > 0 {
			out.text(s.String())
		}
	}
}

// writeEvents writes the events within eventWindow of the newest event, rather than of the current
// time, so that the report shows how a long outage started.
func writeEvents(out *output, all []timedEvent) {
	var newest time.Time
	for _, event := range slices.Backward(all) {
		if newest.IsZero() {
			newest = event.at
		}
		m := protoconv.Event(&event.value)
		m.WallTimeNs = event.at.UnixNano()
		if client := event.value.Client; client != nil {
			m.Principal, m.Label = client.Principal, client.Label
		}
		if newest.Sub(event.at) > eventWindow || !out.message(m) {
			return
		}
	}
}

func writeLocks(out *output, view *engine.View) {
	isLease := view.Unfiltered().IsLease
	for lock := range view.LockChunks("/", "", holdersPerLine) {
		if !out.message(protoconv.Lock(&lock, view.Time(), isLease)) {
			return
		}
	}
}

func writeSessions(out *output, view *engine.View) {
	for session := range view.Sessions(0) {
		if !out.message(protoconv.Session(&session)) {
			return
		}
	}
}

func writeDeadlocks(out *output, view *engine.View) {
	for _, deadlock := range slices.Backward(view.Deadlocks()) {
		out.message(protoconv.Deadlock(&deadlock))
	}
}

func writePolicies(out *output, view *engine.View) {
	for path, rules := range view.AllRules() {
		out.message(protoconv.Rules(path, rules))
	}
}
