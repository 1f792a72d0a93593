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

type indexedHistory struct {
	history.Log
	endTime          time.Duration
	callsByOp        map[uint64]history.Call
	returnedOps      map[uint64]bool
	clientsBySession map[sessionKey][]string
}

type sessionKey struct {
	cluster string
	id      uint64
}

func newIndexedHistory(log *history.Log) *indexedHistory {
	r := &indexedHistory{callsByOp: map[uint64]history.Call{}, returnedOps: map[uint64]bool{}, clientsBySession: map[sessionKey][]string{}}
	if log == nil {
		return r
	}
	r.Log = *log
	for _, l := range r.Lines {
		r.endTime = max(r.endTime, l.At)
		switch e := l.Event.(type) {
		case history.Call:
			r.callsByOp[e.Op] = e
		case history.Return:
			r.returnedOps[e.Op] = true
		case history.Session:
			r.addSessionClient(sessionKey{l.Cluster, e.Session}, e.Client)
		case history.HeartbeatAck:
			r.addSessionClient(sessionKey{l.Cluster, e.Session}, e.Client)
		}
	}
	return r
}

func (h *indexedHistory) addSessionClient(session sessionKey, client string) {
	if !slices.Contains(h.clientsBySession[session], client) {
		h.clientsBySession[session] = append(h.clientsBySession[session], client)
	}
}

// lineBySeq returns the event with the given sequence number, or nil.
func (h *indexedHistory) lineBySeq(seq uint64) *history.Line {
	if seq == 0 || seq > uint64(len(h.Lines)) {
		return nil
	}
	return &h.Lines[seq-1]
}

func (h *indexedHistory) describeSession(cluster string, id uint64) string {
	clients := h.clientsBySession[sessionKey{cluster, id}]
	if len(clients) == 0 {
		return fmt.Sprintf("session %d", id)
	}
	return fmt.Sprintf("session %d (%s)", id, strings.Join(clients, ", "))
}

// describeEvent formats an event or change, resolving operation and session IDs to names.
func (h *indexedHistory) describeEvent(cluster string, event fmt.Stringer) string {
	text := event.String()
	if cluster != "" {
		text = "in " + cluster + ": " + text
	}
	switch e := event.(type) {
	case history.Call:
		if !h.returnedOps[e.Op] {
			text += ", which never returns"
		}
	case history.Return:
		if c, known := h.callsByOp[e.Op]; known {
			text = strings.Replace(text, fmt.Sprintf("operation %d", e.Op), c.Worker+"'s "+c.OperationAndPath(), 1)
		}
	case history.Fault:
		for _, k := range fault.Kinds() {
			if k.Name == e.Name && e.Edge == history.FaultBegins {
				text += ": " + k.Description
			}
		}
	case history.Change:
		text = strings.Replace(text, fmt.Sprintf("session %d", e.Session), h.describeSession(cluster, e.Session), 1)
	}
	return ownerIDRegexp.ReplaceAllString(text, "")
}

// ownerIDRegexp matches owner IDs, which are redundant because each owner is a worker.
var ownerIDRegexp = regexp.MustCompile(`, owner \d+`)

// splitEntryIntoChanges splits a log entry into its individual changes.
func splitEntryIntoChanges(e history.Event) []fmt.Stringer {
	entry, ok := e.(history.Entry)
	if !ok || len(entry.Changes) == 0 {
		return []fmt.Stringer{e}
	}
	all := make([]fmt.Stringer, len(entry.Changes))
	for i, c := range entry.Changes {
		all[i] = c
	}
	return all
}

func formatTimestamp(at time.Duration) string { return fmt.Sprintf("%.3f s", at.Seconds()) }

// toMillis converts a time to milliseconds, the page's unit, with three decimals.
func toMillis(at time.Duration) float64 { return float64(at.Microseconds()) / 1000 }
