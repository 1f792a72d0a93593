-------------------------------- MODULE Lease --------------------------------
(***************************************************************************)
(* Shows that a lease never expires while its holder considers it valid,   *)
(* and that retried requests take effect once. A lease is identified by a  *)
(* secret, has no heartbeats and expires in log time.                      *)
(*                                                                         *)
(* The model has one exclusive lock, and one caller that acquires each     *)
(* lease. Requests can be lost, delayed, reordered or duplicated, which    *)
(* also covers retries by a node. A lease that is granted after waiting    *)
(* must be claimed by a retry, or the engine abandons it. Ended and        *)
(* rejected leases leave a temporary receipt. Deadlines can fire late.     *)
(* Responses arrive immediately, which is the worst case because a delay   *)
(* only shortens validity.                                                 *)
(*                                                                         *)
(* The acquirer can stop using the lease and pass its secret to several    *)
(* workers, which try to adopt it. The first adoption replaces the         *)
(* remaining time, even if that shortens it. After that, the engine        *)
(* rejects all other callers.                                              *)
(*                                                                         *)
(* The variable now is true time in ticks. A perfect clock advances by     *)
(* Unit per tick and a real clock can be off by one, so the maximum drift  *)
(* r is 1/Unit. The leader timestamps an entry after its commands arrive,  *)
(* but may apply it much later. A new leader resumes from the last         *)
(* timestamp, so log time stops during elections.                          *)
(*                                                                         *)
(* Not modeled: modes, floors, lock delays and wait timeouts (see          *)
(* LockEngine), multiple locks (see MultiLock), revocation, values,        *)
(* conditions such as the token of an extension, permissions, limits,      *)
(* moves and restores. There are no nonces, so duplicate extensions each   *)
(* move the deadline. A TTL beyond MaxTime represents a lease without a    *)
(* TTL.                                                                    *)
(*                                                                         *)
(* Code: engine: lease.go, lease_commands.go, deadlines.go;                *)
(* nodes/group/leadership; client: lease.go; client/validity; and the      *)
(* validity that the HTTP API reports.                                     *)
(***************************************************************************)
EXTENDS Integers, Sequences, FiniteSets

CONSTANTS
    Secrets,       \* numbered from 1
    Adopters,      \* the IDs of workers that may adopt a lease; positive numbers
    FollowUpKinds, \* a subset of {"acquire", "extend", "release"}
    MaxFollowUps,  \* the maximum number of requests, not counting each caller's first
    MaxTime, MaxTerm, MaxToken,
    Unit,          \* units per tick on a perfect clock
    CallerRate,    \* units per tick on caller clocks; slowest is the worst case
    LeaderRates,   \* possible units per tick on leader clocks
    TTL,           \* of acquires and extensions; this and the following are in units of log time
    AdoptionTTL, ClaimTimeout, ReceiptRetention

VARIABLES
    now,      \* true time
    leader,   \* its term, its clock's rate, and the true time and the log time at which it began
    time,     \* replicated: log time
    table,    \* replicated: the record of each secret, the queue and the last token
    requests, \* all sent requests, with the log time when each was first queued
    handles   \* by secret and caller: the received token and the local validity deadline

vars == << now, leader, time, table, requests, handles >>

None == -1
Acquirer == 0 \* the acquirer sends no adopter ID
Callers == {Acquirer} \cup Adopters
OptionalTime == Nat \cup {None}

\* claimDeadline is None once the grant has been returned in a response. Only invariants use
\* earliestExpiry and earliestAbandon, which are readings of FastestClock.
LeaseType ==
    [state : {"unknown", "waiting", "held", "receipt"}, token : 0..MaxToken, adopter : Callers,
     expiresAt : OptionalTime, claimDeadline : OptionalTime, endedAt : OptionalTime,
     earliestExpiry : Nat, earliestAbandon : Nat]

