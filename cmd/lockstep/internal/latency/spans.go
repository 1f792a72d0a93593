package latency

import (
	"slices"
	"time"

	"lockstep/nodes/tracing"
)

// place is the process that takes a timestamp.
type place uint8

const (
	atClient   place = 1
	atLeader   place = 2
	atFollower place = 3
)

// moment is a point in the client's part of an acquire.
type moment uint8

const (
	called   moment = 1
	wrote    moment = 2
	read     moment = 3
	returned moment = 4
)

// spans lists the timestamps of an acquire in order, with the names of the spans that they end. Each
// span begins at the previous timestamp, so the spans add up to the whole acquire.
var spans = [...]struct {
	place place
	// event is set for timestamps of a node, moment for those of the client.
	event  tracing.Event
	moment moment
	name   string
}{
	{atClient, 0, called, ""},
	{atClient, 0, wrote, "client: encode, queue, begin to write"},
	{atLeader, tracing.Arrived, 0, "network to the leader: transport, decode, check"},
	{atLeader, tracing.Closed, 0, "leader: wait for the batch to close"},
	{atLeader, tracing.Writing, 0, "leader: through Raft's loop to the log"},
	{atLeader, tracing.Sending, 0, "leader: Raft wakes the senders"},
	{atFollower, tracing.Received, 0, "network to the follower: transport, decode"},
	{atFollower, tracing.Writing, 0, "follower: through Raft's loop to the log"},
	{atFollower, tracing.Written, 0, "follower: write and sync"},
	{atFollower, tracing.Answering, 0, "follower: back through Raft's loop"},
	{atLeader, tracing.Agreed, 0, "network to the leader: transport, decode"},
	{atLeader, tracing.Written, 0, "leader: rest of its own write and sync"},
	{atLeader, tracing.Applying, 0, "leader: commit, hand to the engine"},
	{atLeader, tracing.Applied, 0, "leader: apply, notify observers"},
	{atLeader, tracing.Decided, 0, "leader: results back to the proposer"},
	{atClient, 0, read, "network to the client: encode, transport"},
	{atClient, 0, returned, "client: decode, wake the caller"},
}

// Span is one part of the latency of an acquire.
type Span struct {
	Name string `json:"name" yaml:"name"`
	// Mean and P50 over the acquires, in nanoseconds. The means of all spans add up to the mean of
	// the acquire; the medians do not.
	Mean time.Duration `json:"mean_ns" yaml:"mean_ns"`
	P50  time.Duration `json:"p50_ns" yaml:"p50_ns"`
	// Share of the acquire's mean, 0 to 1.
	Share float64 `json:"share" yaml:"share"`
}

// Breakdown is the latency breakdown of an acquire.
type Breakdown struct {
	// Acquires is the number of measured acquires. Whole is the number of those with a complete
	// trace; only these count.
	Acquires int `json:"acquires" yaml:"acquires"`
	Whole    int `json:"whole" yaml:"whole"`
	// Mean and P50 of the whole acquire, in nanoseconds.
	Mean  time.Duration `json:"mean_ns" yaml:"mean_ns"`
	P50   time.Duration `json:"p50_ns" yaml:"p50_ns"`
	Spans []Span        `json:"spans" yaml:"spans"`
}

// trace has the timestamps of one acquire in the order of spans, in nanoseconds since 1970.
type trace [len(spans)]int64

// whole reports whether all timestamps are present and in order.
func (t *trace) whole() bool { return t[0] > 0 && slices.IsSorted(t[:]) }

// summarize computes the breakdown from the acquires with a complete trace.
func summarize(traces []trace) Breakdown {
	whole := slices.DeleteFunc(slices.Clone(traces), func(t trace) bool { return !t.whole() })
	r := Breakdown{Acquires: len(traces), Whole: len(whole)}
	if len(whole) == 0 {
		return r
	}
	r.Mean, r.P50 = between(whole, 0, len(spans)-1)
	for i := 1; i < len(spans); i++ {
		mean, p50 := between(whole, i-1, i)
		r.Spans = append(r.Spans, Span{Name: spans[i].name, Mean: mean, P50: p50, Share: float64(mean) / float64(r.Mean)})
	}
	return r
}

// between returns the mean and median time between two timestamps.
func between(traces []trace, from, to int) (mean, p50 time.Duration) {
	took := make([]time.Duration, 0, len(traces))
	var sum time.Duration
	for i := range traces {
		d := time.Duration(traces[i][to] - traces[i][from])
		took = append(took, d)
		sum += d
	}
	slices.Sort(took)
	return sum / time.Duration(len(took)), took[len(took)/2]
}
