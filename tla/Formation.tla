------------------------------ MODULE Formation ------------------------------
(***************************************************************************)
(* Shows that only an operator creates a cluster, and that it does not     *)
(* split when disks are lost, replaced, cloned or rolled back.             *)
(*                                                                         *)
(* All disks exist in the initial state. A replacement is a different disk *)
(* for the same node, while a clone or restored copy is a different disk   *)
(* with the same ID. Each disk has one process, which can crash at any     *)
(* step and have stale information about others. Member lists can overlap  *)
(* and change.                                                             *)
(*                                                                         *)
(* Creation: on an operator's request, a node that has found every listed  *)
(* member empty writes a charter, which lists the IDs of all their disks.  *)
(* The others copy it. A node bootstraps Raft once every member has the    *)
(* same charter.                                                           *)
(*                                                                         *)
(* Restart: a process queries the voters before starting Raft. It abstains *)
(* in the highest term they report, and neither grants nor requests votes  *)
(* for logs that are behind theirs. This keeps the cluster safe if its     *)
(* disk has lost votes or entries.                                         *)
(*                                                                         *)
(* Address change: a process at an address that the log does not have must *)
(* also be accepted by half of the voters, at their stored addresses.      *)
(*                                                                         *)
(* Replacement: the leader demotes the node, admits an empty disk after    *)
(* that change commits, and promotes the node once it has caught up.       *)
(*                                                                         *)
(* Raft is simplified: elections are atomic, and a single entry represents *)
(* all of a term's entries other than membership changes.                  *)
(*                                                                         *)
(* Assumptions: only a minority of disks are copied under their old        *)
(* addresses, and a process whose disk ID is in use elsewhere reaches all  *)
(* other voters before starting. The implementation waits for them and for *)
(* the newest log, but eventually times out so that two of three nodes can *)
(* make progress. Any number of disks can be copied to new addresses, but  *)
(* a copy that reaches any original node also reaches its own original.    *)
(* Without that, copies of two nodes could each pair up with the other     *)
(* original. A disk is only copied to a new address once it has a log.     *)
(*                                                                         *)
(* Not modeled: time, failed elections, snapshots, storing a new address,  *)
(* concurrent replacements, recovery and single-node clusters. The         *)
(* invariants do not rely on these additional checks in the code: nodes    *)
(* track each other's terms and acknowledgments and halt on a stale disk,  *)
(* a node abandons creation if any peer has data, and an empty disk needs  *)
(* a majority to confirm its invitation.                                   *)
(*                                                                         *)
(* Code: nodes/identity, nodes/group/raftwire (members.go, voters.go),     *)
(* nodes (init_cluster.go, members.go, members_reconcile.go).              *)
(***************************************************************************)
EXTENDS Naturals, Sequences, FiniteSets

CONSTANTS
    NodeOf,       \* each disk's node; node n begins with disk n
    MemberLists,  \* the member lists that a process can start with; {} means joining a cluster
    StartFormed,  \* whether the initial disks already form a cluster
    AllowCopies,  \* whether disks are copied
    MovedDisks,   \* the disks that run at an address that the log does not have
    MaxStarts,    \* by disk: the maximum number of process starts
    MaxTerm, MaxLog

VARIABLES
    disk,          \* the contents of each disk
    process,       \* the in-memory state of each disk's process
    \* History:
    elections,     \* the winner of each election
    committedLog,  \* the longest committed log
    staleVoters,   \* the stale disks whose vote or acknowledgment has counted
    initRequests   \* the charters that an operator has requested

vars == << disk, process, elections, committedLog, staleVoters, initRequests >>

\* A disk's ID is its number, unless it is a copy. A charter maps nodes to disk IDs.
Disks == DOMAIN NodeOf
Nodes == {NodeOf[d] : d \in Disks}
NoDisk == 0
NoCharter == << >>
Charters == UNION {[members -> Disks] : members \in SUBSET Nodes}

\* The code identifies a process by a random number, which tells a disk from its copy.
ProcessId(d, startCount) == [disk |-> d, startCount |-> startCount]
NoProcess == ProcessId(NoDisk, 0)
ProcessIds == [disk : Disks \cup {NoDisk}, startCount : Nat]

\* Each entry holds the configuration, which maps nodes to their disk ID and voting status.
Member(id, isVoter) == [id |-> id, isVoter |-> isVoter]
Configs == UNION {[members -> [id : Disks \cup {NoDisk}, isVoter : BOOLEAN]] : members \in SUBSET Nodes}
Terms == 0..MaxTerm
Logs == Seq([term : Terms \ {0}, config : Configs])
NoEntry == [term |-> 0, index |-> 0]

Handshakes == [node : Nodes, id : Disks, charter : Charters, inCluster : BOOLEAN, moved : BOOLEAN]

DiskStates ==
    [id : Disks,
     charter : Charters,
     inCluster : BOOLEAN,           \* whether it has bootstrapped or joined a cluster
     startCount : Nat,
     term : Terms,
     votedTerm : Terms,             \* the last term in which it has voted or must abstain
     log : Logs,
     peers : [Disks -> ProcessIds]] \* by disk ID: the last process that it has accepted

ProcessStates ==
    [state : {"stopped", "waiting", "running"},          \* Raft only runs in the last state
     memberList : SUBSET Nodes,
     handshakes : SUBSET Handshakes,                     \* the last one from each peer
     requiredEntry : [term : Terms, index : 0..MaxLog]]  \* it only votes for logs at least this new

TypeOK ==
    /\ disk \in [Disks -> DiskStates]
    /\ process \in [Disks -> ProcessStates]
    /\ elections \subseteq [leader : ProcessIds, charter : Charters, term : Terms \ {0}]
    /\ committedLog \in Logs
    /\ staleVoters \subseteq Disks
    /\ initRequests \subseteq Charters

EmptyDisk(d) ==
    [id |-> d, charter |-> NoCharter, inCluster |-> FALSE, startCount |-> 0, term |-> 0, votedTerm |-> 0,
     log |-> << >>, peers |-> [id \in Disks |-> NoProcess]]
Stopped == [state |-> "stopped", memberList |-> {}, handshakes |-> {}, requiredEntry |-> NoEntry]

\* The first entry also represents the first leader's initial entry.
InitialLog(charter) == << [term |-> 1, config |-> [n \in DOMAIN charter |-> Member(charter[n], TRUE)]] >>

\* An already formed cluster is led by node 2, which has the vote of node 1.
InitialCharter == [n \in Nodes |-> n]
FormedDisk(d) ==
    [EmptyDisk(d) EXCEPT !.charter = InitialCharter, !.inCluster = TRUE, !.startCount = 1,
                         !.log = InitialLog(InitialCharter),
                         !.term = IF d <= 2 THEN 1 ELSE 0, !.votedTerm = IF d <= 2 THEN 1 ELSE 0]

Init ==
    /\ disk = [d \in Disks |-> IF StartFormed /\ d \in Nodes THEN FormedDisk(d) ELSE EmptyDisk(d)]
    /\ process = [d \in Disks |-> IF StartFormed /\ d \in Nodes THEN [Stopped EXCEPT !.state = "running"] ELSE Stopped]
    /\ elections = IF StartFormed THEN {[leader |-> ProcessId(2, 1), charter |-> InitialCharter, term |-> 1]} ELSE {}
    /\ committedLog = IF StartFormed THEN InitialLog(InitialCharter) ELSE << >>
    /\ staleVoters = {}
    /\ initRequests = IF StartFormed THEN {InitialCharter} ELSE {}

----------------------------------------------------------------------------
(* Logs and configurations *)

LastEntry(log) == IF log = << >> THEN NoEntry ELSE [term |-> log[Len(log)].term, index |-> Len(log)]
IsOlder(a, b) == a.term < b.term \/ (a.term = b.term /\ a.index < b.index)
IsBehind(d, e) == IsOlder(LastEntry(disk[d].log), LastEntry(disk[e].log))
IsPrefix(a, b) == Len(a) <= Len(b) /\ \A i \in 1..Len(a) : a[i] = b[i]

LastConfig(log) == IF log = << >> THEN << >> ELSE log[Len(log)].config
Config(d) == LastConfig(disk[d].log)
CommittedConfig == LastConfig(committedLog)
Lists(config, n, member) == n \in DOMAIN config /\ config[n] = member
Voters(config) == {n \in DOMAIN config : config[n].isVoter}
IsMajority(nodes, config) == 2 * Cardinality(nodes \cap Voters(config)) > Cardinality(Voters(config))

----------------------------------------------------------------------------
(* Processes and handshakes *)

ProcessOf(d) == ProcessId(d, disk[d].startCount)
IsUp(d) == process[d].state # "stopped"
IsRunning(d) == process[d].state = "running"
IsLeader(d) == IsRunning(d) /\ \E x \in elections : x.leader = ProcessOf(d) /\ x.term = disk[d].term

\* The code's cluster ID is a hash of the charter.
SameCluster(charterA, charterB) == charterA = charterB

\* e has accepted a later process with d's disk ID, or a different one with the same start count.
IsSuperseded(d, e) ==
    LET last == disk[e].peers[disk[d].id]
    IN  last.startCount >= disk[d].startCount /\ last # ProcessOf(d)

\* e's configuration admits the empty disk d. A voter without a disk ID may have voted with another disk.
EmptyDiskMayJoin(d, e) ==
    /\ NodeOf[d] \in DOMAIN Config(e)
    /\ Config(e)[NodeOf[d]].id = disk[d].id \/ Config(e)[NodeOf[d]] = Member(NoDisk, FALSE)

HasOtherDisk(config, d) == NodeOf[d] \in DOMAIN config /\ config[NodeOf[d]].id \notin {disk[d].id, NoDisk}

\* If d has data, the newer configuration decides whether another disk has replaced it.
Rejects(e, d) ==
    \/ ~SameCluster(disk[d].charter, disk[e].charter)
    \/ IsSuperseded(d, e)
    \/ disk[d].log = << >> /\ ~EmptyDiskMayJoin(d, e)
    \/ disk[d].log # << >> /\ IsBehind(d, e) /\ HasOtherDisk(Config(e), d)

AcceptEachOther(a, b) == NodeOf[a] # NodeOf[b] /\ ~Rejects(a, b) /\ ~Rejects(b, a)

Handshake(d) ==
    [node |-> NodeOf[d], id |-> disk[d].id, charter |-> disk[d].charter, inCluster |-> disk[d].inCluster,
     moved |-> d \in MovedDisks]
Senders(handshakes) == {h.node : h \in handshakes}

\* The handshakes that d has after it receives one from e.
HandshakesWith(d, e) == {h \in process[d].handshakes : h.node # NodeOf[e]} \cup {Handshake(e)}

\* A process starts, after any previous one has crashed. A charter takes precedence over the list.
Start(d, list) ==
    LET charter == disk[d].charter
        memberList == CASE disk[d].inCluster -> {}
                        [] ~disk[d].inCluster /\ charter # NoCharter -> DOMAIN charter
                        [] OTHER -> list
    IN  /\ disk[d].startCount < MaxStarts[d]
        /\ list = {} \/ NodeOf[d] \in list
        /\ disk' = [disk EXCEPT ![d].startCount = @ + 1]
        /\ process' = [process EXCEPT ![d] = [Stopped EXCEPT !.state = "waiting", !.memberList = memberList]]
        /\ UNCHANGED << elections, committedLog, staleVoters, initRequests >>

----------------------------------------------------------------------------
(* Creating and joining a cluster: d is a waiting process *)

OtherMembers(d) == process[d].memberList \ {NodeOf[d]}

\* d receives a handshake from e, which has the same member list, or a charter for it.
ReceiveHandshake(d, e) ==
    /\ ~disk[d].inCluster
    /\ IsUp(e) /\ NodeOf[e] \in OtherMembers(d)
    /\ IF disk[e].charter = NoCharter
       THEN process[e].memberList = process[d].memberList /\ disk[d].charter = NoCharter
       ELSE DOMAIN disk[e].charter = process[d].memberList
    /\ process' = [process EXCEPT ![d].handshakes = HandshakesWith(d, e)]
    /\ UNCHANGED << disk, elections, committedLog, staleVoters, initRequests >>

ProposedCharter(d) ==
    [n \in process[d].memberList |->
        IF n = NodeOf[d] THEN disk[d].id ELSE (CHOOSE h \in process[d].handshakes : h.node = n).id]

\* An established member has already seen the charter on d. If d no longer has it, the disk is stale
\* and must not join.
WriteCharter(d) ==
    /\ disk[d].charter = NoCharter /\ process[d].memberList # {}
    /\ Senders(process[d].handshakes) = OtherMembers(d)
    /\ \A h \in process[d].handshakes :
          ~h.inCluster /\ (h.charter = NoCharter \/ SameCluster(h.charter, ProposedCharter(d)))
    /\ disk' = [disk EXCEPT ![d].charter = ProposedCharter(d)]
    /\ process' = [process EXCEPT ![d].handshakes = {h \in @ : h.charter # NoCharter}]
    /\ UNCHANGED << elections, committedLog, staleVoters >>

\* An operator runs `lockstep init`, which may happen at any time and on any number of nodes.
InitCluster(d) ==
    /\ WriteCharter(d)
    /\ initRequests' = initRequests \cup {ProposedCharter(d)}

\* Without an operator, d only writes a charter that another member has.
CopyCharter(d) ==
    /\ \E h \in process[d].handshakes : h.charter # NoCharter
    /\ WriteCharter(d)
    /\ UNCHANGED initRequests

\* Confirmation from one established member is enough, because it has checked all the others. Some
\* of them may have failed since.
Bootstrap(d) ==
    LET agreeing == {h \in process[d].handshakes : SameCluster(h.charter, disk[d].charter)}
    IN  /\ disk[d].charter # NoCharter /\ ~disk[d].inCluster
        /\ \/ Senders(agreeing) = OtherMembers(d)
           \/ \E h \in agreeing : h.inCluster
        /\ disk' = [disk EXCEPT ![d].inCluster = TRUE, ![d].log = InitialLog(disk[d].charter)]
        /\ process' = [process EXCEPT ![d].handshakes = {}, ![d].memberList = {}]
        /\ UNCHANGED << elections, committedLog, staleVoters, initRequests >>

\* An empty disk joins a cluster that has committed a change which admits it.
Join(d, e) ==
    /\ disk[d].charter = NoCharter
    /\ IsRunning(e) /\ EmptyDiskMayJoin(d, e)
    /\ IsPrefix(disk[e].log, committedLog)
    /\ disk' = [disk EXCEPT ![d].inCluster = TRUE, ![d].charter = disk[e].charter]
    /\ process' = [process EXCEPT ![d].handshakes = {}, ![d].memberList = {}]
    /\ UNCHANGED << elections, committedLog, staleVoters, initRequests >>

----------------------------------------------------------------------------
(* Restarting: d is a waiting process *)

HasDuplicate(d) == \E e \in Disks \ {d} : disk[e].id = disk[d].id /\ IsUp(e)

CoversAllVoters(d, handshakes) ==
    \A n \in Voters(CommittedConfig) \ {NodeOf[d]} : \E h \in handshakes : h.node = n /\ h.id = CommittedConfig[n].id

ConfirmsAddress(d, handshakes) ==
    LET unmoved == Senders({h \in handshakes : ~h.moved})
    IN  2 * Cardinality(unmoved \cap Voters(Config(d))) >= Cardinality(Voters(Config(d)))

\* With e's handshake, d has reached a majority of the latest known voters, including itself. The
\* second conjunct is an assumption (see the header).
MayStartRaft(d, e) ==
    LET handshakes == HandshakesWith(d, e)
        config == IF IsBehind(d, e) THEN Config(e) ELSE Config(d)
    IN  /\ disk[d].log = << >> \/ IsMajority({NodeOf[d]} \cup Senders(handshakes), config)
        /\ (HasDuplicate(d) /\ d \notin MovedDisks) => CoversAllVoters(d, handshakes)
        /\ d \in MovedDisks => ConfirmsAddress(d, handshakes)

\* e accepts d's process and reports its term and last entry. d starts Raft once it has enough reports.
Rejoin(d, e) ==
    LET reported == LastEntry(disk[e].log)
        newest == IF IsOlder(process[d].requiredEntry, reported) THEN reported ELSE process[d].requiredEntry
        term == IF disk[d].term < disk[e].term THEN disk[e].term ELSE disk[d].term
    IN  /\ disk[d].inCluster
        /\ IsUp(e) /\ AcceptEachOther(d, e)
        /\ (d \in MovedDisks /\ e \notin MovedDisks) => ~HasDuplicate(d)  \* d would find its original, and halt
        /\ Handshake(e) \notin process[d].handshakes
        /\ disk' = [disk EXCEPT ![e].peers[disk[d].id] = ProcessOf(d), ![d].term = term, ![d].votedTerm = term]
        /\ process' = [process EXCEPT
              ![d].state = IF MayStartRaft(d, e) THEN "running" ELSE "waiting",
              ![d].handshakes = IF MayStartRaft(d, e) THEN {} ELSE HandshakesWith(d, e),
              ![d].requiredEntry = IF IsOlder(LastEntry(disk[d].log), newest) THEN newest ELSE NoEntry]
        /\ UNCHANGED << elections, committedLog, staleVoters, initRequests >>

----------------------------------------------------------------------------
(* Raft *)

CanConnect(d, e) == IsRunning(d) /\ IsRunning(e) /\ AcceptEachOther(d, e)

\* Another disk has replaced d, or a newer process runs with d's disk ID.
IsStale(config, d) ==
    \/ HasOtherDisk(config, d)
    \/ \E e \in Disks \ {d} : disk[e].id = disk[d].id /\ IsRunning(e) /\ disk[e].startCount > disk[d].startCount

\* The first term in which all members of Q can vote for c.
ElectionTerm(c, Q) ==
    LET lowerBounds == {disk[c].term + 1} \cup {disk[q].term : q \in Q} \cup {disk[q].votedTerm + 1 : q \in Q}
    IN  CHOOSE t \in lowerBounds : \A u \in lowerBounds : u <= t

\* Q elects c, which is a member of Q.
Elect(c, Q) ==
    /\ c \in Q /\ IsRunning(c)
    /\ Cardinality(Q) = 1 + (Cardinality(Voters(Config(c))) \div 2)
    /\ \A q \in Q : /\ NodeOf[q] \in Voters(Config(c))
                    /\ q # c => (CanConnect(c, q) /\ ~IsBehind(c, q))
                    /\ ~IsOlder(LastEntry(disk[c].log), process[q].requiredEntry)
    /\ LET t == ElectionTerm(c, Q)
       IN  /\ t <= MaxTerm
           /\ disk' = [d \in Disks |-> IF d \in Q THEN [disk[d] EXCEPT !.term = t, !.votedTerm = t] ELSE disk[d]]
           /\ elections' = elections \cup {[leader |-> ProcessOf(c), charter |-> disk[c].charter, term |-> t]}
    /\ staleVoters' = staleVoters \cup {q \in Q : IsStale(Config(c), q)}
    /\ UNCHANGED << process, committedLog, initRequests >>

AppendEntry(l, config) ==
    /\ Len(disk[l].log) < MaxLog
    /\ disk' = [disk EXCEPT ![l].log = Append(@, [term |-> disk[l].term, config |-> config])]
    /\ UNCHANGED << process, elections, committedLog, staleVoters, initRequests >>

\* The first entry of a term represents all its other entries.
Propose(l) == LastEntry(disk[l].log).term < disk[l].term /\ AppendEntry(l, Config(l))

\* q receives the leader's log up to an index.
Replicate(l, q, index) ==
    LET log == [i \in 1..index |-> disk[l].log[i]]
        storedOn == {NodeOf[q]} \cup {NodeOf[d] : d \in {e \in Disks : IsPrefix(log, disk[e].log)}}
        commits == log[index].term = disk[l].term /\ IsMajority(storedOn, Config(l)) /\ ~IsPrefix(log, committedLog)
    IN  /\ CanConnect(l, q) /\ NodeOf[q] \in DOMAIN Config(l)
        /\ disk[q].term <= disk[l].term /\ ~IsPrefix(log, disk[q].log)
        /\ disk' = [disk EXCEPT ![q].log = log, ![q].term = disk[l].term]
        /\ process' = [process EXCEPT ![q].requiredEntry = IF IsOlder(LastEntry(log), @) THEN @ ELSE NoEntry]
        /\ committedLog' = IF commits THEN log ELSE committedLog
        /\ staleVoters' = IF commits /\ NodeOf[q] \in Voters(Config(l)) /\ IsStale(Config(l), q)
                          THEN staleVoters \cup {q} ELSE staleVoters
        /\ UNCHANGED << elections, initRequests >>

----------------------------------------------------------------------------
(* Replacing a disk: l is a leader *)

\* A leader only changes the membership when its log is fully committed and ends in its own term.
PutMember(l, n, member) ==
    /\ committedLog = disk[l].log /\ LastEntry(committedLog).term = disk[l].term
    /\ AppendEntry(l, [Config(l) EXCEPT ![n] = member])

\* An operator's request clears the node's disk ID. The leader performs the remaining steps.
Replace(l, n) ==
    /\ n \in DOMAIN Config(l) \ {NodeOf[l]}
    /\ \A m \in DOMAIN Config(l) : Config(l)[m].isVoter /\ Config(l)[m].id # NoDisk
    /\ PutMember(l, n, Member(NoDisk, TRUE))

\* The disk that was being replaced has won an election, so it must have its data.
KeepAsVoter(l) ==
    /\ Lists(Config(l), NodeOf[l], Member(NoDisk, TRUE))
    /\ PutMember(l, NodeOf[l], Member(disk[l].id, TRUE))

Demote(l, n) ==
    /\ n # NodeOf[l] /\ Lists(Config(l), n, Member(NoDisk, TRUE))
    /\ PutMember(l, n, Member(NoDisk, FALSE))

RegisterDisk(l, d) ==
    /\ Lists(Config(l), NodeOf[d], Member(NoDisk, FALSE)) /\ CanConnect(l, d)
    /\ PutMember(l, NodeOf[d], Member(disk[d].id, FALSE))

Promote(l, d) ==
    /\ Lists(Config(l), NodeOf[d], Member(disk[d].id, FALSE)) /\ CanConnect(l, d)
    /\ disk[d].log = disk[l].log
    /\ PutMember(l, NodeOf[d], Member(disk[d].id, TRUE))

----------------------------------------------------------------------------
(* Copying and moving a disk *)

Copies == {d \in Disks : disk[d].id # d}

\* A copy has the current contents of the disk, or those from before the disk belonged to the
\* cluster. Only a disk with a log can have moved.
Copy(d, e) ==
    /\ AllowCopies /\ NodeOf[d] = NodeOf[e]
    /\ IsUp(d) /\ disk[e] = EmptyDisk(e)
    /\ 2 * Cardinality({NodeOf[c] : c \in (Copies \cup {e}) \ MovedDisks}) < Cardinality(Nodes)
    /\ \E contents \in {disk[d], EmptyDisk(d), [EmptyDisk(d) EXCEPT !.charter = disk[d].charter]} :
          /\ e \in MovedDisks => contents = disk[d]
          /\ disk' = [disk EXCEPT ![e] = contents]
    /\ UNCHANGED << process, elections, committedLog, staleVoters, initRequests >>

\* A node is stopped so that a copy of its disk, which may be stale, can run at a new address.
Stop(d) ==
    /\ IsUp(d) /\ d \notin MovedDisks /\ disk[d].id \in {disk[e].id : e \in MovedDisks}
    /\ process' = [process EXCEPT ![d] = Stopped]
    /\ UNCHANGED << disk, elections, committedLog, staleVoters, initRequests >>

Leaders == {d \in Disks : IsLeader(d)}
Waiting == {d \in Disks : process[d].state = "waiting"}

Next ==
    \/ \E d \in Disks, list \in MemberLists : Start(d, list)
    \/ \E d \in Waiting, e \in Disks : ReceiveHandshake(d, e)
    \/ \E d \in Waiting : InitCluster(d)
    \/ \E d \in Waiting : CopyCharter(d)
    \/ \E d \in Waiting : Bootstrap(d)
    \/ \E d \in Waiting, e \in Disks : Join(d, e)
    \/ \E d \in Waiting, e \in Disks : Rejoin(d, e)
    \/ \E c \in Disks, Q \in SUBSET Disks : Elect(c, Q)
    \/ \E l \in Leaders : Propose(l)
    \/ \E l \in Leaders, q \in Disks : \E index \in 1..Len(disk[l].log) : Replicate(l, q, index)
    \/ \E l \in Leaders, n \in Nodes : Replace(l, n)
    \/ \E l \in Leaders : KeepAsVoter(l)
    \/ \E l \in Leaders, n \in Nodes : Demote(l, n)
    \/ \E l \in Leaders, d \in Disks : RegisterDisk(l, d)
    \/ \E l \in Leaders, d \in Disks : Promote(l, d)
    \/ \E d, e \in Disks : Copy(d, e)
    \/ \E d \in Disks : Stop(d)

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* Values for NodeOf and MaxStarts: a configuration cannot contain a sequence *)

Nodes12 == <<1, 2>>
Nodes122 == <<1, 2, 2>>
Nodes1231 == <<1, 2, 3, 1>>
Nodes12312 == <<1, 2, 3, 1, 2>>
Nodes1234 == <<1, 2, 3, 4>>
Starts111 == <<1, 1, 1>>
Starts1111 == <<1, 1, 1, 1>>
Starts11122 == <<1, 1, 1, 2, 2>>
Starts1112 == <<1, 1, 1, 2>>
Starts1121 == <<1, 1, 2, 1>>
Starts1212 == <<1, 2, 1, 2>>
Starts21 == <<2, 1>>
Starts2111 == <<2, 1, 1, 1>>
Starts22222 == <<2, 2, 2, 2, 2>>

----------------------------------------------------------------------------
(* Invariants *)

\* Every cluster consists of exactly the disks that an operator's request covered.
CreatedByOperator == \A d \in Disks : disk[d].inCluster => \E c \in initRequests : SameCluster(c, disk[d].charter)

\* Two different running clusters have no disk in common.
CharterDisks(d) == {disk[d].charter[n] : n \in DOMAIN disk[d].charter}
DiskBelongsToOneCluster == \A d, e \in Disks :
    (IsRunning(d) /\ IsRunning(e) /\ ~SameCluster(disk[d].charter, disk[e].charter))
        => CharterDisks(d) \cap CharterDisks(e) = {}

\* All logs of a cluster begin with the same configuration.
InitialMembersAgree == \A d, e \in Disks :
    (IsRunning(d) /\ IsRunning(e) /\ SameCluster(disk[d].charter, disk[e].charter))
        => (disk[d].log = << >> \/ disk[e].log = << >> \/ disk[d].log[1] = disk[e].log[1])

OneLeaderPerTerm == \A a, b \in elections : (a.charter = b.charter /\ a.term = b.term) => a = b

\* Every leader has all previously committed entries, at their indexes.
CommittedEntriesSurvive ==
    \A l \in Leaders : disk[l].term >= LastEntry(committedLog).term => IsPrefix(committedLog, disk[l].log)

\* The vote or acknowledgment of a replaced or superseded disk never counts.
StaleDisksAreRejected == staleVoters = {}

\* Voters whose disks were never copied do not reject each other.
IsIntact(d) ==
    /\ IsUp(d) /\ disk[d].inCluster /\ ~HasDuplicate(d)
    /\ Lists(CommittedConfig, NodeOf[d], Member(disk[d].id, TRUE))
IntactDisksAreAccepted == \A d, e \in Disks : (IsIntact(d) /\ IsIntact(e)) => ~Rejects(e, d)

=============================================================================
