package oracle

import (
	"slices"

	"lockstep/linearizability/history"
	"lockstep/linearizability/model"
)

// Permissions checks responses and state changes against the ACL, if the run has one. ReferenceModel
// checks the converse, that clients receive everything they are allowed to see. It also checks that no
// request follows the revocation of its certificate in the log.
var Permissions = Oracle{
	history.OraclePermissions,
	"No client reads, acquires, waits for, writes or revokes a lock without permission, " +
		"according to the ACL at that log position.", checkPermissions,
}

func checkPermissions(log *history.Log) Assessment {
	r := permissionChecker{
		acls: newACLHistory(log), sessionPrincipals: map[uint64]string{}, sentCommands: map[clientRequestID]history.Command{},
		appliedKeyCommands: map[string]bool{},
	}
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Request:
			r.sentCommands[clientRequestID{e.Client, e.Call}] = e.Command
		case history.Response:
			r.checkResponse(l.Seq, e)
		case history.Watch:
			r.checkWatchEvent(l.Seq, e)
		case history.Entry:
			r.checkEntry(l.Seq, e)
		}
	}
	checkRevokedCertificates(log, &r.Assessment)
	return r.Assessment
}

type permissionChecker struct {
	Assessment
	acls              *aclHistory
	sessionPrincipals map[uint64]string
	sentCommands      map[clientRequestID]history.Command
	// appliedKeyCommands holds the secret hashes of the ChangeKeys commands that have been applied,
	// so that retries can be skipped.
	appliedKeyCommands map[string]bool
}

func (p *permissionChecker) checkReadable(seq uint64, client, path string, index uint64) {
	if len(p.acls.versions) == 0 {
		return
	}
	p.countCheck()
	if !p.acls.wasEverReadable(client, path, index, seq) {
		p.reportViolation([]uint64{seq}, "%s (principal %q) saw %s at entry %d without the read permission",
			client, p.acls.principals[client], pathOrRoot(path), index)
	}
}

// checkResponse checks that a response reveals only paths that the client may read. A client may always
// see its own session and grants.
func (p *permissionChecker) checkResponse(seq uint64, e history.Response) {
	if e.Result.Kind == history.ResultRejected && e.Result.Grant.Path != "" {
		p.checkReadable(seq, e.Client, e.Result.Grant.Path, e.Result.Position.Index)
	}
	if c := p.sentCommands[clientRequestID{e.Client, e.Call}]; c.Kind == history.CommandGetSession || c.Kind == history.CommandValidate {
		return
	}
	index := e.View.Position.Index
	p.checkLocksReadable(seq, e.Client, e.View.Locks, index)
	for _, waiter := range e.View.Waiters {
		p.checkReadable(seq, e.Client, waiter.Path, index)
		for _, lock := range waiter.AdditionalLocks.Items() {
			p.checkReadable(seq, e.Client, lock.Path, index)
		}
	}
	for _, session := range e.View.Sessions {
		if session.Principal != p.acls.principals[e.Client] && session.Grants+session.Waiters == 0 {
			p.checkReadable(seq, e.Client, "/", index) // idle sessions are visible only with read permission on "/"
		}
	}
}

func (p *permissionChecker) checkLocksReadable(seq uint64, client string, locks []history.Lock, index uint64) {
	for _, lock := range locks {
		p.checkReadable(seq, client, lock.Path, index)
	}
}

func (p *permissionChecker) checkWatchEvent(seq uint64, e history.Watch) {
	switch e.Step { //nolint:exhaustive // the other steps show nothing
	case history.WatchSnapshot, history.WatchHistoryCompacted:
		p.checkLocksReadable(seq, e.Client, e.Locks, e.AfterPosition.Index)
	case history.WatchChange:
		if e.Change.Kind != history.ChangeLeadershipBegan {
			p.checkReadable(seq, e.Client, e.Change.Path, e.Change.Position.Index)
		}
	}
}

