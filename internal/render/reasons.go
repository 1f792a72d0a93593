package render

import (
	"fmt"
	"slices"
	"strings"

	"lockstep/client"
	"lockstep/internal/quote"
)

// explainer builds the sentences of an explanation.
type explainer struct {
	*client.Explanation
	path     string
	around   []client.LockInfo
	sessions map[client.SessionID]client.SessionInfo
}

// who returns a session's ID and label.
func (t *explainer) who(id client.SessionID) string {
	return numbered(id, t.sessions[id].Lease, t.sessions[id].Label)
}

// modeText describes the mode or permits of a grant or request.
func modeText(m client.Mode, permits, of uint32) string {
	switch {
	case m == client.ModePermit && of > 0:
		return fmt.Sprintf("%d of %d permits", permits, of)
	case m == client.ModePermit:
		return fmt.Sprintf("%d permits", permits)
	default:
		return m.String()
	}
}

func (t *explainer) ago(since client.LogTime) string { return ago(t.Explanation, since) }

// ago returns how much time has passed since a log time.
func ago(x *client.Explanation, since client.LogTime) string {
	return span(x.Read.Passed(since, x.Lock.Now))
}

// state describes the current state of the lock.
func (t *explainer) state() string {
	var parts []string
	if n := len(t.Lock.Holders); n == 1 {
		parts = append(parts, "is "+t.holding(&t.Lock.Holders[0]))
	} else if n > 1 {
		parts = append(parts, fmt.Sprintf("has %d holders", n))
	}
	for _, c := range t.Lock.LockDelays {
		parts = append(parts, "is "+t.closed(&c))
	}
	if len(parts) == 0 {
		parts = append(parts, "has no holder"+t.notFree())
	}
	waiting := "no request is waiting"
	if t.Lock.Waiters == 1 {
		waiting = "1 request is waiting"
	} else if t.Lock.Waiters > 1 {
		waiting = fmt.Sprintf("%d requests are waiting", t.Lock.Waiters)
	}
	if near := t.near(isAwaited); len(near) > 0 {
		also := "and"
		if t.Lock.Waiters == 0 {
			also = "but"
		}
		waiting += fmt.Sprintf(" for it, %s requests wait for %s", also, near[0].Path)
		waiting += onlyIf(len(near) > 1, fmt.Sprintf(" and %d more above or below it", len(near)-1))
	}
	return strings.Join(append(parts, waiting), "; ")
}

func isHeld(l *client.LockInfo) bool    { return len(l.Holders) > 0 }
func isClosed(l *client.LockInfo) bool  { return len(l.LockDelays) > 0 }
func isAwaited(l *client.LockInfo) bool { return l.Waiters > 0 }

// near returns the locks above and below that are in a certain state.
func (t *explainer) near(is func(*client.LockInfo) bool) []client.LockInfo {
	return slices.DeleteFunc(slices.Clone(t.around), func(l client.LockInfo) bool { return !is(&l) })
}

// subject begins a sentence about one or more locks, up to its verb.
func subject(locks []client.LockInfo) string {
	if more := len(locks) - 1; more > 0 {
		return fmt.Sprintf("%s and %d more above or below it are", locks[0].Path, more)
	}
	return locks[0].Path + " is"
}

// notFree names the locks around a lock without a holder that keep others from taking it.
func (t *explainer) notFree() string {
	var why []string
	if held := t.near(isHeld); len(held) > 0 {
		why = append(why, subject(held)+" held")
	}
	if closed := t.near(isClosed); len(closed) > 0 {
		var end client.LogTime
		for _, l := range closed {
			for _, d := range l.LockDelays {
				end = max(end, d.Until)
			}
		}
		why = append(why, subject(closed)+" closed by a lock delay that ends "+until(end, t.Lock.Now))
	}
	return onlyIf(len(why) > 0, ", but nobody can take it exclusively, because "+strings.Join(why, ", and "))
}

// order describes the order in which requests are served.
func (t *explainer) order() string {
	first := map[client.Policy]string{
		client.PolicyFIFO:     "Requests are served in order of arrival",
		client.PolicyPriority: "Requests are served by priority, then in order of arrival",
		client.PolicyHybrid:   fmt.Sprintf("Requests are served by priority, and each %s of waiting adds one to it", span(t.Rules.Step)),
		client.PolicyDeadline: "The request that would give up first is served first",
		client.PolicyRandom:   "Requests are served in random order",
	}[t.Rules.Policy]
	return fmt.Sprintf("%s (queue %v, deadlocks %v)", first, t.Rules.Policy, t.Rules.Deadlocks)
}

func (t *explainer) waits(at int, w *client.ExplainedWaiter) string {
	what := fmt.Sprintf("for it (%s)", modeText(w.Mode, w.Permits, w.Of))
	if w.Converts != 0 {
		what = fmt.Sprintf("to change the grant of token %v to %v", w.Converts, w.Mode)
	}
	ends := "with no deadline"
	if w.Deadline != 0 {
		ends = "and gives up " + until(w.Deadline, t.Lock.Now)
	}
	ahead := slices.ContainsFunc(w.Blockers, func(o client.Blocker) bool { return o.Ahead != nil })
	next := onlyIf(at == 0 && !ahead, ", the next to be served,")
	return fmt.Sprintf("%s%s has waited %s %s, %s", upper(t.who(w.Session)), next, t.ago(w.SinceTime), what, ends)
}

