package model

import "lockstep/linearizability/history"

// requests has a row for each request of a session.
var requests = map[history.CommandKind]struct {
	perform func(*Service, *session, *history.Command) history.Result
	// invalid reports whether the fields after the header are invalid in every state. It is nil if there are none.
	invalid func(*history.Command) bool
	// right is what the request needs at its path. Whoever only gives something back needs none.
	right history.Rights
}{
	history.CommandEndSession:     {perform: (*Service).endSession},
	history.CommandAcquire:        {perform: (*Service).acquire, invalid: invalidAcquire, right: history.Acquire},
	history.CommandConvert:        {perform: (*Service).convert, invalid: invalidConvert, right: history.Acquire},
	history.CommandExtend:         {perform: (*Service).extend, invalid: invalidExtend, right: history.Acquire},
	history.CommandRelease:        {perform: (*Service).release, invalid: namesNoGrant},
	history.CommandCancel:         {perform: (*Service).cancel, invalid: invalidCancel},
	history.CommandSetValue:       {perform: (*Service).setValue, invalid: invalidValue, right: history.Write},
	history.CommandSetRules:       {perform: (*Service).setRules, invalid: invalidRules, right: history.Admin},
	history.CommandSetACL:         {perform: (*Service).setACL, invalid: invalidACL, right: history.Admin},
	history.CommandRevoke:         {perform: (*Service).revoke, invalid: invalidRevoke, right: history.Force},
	history.CommandRevocationSeen: {perform: (*Service).revocationSeen, invalid: invalidNumber},
	history.CommandInitRoutes:     {perform: (*Service).initRoutes, invalid: invalidNames, right: history.Admin},
	history.CommandSetClusters:    {perform: (*Service).setClusters, right: history.Admin},
	history.CommandSetRoutes:      {perform: (*Service).setRoutes, invalid: lacksRoutes, right: history.Admin},
	history.CommandSpread:         {perform: (*Service).spread, invalid: invalidSpread, right: history.Admin},
	history.CommandDrain:          {perform: (*Service).keepDrain, invalid: invalidDrain, right: history.Admin},
	history.CommandCopyValues:     {perform: (*Service).copyValues, invalid: invalidCopy, right: history.Admin},
	history.CommandGiveRange:      {perform: (*Service).giveRange, invalid: invalidNumber, right: history.Admin},
}

// request executes each request of a session once. A retry with the same sequence gets the same
// answer.
func (s *Service) request(c *history.Command) history.Result {
	x, refusal := s.living(c.Session)
	if x == nil {
		return refusal
	}
	x.acknowledge(c.AckedThrough, c.SeenThrough)
	switch {
	case c.Sequence <= x.acked:
		return s.refuse(history.ReasonSequenceAcknowledged)
	case c.Sequence > x.acked+window:
		return s.refuse(history.ReasonSequenceWindow)
	}
	if kept, found := x.answers[c.Sequence]; found {
		if kept.asked.Kind != 0 && kept.asked != body(c) {
			return s.refuse(history.ReasonSequenceReused)
		}
		return kept.result
	}
	result := s.misrouted(x, c)
	if denied := s.authorize(x, c); denied.Reason != 0 {
		result = denied
	} else if result.Reason == 0 {
		result = requests[c.Kind].perform(s, x, c)
	}
	if result.Kind == history.ResultRefused && result.Reason == history.ReasonInvalid {
		return result
	}
	x.answers[c.Sequence] = answer{asked: body(c), result: result}
	x.lastSequence = max(x.lastSequence, c.Sequence)
	return result
}

// body returns a command without its sender. Two requests with the same sequence are the same if
// their bodies are equal.
func body(c *history.Command) history.Command {
	b := *c
	b.Session = 0
	b.Sequence = 0
	b.AckedThrough = 0
	b.SeenThrough = history.Position{}
	return b
}

// endSession ends a session at the request of its client.
func (s *Service) endSession(x *session, _ *history.Command) history.Result {
	s.end(x, history.EndSessionEnded)
	return s.done()
}
