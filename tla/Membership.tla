----------------------------- MODULE Membership -----------------------------
(***************************************************************************)
(* Members are added, replaced, demoted and removed while leaders change   *)
(* and machines are lost.                                                  *)
(*                                                                         *)
(* WHAT IT MODELS.  Each log entry contains the members that are in effect *)
(* from then on, committed or not, as in Raft's single-server changes.  A  *)
(* leader makes one change at a time, and none before an entry of its own  *)
(* term is committed.  Otherwise two majorities without a common node      *)
(* could decide: this was a mistake in Raft's first description.           *)
(*                                                                         *)
(* An operator's request is one entry.  The leader then makes the changes  *)
(* that follow from it.  A new member joins without a vote, and gets its   *)
(* vote when it has the committed log.  If it takes the place of a voter   *)
(* that runs, that one is removed afterwards.  If that voter is lost, it   *)
(* is removed first.                                                       *)
(*                                                                         *)
(* A node that lost its vote may still have to lead for a moment: it may   *)
(* be the only one that has this change, and the others may need its vote, *)
(* which it denies to shorter logs.                                        *)
(*                                                                         *)
(* Nodes exchange messages only with members.  A node knows the members    *)
(* from its log.  If the log is old, it asks the voters that a non-member  *)
(* names, because that sender may lie: it may have the key of a node that  *)
(* is no member.                                                           *)
(*                                                                         *)
(* THE LIMIT.  Machines are lost only while every configuration that may   *)
(* be in effect keeps a majority of its voters, and no node that missed a  *)
(* change is left alone with a non-member.                                 *)
(*                                                                         *)
(* WHAT IT LEAVES OUT.  Disks: Formation specifies how a node returns with *)
(* another disk.  A node that does not answer is lost for good.  A crash   *)
(* needs no step of its own, because it is the same as silence followed by *)
(* an election.  Followers receive the whole log of the leader, failed     *)
(* elections have no effect, and all other entries of a term are one.      *)
(*                                                                         *)
(* STANDS FOR.  nodes (members.go, members_reconcile.go, members_checks.go),           *)
(* nodes/group/raftwire (standin.go, voters.go), nodes/identity            *)
(* (members.go).                                                           *)
(***************************************************************************)
EXTENDS Naturals, Sequences, FiniteSets

CONSTANTS
    Node,     \* all nodes: 1 to their number
    First,    \* the first voters; node 1 leads them
    Requests, \* what operators ask for: some of "add", "replace", "promote", "demote", "remove"
    Losses,   \* how many machines are lost
    MaxTerm, MaxLog, Mutant

VARIABLES
    log,      \* by node: its log
    term,     \* by node: its term
    leaders,  \* the nodes that lead in their term
    kept,     \* the committed log
    lost,     \* the nodes whose machine is lost
    weakened  \* whether a replacement has made the cluster tolerate fewer losses

vars == << log, term, leaders, kept, lost, weakened >>

Nobody == 0

\* A member has a vote, or joins and is to get one, or is a replica. It may take the place of another one.
Voter == [votes |-> TRUE, joins |-> FALSE, old |-> Nobody]
Joins(old) == [votes |-> FALSE, joins |-> TRUE, old |-> old]
Replica == [votes |-> FALSE, joins |-> FALSE, old |-> Nobody]

FirstLog == << [term |-> 1, members |-> [n \in First |-> Voter]] >>

Init ==
    /\ log = [n \in Node |-> IF n \in First THEN FirstLog ELSE << >>]
    /\ term = [n \in Node |-> IF n \in First THEN 1 ELSE 0]
    /\ leaders = {1}
    /\ kept = FirstLog
    /\ lost = {}
    /\ weakened = FALSE

----------------------------------------------------------------------------
(* Logs and members *)

LastTerm(l) == IF l = << >> THEN 0 ELSE l[Len(l)].term
Before(a, b) == LastTerm(a) < LastTerm(b) \/ (LastTerm(a) = LastTerm(b) /\ Len(a) < Len(b))
Prefix(a, b) == Len(a) <= Len(b) /\ \A i \in 1..Len(a) : a[i] = b[i]

Members(l) == IF l = << >> THEN << >> ELSE l[Len(l)].members
Latest(n) == Members(log[n])
Voters(members) == {n \in DOMAIN members : members[n].votes}
Majority(nodes, members) == 2 * Cardinality(nodes \cap Voters(members)) > Cardinality(Voters(members))
Without(members, n) == [m \in DOMAIN members \ {n} |-> members[m]]
Old(members, n) == IF n \in DOMAIN members THEN members[n].old ELSE Nobody
With(members, n, member) == [m \in DOMAIN members \cup {n} |-> IF m = n THEN member ELSE members[m]]

----------------------------------------------------------------------------
(* Who accepts whom *)

\* The entry of the latest change of the members.
Change(l) == CHOOSE i \in 1..Len(l) :
    /\ \A j \in i..Len(l) : l[j].members = Members(l)
    /\ i = 1 \/ l[i - 1].members # Members(l)

\* Until a change is committed, the votes of those may be needed that it removes.
Known(n) ==
    IF log[n] = << >> THEN {}
    ELSE LET i == Change(log[n])
             committed == i <= Len(kept) /\ kept[i] = log[n][i]
         IN DOMAIN Latest(n) \cup (IF i = 1 \/ committed THEN {} ELSE DOMAIN log[n][i - 1].members)

\* n relies on a member that its log does not have if these voters name it. An empty disk may rely
\* on the only voter of a cluster.
Enough(n, voices, voters) ==
    /\ 2 * Cardinality(voices \cup ({n} \cap voters)) > Cardinality(voters)
    /\ \/ Cardinality(voices) >= 2
       \/ log[n] = << >> /\ Cardinality(voters) = 1
       \/ Mutant = "trustsOne"

\* Those of some voters whose newer logs name the other node.
Naming(n, other, voters) == {v \in voters \ (lost \cup {n}) :
    /\ other \in DOMAIN Latest(v) /\ Before(log[n], log[v])
    /\ Mutant = "wantsTheSame" => Latest(v) = Latest(other)}

\* The voters that n knows name a non-member. They may not speak for themselves, because they may have been removed.
Vouched(n, other) ==
    LET voters == IF log[n] = << >> THEN {} ELSE Voters(Latest(n))
        voices == Naming(n, other, voters)
    IN other \notin DOMAIN Latest(n) /\ voices # {} /\ 2 * Cardinality(voices \cup ({n} \cap voters)) > Cardinality(voters)

Confirmed(n, other) ==
    LET voters == Voters(Latest(other))
    IN /\ {n, other} \subseteq DOMAIN Latest(other)
       /\ Vouched(n, other) \/ Enough(n, Naming(n, other, voters), voters)
       /\ log[n] = << >> \/ Mutant # "trustsNobody"

Accepts(n, other) ==
    \/ other \in Known(n) /\ (Mutant = "forgetsTooEarly" => other \in DOMAIN Latest(n))
    \/ Confirmed(n, other)
Meet(a, b) == a = b \/ (Accepts(a, b) /\ Accepts(b, a))

----------------------------------------------------------------------------
(* Raft *)

\* The nodes that would vote for c.
Supporters(c) == {q \in Voters(Latest(c)) \ lost : ~Before(log[c], log[q]) /\ Meet(c, q)}

\* A node without a vote becomes a candidate when it rejects its vote to a shorter log that counts on it.
Candidate(c) ==
    /\ c \notin lost
    /\ \/ c \in Voters(Latest(c))
       \/ Mutant # "votersOnly" /\ \E d \in Node \ lost : c \in Voters(Latest(d)) /\ Before(log[d], log[c])

\* The smallest majorities that can elect c. A voter votes for itself.
Needed(members) == 1 + (Cardinality(Voters(members)) \div 2)
Itself(c) == {c} \cap Voters(Latest(c))
Quorums(c) ==
    IF Candidate(c) THEN {Q \in SUBSET Supporters(c) : Cardinality(Q) = Needed(Latest(c)) /\ Itself(c) \subseteq Q} ELSE {}

\* Q elects c in a term that is new to all of them. A leader's first entry represents all the entries
\* of its term that do not change the members.
Elect(c, Q) ==
    LET t == 1 + (CHOOSE u \in {term[n] : n \in Q \cup {c}} : \A n \in Q \cup {c} : term[n] <= u)
    IN /\ t <= MaxTerm /\ Len(log[c]) < MaxLog
       /\ term' = [n \in Node |-> IF n \in Q \cup {c} THEN t ELSE term[n]]
       /\ leaders' = (leaders \ Q) \cup {c}
       /\ log' = [log EXCEPT ![c] = Append(@, [term |-> t, members |-> Latest(c)])]
       /\ kept' = IF Majority({c}, Latest(c)) THEN log'[c] ELSE kept
       /\ UNCHANGED << lost, weakened >>

Replicate(l, q) ==
    LET have == {q} \cup {n \in Node : Prefix(log[l], log[n])}
    IN /\ l \in leaders /\ q \in DOMAIN Latest(l) \ lost
       /\ term[q] <= term[l] /\ log[q] # log[l] /\ Meet(l, q)
       /\ log' = [log EXCEPT ![q] = log[l]]
       /\ term' = [term EXCEPT ![q] = term[l]]
       /\ leaders' = leaders \ {q}
       /\ kept' = IF LastTerm(log[l]) = term[l] /\ Majority(have, Latest(l)) /\ ~Prefix(log[l], kept) THEN log[l] ELSE kept
       /\ UNCHANGED << lost, weakened >>

\* After the loss of n, two others can tell each node about members that it does not know.
Alone(n) == \E m, s \in Node \ (lost \cup {n}) :
    /\ m \in Voters(Latest(s)) /\ s \notin Known(m)
    /\ Cardinality(Voters(Latest(s)) \ (lost \cup {n, m})) < 2

\* The configurations that may be in effect are the committed one and all later ones.
Lose(n) ==
    /\ n \notin lost /\ Cardinality(lost) < Losses
    /\ \A m \in Node \ lost : ~Before(log[m], kept) => Majority(Node \ (lost \cup {n}), Latest(m))
    /\ Majority(Node \ (lost \cup {n}), Members(kept))
    /\ ~Alone(n)
    /\ lost' = lost \cup {n}
    /\ leaders' = leaders \ {n}
    /\ log' = [log EXCEPT ![n] = << >>]
    /\ term' = [term EXCEPT ![n] = 0]
    /\ UNCHANGED << kept, weakened >>

----------------------------------------------------------------------------
(* Changes *)

Write(l, members) ==
    /\ Len(log[l]) < MaxLog
    /\ log' = [log EXCEPT ![l] = Append(@, [term |-> term[l], members |-> members])]
    /\ kept' = IF Majority({l}, members) THEN log'[l] ELSE kept
    /\ UNCHANGED << term, leaders, lost >>

\* A leader changes the members when its whole log is committed and ends with an entry of its term.
\* A leader without a vote has stepped down by then.
MayChange(l) ==
    /\ l \in leaders /\ l \in Voters(Latest(l))
    /\ \/ kept = log[l] /\ LastTerm(kept) = term[l]
       \/ Mutant = "freshLeader" /\ Prefix(kept, log[l]) /\ Members(kept) = Latest(l)
       \/ Mutant = "severalAtOnce"

Request(l, what, members) == what \in Requests /\ MayChange(l) /\ Write(l, members) /\ UNCHANGED weakened

\* Nobody else joins or takes the place of a member.
Idle(members, n) == \A m \in DOMAIN members \ {n} : ~members[m].joins /\ members[m].old = Nobody

\* Another member takes the place of n.
Replaced(members, n) == Mutant # "addsTheReplaced" /\ \E m \in DOMAIN members : members[m].old = n

\* The cluster can do without the vote of n.
Spare(members, n) ==
    \/ Majority(Node \ lost, Without(members, n)) /\ (n \in lost \/ Idle(members, n))
    \/ Mutant = "noGuard" /\ Voters(members) # {n}

Add(l, n) ==
    /\ n \notin DOMAIN Latest(l) \cup lost
    /\ ~Replaced(Latest(l), n)
    /\ Request(l, "add", With(Latest(l), n, Joins(Nobody)))

Replace(l, old, n) ==
    /\ old \in Voters(Latest(l)) /\ n \notin Voters(Latest(l)) \cup lost
    /\ Idle(Latest(l), n)
    /\ Request(l, "replace", With(Latest(l), n, Joins(old)))

Promote(l, n) ==
    /\ n \in DOMAIN Latest(l) /\ Latest(l)[n] = Replica /\ ~Replaced(Latest(l), n)
    /\ Request(l, "promote", With(Latest(l), n, Joins(Nobody)))

\* A leader that is to lose its vote hands over first.
Demote(l, n) ==
    /\ n \in DOMAIN Latest(l) \ {l} /\ Latest(l)[n] = Voter /\ Spare(Latest(l), n)
    /\ Request(l, "demote", With(Latest(l), n, Replica))

Remove(l, n) ==
    /\ n \in DOMAIN Latest(l) \ {l}
    /\ Latest(l)[n].votes => Spare(Latest(l), n)
    /\ Request(l, "remove", Without(Latest(l), n))

----------------------------------------------------------------------------
(* What follows from a request *)

HasTheLog(n) == n \notin lost /\ Prefix(kept, log[n])

\* How many voters with the committed log the cluster can lose.
Tolerates(members) == {k \in Node : Cardinality({n \in Voters(members) : HasTheLog(n)}) > k + (Cardinality(Voters(members)) \div 2)}

\* before are the members without this replacement.
Follow(l, before, members) ==
    /\ MayChange(l) /\ Write(l, members)
    /\ weakened' = (weakened \/ ~(Tolerates(before) \subseteq Tolerates(members)))

GiveVote(l, n) ==
    LET members == Latest(l)
    IN /\ n \in DOMAIN members \ lost /\ members[n].joins
       /\ HasTheLog(n) \/ Mutant = "emptyVoter"
       /\ members[n].old \in Voters(members) => members[n].old \notin lost /\ Mutant # "removesFirst"
       /\ Follow(l, members, With(members, n, [members[n] EXCEPT !.votes = TRUE, !.joins = FALSE]))

TakePlace(l, n) ==
    LET members == Latest(l)
        old == Old(members, n)
    IN /\ n \in DOMAIN members \ lost
       /\ old \in DOMAIN members \ {l}
       /\ HasTheLog(n) \/ Mutant = "lagsBehind"
       /\ \/ members[n].votes /\ Majority(Node \ lost, Without(members, old))
          \/ members[n].joins /\ old \in Voters(members) /\ (old \in lost \/ Mutant = "removesFirst")
       /\ Follow(l, With(members, n, Joins(old)), Without(members, old))

\* The replacement is complete.
Settle(l, n) ==
    /\ n \in Voters(Latest(l)) /\ Latest(l)[n].old \notin DOMAIN Latest(l) \cup {Nobody}
    /\ Follow(l, Latest(l), With(Latest(l), n, Voter))

Next ==
    \/ \E c \in Node : \E Q \in Quorums(c) : Elect(c, Q)
    \/ \E l, q \in Node : Replicate(l, q)
    \/ \E n \in Node : Lose(n)
    \/ \E l, n \in Node : Add(l, n)
    \/ \E l, old, n \in Node : Replace(l, old, n)
    \/ \E l, n \in Node : Promote(l, n)
    \/ \E l, n \in Node : Demote(l, n)
    \/ \E l, n \in Node : Remove(l, n)
    \/ \E l, n \in Node : GiveVote(l, n)
    \/ \E l, n \in Node : TakePlace(l, n)
    \/ \E l, n \in Node : Settle(l, n)

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* What must always hold *)

\* Two nodes that could be elected now need the vote of a common node.
MajoritiesIntersect == \A c, d \in Node : c < d => \A Q \in Quorums(c) : \A R \in Quorums(d) : Q \cap R # {}

\* The newest leader has all committed entries, at their indexes.
CommittedStays == \A l \in leaders : term[l] >= LastTerm(kept) => Prefix(kept, log[l])

\* A node that a committed change removed leads with a vote only if a later change gave it one.
RemovedNodesStayOut == \A l \in leaders :
    term[l] > LastTerm(kept) /\ l \in Voters(Latest(l)) => l \in Voters(Members(kept)) \/ Prefix(kept, log[l])

\* No change stops the cluster, and no loss does that THE LIMIT allows.
SomebodyCanLead == \E c \in Node : Quorums(c) # {}

\* Nobody relies on a liar, whatever it says. It has the key of a node that no log names, so
\* nobody else confirms a configuration with it.
Liar == 0
LiarsStayOut == \A n \in Node : log[n] # << >> => ~Enough(n, {Liar}, {Liar, n})

\* A node that missed changes accepts the leader that it has never heard of.
LeadersAreAccepted == \A l \in leaders : \A n \in DOMAIN Members(kept) \ lost :
    LET others == {v \in Voters(Members(kept)) \ {n} : log[v] = kept}
    IN log[l] = kept /\ log[n] # << >> /\ Cardinality(others) >= 2 /\ Majority(others \cup {n}, Members(kept)) => Accepts(n, l)

\* A replacement never leaves fewer voters with the log than the cluster had before.
ReplacementsDoNotWeaken == ~weakened

\* Nobody takes the place of a node that was added after the replacement.
NewcomersStay == \A l \in Node : \A n \in DOMAIN Latest(l) :
    Latest(l)[n].old \in DOMAIN Latest(l) => ~Latest(l)[Latest(l)[n].old].joins

=============================================================================
