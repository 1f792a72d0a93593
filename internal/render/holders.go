package render

import (
	"cmp"
	"fmt"
	"time"

	"lockstep/client"
)

// maxHolders is how many holders an explanation describes.
const maxHolders = 10

// HolderSummary says who holds a lock, and what happens if an operator frees it.
type HolderSummary struct {
	Path  string       `json:"path"`
	Token client.Token `json:"token"`
	// Since is when it was granted, if the service knows the time of day.
	Since time.Time `json:"since,omitzero"`
	Says  string    `json:"says"`
}

// grants returns the holders of the lock and of those around it, at most maxHolders.
func (t *explainer) grants() (all []*client.GrantInfo) {
	for _, l := range append([]client.LockInfo{t.Lock}, t.around...) {
		for i := range l.Holders[:min(len(l.Holders), maxHolders-len(all))] {
			all = append(all, &l.Holders[i])
		}
	}
	return all
}

func (t *explainer) holder(g *client.GrantInfo) HolderSummary {
	h := HolderSummary{Path: g.Path, Token: g.Token, Since: t.Read.At(g.SinceTime)}
	s := t.sessions[g.Session]
	who := "nobody any more"
	if g.Session != 0 {
		who = cmp.Or(Client(&s), numbered(g.Session, g.Lease, ""))
	}
	who += onlyIf(s.Principal != "", ", principal "+s.Principal) + onlyIf(s.Address != "", ", from "+s.Address)
	when := "for " + t.ago(g.SinceTime)
	if !h.Since.IsZero() {
		when = fmt.Sprintf("since %s (%s)", h.Since.Local().Format(time.DateTime), t.ago(g.SinceTime))
	}
	h.Says = fmt.Sprintf("%s (%s): %s, %s. %s", h.Path, modeText(g.Mode, g.Permits, 0), who, when, t.releaseAdvice(g, &s))
	return h
}

// probablyDead reports whether the holder has probably died.
func probablyDead(s *client.SessionInfo) bool {
	heard := max(s.Heard, s.Silence)
	return s.State == client.StateJeopardy || heard > s.TTL/2 || s.Heard > 0 && s.Address == ""
}

// releaseAdvice explains what happens if an operator frees the lock.
func (t *explainer) releaseAdvice(g *client.GrantInfo, s *client.SessionInfo) string {
	heard := max(s.Heard, s.Silence)
	ends := "in " + span(s.TTL-heard)
	switch {
	case g.Session == 0:
		return "Its command has failed or was killed, and nothing frees the lock automatically. Check what the command has left behind, " +
			"then free it."
	case g.Lease:
		return leaseReleaseAdvice(g, t.Lock.Now)
	case s.Session == 0:
		return "You may not see its session."
	case s.State == client.StateExpired:
		return "Its session has ended, and the lock is being freed."
	case s.Left:
		return fmt.Sprintf("It is kept for the next step of a pipeline, without a process. "+
			"It was renewed %s ago, and is freed automatically %s. If that pipeline has ended, you can free it now, with --now.", span(heard), ends)
	case g.Revocation != 0:
		return "It has been asked to release the lock, and is stopping. The lock is free when it has stopped."
	case s.Heard > 0 && s.Address == "" && heard <= s.TTL/2:
		return fmt.Sprintf("Its last heartbeat came %s ago, and it has no connection now: it has probably died. "+
			"Unless it comes back, the lock is freed automatically %s.", span(heard), ends)
	case probablyDead(s):
		return fmt.Sprintf("Its last heartbeat came %s ago: it has died, hangs, or has lost the network. "+
			"Unless it comes back, the lock is freed automatically %s, so wait.", span(heard), ends)
	case s.Heard > 0:
		return fmt.Sprintf("Its last heartbeat came %s ago. "+
			"If it is running and you free the lock, it is told to stop, and its work ends unfinished. "+
			"If it has died since, the lock is freed automatically %s.", span(heard), ends)
	default:
		return "The node that answers does not know when its last heartbeat came."
	}
}