func upper(s string) string { return strings.ToUpper(s[:1]) + s[1:] }

// because describes one thing that blocks a request.
func (t *explainer) because(w *client.ExplainedWaiter, o *client.Blocker) string {
	where := t.where(o)
	switch {
	case o.LockDelay != nil:
		return where + " is " + t.closed(o.LockDelay)
	case o.Ahead != nil:
		return t.behind(w, o)
	}
	s := where + " is " + t.holding(o.Holder)
	if o.Holder.Session == w.Session && o.Holder.Owner == w.Owner {
		return s + ": this is its own grant, which must end before it can get another"
	}
	s += onlyIf(o.WaitsFor != "", "; its holder is itself waiting for "+o.WaitsFor)
	if o.TakeoverWait != 0 {
		s += fmt.Sprintf("; another process has taken over the session, "+
			"and its locks stay held until the old process is certain to have stopped, %s", until(o.TakeoverWait, t.Lock.Now))
	}
	return s
}

// where names the lock that blocks the request, and its relation to the requested lock.
func (t *explainer) where(o *client.Blocker) string {
	switch {
	case o.Path == t.path:
		return "it"
	case strings.HasPrefix(o.Path, t.path+"/"):
		return o.Path + ", which a lock on " + t.path + " would cover,"
	case strings.HasPrefix(t.path, o.Path+"/"):
		return o.Path + ", which covers it,"
	default:
		return o.Path + ", which it also requests,"
	}
}

// holding describes a grant: its holder, its age, its end, and what delays that end.
func (t *explainer) holding(g *client.GrantInfo) string {
	if g.Session == 0 {
		return fmt.Sprintf("held (%s) for %s by a persistent grant whose session has ended: an operator must clear it",
			modeText(g.Mode, g.Permits, 0), t.ago(g.SinceTime))
	}
	s := fmt.Sprintf("held (%s) by %s for %s, token %v", modeText(g.Mode, g.Permits, 0), t.who(g.Session), t.ago(g.SinceTime), g.Token)
	if t.sessions[g.Session].Lease {
		return s + ifLeased(t.Explanation, g)
	}
	s += onlyIf(g.Until != 0, ", until its hold ends "+until(g.Until, t.Lock.Now))
	s += onlyIf(g.Revocation != 0, "; it has been asked to release the lock, and may still act on it until it answers")
	holder := t.sessions[g.Session]
	switch {
	case holder.Left:
		s += fmt.Sprintf("; it is kept for the next step of a pipeline, and is freed %s unless it is renewed",
			"in "+span(holder.TTL-max(holder.Heard, holder.Silence)))
	case holder.State == client.StateJeopardy:
		s += fmt.Sprintf("; the session has been silent for at least %s, and expires after %s of silence", span(holder.Silence), span(holder.TTL))
	case holder.State == client.StateExpired:
		s += "; the session has ended, and its locks are being freed"
	}
	return s
}

func (t *explainer) closed(c *client.LockDelayInfo) string {
	return fmt.Sprintf("closed (%s) by a lock delay that ends %s: the holder of token %v was lost before it released the lock",
		modeText(c.Mode, c.Permits, 0), until(c.Until, t.Lock.Now), c.Token)
}

// behind explains why another request is served first.
func (t *explainer) behind(w *client.ExplainedWaiter, o *client.Blocker) string {
	a := o.Ahead
	why := "it arrived first"
	switch {
	case a.Converts != 0:
		why = "it already has a grant, and conversions are served before new requests"
	case t.Rules.Policy == client.PolicyPriority && a.Priority != w.Priority,
		t.Rules.Policy == client.PolicyHybrid && a.Priority != w.Priority:
		why = fmt.Sprintf("its priority is %d, and this request's is %d", a.Priority, w.Priority)
	case t.Rules.Policy == client.PolicyDeadline && a.Deadline != 0 && (w.Deadline == 0 || a.Deadline < w.Deadline):
		why = "its deadline is earlier"
	case t.Rules.Policy == client.PolicyRandom:
		why = "the order is random"
	}
	wants := onlyIf(a.Path != t.path, ", which waits for "+a.Path+",")
	return fmt.Sprintf("%s%s is ahead of it (%s): %s", t.who(a.Session), wants, modeText(a.Mode, a.Permits, a.Of), why)
}

