----------------------------- MODULE Membership -----------------------------
(***************************************************************************)
(* Specifies membership changes in the presence of leader changes and      *)
(* machine failures.                                                       *)
(*                                                                         *)
(* As in Raft's single-server changes, a configuration takes effect as     *)
(* soon as it is appended. A leader makes one change at a time, and only   *)
(* after committing an entry in its term. The original description of Raft *)
(* omitted that condition, which allows disjoint majorities.               *)
(*                                                                         *)
(* An operator request is one entry, and the leader performs the remaining *)
(* steps. A new member joins as a non-voter and is promoted after catching *)
(* up. A voter that is being replaced is removed after the promotion if it *)
(* is running, and before the promotion if it has failed.                  *)
(*                                                                         *)
(* A demoted node may have to become leader briefly. If it is the only     *)
(* node with the demotion entry, the others may need its vote, which it    *)
(* cannot give to a shorter log.                                           *)
(*                                                                         *)
(* Nodes only communicate with members. A node with an outdated log        *)
(* verifies an unknown peer's membership with the voters that the peer     *)
(* lists, because the peer could be using a non-member's key.              *)
(*                                                                         *)
(* Assumptions: every configuration that could be in effect retains a      *)
(* majority, and a node that missed a change is never left with only an    *)
(* unknown peer.                                                           *)
(*                                                                         *)
(* Not modeled: disks (see Formation), partial replication and failed      *)
(* elections. Unresponsive nodes never return. A crash is equivalent to a  *)
(* pause followed by an election, and one entry represents all of a term's *)
(* ordinary entries.                                                       *)
(*                                                                         *)
(* Code: nodes (members.go, members_reconcile.go, members_checks.go),      *)
(* nodes/group/raftwire (demoted_campaign.go, voters.go), nodes/identity   *)
(* (members.go).                                                           *)
(***************************************************************************)
EXTENDS Naturals, Sequences, FiniteSets

CONSTANTS
    Node,     \* all nodes: 1 to their number
    First,    \* the first voters; node 1 leads them
    Requests, \* operator requests: any of "add", "replace", "promote", "demote", "remove"
    Losses,   \* how many machines are lost
    MaxTerm, MaxLog, Mutant

VARIABLES
    log,      \* by node: its log
    term,     \* by node: its term
    leaders,  \* nodes that are leader in their current term
    kept,     \* the committed log
    lost,     \* the nodes whose machine is lost
    weakened  \* whether a replacement has made the cluster tolerate fewer losses

vars == << log, term, leaders, kept, lost, weakened >>

Nobody == 0

\* A member is a voter, a joining node awaiting promotion, or a replica. It may be replacing another
\* member.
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
(* Peer admission *)

\* The index of the latest membership change.
Change(l) == CHOOSE i \in 1..Len(l) :
    /\ \A j \in i..Len(l) : l[j].members = Members(l)
    /\ i = 1 \/ l[i - 1].members # Members(l)

\* Removed members may still need to vote until their removal is committed.
Known(n) ==
    IF log[n] = << >> THEN {}
    ELSE LET i == Change(log[n])
             committed == i <= Len(kept) /\ kept[i] = log[n][i]
         IN DOMAIN Latest(n) \cup (IF i = 1 \/ committed THEN {} ELSE DOMAIN log[n][i - 1].members)

\* n trusts an unknown member if enough voters confirm it. An empty node may trust a cluster's sole
\* voter.
Enough(n, voices, voters) ==
    /\ 2 * Cardinality(voices \cup ({n} \cap voters)) > Cardinality(voters)
    /\ \/ Cardinality(voices) >= 2
       \/ log[n] = << >> /\ Cardinality(voters) = 1
       \/ Mutant = "trustsOne"

\* The voters whose newer logs include the other node.
Naming(n, other, voters) == {v \in voters \ (lost \cup {n}) :
    /\ other \in DOMAIN Latest(v) /\ Before(log[n], log[v])
    /\ Mutant = "wantsTheSame" => Latest(v) = Latest(other)}

\* Voters known to n confirm the other node's membership. They cannot vouch for themselves, because
\* they may have been removed.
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

\* A non-voter becomes a candidate after denying its vote to a node with a shorter log that still
\* considers it a voter.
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

\* Used to ensure that, after n fails, each node has two peers that can confirm unknown members.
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

\* A leader only changes the membership when its log is fully committed and ends in its own term. A
\* demoted leader has stepped down by then.
MayChange(l) ==
    /\ l \in leaders /\ l \in Voters(Latest(l))
    /\ \/ kept = log[l] /\ LastTerm(kept) = term[l]
       \/ Mutant = "freshLeader" /\ Prefix(kept, log[l]) /\ Members(kept) = Latest(l)
       \/ Mutant = "severalAtOnce"

Request(l, what, members) == what \in Requests /\ MayChange(l) /\ Write(l, members) /\ UNCHANGED weakened

\* No other join or replacement is in progress.
Idle(members, n) == \A m \in DOMAIN members \ {n} : ~members[m].joins /\ members[m].old = Nobody

\* n is being replaced.
Replaced(members, n) == Mutant # "addsTheReplaced" /\ \E m \in DOMAIN members : members[m].old = n

\* The cluster has a quorum without n.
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

\* A leader transfers leadership before being demoted.
Demote(l, n) ==
    /\ n \in DOMAIN Latest(l) \ {l} /\ Latest(l)[n] = Voter /\ Spare(Latest(l), n)
    /\ Request(l, "demote", With(Latest(l), n, Replica))

Remove(l, n) ==
    /\ n \in DOMAIN Latest(l) \ {l}
    /\ Latest(l)[n].votes => Spare(Latest(l), n)
    /\ Request(l, "remove", Without(Latest(l), n))

----------------------------------------------------------------------------
(* Reconciliation *)

HasTheLog(n) == n \notin lost /\ Prefix(kept, log[n])

\* The number of up-to-date voters that the cluster can afford to lose.
Tolerates(members) == {k \in Node : Cardinality({n \in Voters(members) : HasTheLog(n)}) > k + (Cardinality(Voters(members)) \div 2)}

\* before is the configuration without this replacement.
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
(* Invariants *)

\* The quorums for any two electable nodes overlap.
MajoritiesIntersect == \A c, d \in Node : c < d => \A Q \in Quorums(c) : \A R \in Quorums(d) : Q \cap R # {}

\* The newest leader has all committed entries, at their indexes.
CommittedEntriesSurvive == \A l \in leaders : term[l] >= LastTerm(kept) => Prefix(kept, log[l])

\* A removed node can only be a voting leader if a later change added it back.
RemovedNodesAreExcluded == \A l \in leaders :
    term[l] > LastTerm(kept) /\ l \in Voters(Latest(l)) => l \in Voters(Members(kept)) \/ Prefix(kept, log[l])

\* A leader can still be elected after any change or permitted failure.
QuorumRemainsAvailable == \E c \in Node : Quorums(c) # {}

\* An impostor with a non-member's key is never trusted, because no other node confirms its
\* configuration.
Liar == 0
LiarsStayOut == \A n \in Node : log[n] # << >> => ~Enough(n, {Liar}, {Liar, n})

\* A node that missed membership changes still accepts the new leader.
LeadersAreAccepted == \A l \in leaders : \A n \in DOMAIN Members(kept) \ lost :
    LET others == {v \in Voters(Members(kept)) \ {n} : log[v] = kept}
    IN log[l] = kept /\ log[n] # << >> /\ Cardinality(others) >= 2 /\ Majority(others \cup {n}, Members(kept)) => Accepts(n, l)

\* A replacement never reduces the number of up-to-date voters.
ReplacementKeepsFaultTolerance == ~weakened

\* A replacement never removes a node that was added after the replacement was requested.
ReplacedNodeIsNotReadded == \A l \in Node : \A n \in DOMAIN Latest(l) :
    Latest(l)[n].old \in DOMAIN Latest(l) => ~Latest(l)[Latest(l)[n].old].joins

=============================================================================