TypeOK ==
    /\ now \in 0..MaxTime
    /\ leader \in [term : 1..MaxTerm, rate : LeaderRates, electedAt : 0..MaxTime, initialLogTime : Nat]
    /\ time \in Nat
    /\ table \in [leases : [Secrets -> LeaseType], queue : Seq(Secrets), token : 0..MaxToken,
                  violations : SUBSET {"old token", "reused secret", "early expiry", "late extension"}]
    /\ requests \subseteq [secret : Secrets, caller : Callers, kind : {"acquire", "extend", "release"},
                           ttl : {TTL, AdoptionTTL}, sentAt : 0..MaxTime, queuedAt : OptionalTime]
    /\ handles \in [Secrets -> [Callers -> [token : 0..MaxToken, validUntil : Nat, stopped : BOOLEAN]]]

Unknown ==
    [state |-> "unknown", token |-> 0, adopter |-> Acquirer, expiresAt |-> None, claimDeadline |-> None,
     endedAt |-> None, earliestExpiry |-> 0, earliestAbandon |-> 0]

Request(s, c, kind, ttl, sentAt) ==
    [secret |-> s, caller |-> c, kind |-> kind, ttl |-> ttl, sentAt |-> sentAt, queuedAt |-> None]

Init ==
    /\ now = 0
    /\ leader \in {[term |-> 1, rate |-> r, electedAt |-> 0, initialLogTime |-> 0] : r \in LeaderRates}
    /\ time = 0
    /\ table = [leases |-> [s \in Secrets |-> Unknown], queue |-> << >>, token |-> 0, violations |-> {}]
    /\ requests = {Request(1, Acquirer, "acquire", TTL, 0)}
    /\ handles = [s \in Secrets |-> [c \in Callers |-> [token |-> 0, validUntil |-> 0, stopped |-> FALSE]]]

Max(a, b) == IF a >= b THEN a ELSE b
HasPassed(deadline) == deadline # None /\ deadline <= time
StateOf(s) == table.leases[s].state
Holders(tbl) == {s \in Secrets : tbl.leases[s].state = "held"}
IsStillHeld(s) == StateOf(s) = "held" /\ ~HasPassed(table.leases[s].expiresAt)

\* Records a failed check on a step in the history field violations, which only invariants read.
Check(tbl, condition, violation) ==
    IF condition THEN tbl ELSE [tbl EXCEPT !.violations = @ \cup {violation}]

----------------------------------------------------------------------------
(* Time *)

CallerClock(t) == t * CallerRate
FastestClock(t) == t * (Unit + 1)
LogClock(t) == leader.initialLogTime + (t - leader.electedAt) * leader.rate

\* Expired validity deadlines are cleared to reduce the state space.
ClearIfExpired(validUntil, t) == IF validUntil > CallerClock(t) THEN validUntil ELSE 0

TimePasses ==
    /\ now < MaxTime
    /\ now' = now + 1
    /\ handles' = [s \in Secrets |-> [c \in Callers |-> [handles[s][c] EXCEPT !.validUntil = ClearIfExpired(@, now + 1)]]]
    /\ UNCHANGED << leader, time, table, requests >>

\* Applies an entry that was timestamped at true time t.
AdvanceLogTime(t) ==
    /\ LogClock(t) > time
    /\ time' = LogClock(t)
    /\ UNCHANGED << now, leader, table, requests, handles >>

Elect(rate) ==
    /\ leader.term < MaxTerm
    /\ leader' = [term |-> leader.term + 1, rate |-> rate, electedAt |-> now, initialLogTime |-> time]
    /\ UNCHANGED << now, time, table, requests, handles >>

\* Requests that were sent before the current entry's timestamp. Requests from before the election
\* need no timestamp, because the engine ignores timestamps from earlier terms.
Arrived(kind) == {r \in requests : r.kind = kind /\ (r.sentAt <= leader.electedAt \/ LogClock(r.sentAt) <= time)}

----------------------------------------------------------------------------
(* Callers *)

