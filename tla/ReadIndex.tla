------------------------------ MODULE ReadIndex ------------------------------
(***************************************************************************)
(* Shows how a leader serves linearizable reads when it may have been      *)
(* deposed without knowing it.                                             *)
(*                                                                         *)
(* The log is modeled by its committed length. A new leader only learns    *)
(* the full commit index after committing an entry in its term, and its    *)
(* engine can lag behind. A read must wait for a quorum check or a         *)
(* committed proposal that started after the read arrived. The engine must *)
(* also reach the commit index recorded at that point. Quorum messages can *)
(* be delayed indefinitely, and nodes can pause at any step.               *)
(*                                                                         *)
(* Not modeled: failed elections, divergent logs (Raft is assumed          *)
(* correct), membership changes and time. There are therefore no stale     *)
(* reads or timeouts.                                                      *)
(*                                                                         *)
(* Code: nodes/group/quorum, nodes/serve (reads.go, freshness.go),         *)
(* nodes/group/leadership (leadership.go), nodes/group/replica.            *)
(***************************************************************************)
EXTENDS Naturals, Sequences, FiniteSets

CONSTANTS Leaders, Voters, Majorities, MaxTerm, MaxLog, MaxReads, Mutant

VARIABLES
    term,     \* each node's durable term
    led,      \* by term: the elected node
    length,   \* the length of the committed log
    known,    \* by leader: the length of the log that it knows to be committed
    applied,  \* by leader: the length of the log that its engine has applied
    own,      \* by leader: the index of the first entry of its term, or 0 if not known
    leadership,   \* by leader: the term in which its leadership began, or 0
    handed,   \* by leader: the entries in flight, oldest first, each with the number of reads that
              \* had arrived before it, and its index once committed
    arrived,  \* by leader: how many reads have arrived in its leadership
    rounds,   \* by leader: for each quorum check, the number of reads that had arrived and the
              \* commit index when it began
    answered, \* by leader and voter: the latest quorum check that the voter has answered
    waiting,  \* pending reads
    answers   \* completed reads

vars == << term, led, length, known, applied, own, leadership, handed, arrived, rounds, answered,
           waiting, answers >>

None == 1000
Leads(n) == led[term[n]] = n
InLeadership(n) == leadership[n] = term[n] /\ Leads(n)

Init ==
    /\ term = [v \in Voters |-> 1]
    /\ led = << 1 >>
    /\ length = 1
    /\ known = [n \in Leaders |-> IF n = 1 THEN 1 ELSE 0]
    /\ applied = [n \in Leaders |-> IF n = 1 THEN 1 ELSE 0]
    /\ own = [n \in Leaders |-> IF n = 1 THEN 1 ELSE 0]
    /\ leadership = [n \in Leaders |-> IF n = 1 THEN 1 ELSE 0]
    /\ handed = [n \in Leaders |-> << >>]
    /\ arrived = [n \in Leaders |-> 0]
    /\ rounds = [n \in Leaders |-> << >>]
    /\ answered = [n \in Leaders |-> [v \in Voters |-> 0]]
    /\ waiting = {}
    /\ answers = {}

----------------------------------------------------------------------------
(* Raft *)

\* Every majority contains a node that knows the last term with an elected leader, so the
\* next term is higher. The elected node has all committed entries, but does not know yet
\* that all of them are committed.
Elect(n, Q) ==
    /\ Len(led) < MaxTerm
    /\ n \in Q
    /\ term' = [v \in Voters |-> IF v \in Q THEN 1 + Len(led) ELSE term[v]]
    /\ led' = Append(led, n)
    /\ handed' = [handed EXCEPT ![n] = << >>]
    /\ own' = [own EXCEPT ![n] = 0]
    /\ leadership' = [leadership EXCEPT ![n] = IF Mutant = "noOwnEntry" THEN 1 + Len(led) ELSE 0]
    /\ arrived' = [arrived EXCEPT ![n] = 0]
    /\ rounds' = [rounds EXCEPT ![n] = << >>]
    /\ answered' = [answered EXCEPT ![n] = [v \in Voters |-> 0]]
    /\ waiting' = {r \in waiting : r.node # n}
    /\ UNCHANGED << length, known, applied, answers >>

Uncommitted(n) == {k \in 1..Len(handed[n]) : handed[n][k].at = 0}

\* n passes an entry to Raft without waiting for earlier ones. After an election this is BecomeLeader.
Hand(n) ==
    /\ Leads(n)
    /\ length + Cardinality(Uncommitted(n)) < MaxLog
    /\ handed' = [handed EXCEPT ![n] = Append(@, [arrived |-> arrived[n], at |-> 0])]
    /\ UNCHANGED << term, led, length, known, applied, own, leadership, arrived, rounds, answered,
                    waiting, answers >>

\* Only the node that was elected last has the support of a majority. Entries commit in order.
Commit(n) ==
    /\ term[n] = Len(led) /\ Leads(n)
    /\ Uncommitted(n) # {}
    /\ length' = length + 1
    /\ handed' = [handed EXCEPT ![n][Len(handed[n]) - Cardinality(Uncommitted(n)) + 1].at = length + 1]
    /\ UNCHANGED << term, led, known, applied, own, leadership, arrived, rounds, answered, waiting, answers >>

\* n learns that its oldest entry has committed, possibly after it was deposed. The commit has the
\* same effect as a quorum check that began when the entry was passed to Raft.
Proves(n, r) == /\ r.node = n /\ r.index = None
                /\ leadership[n] = term[n]
                /\ r.number <= handed[n][1].arrived \/ Mutant = "commitServesLater"
