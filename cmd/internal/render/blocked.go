package render

import (
	"fmt"

	"lockstep/client"
	"lockstep/client/inspect"
	"lockstep/internal/prose"
)

func formatElapsed(x *inspect.Explanation, since client.LogTime) string {
	return formatDuration(x.ReadInfo.WallTimeBetween(since, x.Lock.Now))
}

// FormatBlockedReason returns a short clause explaining why a request is blocked, to be appended
// after the lock path.
func FormatBlockedReason(x *inspect.Explanation, w *inspect.ExplainedWaiter) string {
	ahead := ""
	for _, b := range w.Blockers {
		elsewhere := b.Path != x.Lock.Path || len(w.AdditionalLocks) > 0
		switch {
		case b.Holder != nil && b.Holder.Session == 0 && elsewhere:
			return ", because " + b.Path + " " + formatOrphanedLock(x, b.Holder)
		case b.Holder != nil && b.Holder.Session == 0:
			return ", which " + formatOrphanedLock(x, b.Holder)
		case b.Holder != nil && elsewhere:
			return fmt.Sprintf(", because %s has held %s for %s",
				newSessionLabels(x.Sessions).sessionName(b.Holder.Session), b.Path, formatElapsed(x, b.Holder.GrantedAt)) +
				formatLeaseExpiryClause(x, b.Holder)
		case b.Holder != nil:
			return fmt.Sprintf(", which %s has held for %s",
				newSessionLabels(x.Sessions).sessionName(b.Holder.Session), formatElapsed(x, b.Holder.GrantedAt)) +
				formatLeaseExpiryClause(x, b.Holder)
		case b.LockDelay != nil:
			return fmt.Sprintf(", which is unavailable until its lock delay expires %s", formatTimeUntil(b.LockDelay.ExpiresAt, x.Lock.Now))
		case b.WaiterAhead != nil:
			ahead = ", behind " + newSessionLabels(x.Sessions).sessionName(b.WaiterAhead.Session)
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

// formatOrphanedLock describes a persistent lock whose session has ended, and how to release it.
func formatOrphanedLock(x *inspect.Explanation, g *client.GrantInfo) string {
	return fmt.Sprintf("has been locked for %s by a command that failed; "+
		"check for incomplete work, then run: lockstep release %s --force", formatElapsed(x, g.GrantedAt), prose.SafeShellArg(g.Path, "PATH"))
}

// FormatLockHolder describes a lock's holder or lock delay. It returns "" if the lock is free.
func FormatLockHolder(x *inspect.Explanation) string {
	if len(x.Lock.Holders) == 0 && len(x.Lock.LockDelays) > 0 {
		return fmt.Sprintf("%s has no holder, but is unavailable until its lock delay expires %s",
			x.Lock.Path, formatTimeUntil(x.Lock.LockDelays[0].ExpiresAt, x.Lock.Now))
	}
	if len(x.Lock.Holders) == 0 {
		return ""
	}
	h := &x.Lock.Holders[0]
	if h.Session == 0 {
		return x.Lock.Path + " " + formatOrphanedLock(x, h)
	}
	s := fmt.Sprintf("%s has been held for %s by %s", x.Lock.Path, formatElapsed(x, h.GrantedAt),
		newSessionLabels(x.Sessions).sessionName(h.Session))
	more := len(x.Lock.Holders) - 1
	return s + textIf(more > 0, fmt.Sprintf(", and %d more", more)) + textIf(more == 0, formatLeaseExpiryClause(x, h))
}
