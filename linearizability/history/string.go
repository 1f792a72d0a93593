package history

import (
	"cmp"
	"fmt"
	"reflect"
	"strings"
	"time"
)

// formatFields formats the non-zero fields in brackets. Its arguments alternate between names and values.
func formatFields(fields ...any) string {
	var parts []string
	for i := 0; i < len(fields); i += 2 {
		if v := fields[i+1]; !reflect.ValueOf(v).IsZero() {
			parts = append(parts, strings.TrimSpace(fmt.Sprintf("%v %v", fields[i], v)))
		}
	}
	if len(parts) == 0 {
		return ""
	}
	return " (" + strings.Join(parts, ", ") + ")"
}

// formatDuration formats a duration, treating -1 as infinite.
func formatDuration(d time.Duration) string {
	switch {
	case d == 0:
		return ""
	case d < 0:
		return "unlimited"
	}
	return d.String()
}

// formatTimestamp formats a time relative to the start of the run.
func formatTimestamp(at time.Duration) string { return fmt.Sprintf("%.3fs", at.Seconds()) }

// String implements Event.
func (h Header) String() string {
	return "the run begins" + formatFields("target", h.Target, "seed", h.Seed, "mutants", strings.Join(h.Mutants, " "))
}

// String implements Event.
func (c Call) String() string {
	return fmt.Sprintf("%s calls %s%s",
		c.Worker, c.OperationAndPath(), formatFields("", c.Mode, "and", c.AdditionalLocks, "session", c.Session, "owner", c.Owner,
			"token", c.Token, "permits", c.Permits, "wait", formatDuration(c.Wait), "hold", formatDuration(c.Hold),
			"lock delay", formatDuration(c.LockDelay),
			"data", c.Data, "if version", c.IfVersion, "stale", formatDuration(c.MaxStaleness), "TTL", formatDuration(c.TTL), "", c.Program,
			"", c.Limits, "retry", c.Retry, "rerun", c.Rerun))
}

// OperationAndPath returns the operation name followed by the lock path.
func (c Call) OperationAndPath() string {
	return strings.TrimSpace(c.Operation.String() + " " + c.Path)
}

// String implements Event.
func (r Return) String() string {
	return fmt.Sprintf("operation %d returns %v%s", r.Op, r.Outcome, formatFields("", r.Error, "", r.Detail, "session", r.Session,
		"token", r.Token, "floor", r.Floor, "and", r.AdditionalGrants, "value", r.Value.Data, "version", r.Value.Version,
		"held", r.View.Held, "as of", r.View.Position, "locks", len(r.View.Locks),
		"sessions", len(r.View.Sessions), "waiters", len(r.View.Waiters), "", r.Replies, "", r.FollowMessages))
}

// String implements Event.
func (r Request) String() string {
	return fmt.Sprintf("%s sends request %s.%d to %s: %v%s",
		r.Client, r.Client, r.Call, cmp.Or(r.Node, "a node"), r.Command, formatFields("attempt", r.Attempt))
}

// String implements Event.
func (r Response) String() string {
	return fmt.Sprintf("%s responds to request %s.%d: %v", cmp.Or(r.Node, "a node"), r.Client, r.Call, r.Result)
}

// String formats the command and its nonzero fields.
func (c Command) String() string {
	return strings.TrimSpace(c.Kind.String()+" "+c.Path) + formatFields("", c.Mode, "and", c.AdditionalLocks, "session", c.Session,
		"sequence", c.Sequence, "owner", c.Owner, "token", c.Token, "above token", c.AboveToken, "data", c.Data, "if version", c.IfVersion,
		"version", c.Version, "target", c.TargetSequence, "rules", c.ACL.Rules, "quotas", c.ACL.Quotas, "node", c.Node,
		"term", c.Term, "wait", formatDuration(c.Wait), "stale", formatDuration(c.MaxStaleness),
		"lease", c.shortLeaseHash(), "keys", c.Keys, "again", c.IsRetry,
		"", c.Limits, "withdraw", c.Withdraw, "run", c.ID, "retry", c.Retry, "rerun", c.Rerun, "", c.Outcome)
}

