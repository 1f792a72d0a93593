package admin

import (
	"encoding/json"
	"net/http"
	"strconv"

	"lockstep/nodes/tracing"
)

// TraceReport is the response of Traces. It has the traces of the latest log entries in a node.
type TraceReport struct {
	// Origin is an instant of the node's monotonic clock, in nanoseconds since 1970. With system
	// clocks, the origins of all processes on one machine are comparable.
	Origin  int64        `json:"origin_unix_ns,string"`
	Entries []EntryTrace `json:"entries"`
}

// EntryTrace is the trace of one entry. At maps the name of each event that has happened to the
// nanoseconds since Origin.
type EntryTrace struct {
	Index uint64           `json:"index,string"`
	At    map[string]int64 `json:"at"`
}

// Traces returns a handler for GET ?after=INDEX. It serves the traces of the entries above INDEX.
func Traces(recorder *tracing.Recorder) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var after uint64
		if text := r.URL.Query().Get("after"); text != "" {
			var err error
			after, err = strconv.ParseUint(text, 10, 64)
			if err != nil {
				http.Error(w, "after: "+strconv.Quote(text)+" is not a log index", http.StatusBadRequest)
				return
			}
		}
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(report(recorder.After(after)))
	})
}

func report(kept []tracing.Trace) TraceReport {
	answer := TraceReport{Entries: []EntryTrace{}}
	for i := range kept {
		e := EntryTrace{Index: kept[i].Index, At: map[string]int64{}}
		for event := tracing.Arrived; int(event) <= tracing.Events; event++ {
			at := kept[i].At(event)
			if at.IsZero() {
				continue
			}
			if answer.Origin == 0 {
				answer.Origin = at.UnixNano()
			}
			e.At[event.String()] = at.UnixNano() - answer.Origin
		}
		answer.Entries = append(answer.Entries, e)
	}
	return answer
}
