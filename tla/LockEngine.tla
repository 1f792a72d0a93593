----------------------------- MODULE LockEngine -----------------------------
(***************************************************************************)
(* Specifies how log entries change grants and queues. LockTrace validates *)
(* recorded runs against these actions.                                    *)
(*                                                                         *)
(* Holding a lock implies holding its ancestors in an intention mode. A    *)
(* request is queued on the lock and all its ancestors (its "places")      *)
(* under a single sort key. It is granted when it is compatible with other *)
(* owners' grants, lock delays and earlier requests at every place. An     *)
(* owner never conflicts with itself.                                      *)
(*                                                                         *)
(* A grant has a token and a floor. Its owner can reenter it, extend it or *)
(* convert it to another mode. It ends on release, when its session ends   *)
(* or when its hold expires. The last two cases can leave a lock delay.    *)
(*                                                                         *)
(* Deadlines use log time. They can fire late, because each entry does a   *)
(* limited amount of work, and the lock stays blocked until they do.       *)
(* Actions finish with Settled, which grants all newly eligible requests   *)
(* in key order. GrantElsewhere models other namespaces advancing the      *)
(* shared token counter.                                                   *)
(*                                                                         *)
(* Not modeled: retries (see ExactlyOnce), session expiration (see         *)
(* SessionExpiry), multi-lock requests and deadlocks (see MultiLock), the  *)
(* revocation protocol (see Revocation), semaphores, values and limits.    *)
(*                                                                         *)
(* Code: engine: acquire.go, grant.go, convert.go, wait.go, deadlines.go,  *)
(* session_lifecycle.go, and engine/mode, engine/queue.                    *)
(***************************************************************************)
EXTENDS Integers, FiniteSets

CONSTANTS
    Locks,      \* each lock is the set of its own name and the names of its ancestors
    Sessions, Owners,
    Asked,      \* the modes that are requested
    Waits,      \* finite, nonzero wait timeouts
    Holds,      \* hold times; 0 means until release
    Delays,     \* lock delays
    Stays,      \* whether grants outlive their sessions
    Priorities, \* {0} means FIFO order
    MaxTime, MaxToken, MaxCount,
    MaxWaiters, \* the maximum number of requests that are ever queued
    Mutant

VARIABLES
    time,    \* log time
    session, \* alive, expired, ended or gone
    book,    \* grants, waiters, lock delays, the last token, and for each lock the last token in
             \* each mode and the counter when its record was made
    waiter   \* the number of the last waiter

vars == << time, session, book, waiter >>

Modes == {"IS", "IX", "S", "SIX", "X"}
Never == 0
Forever == -1

\* Gray's lock mode compatibility matrix.
With(m) == CASE m = "IS" -> {"IS", "IX", "S", "SIX"}
             [] m = "IX" -> {"IS", "IX"}
             [] m = "S" -> {"IS", "S"}
             [] m = "SIX" -> {"IS"}
             [] m = "X" -> {}
Compatible(m, n) == n \in With(m)

\* The modes that are no stronger than m.
Covered(m) == CASE m = "IS" -> {"IS"}
                [] m = "IX" -> {"IS", "IX"}
                [] m = "S" -> {"IS", "S"}
                [] m = "SIX" -> {"IS", "IX", "S", "SIX"}
                [] m = "X" -> Modes

\* The mode in which a holder also holds the ancestors.
Intent(m) == IF m \in {"IS", "S"} THEN "IS" ELSE "IX"

Above(l) == {k \in Locks : k \subseteq l /\ k # l}
Places(l, m) == {[lock |-> l, mode |-> m]} \cup {[lock |-> k, mode |-> Intent(m)] : k \in Above(l)}

Max(a, b) == IF a >= b THEN a ELSE b
Min(a, b) == IF a <= b THEN a ELSE b
Largest(S) == CHOOSE x \in S : \A y \in S : y <= x
Passed(until) == until # Never /\ until <= time
After(length) == IF length = Never THEN Never ELSE time + length

\* An orphaned persistent grant has no owner, so it never shares one with another grant.
Nobody == 0
SameOwner(a, b) == a.session = b.session /\ a.owner = b.owner /\ a.session # Nobody

\* Two places are compatible unless they are on the same lock in incompatible modes.
Beside(p, q) == p.lock # q.lock \/ Compatible(p.mode, q.mode)
Touch(a, b) == \E p \in a.places : \E q \in b.places : p.lock = q.lock
GetOn(a, b) == \A p \in a.places : \A q \in b.places : Beside(p, q)

NoPast == [m \in Modes \cup {"made"} |-> 0]

Init ==
    /\ time = 0
    /\ session = [s \in Sessions |-> "alive"]
    /\ book = [grants |-> {}, waiters |-> {}, lockDelays |-> {}, token |-> 0,
               past |-> [l \in Locks |-> NoPast], broken |-> {}]
    /\ waiter = 0

----------------------------------------------------------------------------
(* Tokens and floors *)

\* Idle locks have no record. A new record is initialized from the counter, which covers all earlier
\* tokens. If the lock has a parent, it inherits the parent's record instead, so that its floor does
\* not fence off an owner that still holds the parent.
Idle(b, l) == \A x \in b.grants \cup b.waiters \cup b.lockDelays : \A p \in x.places : p.lock # l

RECURSIVE Record(_, _)
Record(b, l) ==
    IF ~Idle(b, l) THEN b.past[l]
    ELSE IF Above(l) = {}
    THEN [NoPast EXCEPT !["made"] = IF Mutant = "fromTheFuture" THEN b.token + 2 ELSE b.token]
    ELSE LET up == Record(b, CHOOSE k \in Above(l) : \A j \in Above(l) : j \subseteq k)
         IN [m \in Modes \cup {"made"} |-> IF m = "made" THEN up["made"] ELSE up[Intent(m)]]

Recorded(b, places) ==
    [l \in Locks |-> IF \E p \in places : p.lock = l THEN Record(b, l) ELSE b.past[l]]

\* The last token that is incompatible with a grant at these places.
Floor(past, places) ==
    IF Mutant = "noFloor" THEN 0 ELSE
    Largest(UNION {{past[p.lock]["made"]} \cup {past[p.lock][m] : m \in Modes \ With(p.mode)} : p \in places})

Noted(past, places, t) ==
    [l \in Locks |-> [m \in Modes \cup {"made"} |->
        IF [lock |-> l, mode |-> m] \in places THEN t ELSE past[l][m]]]

\* Mutant tokenOnTheLock: each lock has its own counter.
NextToken(b, past, w) ==
    CASE Mutant = "tokenOnTheLock" -> 1 + past[w.lock][w.mode]
      [] Mutant = "tokenAtTheQueue" /\ w \in b.waiters -> w.asked
      [] OTHER -> b.token + 1

Note(b, what) == [b EXCEPT !.broken = @ \cup what]

\* w's owner already holds one of the locks that w needs.
Inside(b, w) == \E g \in b.grants : SameOwner(g, w) /\ Touch(g, w)

\* A request becomes a grant.
Give(b, w) ==
    LET past == Recorded(b, w.places)
        t == NextToken(b, past, w)
    IN [b EXCEPT !.waiters = @ \ {w}, !.token = Max(@, t), !.past = Noted(past, w.places, t),
          !.broken = IF session[w.session] = "alive" THEN @ ELSE @ \cup {"granted to the dead"},
          !.grants = @ \cup {[session |-> w.session, owner |-> w.owner, lock |-> w.lock, mode |-> w.mode,
              places |-> w.places, count |-> 1, token |-> t, floor |-> Floor(past, w.places),
              until |-> After(w.terms.hold), terms |-> w.terms, key |-> w.key, asked |-> w.asked,
              inside |-> Inside(b, w)]}]

\* Upgrades and downgrades both issue a new token.
Change(b, g, m) ==
    LET places == Places(g.lock, m)
        past == Recorded(b, places)
        t == IF Mutant = "keepsItsToken" THEN g.token ELSE b.token + 1
    IN [b EXCEPT !.token = Max(@, t), !.past = Noted(past, places, t),
          !.waiters = {w \in @ : w.convert # g.token},
          !.grants = (@ \ {g}) \cup {[g EXCEPT !.mode = m, !.places = places, !.token = t,
              !.floor = Floor(past, places), !.inside = TRUE]}]

----------------------------------------------------------------------------
(* Deciding which requests to grant *)

\* v, which is ahead of w, waits for an ancestor that the owner of w holds.
KeptOut(b, w, v, p) ==
    \E g \in b.grants : SameOwner(g, w) /\ g.lock # p.lock /\ \E q \in v.places :
        q.lock = g.lock /\ q.lock # v.lock /\ ~Compatible(q.mode, g.mode)

\* At each place, a request must be compatible with other owners' grants and all lock delays. It
\* must also be compatible with earlier requests, unless the owner already holds a strong enough
\* mode there or the earlier request is waiting for an ancestor that the owner holds.
Clear(b, w, p) ==
    /\ \A g \in b.grants : SameOwner(g, w) \/ Mutant = "ignoresHolders" \/ \A q \in g.places : Beside(p, q)
    /\ \A c \in b.lockDelays : Mutant = "ignoresLockDelays" \/ \A q \in c.places : Beside(p, q)
    /\ \/ \E g \in b.grants : SameOwner(g, w) /\ \E q \in g.places : q.lock = p.lock /\ p.mode \in Covered(q.mode)
       \/ Mutant = "overtakes"
       \/ \A v \in b.waiters : v.key < w.key => KeptOut(b, w, v, p) \/ \A q \in v.places : Beside(p, q)

Held(b, w) == {g \in b.grants : SameOwner(g, w) /\ g.lock = w.lock}
Free(b, w) == \A p \in w.places : Clear(b, w, p)
Admitted(b, w) == Free(b, w) /\ (w.convert # 0 \/ Held(b, w) = {} \/ Mutant = "twoGrants")

\* A request cannot be granted after its wait, its session or the grant being converted has expired.
\* It keeps its queue position until it is removed.
Fit(b, w) ==
    /\ ~Passed(w.deadline)
    /\ session[w.session] = "alive" \/ Mutant = "grantsTheDead"
    /\ w.convert = 0 \/ \A g \in Held(b, w) : ~Passed(g.until)

Grantable(b) == {w \in b.waiters : Fit(b, w) /\ Admitted(b, w)}

Serve(b, w) == IF w.convert = 0 THEN Give(b, w)
               ELSE Change(b, CHOOSE g \in b.grants : g.token = w.convert, w.mode)

\* Grantable requests are granted one by one, in the order of their keys.
RECURSIVE Settle(_)
Settle(b) == IF Grantable(b) = {} THEN b
             ELSE Settle(Serve(b, CHOOSE w \in Grantable(b) : \A v \in Grantable(b) : w.key <= v.key))
Settled(b) == IF Mutant = "forgetsWhoWaits" THEN b ELSE Settle(b)

----------------------------------------------------------------------------
(* Acquire *)

\* Smaller keys go first. Conversions go before all other requests.
Key(priority) == (waiter + 1) - 1000 * priority
Front == waiter - 1000000

\* Request options.
Terms == {[hold |-> h, delay |-> d, stays |-> p] : h \in Holds, d \in Delays, p \in Stays}
Plain == [hold |-> 0, delay |-> 0, stays |-> FALSE]

Request(s, o, l, m, terms, key) ==
    [session |-> s, owner |-> o, lock |-> l, mode |-> m, places |-> Places(l, m), terms |-> terms, key |-> key,
     asked |-> waiter + 1, convert |-> 0, deadline |-> Never]

Waiting(s, o, l) == \E w \in book.waiters : w.session = s /\ w.owner = o /\ w.lock = l
Standing(w) == {g \in Held(book, w) : ~Passed(g.until)}

Enqueue(w, wait) ==
    /\ waiter' = waiter + 1
    /\ book' = [book EXCEPT !.past = Recorded(book, w.places),
                !.waiters = @ \cup {[w EXCEPT !.deadline = IF wait = Forever THEN Never ELSE time + wait]}]

AcquireGranted(s, o, l, m, terms, priority) ==
    LET w == Request(s, o, l, m, terms, Key(priority)) IN
    /\ session[s] = "alive"
    /\ book.token < MaxToken
    /\ ~Waiting(s, o, l)
    /\ Admitted(book, w)
    /\ book' = Give(book, w)
    /\ UNCHANGED << time, session, waiter >>

AcquireQueued(s, o, l, m, wait, terms, priority) ==
    LET w == Request(s, o, l, m, terms, Key(priority)) IN
    /\ session[s] = "alive"
    /\ waiter < MaxWaiters
    /\ book.token + Cardinality(book.waiters) < MaxToken
    /\ ~Waiting(s, o, l)
    /\ Standing(w) = {} \/ Mutant = "twoGrants"
    /\ ~Admitted(book, w)
    /\ Enqueue(w, wait)
    /\ UNCHANGED << time, session >>

\* A request that does not wait is rejected if the lock is not available.
AcquireRejected(s, o, l, m, priority) ==
    LET w == Request(s, o, l, m, Plain, Key(priority)) IN
    /\ session[s] = "alive"
    /\ ~Waiting(s, o, l)
    /\ Standing(w) = {}
    /\ ~Admitted(book, w)
    /\ UNCHANGED vars

Alive(g) == g.session # Nobody /\ session[g.session] = "alive"

\* The same owner acquires the lock again in the same mode.
Reenter(g) ==
    /\ Alive(g)
    /\ g.count < MaxCount
    /\ ~Passed(g.until)
    /\ book' = [book EXCEPT !.grants = (@ \ {g}) \cup {[g EXCEPT !.count = @ + 1]}]
    /\ UNCHANGED << time, session, waiter >>

\* Extends an unexpired hold. The deadline can only move later, because the client still relies on
\* the old one.
Extend(g, hold) ==
    /\ Alive(g)
    /\ g.until # Never /\ ~Passed(g.until)
    /\ time + hold > g.until \/ Mutant = "extendShortens"
    /\ book' = Note([book EXCEPT !.grants = (@ \ {g}) \cup {[g EXCEPT !.until = time + hold]}],
                    IF time + hold < g.until THEN {"ended early"} ELSE {})
    /\ UNCHANGED << time, session, waiter >>

----------------------------------------------------------------------------
(* Conversions. A downgrade always succeeds. Any other conversion
   is granted when no other grant, lock delay or waiting conversion blocks it. *)

Conversion(g, m) == [Request(g.session, g.owner, g.lock, m, Plain, Front) EXCEPT !.convert = g.token]

Convertible(g, m) ==
    /\ Alive(g)
    /\ ~Passed(g.until)
    /\ m # g.mode
    /\ ~Waiting(g.session, g.owner, g.lock)

ConvertGranted(g, m) ==
    /\ Convertible(g, m)
    /\ book.token + Cardinality(book.waiters) < MaxToken
    /\ m \in Covered(g.mode) \/ Mutant = "upgradesAlone" \/ Free(book, Conversion(g, m))
    /\ book' = Settled(Change(book, g, m))
    /\ UNCHANGED << time, session, waiter >>

\* If two holders of a lock would each have to wait for the other's release, the second one
\* is rejected.
Conflict(g, m) ==
    \E w \in book.waiters : \E h \in book.grants :
        /\ w.convert = h.token /\ h # g /\ h.lock = g.lock
        /\ ~Compatible(w.mode, g.mode) /\ ~Compatible(m, h.mode)

ConvertQueued(g, m, wait) ==
    /\ Convertible(g, m)
    /\ waiter < MaxWaiters
    /\ book.token + Cardinality(book.waiters) < MaxToken
    /\ m \notin Covered(g.mode) /\ ~Free(book, Conversion(g, m))
    /\ ~Conflict(g, m) \/ Mutant = "bothUpgrade"
    /\ Enqueue(Conversion(g, m), wait)
    /\ UNCHANGED << time, session >>

ConvertRejected(g, m) ==
    /\ Convertible(g, m)
    /\ m \notin Covered(g.mode) /\ ~Free(book, Conversion(g, m))
    /\ UNCHANGED vars

----------------------------------------------------------------------------
(* Ending grants, waits and sessions *)

LeaveOnce(g) ==
    /\ Alive(g)
    /\ g.count > 1
    /\ book' = [book EXCEPT !.grants = (@ \ {g}) \cup {[g EXCEPT !.count = @ - 1]}]
    /\ UNCHANGED << time, session, waiter >>

\* Ending a grant also cancels its pending conversion.
Without(g) == [book EXCEPT !.grants = @ \ {g}, !.waiters = {w \in @ : w.convert # g.token}]

Closed(g) ==
    IF g.terms.delay = 0 THEN Without(g)
    ELSE IF Mutant = "noDelay" THEN Note(Without(g), {"left open"})
    ELSE [Without(g) EXCEPT !.lockDelays = @ \cup {[session |-> g.session, owner |-> g.owner,
             places |-> g.places, token |-> g.token, until |-> time + g.terms.delay]}]

\* Only the invariants use this.
Early(until) == IF Passed(until) THEN {} ELSE {"ended early"}

Release(g) ==
    /\ Alive(g)
    /\ g.count = 1
    /\ book' = Settled(Without(g))
    /\ UNCHANGED << time, session, waiter >>

HoldEnds(g) ==
    /\ Passed(g.until) \/ (Mutant = "holdEndsEarly" /\ g.until # Never)
    /\ book' = Settled(Note(Closed(g), Early(g.until)))
    /\ UNCHANGED << time, session, waiter >>

Unqueued(w) == [book EXCEPT !.waiters = @ \ {w}]

WaitTimesOut(w) ==
    /\ Passed(w.deadline) \/ (Mutant = "timesOutEarly" /\ w.deadline # Never)
    /\ book' = Settled(Note(Unqueued(w), Early(w.deadline)))
    /\ UNCHANGED << time, session, waiter >>

Cancel(w) ==
    /\ session[w.session] = "alive"
    /\ book' = Settled(Unqueued(w))
    /\ UNCHANGED << time, session, waiter >>

Reopen(c) ==
    /\ Passed(c.until) \/ Mutant = "reopensEarly"
    /\ book' = Settled(Note([book EXCEPT !.lockDelays = @ \ {c}], Early(c.until)))
    /\ UNCHANGED << time, session, waiter >>

\* A grant is revoked, either after its client has seen the revocation (module Revocation) or by force.
\* LoseWait also covers two other cases: a revocation ends the wait for a conversion, and the
\* victim of a deadlock (MultiLock) stops waiting.
Revoke(g, force) ==
    /\ book' = Settled(IF force THEN Closed(g) ELSE Without(g))
    /\ UNCHANGED << time, session, waiter >>

\* A grant that is being revoked is no longer persistent, because only its session can confirm the
\* revocation.
BeginRevocation(g) ==
    /\ book' = [book EXCEPT !.grants = (@ \ {g}) \cup {[g EXCEPT !.terms.stays = FALSE]}]
    /\ UNCHANGED << time, session, waiter >>

LoseWait(w) ==
    /\ book' = Settled(Unqueued(w))
    /\ UNCHANGED << time, session, waiter >>

\* An ended session gets no more grants. It is cleaned up incrementally: waiters first, then grants,
\* then the session record.
EndSession(s, how) ==
    /\ session[s] = "alive"
    /\ session' = [session EXCEPT ![s] = how]
    /\ UNCHANGED << time, book, waiter >>

Over(s) == s # Nobody /\ session[s] \in {"expired", "ended"}

FreeWaiter(w) ==
    /\ Over(w.session)
    /\ book' = Settled(Unqueued(w))
    /\ UNCHANGED << time, session, waiter >>

FreeGrant(g) ==
    /\ Over(g.session)
    /\ ~g.terms.stays
    /\ ~\E w \in book.waiters : w.session = g.session
    /\ book' = Settled(IF session[g.session] = "expired" THEN Closed(g) ELSE Without(g))
    /\ UNCHANGED << time, session, waiter >>

\* A grant that outlives its session remains until it is revoked or its hold time ends.
LeaveBehind(g) ==
    /\ Over(g.session)
    /\ g.terms.stays \/ Mutant = "leavesAll"
    /\ ~\E w \in book.waiters : w.session = g.session
    /\ book' = [book EXCEPT !.grants = (@ \ {g}) \cup {[g EXCEPT !.session = Nobody, !.owner = Nobody]}]
    /\ UNCHANGED << time, session, waiter >>

Forget(s) ==
    /\ Over(s)
    /\ Mutant = "forgetsTooSoon" \/ \A x \in book.waiters \cup book.grants : x.session # s
    /\ session' = [session EXCEPT ![s] = "gone"]
    /\ UNCHANGED << time, book, waiter >>

TimePasses(t) ==
    /\ t > time
    /\ time' = t
    /\ UNCHANGED << session, book, waiter >>

GrantElsewhere(t) ==
    /\ t > book.token
    /\ book' = [book EXCEPT !.token = t]
    /\ UNCHANGED << time, session, waiter >>

----------------------------------------------------------------------------

Next ==
    \/ \E s \in Sessions, o \in Owners, l \in Locks, m \in Asked, t \in Terms, p \in Priorities :
           AcquireGranted(s, o, l, m, t, p)
    \/ \E s \in Sessions, o \in Owners, l \in Locks, m \in Asked, w \in Waits \cup {Forever},
           t \in Terms, p \in Priorities : AcquireQueued(s, o, l, m, w, t, p)
    \/ \E s \in Sessions, o \in Owners, l \in Locks, m \in Asked, p \in Priorities :
           AcquireRejected(s, o, l, m, p)
    \/ \E g \in book.grants : Reenter(g)
    \/ \E g \in book.grants : \E hold \in 0 .. MaxTime - time : Extend(g, hold)
    \/ \E g \in book.grants : \E m \in Asked : ConvertGranted(g, m)
    \/ \E g \in book.grants : \E m \in Asked : \E w \in Waits \cup {Forever} : ConvertQueued(g, m, w)
    \/ \E g \in book.grants : \E m \in Asked : ConvertRejected(g, m)
    \/ \E g \in book.grants : LeaveOnce(g)
    \/ \E g \in book.grants : Release(g)
    \/ \E g \in book.grants : HoldEnds(g)
    \/ \E g \in book.grants : FreeGrant(g)
    \/ \E g \in book.grants : LeaveBehind(g)
    \/ \E g \in book.grants : \E force \in {TRUE, FALSE} : Revoke(g, force)
    \/ \E g \in book.grants : g.session # Nobody /\ BeginRevocation(g)
    \/ \E w \in book.waiters : WaitTimesOut(w)
    \/ \E w \in book.waiters : Cancel(w)
    \/ \E w \in book.waiters : FreeWaiter(w)
    \/ \E w \in book.waiters : LoseWait(w)
    \/ \E c \in book.lockDelays : Reopen(c)
    \/ \E s \in Sessions : \E how \in {"expired", "ended"} : EndSession(s, how)
    \/ \E s \in Sessions : Forget(s)
    \/ \E t \in time + 1 .. Min(time + 1, MaxTime) : TimePasses(t)
    \/ \E t \in book.token + 1 .. Min(book.token + 1, MaxToken - Cardinality(book.waiters)) : GrantElsewhere(t)

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* Invariants *)

\* All grants on a lock, including those implied by its descendants, are compatible with
\* each other and with the lock delays of others.
HoldersCompatible ==
    \A g \in book.grants : \A h \in book.grants \cup book.lockDelays : g = h \/ SameOwner(g, h) \/ GetOn(g, h)

\* No two grants have the same token, and none exceeds the last token.
TokensStrictlyIncrease ==
    /\ \A g \in book.grants : \A h \in book.grants : g # h => g.token # h.token
    /\ \A g \in book.grants : g.token <= book.token
    /\ \A g \in book.grants : \A p \in g.places : g.token <= book.past[p.lock][p.mode]

\* A floor is below the token of its grant, and no incompatible grant was made between the
\* two.
FloorsCoverConflictingGrants ==
    \A g \in book.grants :
        /\ g.floor < g.token
        /\ \A p \in g.places : \A m \in (Modes \ With(p.mode)) \cup {"made"} :
               book.past[p.lock][m] < g.token => book.past[p.lock][m] <= g.floor

\* An owner has at most one grant on a lock, and waits for it at most once.
OneGrantPerOwner ==
    /\ \A g \in book.grants : \A h \in book.grants : (g # h /\ SameOwner(g, h)) => g.lock # h.lock
    /\ \A v \in book.waiters : \A w \in book.waiters : (v # w /\ SameOwner(v, w)) => v.lock # w.lock

\* A grant never overtakes an earlier conflicting waiter with a smaller key, except for conversions
\* and owners that already hold one of the required locks.
NoOvertaking ==
    \A g \in book.grants : \A w \in book.waiters :
        (w.asked < g.asked /\ w.key < g.key /\ w.convert = 0 /\ ~g.inside /\ ~SameOwner(g, w)) => GetOn(w, g)

\* No waiting request is grantable.
NoGrantableWaiter == Grantable(book) = {}

\* An owner that waits for a conversion holds the grant to convert, and no two holders of a
\* lock wait for each other.
ConversionsHaveGrants ==
    /\ \A w \in book.waiters : w.convert # 0 => \E g \in Held(book, w) : g.token = w.convert
    /\ \A v \in book.waiters : \A w \in book.waiters :
        (v # w /\ v.convert # 0 /\ w.convert # 0 /\ v.lock = w.lock) =>
            \A g \in Held(book, v) : \A h \in Held(book, w) : Compatible(v.mode, h.mode) \/ Compatible(w.mode, g.mode)

\* Every grant and every waiter belongs to a session that is not gone, except grants that
\* outlive their sessions.
RequestsHaveLiveSessions ==
    /\ \A g \in book.grants : IF g.session = Nobody THEN g.terms.stays ELSE session[g.session] # "gone"
    /\ \A w \in book.waiters : session[w.session] # "gone"

\* Ended sessions get no grants, deadlines never fire early, and a grant that ends involuntarily
\* starts its lock delay.
NothingToTheDead == "granted to the dead" \notin book.broken
NothingEndsEarly == "ended early" \notin book.broken
DelaysAreKept == "left open" \notin book.broken

\* Tokens in lock records never exceed the counter.
NoFutureTimestamps == \A l \in Locks : \A m \in Modes \cup {"made"} : book.past[l][m] <= book.token

=============================================================================