// shortLeaseHash returns a prefix of the secret hash, which is the only lease identifier in a command.
func (c Command) shortLeaseHash() string {
	if c.Kind == CommandOpenSession {
		return ""
	}
	return fmt.Sprintf("%.8s", c.SecretHash)
}

// String formats the result and its nonzero fields.
func (r Result) String() string {
	s, token := r.Kind.String(), r.Grant.Token
	if r.Kind == ResultGranted {
		for i, g := range r.Grants() {
			s += []string{" ", " and "}[min(i, 1)] + g.Path + formatFields("", g.Mode, "token", g.Token, "floor", g.Floor, "count", g.HoldCount)
		}
		token = 0
	}
	if r.Kind == ResultRateDecision {
		s += formatFields("allowed", r.Allowed, "queued", r.Queued, "available", r.Remaining, "retry after", r.RetryAfter)
	}
	return s + formatFields("", r.Reason, "", r.Code, "limit", r.Limit, "quota", r.Quota, "permission", r.Permission, "on", r.Path,
		"", r.EndReason, "cluster", r.Cluster, "unconfirmed", r.Inactive, "", r.Outcome,
		"session", r.Session, "token", token,
		"waiter", r.Waiter, "ahead", r.WaitersAhead, "remaining", r.RemainingHolds, "version", r.Version,
		"changed", r.Changed, "keys", r.Keys, "run", r.Run.ID, "", r.Run.State, "attempt", r.Run.Attempts, "at", r.Position)
}

// changeDescriptions maps each change kind to the phrase printed between the session and the path. Unlisted
// kinds are printed by name.
var changeDescriptions = map[ChangeKind]string{
	ChangeLeadershipBegan: "becomes leader",
	ChangeSessionOpened:   "is opened",
	ChangeSessionJeopardy: "is unresponsive",
	ChangeSessionAlive:    "is responsive again",
	ChangeSessionExpired:  "expires",
	ChangeSessionEnded:    "is closed by its client",
	ChangeSessionDeleted:  "is removed",
	ChangeQueued:          "waits for",
	ChangeGranted:         "is granted",
	ChangeReentered:       "reenters",
	ChangeReentryReleased: "releases once",
	ChangeGrantEnded:      "no longer holds",
	ChangeWaitEnded:       "no longer waits for",
	ChangeDelayStarted:    "a lock delay begins on",
	ChangeDelayEnded:      "the lock delay expires on",
	ChangeConverted:       "converts its grant of",
	ChangeValueSet:        "sets the value of",
	ChangeValueCleared:    "clears the value of",
	ChangeRulesSet:        "sets the rules of",
	ChangeACLSet:          "sets the access control list of",
	ChangeRevoking:        "is asked to release",
	ChangeOrphaned:        "ends and leaves a persistent grant on",
}

// String formats the change and its nonzero fields.
func (c Change) String() string {
	subject := c.Name
	if c.Session != 0 {
		subject = fmt.Sprintf("session %d", c.Session)
	}
	phrase := cmp.Or(changeDescriptions[c.Kind], c.Kind.String())
	return strings.TrimSpace(subject+" "+phrase+" "+c.Path) + formatFields("", c.Mode, "owner", c.Owner, "token", c.Token,
		"previous token", c.PreviousToken, "floor", c.Floor, "count", c.HoldCount, "permits", c.Permits,
		"waiter", c.Waiter, "until", formatDuration(c.ExpiresAt),
		"", c.Reason, "term", c.Term, "revocation", c.RevocationNumber, "data", c.Value.Data,
		"version", c.Value.Version, "at", c.Position)
}

// String implements Event.
func (c ValidityCheck) String() string {
	who, what := cmp.Or(c.Worker, c.Client), c.Path+formatFields("", c.Mode, "session", c.Session, "owner", c.Owner, "token", c.Token)
	switch {
	case c.Ended:
		return who + " is notified that its grant has ended: " + what
	case !c.Held:
		return who + " may no longer act on " + what
	case c.ValidFor == 0:
		return who + " may act on " + what
	}
	return fmt.Sprintf("%s may act for another %s on %s", who, c.ValidFor.Round(time.Millisecond), what)
}

