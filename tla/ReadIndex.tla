------------------------------ MODULE ReadIndex ------------------------------
(***************************************************************************)
(* Shows how a leader serves linearizable reads when it may have been      *)
(* deposed without knowing it.                                             *)
(*                                                                         *)
(* The log is modeled by its committed length. A new leader only learns    *)
(* the full commit index after committing an entry in its term, and its    *)
(* engine can lag behind. A read must wait for a quorum check or a         *)
(* committed proposal that started after the read arrived. The engine must *)
(* also reach the commit index recorded at that point, which is the read   *)
(* index. Quorum messages can be delayed indefinitely, and nodes can pause *)
(* at any step.                                                            *)
(*                                                                         *)
(* Not modeled: failed elections, divergent logs (Raft is assumed          *)
(* correct), membership changes, and followers that ask the leader for a   *)
(* read index. There is no time, and therefore no stale reads, batching    *)
(* delays or timeouts.                                                     *)
(*                                                                         *)
(* Code: nodes/group/quorum, nodes/group/propose, nodes/serve (reads.go,   *)
(* freshness.go), nodes/group/leadership (tracker.go),                     *)
(* nodes/group/replica.                                                    *)
(***************************************************************************)
EXTENDS Integers, Sequences, FiniteSets

CONSTANTS
    Leaders,     \* the nodes that may be elected, numbered from 1
    Voters,      \* all nodes
    Majorities,  \* minimal majorities; larger ones add no behaviors
    MaxTerm, MaxLog, MaxReads

VARIABLES
    term,         \* each node's durable term
    leaderOf,     \* by term: the elected node
    logLength,    \* the length of the committed log
    commitIndex,  \* by leader: the last index that it knows to be committed
    applied,      \* by leader: the last index that its engine has applied
    phase,        \* by leader: whether the BecomeLeader of its last election is committed and applied
    inFlight,     \* by leader: its proposed entries, oldest first
    lastSeq,      \* by leader: the sequence number of the last read in its term
    rounds,       \* by leader: its quorum checks, in order
    lastResponse, \* by leader and voter: the latest round that the voter has responded to
    pending,      \* the reads that have arrived but have not been served
    served        \* the reads that have been served, with the index that each one observed

raftVars == << term, leaderOf, logLength >>
replicaVars == << commitIndex, applied, phase >>
roundVars == << rounds, lastResponse >>
vars == << term, leaderOf, logLength, commitIndex, applied, phase, inFlight, lastSeq, rounds,
           lastResponse, pending, served >>

None == -1
Terms == 1..MaxTerm
Indexes == 0..logLength
ReadSeqs == 0..MaxReads

\* Only invariants use latestTerm and latestIndex. They are the highest term and the highest applied
\* index of any node when the read arrived.
Reads == [node : Leaders, term : Terms, seq : ReadSeqs, readIndex : Indexes \cup {None},
          latestTerm : Terms, latestIndex : Indexes]

TypeOK ==
    /\ term \in [Voters -> Terms]
    /\ leaderOf \in Seq(Leaders)
    /\ logLength \in 1..MaxLog
    /\ commitIndex \in [Leaders -> Indexes]
    /\ applied \in [Leaders -> Indexes]
    /\ phase \in [Leaders -> {"uncommitted", "committed", "applied"}]
    /\ inFlight \in [Leaders -> Seq([lastSeq : ReadSeqs, index : Indexes \cup {None}])]
    /\ lastSeq \in [Leaders -> ReadSeqs]
    /\ rounds \in [Leaders -> Seq([lastSeq : ReadSeqs, readIndex : Indexes])]
    /\ lastResponse \in [Leaders -> [Voters -> 0..MaxReads]]
    /\ pending \subseteq Reads
    /\ served \subseteq [read : Reads, observedIndex : Indexes]

LatestTerm == Len(leaderOf)

\* n considers itself the Raft leader, although it may have been deposed.
IsLeader(n) == leaderOf[term[n]] = n
IsServing(n) == IsLeader(n) /\ phase[n] = "applied"

