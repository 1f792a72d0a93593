------------------------------ MODULE LockTrace ------------------------------
(***************************************************************************)
(* Validates a recorded run against LockEngine.                            *)
(*                                                                         *)
(* Trace lists the engine transitions for one namespace in log order.      *)
(* trace.mjs generates it without using engine code. Each record specifies *)
(* an action, which must be enabled and produce exactly the recorded       *)
(* results. The run conforms if the entire trace can be replayed. Each     *)
(* prefix of the trace leads to exactly one state.                         *)
(***************************************************************************)
EXTENDS LockEngine, Sequences

CONSTANTS Trace, ClaimTimeout

VARIABLES
    at,    \* the number of records replayed
    leases \* each lease's ID, secret, claim deadline and adopter

TraceInit == Init /\ at = 0 /\ leases = {}

\* The grant or waiter that event e refers to.
GrantWithToken(e) == {g \in table.grants : g.session = e.session /\ g.owner = e.owner /\ g.lock = e.lock /\ g.token = e.token}
GrantOf(e) == {g \in GrantWithToken(e) : g.mode = e.mode}
WaiterOf(e) == {w \in table.waiters : SameOwner(w, e) /\ w.lock = e.lock /\ w.mode = e.mode}

\* The step must create or convert exactly the recorded grants, and likewise for lock delays and waiters.
RecordedFields(g) ==
    [session |-> g.session, owner |-> g.owner, lock |-> g.lock, mode |-> g.mode, token |-> g.token,
     floor |-> g.floor, expiresAt |-> g.expiresAt, holdCount |-> g.holdCount]