// String implements Event.
func (w ResourceWrite) String() string {
	verdict := "accepted"
	if !w.Accepted {
		verdict = "rejected by the fence"
	}
	return fmt.Sprintf("%s writes to %s%s: %s",
		cmp.Or(w.Worker, w.Client), w.ResourcePath(), formatFields("session", w.Session, "token", w.Token, "floor", w.Floor), verdict)
}

// String implements Event.
func (s Session) String() string {
	return fmt.Sprintf("%s considers session %d %v%s", s.Client, s.Session, s.State, formatFields("", s.Cause))
}

// String implements Event.
func (a HeartbeatAck) String() string {
	return fmt.Sprintf("%s receives an ack for its %v sent at %s: session %d is valid until %s",
		a.Client, a.Source, formatTimestamp(a.SentAt), a.Session, formatTimestamp(a.SentAt+a.TTL-a.Grace))
}

// String implements Event.
func (w Watch) String() string {
	s := fmt.Sprintf("watch %s: %v", w.Watcher, w.Step)
	if w.Step == WatchChange {
		return s + ": " + w.Change.String()
	}
	return s + formatFields("prefix", w.Prefix, "after", w.AfterPosition, "locks", len(w.Locks), "", w.Detail)
}

// String implements Event. It shortens large entries.
func (e Entry) String() string {
	const maxShown = 3
	var parts []string
	for i, c := range e.Commands[:min(len(e.Commands), maxShown)] {
		s := c.String()
		if i < len(e.Results) {
			s += ": " + e.Results[i].String()
		}
		parts = append(parts, s)
	}
	if omittedCount := len(e.Commands) - maxShown; omittedCount > 0 {
		parts = append(parts, fmt.Sprintf("%d more", omittedCount))
	}
	return fmt.Sprintf("entry %d of term %d: %s", e.Index, e.Term, strings.Join(parts, "; "))
}

// String implements Event.
func (a Applied) String() string {
	return fmt.Sprintf("%s has applied entry %d%s", a.Node, a.Index, formatFields("digest", a.Digest))
}

// String implements Event.
func (r Role) String() string {
	if !r.Leader {
		return fmt.Sprintf("%s is not the leader in term %d", r.Node, r.Term)
	}
	return fmt.Sprintf("%s is the leader in term %d", r.Node, r.Term)
}

// String implements Event.
func (f Fault) String() string {
	return fmt.Sprintf("fault %d %vs: %s%s", f.ID, f.Edge, f.Name, formatFields("on", strings.Join(f.Targets, " "), "", f.Parameters))
}

// String implements Event.
func (p Process) String() string {
	return fmt.Sprintf("%s %v%s", p.Name, p.Transition, formatFields("", p.Reason))
}

// phaseDescriptions describe what changes when a phase begins.
var phaseDescriptions = enumNames{
	PhaseSafety: "fault injection starts", PhaseHealed: "a majority of nodes and some clients are healed",
	PhaseSettled: "the recovery period ends", PhaseEnd: "the run ends",
}

// String implements Event.
func (p Phase) String() string {
	return phaseDescriptions.format(uint8(p.Name)) + formatFields("nodes", strings.Join(p.Nodes, " "), "clients", strings.Join(p.Clients, " "),
		"sessions left", p.Remaining.Sessions, "locks left", p.Remaining.Locks, "waiters left", p.Remaining.Waiters)
}

// String implements Event.
func (c ClockJump) String() string {
	return fmt.Sprintf("the wall clock on %s jumps by %v", c.Name, c.Offset)
}

// String implements Event.
func (d DiskSwap) String() string {
	return fmt.Sprintf("the disk on %s contains: %v", d.Name, d.Contents)
}

// String implements Event.
func (e Epoch) String() string {
	return fmt.Sprintf("epoch %d begins on %s with the state at index %d%s", e.Number, e.Node, e.Index,
		formatFields("term", e.Term, "cluster", e.Cluster, "first token", e.FirstToken))
}

// String implements Event.
func (p Participation) String() string {
	return fmt.Sprintf("%s %v%s", p.Name, p.Activity, formatFields("cluster", p.Cluster, "term", p.Term, "index", p.Index))
}
