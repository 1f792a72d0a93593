package oracle

import (
	"slices"

	"lockstep/linearizability/history"
)

// SingleHistory checks for split brain. A node must not participate if its disk has lost data or never
// belonged to the cluster. See also ReplicaState, which compares replicas, and Fencing, which checks
// token order.
var SingleHistory = Oracle{
	history.OracleSingleHistory,
	"A cluster has one identity and one log, which never restarts. No node votes, applies entries or serves clients " +
		"with an empty, stale or cloned disk, " +
		"unless an operator has approved the replacement.", checkSingleHistory,
}

// checkSingleHistory checks each node's participation against the state of its disk.
func checkSingleHistory(log *history.Log) Assessment {
	o := singleHistoryChecker{
		allNodes: log.Header().Nodes, swappedDisks: map[string]swappedDisk{},
		firstAttemptSeqs: map[sessionRequestKey]uint64{}, termsByIndex: map[uint64]entryTerm{},
	}
	o.membership.Voters = o.allNodes
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.DiskSwap:
			o.recordDiskSwap(l.Seq, e)
		case history.Members:
			if e.Term >= o.membership.Term {
				o.membership = e
				o.updateMajorityLost(l.Seq)
			}
		case history.Participation:
			o.checkParticipation(l.Seq, e)
		case history.Request:
			if key := (sessionRequestKey{e.Command.Session, e.Command.Sequence}); o.firstAttemptSeqs[key] == 0 {
				o.firstAttemptSeqs[key] = l.Seq
			}
		case history.Entry:
			o.checkEntry(l.Seq, e)
		case history.Epoch:
			o.checkEpoch(l.Seq, e)
		}
	}
	for _, entry := range o.firstAppliedEntries {
		o.checkAppliedEntry(entry)
	}
	return o.Assessment
}

type singleHistoryChecker struct {
	Assessment
	// allNodes holds all nodes of the cluster, including those added later.
	allNodes []string
	// membership is the latest configuration. If the history has none, all nodes count as voters.
	membership   history.Members
	swappedDisks map[string]swappedDisk
	// majorityLostSeq is the event at which a majority of voters lost their disks, or 0.
	majorityLostSeq uint64
	// firstAttemptSeqs maps each request to the event of its first attempt.
	firstAttemptSeqs map[sessionRequestKey]uint64
	// clusterID is the first cluster ID reported, and clusterIDReporter is the member that reported it.
	clusterID, clusterIDReporter string
	clusterIDSeq                 uint64
	termsByIndex                 map[uint64]entryTerm
	lastEntry                    history.Entry
	lastEntrySeq                 uint64
	firstAppliedEntries          []firstAppliedEntry
}

type swappedDisk struct {
	seq      uint64
	contents history.DiskContents
}

type entryTerm struct{ seq, term uint64 }

type firstAppliedEntry struct {
	seq uint64
	history.Participation
}

func (s *singleHistoryChecker) recordDiskSwap(seq uint64, e history.DiskSwap) {
	if e.Contents == history.DiskOriginal {
		delete(s.swappedDisks, e.Name)
	} else {
		s.swappedDisks[e.Name] = swappedDisk{seq, e.Contents}
	}
	s.updateMajorityLost(seq)
}

func (s *singleHistoryChecker) updateMajorityLost(seq uint64) {
	lostCount := 0
	for _, name := range s.membership.Voters {
		if _, isSwapped := s.swappedDisks[name]; isSwapped {
			lostCount++
		}
	}
	switch {
	case lostCount <= len(s.membership.Voters)/2:
		s.majorityLostSeq = 0
	case s.majorityLostSeq == 0:
		s.majorityLostSeq = seq
	}
}

var participationDescriptions = map[history.ParticipationKind]string{
	history.ParticipationVote: "votes", history.ParticipationApply: "applies entries", history.ParticipationServe: "serves clients",
}

var diskContentsDescriptions = map[history.DiskContents]string{
	history.DiskEmpty: "an empty disk", history.DiskStaleCopy: "an old copy of its disk",
	history.DiskClone: "a copy of a running node's disk",
}

func (s *singleHistoryChecker) checkParticipation(seq uint64, e history.Participation) {
	s.countCheck()
	if disk, isSwapped := s.swappedDisks[e.Name]; isSwapped {
		s.reportViolation([]uint64{disk.seq, seq}, "%s %s with %s",
			e.Name, participationDescriptions[e.Activity], diskContentsDescriptions[disk.contents])
	}
	if e.Activity == history.ParticipationApply {
		s.firstAppliedEntries = append(s.firstAppliedEntries, firstAppliedEntry{seq, e})
	}
	isMember := slices.Contains(s.allNodes, e.Name)
	switch {
	case e.Cluster == "":
	case s.clusterID == "" && isMember:
		s.clusterID = e.Cluster
		s.clusterIDReporter = e.Name
		s.clusterIDSeq = seq
	case isMember && e.Cluster != s.clusterID:
		s.reportViolation([]uint64{s.clusterIDSeq, seq},
			"%s joined cluster %s, but %s joined %s", e.Name, e.Cluster, s.clusterIDReporter, s.clusterID)
	case !isMember && e.Cluster == s.clusterID:
		s.reportViolation([]uint64{s.clusterIDSeq, seq}, "%s participates in cluster %s without being a member", e.Name, e.Cluster)
	}
}

// checkEpoch checks that a restored cluster has a new ID, and expects all nodes to use that ID from now on.
func (s *singleHistoryChecker) checkEpoch(seq uint64, e history.Epoch) {
	s.countCheck()
	if e.Cluster == s.clusterID {
		s.reportViolation([]uint64{s.clusterIDSeq, seq}, "epoch %d reuses cluster ID %s", e.Number, e.Cluster)
	}
	s.clusterID = e.Cluster
	s.clusterIDReporter = e.Node
	s.clusterIDSeq = seq
	s.membership = history.Members{Voters: s.allNodes}
	s.majorityLostSeq = 0
}

func (s *singleHistoryChecker) checkEntry(seq uint64, e history.Entry) {
	if s.lastEntrySeq != 0 {
		s.countCheck()
		if e.Index <= s.lastEntry.Index || e.Term < s.lastEntry.Term {
			s.reportViolation([]uint64{s.lastEntrySeq, seq}, "the log went backward: entry %d of term %d comes after entry %d of term %d",
				e.Index, e.Term, s.lastEntry.Index, s.lastEntry.Term)
		}
	}
	s.lastEntry = e
	s.lastEntrySeq = seq
	s.termsByIndex[e.Index] = entryTerm{seq, e.Term}
	if s.majorityLostSeq == 0 {
		return
	}
	// Previously committed entries may still be applied, but new requests must not be.
	for _, c := range e.Commands {
		if sentSeq := s.firstAttemptSeqs[sessionRequestKey{c.Session, c.Sequence}]; c.Sequence != 0 && sentSeq > s.majorityLostSeq {
			s.reportViolation([]uint64{s.majorityLostSeq, sentSeq, seq},
				"a command from session %d was executed, but it was sent after a majority of nodes lost their disks", c.Session)
		}
	}
}

func (s *singleHistoryChecker) checkAppliedEntry(applied firstAppliedEntry) {
	if committed, known := s.termsByIndex[applied.Index]; known && slices.Contains(s.allNodes, applied.Name) {
		s.countCheck()
		if committed.term != applied.Term {
			s.reportViolation([]uint64{committed.seq, applied.seq},
				"%s applies entry %d of term %d, but the committed entry has term %d", applied.Name, applied.Index, applied.Term, committed.term)
		}
	}
}