GrantsMatch(e) == {RecordedFields(g) : g \in {h \in table'.grants : \A k \in table.grants : k.token # h.token}} = e.granted
LockDelaysMatch(e) == {d.expiresAt : d \in table'.lockDelays \ table.lockDelays} = e.lockDelays
DeadlineMatches(e) == {w.deadline : w \in table'.waiters \ table.waiters} = {e.deadline}

Match(e) ==
    \/ e.action = "TimePasses" /\ TimePasses(e.time)
    \/ e.action = "GrantElsewhere" /\ GrantElsewhere(e.token)
    \/ /\ e.action = "AcquireGranted"
       /\ AcquireGranted(e.session, e.owner, e.lock, e.mode, e.options, 0)
       /\ GrantsMatch(e)
    \/ /\ e.action = "AcquireQueued"
       /\ AcquireQueued(e.session, e.owner, e.lock, e.mode, e.wait, e.options, 0)
       /\ DeadlineMatches(e)
    \/ e.action = "AcquireRejected" /\ AcquireRejected(e.session, e.owner, e.lock, e.mode, 0)
    \/ e.action = "Reenter" /\ \E g \in GrantOf(e) : g.holdCount + 1 = e.holdCount /\ Reenter(g)
    \/ e.action = "Extend" /\ \E g \in GrantOf(e) : time + e.hold = e.expiresAt /\ Extend(g, e.hold)
    \/ e.action = "Adopt" /\ \E g \in GrantOf(e) : time + e.hold = e.expiresAt /\ Adopt(g, e.hold)
    \/ e.action = "ConvertGranted" /\ \E g \in GrantWithToken(e) : ConvertGranted(g, e.mode) /\ GrantsMatch(e)
    \/ e.action = "ConvertQueued" /\ \E g \in GrantWithToken(e) : ConvertQueued(g, e.mode, e.wait) /\ DeadlineMatches(e)
    \/ e.action = "ConvertRejected" /\ \E g \in GrantWithToken(e) : ConvertRejected(g, e.mode)
    \/ e.action = "ReleaseReentry" /\ \E g \in GrantOf(e) : g.holdCount - 1 = e.holdCount /\ ReleaseReentry(g)
    \/ e.action = "Release" /\ \E g \in GrantOf(e) : Release(g) /\ GrantsMatch(e)
    \/ e.action = "ExpireHold" /\ \E g \in GrantOf(e) : ExpireHold(g) /\ GrantsMatch(e) /\ LockDelaysMatch(e)
    \/ e.action = "EndLockDelay" /\ \E d \in table.lockDelays : d.token = e.token /\ EndLockDelay(d) /\ GrantsMatch(e)
    \/ e.action = "StartRevocation" /\ \E g \in GrantOf(e) : StartRevocation(g)
    \/ e.action = "Revoke" /\ \E g \in GrantOf(e) : Revoke(g, e.force) /\ GrantsMatch(e) /\ LockDelaysMatch(e)
    \/ e.action = "WaitTimesOut" /\ \E w \in WaiterOf(e) : WaitTimesOut(w) /\ GrantsMatch(e)
    \/ e.action = "AbortWait" /\ \E w \in WaiterOf(e) : AbortWait(w) /\ GrantsMatch(e)
    \/ e.action = "Cancel" /\ \E w \in WaiterOf(e) : Cancel(w) /\ GrantsMatch(e)
    \/ e.action = "EndSession" /\ EndSession(e.session, e.state)
    \/ e.action = "CleanUpWaiter" /\ \E w \in WaiterOf(e) : CleanUpWaiter(w) /\ GrantsMatch(e)
    \/ e.action = "CleanUpGrant" /\ \E g \in GrantOf(e) : CleanUpGrant(g) /\ GrantsMatch(e) /\ LockDelaysMatch(e)
    \/ e.action = "OrphanGrant" /\ \E g \in GrantOf(e) : OrphanGrant(g)
    \/ e.action = "DeleteSession" /\ DeleteSession(e.session)

----------------------------------------------------------------------------
(* LockEngine treats a lease as a session. These steps check responses against the Lease module's
   rules for secrets, claims and adoption. *)

NoAdopter == ""
LiveLeases == {l \in leases : HasGrants(l.session) \/ HasWaiters(l.session)}
Lease(e, claimDeadline, adopter) ==
    [session |-> e.session, secret |-> e.secret, claimDeadline |-> claimDeadline, adopter |-> adopter]

\* Secrets and leases correspond one to one, and an adopted lease rejects these requests.
StoreLease(e, claimDeadline, adopter) ==
    /\ \A l \in LiveLeases : (l.session = e.session) = (l.secret = e.secret)
    /\ \A l \in LiveLeases : l.session = e.session => l.adopter = NoAdopter
    /\ leases' = {l \in LiveLeases : l.session # e.session} \cup {Lease(e, claimDeadline, adopter)}

RemainingTimeMatches(e) ==
    \E g \in GrantWithToken(e) : ~HasPassed(g.expiresAt) /\ g.expiresAt = DeadlineAfter(e.remaining)

AcceptsAdopter(l, adopter) == l.adopter \in {NoAdopter, adopter}

MatchLease(e) ==
    \/ e.action = "LeaseWaits" /\ WaiterOf(e) # {} /\ StoreLease(e, time + ClaimTimeout, NoAdopter)
    \/ e.action = "LeaseClaimed" /\ RemainingTimeMatches(e) /\ StoreLease(e, Never, NoAdopter)
    \/ /\ e.action = "LeaseExtended"
       /\ Lease(e, Never, e.adopter) \in leases
       /\ RemainingTimeMatches(e)
       /\ e.remaining = Never \/ e.remaining >= e.hold
       /\ UNCHANGED leases
    \/ /\ e.action = "LeaseAdopted"
       /\ Lease(e, Never, NoAdopter) \in leases
       /\ RemainingTimeMatches(e)
       /\ e.remaining # Never /\ e.remaining = e.hold
       /\ StoreLease(e, Never, e.adopter)
    \/ /\ e.action = "LeaseRejectedAsAdopted"
       /\ \E l \in LiveLeases : l.secret = e.secret /\ ~AcceptsAdopter(l, e.adopter)
       /\ UNCHANGED leases
    \/ /\ e.action = "LeaseReleased"
       /\ \E l \in leases : \E r \in e.releases : l.session = e.session /\ l.secret = r.secret /\ AcceptsAdopter(l, r.adopter)
       /\ UNCHANGED leases
    \* The claim deadline has passed, or the claim was rejected.
    \/ /\ e.action = "LeaseAbandoned"
       /\ \E l \in leases : /\ l.session = e.session /\ l.claimDeadline # Never
                            /\ HasPassed(l.claimDeadline) \/ l.secret \in e.rejectedSecrets
       /\ UNCHANGED leases

\* Unlike Extend, this can shorten or remove a Redis key's TTL. The command includes the expected
\* deadline.
SetKeyExpiry(g, e) ==
    /\ g.expiresAt = e.expected /\ ~HasPassed(g.expiresAt) /\ e.expiresAt = DeadlineAfter(e.hold)
    /\ table' = UpdateGrant(g, [g EXCEPT !.expiresAt = e.expiresAt])
    /\ UNCHANGED << time, session, lastWaiterId, leases >>

MatchKey(e) == e.action = "SetKeyExpiry" /\ \E g \in GrantWithToken(e) : SetKeyExpiry(g, e)

TraceNext ==
    /\ at < Len(Trace)
    /\ at' = at + 1
    /\ \/ Match(Trace[at + 1]) /\ UNCHANGED leases
       \/ MatchLease(Trace[at + 1]) /\ UNCHANGED vars
       \/ MatchKey(Trace[at + 1])

TraceSpec == TraceInit /\ [][TraceNext]_<< vars, at, leases >>

=============================================================================
