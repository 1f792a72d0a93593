package oracle

import (
	"slices"

	"lockstep/linearizability/history"
)

// One checks for split brain. A node must not participate if its disk has lost data or never belonged
// to the cluster. See also States, which compares replicas, and Fence, which checks token order.
var One = Oracle{
	history.OracleSingleHistory,
	"A cluster has one identity and one log, which never restarts. No node votes, applies entries or serves clients " +
		"with an empty, stale or cloned disk, " +
		"unless an operator has approved the replacement.", checkOne,
}

// checkOne checks each node's participation against the state of its disk.
func checkOne(log *history.Log) Assessment {
	o := ones{
		members: log.Header().Nodes, disks: map[string]contents{}, asked: map[request]uint64{}, terms: map[uint64]termRecord{},
	}
	o.voters.Voters = o.members
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.DiskSwap:
			o.disk(l.Seq, e)
		case history.Members:
			if e.Term >= o.voters.Term {
				o.voters = e
				o.countDisks(l.Seq)
			}
		case history.Participation:
			o.part(l.Seq, e)
		case history.Request:
			if r := (request{e.Command.Session, e.Command.Sequence}); o.asked[r] == 0 {
				o.asked[r] = l.Seq
			}
		case history.Entry:
			o.entry(l.Seq, e)
		case history.Epoch:
			o.epoch(l.Seq, e)
		}
	}
	for _, a := range o.applied {
		o.sameEntry(a)
	}
	return o.Assessment
}

type ones struct {
	Assessment
	// members holds all nodes of the cluster, including those added later.
	members []string
	// voters is the latest configuration. If the history has none, all nodes count as voters.
	voters history.Members
	// disks tracks disks that have been wiped or replaced.
	disks map[string]contents
	// still is the event at which a majority of voters lost their disks, or 0.
	still uint64
	// asked maps each request to the event of its first attempt.
	asked map[request]uint64
	// cluster is the first cluster ID reported, and told is the member that reported it.
	cluster, told string
	toldSeq       uint64
	// terms holds the term of every entry. last is the most recent entry.
	terms   map[uint64]termRecord
	last    history.Entry
	lastSeq uint64
	applied []applied
}

type contents struct {
	seq   uint64
	holds history.DiskContents
}

type termRecord struct{ seq, term uint64 }

// applied is the first entry that a process applied.
type applied struct {
	seq uint64
	history.Participation
}

func (o *ones) disk(seq uint64, e history.DiskSwap) {
	if e.Contents == history.DiskOriginal {
		delete(o.disks, e.Name)
	} else {
		o.disks[e.Name] = contents{seq, e.Contents}
	}
	o.countDisks(seq)
}

// countDisks records whether a majority of voters have lost their disks.
func (o *ones) countDisks(seq uint64) {
	without := 0
	for _, name := range o.voters.Voters {
		if _, is := o.disks[name]; is {
			without++
		}
	}
	switch {
	case without <= len(o.voters.Voters)/2:
		o.still = 0
	case o.still == 0:
		o.still = seq
	}
}

var doings = map[history.ParticipationKind]string{
	history.ParticipationVote: "votes", history.ParticipationApply: "applies entries", history.ParticipationServe: "serves clients",
}

var disksHold = map[history.DiskContents]string{
	history.DiskEmpty: "an empty disk", history.DiskStaleCopy: "an old copy of its disk",
	history.DiskClone: "a copy of a running node's disk",
}

func (o *ones) part(seq uint64, e history.Participation) {
	o.checked()
	if d, is := o.disks[e.Name]; is {
		o.broke([]uint64{d.seq, seq}, "%s %s with %s", e.Name, doings[e.Activity], disksHold[d.holds])
	}
	if e.Activity == history.ParticipationApply {
		o.applied = append(o.applied, applied{seq, e})
	}
	member := slices.Contains(o.members, e.Name)
	switch {
	case e.Cluster == "":
	case o.cluster == "" && member:
		o.cluster = e.Cluster
		o.told = e.Name
		o.toldSeq = seq
	case member && e.Cluster != o.cluster:
		o.broke([]uint64{o.toldSeq, seq}, "%s joined cluster %s, but %s joined %s", e.Name, e.Cluster, o.told, o.cluster)
	case !member && e.Cluster == o.cluster:
		o.broke([]uint64{o.toldSeq, seq}, "%s participates in cluster %s without being a member", e.Name, e.Cluster)
	}
}

// epoch checks that a restored cluster has a new ID, and expects all nodes to use that ID from now on.
func (o *ones) epoch(seq uint64, e history.Epoch) {
	o.checked()
	if e.Cluster == o.cluster {
		o.broke([]uint64{o.toldSeq, seq}, "epoch %d reuses cluster ID %s", e.Number, e.Cluster)
	}
	o.cluster = e.Cluster
	o.told = e.Node
	o.toldSeq = seq
	o.voters = history.Members{Voters: o.members}
	o.still = 0
}

func (o *ones) entry(seq uint64, e history.Entry) {
	if o.lastSeq != 0 {
		o.checked()
		if e.Index <= o.last.Index || e.Term < o.last.Term {
			o.broke([]uint64{o.lastSeq, seq}, "the log went backward: entry %d of term %d comes after entry %d of term %d",
				e.Index, e.Term, o.last.Index, o.last.Term)
		}
	}
	o.last = e
	o.lastSeq = seq
	o.terms[e.Index] = termRecord{seq, e.Term}
	if o.still == 0 {
		return
	}
	// Previously committed entries may still be applied, but new requests must not be.
	for _, c := range e.Commands {
		if asked := o.asked[request{c.Session, c.Sequence}]; c.Sequence != 0 && asked > o.still {
			o.broke([]uint64{o.still, asked, seq},
				"a command from session %d was executed, but it was sent after a majority of nodes lost their disks", c.Session)
		}
	}
}

// sameEntry checks that an applied entry matches the committed log.
func (o *ones) sameEntry(a applied) {
	if in, known := o.terms[a.Index]; known && slices.Contains(o.members, a.Name) {
		o.checked()
		if in.term != a.Term {
			o.broke([]uint64{in.seq, a.seq},
				"%s applies entry %d of term %d, but the committed entry has term %d", a.Name, a.Index, a.Term, in.term)
		}
	}
}
