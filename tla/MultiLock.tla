------------------------------ MODULE MultiLock ------------------------------
(***************************************************************************)
(* Specifies multi-lock requests, conversions and deadlock handling.       *)
(*                                                                         *)
(* An owner requests a set of locks, possibly while holding others, or     *)
(* converts a lock that it holds. It has at most one waiting request.      *)
(* Requests have the same order in every lock's queue, so the model has a  *)
(* single queue. A request is granted atomically when no holder and no     *)
(* request ahead of it conflicts with it. An upgrade that would deadlock   *)
(* with another upgrade of the same lock is rejected.                      *)
(*                                                                         *)
(* Scheme is the namespace's deadlock policy:                              *)
(* - "detect" searches the wait-for graph whenever a request is queued,    *)
(*   and rejects the youngest owner that is part of every new cycle.       *)
(* - "wait-die" rejects a request that would wait for an older owner.      *)
(* - "ordered" rejects a request if its owner holds a later lock.          *)
(* - "timeout" leaves a deadlock in place until a wait is canceled.        *)
(*                                                                         *)
(* Neither "wait-die" nor "ordered" prevents every deadlock, so both also  *)
(* run detection. An upgrade waits for a lock that may be earlier than     *)
(* others that its owner holds. A multi-lock request blocks a later lock   *)
(* while it waits for an earlier one. Upgrades and priorities let an older *)
(* owner overtake a younger waiter.                                        *)
(*                                                                         *)
(* The model has no bound on the number of requests.                       *)
(*                                                                         *)
(* Not modeled: tokens, time, sessions and the lock hierarchy (see         *)
(* LockEngine), semaphores, wound-wait (see Revocation for its second      *)
(* phase), nested sessions, different principals, policy changes, and the  *)
(* search budget, which can defer a search or reject a request that is not *)
(* deadlocked.                                                             *)
(*                                                                         *)
(* Code: engine: acquire.go, convert.go, grant.go, grant_waiters.go,       *)
(* blocker.go, deadlock.go, deadlock_graph.go, and engine/queue,           *)
(* engine/waitfor.                                                         *)
(***************************************************************************)
EXTENDS Naturals, Sequences, FiniteSets

CONSTANTS
    Owners,
    Retrying,     \* the owners that retry after a rejection; the others return as new owners
    Locks,        \* numbers, in path order
    RequestModes, \* the modes that are requested; all locks in a request have the same mode
    Priorities,   \* {0} means FIFO order
    MaxLocksPerRequest,
    Scheme

VARIABLES
    grants,    \* the locks that are held
    queue,     \* the waiting requests, in the order in which they are served
    seniority, \* the owners that have an age, oldest first
    victims,   \* rejected owners, which keep their age until they next acquire a lock
    violations \* the checks that a step has failed; only invariants read it

vars == << grants, queue, seniority, victims, violations >>

LockSets == {L \in SUBSET Locks : L # {} /\ Cardinality(L) <= MaxLocksPerRequest}

TypeOK ==
    /\ grants \subseteq [owner : Owners, lock : Locks, mode : RequestModes]
    /\ queue \in Seq([owner : Owners, locks : LockSets, mode : RequestModes, priority : Priorities \cup {0},
                      isConversion : BOOLEAN])
    /\ seniority \in Seq(Owners)
    /\ victims \subseteq Retrying
    /\ violations \subseteq {"false deadlock", "wrong victim", "simple deadlock"}

Init ==
    /\ grants = {}
    /\ queue = << >>
    /\ seniority = << >>
    /\ victims = {}
    /\ violations = {}

----------------------------------------------------------------------------
(* Helpers. G is a set of grants, Q is a queue, and ages is an order of seniority. *)

\* The same matrix as in LockEngine.
CompatibleModes(m) ==
    CASE m = "IS" -> {"IS", "IX", "S", "SIX"}
      [] m = "IX" -> {"IS", "IX"}
      [] m = "S" -> {"IS", "S"}
      [] m = "SIX" -> {"IS"}
      [] m = "X" -> {}
Compatible(m, n) == n \in CompatibleModes(m)
Covers(m, n) == CompatibleModes(m) \subseteq CompatibleModes(n)

Range(seq) == {seq[i] : i \in 1..Len(seq)}
IndexOf(seq, x) == CHOOSE i \in 1..Len(seq) : seq[i] = x

RECURSIVE Without(_, _)
Without(seq, S) ==
    IF Len(seq) = 0 THEN seq
    ELSE IF Head(seq) \in S THEN Without(Tail(seq), S) ELSE << Head(seq) >> \o Without(Tail(seq), S)

\* Conversions go first, then higher priorities. Ties are served in order of arrival.
Overtakes(w, v) == ~v.isConversion /\ (w.isConversion \/ w.priority > v.priority)

RECURSIVE Enqueue(_, _)
Enqueue(Q, w) ==
    IF Len(Q) = 0 THEN << w >>
    ELSE IF Overtakes(w, Head(Q)) THEN << w >> \o Q ELSE << Head(Q) >> \o Enqueue(Tail(Q), w)

WaitingOwners(Q) == {w.owner : w \in Range(Q)}
RequestOf(Q, o) == CHOOSE w \in Range(Q) : w.owner = o
IsOlder(ages, o, p) == IndexOf(ages, o) < IndexOf(ages, p)

\* The owners that block request w, which is in Q.
BlockingHolders(G, w) ==
    {g.owner : g \in {h \in G : h.owner # w.owner /\ h.lock \in w.locks /\ ~Compatible(w.mode, h.mode)}}
BlockingWaiters(Q, w) ==
    {Q[i].owner : i \in {j \in 1..IndexOf(Q, w) - 1 : Q[j].locks \cap w.locks # {} /\ ~Compatible(w.mode, Q[j].mode)}}
Blockers(G, Q, w) == BlockingHolders(G, w) \cup BlockingWaiters(Q, w)

\* The definition of a deadlock, which does not use the graph search: every owner in D is blocked by
\* an owner in D, so none can be granted even if all other owners release everything.
IsDeadlock(G, Q, D) == D # {} /\ \A o \in D : Blockers(G, Q, RequestOf(Q, o)) \cap D # {}
Deadlocks(G, Q) == {D \in SUBSET WaitingOwners(Q) : IsDeadlock(G, Q, D)}

----------------------------------------------------------------------------
(* Granting *)

GrantableWaiters(G, Q) == {w \in Range(Q) : Blockers(G, Q, w) = {}}

\* A conversion replaces its owner's grant.
IssueGrants(G, w) ==
    {g \in G : ~(g.owner = w.owner /\ g.lock \in w.locks)}
        \cup {[owner |-> w.owner, lock |-> l, mode |-> w.mode] : l \in w.locks}

\* Grants requests one by one, in queue order. V is the set of victims.
RECURSIVE GrantWaiters(_, _, _)
GrantWaiters(G, Q, V) ==
    LET grantable == GrantableWaiters(G, Q) IN
    IF grantable = {} THEN [grants |-> G, queue |-> Q, victims |-> V]
    ELSE LET w == CHOOSE u \in grantable : \A v \in grantable : IndexOf(Q, u) <= IndexOf(Q, v)
         IN GrantWaiters(IssueGrants(G, w), Without(Q, {w}), IF w.isConversion THEN V ELSE V \ {w.owner})

\* Finishes a step by granting every unblocked request. Idle owners lose their age, except for victims.
Finish(G, Q, ages, V) ==
    LET next == GrantWaiters(G, Q, V)
        active == {g.owner : g \in next.grants} \cup WaitingOwners(next.queue)
    IN  /\ grants' = next.grants
        /\ queue' = next.queue
        /\ victims' = next.victims
        /\ seniority' = Without(ages, Owners \ (active \cup next.victims))

----------------------------------------------------------------------------
(* Deadlock detection *)

\* The edges of the wait-for graph that start at an owner in S.
Successors(G, Q, S) == UNION {Blockers(G, Q, w) : w \in {v \in Range(Q) : v.owner \in S}}

RECURSIVE Reachable(_, _, _)
Reachable(G, Q, S) ==
    LET more == S \cup Successors(G, Q, S) IN IF more = S THEN S ELSE Reachable(G, Q, more)

IsOnCycle(G, Q, o) == o \in Reachable(G, Q, Successors(G, Q, {o}))

\* Every new cycle contains the new request w, so the search starts there.
FindsDeadlock(Q, w) == Scheme # "timeout" /\ IsOnCycle(grants, Q, w.owner)

ChooseVictim(Q, w, ages) ==
    LET onEveryCycle == {v \in Range(Q) : v = w \/ ~IsOnCycle(grants, Without(Q, {v}), w.owner)}
    IN CHOOSE v \in onEveryCycle : \A u \in onEveryCycle : ~IsOlder(ages, v.owner, u.owner)

\* Compares the result of the search with the definition of a deadlock.
VictimViolations(Q, victim, ages) ==
    LET deadlocks == Deadlocks(grants, Q)
        hasYoungerChoice == \E v \in Range(Q) : IsOlder(ages, victim.owner, v.owner) /\ Deadlocks(grants, Without(Q, {v})) = {}
        isSimple == \E D \in deadlocks : \A o \in D : ~RequestOf(Q, o).isConversion /\ Cardinality(RequestOf(Q, o).locks) = 1
    IN (IF victim.owner \in UNION deadlocks THEN {} ELSE {"false deadlock"})
        \cup (IF hasYoungerChoice THEN {"wrong victim"} ELSE {})
        \cup (IF Scheme = "ordered" /\ isSimple THEN {"simple deadlock"} ELSE {})

----------------------------------------------------------------------------
(* Requests *)

UnblockedOwners == Owners \ WaitingOwners(queue)
HeldLocks(o) == {g.lock : g \in {h \in grants : h.owner = o}}
HeldMode(o, l) == (CHOOSE g \in grants : g.owner = o /\ g.lock = l).mode

\* The requests that the owners can send next.
Acquires ==
    {w \in [owner : UnblockedOwners, locks : LockSets, mode : RequestModes, priority : Priorities, isConversion : {FALSE}] :
        w.locks \cap HeldLocks(w.owner) = {}}
Conversion(g, m) == [owner |-> g.owner, locks |-> {g.lock}, mode |-> m, priority |-> 0, isConversion |-> TRUE]
Convertible == {g \in grants : g.owner \in UnblockedOwners}
Upgrades == UNION {{Conversion(g, m) : m \in {n \in RequestModes : ~Covers(g.mode, n)}} : g \in Convertible}
Requests == Acquires \cup Upgrades

\* An owner that has no age becomes the youngest.
AgesWith(o) == IF o \in Range(seniority) THEN seniority ELSE Append(seniority, o)

AddVictim(o) == victims \cup ({o} \cap Retrying)

BlockersIfQueued(w) == Blockers(grants, Enqueue(queue, w), w)

\* This check applies even if the locks are free. Conversions are exempt.
ViolatesLockOrder(w) ==
    Scheme = "ordered" /\ ~w.isConversion /\ \E l \in w.locks, held \in HeldLocks(w.owner) : held > l

\* A waiting upgrade v is blocked by the grant that w would convert, and v's grant blocks w. Without
\* detection, the first condition is enough, because waiting behind v could also close a cycle.
HasUpgradeConflict(w) ==
    w.isConversion /\ \E v \in Range(queue) : \E l \in v.locks \cap w.locks :
        /\ v.isConversion /\ ~Compatible(v.mode, HeldMode(w.owner, l))
        /\ Scheme = "timeout" \/ ~Compatible(w.mode, HeldMode(v.owner, l))

MustWait(w) == ~ViolatesLockOrder(w) /\ BlockersIfQueued(w) # {} /\ ~HasUpgradeConflict(w)

MustDie(w) == Scheme = "wait-die" /\ \E o \in BlockersIfQueued(w) : IsOlder(AgesWith(w.owner), o, w.owner)

RejectLockOrder(w) == ViolatesLockOrder(w) /\ UNCHANGED vars

GrantImmediately(w) ==
    /\ ~ViolatesLockOrder(w) /\ BlockersIfQueued(w) = {}
    /\ Finish(grants, Enqueue(queue, w), AgesWith(w.owner), victims)
    /\ UNCHANGED violations

RejectUpgradeConflict(w) == HasUpgradeConflict(w) /\ BlockersIfQueued(w) # {} /\ UNCHANGED vars

RejectWaitDie(w) ==
    /\ MustDie(w) /\ MustWait(w)
    /\ Finish(grants, queue, AgesWith(w.owner), AddVictim(w.owner))
    /\ UNCHANGED violations

StartWait(w) ==
    /\ MustWait(w) /\ ~MustDie(w)
    /\ ~FindsDeadlock(Enqueue(queue, w), w)
    /\ Finish(grants, Enqueue(queue, w), AgesWith(w.owner), victims)
    /\ UNCHANGED violations

\* The victim, which may be w itself, leaves the queue but keeps its locks.
BreakDeadlock(w) ==
    /\ MustWait(w) /\ ~MustDie(w)
    /\ FindsDeadlock(Enqueue(queue, w), w)
    /\ LET Q == Enqueue(queue, w)
           ages == AgesWith(w.owner)
           victim == ChooseVictim(Q, w, ages)
       IN /\ Finish(grants, Without(Q, {victim}), ages, AddVictim(victim.owner))
          /\ violations' = violations \cup VictimViolations(Q, victim, ages)

Downgrade(g, m) ==
    /\ m # g.mode /\ Covers(g.mode, m)
    /\ Finish(IssueGrants(grants, Conversion(g, m)), queue, seniority, victims)
    /\ UNCHANGED violations

\* An owner can release a lock while it waits. This cancels a conversion of that lock.
Release(g) ==
    LET conversions == {w \in Range(queue) : w.owner = g.owner /\ g.lock \in w.locks} IN
    /\ Finish(grants \ {g}, Without(queue, conversions), seniority, victims)
    /\ UNCHANGED violations

\* The request is canceled or times out.
Cancel(w) ==
    /\ Finish(grants, Without(queue, {w}), seniority, victims)
    /\ UNCHANGED violations

Next ==
    \/ \E w \in Requests :
        \/ RejectLockOrder(w)
        \/ GrantImmediately(w)
        \/ RejectUpgradeConflict(w)
        \/ RejectWaitDie(w)
        \/ StartWait(w)
        \/ BreakDeadlock(w)
    \/ \E g \in Convertible, m \in RequestModes : Downgrade(g, m)
    \/ \E g \in grants : Release(g)
    \/ \E w \in Range(queue) : Cancel(w)

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* Invariants *)

HoldersCompatible == \A g, h \in grants : (g # h /\ g.lock = h.lock) => Compatible(g.mode, h.mode)

\* A waiting request holds none of its locks, unless it is a conversion.
AllOrNothing == \A w \in Range(queue) : w.isConversion \/ w.locks \cap HeldLocks(w.owner) = {}

NoGrantableWaiter == GrantableWaiters(grants, queue) = {}

\* Every deadlock is prevented, or broken in the step that creates it.
NoDeadlock == Scheme # "timeout" => Deadlocks(grants, queue) = {}

\* Upgrades of one lock never deadlock with each other, even without detection.
NoUpgradeDeadlock ==
    \A D \in Deadlocks(grants, queue), l \in Locks :
        \E o \in D : ~RequestOf(queue, o).isConversion \/ RequestOf(queue, o).locks # {l}

\* Under "ordered", every deadlock that is detected involves an upgrade or a multi-lock request.
LockOrderPreventsSimpleDeadlocks == "simple deadlock" \notin violations

\* Under "wait-die" without upgrades and priorities, owners only wait for younger ones, so there is no cycle.
WaitDieWaitsForYounger ==
    (Scheme = "wait-die" /\ Cardinality(RequestModes) = 1 /\ Cardinality(Priorities) = 1) =>
        \A w \in Range(queue) : \A o \in Blockers(grants, queue, w) : IsOlder(seniority, w.owner, o)

\* Every victim of detection was deadlocked.
NoFalseDeadlocks == "false deadlock" \notin violations

\* Rejecting a younger owner instead would have left a deadlock.
VictimIsYoungest == "wrong victim" \notin violations

\* A victim keeps its age even after releasing its locks, so that a retry is not the youngest again.
VictimsKeepTheirAge == victims \subseteq Range(seniority)

=============================================================================
