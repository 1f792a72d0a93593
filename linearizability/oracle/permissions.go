package oracle

import (
	"slices"

	"lockstep/linearizability/history"
	"lockstep/linearizability/model"
)

// Permissions checks responses and state changes against the ACL, if the run has one. Witness checks
// the converse, that clients receive everything they are allowed to see.
var Permissions = Oracle{
	history.OraclePermissions,
	"No client reads, acquires, waits for, writes or revokes a lock without permission, " +
		"according to the ACL at that log position.", checkPermissions,
}

// checkPermissions checks every response, watch event and log entry.
func checkPermissions(log *history.Log) Assessment {
	r := permissions{
		aclHistory: newACLHistory(log), owners: map[uint64]string{}, commands: map[callName]history.Command{},
		done: map[string]bool{},
	}
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Request:
			r.commands[callName{e.Client, e.Call}] = e.Command
		case history.Response:
			r.responded(l.Seq, e)
		case history.Watch:
			r.watched(l.Seq, e)
		case history.Entry:
			r.entry(l.Seq, e)
		}
	}
	return r.Assessment
}

type permissions struct {
	Assessment
	aclHistory *aclHistory
	// owners maps session IDs to principals.
	owners   map[uint64]string
	commands map[callName]history.Command
	// done holds the secret hashes of the ChangeKeys commands that have been applied, so that retries
	// can be skipped.
	done map[string]bool
}

// shows checks that a client was allowed to read path as of the given log index.
func (r *permissions) shows(seq uint64, client, path string, index uint64) {
	if len(r.aclHistory.lists) == 0 {
		return
	}
	r.checked()
	if !r.aclHistory.everReadable(client, path, index, seq) {
		r.broke([]uint64{seq}, "%s (principal %q) saw %s at entry %d without the read permission",
			client, r.aclHistory.principals[client], pathOr(path), index)
	}
}

// responded checks that a response reveals only paths that the client may read. A client may always
// see its own session and grants.
func (r *permissions) responded(seq uint64, e history.Response) {
	if e.Result.Kind == history.ResultRejected && e.Result.Grant.Path != "" {
		r.shows(seq, e.Client, e.Result.Grant.Path, e.Result.Position.Index)
	}
	if c := r.commands[callName{e.Client, e.Call}]; c.Kind == history.CommandGetSession || c.Kind == history.CommandValidate {
		return
	}
	index := e.View.Position.Index
	r.listed(seq, e.Client, e.View.Locks, index)
	for _, w := range e.View.Waiters {
		r.shows(seq, e.Client, w.Path, index)
		for _, other := range w.AdditionalLocks.Items() {
			r.shows(seq, e.Client, other.Path, index)
		}
	}
	for _, s := range e.View.Sessions {
		if s.Principal != r.aclHistory.principals[e.Client] && s.Grants+s.Waiters == 0 {
			r.shows(seq, e.Client, "/", index) // idle sessions are visible only with read permission on "/"
		}
	}
}

func (r *permissions) listed(seq uint64, client string, locks []history.Lock, index uint64) {
	for _, l := range locks {
		r.shows(seq, client, l.Path, index)
	}
}

// watched checks that a watch event reveals only paths that the client may read.
func (r *permissions) watched(seq uint64, e history.Watch) {
	switch e.Step { //nolint:exhaustive // the other steps show nothing
	case history.WatchListing, history.WatchHistoryGone:
		r.listed(seq, e.Client, e.Locks, e.AfterPosition.Index)
	case history.WatchChange:
		if e.Change.Kind != history.ChangeLeadershipBegan {
			r.shows(seq, e.Client, e.Change.Path, e.Change.Position.Index)
		}
	}
}

// entry checks that every change in an entry was authorized.
func (r *permissions) entry(seq uint64, e history.Entry) {
	for i, response := range e.Results[:min(len(e.Results), len(e.Commands))] {
		if response.Kind == history.ResultLeased {
			r.leased(seq, e.Commands[i], response)
		}
		if response.Changed {
			r.keysChanged(seq, e.Commands[i], response)
		}
	}
	for _, c := range e.Changes {
		switch c.Kind { //nolint:exhaustive // the other changes need no permission
		case history.ChangeSessionOpened:
			r.owners[c.Session] = c.Name
		case history.ChangeGranted, history.ChangeQueued:
			r.does(seq, c, history.Acquire)
		case history.ChangeValueSet:
			r.does(seq, c, history.Write)
		case history.ChangeRulesSet:
			c.Session = r.author(e, history.CommandSetRules, c)
			r.does(seq, c, history.Admin)
		case history.ChangeRevoking, history.ChangeGrantEnded:
			if c.Kind == history.ChangeRevoking && c.Reason == history.EndRevoked ||
				c.Kind == history.ChangeGrantEnded && c.Reason == history.EndBroken {
				c.Session = r.author(e, history.CommandRevoke, c)
				r.does(seq, c, history.Force)
			}
		}
	}
}

// leased records a lease's principal and checks that extensions have the acquire permission.
func (r *permissions) leased(seq uint64, c history.Command, response history.Result) {
	if c.Kind == history.CommandAcquireLease {
		r.owners[response.Session] = c.Principal
		return
	}
	for _, g := range response.Grants() {
		extended := history.Change{Kind: history.ChangeExtended, Position: response.Position, Session: g.Session, Path: g.Path}
		r.may(seq, c.Principal, extended, history.Acquire)
	}
}

// keysChanged checks for the acquire permission when a key is created or its TTL changes. Retries are
// skipped because they have no effect.
func (r *permissions) keysChanged(seq uint64, c history.Command, response history.Result) {
	for _, k := range c.Keys.Items() {
		if !r.done[c.SecretHash] && (k.Action == history.KeyPut || k.Action == history.KeySetExpiry) {
			r.may(seq, c.Principal, history.Change{Kind: history.ChangeGranted, Position: response.Position, Path: k.Path}, history.Acquire)
		}
	}
	r.done[c.SecretHash] = true
}

// author returns the session that caused a change, or 0 if it is ambiguous.
func (r *permissions) author(e history.Entry, kind history.CommandKind, c history.Change) uint64 {
	var by []uint64
	for _, asked := range e.Commands {
		if asked.Kind == kind && asked.Path == c.Path && (kind != history.CommandRevoke || asked.Token == c.Token) {
			by = append(by, asked.Session)
		}
	}
	if len(slices.Compact(by)) != 1 {
		return 0
	}
	return by[0]
}

// does checks that a session's principal had permission to make a change. If the entry also updated
// the ACL, either version may apply.
func (r *permissions) does(seq uint64, c history.Change, permission history.Permissions) {
	if principal, known := r.owners[c.Session]; known {
		r.may(seq, principal, c, permission)
	}
}

func (r *permissions) may(seq uint64, principal string, c history.Change, permission history.Permissions) {
	if len(r.aclHistory.lists) == 0 {
		return
	}
	r.checked()
	if !slices.ContainsFunc(r.aclHistory.during(c.Position.Index-1, seq), func(a model.ACL) bool {
		return a.May(principal, permission, c.Path)
	}) {
		r.broke([]uint64{seq}, "session %d of principal %q lacks the %v permission at %s: %s", c.Session, principal, permission, c.Path, c)
	}
}