UsedSecrets == {r.secret : r \in requests}
HasSent(s, c) == \E r \in requests : r.secret = s /\ r.caller = c
FollowUpCount == Cardinality(requests) - Cardinality({<< r.secret, r.caller >> : r \in requests})
StopUsing(s, c) == [handles EXCEPT ![s][c] = [@ EXCEPT !.validUntil = 0, !.stopped = TRUE]]

SendAcquire(s) ==
    /\ s = Cardinality(UsedSecrets) + 1
    /\ requests' = requests \cup {Request(s, Acquirer, "acquire", TTL, now)}
    /\ UNCHANGED << now, leader, time, table, handles >>

\* A worker only has a handle once its adoption has succeeded. A caller stops using the lease before
\* releasing it. The send time of a release is irrelevant, so it is not recorded.
SendFollowUp(s, c, kind) ==
    /\ FollowUpCount < MaxFollowUps
    /\ ~handles[s][c].stopped
    /\ c = Acquirer \/ (handles[s][c].token # 0 /\ kind # "acquire")
    /\ requests' = requests \cup {Request(s, c, kind, TTL, IF kind = "release" THEN 0 ELSE now)}
    /\ handles' = IF kind = "release" THEN StopUsing(s, c) ELSE handles
    /\ UNCHANGED << now, leader, time, table >>

\* Worker c receives the secret. The acquirer is not notified of an adoption, so it must have stopped
\* using the lease by then. Its earlier requests may still be in flight.
SendAdoption(s, c) ==
    /\ ~HasSent(s, c)
    /\ requests' = requests \cup {Request(s, c, "extend", AdoptionTTL, now)}
    /\ handles' = StopUsing(s, Acquirer)
    /\ UNCHANGED << now, leader, time, table >>

\* The minimum time that passes on any clock during this much log time: duration * (1 - 2r).
AdjustForDrift(duration) == (duration * (Unit - 2)) \div Unit

TimeWaited(r) == IF r.queuedAt = None THEN 0 ELSE time - r.queuedAt

\* Responds to r with a grant, whose validity is measured from when r was sent.
RespondGranted(r, lease) ==
    LET handle == handles[r.secret][r.caller]
        remaining == lease.expiresAt - time
        validUntil == Max(handle.validUntil, CallerClock(r.sentAt) + AdjustForDrift(TimeWaited(r) + remaining))
    IN handles' = [handles EXCEPT ![r.secret][r.caller] =
           [@ EXCEPT !.token = lease.token, !.validUntil = IF handle.stopped THEN 0 ELSE ClearIfExpired(validUntil, now)]]

RespondQueued(r) ==
    requests' = IF r.queuedAt = None THEN (requests \ {r}) \cup {[r EXCEPT !.queuedAt = time]} ELSE requests

----------------------------------------------------------------------------
(* The engine. Requests that match no action are rejected without effect. *)

IssueGrant(tbl, s, token) ==
    Check([tbl EXCEPT !.token = token,
                      !.leases[s] = [@ EXCEPT !.state = "held", !.token = token, !.expiresAt = time + TTL]],
          token > tbl.token, "old token")

\* Grants a free lock to the first waiter. The TTL starts before the caller is notified.
GrantWaiter(tbl) ==
    IF Holders(tbl) # {} \/ Len(tbl.queue) = 0 THEN tbl
    ELSE IssueGrant([tbl EXCEPT !.queue = Tail(@)], Head(tbl.queue), tbl.token + 1)

RECURSIVE Without(_, _)
Without(queue, s) ==
    IF Len(queue) = 0 THEN queue
    ELSE IF Head(queue) = s THEN Tail(queue) ELSE << Head(queue) >> \o Without(Tail(queue), s)

EndLease(tbl, s) ==
    GrantWaiter([tbl EXCEPT !.queue = Without(@, s), !.leases[s] = [Unknown EXCEPT !.state = "receipt", !.endedAt = time]])

IsNewSecret(r) == StateOf(r.secret) = "unknown" /\ table.token + Len(table.queue) < MaxToken
EndedRecently(s) == table.leases[s].endedAt # None /\ time < table.leases[s].endedAt + ReceiptRetention

