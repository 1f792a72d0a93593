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
(* Not modeled: disks (see Formation), addresses, partial replication,     *)
(* pre-votes, failed elections and retried requests. Failed nodes never    *)
(* return, and the leader knows which nodes have failed. A crash is        *)
(* equivalent to a pause followed by an election, and so is a leadership   *)
(* transfer. One entry represents all of a term's ordinary entries.        *)
(*                                                                         *)
(* Code: nodes (members.go, members_reconcile.go, members_checks.go),      *)
(* nodes/group/raftwire (demoted_campaign.go, voters.go), nodes/identity   *)
(* (members.go).                                                           *)
(***************************************************************************)
EXTENDS Naturals, Sequences, FiniteSets

CONSTANTS
    Node,           \* all nodes, numbered from 1
    InitialVoters,  \* node 1 is their leader
    Requests,       \* operator requests: any of "add", "replace", "promote", "demote", "remove"
    MaxFailures, MaxTerm, MaxLog

VARIABLES
    log,              \* each node's log; every entry holds the configuration
    term,             \* each node's term
    leaders,          \* the nodes that are leader in their current term
    failed,           \* the nodes that were permanently lost, with their disks
    committedLog,     \* the longest committed log
    toleranceReduced  \* history: whether a reconciliation step has reduced fault tolerance

vars == << log, term, leaders, failed, committedLog, toleranceReduced >>

NoNode == 0

\* A member is a voter, a joining node awaiting promotion, or a replica. It may be replacing another
\* member.
Voter == [isVoter |-> TRUE, isJoining |-> FALSE, replaces |-> NoNode]
Joining(old) == [isVoter |-> FALSE, isJoining |-> TRUE, replaces |-> old]
Replica == [isVoter |-> FALSE, isJoining |-> FALSE, replaces |-> NoNode]

MemberStates ==
    {Replica} \cup {Joining(old) : old \in Node \cup {NoNode}}
              \cup {[Voter EXCEPT !.replaces = old] : old \in Node \cup {NoNode}}
Configs == UNION {[members -> MemberStates] : members \in SUBSET Node}
Logs == Seq([term : 1..MaxTerm, config : Configs])

TypeOK ==
    /\ log \in [Node -> Logs]
    /\ term \in [Node -> 0..MaxTerm]
    /\ failed \subseteq Node
    /\ leaders \subseteq Node \ failed
    /\ committedLog \in Logs
    /\ toleranceReduced \in BOOLEAN

InitialLog == << [term |-> 1, config |-> [n \in InitialVoters |-> Voter]] >>

Init ==
    /\ log = [n \in Node |-> IF n \in InitialVoters THEN InitialLog ELSE << >>]
    /\ term = [n \in Node |-> IF n \in InitialVoters THEN 1 ELSE 0]
    /\ leaders = {1}
    /\ failed = {}
    /\ committedLog = InitialLog
    /\ toleranceReduced = FALSE

----------------------------------------------------------------------------
(* Logs and configurations *)

LastTerm(l) == IF l = << >> THEN 0 ELSE l[Len(l)].term
IsOlder(a, b) == LastTerm(a) < LastTerm(b) \/ (LastTerm(a) = LastTerm(b) /\ Len(a) < Len(b))
IsPrefix(a, b) == Len(a) <= Len(b) /\ \A i \in 1..Len(a) : a[i] = b[i]

LastConfig(l) == IF l = << >> THEN << >> ELSE l[Len(l)].config
Config(n) == LastConfig(log[n])
CommittedConfig == LastConfig(committedLog)
Voters(config) == {n \in DOMAIN config : config[n].isVoter}
IsMajority(nodes, voters) == 2 * Cardinality(nodes \cap voters) > Cardinality(voters)
With(config, n, member) == [m \in DOMAIN config \cup {n} |-> IF m = n THEN member ELSE config[m]]
Without(config, n) == [m \in DOMAIN config \ {n} |-> config[m]]
Alive == Node \ failed

----------------------------------------------------------------------------
(* Peer admission *)

\* The index of the latest membership change.
ConfigIndex(l) == CHOOSE i \in 1..Len(l) :
    /\ \A j \in i..Len(l) : l[j].config = LastConfig(l)
    /\ i = 1 \/ l[i - 1].config # LastConfig(l)

\* Removed members may still need to vote until their removal is committed.
KnownMembers(n) ==
    IF log[n] = << >> THEN {}
    ELSE LET i == ConfigIndex(log[n])
             isCommitted == i <= Len(committedLog) /\ committedLog[i] = log[n][i]
         IN  DOMAIN Config(n) \cup (IF i = 1 \/ isCommitted THEN {} ELSE DOMAIN log[n][i - 1].config)

\* The voters whose logs are newer than n's and list the peer.
Witnesses(n, peer, voters) ==
    {v \in (voters \cap Alive) \ {n} : peer \in DOMAIN Config(v) /\ IsOlder(log[n], log[v])}

\* The peer chooses these voters, so one witness is not enough. Only an empty node may trust a
\* cluster's sole voter.
HasEnoughWitnesses(n, witnesses, voters) ==
    /\ IsMajority(witnesses \cup {n}, voters)
    /\ \/ Cardinality(witnesses) >= 2
       \/ log[n] = << >> /\ Cardinality(voters) = 1

IsConfirmedByPeerVoters(n, peer) ==
    LET voters == Voters(Config(peer))
    IN  HasEnoughWitnesses(n, Witnesses(n, peer, voters), voters)

\* A node in n's configuration cannot confirm its own membership, because it may have been removed.
IsConfirmedByOwnVoters(n, peer) ==
    LET voters == Voters(Config(n))
        witnesses == Witnesses(n, peer, voters)
    IN  peer \notin DOMAIN Config(n) /\ witnesses # {} /\ IsMajority(witnesses \cup {n}, voters)

Accepts(n, peer) ==
    \/ peer \in KnownMembers(n)
    \/ /\ {n, peer} \subseteq DOMAIN Config(peer)
       /\ IsConfirmedByOwnVoters(n, peer) \/ IsConfirmedByPeerVoters(n, peer)

CanConnect(a, b) == a = b \/ (Accepts(a, b) /\ Accepts(b, a))

----------------------------------------------------------------------------
(* Raft *)

\* The nodes that would vote for c. They compare logs, and do not require c to be a voter (U12).
Supporters(c) == {q \in Voters(Config(c)) \cap Alive : ~IsOlder(log[c], log[q]) /\ CanConnect(c, q)}

\* A non-voter becomes a candidate after denying its vote to a node with a shorter log that still
\* considers it a voter (U14).
MayCampaign(c) ==
    /\ c \in Alive
    /\ \/ c \in Voters(Config(c))
       \/ \E n \in Alive : c \in Voters(Config(n)) /\ IsOlder(log[n], log[c])

QuorumSize(config) == 1 + (Cardinality(Voters(config)) \div 2)

\* The smallest majorities that can elect c. A voter votes for itself.
Quorums(c) ==
    IF MayCampaign(c)
    THEN {Q \in SUBSET Supporters(c) : Cardinality(Q) = QuorumSize(Config(c)) /\ (c \in Voters(Config(c)) => c \in Q)}
    ELSE {}

\* Q elects c in a term that is new to all of them. A leader's first entry represents all the entries
\* of its term that do not change the members.
Elect(c, Q) ==
    LET t == 1 + (CHOOSE u \in {term[n] : n \in Q \cup {c}} : \A n \in Q \cup {c} : term[n] <= u)
    IN  /\ t <= MaxTerm /\ Len(log[c]) < MaxLog
        /\ term' = [n \in Node |-> IF n \in Q \cup {c} THEN t ELSE term[n]]
        /\ leaders' = (leaders \ Q) \cup {c}
        /\ log' = [log EXCEPT ![c] = Append(@, [term |-> t, config |-> Config(c)])]
        /\ committedLog' = IF Voters(Config(c)) = {c} THEN log'[c] ELSE committedLog
        /\ UNCHANGED << failed, toleranceReduced >>

\* q receives the leader's whole log.
Replicate(l, q) ==
    LET storedOn == {q} \cup {n \in Node : IsPrefix(log[l], log[n])}
        commits == /\ LastTerm(log[l]) = term[l] /\ IsMajority(storedOn, Voters(Config(l)))
                   /\ ~IsPrefix(log[l], committedLog)
    IN  /\ q \in (DOMAIN Config(l)) \cap Alive
        /\ term[q] <= term[l] /\ log[q] # log[l] /\ CanConnect(l, q)
        /\ log' = [log EXCEPT ![q] = log[l]]
        /\ term' = [term EXCEPT ![q] = term[l]]
        /\ leaders' = leaders \ {q}
        /\ committedLog' = IF commits THEN log[l] ELSE committedLog
        /\ UNCHANGED << failed, toleranceReduced >>

\* Without n, a voter would have fewer than two witnesses for a peer that it does not know.
IsNeededAsWitness(n) == \E v, peer \in Alive \ {n} :
    /\ v \in Voters(Config(peer)) /\ peer \notin KnownMembers(v)
    /\ Cardinality((Voters(Config(peer)) \cap Alive) \ {n, v}) < 2

\* The guards are the assumptions in the header. The configurations that may be in effect are the
\* committed one and all later ones.
Fail(n) ==
    /\ n \in Alive /\ Cardinality(failed) < MaxFailures
    /\ IsMajority(Alive \ {n}, Voters(CommittedConfig))
    /\ \A m \in Alive : ~IsOlder(log[m], committedLog) => IsMajority(Alive \ {n}, Voters(Config(m)))
    /\ ~IsNeededAsWitness(n)
    /\ failed' = failed \cup {n}
    /\ leaders' = leaders \ {n}
    /\ log' = [log EXCEPT ![n] = << >>]
    /\ term' = [term EXCEPT ![n] = 0]
    /\ UNCHANGED << committedLog, toleranceReduced >>

\* A leader only changes the membership when its log is fully committed and ends in its own term. A
\* demoted leader has stepped down by then.
ChangeConfig(l, config) ==
    /\ l \in Voters(Config(l))
    /\ committedLog = log[l] /\ LastTerm(committedLog) = term[l]
    /\ Len(log[l]) < MaxLog
    /\ log' = [log EXCEPT ![l] = Append(@, [term |-> term[l], config |-> config])]
    /\ committedLog' = IF Voters(config) = {l} THEN log'[l] ELSE committedLog
    /\ UNCHANGED << term, leaders, failed >>

----------------------------------------------------------------------------
(* Operator requests to leader l *)

ExecuteRequest(l, kind, config) == kind \in Requests /\ ChangeConfig(l, config) /\ UNCHANGED toleranceReduced

IsOtherChangePending(config, n) == \E m \in DOMAIN config \ {n} : config[m].isJoining \/ config[m].replaces # NoNode
IsBeingReplaced(config, n) == \E m \in DOMAIN config : config[m].replaces = n
HasQuorumWithout(config, n) == IsMajority(Alive, Voters(config) \ {n})
IsVoterRemovable(config, n) == HasQuorumWithout(config, n) /\ (n \in failed \/ ~IsOtherChangePending(config, n))

\* Adding a replica has the same result as this action followed by Demote.
Add(l, n) ==
    /\ n \in Alive \ DOMAIN Config(l)
    /\ ~IsBeingReplaced(Config(l), n)
    /\ ExecuteRequest(l, "add", With(Config(l), n, Joining(NoNode)))

Replace(l, old, n) ==
    /\ old \in Voters(Config(l)) /\ n \in Alive \ Voters(Config(l))
    /\ ~IsOtherChangePending(Config(l), n)
    /\ ExecuteRequest(l, "replace", With(Config(l), n, Joining(old)))

Promote(l, n) ==
    /\ n \in DOMAIN Config(l) /\ Config(l)[n] = Replica
    /\ ~IsBeingReplaced(Config(l), n)
    /\ ExecuteRequest(l, "promote", With(Config(l), n, Joining(NoNode)))

\* Demoting a joining member cancels its promotion. A leader transfers leadership before it is
\* demoted or removed.
Demote(l, n) ==
    /\ n \in DOMAIN Config(l) \ {l}
    /\ \/ Config(l)[n] = Voter /\ IsVoterRemovable(Config(l), n)
       \/ Config(l)[n].isJoining
    /\ ExecuteRequest(l, "demote", With(Config(l), n, Replica))

Remove(l, n) ==
    /\ n \in DOMAIN Config(l) \ {l}
    /\ Config(l)[n].isVoter => IsVoterRemovable(Config(l), n)
    /\ ExecuteRequest(l, "remove", Without(Config(l), n))

----------------------------------------------------------------------------
(* Reconciliation: leader l completes a request *)

IsCaughtUp(n) == n \in Alive /\ IsPrefix(committedLog, log[n])

\* The number of up-to-date voters that the cluster can afford to lose.
FaultTolerance(config) ==
    LET caughtUp == Cardinality({n \in Voters(config) : IsCaughtUp(n)})
    IN  IF caughtUp > QuorumSize(config) THEN caughtUp - QuorumSize(config) ELSE 0

\* Changes the configuration, and compares its fault tolerance with that of baseline.
Reconcile(l, baseline, config) ==
    /\ ChangeConfig(l, config)
    /\ toleranceReduced' = (toleranceReduced \/ FaultTolerance(config) < FaultTolerance(baseline))

ReplacesFailedVoter(config, n) == config[n].replaces \in Voters(config) \cap failed

PromoteJoiningMember(l, n) ==
    LET config == Config(l)
    IN  /\ n \in (DOMAIN config) \cap Alive
        /\ config[n].isJoining /\ IsCaughtUp(n)
        /\ ~ReplacesFailedVoter(config, n)
        /\ Reconcile(l, config, With(config, n, [config[n] EXCEPT !.isVoter = TRUE, !.isJoining = FALSE]))

\* Removes the member that n replaces. The baseline is the configuration before n's promotion.
RemoveReplacedVoter(l, n) ==
    /\ n \in (DOMAIN Config(l)) \cap Alive
    /\ LET config == Config(l)
           old == config[n].replaces
       IN  /\ old \in DOMAIN config \ {l}
           /\ IsCaughtUp(n) /\ HasQuorumWithout(config, old)
           /\ config[n].isVoter \/ ReplacesFailedVoter(config, n)
           /\ Reconcile(l, With(config, n, Joining(old)), Without(config, old))

FinishReplacement(l, n) ==
    /\ n \in Voters(Config(l)) /\ Config(l)[n].replaces \in Node \ DOMAIN Config(l)
    /\ Reconcile(l, Config(l), With(Config(l), n, Voter))

Next ==
    \/ \E c \in Node : \E Q \in Quorums(c) : Elect(c, Q)
    \/ \E l \in leaders, q \in Node : Replicate(l, q)
    \/ \E n \in Node : Fail(n)
    \/ \E l \in leaders, n \in Node : Add(l, n)
    \/ \E l \in leaders, old \in Node, n \in Node : Replace(l, old, n)
    \/ \E l \in leaders, n \in Node : Promote(l, n)
    \/ \E l \in leaders, n \in Node : Demote(l, n)
    \/ \E l \in leaders, n \in Node : Remove(l, n)
    \/ \E l \in leaders, n \in Node : PromoteJoiningMember(l, n)
    \/ \E l \in leaders, n \in Node : RemoveReplacedVoter(l, n)
    \/ \E l \in leaders, n \in Node : FinishReplacement(l, n)

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* Invariants *)

