package render

import (
	"fmt"

	"lockstep/client"
	"lockstep/client/inspect"
	"lockstep/internal/prose"
)

// ago formats the time elapsed since the given log timestamp.
func ago(x *inspect.Explanation, since client.LogTime) string {
	return span(x.ReadInfo.Passed(since, x.Lock.Now))
}

// Blocked returns a short clause explaining why a request is blocked, to be appended after the lock path.
func Blocked(x *inspect.Explanation, w *inspect.ExplainedWaiter) string {
	ahead := ""
	for _, b := range w.Blockers {
		elsewhere := b.Path != x.Lock.Path || len(w.AdditionalLocks) > 0
		switch {
		case b.Holder != nil && b.Holder.Session == 0 && elsewhere:
			return ", because " + b.Path + " " + leftLocked(x, b.Holder)
		case b.Holder != nil && b.Holder.Session == 0:
			return ", which " + leftLocked(x, b.Holder)
		case b.Holder != nil && elsewhere:
			return fmt.Sprintf(", because %s has held %s for %s", labelsOf(x.Sessions).of(b.Holder.Session), b.Path, ago(x, b.Holder.GrantedAt)) +
				ifLeased(x, b.Holder)
		case b.Holder != nil:
			return fmt.Sprintf(", which %s has held for %s", labelsOf(x.Sessions).of(b.Holder.Session), ago(x, b.Holder.GrantedAt)) +
				ifLeased(x, b.Holder)
		case b.LockDelay != nil:
			return fmt.Sprintf(", which is unavailable until its lock delay expires %s", until(b.LockDelay.ExpiresAt, x.Lock.Now))
		case b.WaiterAhead != nil:
			ahead = ", behind " + labelsOf(x.Sessions).of(b.WaiterAhead.Session)
		}
	}
	if w.LockIsMoving {
		return ", which is moving to another cluster"
	}
	if w.HasHiddenBlockers && ahead == "" {
		return ", which is blocked by a client you do not have permission to view"
	}
	return ahead
}

// leftLocked describes a persistent lock whose session has ended, and how to release it.
func leftLocked(x *inspect.Explanation, g *client.GrantInfo) string {
	return fmt.Sprintf("has been locked for %s by a command that failed; "+
		"check for incomplete work, then run: lockstep release %s --force", ago(x, g.GrantedAt), prose.SafeShellArg(g.Path, "PATH"))
}

// Held describes a lock's holder or lock delay. It returns "" if the lock is free.
func Held(x *inspect.Explanation) string {
	if len(x.Lock.Holders) == 0 && len(x.Lock.LockDelays) > 0 {
		return fmt.Sprintf("%s has no holder, but is unavailable until its lock delay expires %s",
			x.Lock.Path, until(x.Lock.LockDelays[0].ExpiresAt, x.Lock.Now))
	}
	if len(x.Lock.Holders) == 0 {
		return ""
	}
	h := &x.Lock.Holders[0]
	if h.Session == 0 {
		return x.Lock.Path + " " + leftLocked(x, h)
	}
	s := fmt.Sprintf("%s has been held for %s by %s", x.Lock.Path, ago(x, h.GrantedAt), labelsOf(x.Sessions).of(h.Session))
	more := len(x.Lock.Holders) - 1
	return s + onlyIf(more > 0, fmt.Sprintf(", and %d more", more)) + onlyIf(more == 0, ifLeased(x, h))
}