LearnOfCommit(n) ==
    /\ Leads(n)
    /\ Len(handed[n]) > Cardinality(Uncommitted(n))
    /\ known' = [known EXCEPT ![n] = handed[n][1].at]
    /\ handed' = [handed EXCEPT ![n] = Tail(@)]
    /\ waiting' = {IF Proves(n, r) THEN [r EXCEPT !.index = handed[n][1].at] ELSE r : r \in waiting}
    /\ own' = [own EXCEPT ![n] = IF @ = 0 THEN handed[n][1].at ELSE @]
    /\ UNCHANGED << term, led, length, applied, leadership, arrived, rounds, answered, answers >>

\* n applies all entries that it knows are committed. Its leadership starts when it applies
\* BecomeLeader, the first entry in its term.
Apply(n) ==
    /\ applied[n] < known[n]
    /\ applied' = [applied EXCEPT ![n] = known[n]]
    /\ leadership' = [leadership EXCEPT ![n] = IF Leads(n) /\ own[n] # 0 THEN term[n] ELSE @]
    /\ UNCHANGED << term, led, length, known, own, handed, arrived, rounds, answered, waiting,
                    answers >>

----------------------------------------------------------------------------
(* Reads *)

\* The latest state that any client could have observed.
Told == CHOOSE i \in 0..MaxLog : (\E n \in Leaders : applied[n] = i) /\ \A n \in Leaders : applied[n] <= i

\* `must' is the length of the log that the response has to reflect.
Arrive(n) ==
    /\ InLeadership(n)
    /\ Cardinality(waiting) + Cardinality(answers) < MaxReads
    /\ arrived' = [arrived EXCEPT ![n] = @ + 1]
    /\ waiting' = waiting \cup {[node |-> n, term |-> term[n], number |-> arrived[n] + 1,
           index |-> IF Mutant = "noRound" THEN known[n] ELSE None,
           must |-> Told, elected |-> Len(led)]}
    /\ UNCHANGED << term, led, length, known, applied, own, leadership, handed, rounds, answered, answers >>

BeginRound(n) ==
    /\ InLeadership(n)
    /\ \E r \in waiting : r.node = n /\ r.index = None /\
           \A k \in 1..Len(rounds[n]) : rounds[n][k].through < r.number
    /\ rounds' = [rounds EXCEPT ![n] = Append(@, [through |-> arrived[n], index |-> known[n]])]
    /\ UNCHANGED << term, led, length, known, applied, own, leadership, handed, arrived, answered,
                    waiting, answers >>

Won(n, k) == \E Q \in Majorities : n \in Q /\ \A v \in Q \ {n} : answered[n][v] >= k

\* Voter v responds to n's latest request with its term. Responses with a higher term are not
\* counted. n may process the response several quorum checks later.
AnswerRound(v, n) ==
    /\ v # n
    /\ InLeadership(n)
    /\ answered[n][v] < Len(rounds[n])
    /\ ~Won(n, Len(rounds[n]))
    /\ term[v] <= term[n]
    /\ term' = [term EXCEPT ![v] = term[n]]
    /\ answered' = [answered EXCEPT ![n][v] = Len(rounds[n])]
    /\ UNCHANGED << led, length, known, applied, own, leadership, handed, arrived, rounds, waiting, answers >>

\* A majority has responded to quorum check k, so reads that arrived before it started can use its
\* commit index. In contrast, hashicorp/raft's VerifyLeader also counts responses to earlier
\* requests.
WinRound(n, k) ==
    /\ InLeadership(n)
    /\ Won(n, IF Mutant = "verifyLeader" THEN 1 ELSE k)
    /\ \E r \in waiting : r.node = n /\ r.index = None /\
           (r.number <= rounds[n][k].through \/ Mutant = "roundServesLater")
    /\ waiting' = {IF r.node = n /\ r.index = None /\
                      (r.number <= rounds[n][k].through \/ Mutant = "roundServesLater")
                   THEN [r EXCEPT !.index = rounds[n][k].index] ELSE r : r \in waiting}
    /\ UNCHANGED << term, led, length, known, applied, own, leadership, handed, arrived, rounds,
                    answered, answers >>

\* The engine has reached the index.
Serve(r) ==
    /\ r.index # None
    /\ applied[r.node] >= r.index \/ Mutant = "doesNotWait"
    /\ waiting' = waiting \ {r}
    /\ answers' = answers \cup {[term |-> r.term, index |-> r.index, must |-> r.must,
           elected |-> r.elected, number |-> r.number, saw |-> applied[r.node]]}
    /\ UNCHANGED << term, led, length, known, applied, own, leadership, handed, arrived, rounds, answered >>

Next ==
    \/ \E n \in Leaders : \E Q \in Majorities : Elect(n, Q)
    \/ \E n \in Leaders : Hand(n)
    \/ \E n \in Leaders : Commit(n)
    \/ \E n \in Leaders : LearnOfCommit(n)
    \/ \E n \in Leaders : Apply(n)
    \/ \E n \in Leaders : Arrive(n)
    \/ \E n \in Leaders : BeginRound(n)
    \/ \E v \in Voters : \E n \in Leaders : AnswerRound(v, n)
    \/ \E n \in Leaders : \E k \in 1..Len(rounds[n]) : WinRound(n, k)
    \/ \E r \in waiting : Serve(r)

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* Invariants *)

\* A read reflects everything that any client had observed before it was sent.
ReadsAreLinearizable == \A r \in answers : r.saw >= r.must

\* The node that serves a read was the leader when the read arrived.
CurrentLeaderServesReads == \A r \in answers : r.elected = r.term

\* The response reflects the log at least up to the read index.
ReadsReflectReadIndex == \A r \in answers : r.saw >= r.index

=============================================================================