\* The quorums for any two electable nodes overlap.
MajoritiesIntersect == \A c, d \in Node : c < d => \A Q \in Quorums(c) : \A R \in Quorums(d) : Q \cap R # {}

\* The newest leader has all committed entries, at their indexes.
CommittedEntriesSurvive == \A l \in leaders : term[l] >= LastTerm(committedLog) => IsPrefix(committedLog, log[l])

\* A removed node can only be a voting leader if a later change added it back.
RemovedNodesAreExcluded == \A l \in leaders :
    (term[l] > LastTerm(committedLog) /\ l \in Voters(Config(l)))
        => (l \in Voters(CommittedConfig) \/ IsPrefix(committedLog, log[l]))

\* A leader can still be elected after any change or permitted failure.
QuorumRemainsAvailable == \E c \in Node : Quorums(c) # {}

\* A peer with a non-member's key can claim that it and n are the only voters, and be its own
\* witness. A node that has data never accepts this claim.
Impostor == Cardinality(Node) + 1
ImpostorsAreRejected == \A n \in Node : log[n] # << >> => ~HasEnoughWitnesses(n, {Impostor}, {Impostor, n})

\* A node that missed membership changes still accepts the new leader.
LeadersAreAccepted == \A l \in leaders, n \in (DOMAIN CommittedConfig) \cap Alive :
    LET upToDate == {v \in Voters(CommittedConfig) \ {n} : log[v] = committedLog}
    IN  (/\ log[l] = committedLog /\ log[n] # << >>
         /\ Cardinality(upToDate) >= 2 /\ IsMajority(upToDate \cup {n}, Voters(CommittedConfig)))
            => Accepts(n, l)

\* A replacement never reduces the number of failures that the cluster tolerates.
ReplacementKeepsFaultTolerance == ~toleranceReduced

\* A replacement never removes a node that was added after the replacement was requested.
ReplacedNodeIsNotReadded == \A l \in Node : \A n \in DOMAIN Config(l) :
    LET old == Config(l)[n].replaces
    IN  old \in DOMAIN Config(l) => ~Config(l)[old].isJoining

=============================================================================