// advice returns what an operator can do about the blocking holders, without duplicates.
func (t *explainer) advice() []Advice {
	var all []Advice
	add := func(does, command string, args ...any) {
		command = fmt.Sprintf(command, args...)
		if !slices.ContainsFunc(all, func(a Advice) bool { return a.Command == command }) {
			all = append(all, Advice{Command: command, Does: does})
		}
	}
	free := func(path string, g *client.GrantInfo) {
		does, now := "ask "+t.who(g.Session)+" to release it", ""
		switch {
		case g.Session == 0:
			does = "clear it, after checking what its holder left behind"
		case t.sessions[g.Session].Lease && g.Until == 0:
			does, now = "free it now, after making sure that its holder has ended", " --now"
		case g.Revocation != 0:
			does, now = "in an emergency: end the grant at once; then only fencing protects your data", " --now"
		case t.sessions[g.Session].Lease:
			does = "refuse further extensions, so that the lease ends " + until(g.Until, t.Lock.Now)
		case t.sessions[g.Session].Left:
			does, now = "free it, if the pipeline that took it has ended", " --now"
		case probablyDead(new(t.sessions[g.Session])):
			does, now = "free it now, after making sure that its program has ended", " --now"
		}
		add(does, `lockstep release %s --force%s --token %v --reason "..."`, quote.Arg(path), now, g.Token)
	}
	cycle := false
	for i := range t.Waiters {
		for k := range t.Waiters[i].Blockers {
			o := &t.Waiters[i].Blockers[k]
			if o.Holder != nil {
				free(o.Path, o.Holder)
			}
			if o.WaitsFor != "" && o.WaitsFor != t.path {
				add("see why "+t.who(o.Holder.Session)+" is waiting", "lockstep explain %s", quote.Arg(o.WaitsFor))
			}
			cycle = cycle || o.WaitsFor != ""
		}
	}
	for _, g := range t.grants() {
		free(g.Path, g)
	}
	if near := t.near(isAwaited); len(near) > 0 {
		add("see who waits for that lock, and why", "lockstep explain %s", quote.Arg(near[0].Path))
	}
	if cycle && t.Rules.Deadlocks == client.DeadlocksTimeout {
		add("detect deadlocks, and refuse one request of each", "lockstep policy %s --deadlocks detect", quote.Arg(namespace(t.path)))
	}
	return all
}

// namespace returns the first segment of a path.
func namespace(path string) string {
	first, _, _ := strings.Cut(path[1:], "/")
	return path[:1] + first
}

// Blocked says in a few words what blocks a request, as the end of a sentence about its lock.
func Blocked(x *client.Explanation, w *client.ExplainedWaiter) string {
	ahead := ""
	for _, b := range w.Blockers {
		elsewhere := b.Path != x.Lock.Path || len(w.And) > 0
		switch {
		case b.Holder != nil && b.Holder.Session == 0 && elsewhere:
			return ", because " + b.Path + " " + leftLocked(x, b.Holder)
		case b.Holder != nil && b.Holder.Session == 0:
			return ", which " + leftLocked(x, b.Holder)
		case b.Holder != nil && elsewhere:
			return fmt.Sprintf(", because %s has held %s for %s", labelsOf(x.Sessions).of(b.Holder.Session), b.Path, ago(x, b.Holder.SinceTime)) +
				ifLeased(x, b.Holder)
		case b.Holder != nil:
			return fmt.Sprintf(", which %s has held for %s", labelsOf(x.Sessions).of(b.Holder.Session), ago(x, b.Holder.SinceTime)) +
				ifLeased(x, b.Holder)
		case b.LockDelay != nil:
			return fmt.Sprintf(", which stays closed until its lock delay ends %s", until(b.LockDelay.Until, x.Lock.Now))
		case b.Ahead != nil:
			ahead = ", behind " + labelsOf(x.Sessions).of(b.Ahead.Session)
		}
	}
	if w.Hidden && ahead == "" {
		return ", which is blocked by a client that you may not see"
	}
	return ahead
}

// leftLocked says since when a persistent lock has had no holder, and how to free it.
func leftLocked(x *client.Explanation, g *client.GrantInfo) string {
	return fmt.Sprintf("has been locked for %s by a command that failed; "+
		"when you have checked what it left behind: lockstep release %s --force", ago(x, g.SinceTime), quote.Arg(g.Path))
}

// Held says who holds a lock or what keeps it closed, or returns "" if it is free.
func Held(x *client.Explanation) string {
	if len(x.Lock.Holders) == 0 && len(x.Lock.LockDelays) > 0 {
		return fmt.Sprintf("%s has no holder, but stays closed until its lock delay ends %s",
			x.Lock.Path, until(x.Lock.LockDelays[0].Until, x.Lock.Now))
	}
	if len(x.Lock.Holders) == 0 {
		return ""
	}
	h := &x.Lock.Holders[0]
	if h.Session == 0 {
		return x.Lock.Path + " " + leftLocked(x, h)
	}
	s := fmt.Sprintf("%s has been held for %s by %s", x.Lock.Path, ago(x, h.SinceTime), labelsOf(x.Sessions).of(h.Session))
	more := len(x.Lock.Holders) - 1
	return s + onlyIf(more > 0, fmt.Sprintf(", and %d more", more)) + onlyIf(more == 0, ifLeased(x, h))
}
