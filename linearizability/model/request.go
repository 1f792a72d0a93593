package model

import "lockstep/linearizability/history"

// requests maps session commands to their handlers.
var requests = map[history.CommandKind]struct {
	perform func(*Service, *session, *history.Command) history.Result
	// invalid reports whether the command body is malformed. It is nil if no validation is needed.
	invalid func(*history.Command) bool
	// permission is required on the command's path. Releases and cancellations require none.
	permission history.Permissions
}{
	history.CommandEndSession:      {perform: (*Service).endSession},
	history.CommandAcquire:         {perform: (*Service).acquire, invalid: invalidAcquire, permission: history.PermissionAcquire},
	history.CommandConvert:         {perform: (*Service).convert, invalid: invalidConvert, permission: history.PermissionAcquire},
	history.CommandExtend:          {perform: (*Service).extend, invalid: invalidExtend, permission: history.PermissionAcquire},
	history.CommandRelease:         {perform: (*Service).release, invalid: namesNoGrant},
	history.CommandCancel:          {perform: (*Service).cancel, invalid: invalidCancel},
	history.CommandSetValue:        {perform: (*Service).setValue, invalid: invalidValue, permission: history.PermissionWrite},
	history.CommandSetRules:        {perform: (*Service).setRules, invalid: invalidRules, permission: history.PermissionAdmin},
	history.CommandSetACL:          {perform: (*Service).setACL, invalid: invalidACL, permission: history.PermissionAdmin},
	history.CommandRevoke:          {perform: (*Service).revoke, invalid: invalidRevoke, permission: history.PermissionForce},
	history.CommandAckRevocation:   {perform: (*Service).revocationSeen, invalid: invalidNumber},
	history.CommandInitRoutes:      {perform: (*Service).initRoutes, invalid: invalidNames, permission: history.PermissionAdmin},
	history.CommandSetClusters:     {perform: (*Service).setClusters, permission: history.PermissionAdmin},
	history.CommandActivateCluster: {perform: (*Service).activateCluster, invalid: lacksRoutes, permission: history.PermissionAdmin},
	history.CommandSetRoutes:       {perform: (*Service).setRoutes, invalid: lacksRoutes, permission: history.PermissionAdmin},
	history.CommandSpreadNamespace: {perform: (*Service).spread, invalid: invalidSpread, permission: history.PermissionAdmin},
	history.CommandDrain:           {perform: (*Service).keepDrain, invalid: invalidDrain, permission: history.PermissionAdmin},
	history.CommandCopyValues:      {perform: (*Service).copyValues, invalid: invalidCopy, permission: history.PermissionAdmin},
	history.CommandAcceptRange:     {perform: (*Service).acceptRange, invalid: invalidRange, permission: history.PermissionAdmin},
	history.CommandTransferRange:   {perform: (*Service).transferRange, invalid: invalidNumber, permission: history.PermissionAdmin},
}

// request executes a session command at most once. Retries with the same sequence number get the
// cached response.
func (s *Service) request(c *history.Command) history.Result {
	x, rejection := s.living(c.Session)
	if x == nil {
		return rejection
	}
	x.acknowledge(c.AckedThrough, c.EventsSeenThrough)
	switch {
	case c.Sequence <= x.acked:
		return s.reject(history.ReasonSequenceAcknowledged)
	case c.Sequence > x.acked+window:
		return s.reject(history.ReasonSequenceTooHigh)
	}
	if kept, found := x.responses[c.Sequence]; found {
		if kept.asked.Kind != 0 && kept.asked != body(c) {
			return s.reject(history.ReasonSequenceReused)
		}
		return kept.result
	}
	result := s.misrouted(x, c)
	if denied := s.authorize(x, c); denied.Reason != 0 {
		result = denied
	} else if result.Reason == 0 {
		result = requests[c.Kind].perform(s, x, c)
	}
	if result.Kind == history.ResultRejected && result.Reason == history.ReasonInvalid {
		return result
	}
	x.responses[c.Sequence] = response{asked: body(c), result: result}
	x.lastSequence = max(x.lastSequence, c.Sequence)
	return result
}

// body strips the session header from a command so that a retry can be compared with the original.
func body(c *history.Command) history.Command {
	b := *c
	b.Session = 0
	b.Sequence = 0
	b.AckedThrough = 0
	b.EventsSeenThrough = history.Position{}
	if c.Kind == history.CommandActivateCluster {
		b.Token = 0 // this field is set by the leader, not the client
	}
	return b
}

// endSession ends a session at the request of its client.
func (s *Service) endSession(x *session, _ *history.Command) history.Result {
	s.end(x, history.EndSessionEnded)
	return s.done()
}