CreateLease(r) ==
    Check([table EXCEPT !.leases[r.secret] = [Unknown EXCEPT !.earliestExpiry = FastestClock(r.sentAt) + TTL,
                                                             !.earliestAbandon = FastestClock(r.sentAt) + ClaimTimeout]],
          ~EndedRecently(r.secret), "reused secret")

\* Once a lease is adopted, it only accepts requests from its adopter.
AcceptsCaller(s, c) == table.leases[s].adopter \in {Acquirer, c}

AcquireGranted(r) ==
    /\ IsNewSecret(r) /\ Holders(table) = {}
    /\ table' = IssueGrant(CreateLease(r), r.secret, table.token + 1)
    /\ RespondGranted(r, table'.leases[r.secret])
    /\ UNCHANGED << now, leader, time, requests >>

AcquireQueued(r) ==
    /\ IsNewSecret(r) /\ Holders(table) # {}
    /\ table' = [CreateLease(r) EXCEPT !.queue = Append(@, r.secret), !.leases[r.secret].state = "waiting",
                                       !.leases[r.secret].claimDeadline = time + ClaimTimeout]
    /\ RespondQueued(r)
    /\ UNCHANGED << now, leader, time, handles >>

\* The request does not wait.
AcquireRejected(r) ==
    /\ IsNewSecret(r) /\ Holders(table) # {}
    /\ table' = EndLease(table, r.secret)
    /\ UNCHANGED << now, leader, time, requests, handles >>

RetryWhileWaiting(r) ==
    /\ StateOf(r.secret) = "waiting"
    /\ table' = [table EXCEPT !.leases[r.secret].claimDeadline = time + ClaimTimeout]
    /\ RespondQueued(r)
    /\ UNCHANGED << now, leader, time, handles >>

\* The first retry after the grant claims the lease. Later retries return the same grant.
Claim(r) ==
    /\ IsStillHeld(r.secret) /\ AcceptsCaller(r.secret, r.caller)
    /\ table' = [table EXCEPT !.leases[r.secret].claimDeadline = None]
    /\ RespondGranted(r, table.leases[r.secret])
    /\ UNCHANGED << now, leader, time, requests >>

IsExtendable(s) == IsStillHeld(s) /\ table.leases[s].claimDeadline = None

UpdateLease(s, lease) ==
    Check([table EXCEPT !.leases[s] = lease], ~HasPassed(table.leases[s].expiresAt), "late extension")

\* An extension never shortens the lease. A duplicate of the first adoption is also an extension.
Extend(r) ==
    LET s == r.secret
        extended == [table.leases[s] EXCEPT !.expiresAt = Max(@, time + r.ttl),
                                            !.earliestExpiry = Max(@, FastestClock(r.sentAt) + r.ttl)]
    IN  /\ IsExtendable(s) /\ table.leases[s].adopter = r.caller
        /\ table' = UpdateLease(s, extended)
        /\ RespondGranted(r, extended)
        /\ UNCHANGED << now, leader, time, requests >>

\* The first extension with an adopter ID sets the expiry time exactly.
Adopt(r) ==
    LET adopted == [table.leases[r.secret] EXCEPT !.adopter = r.caller, !.expiresAt = time + r.ttl,
                                                  !.earliestExpiry = FastestClock(r.sentAt) + r.ttl]
    IN  /\ IsExtendable(r.secret) /\ r.caller \in Adopters
        /\ table.leases[r.secret].adopter = Acquirer
        /\ table' = UpdateLease(r.secret, adopted)
        /\ RespondGranted(r, adopted)
        /\ UNCHANGED << now, leader, time, requests >>

\* A release that arrives before its acquire also leaves a receipt.
Release(r) ==
    LET s == r.secret IN
    /\ IsStillHeld(s) \/ StateOf(s) \in {"waiting", "unknown"}
    /\ AcceptsCaller(s, r.caller)
    /\ table' = EndLease(table, s)
    /\ UNCHANGED << now, leader, time, requests, handles >>