Init ==
    /\ term = [v \in Voters |-> 1]
    /\ leaderOf = << 1 >>
    /\ logLength = 1
    /\ commitIndex = [n \in Leaders |-> IF n = 1 THEN 1 ELSE 0]
    /\ applied = [n \in Leaders |-> IF n = 1 THEN 1 ELSE 0]
    /\ phase = [n \in Leaders |-> IF n = 1 THEN "applied" ELSE "uncommitted"]
    /\ inFlight = [n \in Leaders |-> << >>]
    /\ lastSeq = [n \in Leaders |-> 0]
    /\ rounds = [n \in Leaders |-> << >>]
    /\ lastResponse = [n \in Leaders |-> [v \in Voters |-> 0]]
    /\ pending = {}
    /\ served = {}

\* The reads on n, up to a sequence number, that have no read index yet.
Unconfirmed(n, seq) == {r \in pending : r.node = n /\ r.readIndex = None /\ r.seq <= seq}

WithReadIndex(reads, index) == {IF r \in reads THEN [r EXCEPT !.readIndex = index] ELSE r : r \in pending}

----------------------------------------------------------------------------
(* Raft *)

\* Majority Q elects n in the next term. n has all committed entries, but does not know yet that all
\* of them are committed.
Elect(n, Q) ==
    /\ LatestTerm < MaxTerm
    /\ n \in Q
    /\ term' = [v \in Voters |-> IF v \in Q THEN LatestTerm + 1 ELSE term[v]]
    /\ leaderOf' = Append(leaderOf, n)
    /\ phase' = [phase EXCEPT ![n] = "uncommitted"]
    /\ inFlight' = [inFlight EXCEPT ![n] = << >>]
    /\ lastSeq' = [lastSeq EXCEPT ![n] = 0]
    /\ rounds' = [rounds EXCEPT ![n] = << >>]
    /\ lastResponse' = [lastResponse EXCEPT ![n] = [v \in Voters |-> 0]]
    /\ pending' = {r \in pending : r.node # n}
    /\ UNCHANGED << logLength, commitIndex, applied, served >>

UncommittedCount(n) == Cardinality({k \in 1..Len(inFlight[n]) : inFlight[n][k].index = None})
CommittedCount(n) == Len(inFlight[n]) - UncommittedCount(n)

\* n proposes an entry without waiting for earlier ones. The first in its term is BecomeLeader.
Propose(n) ==
    /\ IsLeader(n)
    /\ logLength + UncommittedCount(n) < MaxLog
    /\ inFlight' = [inFlight EXCEPT ![n] = Append(@, [lastSeq |-> lastSeq[n], index |-> None])]
    /\ UNCHANGED << raftVars, replicaVars, lastSeq, roundVars, pending, served >>

\* Only the node that was elected last has the support of a majority. Entries commit in order.
Commit(n) ==
    /\ leaderOf[LatestTerm] = n
    /\ UncommittedCount(n) > 0
    /\ logLength' = logLength + 1
    /\ inFlight' = [inFlight EXCEPT ![n][CommittedCount(n) + 1].index = logLength + 1]
    /\ UNCHANGED << term, leaderOf, replicaVars, lastSeq, roundVars, pending, served >>

\* n learns that its oldest entry has committed, possibly after it was deposed. The commit has the
\* same effect as a quorum check that started when the entry was proposed.
RecordCommit(n) ==
    /\ IsLeader(n)
    /\ CommittedCount(n) > 0
    /\ LET entry == Head(inFlight[n])
       IN  /\ commitIndex' = [commitIndex EXCEPT ![n] = entry.index]
           /\ pending' = WithReadIndex(Unconfirmed(n, entry.lastSeq), entry.index)
    /\ inFlight' = [inFlight EXCEPT ![n] = Tail(@)]
    /\ phase' = [phase EXCEPT ![n] = IF @ = "uncommitted" THEN "committed" ELSE @]
    /\ UNCHANGED << raftVars, applied, lastSeq, roundVars, served >>

