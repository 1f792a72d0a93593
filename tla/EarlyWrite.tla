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
(* delayed), snapshots, lost disks and adding voters.                      *)
(*                                                                         *)
(* Code: nodes/group/raftwire (early.go, logstore.go, transport.go).       *)
(***************************************************************************)
EXTENDS Naturals, Sequences, FiniteSets

CONSTANTS Node, Leaders, MaxTerm, MaxLog, FewestVoters, Mutant

VARIABLES
    term,      \* each node's durable term
    leading,   \* the nodes that consider themselves leader
    log,       \* each node's log as Raft sees it; entries hold a term and the voter set
    synced,    \* by node: how many entries of its log are durable
    confirmed, \* by leader and follower: the last index that the follower has confirmed
    committed  \* the index, term and voters for each commit

vars == << term, leading, log, synced, confirmed, committed >>

Nobody == [f \in Node |-> 0]
Voters(n) == IF Len(log[n]) = 0 THEN Node ELSE log[n][Len(log[n])].voters
LastTerm(n) == IF Len(log[n]) = 0 THEN 0 ELSE log[n][Len(log[n])].term
Majority(Q, V) == 2 * Cardinality(Q \cap V) > Cardinality(V)
Has(n, i, t) == Len(log[n]) >= i /\ log[n][i].term = t
Prefix(n, i) == [k \in 1..i |-> log[n][k]]
Writing(n) == synced[n] < Len(log[n])
AsNew(n, v) == LastTerm(n) > LastTerm(v) \/ (LastTerm(n) = LastTerm(v) /\ Len(log[n]) >= Len(log[v]))

\* E5: a node enters a later term only when its log is durable.
MayEnter(n, t) == term[n] = t \/ (term[n] < t /\ (~Writing(n) \/ Mutant = "deposedUnsynced"))

\* E6: writes are serialized, so that a finished write cannot mask an earlier one in progress.
MayWrite(n) == ~Writing(n) \/ Mutant = "writesOverlap"

\* Models StoreLogs. The log becomes new, and its last entry is the one being written.
Store(n, new, early) ==
    /\ MayWrite(n)
    /\ log' = [log EXCEPT ![n] = new]
    /\ synced' = [synced EXCEPT ![n] = IF Writing(n) THEN synced[n] ELSE IF early THEN Len(new) - 1 ELSE Len(new)]

Init ==
    /\ term = [n \in Node |-> 1]
    /\ leading = {1}
    /\ log = [n \in Node |-> << >>]
    /\ synced = [n \in Node |-> 0]
    /\ confirmed = [n \in Node |-> Nobody]
    /\ committed = {}

----------------------------------------------------------------------------

Elect(n, Q) ==
    /\ term[n] < MaxTerm
    /\ n \in Q /\ Q \subseteq Voters(n) /\ Majority(Q, Voters(n))
    /\ \A v \in Q : term[v] <= term[n] /\ MayEnter(v, term[n] + 1) /\ AsNew(n, v)
    /\ term' = [v \in Node |-> IF v \in Q THEN term[n] + 1 ELSE term[v]]
    /\ leading' = (leading \ Q) \cup {n}
    /\ confirmed' = [v \in Node |-> IF v \in Q THEN Nobody ELSE confirmed[v]]
    /\ UNCHANGED << log, synced, committed >>

\* E2: a sole voter always waits for the sync.
Propose(n) ==
    /\ Len(log[n]) < MaxLog
    /\ Store(n, Append(log[n], [term |-> term[n], voters |-> Voters(n)]),
             Cardinality(Voters(n)) > 1 \/ Mutant = "onlyVoterEarly")
    /\ UNCHANGED << term, leading, confirmed, committed >>

\* E3: configuration changes always wait for the sync. Raft only starts one after committing an
\* entry in the current configuration.
RemoveVoter(n, v) ==
    /\ Len(log[n]) < MaxLog
    /\ v \in Voters(n) \ {n} /\ Cardinality(Voters(n)) > FewestVoters
    /\ \E c \in committed : c.term = term[n] /\ log[n][c.index].voters = Voters(n)
    /\ Store(n, Append(log[n], [term |-> term[n], voters |-> Voters(n) \ {v}]), Mutant = "membersEarly")
    /\ UNCHANGED << term, leading, confirmed, committed >>

Sync(n) ==
    /\ Writing(n)
    /\ synced' = [synced EXCEPT ![n] = Len(log[n])]
    /\ UNCHANGED << term, leading, log, confirmed, committed >>

\* The leader sends its next entry, synced or not. E4: the follower does not return early.
Replicate(n, f) ==
    LET i == confirmed[n][f] + 1 IN
    /\ f # n /\ i <= Len(log[n]) /\ MayEnter(f, term[n])
    /\ IF Has(f, i, log[n][i].term)
       THEN UNCHANGED << log, synced >>
       ELSE Store(f, Prefix(n, i), Mutant = "followerEarly")
    /\ term' = [term EXCEPT ![f] = term[n]]
    /\ leading' = leading \ {f}
    /\ confirmed' = [confirmed EXCEPT ![n][f] = i, ![f] = Nobody]
    /\ UNCHANGED committed

\* E1: Raft sees a response only when the leader has synced the entry.
Seen(n, i) == {f \in Node : confirmed[n][f] >= i /\ (synced[n] >= i \/ Mutant = "responsesAtOnce")}

\* Raft counts the leader whether or not it has synced the entry.
Commit(n, i) ==
    /\ Has(n, i, term[n]) /\ Majority({n} \cup Seen(n, i), Voters(n))
    /\ \A c \in committed : c.term = term[n] => c.index < i
    /\ committed' = {c \in committed : c.term # term[n]} \cup {[index |-> i, term |-> term[n], voters |-> Voters(n)]}
    /\ UNCHANGED << term, leading, log, synced, confirmed >>

\* A crash that keeps the entry is Sync followed by this action.
LosePower(n) ==
    /\ log' = [log EXCEPT ![n] = Prefix(n, synced[n])]
    /\ leading' = leading \ {n}
    /\ confirmed' = [confirmed EXCEPT ![n] = Nobody]
    /\ UNCHANGED << term, synced, committed >>

Next ==
    \/ \E n \in Leaders : \E Q \in SUBSET Node : Elect(n, Q)
    \/ \E n \in leading : Propose(n)
    \/ \E n \in leading : \E v \in Node : RemoveVoter(n, v)
    \/ \E n \in Node : Sync(n)
    \/ \E n \in leading : \E f \in Node : Replicate(n, f)
    \/ \E n \in leading : \E i \in 1..MaxLog : Commit(n, i)
    \/ \E n \in Node : LosePower(n)

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* Invariants *)

\* Every committed entry is durable on a majority of voters.
CommittedEntriesAreDurable ==
    \A c \in committed : Majority({n \in Node : synced[n] >= c.index /\ Has(n, c.index, c.term)}, c.voters)

\* A follower has synced every entry that it acknowledged to its current leader.
AckedEntriesAreDurable == \A n \in leading : \A f \in Node : term[f] = term[n] => synced[f] >= confirmed[n][f]

\* Every later leader has each committed entry.
CommittedEntriesSurvive == \A c \in committed : \A n \in leading : term[n] >= c.term => Has(n, c.index, c.term)

=============================================================================
