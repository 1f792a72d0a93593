package model

import "lockstep/linearizability/history"

// sessionCommandSpecs maps session commands to their handlers.
var sessionCommandSpecs = map[history.CommandKind]struct {
	execute func(*Service, *session, *history.Command) history.Result
	// isInvalid reports whether the command body is malformed. It is nil if no validation is needed.
	isInvalid func(*history.Command) bool
	// permission is required on the command's path. Releases and cancellations require none.
	permission history.Permissions
}{
	history.CommandEndSession:      {execute: (*Service).closeSession},
	history.CommandAcquire:         {execute: (*Service).acquire, isInvalid: isInvalidAcquire, permission: history.PermissionAcquire},
	history.CommandConvert:         {execute: (*Service).convertGrant, isInvalid: isInvalidConvert, permission: history.PermissionAcquire},
	history.CommandExtend:          {execute: (*Service).extendGrant, isInvalid: isInvalidExtend, permission: history.PermissionAcquire},
	history.CommandRelease:         {execute: (*Service).releaseGrant, isInvalid: isInvalidGrantRef},
	history.CommandCancel:          {execute: (*Service).cancelAcquire, isInvalid: isInvalidCancel},
	history.CommandSetValue:        {execute: (*Service).setValue, isInvalid: isInvalidSetValue, permission: history.PermissionWrite},
	history.CommandSetRules:        {execute: (*Service).setRules, isInvalid: isInvalidSetRules, permission: history.PermissionAdmin},
	history.CommandSetACL:          {execute: (*Service).setACL, isInvalid: isInvalidSetACL, permission: history.PermissionAdmin},
	history.CommandRevoke:          {execute: (*Service).revokeGrant, isInvalid: isInvalidRevoke, permission: history.PermissionForce},
	history.CommandAckRevocation:   {execute: (*Service).acknowledgeRevocation, isInvalid: lacksRevocationNumber},
	history.CommandInitRoutes:      {execute: (*Service).initRoutes, isInvalid: lacksFederationOrCluster, permission: history.PermissionAdmin},
	history.CommandSetClusters:     {execute: (*Service).setClusters, permission: history.PermissionAdmin},
	history.CommandActivateCluster: {execute: (*Service).activateCluster, isInvalid: lacksRouteTable, permission: history.PermissionAdmin},
	history.CommandSetRoutes:       {execute: (*Service).setRoutes, isInvalid: lacksRouteTable, permission: history.PermissionAdmin},
	history.CommandSpreadNamespace: {
		execute: (*Service).spreadNamespace, isInvalid: isInvalidSpreadNamespace, permission: history.PermissionAdmin,
	},
	history.CommandRaiseRestoreTime: {
		execute: (*Service).raiseRestoreTime, isInvalid: isInvalidRaiseRestoreTime, permission: history.PermissionAdmin,
	},
	history.CommandDrain:         {execute: (*Service).updateDrain, isInvalid: isInvalidDrain, permission: history.PermissionAdmin},
	history.CommandCopyValues:    {execute: (*Service).copyRangeValues, isInvalid: isInvalidCopyValues, permission: history.PermissionAdmin},
	history.CommandAcceptRange:   {execute: (*Service).acceptRange, isInvalid: hasInvalidRange, permission: history.PermissionAdmin},
	history.CommandTransferRange: {execute: (*Service).transferRange, isInvalid: lacksDrainNumber, permission: history.PermissionAdmin},
}

// executeSessionCommand executes a session command at most once. Retries with the same sequence number get the
// cached response.
func (s *Service) executeSessionCommand(c *history.Command) history.Result {
	sess, rejection := s.findLiveSession(c.Session)
	if sess == nil {
		return rejection
	}
	sess.discardAckedResponses(c.AckedThrough, c.EventsSeenThrough)
	switch {
	case c.Sequence <= sess.ackedSequence:
		return s.reject(history.ReasonSequenceAcknowledged)
	case c.Sequence > sess.ackedSequence+sequenceWindow:
		return s.reject(history.ReasonSequenceTooHigh)
	}
	if cached, found := sess.cachedResponses[c.Sequence]; found {
		if cached.request.Kind != 0 && cached.request != withoutSessionHeader(c) {
			return s.reject(history.ReasonSequenceReused)
		}
		return cached.result
	}
	result := s.checkRouting(sess, c)
	if denied := s.authorize(sess, c); denied.Reason != 0 {
		result = denied
	} else if result.Reason == 0 {
		result = sessionCommandSpecs[c.Kind].execute(s, sess, c)
	}
	if result.Kind == history.ResultRejected && result.Reason == history.ReasonInvalid {
		return result
	}
	sess.cachedResponses[c.Sequence] = cachedResponse{request: withoutSessionHeader(c), result: result}
	sess.lastSequence = max(sess.lastSequence, c.Sequence)
	return result
}

// withoutSessionHeader strips the session header from a command so that a retry can be compared with the original.
func withoutSessionHeader(c *history.Command) history.Command {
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

func (s *Service) closeSession(sess *session, _ *history.Command) history.Result {
	s.terminateSession(sess, history.EndSessionEnded)
	return s.doneResult()
}
