----------------------------- MODULE EarlyWrite -----------------------------
(***************************************************************************)
(* Shows that a leader can safely replicate an entry before syncing it,    *)
(* even though Raft counts the leader's copy toward the majority           *)
(* immediately.                                                            *)
(*                                                                         *)
(* Each node has a log with a synced prefix, and a power failure discards  *)
(* the rest. Leaders append commands and configuration changes. Followers  *)
(* acknowledge entries that they already have without rewriting them.      *)
(* Applying, acknowledging and snapshotting an entry all happen after the  *)
(* commit, so they are not separate steps. E1 to E6 refer to the rules in  *)
(* raftwire's DESIGN.md.                                                   *)
(*                                                                         *)
(* Not modeled: failed elections, delayed requests (responses can be       *)
(* delayed), snapshots, lost disks, non-voters and adding voters. A write  *)
(* or an append request has one entry, while the code batches entries and  *)
(* merges consecutive requests.                                            *)
(*                                                                         *)
(* Code: nodes/group/raftwire (early.go, logstore.go, transport.go).       *)
(***************************************************************************)
EXTENDS Naturals, Sequences, FiniteSets

CONSTANTS
    Node,        \* the initial voters; node 1 is the first leader
    Candidates,  \* the nodes that can win an election
    MinVoters,   \* voters are only removed down to this number
    MaxTerm, MaxLog

VARIABLES
    term,        \* each node's durable term
    leaders,     \* the nodes that consider themselves leader
    log,         \* each node's log as Raft sees it, including an entry that is still being written
    syncedIndex, \* each node's last durable index
    ackedIndex,  \* by leader and follower: the last index that the follower has acknowledged
    commits      \* history: the last commit of each term, and the voters at that time

vars == << term, leaders, log, syncedIndex, ackedIndex, commits >>

Terms == 1..MaxTerm

TypeOK ==
    /\ term \in [Node -> Terms]
    /\ leaders \subseteq Node
    /\ log \in [Node -> Seq([term : Terms, voters : SUBSET Node])]
    /\ syncedIndex \in [Node -> 0..MaxLog]
    /\ ackedIndex \in [Node -> [Node -> 0..MaxLog]]
    /\ commits \subseteq [index : 1..MaxLog, term : Terms, voters : SUBSET Node]

NoAcks == [f \in Node |-> 0]
Voters(n) == IF Len(log[n]) = 0 THEN Node ELSE log[n][Len(log[n])].voters
LastTerm(n) == IF Len(log[n]) = 0 THEN 0 ELSE log[n][Len(log[n])].term
IsMajority(Q, V) == 2 * Cardinality(Q \cap V) > Cardinality(V)
HasEntry(n, i, t) == Len(log[n]) >= i /\ log[n][i].term = t
LogPrefix(n, i) == [k \in 1..i |-> log[n][k]]
HasPendingWrite(n) == syncedIndex[n] < Len(log[n])
IsUpToDate(n, v) == LastTerm(n) > LastTerm(v) \/ (LastTerm(n) = LastTerm(v) /\ Len(log[n]) >= Len(log[v]))

\* E5: a node enters a later term only when its log is durable.
MayEnterTerm(n, t) == term[n] = t \/ (term[n] < t /\ ~HasPendingWrite(n))

\* Replaces n's log with newLog, whose last entry is the one being written. E6: writes are
\* serialized, so that a finished write cannot mask an earlier one in progress.
StoreLogs(n, newLog, inBackground) ==
    /\ ~HasPendingWrite(n)
    /\ log' = [log EXCEPT ![n] = newLog]
    /\ syncedIndex' = [syncedIndex EXCEPT ![n] = IF inBackground THEN Len(newLog) - 1 ELSE Len(newLog)]

Init ==
    /\ term = [n \in Node |-> 1]
    /\ leaders = {1}
    /\ log = [n \in Node |-> << >>]
    /\ syncedIndex = [n \in Node |-> 0]
    /\ ackedIndex = [n \in Node |-> NoAcks]
    /\ commits = {}

----------------------------------------------------------------------------
(* Actions *)

\* The voters in Q elect n.
Elect(n, Q) ==
    /\ term[n] < MaxTerm
    /\ n \in Q /\ Q \subseteq Voters(n) /\ IsMajority(Q, Voters(n))
    /\ \A v \in Q : term[v] <= term[n] /\ MayEnterTerm(v, term[n] + 1) /\ IsUpToDate(n, v)
    /\ term' = [v \in Node |-> IF v \in Q THEN term[n] + 1 ELSE term[v]]
    /\ leaders' = (leaders \ Q) \cup {n}
    /\ ackedIndex' = [v \in Node |-> IF v \in Q THEN NoAcks ELSE ackedIndex[v]]
    /\ UNCHANGED << log, syncedIndex, commits >>

\* The leader appends a command. E2: a sole voter always waits for the sync.
Propose(n) ==
    /\ Len(log[n]) < MaxLog
    /\ StoreLogs(n, Append(log[n], [term |-> term[n], voters |-> Voters(n)]), Cardinality(Voters(n)) > 1)
    /\ UNCHANGED << term, leaders, ackedIndex, commits >>

\* E3: configuration changes always wait for the sync. Raft only starts one after committing an
\* entry in the current configuration.
RemoveVoter(n, v) ==
    /\ Len(log[n]) < MaxLog
    /\ v \in Voters(n) \ {n} /\ Cardinality(Voters(n)) > MinVoters
    /\ \E c \in commits : c.term = term[n] /\ log[n][c.index].voters = Voters(n)
    /\ StoreLogs(n, Append(log[n], [term |-> term[n], voters |-> Voters(n) \ {v}]), FALSE)
    /\ UNCHANGED << term, leaders, ackedIndex, commits >>

Sync(n) ==
    /\ HasPendingWrite(n)
    /\ syncedIndex' = [syncedIndex EXCEPT ![n] = Len(log[n])]
    /\ UNCHANGED << term, leaders, log, ackedIndex, commits >>

\* The leader sends its next entry, synced or not. E4: the follower syncs before it responds.
Replicate(n, f) ==
    LET i == ackedIndex[n][f] + 1
    IN  /\ f # n /\ i <= Len(log[n]) /\ MayEnterTerm(f, term[n])
        /\ IF HasEntry(f, i, log[n][i].term)
           THEN UNCHANGED << log, syncedIndex >>
           ELSE StoreLogs(f, LogPrefix(n, i), FALSE)
        /\ term' = [term EXCEPT ![f] = term[n]]
        /\ leaders' = leaders \ {f}
        /\ ackedIndex' = [ackedIndex EXCEPT ![n][f] = i, ![f] = NoAcks]
        /\ UNCHANGED commits

\* E1: the transport passes an acknowledgment to Raft only after the leader has synced the entry.
DeliveredAcks(n, i) == {f \in Node : ackedIndex[n][f] >= i /\ syncedIndex[n] >= i}

\* Raft counts the leader whether or not it has synced the entry.
Commit(n, i) ==
    /\ HasEntry(n, i, term[n]) /\ IsMajority({n} \cup DeliveredAcks(n, i), Voters(n))
    /\ \A c \in commits : c.term = term[n] => c.index < i
    /\ commits' = {c \in commits : c.term # term[n]} \cup {[index |-> i, term |-> term[n], voters |-> Voters(n)]}
    /\ UNCHANGED << term, leaders, log, syncedIndex, ackedIndex >>

\* A crash that keeps the entry is Sync followed by this action.
LosePower(n) ==
    /\ log' = [log EXCEPT ![n] = LogPrefix(n, syncedIndex[n])]
    /\ leaders' = leaders \ {n}
    /\ ackedIndex' = [ackedIndex EXCEPT ![n] = NoAcks]
    /\ UNCHANGED << term, syncedIndex, commits >>

Next ==
    \/ \E n \in Candidates, Q \in SUBSET Node : Elect(n, Q)
    \/ \E n \in leaders : Propose(n)
    \/ \E n \in leaders, v \in Node : RemoveVoter(n, v)
    \/ \E n \in Node : Sync(n)
    \/ \E n \in leaders, f \in Node : Replicate(n, f)
    \/ \E n \in leaders, i \in 1..MaxLog : Commit(n, i)
    \/ \E n \in Node : LosePower(n)

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* Invariants *)

\* Every committed entry is durable on a majority of voters.
CommittedEntriesAreDurable ==
    \A c \in commits : IsMajority({n \in Node : syncedIndex[n] >= c.index /\ HasEntry(n, c.index, c.term)}, c.voters)

\* A follower has synced every entry that it acknowledged to its current leader.
AckedEntriesAreDurable == \A n \in leaders, f \in Node : term[f] = term[n] => syncedIndex[f] >= ackedIndex[n][f]

\* Every later leader has each committed entry.
CommittedEntriesSurvive == \A c \in commits, n \in leaders : term[n] >= c.term => HasEntry(n, c.index, c.term)

=============================================================================
