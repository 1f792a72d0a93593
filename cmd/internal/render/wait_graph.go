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
	if f != FormatTable {
		g.Roots, g.Sessions = emptyIfNil(g.Roots), emptyIfNil(g.Sessions)
		return encodeWithWallTimes(w, f, g, g.ReadInfo.WallTimeAt)
	}
	if len(g.Roots) == 0 {
		return newEmptyResultErrorWithAge(g.ReadInfo, "No requests are waiting%s.\n", formatPrefixClause(prefix))
	}
	var p textBuffer
	t := waitTreeBuilder{sessionLabels: newSessionLabels(g.Sessions), readInfo: &g.ReadInfo}
	for i := range g.Roots {
		root := t.buildLockNode(&g.Roots[i])
		p.WriteString(textIf(i > 0, "\n"))
		p.printf("%s%s\n", waitTreeStatusPrefix(&g.Roots[i]), root.text)
		p.printTree(root.children, "")
	}
	p.printStaleness(g.ReadInfo)
	return p.flushTo(w)
}

type treeNode struct {
	text     string
	children []treeNode
}

func (n *treeNode) addLeaf(text string) { n.children = append(n.children, treeNode{text: text}) }

func (b *textBuffer) printTree(lines []treeNode, indent string) {
	for i, line := range lines {
		fork, stem := "├─ ", "│  "
		if i == len(lines)-1 {
			fork, stem = "└─ ", "   "
		}
		b.printf("%s%s%s\n", indent, fork, line.text)
		b.printTree(line.children, indent+stem)
	}
}

type waitTreeBuilder struct {
	sessionLabels sessionLabels
	readInfo      *client.ReadInfo
}

func (t waitTreeBuilder) formatElapsed(then client.LogTime) string {
	return formatDuration(t.readInfo.WallTimeBetween(then, t.readInfo.Now))
}

func (t waitTreeBuilder) buildLockNode(l *inspect.BlockingLock) treeNode {
	if l.AlreadyListed {
		return treeNode{text: l.Path + " again, which closes the cycle"}
	}
	o := treeNode{text: t.formatLockState(l) + textIf(l.Waiters > 0, "; "+formatCount(l.Waiters, "waiter"))}
	for i := range l.Requests {
		o.children = append(o.children, t.buildRequestNode(&l.Requests[i], l.Path))
	}
	if l.OmittedRequests > 0 {
		o.addLeaf(formatCount(l.OmittedRequests, "more request"))
	}
	if a := l.Attempts; a.RejectedSince != 0 {
		o.addLeaf("non-blocking attempts have been rejected for " + t.formatElapsed(a.RejectedSince) +
			" (" + formatCount(a.Rejected, "recent attempt") + ")")
	}
	return o
}

func (t waitTreeBuilder) formatLockState(l *inspect.BlockingLock) string {
	var holders []string
	for i := range l.Holders {
		h := &l.Holders[i]
		name := t.sessionLabels.holderName(h)
		if h.Session == 0 {
			name = "an ended session"
		}
		holders = append(holders, fmt.Sprintf("%s for %s (%v)", name, t.formatElapsed(h.GrantedAt), h.Mode))
	}
	held := "held by " + strings.Join(holders, ", ") + textIf(l.OmittedHolders > 0, fmt.Sprintf(" and %d more", l.OmittedHolders))
	switch {
	case l.Path == "":
		return "Locks you do not have permission to view"
	case l.LockDelay != nil:
		delayText := "blocked by a lock delay that expires " + formatTimeUntil(l.LockDelay.ExpiresAt, t.readInfo.Now)
		return l.Path + " is " + textIf(len(holders) > 0, held+", and ") + delayText
	case len(holders) == 0:
		return l.Path + " is about to change hands"
	default:
		return l.Path + " is " + held
	}
}

// buildRequestNode formats a request for display under the lock at path.
func (t waitTreeBuilder) buildRequestNode(r *inspect.BlockedRequest, path string) treeNode {
	w := &r.Waiter
	o := treeNode{
		text: t.sessionLabels.sessionName(w.Session) + " has waited " + t.formatElapsed(w.QueuedAt) + textIf(w.Path != path, " for "+w.Path),
	}
	o.text += " (" + textIf(w.ConvertingToken != 0, "to convert to ") + w.Mode.String() + ")"
	o.text += textIf(len(w.AdditionalLocks) > 0, ", together with "+formatAdditionalLocks(w.AdditionalLocks)) +
		textIf(r.BehindWaiter != 0, ", behind another request")
	for i := range r.HeldLocks {
		o.children = append(o.children, t.buildLockNode(&r.HeldLocks[i]))
	}
	if r.OmittedLocks > 0 {
		o.addLeaf(formatCount(r.OmittedLocks, "more lock") + " with waiters")
	}
	return o
}

// formatRejectedPercent formats the percentage of recent attempts that were rejected, or returns "" if none were.
func formatRejectedPercent(a client.Attempts) string {
	if a.Rejected == 0 {
		return ""
	}
	all := a.Granted + a.Rejected
	return fmt.Sprintf("%d%% of %d", max(100*a.Rejected/all, 1), all)
}

func waitTreeStatusPrefix(root *inspect.BlockingLock) string {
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
