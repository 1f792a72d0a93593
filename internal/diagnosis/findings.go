package diagnosis

import (
	"fmt"
	"slices"
	"strings"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/prose"
)

// checkPorts is the advice for nodes that answer a client, but not each other. Clients prefer TCP, and nodes UDP.
const checkPorts = "check UDP and TCP between them, and their setting `transport`"

// Warning is something that will hurt unless an operator acts. Its parts are clauses, without a capital letter or a period.
type Warning struct{ What, Remedy string }

// String returns both clauses.
func (w Warning) String() string { return w.What + "; " + w.Remedy }

func (w Warning) finding() *lockstepv1.Cluster_Finding {
	if strings.HasPrefix(w.What, "the ") { // the name of a node keeps its case
		w.What = prose.Capitalize(w.What)
	}
	return &lockstepv1.Cluster_Finding{What: w.What + ".", Remedy: prose.Capitalize(w.Remedy) + "."}
}

// Findings returns all findings about a cluster whose Leader is already decided, the critical ones first.
func Findings(c *lockstepv1.Cluster, now time.Time) (all []*lockstepv1.Cluster_Finding) {
	details, remedy := SplitBrain(c)
	for _, detail := range details {
		all = append(all, &lockstepv1.Cluster_Finding{Critical: true, What: "Split brain: " + detail + ".", Remedy: remedy})
	}
	if c.GetLeader() == "" {
		what, remedy := Outage(c)
		all = append(all, &lockstepv1.Cluster_Finding{Critical: true, What: what, Remedy: remedy})
	}
	if Unconfirmed(c) {
		all = append(all, &lockstepv1.Cluster_Finding{
			Critical: true,
			What:     "Cluster " + c.GetName() + " serves no path, because it is new, wiped or restored, and its routes are not confirmed.",
			Remedy:   "After a restore, run `lockstep routes sync`. Otherwise run `lockstep routes add` with its address at another cluster.",
		})
	}
	for _, w := range slices.Concat(failures(c, now), Health(c), Expiries(c, now)) {
		all = append(all, w.finding())
	}
	return all
}

// Unconfirmed reports whether the cluster waits for an operator to confirm its routes. Followers may be behind, so the leader decides.
func Unconfirmed(c *lockstepv1.Cluster) bool {
	return slices.ContainsFunc(c.GetNodes(), func(n *lockstepv1.Cluster_Node) bool {
		return nameOf(n) == c.GetLeader() && n.GetStatus().GetUnconfirmed()
	})
}

// Leader returns the node that says that it serves with a quorum, or "".
func Leader(c *lockstepv1.Cluster) (leader string) {
	var term uint64
	for _, n := range c.GetNodes() {
		// A deposed leader may not know it yet, so the leader with the highest term counts.
		if s := n.GetStatus(); s.GetServing() && s.GetQuorum() && s.GetTerm() >= term {
			leader, term = nameOf(n), s.GetTerm()
		}
	}
	return leader
}

func nameOf(n *lockstepv1.Cluster_Node) string { return n.GetMember().GetNode() }

// Outage says in sentences why a cluster has no leader, and what to do.
func Outage(c *lockstepv1.Cluster) (what, remedy string) {
	responding, voters, formed, waits := 0, 0, false, false
	for _, n := range c.GetNodes() {
		formed = formed || n.GetStatus().GetClusterId() != ""
		waits = waits || n.GetStatus().GetWaits() != ""
		if n.GetMember().GetVoter() {
			voters++
			if n.GetStatus() != nil {
				responding++
			}
		}
	}
	count := fmt.Sprintf("%d of %d", responding, voters)
	switch {
	case !formed:
		return "Cluster " + c.GetName() + " has not been formed yet: " + count + " nodes answer.",
			"Start all of its members, and let them reach each other."
	case 2*responding <= voters:
		return "No quorum: " + count + " voters answer, and none of them is the leader. Locks can be neither taken nor released, " +
				"and holders lose theirs when their validity ends.",
			"Start a majority of the nodes, each with its own disk, or let them reach each other again."
	case len(tooFar(c)) > 0:
		return "No leader, although " + count + " voters answer: they are too far apart for their timeouts.",
			"Change the timeouts as the warning says. Until then, locks can be neither taken nor released."
	case waits:
		return "No leader yet. Locks can be neither taken nor released.", "Each node says what it waits for."
	default:
		return "No leader right now, but " + count + " voters answer. They are electing one; check again in a few seconds. Until then, " +
				"locks can be neither taken nor released, and holders keep theirs while they are valid.",
			"If this persists, the nodes cannot reach each other: " + checkPorts + "."
	}
}

// failures returns warnings about nodes that are silent, do not take part, or cannot write backups.
func failures(c *lockstepv1.Cluster, now time.Time) (all []Warning) {
	for _, n := range c.GetNodes() {
		if n.GetStatus() == nil {
			all = append(all, Warning{
				n.GetProblem(),
				"if it is down, start it, or replace it with `lockstep members`; if it runs, read its log and check the network",
			})
		} else if n.GetProblem() != "" {
			all = append(all, Warning{nameOf(n) + " does not take part in the cluster", "it says: " + n.GetProblem()})
		}
		if b := n.GetStatus().GetBackups(); b.GetProblem() != "" {
			all = append(all, Warning{Backups(nameOf(n), b, now), "check that the directory exists, is writable, and has space"})
		}
	}
	return all
}

// Backups says when a node wrote its last backup, and why it cannot write another one. The text has no final period.
func Backups(node string, b *lockstepv1.ScheduledBackups, now time.Time) string {
	last := "none yet"
	if b.GetLastUnixNs() != 0 {
		last = prose.Duration(now.Sub(time.Unix(0, b.GetLastUnixNs()))) + " ago"
	} else if b.GetProblem() != "" { // the node may be unable to read the directory
		last = "none that the node knows of"
	}
	if b.GetProblem() != "" {
		return fmt.Sprintf("%s CANNOT WRITE BACKUPS to %s: %s. The last one: %s", node, b.GetDirectory(), b.GetProblem(), last)
	}
	return fmt.Sprintf("%s writes backups to %s. The last one: %s", node, b.GetDirectory(), last)
}
