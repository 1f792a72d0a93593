----------------------------- MODULE LockEngine -----------------------------
(***************************************************************************)
(* Specifies how log entries change grants and queues. LockTrace validates *)
(* recorded runs against these actions.                                    *)
(*                                                                         *)
(* Holding a lock implies holding its ancestors in an intention mode. A    *)
(* request has a slot in the queue of the lock and of each ancestor, all   *)
(* with the same sort key. It is granted when every slot is compatible     *)
(* with other owners' grants, lock delays and earlier requests. An owner   *)
(* never conflicts with itself, and has at most one waiting request.       *)
(*                                                                         *)
(* A grant has a token and a floor. Its owner can reenter it, extend it or *)
(* convert it to another mode. It ends on release, when its session ends   *)
(* or when its hold expires. The last two cases can leave a lock delay. A  *)
(* lease is a session with one owner.                                      *)
(*                                                                         *)
(* Deadlines use log time. They can fire late, because each entry does a   *)
(* limited amount of work, and the lock stays blocked until they do.       *)
(* Actions that may unblock a request finish with GrantWaiters.            *)
(*                                                                         *)
(* Not modeled: retries (see ExactlyOnce), session expiration (see         *)
(* SessionExpiry), multi-lock requests and deadlocks (see MultiLock), the  *)
(* revocation protocol (see Revocation), lease secrets (see Lease), drains *)
(* (see Move), queue policies other than FIFO and priority, policy         *)
(* changes, grants that a work limit defers to a later entry, semaphores,  *)
(* values, permissions and limits.                                         *)
(*                                                                         *)
(* Code: engine: acquire.go, blocker.go, grant.go, grant_waiters.go,       *)
(* convert.go, wait.go, deadlines.go, lease_commands.go,                   *)
(* session_lifecycle.go, and engine/mode, engine/queue.                    *)
(***************************************************************************)
EXTENDS Integers, FiniteSets

CONSTANTS
    Locks,        \* each lock is the set of its own name and the names of its ancestors
    Sessions, Owners,
    RequestModes, \* the modes that are requested
    WaitTimeouts, \* finite, nonzero wait timeouts
    HoldTimes,    \* 0 means until release
    LockDelays,   \* 0 means no lock delay
    Persistence,  \* a subset of BOOLEAN: whether grants outlive their sessions
    Priorities,   \* {0} means FIFO order
    MaxTime, MaxToken, MaxHoldCount,
    MaxWaiters    \* the maximum number of requests that are ever queued

VARIABLES
    time,        \* log time
    session,     \* the state of each session
    table,       \* the lock table; see TypeOK
    lastWaiterId \* the ID of the last request that was queued

vars == << time, session, table, lastWaiterId >>

Modes == {"IS", "IX", "S", "SIX", "X"}
Never == 0    \* as a deadline
Forever == -1 \* as a wait timeout
Orphaned == 0 \* the session and owner of a persistent grant whose session has ended

Tokens == 0..MaxToken
Slots == [lock : Locks, mode : Modes]
Options == [hold : HoldTimes, lockDelay : LockDelays, persistent : Persistence]
NoOptions == [hold |-> 0, lockDelay |-> 0, persistent |-> FALSE]
StoredOptions == [hold : HoldTimes \cup {0}, lockDelay : LockDelays \cup {0}, persistent : BOOLEAN]

\* A lock record has the last token in each mode, and the token counter when it was created.
RecordFields == Modes \cup {"base"}

\* convertingToken is the token of the grant to convert, or 0 for a new request.
WaiterType ==
    [session : Sessions, owner : Owners, lock : Locks, mode : Modes, slots : SUBSET Slots,
     options : StoredOptions, key : Int, waiterId : 1..MaxWaiters, convertingToken : Tokens, deadline : Nat]

\* Only NoOvertaking uses key, waiterId and mayBypass.
GrantType ==
    [session : Sessions \cup {Orphaned}, owner : Owners \cup {Orphaned}, lock : Locks, mode : Modes,
     slots : SUBSET Slots, options : StoredOptions, holdCount : 1..MaxHoldCount, token : 1..MaxToken,
     floor : Tokens, expiresAt : Nat, adopted : BOOLEAN,
     key : Int, waiterId : 0..MaxWaiters + 1, mayBypass : BOOLEAN]

LockDelayType ==
    [session : Sessions \cup {Orphaned}, owner : Owners \cup {Orphaned}, slots : SUBSET Slots,
     token : 1..MaxToken, expiresAt : Nat]

TypeOK ==
    /\ time \in 0..MaxTime
    /\ session \in [Sessions -> {"alive", "expired", "ended", "deleted"}]
    /\ table \in [grants : SUBSET GrantType, waiters : SUBSET WaiterType, lockDelays : SUBSET LockDelayType,
                  token : Tokens, records : [Locks -> [RecordFields -> Tokens]],
                  violations : SUBSET {"grant to ended session", "early expiry", "missing lock delay"}]
    /\ lastWaiterId \in 0..MaxWaiters

EmptyRecord == [f \in RecordFields |-> 0]

Init ==
    /\ time = 0
    /\ session = [s \in Sessions |-> "alive"]
    /\ table = [grants |-> {}, waiters |-> {}, lockDelays |-> {}, token |-> 0,
                records |-> [l \in Locks |-> EmptyRecord], violations |-> {}]
    /\ lastWaiterId = 0

----------------------------------------------------------------------------
(* Modes and helpers. The parameter tbl is a lock table, possibly in the middle of a step. *)

\* Gray's lock mode compatibility matrix.
CompatibleModes(m) ==
    CASE m = "IS" -> {"IS", "IX", "S", "SIX"}
      [] m = "IX" -> {"IS", "IX"}
      [] m = "S" -> {"IS", "S"}
      [] m = "SIX" -> {"IS"}
      [] m = "X" -> {}
Compatible(m, n) == n \in CompatibleModes(m)

\* Mode m is at least as strong as n.
Covers(m, n) == CompatibleModes(m) \subseteq CompatibleModes(n)

\* The mode in which a holder also holds the ancestors.
Intent(m) == IF m \in {"IS", "S"} THEN "IS" ELSE "IX"

Ancestors(l) == {k \in Locks : k \subseteq l /\ k # l}
Parent(l) == CHOOSE k \in Ancestors(l) : \A j \in Ancestors(l) : j \subseteq k
SlotsOf(l, m) == {[lock |-> l, mode |-> m]} \cup {[lock |-> k, mode |-> Intent(m)] : k \in Ancestors(l)}

\* In these operators, p is a slot, and x and y are grants, waiters or lock delays.
SlotConflicts(p, x) == \E q \in x.slots : q.lock = p.lock /\ ~Compatible(p.mode, q.mode)
Conflicts(x, y) == \E p \in x.slots : SlotConflicts(p, y)
Overlaps(x, y) == \E p \in x.slots : \E q \in y.slots : p.lock = q.lock
SameOwner(x, y) == x.session = y.session /\ x.owner = y.owner /\ x.session # Orphaned
HasLiveSession(x) == x.session # Orphaned /\ session[x.session] = "alive"

Max(a, b) == IF a >= b THEN a ELSE b
SetMax(S) == CHOOSE x \in S : \A y \in S : y <= x
HasPassed(deadline) == deadline # Never /\ deadline <= time
DeadlineAfter(duration) == IF duration = 0 THEN Never ELSE time + duration

\* Records a failed check on a step in the history field violations, which only invariants read.
Check(tbl, condition, violation) ==
    IF condition THEN tbl ELSE [tbl EXCEPT !.violations = @ \cup {violation}]

UpdateGrant(g, new) == [table EXCEPT !.grants = (@ \ {g}) \cup {new}]

----------------------------------------------------------------------------
(* Tokens and floors *)

IsIdle(tbl, l) == \A x \in tbl.grants \cup tbl.waiters \cup tbl.lockDelays : \A p \in x.slots : p.lock # l

\* Idle locks have no record. A new record is initialized from the counter, which covers all earlier
\* tokens. If the lock has a parent, it inherits the parent's record instead, so that its floor does
\* not fence off an owner that still holds the parent.
RECURSIVE RecordOf(_, _)
RecordOf(tbl, l) ==
    IF ~IsIdle(tbl, l) THEN tbl.records[l]
    ELSE IF Ancestors(l) = {} THEN [EmptyRecord EXCEPT !["base"] = tbl.token]
    ELSE LET parent == RecordOf(tbl, Parent(l))
         IN [f \in RecordFields |-> IF f = "base" THEN parent["base"] ELSE parent[Intent(f)]]

EnsureRecords(tbl, slots) ==
    [l \in Locks |-> IF \E p \in slots : p.lock = l THEN RecordOf(tbl, l) ELSE tbl.records[l]]

\* The last token that is incompatible with a grant in these slots.
Floor(records, slots) ==
    SetMax(UNION {{records[p.lock][f] : f \in RecordFields \ CompatibleModes(p.mode)} : p \in slots})

StoreToken(records, slots, token) ==
    [l \in Locks |-> [f \in RecordFields |-> IF [lock |-> l, mode |-> f] \in slots THEN token ELSE records[l][f]]]

IssueGrant(tbl, w) ==
    LET records == EnsureRecords(tbl, w.slots)
        token == tbl.token + 1
        grant == [session |-> w.session, owner |-> w.owner, lock |-> w.lock, mode |-> w.mode, slots |-> w.slots,
                  options |-> w.options, holdCount |-> 1, token |-> token, floor |-> Floor(records, w.slots),
                  expiresAt |-> DeadlineAfter(w.options.hold), adopted |-> FALSE,
                  key |-> w.key, waiterId |-> w.waiterId,
                  mayBypass |-> \E g \in tbl.grants : SameOwner(g, w) /\ Overlaps(g, w)]
    IN Check([tbl EXCEPT !.grants = @ \cup {grant}, !.waiters = @ \ {w}, !.token = Max(@, token),
                         !.records = StoreToken(records, w.slots, token)],
             HasLiveSession(w), "grant to ended session")

\* Upgrades and downgrades both issue a new token.
ChangeMode(tbl, g, m) ==
    LET slots == SlotsOf(g.lock, m)
        records == EnsureRecords(tbl, slots)
        newToken == tbl.token + 1
        converted == [g EXCEPT !.mode = m, !.slots = slots, !.token = newToken,
                               !.floor = Floor(records, slots), !.mayBypass = TRUE]
    IN [tbl EXCEPT !.grants = (@ \ {g}) \cup {converted}, !.waiters = {w \in @ : w.convertingToken # g.token},
                   !.token = Max(@, newToken), !.records = StoreToken(records, slots, newToken)]

----------------------------------------------------------------------------
(* Deciding which requests to grant *)

IsConversion(w) == w.convertingToken # 0
OwnGrants(tbl, w) == {g \in tbl.grants : SameOwner(g, w) /\ g.lock = w.lock}

\* The owner of w already holds slot p in a mode that is strong enough.
HoldsSlot(tbl, w, p) ==
    \E g \in tbl.grants : SameOwner(g, w) /\ \E q \in g.slots : q.lock = p.lock /\ Covers(q.mode, p.mode)

\* The owner of w already blocks waiter v on an ancestor, so w may skip v in slot p.
MaySkip(tbl, w, v, p) ==
    \E g \in tbl.grants : SameOwner(g, w) /\ g.lock \in Ancestors(p.lock) /\ \E q \in v.slots :
        q.lock = g.lock /\ q.lock # v.lock /\ ~Compatible(q.mode, g.mode)

IsSlotBlocked(tbl, w, p) ==
    \/ \E g \in tbl.grants : ~SameOwner(g, w) /\ SlotConflicts(p, g)
    \/ \E d \in tbl.lockDelays : SlotConflicts(p, d)
    \/ /\ ~HoldsSlot(tbl, w, p)
       /\ \E v \in tbl.waiters : v.key < w.key /\ SlotConflicts(p, v) /\ ~MaySkip(tbl, w, v, p)

\* A new request also waits until its owner's expired grant on the same lock has been removed.
IsBlocked(tbl, w) ==
    \/ \E p \in w.slots : IsSlotBlocked(tbl, w, p)
    \/ ~IsConversion(w) /\ OwnGrants(tbl, w) # {}

\* A request cannot be granted after its wait, its session or the grant being converted has expired.
\* It keeps its queue position until it is removed.
IsEligible(tbl, w) ==
    /\ ~HasPassed(w.deadline)
    /\ session[w.session] = "alive"
    /\ IsConversion(w) => \A g \in OwnGrants(tbl, w) : ~HasPassed(g.expiresAt)

GrantableWaiters(tbl) == {w \in tbl.waiters : IsEligible(tbl, w) /\ ~IsBlocked(tbl, w)}
FirstInQueue(W) == CHOOSE w \in W : \A v \in W : w.key <= v.key

GrantWaiter(tbl, w) ==
    IF IsConversion(w) THEN ChangeMode(tbl, CHOOSE g \in tbl.grants : g.token = w.convertingToken, w.mode)
    ELSE IssueGrant(tbl, w)

\* Grants requests one by one, in queue order.
RECURSIVE GrantWaiters(_)
GrantWaiters(tbl) ==
    IF GrantableWaiters(tbl) = {} THEN tbl
    ELSE GrantWaiters(GrantWaiter(tbl, FirstInQueue(GrantableWaiters(tbl))))

----------------------------------------------------------------------------
(* Acquiring and extending *)

\* Smaller keys go first. Conversions go before all other requests.
QueueKey(priority) == (lastWaiterId + 1) - 1000 * priority
ConversionKey == (lastWaiterId + 1) - 1000000

Request(s, o, l, m, options, key) ==
    [session |-> s, owner |-> o, lock |-> l, mode |-> m, slots |-> SlotsOf(l, m), options |-> options,
     key |-> key, waiterId |-> lastWaiterId + 1, convertingToken |-> 0, deadline |-> Never]

IsWaiting(s, o) == \E w \in table.waiters : w.session = s /\ w.owner = o
MayRequest(x) == HasLiveSession(x) /\ ~IsWaiting(x.session, x.owner)
AlreadyHolds(w) == \E g \in OwnGrants(table, w) : ~HasPassed(g.expiresAt)

\* A bound of the model. It reserves a token for each waiter, so it never delays a grant.
HasSpareToken == table.token + Cardinality(table.waiters) < MaxToken

Enqueue(w, timeout) ==
    /\ lastWaiterId < MaxWaiters
    /\ lastWaiterId' = lastWaiterId + 1
    /\ table' = [table EXCEPT
           !.records = EnsureRecords(table, w.slots),
           !.waiters = @ \cup {[w EXCEPT !.deadline = IF timeout = Forever THEN Never ELSE time + timeout]}]

AcquireGranted(s, o, l, m, options, priority) ==
    LET w == Request(s, o, l, m, options, QueueKey(priority)) IN
    /\ HasSpareToken
    /\ MayRequest(w)
    /\ ~IsBlocked(table, w)
    /\ table' = IssueGrant(table, w)
    /\ UNCHANGED << time, session, lastWaiterId >>

AcquireQueued(s, o, l, m, timeout, options, priority) ==
    LET w == Request(s, o, l, m, options, QueueKey(priority)) IN
    /\ HasSpareToken
    /\ MayRequest(w) /\ ~AlreadyHolds(w)
    /\ IsBlocked(table, w)
    /\ Enqueue(w, timeout)
    /\ UNCHANGED << time, session >>

\* A request that does not wait is rejected if the lock is not available.
AcquireRejected(s, o, l, m, priority) ==
    LET w == Request(s, o, l, m, NoOptions, QueueKey(priority)) IN
    /\ MayRequest(w) /\ ~AlreadyHolds(w)
    /\ IsBlocked(table, w)
    /\ UNCHANGED vars

\* The same owner acquires the lock again in the same mode.
Reenter(g) ==
    /\ MayRequest(g) /\ ~HasPassed(g.expiresAt)
    /\ g.holdCount < MaxHoldCount
    /\ table' = UpdateGrant(g, [g EXCEPT !.holdCount = @ + 1])
    /\ UNCHANGED << time, session, lastWaiterId >>

IsExtendable(g) == HasLiveSession(g) /\ g.expiresAt # Never /\ ~HasPassed(g.expiresAt)

\* A client relies on the old deadline, so only the step that first adopts a grant may shorten it.
SetExpiry(g, expiresAt, adopted) ==
    Check(UpdateGrant(g, [g EXCEPT !.expiresAt = expiresAt, !.adopted = adopted]),
          expiresAt >= g.expiresAt \/ (adopted /\ ~g.adopted), "early expiry")

Extend(g, hold) ==
    /\ IsExtendable(g)
    /\ time + hold > g.expiresAt
    /\ table' = SetExpiry(g, time + hold, g.adopted)
    /\ UNCHANGED << time, session, lastWaiterId >>

\* Another process takes over a lease and replaces its remaining time. Lease shows why this is safe.
Adopt(g, hold) ==
    /\ IsExtendable(g) /\ ~g.adopted
    /\ table' = SetExpiry(g, time + hold, TRUE)
    /\ UNCHANGED << time, session, lastWaiterId >>

----------------------------------------------------------------------------
(* Conversions *)

Conversion(g, m) ==
    [Request(g.session, g.owner, g.lock, m, NoOptions, ConversionKey) EXCEPT !.convertingToken = g.token]

MayConvert(g, m) == MayRequest(g) /\ ~HasPassed(g.expiresAt) /\ m # g.mode

\* A downgrade is never blocked.
IsConversionBlocked(g, m) == ~Covers(g.mode, m) /\ IsBlocked(table, Conversion(g, m))

\* Two holders of a lock would each have to wait for the other's release.
HasUpgradeConflict(g, m) ==
    \E w \in table.waiters : \E h \in table.grants :
        /\ w.convertingToken = h.token /\ h # g /\ h.lock = g.lock
        /\ ~Compatible(w.mode, g.mode) /\ ~Compatible(m, h.mode)

ConvertGranted(g, m) ==
    /\ HasSpareToken
    /\ MayConvert(g, m) /\ ~IsConversionBlocked(g, m)
    /\ table' = GrantWaiters(ChangeMode(table, g, m))
    /\ UNCHANGED << time, session, lastWaiterId >>

ConvertQueued(g, m, timeout) ==
    /\ HasSpareToken
    /\ MayConvert(g, m) /\ IsConversionBlocked(g, m)
    /\ ~HasUpgradeConflict(g, m)
    /\ Enqueue(Conversion(g, m), timeout)
    /\ UNCHANGED << time, session >>

\* The conversion does not wait, or conflicts with another upgrade.
ConvertRejected(g, m) ==
    /\ MayConvert(g, m) /\ IsConversionBlocked(g, m)
    /\ UNCHANGED vars

----------------------------------------------------------------------------
(* Ending grants and waits *)

RemoveWaiter(w) == [table EXCEPT !.waiters = @ \ {w}]

\* Ending a grant also cancels its pending conversion.
RemoveGrant(g) == [table EXCEPT !.grants = @ \ {g}, !.waiters = {w \in @ : w.convertingToken # g.token}]

StartLockDelay(tbl, g) ==
    IF g.options.lockDelay = 0 THEN tbl
    ELSE [tbl EXCEPT !.lockDelays = @ \cup {[session |-> g.session, owner |-> g.owner, slots |-> g.slots,
                                             token |-> g.token, expiresAt |-> time + g.options.lockDelay]}]

\* Ends a grant that its holder may still be using.
BreakGrant(g) ==
    LET tbl == StartLockDelay(RemoveGrant(g), g)
        hasDelay == \E d \in tbl.lockDelays : d.token = g.token /\ d.expiresAt >= time + g.options.lockDelay
    IN Check(tbl, g.options.lockDelay = 0 \/ hasDelay, "missing lock delay")

CheckExpired(tbl, deadline) == Check(tbl, HasPassed(deadline), "early expiry")

ReleaseReentry(g) ==
    /\ HasLiveSession(g) /\ g.holdCount > 1
    /\ table' = UpdateGrant(g, [g EXCEPT !.holdCount = @ - 1])
    /\ UNCHANGED << time, session, lastWaiterId >>

Release(g) ==
    /\ HasLiveSession(g) /\ g.holdCount = 1
    /\ table' = GrantWaiters(RemoveGrant(g))
    /\ UNCHANGED << time, session, lastWaiterId >>

ExpireHold(g) ==
    /\ HasPassed(g.expiresAt)
    /\ table' = GrantWaiters(CheckExpired(BreakGrant(g), g.expiresAt))
    /\ UNCHANGED << time, session, lastWaiterId >>

EndLockDelay(d) ==
    /\ HasPassed(d.expiresAt)
    /\ table' = GrantWaiters(CheckExpired([table EXCEPT !.lockDelays = @ \ {d}], d.expiresAt))
    /\ UNCHANGED << time, session, lastWaiterId >>

\* A grant that is being revoked is no longer persistent, because only its session can confirm the
\* revocation.
StartRevocation(g) ==
    /\ g.session # Orphaned
    /\ table' = UpdateGrant(g, [g EXCEPT !.options.persistent = FALSE])
    /\ UNCHANGED << time, session, lastWaiterId >>

\* A grant is revoked, either after its client has seen the revocation (see Revocation) or by force.
Revoke(g, force) ==
    /\ table' = GrantWaiters(IF force THEN BreakGrant(g) ELSE RemoveGrant(g))
    /\ UNCHANGED << time, session, lastWaiterId >>

WaitTimesOut(w) ==
    /\ HasPassed(w.deadline)
    /\ table' = GrantWaiters(CheckExpired(RemoveWaiter(w), w.deadline))
    /\ UNCHANGED << time, session, lastWaiterId >>

\* The engine rejects a waiter, because it is a deadlock victim (see MultiLock), the grant that it
\* would convert is being revoked, it has lost a permission, or the lock has moved.
AbortWait(w) ==
    /\ table' = GrantWaiters(RemoveWaiter(w))
    /\ UNCHANGED << time, session, lastWaiterId >>

Cancel(w) ==
    /\ HasLiveSession(w)
    /\ table' = GrantWaiters(RemoveWaiter(w))
    /\ UNCHANGED << time, session, lastWaiterId >>

----------------------------------------------------------------------------
(* Ending sessions. Cleanup is incremental: waiters first, then grants, then the session record. *)

EndSession(s, state) ==
    /\ session[s] = "alive"
    /\ session' = [session EXCEPT ![s] = state]
    /\ UNCHANGED << time, table, lastWaiterId >>

NeedsCleanup(s) == s # Orphaned /\ session[s] \in {"expired", "ended"}
HasWaiters(s) == \E w \in table.waiters : w.session = s
HasGrants(s) == \E g \in table.grants : g.session = s

CleanUpWaiter(w) ==
    /\ NeedsCleanup(w.session)
    /\ table' = GrantWaiters(RemoveWaiter(w))
    /\ UNCHANGED << time, session, lastWaiterId >>

CleanUpGrant(g) ==
    /\ NeedsCleanup(g.session) /\ ~HasWaiters(g.session)
    /\ ~g.options.persistent
    /\ table' = GrantWaiters(IF session[g.session] = "expired" THEN BreakGrant(g) ELSE RemoveGrant(g))
    /\ UNCHANGED << time, session, lastWaiterId >>

\* A persistent grant remains until it is revoked or its hold expires.
OrphanGrant(g) ==
    /\ NeedsCleanup(g.session) /\ ~HasWaiters(g.session)
    /\ g.options.persistent
    /\ table' = UpdateGrant(g, [g EXCEPT !.session = Orphaned, !.owner = Orphaned])
    /\ UNCHANGED << time, session, lastWaiterId >>

DeleteSession(s) ==
    /\ NeedsCleanup(s) /\ ~HasWaiters(s) /\ ~HasGrants(s)
    /\ session' = [session EXCEPT ![s] = "deleted"]
    /\ UNCHANGED << time, table, lastWaiterId >>

----------------------------------------------------------------------------

TimePasses(t) ==
    /\ t > time
    /\ time' = t
    /\ UNCHANGED << session, table, lastWaiterId >>

\* The token counter is shared, so grants in other namespaces also advance it.
GrantElsewhere(token) ==
    /\ token > table.token
    /\ table' = [table EXCEPT !.token = token]
    /\ UNCHANGED << time, session, lastWaiterId >>

Timeouts == WaitTimeouts \cup {Forever}

Next ==
    \/ \E s \in Sessions, o \in Owners, l \in Locks, m \in RequestModes, opts \in Options, p \in Priorities :
           AcquireGranted(s, o, l, m, opts, p)
    \/ \E s \in Sessions, o \in Owners, l \in Locks, m \in RequestModes, t \in Timeouts,
           opts \in Options, p \in Priorities : AcquireQueued(s, o, l, m, t, opts, p)
    \/ \E s \in Sessions, o \in Owners, l \in Locks, m \in RequestModes, p \in Priorities :
           AcquireRejected(s, o, l, m, p)
    \/ \E g \in table.grants : Reenter(g)
    \/ \E g \in table.grants, hold \in 1..MaxTime - time : Extend(g, hold)
    \/ \E g \in table.grants, hold \in 1..MaxTime - time : Adopt(g, hold)
    \/ \E g \in table.grants, m \in RequestModes : ConvertGranted(g, m)
    \/ \E g \in table.grants, m \in RequestModes, t \in Timeouts : ConvertQueued(g, m, t)
    \/ \E g \in table.grants, m \in RequestModes : ConvertRejected(g, m)
    \/ \E g \in table.grants : ReleaseReentry(g)
    \/ \E g \in table.grants : Release(g)
    \/ \E g \in table.grants : ExpireHold(g)
    \/ \E d \in table.lockDelays : EndLockDelay(d)
    \/ \E g \in table.grants : StartRevocation(g)
    \/ \E g \in table.grants, force \in BOOLEAN : Revoke(g, force)
    \/ \E w \in table.waiters : WaitTimesOut(w)
    \/ \E w \in table.waiters : AbortWait(w)
    \/ \E w \in table.waiters : Cancel(w)
    \/ \E s \in Sessions, state \in {"expired", "ended"} : EndSession(s, state)
    \/ \E w \in table.waiters : CleanUpWaiter(w)
    \/ \E g \in table.grants : CleanUpGrant(g)
    \/ \E g \in table.grants : OrphanGrant(g)
    \/ \E s \in Sessions : DeleteSession(s)
    \/ time < MaxTime /\ TimePasses(time + 1)
    \/ HasSpareToken /\ GrantElsewhere(table.token + 1)

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* Invariants *)

\* All grants on a lock, including those implied by its descendants, are compatible with
\* each other and with the lock delays of others.
HoldersCompatible ==
    \A g \in table.grants : \A h \in (table.grants \ {g}) \cup table.lockDelays : SameOwner(g, h) \/ ~Conflicts(g, h)

\* No two grants have the same token, and none exceeds the last token.
TokensStrictlyIncrease ==
    /\ \A g, h \in table.grants : g # h => g.token # h.token
    /\ \A g \in table.grants : g.token <= table.token
    /\ \A g \in table.grants : \A p \in g.slots : g.token <= table.records[p.lock][p.mode]

\* A floor is below the token of its grant, and no incompatible grant was issued between the two.
FloorsCoverConflictingGrants ==
    \A g \in table.grants :
        /\ g.floor < g.token
        /\ \A p \in g.slots : \A f \in RecordFields \ CompatibleModes(p.mode) :
               table.records[p.lock][f] < g.token => table.records[p.lock][f] <= g.floor

\* An owner has at most one grant on a lock, and at most one waiting request.
OneGrantPerOwner ==
    /\ \A g, h \in table.grants : (g # h /\ SameOwner(g, h)) => g.lock # h.lock
    /\ \A v, w \in table.waiters : v # w => ~SameOwner(v, w)

\* A grant never overtakes an earlier conflicting waiter with a smaller key, except for conversions
\* and owners that already hold one of the required locks.
NoOvertaking ==
    \A g \in table.grants : \A w \in table.waiters :
        (w.waiterId < g.waiterId /\ w.key < g.key /\ ~IsConversion(w) /\ ~g.mayBypass /\ ~SameOwner(g, w))
            => ~Conflicts(w, g)

NoGrantableWaiter == GrantableWaiters(table) = {}

\* An owner that waits for a conversion holds the grant to convert, and no two holders of a
\* lock wait for each other.
ConversionsHaveGrants ==
    /\ \A w \in table.waiters : IsConversion(w) => \E g \in OwnGrants(table, w) : g.token = w.convertingToken
    /\ \A v, w \in table.waiters : (v # w /\ IsConversion(v) /\ IsConversion(w) /\ v.lock = w.lock) =>
           \A g \in OwnGrants(table, v) : \A h \in OwnGrants(table, w) :
               Compatible(v.mode, h.mode) \/ Compatible(w.mode, g.mode)

\* Every waiter and every grant that is not persistent belongs to a session that still exists.
RequestsHaveLiveSessions ==
    /\ \A g \in table.grants : IF g.session = Orphaned THEN g.options.persistent ELSE session[g.session] # "deleted"
    /\ \A w \in table.waiters : session[w.session] # "deleted"

NoGrantsToEndedSessions == "grant to ended session" \notin table.violations

\* Deadlines never fire early, and only a first adoption shortens a hold.
NoEarlyExpiry == "early expiry" \notin table.violations

\* A grant that ends involuntarily starts its full lock delay.
LockDelaysAreStarted == "missing lock delay" \notin table.violations

\* Tokens in lock records never exceed the counter.
NoFutureTimestamps == \A l \in Locks : \A f \in RecordFields : table.records[l][f] <= table.token

----------------------------------------------------------------------------
(* Liveness *)

\* With bounded counters, new requests would eventually stop, and even an unfair queue would drain.
\* LiveSpec therefore follows each step with Renumber, which resets log time to 1 and replaces tokens
\* and waiter IDs with their ranks. This preserves all that queueing depends on: the order of keys,
\* the identity of tokens and the time left until each deadline. It discards floors, lock records and
\* history fields. The model stays finite, while requests keep arriving and time passes forever.

WaiterRank(w) == Cardinality({v \in table.waiters : v.waiterId <= w.waiterId})
TokenRank(token) == Cardinality({x \in table.grants \cup table.lockDelays : x.token <= token})
ShiftDeadline(deadline) == IF deadline = Never THEN Never ELSE 1 + Max(0, deadline - time)

RenumberedTable ==
    [table EXCEPT
        !.grants = {[g EXCEPT !.token = TokenRank(@), !.expiresAt = ShiftDeadline(@),
                              !.floor = 0, !.key = 0, !.waiterId = 0, !.mayBypass = FALSE] : g \in @},
        !.waiters = {[w EXCEPT !.waiterId = WaiterRank(w), !.key = @ - w.waiterId + WaiterRank(w),
                               !.convertingToken = TokenRank(@), !.deadline = ShiftDeadline(@)] : w \in @},
        !.lockDelays = {[d EXCEPT !.token = TokenRank(@), !.expiresAt = ShiftDeadline(@)] : d \in @},
        !.token = TokenRank(@),
        !.records = [l \in Locks |-> EmptyRecord]]

IsRenumbered == time = 1 /\ table = RenumberedTable /\ lastWaiterId = Cardinality(table.waiters)

Renumber ==
    /\ time' = 1
    /\ table' = RenumberedTable
    /\ lastWaiterId' = Cardinality(table.waiters)
    /\ UNCHANGED session

LiveNext == IF IsRenumbered THEN Next ELSE Renumber

OwnedBy(X, s, o) == {x \in X : x.session = s /\ x.owner = o}

\* Nothing forces a cancellation, an abort, a revocation or the end of a session. For a waiter without
\* a timeout in a live session, only a grant can therefore satisfy WaitersMakeProgress.
Fairness ==
    /\ WF_vars(Renumber)
    \* There is eventually a leader, and it proposes ticks.
    /\ WF_vars(time < MaxTime /\ TimePasses(time + 1))
    /\ \A s \in Sessions, o \in Owners :
        \* The engine processes deadlines in order, so later ones cannot starve an earlier one.
        /\ WF_vars(\E w \in OwnedBy(table.waiters, s, o) : WaitTimesOut(w))
        /\ WF_vars(\E g \in OwnedBy(table.grants, s, o) : ExpireHold(g))
        /\ WF_vars(\E d \in OwnedBy(table.lockDelays, s, o) : EndLockDelay(d))
        \* Each entry continues the cleanup of ended sessions.
        /\ WF_vars(\E w \in OwnedBy(table.waiters, s, o) : CleanUpWaiter(w))
        /\ WF_vars(\E g \in OwnedBy(table.grants, s, o) : CleanUpGrant(g))
        \* The assumption about clients: a live holder eventually releases its lock, instead of
        \* extending or converting it forever. It need not do so while it waits for an upgrade, or
        \* after its hold has expired. Fairness is strong because each upgrade disables this action.
        /\ SF_vars(\E g \in OwnedBy(table.grants, s, o) : ~IsWaiting(s, o) /\ ~HasPassed(g.expiresAt) /\ Release(g))

LiveSpec == Init /\ [][LiveNext]_vars /\ Fairness

\* Every waiter is eventually granted or removed. No step both ends an owner's wait and starts another.
\*
\* This is checked for one lock in FIFO order, without reentrant or persistent grants. Priorities can
\* starve a waiter, and a persistent grant can remain until an operator revokes it. With several
\* locks, progress also requires deadlock detection, which MultiLock specifies.
WaitersMakeProgress == \A s \in Sessions, o \in Owners : IsWaiting(s, o) ~> ~IsWaiting(s, o)

=============================================================================
