package timeline

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"lockstep/chaos/fault"
	"lockstep/linearizability/history"
)

// run is a history with indexes for looking up related events.
type run struct {
	history.Log
	end   time.Duration
	calls map[uint64]history.Call
	// returned contains the operations that returned.
	returned map[uint64]bool
	// clients maps each session to its clients.
	clients map[session][]string
}

type session struct {
	cluster string
	id      uint64
}

func newRun(log *history.Log) *run {
	r := &run{calls: map[uint64]history.Call{}, returned: map[uint64]bool{}, clients: map[session][]string{}}
	if log == nil {
		return r
	}
	r.Log = *log
	for _, l := range r.Lines {
		r.end = max(r.end, l.At)
		switch e := l.Event.(type) {
		case history.Call:
			r.calls[e.Op] = e
		case history.Return:
			r.returned[e.Op] = true
		case history.Session:
			r.belongs(session{l.Cluster, e.Session}, e.Client)
		case history.HeartbeatAck:
			r.belongs(session{l.Cluster, e.Session}, e.Client)
		}
	}
	return r
}

func (r *run) belongs(session session, client string) {
	if !slices.Contains(r.clients[session], client) {
		r.clients[session] = append(r.clients[session], client)
	}
}

// line returns the event with the given sequence number, or nil.
func (r *run) line(seq uint64) *history.Line {
	if seq == 0 || seq > uint64(len(r.Lines)) {
		return nil
	}
	return &r.Lines[seq-1]
}

// session describes a session and its clients.
func (r *run) session(cluster string, id uint64) string {
	clients := r.clients[session{cluster, id}]
	if len(clients) == 0 {
		return fmt.Sprintf("session %d", id)
	}
	return fmt.Sprintf("session %d (%s)", id, strings.Join(clients, ", "))
}

// describe formats an event or change, resolving operation and session IDs to names.
func (r *run) describe(cluster string, event fmt.Stringer) string {
	says := event.String()
	if cluster != "" {
		says = "in " + cluster + ": " + says
	}
	switch e := event.(type) {
	case history.Call:
		if !r.returned[e.Op] {
			says += ", which never returns"
		}
	case history.Return:
		if c, known := r.calls[e.Op]; known {
			says = strings.Replace(says, fmt.Sprintf("operation %d", e.Op), c.Worker+"'s "+c.Title(), 1)
		}
	case history.Fault:
		for _, k := range fault.Kinds() {
			if k.Name == e.Name && e.Edge == history.FaultBegins {
				says += ": " + k.Does
			}
		}
	case history.Change:
		says = strings.Replace(says, fmt.Sprintf("session %d", e.Session), r.session(cluster, e.Session), 1)
	}
	return owner.ReplaceAllString(says, "")
}

// owner matches owner IDs, which are redundant because each owner is a worker.
var owner = regexp.MustCompile(`, owner \d+`)

// parts splits a log entry into its individual changes.
func parts(e history.Event) []fmt.Stringer {
	entry, is := e.(history.Entry)
	if !is || len(entry.Changes) == 0 {
		return []fmt.Stringer{e}
	}
	all := make([]fmt.Stringer, len(entry.Changes))
	for i, c := range entry.Changes {
		all[i] = c
	}
	return all
}

// clock formats a timestamp.
func clock(at time.Duration) string { return fmt.Sprintf("%.3f s", at.Seconds()) }

// millis converts a time to milliseconds, the page's unit, with three decimals.
func millis(at time.Duration) float64 { return float64(at.Microseconds()) / 1000 }
