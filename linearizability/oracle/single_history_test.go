package oracle_test

import (
	"testing"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

func buildThreeNodeHistory(t *testing.T) *historyBuilder {
	t.Helper()
	r := newHistoryBuilder(t, func(h *history.Header) { h.Nodes = []string{"n1", "n2", "n3"} })
	r.tick()
	r.tick()
	r.record(history.Participation{Name: "n1", Activity: history.ParticipationVote, Term: 1})
	for _, name := range []string{"n1", "n2", "n3"} {
		r.record(history.Participation{Name: name, Activity: history.ParticipationApply, Cluster: "aa", Term: 1, Index: 1})
	}
	return r
}

func TestSingleHistoryAcceptsValidHistory(t *testing.T) {
	r := buildThreeNodeHistory(t)
	c := r.startClient("c1")
	// A minority is wiped, rejected, and replaced.
	r.record(history.DiskSwap{Name: "n3", Contents: history.DiskEmpty})
	c.acquire(1, "/x", history.Exclusive)
	r.record(history.DiskSwap{Name: "n3", Contents: history.DiskOriginal})
	r.record(history.Participation{Name: "n3", Activity: history.ParticipationApply, Cluster: "aa", Term: 1, Index: 2})
	// An entry that is already committed may still be applied after a majority of disks are lost.
	call := history.Command{Kind: history.CommandAcquire, Session: c.session, Sequence: 9, Owner: 2, Path: "/y", Mode: history.Exclusive}
	c.sendRequest(call)
	r.record(history.DiskSwap{Name: "n1", Contents: history.DiskEmpty})
	r.record(history.DiskSwap{Name: "n2", Contents: history.DiskEmpty})
	r.commit(call)
	r.record(history.DiskSwap{Name: "n1", Contents: history.DiskOriginal})
	r.record(history.DiskSwap{Name: "n2", Contents: history.DiskOriginal})
	c.acquire(3, "/z", history.Exclusive)
	// Non-members may belong to a different cluster.
	r.record(history.Participation{Name: "x1", Activity: history.ParticipationApply, Cluster: "bb", Term: 7, Index: 1})
	r.requirePasses(oracle.SingleHistory)
}

func TestSingleHistoryDetectsViolations(t *testing.T) {
	diskSwap := func(name string, h history.DiskContents) history.DiskSwap {
		return history.DiskSwap{Name: name, Contents: h}
	}
	applyEvent := func(name, cluster string, term uint64) history.Participation {
		return history.Participation{Name: name, Activity: history.ParticipationApply, Cluster: cluster, Term: term, Index: 2}
	}
	for name, c := range map[string]struct {
		record func(r *historyBuilder)
		want   string
	}{
		"an empty disk that votes": {func(r *historyBuilder) {
			r.record(diskSwap("n2", history.DiskEmpty))
			r.record(history.Participation{Name: "n2", Activity: history.ParticipationVote, Term: 2})
		}, "n2 votes with an empty disk"},
		"an old copy that applies": {func(r *historyBuilder) {
			r.record(diskSwap("n2", history.DiskStaleCopy))
			r.record(applyEvent("n2", "aa", 1))
		}, "n2 applies entries with an old copy of its disk"},
		"a copy that serves": {func(r *historyBuilder) {
			r.record(diskSwap("x1", history.DiskClone))
			r.record(history.Participation{Name: "x1", Activity: history.ParticipationServe})
		}, "x1 serves clients with a copy of a running node's disk"},
		"a second cluster": {func(r *historyBuilder) { r.record(applyEvent("n2", "bb", 1)) }, "n2 joined cluster bb, but n1 joined aa"},
		"a non-member": {
			func(r *historyBuilder) { r.record(applyEvent("x1", "aa", 1)) }, "x1 participates in cluster aa without being a member",
		},
		"another entry": {
			func(r *historyBuilder) { r.record(applyEvent("n2", "aa", 5)) }, "n2 applies entry 2 of term 5, but the committed entry has term 1",
		},
		"a log that begins anew": {
			func(r *historyBuilder) { r.record(history.Entry{Index: 1, Term: 1}) },
			"the log went backward: entry 1 of term 1 comes after entry 3 of term 1",
		},
		"a term that comes again": {func(r *historyBuilder) {
			r.record(history.Entry{Index: 4, Term: 4})
			r.record(history.Entry{Index: 5, Term: 2})
		}, "the log went backward: entry 5 of term 2 comes after entry 4 of term 4"},
		"a grant without a majority": {func(r *historyBuilder) {
			c := r.startClient("c1")
			r.record(diskSwap("n1", history.DiskEmpty))
			r.record(diskSwap("n3", history.DiskEmpty))
			c.acquire(1, "/x", history.Exclusive)
		}, "a majority of nodes lost their disks"},
	} {
		t.Run(name, func(t *testing.T) {
			r := buildThreeNodeHistory(t)
			c.record(r)
			r.requireViolation(oracle.SingleHistory, c.want)
		})
	}
}
