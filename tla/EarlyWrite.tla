----------------------------- MODULE EarlyWrite -----------------------------
(***************************************************************************)
(* May a leader send an entry to its followers before it has synced it,    *)
(* although Raft counts the leader's copy from the start?                  *)
(*                                                                         *)
(* WHAT IT MODELS.  Each node has a log, of which a prefix is synced.  A   *)
(* power failure loses the rest.  A leader appends commands and changes of *)
(* the voters.  A follower confirms the entries that it has already        *)
(* without storing them again.  Raft commits an entry when the leader's    *)
(* log and the responses that Raft has seen make a majority.  To apply an  *)
(* entry, to acknowledge it, to announce its commit and to put it into a   *)
(* snapshot all come after that step, so the module does not tell them     *)
(* apart.  E1 to E6 are the rules of the package's DESIGN.md.              *)
(*                                                                         *)
(* WHAT IT LEAVES OUT.  Failed elections, requests that are delayed        *)
(* (responses are), snapshots, and disks that are lost.  Voters are only   *)
(* removed.                                                                *)
(*                                                                         *)
(* STANDS FOR.  nodes/group/raftwire (early.go, logstore.go,               *)
(* transport.go).                                                          *)
(***************************************************************************)
EXTENDS Naturals, Sequences, FiniteSets

CONSTANTS Node, Leaders, MaxTerm, MaxLog, FewestVoters, Mutant

VARIABLES
    term,      \* each node's durable term
    leading,   \* the nodes that consider themselves leader
    log,       \* each node's log, as Raft sees it; an entry has its term and the voters from there on
    synced,    \* by node: how many entries of its log are durable
    confirmed, \* by leader and follower: the last index that the follower has confirmed
    committed  \* the commits: the index, the term and the voters of each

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

\* E6: a write waits for the one before. Otherwise the end of the second would hide the first.
MayWrite(n) == ~Writing(n) \/ Mutant = "writesOverlap"

\* StoreLogs leaves the log new, whose last entry is the one to write.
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

\* E2: the only voter does not return early.
Propose(n) ==
    /\ Len(log[n]) < MaxLog
    /\ Store(n, Append(log[n], [term |-> term[n], voters |-> Voters(n)]),
             Cardinality(Voters(n)) > 1 \/ Mutant = "onlyVoterEarly")
    /\ UNCHANGED << term, leading, confirmed, committed >>

\* E3: a change of the voters does not return early. Raft makes one when the leader has committed
\* an entry with the present voters.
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

\* Raft counts the leader, whatever its disk has.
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
(* What must always hold *)

\* A majority of the voters has each committed entry on its disks.
CommittedIsDurable ==
    \A c \in committed : Majority({n \in Node : synced[n] >= c.index /\ Has(n, c.index, c.term)}, c.voters)

\* A follower has on its disk what it has confirmed to the leader of its term.
ConfirmedIsDurable == \A n \in leading : \A f \in Node : term[f] = term[n] => synced[f] >= confirmed[n][f]

\* Every later leader has each committed entry.
CommittedStays == \A c \in committed : \A n \in leading : term[n] >= c.term => Has(n, c.index, c.term)

=============================================================================
