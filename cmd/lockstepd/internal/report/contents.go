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

const maxHoldersPerLine = 100

// defineFiles lists the files in a report. Files may be truncated, so each starts with its most important data.
func (r *Reporter) defineFiles() []*bundleFile {
	node := r.deps.Node
	state := func(write func(*redactingWriter, *engine.View)) func(*redactingWriter) {
		return func(out *redactingWriter) { write(out, node.Replica().View()) }
	}
	return []*bundleFile{
		{name: "goroutines.txt", writeContents: writeGoroutines},
		{name: "log.txt", writeContents: r.writeLog},
		{name: "configuration.txt", writeContents: func(out *redactingWriter) { out.writeText(r.deps.Configuration) }},
		{name: "events-notable.jsonl", writeContents: func(out *redactingWriter) {
			writeEvents(out, r.events.copyEvents(&r.events.notableEvents))
		}},
		{name: "events-routine.jsonl", writeContents: func(out *redactingWriter) {
			writeEvents(out, r.events.copyEvents(&r.events.routineEvents))
		}},
		{name: "metrics.txt", writeContents: r.writeMetrics},
		{name: "status.json", writeContents: func(out *redactingWriter) { out.writeProto(proto.CloneOf(node.Status())) }},
		{name: "blocked.json", writeContents: func(out *redactingWriter) { out.writeProto(node.WaitGraph()) }},
		{name: "locks.jsonl", writeContents: state(writeLocks)},
		{name: "sessions.jsonl", writeContents: state(writeSessions)},
		{name: "deadlocks.jsonl", writeContents: state(writeDeadlocks)},
		{name: "policies.jsonl", writeContents: state(writePolicies)},
	}
}

func writeGoroutines(out *redactingWriter) {
	var stacks strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&stacks, 1 /* text, without arguments */) // a Builder never fails
	out.writeText(stacks.String())
}

func (r *Reporter) writeLog(out *redactingWriter) {
	for _, line := range slices.Backward(r.deps.LogBuffer.copyLines()) {
		out.writeText(line)
	}
}

func (r *Reporter) writeMetrics(out *redactingWriter) {
	for _, s := range r.deps.MetricSamples() {
		if s.BucketUpperBound == 0 || s.Value > 0 {
			out.writeText(s.String())
		}
	}
}

// writeEvents writes the events within eventHistoryWindow of the newest event, rather than of the current
// time, so that the report shows how a long outage started.
func writeEvents(out *redactingWriter, all []timedEvent) {
	var newest time.Time
	for _, timed := range slices.Backward(all) {
		if newest.IsZero() {
			newest = timed.time
		}
		m := protoconv.Event(&timed.event)
		m.WallTimeNs = timed.time.UnixNano()
		if client := timed.event.Client; client != nil {
			m.Principal, m.Label = client.Principal, client.Label
		}
		if newest.Sub(timed.time) > eventHistoryWindow || !out.writeProto(m) {
			return
		}
	}
}

func writeLocks(out *redactingWriter, view *engine.View) {
	isLease := view.Unfiltered().IsLease
	for lock := range view.LockChunks("/", "", maxHoldersPerLine) {
		if !out.writeProto(protoconv.Lock(&lock, view.Time(), isLease)) {
			return
		}
	}
}

func writeSessions(out *redactingWriter, view *engine.View) {
	for session := range view.Sessions(0) {
		if !out.writeProto(protoconv.Session(&session)) {
			return
		}
	}
}

func writeDeadlocks(out *redactingWriter, view *engine.View) {
	for _, deadlock := range slices.Backward(view.Deadlocks()) {
		out.writeProto(protoconv.Deadlock(&deadlock))
	}
}

func writePolicies(out *redactingWriter, view *engine.View) {
	for path, rules := range view.AllRules() {
		out.writeProto(protoconv.Rules(path, rules))
	}
}