func (p *permissionChecker) checkEntry(seq uint64, e history.Entry) {
	for i, response := range e.Results[:min(len(e.Results), len(e.Commands))] {
		if response.Kind == history.ResultLeased {
			p.checkLeaseResult(seq, e.Commands[i], response)
		}
		if response.Changed {
			p.checkKeyChanges(seq, e.Commands[i], response)
		}
	}
	for _, c := range e.Changes {
		switch c.Kind { //nolint:exhaustive // the other changes need no permission
		case history.ChangeSessionOpened:
			p.sessionPrincipals[c.Session] = c.Name
		case history.ChangeGranted, history.ChangeQueued:
			p.checkSessionPermission(seq, c, history.PermissionAcquire)
		case history.ChangeValueSet:
			p.checkSessionPermission(seq, c, history.PermissionWrite)
		case history.ChangeRulesSet:
			c.Session = p.findCausingSession(e, history.CommandSetRules, c)
			p.checkSessionPermission(seq, c, history.PermissionAdmin)
		case history.ChangeRevoking, history.ChangeGrantEnded:
			if c.Kind == history.ChangeRevoking && c.Reason == history.EndRevoked ||
				c.Kind == history.ChangeGrantEnded && c.Reason == history.EndBroken {
				c.Session = p.findCausingSession(e, history.CommandRevoke, c)
				p.checkSessionPermission(seq, c, history.PermissionForce)
			}
		}
	}
}

// checkLeaseResult records a lease's principal and checks that extensions have the acquire permission.
func (p *permissionChecker) checkLeaseResult(seq uint64, c history.Command, response history.Result) {
	if c.Kind == history.CommandAcquireLease {
		p.sessionPrincipals[response.Session] = c.Principal
		return
	}
	for _, g := range response.Grants() {
		extended := history.Change{Kind: history.ChangeExtended, Position: response.Position, Session: g.Session, Path: g.Path}
		p.checkPrincipalPermission(seq, c.Principal, extended, history.PermissionAcquire)
	}
}

// checkKeyChanges checks for the acquire permission when a key is created or its TTL changes. Retries are
// skipped because they have no effect.
func (p *permissionChecker) checkKeyChanges(seq uint64, c history.Command, response history.Result) {
	for _, k := range c.Keys.Items() {
		if !p.appliedKeyCommands[c.SecretHash] && (k.Action == history.KeyPut || k.Action == history.KeySetExpiry) {
			p.checkPrincipalPermission(seq, c.Principal, history.Change{Kind: history.ChangeGranted, Position: response.Position, Path: k.Path},
				history.PermissionAcquire)
		}
	}
	p.appliedKeyCommands[c.SecretHash] = true
}

// findCausingSession returns the session that caused a change, or 0 if it is ambiguous.
func (p *permissionChecker) findCausingSession(e history.Entry, kind history.CommandKind, c history.Change) uint64 {
	var sessions []uint64
	for _, cmd := range e.Commands {
		if cmd.Kind == kind && cmd.Path == c.Path && (kind != history.CommandRevoke || cmd.Token == c.Token) {
			sessions = append(sessions, cmd.Session)
		}
	}
	if len(slices.Compact(sessions)) != 1 {
		return 0
	}
	return sessions[0]
}

// checkSessionPermission checks that a session's principal had permission to make a change. If the
// entry also updated the ACL, either version may apply.
func (p *permissionChecker) checkSessionPermission(seq uint64, c history.Change, permission history.Permissions) {
	if principal, known := p.sessionPrincipals[c.Session]; known {
		p.checkPrincipalPermission(seq, principal, c, permission)
	}
}

func (p *permissionChecker) checkPrincipalPermission(seq uint64, principal string, c history.Change, permission history.Permissions) {
	if len(p.acls.versions) == 0 {
		return
	}
	p.countCheck()
	if !slices.ContainsFunc(p.acls.aclsBetween(c.Position.Index-1, seq), func(acl model.ACL) bool {
		return acl.Allows(principal, permission, c.Path)
	}) {
		p.reportViolation([]uint64{seq},
			"session %d of principal %q lacks the %v permission at %s: %s", c.Session, principal, permission, c.Path, c)
	}
}