CheckNotBefore(earliest) == Check(table, FastestClock(now) >= earliest, "early expiry")
IsKnownToCaller(s) == StateOf(s) = "held" /\ \E c \in Callers : handles[s][c].token = table.leases[s].token

\* This step also runs when a retry finds that its unclaimed lease has expired.
Expire(s) ==
    /\ HasPassed(table.leases[s].expiresAt)
    /\ table' = EndLease(CheckNotBefore(table.leases[s].earliestExpiry), s)
    /\ UNCHANGED << now, leader, time, requests, handles >>

Abandon(s) ==
    LET lease == table.leases[s] IN
    /\ HasPassed(lease.claimDeadline)
    /\ table' = EndLease(CheckNotBefore(IF IsKnownToCaller(s) THEN lease.earliestExpiry ELSE lease.earliestAbandon), s)
    /\ UNCHANGED << now, leader, time, requests, handles >>

WaitTimesOut(s) ==
    /\ StateOf(s) = "waiting"
    /\ table' = EndLease(table, s)
    /\ UNCHANGED << now, leader, time, requests, handles >>

\* After this step, a delayed duplicate creates a new lease. Exclusion must still hold.
ExpireReceipt(s) ==
    /\ StateOf(s) = "receipt" /\ ~EndedRecently(s)
    /\ table' = [table EXCEPT !.leases[s] = Unknown]
    /\ UNCHANGED << now, leader, time, requests, handles >>

----------------------------------------------------------------------------

Next ==
    \/ TimePasses
    \/ \E t \in leader.electedAt..now : AdvanceLogTime(t)
    \/ \E rate \in LeaderRates : Elect(rate)
    \/ \E s \in Secrets : SendAcquire(s)
    \/ \E s \in UsedSecrets, c \in Callers, kind \in FollowUpKinds : SendFollowUp(s, c, kind)
    \/ \E s \in UsedSecrets, c \in Adopters : SendAdoption(s, c)
    \/ \E r \in Arrived("acquire") : AcquireGranted(r)
    \/ \E r \in Arrived("acquire") : AcquireQueued(r)
    \/ \E r \in Arrived("acquire") : AcquireRejected(r)
    \/ \E r \in Arrived("acquire") : RetryWhileWaiting(r)
    \/ \E r \in Arrived("acquire") : Claim(r)
    \/ \E r \in Arrived("extend") : Extend(r)
    \/ \E r \in Arrived("extend") : Adopt(r)
    \/ \E r \in Arrived("release") : Release(r)
    \/ \E s \in Secrets : Expire(s)
    \/ \E s \in Secrets : Abandon(s)
    \/ \E s \in Secrets : WaitTimesOut(s)
    \/ \E s \in Secrets : ExpireReceipt(s)

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* Invariants *)

IsValid(s, c) == CallerClock(now) < handles[s][c].validUntil

\* A valid handle has the current token of the only holder, and no other handle is valid.
ExclusionByValidity ==
    \A s \in Secrets, c \in Callers : IsValid(s, c) =>
        /\ Holders(table) = {s}
        /\ handles[s][c].token = table.leases[s].token
        /\ \A d \in Callers \ {c} : ~IsValid(s, d)

\* Each grant has a higher token than all earlier ones.
TokensStrictlyIncrease == "old token" \notin table.violations

\* A secret cannot create another lease within ReceiptRetention of a rejection, release or expiration.
SecretsActOnce == "reused secret" \notin table.violations

\* Expiry and claim deadlines never fire early in true time.
NoEarlyExpiry == "early expiry" \notin table.violations

\* An expired lease cannot be extended or adopted, even if the engine has not processed the deadline yet.
NoExtensionAfterExpiry == "late extension" \notin table.violations

\* A lease keeps its claim deadline until the grant has been returned in a response.
UnclaimedLeasesHaveDeadlines ==
    \A s \in Secrets : StateOf(s) \in {"waiting", "held"} => (IsKnownToCaller(s) \/ table.leases[s].claimDeadline # None)

=============================================================================
