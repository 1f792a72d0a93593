------------------------------ MODULE Formation ------------------------------
(***************************************************************************)
(* Shows that only an operator creates a cluster, and that it does not     *)
(* split when disks are lost, replaced, cloned or rolled back.             *)
(*                                                                         *)
(* All disks exist in the initial state. A replacement is a different disk *)
(* for the same node, while a clone or restored copy is a different disk   *)
(* with the same ID. Processes can crash at any step and have stale        *)
(* information about each other. Member lists can overlap and change.      *)
(*                                                                         *)
(* Creation: on an operator's request, a node that has found every listed  *)
(* member empty writes a charter that lists all their disks. The others    *)
(* copy it. A node joins the cluster once every member has the same        *)
(* charter.                                                                *)
(*                                                                         *)
(* Restart: a process queries the voters before starting Raft. It abstains *)
(* in the highest term they report, and neither grants nor requests votes  *)
(* for logs that are behind theirs. This keeps the cluster safe if its     *)
(* disk has lost votes or entries.                                         *)
(*                                                                         *)
(* Move: a process at an address that the log does not have must also be   *)
(* accepted by half of the voters, at their stored addresses.              *)
(*                                                                         *)
(* Replacement: the leader demotes the node, admits an empty disk after    *)
(* that change commits, and promotes the node once it has caught up.       *)
(*                                                                         *)
(* Raft is simplified: elections are atomic, and a single entry represents *)
(* all of a term's entries other than membership changes.                  *)
(*                                                                         *)
(* Assumptions: only a minority of disks are copied under their old        *)
(* addresses, and a process whose disk ID is in use elsewhere reaches all  *)
(* other voters before starting.                                           *)
(* The implementation waits for them and for the newest log, but           *)
(* eventually times out so that two of three nodes can make progress.      *)
(* Any number of disks can be copied to new addresses, but a copy that     *)
(* reaches any original node also reaches its own original. Without that,  *)
(* copies of two nodes could each pair up with the other original.         *)
(*                                                                         *)
(* Not modeled: time, failed elections, snapshots, storing a new address,  *)
(* recovery and single-node clusters. Real nodes also track each other's   *)
(* progress and halt on a stale disk, but the invariants do not rely on    *)
(* that.                                                                   *)
(*                                                                         *)
(* Code: nodes/identity, nodes/group/raftwire (members.go, voters.go),     *)
(* nodes (members.go, members_reconcile.go).                               *)
(***************************************************************************)
EXTENDS Naturals, Sequences, FiniteSets

CONSTANTS
    Node,    \* by disk: its node; node n begins with disk n
    Lists,   \* possible initial member lists; {} means joining an existing cluster
    Formed,  \* whether the first disks form a cluster from the start
    Copies,  \* whether disks are copied
    Moved,   \* the disks that run at an address that the log does not have
    Starts,  \* by disk: the maximum number of process starts
    MaxTerm, MaxLog, Mutant

VARIABLES
    disk,    \* the contents of each disk
    process, \* the state of each disk's process
    led,     \* all leaders so far
    kept,    \* the committed log
    requested, \* the charters that an operator has asked for
    misled   \* disks whose vote or acknowledgment counted although another disk had replaced them

vars == << disk, process, led, kept, misled, requested >>

Disks == DOMAIN Node
First == {d \in Disks : Node[d] = d}
Unknown == 0
Nowhere == [term |-> 0, length |-> 0]

\* The model uses the charter itself as the cluster ID, where the code uses its hash. answered maps
\* each disk ID to the latest process that this node has responded to.
New(d) == [id |-> d, charter |-> << >>, belongs |-> FALSE, starts |-> 0, term |-> 0, voted |-> 0,
           log |-> << >>, answered |-> [id \in Disks |-> 0]]
Stopped == [state |-> "stopped", list |-> {}, heard |-> {}, newest |-> Nowhere]
Number(d, starts) == 10 * starts + d

\* Each entry holds the configuration, which maps nodes to their disk and voting status. The first
\* entry also represents the first leader's initial entry.
FirstLog(charter) ==
    << [term |-> 1, members |-> [n \in DOMAIN charter |-> [disk |-> charter[n], votes |-> TRUE]]] >>

\* An already formed cluster is led by node 2, which has the vote of node 1.
FirstCharter == [n \in First |-> n]
Belonging(d) == [New(d) EXCEPT !.charter = FirstCharter, !.belongs = TRUE, !.starts = 1, !.log = FirstLog(FirstCharter),
                    !.term = IF d <= 2 THEN 1 ELSE 0, !.voted = IF d <= 2 THEN 1 ELSE 0]

Init ==
    /\ disk = [d \in Disks |-> IF Formed /\ d \in First THEN Belonging(d) ELSE New(d)]
    /\ process = [d \in Disks |-> IF Formed /\ d \in First THEN [Stopped EXCEPT !.state = "runs"] ELSE Stopped]
    /\ led = IF Formed THEN {[disk |-> 2, number |-> Number(2, 1), charter |-> FirstCharter, term |-> 1]} ELSE {}
    /\ kept = IF Formed THEN FirstLog(FirstCharter) ELSE << >>
    /\ misled = {}
    /\ requested = IF Formed THEN {FirstCharter} ELSE {}

----------------------------------------------------------------------------
(* Logs and members *)

End(log) == IF log = << >> THEN Nowhere ELSE [term |-> log[Len(log)].term, length |-> Len(log)]
Before(a, b) == a.term < b.term \/ (a.term = b.term /\ a.length < b.length)
Behind(d, e) == Before(End(disk[d].log), End(disk[e].log))
Prefix(a, b) == Len(a) <= Len(b) /\ \A i \in 1..Len(a) : a[i] = b[i]

Members(log) == IF log = << >> THEN << >> ELSE log[Len(log)].members
Latest(d) == Members(disk[d].log)
Voters(members) == {n \in DOMAIN members : members[n].votes}
Majority(nodes, members) == 2 * Cardinality(nodes \cap Voters(members)) > Cardinality(Voters(members))

----------------------------------------------------------------------------
(* Handshakes *)

Up(d) == process[d].state # "stopped"
Asks(d) == process[d].state = "asks"
Runs(d) == process[d].state = "runs"
Leads(d) == Runs(d) /\ \E l \in led : l.disk = d /\ l.number = Number(d, disk[d].starts) /\ l.term = disk[d].term

Same(a, b) == IF Mutant = "ignoresDisks" THEN DOMAIN a = DOMAIN b ELSE a = b

\* e has responded to a later process on this disk, or a different one with the same start count.
Superseded(d, e) ==
    LET last == disk[e].answered[disk[d].id]
    IN \/ last \div 10 > disk[d].starts
       \/ last \div 10 = disk[d].starts /\ last > 0 /\ (last # Number(d, disk[d].starts) \/ Mutant = "onlyOnce")

\* e's configuration admits an empty disk for this node.
Welcome(d, e) ==
    /\ Node[d] \in DOMAIN Latest(e)
    /\ \/ Latest(e)[Node[d]].disk = disk[d].id
       \/ Latest(e)[Node[d]] = [disk |-> Unknown, votes |-> FALSE]

\* If d has data, the newer configuration decides whether another disk has replaced it.
Rejects(e, d) ==
    \/ ~Same(disk[d].charter, disk[e].charter)
    \/ Superseded(d, e)
    \/ /\ Mutant # "anyDisk"
       /\ IF disk[d].log = << >> THEN ~Welcome(d, e)
          ELSE /\ Mutant # "neverAgain"
               /\ Behind(d, e) /\ Node[d] \in DOMAIN Latest(e)
               /\ Latest(e)[Node[d]].disk \notin {disk[d].id, Unknown}

Statement(d) == [node |-> Node[d], id |-> disk[d].id, charter |-> disk[d].charter, belongs |-> disk[d].belongs,
                 moved |-> d \in Moved]
Heard(d, e) == {s \in process[d].heard : s.node # Node[e]} \cup {Statement(e)}

\* A process starts after the previous one has crashed. A charter takes precedence over the
\* list.
Start(d, L) ==
    LET charter == IF Mutant = "inMemory" /\ ~disk[d].belongs THEN << >> ELSE disk[d].charter
        list == CASE disk[d].belongs -> {}
                  [] charter # << >> -> DOMAIN charter
                  [] OTHER -> L
        state == IF disk[d].belongs /\ Mutant = "asksNobody" THEN "runs" ELSE "asks"
    IN /\ disk[d].starts < Starts[d]
       /\ L = {} \/ Node[d] \in L
       /\ disk' = [disk EXCEPT ![d].starts = @ + 1, ![d].charter = charter,
              ![d].answered = IF Mutant = "answersInMemory" THEN [id \in Disks |-> 0] ELSE @]
       /\ process' = [process EXCEPT ![d] = [Stopped EXCEPT !.state = state, !.list = list]]
       /\ UNCHANGED << led, kept, misled, requested >>

----------------------------------------------------------------------------
(* Formation *)

\* d hears from e, which has the same list, or a charter for it.
Hear(d, e) ==
    LET L == process[d].list
    IN /\ Asks(d) /\ ~disk[d].belongs
       /\ Up(e) /\ Node[e] \in L \ {Node[d]}
       /\ IF disk[e].charter = << >> THEN process[e].list = L /\ disk[d].charter = << >>
          ELSE DOMAIN disk[e].charter = L
       /\ process' = [process EXCEPT ![d].heard = Heard(d, e)]
       /\ UNCHANGED << disk, led, kept, misled, requested >>

All(d, statements) == {s.node : s \in statements} = process[d].list \ {Node[d]}
Stated(d) == [n \in process[d].list |->
    IF n = Node[d] THEN disk[d].id ELSE (CHOOSE s \in process[d].heard : s.node = n).id]

\* An established member has already seen the charter on d. If d no longer has it, the disk is stale
\* and must not join.
WriteCharter(d) ==
    /\ Asks(d) /\ disk[d].charter = << >> /\ process[d].list # {}
    /\ All(d, process[d].heard)
    /\ \A s \in process[d].heard : ~s.belongs /\ (s.charter = << >> \/ Same(s.charter, Stated(d)))
    /\ disk' = [disk EXCEPT ![d].charter = Stated(d)]
    /\ process' = [process EXCEPT ![d].heard = {s \in @ : s.charter # << >>}]
    /\ UNCHANGED << led, kept, misled >>

\* An operator runs `lockstep init`, which may happen at any time and on any number of nodes.
InitCluster(d) ==
    /\ WriteCharter(d)
    /\ requested' = requested \cup {Stated(d)}

\* Without an operator, d only writes a charter that another member has.
CopyCharter(d) ==
    /\ (\E s \in process[d].heard : s.charter # << >>) \/ Mutant = "withoutOperator"
    /\ WriteCharter(d)
    /\ UNCHANGED requested

\* Confirmation from one established member is enough, because it has checked all the others. Some
\* of them may have failed since.
Found(d) ==
    LET same == {s \in process[d].heard : Same(s.charter, disk[d].charter)}
    IN /\ Asks(d) /\ disk[d].charter # << >> /\ ~disk[d].belongs
       /\ \/ All(d, same)
          \/ \E s \in same : s.belongs
          \/ Mutant = "majority" /\ 2 * (1 + Cardinality(same)) > Cardinality(process[d].list)
       /\ disk' = [disk EXCEPT ![d].belongs = TRUE, ![d].log = FirstLog(disk[d].charter)]
       /\ process' = [process EXCEPT ![d].heard = {}, ![d].list = {}]
       /\ UNCHANGED << led, kept, misled, requested >>

\* An empty disk joins a cluster that has committed a change which admits it.
Join(d, e) ==
    /\ Asks(d) /\ disk[d].charter = << >>
    /\ Runs(e) /\ (Welcome(d, e) \/ Mutant = "anyDisk")
    /\ Prefix(disk[e].log, kept) \/ Mutant = "uncommitted"
    /\ disk' = [disk EXCEPT ![d].belongs = TRUE, ![d].charter = disk[e].charter]
    /\ process' = [process EXCEPT ![d].heard = {}, ![d].list = {}]
    /\ UNCHANGED << led, kept, misled, requested >>

----------------------------------------------------------------------------
(* Restart *)

\* d has reached a majority of its latest known voters, including itself. A copied disk must reach
\* all voters (see the assumptions above).
Copied(d) == \E e \in Disks \ {d} : disk[e].id = disk[d].id /\ Up(e)
HeardAll(d, e) == \A n \in Voters(Members(kept)) \ {Node[d]} :
    \E s \in Heard(d, e) : s.node = n /\ s.id = Members(kept)[n].disk
MoveConfirmed(d, e) ==
    LET unmoved == {s.node : s \in {t \in Heard(d, e) : ~t.moved}}
    IN 2 * Cardinality(unmoved \cap Voters(Latest(d))) >= Cardinality(Voters(Latest(d)))
Enough(d, e) ==
    \/ /\ disk[d].log = << >> \/ Majority({Node[d]} \cup {s.node : s \in Heard(d, e)}, IF Behind(d, e) THEN Latest(e) ELSE Latest(d))
       /\ (Copied(d) /\ d \notin Moved /\ Mutant # "firstAnswers" => HeardAll(d, e))
       /\ (d \in Moved /\ Mutant # "unconfirmedMove" => MoveConfirmed(d, e))
    \/ Mutant = "leaderSuffices" /\ Leads(e)

\* e responds to d, which starts Raft once enough voters have responded.
Return(d, e) ==
    LET enough == Enough(d, e)
        newest == IF Before(process[d].newest, End(disk[e].log)) THEN End(disk[e].log) ELSE process[d].newest
        term == IF disk[d].term < disk[e].term THEN disk[e].term ELSE disk[d].term
    IN /\ Asks(d) /\ disk[d].belongs
       /\ Up(e) /\ Node[e] # Node[d]
       /\ ~Rejects(e, d) /\ ~Rejects(d, e)
       /\ (d \in Moved /\ e \notin Moved => ~Copied(d)) \* d would find its original, and halt
       /\ Statement(e) \notin process[d].heard
       /\ disk' = [disk EXCEPT ![e].answered[disk[d].id] = Number(d, disk[d].starts),
              ![d].term = term, ![d].voted = IF Mutant = "votesAgain" THEN @ ELSE term]
       /\ process' = [process EXCEPT ![d] = [state |-> IF enough THEN "runs" ELSE "asks", list |-> {},
              heard |-> IF enough THEN {} ELSE Heard(d, e),
              newest |-> IF Before(End(disk[d].log), newest) /\ Mutant # "votesForTheOld" THEN newest ELSE Nowhere]]
       /\ UNCHANGED << led, kept, misled, requested >>

----------------------------------------------------------------------------
(* Raft *)

Meet(d, e) == Runs(d) /\ Runs(e) /\ Node[d] # Node[e] /\ ~Rejects(d, e) /\ ~Rejects(e, d)

\* Another disk has replaced d, or a newer process runs with the ID of d.
Misplaced(members, d) ==
    \/ members[Node[d]].disk \notin {disk[d].id, Unknown}
    \/ \E e \in Disks \ {d} : disk[e].id = disk[d].id /\ Runs(e) /\ disk[e].starts > disk[d].starts

VoterSets == {Q \in SUBSET Disks : Q # {}}

\* The first term in which all members of Q can vote for c.
Term(c, Q) ==
    LET open == {disk[c].term + 1} \cup {disk[q].term : q \in Q} \cup {disk[q].voted + 1 : q \in Q}
    IN CHOOSE t \in open : \A u \in open : u <= t

\* Q elects c, which is a member of Q.
Elect(c, Q) ==
    /\ c \in Q /\ Runs(c)
    /\ Cardinality(Q) = 1 + (Cardinality(Voters(Latest(c))) \div 2)
    /\ \A q \in Q : /\ Node[q] \in Voters(Latest(c))
                    /\ q = c \/ (Meet(c, q) /\ ~Behind(c, q))
                    /\ ~Before(End(disk[c].log), process[q].newest)
    /\ Term(c, Q) <= MaxTerm
    /\ disk' = [d \in Disks |-> IF d \notin Q THEN disk[d]
                                ELSE [disk[d] EXCEPT !.term = Term(c, Q), !.voted = Term(c, Q)]]
    /\ led' = led \cup {[disk |-> c, number |-> Number(c, disk[c].starts), charter |-> disk[c].charter, term |-> Term(c, Q)]}
    /\ misled' = misled \cup {q \in Q : Misplaced(Latest(c), q)}
    /\ UNCHANGED << process, kept, requested >>

Write(l, members) ==
    /\ Leads(l) /\ Len(disk[l].log) < MaxLog
    /\ disk' = [disk EXCEPT ![l].log = Append(@, [term |-> disk[l].term, members |-> members])]
    /\ UNCHANGED << process, led, kept, misled, requested >>

\* The first entry of a term represents all its other entries.
Propose(l) == End(disk[l].log).term < disk[l].term /\ Write(l, Latest(l))

\* q receives the leader's log up to an entry.
Replicate(l, q, end) ==
    LET log == [i \in 1..end |-> disk[l].log[i]]
        have == {Node[d] : d \in {e \in Disks : e = q \/ Prefix(log, disk[e].log)}}
        commits == log[end].term = disk[l].term /\ Majority(have, Latest(l)) /\ ~Prefix(log, kept)
    IN /\ Leads(l) /\ Meet(l, q) /\ Node[q] \in DOMAIN Latest(l)
       /\ disk[q].term <= disk[l].term /\ ~Prefix(log, disk[q].log)
       /\ disk' = [disk EXCEPT ![q].log = log, ![q].term = disk[l].term]
       /\ process' = [process EXCEPT ![q].newest = IF Before(End(log), @) THEN @ ELSE Nowhere]
       /\ kept' = IF commits THEN log ELSE kept
       /\ misled' = misled \cup {d \in {q} : commits /\ Latest(l)[Node[d]].votes /\ Misplaced(Latest(l), d)}
       /\ UNCHANGED << led, requested >>

----------------------------------------------------------------------------
(* Replacement *)

\* A leader only changes the membership when its log is fully committed and ends in its own term.
Change(l, n, member) ==
    /\ kept = disk[l].log /\ End(kept).term = disk[l].term
    /\ Write(l, [Latest(l) EXCEPT ![n] = member])

\* Nodes are replaced one at a time. First the node's disk becomes unknown, then the node
\* loses its vote.
Replace(l, n) ==
    /\ n \in DOMAIN Latest(l) \ {Node[l]}
    /\ \A m \in DOMAIN Latest(l) : Latest(l)[m].votes /\ Latest(l)[m].disk # Unknown
    /\ Change(l, n, [disk |-> Unknown, votes |-> TRUE])

Demote(l, n) ==
    /\ n \in DOMAIN Latest(l) \ {Node[l]}
    /\ Latest(l)[n] = [disk |-> Unknown, votes |-> TRUE]
    /\ Change(l, n, [disk |-> Unknown, votes |-> FALSE])

NameDisk(l, d) ==
    /\ Meet(l, d) /\ Node[d] \in DOMAIN Latest(l)
    /\ Latest(l)[Node[d]] = [disk |-> Unknown, votes |-> FALSE]
    /\ Change(l, Node[d], [disk |-> disk[d].id, votes |-> FALSE])

Promote(l, d) ==
    /\ Meet(l, d) /\ Node[d] \in DOMAIN Latest(l)
    /\ Latest(l)[Node[d]] = [disk |-> disk[d].id, votes |-> FALSE]
    /\ disk[d].log = disk[l].log
    /\ Change(l, Node[d], [disk |-> disk[d].id, votes |-> TRUE])

\* A copy has the current contents of the disk, or those from before the disk belonged to
\* the cluster. Only a disk with a log can have moved.
Twins == {d \in Disks : disk[d].id # d}
Copy(d, e) ==
    /\ Copies /\ Node[d] = Node[e]
    /\ Up(d) /\ disk[e] = New(e)
    /\ 2 * Cardinality({Node[c] : c \in (Twins \cup {e}) \ Moved}) < Cardinality(First)
    /\ \E content \in {disk[d], New(d), [New(d) EXCEPT !.charter = disk[d].charter]} :
           /\ (e \in Moved => content = disk[d])
           /\ disk' = [disk EXCEPT ![e] = content]
    /\ UNCHANGED << process, led, kept, misled, requested >>

\* A node is stopped so that a copy of its disk, which may be stale, can run at a new address.
Stop(d) ==
    /\ Up(d) /\ d \notin Moved /\ disk[d].id \in {disk[e].id : e \in Moved}
    /\ process' = [process EXCEPT ![d] = Stopped]
    /\ UNCHANGED << disk, led, kept, misled, requested >>

Next ==
    \/ \E d \in Disks : \E L \in Lists : Start(d, L)
    \/ \E d, e \in Disks : Hear(d, e)
    \/ \E d \in Disks : InitCluster(d)
    \/ \E d \in Disks : CopyCharter(d)
    \/ \E d \in Disks : Found(d)
    \/ \E d, e \in Disks : Join(d, e)
    \/ \E d, e \in Disks : Return(d, e)
    \/ \E c \in Disks : \E Q \in VoterSets : Elect(c, Q)
    \/ \E l \in Disks : Propose(l)
    \/ \E l, q \in Disks : \E end \in 1..Len(disk[l].log) : Replicate(l, q, end)
    \/ \E l \in Disks : \E n \in First : Replace(l, n)
    \/ \E l \in Disks : \E n \in First : Demote(l, n)
    \/ \E l, d \in Disks : NameDisk(l, d)
    \/ \E l, d \in Disks : Promote(l, d)
    \/ \E d, e \in Disks : Copy(d, e)
    \/ \E d \in Disks : Stop(d)

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* Values for Node and Starts: a configuration cannot contain a sequence *)

Node12 == <<1, 2>>
Node122 == <<1, 2, 2>>
Node1231 == <<1, 2, 3, 1>>
Node12312 == <<1, 2, 3, 1, 2>>
Node1234 == <<1, 2, 3, 4>>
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
CreatedByOperator == \A d \in Disks : disk[d].belongs => \E c \in requested : Same(c, disk[d].charter)

\* Two different running clusters have no disk in common.
FormedOf(d) == {disk[d].charter[n] : n \in DOMAIN disk[d].charter}
DiskBelongsToOneCluster ==
    \A d, e \in Disks : Runs(d) /\ Runs(e) /\ ~Same(disk[d].charter, disk[e].charter) =>
        FormedOf(d) \cap FormedOf(e) = {}

\* All logs of a cluster begin with the same members.
OneBeginning ==
    \A d, e \in Disks : Runs(d) /\ Runs(e) /\ Same(disk[d].charter, disk[e].charter) =>
        disk[d].log = << >> \/ disk[e].log = << >> \/ disk[d].log[1] = disk[e].log[1]

OneLeaderPerTerm == \A a, b \in led : a.charter = b.charter /\ a.term = b.term => a = b

\* Every leader has all previously committed entries, at their indexes.
CommittedEntriesSurvive == \A d \in Disks : Leads(d) /\ disk[d].term >= End(kept).term => Prefix(kept, disk[d].log)

\* The vote or acknowledgment of a replaced disk never counts.
StaleDisksAreRejected == misled = {}

\* Voters whose disks were never copied do not reject each other.
Intact(d) == /\ Up(d) /\ disk[d].belongs /\ ~Copied(d)
             /\ Node[d] \in DOMAIN Members(kept) /\ Members(kept)[Node[d]] = [disk |-> disk[d].id, votes |-> TRUE]
IntactDisksAreWelcome == \A d, e \in Disks : Intact(d) /\ Intact(e) => ~Rejects(e, d)

=============================================================================
