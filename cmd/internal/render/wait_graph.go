package render

import (
	"fmt"
	"io"
	"strings"

	"lockstep/client"
	"lockstep/client/inspect"
)

// WriteWaitGraph prints the wait-for graph under prefix, with one tree per root blocker.
func WriteWaitGraph(w io.Writer, f Format, g inspect.WaitGraph, prefix string) error {
	if f != Table {
		g.Roots, g.Sessions = nonNil(g.Roots), nonNil(g.Sessions)
		return documentWithTimes(w, f, g, g.ReadInfo.At)
	}
	if len(g.Roots) == 0 {
		return emptyRead(g.ReadInfo, "No requests are waiting%s.\n", below(prefix))
	}
	var p page
	t := treeWriter{who: labelsOf(g.Sessions), read: &g.ReadInfo}
	for i := range g.Roots {
		root := t.lock(&g.Roots[i])
		p.WriteString(onlyIf(i > 0, "\n"))
		p.printf("%s%s\n", treeLabel(&g.Roots[i]), root.text)
		p.outline(root.below, "")
	}
	p.age(g.ReadInfo)
	return p.print(w)
}

// outline is a line in a tree, along with its children.
type outline struct {
	text  string
	below []outline
}

func (o *outline) add(text string) { o.below = append(o.below, outline{text: text}) }

func (p *page) outline(lines []outline, indent string) {
	for i, line := range lines {
		fork, stem := "├─ ", "│  "
		if i == len(lines)-1 {
			fork, stem = "└─ ", "   "
		}
		p.printf("%s%s%s\n", indent, fork, line.text)
		p.outline(line.below, indent+stem)
	}
}

type treeWriter struct {
	who  labels
	read *client.ReadInfo
}

func (t treeWriter) since(then client.LogTime) string { return span(t.read.Passed(then, t.read.Now)) }

func (t treeWriter) lock(l *inspect.BlockingLock) outline {
	if l.AlreadyListed {
		return outline{text: l.Path + " again, which closes the cycle"}
	}
	o := outline{text: t.state(l) + onlyIf(l.Waiters > 0, "; "+counted(l.Waiters, "waiter"))}
	for i := range l.Requests {
		o.below = append(o.below, t.request(&l.Requests[i], l.Path))
	}
	if l.OmittedRequests > 0 {
		o.add(counted(l.OmittedRequests, "more request"))
	}
	if a := l.Attempts; a.RejectedSince != 0 {
		o.add("non-blocking attempts have been rejected for " + t.since(a.RejectedSince) + " (" + counted(a.Rejected, "recent attempt") + ")")
	}
	return o
}

func (t treeWriter) state(l *inspect.BlockingLock) string {
	var holders []string
	for i := range l.Holders {
		h := &l.Holders[i]
		who := t.who.holder(h)
		if h.Session == 0 {
			who = "an ended session"
		}
		holders = append(holders, fmt.Sprintf("%s for %s (%v)", who, t.since(h.GrantedAt), h.Mode))
	}
	held := "held by " + strings.Join(holders, ", ") + onlyIf(l.OmittedHolders > 0, fmt.Sprintf(" and %d more", l.OmittedHolders))
	switch {
	case l.Path == "":
		return "Locks you do not have permission to view"
	case l.LockDelay != nil:
		closed := "blocked by a lock delay that expires " + until(l.LockDelay.ExpiresAt, t.read.Now)
		return l.Path + " is " + onlyIf(len(holders) > 0, held+", and ") + closed
	case len(holders) == 0:
		return l.Path + " is about to change hands"
	default:
		return l.Path + " is " + held
	}
}

// request formats a request for display under the lock at path.
func (t treeWriter) request(r *inspect.BlockedRequest, path string) outline {
	w := &r.Waiter
	o := outline{text: t.who.of(w.Session) + " has waited " + t.since(w.QueuedAt) + onlyIf(w.Path != path, " for "+w.Path)}
	o.text += " (" + onlyIf(w.ConvertingToken != 0, "to convert to ") + w.Mode.String() + ")"
	o.text += onlyIf(len(w.AdditionalLocks) > 0, ", together with "+otherLocks(w.AdditionalLocks)) +
		onlyIf(r.BehindWaiter != 0, ", behind another request")
	for i := range r.HeldLocks {
		o.below = append(o.below, t.lock(&r.HeldLocks[i]))
	}
	if r.OmittedLocks > 0 {
		o.add(counted(r.OmittedLocks, "more lock") + " with waiters")
	}
	return o
}

// rejectedShare formats the percentage of recent attempts that were rejected, or returns "" if none were.
func rejectedShare(a client.Attempts) string {
	if a.Rejected == 0 {
		return ""
	}
	all := a.Granted + a.Rejected
	return fmt.Sprintf("%d%% of %d", max(100*a.Rejected/all, 1), all)
}

func treeLabel(root *inspect.BlockingLock) string {
	switch {
	case root.InDeadlock:
		return "DEADLOCK: "
	case root.Stuck:
		return "STUCK: "
	case root.LongWaitExpected:
		return "Expected: "
	default:
		return ""
	}
}
