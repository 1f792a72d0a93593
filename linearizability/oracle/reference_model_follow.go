package oracle

import (
	"slices"
	"sort"

	"lockstep/linearizability/history"
)

// checkFollowReturn checks that a Follow stream delivered its session's responses and events in log
// order, without gaps. The stream may close at any time.
func (mc *refModelChecker) checkFollowReturn(l history.Line, op *clientOperation) {
	messages := op.result.FollowMessages.Items()
	firstEntry := sort.Search(len(mc.replayedEntries), func(i int) bool { return mc.replayedEntries[i].index > op.result.View.Position.Index })
	var events, responses []history.FollowMessage
	for _, msg := range messages {
		if msg.Sequence == 0 {
			events = append(events, msg)
		} else if !slices.Contains(responses, msg) { // retries produce duplicate responses
			responses = append(responses, msg)
		}
	}
	mc.countCheck()
	var missed *history.Change
	for _, replayed := range mc.replayedEntries[firstEntry:] {
		e := replayed.line.Event.(history.Entry)
		if e.NotApplied {
			return
		}
		if missed != nil && slices.ContainsFunc(responses, func(msg history.FollowMessage) bool {
			return mc.responseLogIndex(op, msg) == e.Index
		}) {
			mc.reportViolation([]uint64{op.callSeq, l.Seq}, "%s received a response from entry %d, but missed %s", op.call.Worker, e.Index, *missed)
			return
		}
		for i, c := range e.Changes {
			switch {
			case c.Session != op.call.Session || missed != nil:
			case len(events) > 0 && events[0].Position == c.Position:
				events = events[1:]
			case mustBeSentAsEvent(&e, c):
				missed = &e.Changes[i]
			}
		}
	}
	if len(events) > 0 {
		mc.reportViolation([]uint64{op.callSeq, l.Seq}, "%s gets the event at %v, which is out of sequence for session %d",
			op.call.Worker, events[0].Position, op.call.Session)
	}
}

// responseLogIndex returns the index of the entry that produced a response, or 0.
func (mc *refModelChecker) responseLogIndex(op *clientOperation, response history.FollowMessage) uint64 {
	if executions := mc.executionsByLogKey[requestLogKey{session: op.call.Session, sequence: response.Sequence}]; len(executions) > 0 {
		return executions[0].index
	}
	return 0
}

// mustBeSentAsEvent reports whether c must be delivered as an event because no response could have included it.
func mustBeSentAsEvent(e *history.Entry, c history.Change) bool {
	kinds := []history.ChangeKind{history.ChangeGranted, history.ChangeWaitEnded, history.ChangeRevoking, history.ChangeGrantEnded}
	return slices.Contains(kinds, c.Kind) &&
		!slices.ContainsFunc(e.Commands, func(cmd history.Command) bool { return cmd.Session == c.Session })
}
