package raftwire

import (
	"github.com/hashicorp/raft"

	"lockstep/nodes/tracing"
)

// note records an event of several entries. Their indices must be ascending.
func note(r *tracing.Recorder, s tracing.Event, entries []*raft.Log) {
	if len(entries) > 0 {
		r.Note(s, entries[0].Index, entries[len(entries)-1].Index)
	}
}

// noteRequest calls note for the entries of an append request, and ignores other requests.
func noteRequest(r *tracing.Recorder, s tracing.Event, request any) {
	if a, ok := request.(*raft.AppendEntriesRequest); ok {
		note(r, s, a.Entries)
	}
}