\* n applies all entries that it knows are committed.
Apply(n) ==
    /\ applied[n] < commitIndex[n]
    /\ applied' = [applied EXCEPT ![n] = commitIndex[n]]
    /\ phase' = [phase EXCEPT ![n] = IF @ = "committed" THEN "applied" ELSE @]
    /\ UNCHANGED << raftVars, commitIndex, inFlight, lastSeq, roundVars, pending, served >>

----------------------------------------------------------------------------
(* Reads *)

\* The latest state that any client could have observed.
LatestIndex == applied[CHOOSE n \in Leaders : \A m \in Leaders : applied[m] <= applied[n]]

ReceiveRead(n) ==
    /\ IsServing(n)
    /\ Cardinality(pending) + Cardinality(served) < MaxReads
    /\ lastSeq' = [lastSeq EXCEPT ![n] = @ + 1]
    /\ pending' = pending \cup {[node |-> n, term |-> term[n], seq |-> lastSeq[n] + 1, readIndex |-> None,
                                 latestTerm |-> LatestTerm, latestIndex |-> LatestIndex]}
    /\ UNCHANGED << raftVars, replicaVars, inFlight, roundVars, served >>

\* A read has arrived since the last round started.
StartRound(n) ==
    /\ IsServing(n)
    /\ \E r \in Unconfirmed(n, lastSeq[n]) : \A k \in 1..Len(rounds[n]) : rounds[n][k].lastSeq < r.seq
    /\ rounds' = [rounds EXCEPT ![n] = Append(@, [lastSeq |-> lastSeq[n], readIndex |-> commitIndex[n]])]
    /\ UNCHANGED << raftVars, replicaVars, inFlight, lastSeq, lastResponse, pending, served >>

\* A majority that includes n has responded to the given round or a later one.
HasQuorum(n, round) == \E Q \in Majorities : n \in Q /\ \A v \in Q \ {n} : lastResponse[n][v] >= round

\* Voter v responds to n's latest round, unless it knows a later term. n may act on the response
\* much later, and ignores it if it already has a majority.
RespondToQuorumCheck(v, n) ==
    /\ IsServing(n)
    /\ v # n /\ term[v] <= term[n]
    /\ ~HasQuorum(n, Len(rounds[n]))
    /\ lastResponse' = [lastResponse EXCEPT ![n][v] = Len(rounds[n])]
    /\ UNCHANGED << raftVars, replicaVars, inFlight, lastSeq, rounds, pending, served >>

\* The reads that arrived before round k started can use its read index.
CompleteRound(n, k) ==
    LET confirmed == Unconfirmed(n, rounds[n][k].lastSeq)
    IN  /\ IsServing(n)
        /\ HasQuorum(n, k)
        /\ confirmed # {}
        /\ pending' = WithReadIndex(confirmed, rounds[n][k].readIndex)
        /\ UNCHANGED << raftVars, replicaVars, inFlight, lastSeq, roundVars, served >>

ServeRead(r) ==
    /\ r.readIndex # None
    /\ applied[r.node] >= r.readIndex
    /\ pending' = pending \ {r}
    /\ served' = served \cup {[read |-> r, observedIndex |-> applied[r.node]]}
    /\ UNCHANGED << raftVars, replicaVars, inFlight, lastSeq, roundVars >>

Next ==
    \/ \E n \in Leaders :
        \/ \E Q \in Majorities : Elect(n, Q)
        \/ Propose(n)
        \/ Commit(n)
        \/ RecordCommit(n)
        \/ Apply(n)
        \/ ReceiveRead(n)
        \/ StartRound(n)
        \/ \E v \in Voters : RespondToQuorumCheck(v, n)
        \/ \E k \in 1..Len(rounds[n]) : CompleteRound(n, k)
    \/ \E r \in pending : ServeRead(r)

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* Invariants *)

\* A read reflects everything that any client could have observed before it arrived.
ReadsAreLinearizable == \A s \in served : s.observedIndex >= s.read.latestIndex

\* The node that serves a read was the leader when the read arrived.
CurrentLeaderServesReads == \A s \in served : s.read.term = s.read.latestTerm

\* The response reflects the log at least up to the read index.
ReadsReflectReadIndex == \A s \in served : s.observedIndex >= s.read.readIndex

=============================================================================
