------------------------------ MODULE MultiLock ------------------------------
(***************************************************************************)
(* Specifies multi-lock requests and deadlock handling.                    *)
(*                                                                         *)
(* Owners request sets of locks, possibly while holding others. A request  *)
(* is queued on all of its locks under one priority-based key and is       *)
(* granted atomically.                                                     *)
(*                                                                         *)
(* The "detect" scheme builds a wait-for graph with edges from each waiter *)
(* to conflicting holders and conflicting requests ahead of it. If a new   *)
(* request creates a cycle, the youngest owner in the cycle is rejected.   *)
(* In the "wait-die" scheme, an owner never waits for an older owner. Age  *)
(* is measured from an owner's first request since it was last idle, and   *)
(* is preserved when a victim retries.                                     *)
(*                                                                         *)
(* Not modeled: tokens, time, sessions, conversions (see LockEngine),      *)
(* semaphores, wound-wait (see Revocation for its second phase) and        *)
(* ordered acquisition, which cannot deadlock.                             *)
(*                                                                         *)
(* Code: engine: acquire.go, grant.go, grant_waiters.go, blocker.go,       *)
(* deadlock.go, deadlock_graph.go, and engine/queue.                       *)
(***************************************************************************)
EXTENDS Naturals, FiniteSets

CONSTANTS
    Owners, Locks, Asked, Priorities,
    Most,     \* the maximum number of locks in a request
    Scheme,   \* "detect" or "wait-die"
    MaxAsked, \* the maximum number of requests
    Mutant

VARIABLES
    holdings, \* sets of owner, lock and mode
    waiting,  \* queued requests
    asked,    \* the number of requests so far
    age,      \* by owner: the number of its first request, or 0
    rejected   \* the owners rejected in the last step, with facts for the invariants

vars == << holdings, waiting, asked, age, rejected >>

\* The possible requests: some locks, all in one mode.
Requests == {{[lock |-> l, mode |-> m] : l \in L} :
                 L \in {K \in SUBSET Locks : K # {} /\ Cardinality(K) <= Most}, m \in Asked}

GetsOn(m, n) == m = "S" /\ n = "S"
Clash(needs, h) == \E x \in needs : x.lock = h.lock /\ ~GetsOn(x.mode, h.mode)
Clashes(a, b) == \E x \in a : \E y \in b : x.lock = y.lock /\ ~GetsOn(x.mode, y.mode)

Init ==
    /\ holdings = {}
    /\ waiting = {}
    /\ asked = 0
    /\ age = [o \in Owners |-> 0]
    /\ rejected = {}

AsHeld(w) == {[owner |-> w.owner, lock |-> x.lock, mode |-> x.mode] : x \in w.needs}

\* The owners that block w, given holdings H and waiters W: conflicting holders and conflicting
\* requests ahead of w.
Holding(w, H) == IF Mutant = "ignoresHolders" THEN {} ELSE
    {h.owner : h \in {k \in H : k.owner # w.owner /\ Clash(w.needs, k)}}
Before(w, W) == {v.owner : v \in {u \in W : u.key < w.key /\ Clashes(w.needs, u.needs)}}
Blockers(w, H, W) == Holding(w, H) \cup Before(w, W)
Grantable(H, W) == {w \in W : Blockers(w, H, W) = {}}

\* The mutant grants the free locks of a request that cannot be granted completely.
Partly(H, W) == IF Mutant # "partly" THEN {} ELSE
    UNION {{h \in AsHeld(w) : \A k \in H : k.lock = h.lock => GetsOn(k.mode, h.mode)} : w \in W}

Settled(H, W, R) ==
    /\ waiting' = W \ R
    /\ holdings' = H \cup (UNION {AsHeld(w) : w \in R}) \cup Partly(H, W \ R)
Settle(H, W) == Settled(H, W, IF Mutant = "forgetsWhoWaits" THEN {} ELSE Grantable(H, W))

----------------------------------------------------------------------------
(* Scheme "detect" *)

Edges(w, H, W) == IF Mutant = "holdersOnly" THEN Holding(w, H) ELSE Blockers(w, H, W)
\* The owners that S is waiting for, directly and transitively.
Wanted(S, H, W) == UNION {Edges(w, H, W) : w \in {v \in W : v.owner \in S}}
RECURSIVE Grown(_, _, _)
Grown(S, H, W) == LET more == S \cup Wanted(S, H, W) IN IF more = S THEN S ELSE Grown(more, H, W)
Reached(o, H, W) == Grown(Wanted({o}, H, W), H, W)
InCycle(H, W) == {o \in Owners : o \in Reached(o, H, W)}

\* Every new cycle contains the new request. The mutant follows only the edges from the new
\* request, and ignores those from the requests that it overtook.
Found(w, H, W) ==
    CASE Mutant = "newcomerOnly" -> IF \E v \in W : v.key > w.key THEN {} ELSE InCycle(H, W)
      [] Mutant = "invents" -> IF Holding(w, H) = {} THEN {} ELSE {w.owner} \cup Holding(w, H)
      [] OTHER -> InCycle(H, W)

Youngest(S, a) == CHOOSE o \in S : \A p \in S : a[p] <= a[o]
Oldest(S, a) == CHOOSE o \in S : \A p \in S : a[p] >= a[o]
VictimOf(S, W, a) == {v \in W : v.owner = IF Mutant = "oldest" THEN Oldest(S, a) ELSE Youngest(S, a)}
Victim(w, H, W, a) == IF Found(w, H, W) = {} THEN {} ELSE VictimOf(Found(w, H, W), W, a)

\* If the new request closes several cycles, there are several victims.
RECURSIVE Detected(_, _, _, _)
Detected(w, H, W, a) ==
    LET victim == Victim(w, H, W, a)
    IN IF victim = {} THEN {} ELSE victim \cup (IF w \in victim THEN {} ELSE Detected(w, H, W \ victim, a))

(* Scheme "wait-die" *)

Dying(H, W, a) ==
    {w \in W : \E b \in (IF Mutant = "dieForHolders" THEN Holding(w, H) ELSE Blockers(w, H, W)) :
        a[b] < a[w.owner]}

Victims(w, H, W, a) == IF Scheme = "detect" THEN Detected(w, H, W, a) ELSE Dying(H, W, a)

\* The definition of a deadlock, which does not use the graph: a set of waiters is
\* deadlocked if none of them could be granted even if all other owners released
\* everything.
Stuck(w, D, H, W) ==
    \/ \E h \in H : h.owner # w.owner /\ h.owner \in D /\ Clash(w.needs, h)
    \/ \E v \in W : v.owner \in D /\ v.key < w.key /\ Clashes(w.needs, v.needs)
Deadlocked(D, H, W) == D # {} /\ \A o \in D : \E w \in W : w.owner = o /\ Stuck(w, D, H, W)
AnyDeadlocked(H, W) == \E D \in SUBSET Owners : Deadlocked(D, H, W)

----------------------------------------------------------------------------

Idle(o, H, W) == (\A h \in H : h.owner # o) /\ \A w \in W : w.owner # o
NewAge(o) == [age EXCEPT ![o] = IF @ = 0 \/ Mutant = "newAge" THEN asked + 1 ELSE @]

\* Smaller keys go first. Requests of equal priority are in order of arrival.
New(o, needs, p) == [owner |-> o, needs |-> needs, key |-> asked + 1 + (IF p = 0 THEN 100 ELSE 0)]

Asks(o, needs) ==
    /\ asked < MaxAsked
    /\ \A w \in waiting : w.owner # o
    /\ \A h \in holdings : h.owner = o => \A x \in needs : x.lock # h.lock

\* Facts about a victim. Younger victims were rejected before it.
Left(v, V, W, a) == W \ {u \in V : a[u.owner] > a[v.owner]}
Note(V, H, W, a) == {[who |-> v.owner, before |-> age[v.owner], now |-> a[v.owner],
    real |-> \E D \in SUBSET Owners : v.owner \in D /\ Deadlocked(D, H, Left(v, V, W, a)),
    youngest |-> \A o \in InCycle(H, Left(v, V, W, a)) : a[o] <= a[v.owner]] : v \in V}

\* Victims leave the queue, but keep their locks and their age. Then all requests that have
\* become grantable are granted.
Decide(w, H, W, a, V) ==
    /\ Settle(H, W \ V)
    /\ asked' = asked + 1
    /\ age' = a
    /\ rejected' = Note(V, H, W, a)

AcquireGranted(o, needs, p) ==
    /\ Asks(o, needs)
    /\ Blockers(New(o, needs, p), holdings, waiting) = {}
    /\ Decide(New(o, needs, p), holdings, waiting \cup {New(o, needs, p)}, NewAge(o), {})

Block(w, H, W) == Blockers(w, H, W) # {}
Wait(w, H, W, a, V, some) == (V # {}) = some /\ Decide(w, H, W, a, V)
Join(w, H, W, a, some) == Block(w, H, W) /\ Wait(w, H, W, a, Victims(w, H, W, a), some)

AcquireQueued(o, needs, p) ==
    Asks(o, needs) /\ Join(New(o, needs, p), holdings, waiting \cup {New(o, needs, p)}, NewAge(o), FALSE)

Deadlock(o, needs, p) ==
    Asks(o, needs) /\ Join(New(o, needs, p), holdings, waiting \cup {New(o, needs, p)}, NewAge(o), TRUE)

\* In this model, an owner releases nothing while it waits.
Release(o) ==
    /\ \E h \in holdings : h.owner = o
    /\ \A w \in waiting : w.owner # o
    /\ Settle({h \in holdings : h.owner # o}, waiting)
    /\ age' = [age EXCEPT ![o] = 0]
    /\ rejected' = {}
    /\ UNCHANGED asked

Next ==
    \/ \E o \in Owners, r \in Requests, p \in Priorities : AcquireGranted(o, r, p)
    \/ \E o \in Owners, r \in Requests, p \in Priorities : AcquireQueued(o, r, p)
    \/ \E o \in Owners, r \in Requests, p \in Priorities : Deadlock(o, r, p)
    \/ \E o \in Owners : Release(o)

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* Invariants *)

HoldersCompatible ==
    \A h \in holdings : \A k \in holdings : (h.lock = k.lock /\ h.owner # k.owner) => GetsOn(h.mode, k.mode)

\* A waiting request holds none of its locks.
AllOrNothing == \A w \in waiting : \A h \in holdings : h.owner = w.owner => \A x \in w.needs : x.lock # h.lock

NoGrantableWaiter == Grantable(holdings, waiting) = {}

\* Every deadlock is detected: no owner waits forever, whatever the others do.
NoDeadlock == ~AnyDeadlocked(holdings, waiting)

\* The "detect" scheme has no false positives: every rejected owner was deadlocked.
NoDeadlockInvented == \A r \in rejected : Scheme = "detect" => r.real

VictimIsTheYoungest == \A r \in rejected : Scheme = "detect" => r.youngest

\* A rejected owner that retries keeps its age.
AgeIsKept == \A r \in rejected : r.before # 0 => r.now = r.before

=============================================================================
