-------------------------------- MODULE Lease --------------------------------
(***************************************************************************)
(* Shows that a lease never expires while its holder considers it valid,   *)
(* and that retried requests take effect once. A lease is identified by a  *)
(* secret, has no heartbeats and expires in log time.                      *)
(*                                                                         *)
(* The model has one exclusive lock and one caller per secret. Requests    *)
(* can be lost, delayed, reordered or duplicated, which also covers        *)
(* retries by a node. A lease that is granted after waiting must be        *)
(* claimed by a retry, or the engine abandons it. Ended and rejected       *)
(* leases leave a temporary receipt. Deadlines can fire late. Responses    *)
(* arrive immediately, which is the worst case because a delay only        *)
(* shortens validity.                                                      *)
(*                                                                         *)
(* The variable now is true time in ticks. A perfect clock advances by     *)
(* Unit per tick and a real clock can be off by one, so the maximum drift  *)
(* r is 1/Unit. The leader timestamps an entry after its commands arrive,  *)
(* but may apply it much later. A new leader resumes from the last         *)
(* timestamp, so log time stops during elections.                          *)
(*                                                                         *)
(* Not modeled: modes, floors, lock delays and wait timeouts (see          *)
(* LockEngine), multiple locks (see MultiLock), revocation, values,        *)
(* conditions, permissions, limits and restores. There are no nonces, so   *)
(* duplicate extensions each move the deadline. A Hold beyond MaxTime      *)
(* represents a lease without a TTL.                                       *)
(*                                                                         *)
(* Code: engine: lease.go, deadlines.go and the three commands;            *)
(* nodes/group/leadership; client/validity; and the validity that the HTTP *)
(* API reports.                                                            *)
(***************************************************************************)
EXTENDS Integers, Sequences, FiniteSets

CONSTANTS
    Secrets,      \* numbered from 1
    Kinds,        \* follow-up request types: "acquire", "extend", "release"
    MaxFurther,   \* the maximum number of follow-up requests
    MaxTime, MaxTerm, MaxToken,
    Unit,         \* units per tick on a perfect clock
    CallerRate,   \* units per tick on caller clocks; slowest is the worst case
    LeaderRates,  \* possible units per tick on leader clocks
    Hold, ClaimWithin, ReceiptsKept, \* in units of log time
    Mutant

VARIABLES
    now,      \* true time
    leader,   \* its term, its clock's rate, and the true time and the log time at which it began
    time,     \* replicated: log time
    book,     \* replicated: the record of each secret, the queue and the last token
    requests, \* all sent requests, with the log time when each was first queued
    caller    \* by secret: the received token and the local validity deadline

vars == << now, leader, time, book, requests, caller >>

None == -1
Max(a, b) == IF a >= b THEN a ELSE b
Passed(deadline) == deadline # None /\ deadline <= time

\* A record's state is "unknown", "waits", "holds" or "receipt". claimBy is None once the grant has
\* been returned in a response. asked is only used by invariants, and is the true send time of the
\* last request that created or extended the lease.
Unknown == [state |-> "unknown", token |-> 0, until |-> None, claimBy |-> None, ended |-> None, asked |-> 0]
Holders(b) == {s \in Secrets : b.of[s].state = "holds"}
Is(s, state) == book.of[s].state = state
Stands(s) == Is(s, "holds") /\ ~Passed(book.of[s].until)

\* Records a violation for the invariants to check.
Note(b, wrong, what) == IF wrong THEN [b EXCEPT !.broken = @ \cup {what}] ELSE b

Request(s, kind, sent) == [secret |-> s, kind |-> kind, sent |-> sent, first |-> None]

Init ==
    /\ now = 0
    /\ leader \in {[term |-> 1, rate |-> r, since |-> 0, began |-> 0] : r \in LeaderRates}
    /\ time = 0
    /\ book = [of |-> [s \in Secrets |-> Unknown], queue |-> << >>, token |-> 0, broken |-> {}]
    /\ requests = {Request(1, "acquire", 0)}
    /\ caller = [s \in Secrets |-> [token |-> 0, until |-> 0]]

----------------------------------------------------------------------------
(* Time *)

\* Expired validity deadlines are cleared to reduce the state space.
TimePasses ==
    /\ now < MaxTime
    /\ now' = now + 1
    /\ caller' = [s \in Secrets |-> IF caller[s].until > (now + 1) * CallerRate THEN caller[s]
                                    ELSE [caller[s] EXCEPT !.until = 0]]
    /\ UNCHANGED << leader, time, book, requests >>

LogClock(t) == leader.began + (t - leader.since) * leader.rate

\* Applies an entry that was timestamped at true time t. The lateStamp mutant accepts a timestamp
\* from the first term in a later term.
Stamp(t) ==
    /\ \E stamp \in {LogClock(t)} \cup (IF Mutant = "lateStamp" THEN {leader.since * leader.rate} ELSE {}) :
           stamp > time /\ time' = stamp
    /\ UNCHANGED << now, leader, book, requests, caller >>

\* Mutant earlyAfterElection: the new leader adds a tick for the election.
Elect(rate) ==
    /\ leader.term < MaxTerm
    /\ leader' = [term |-> leader.term + 1, rate |-> rate, since |-> now,
                  began |-> IF Mutant = "earlyAfterElection" THEN time + rate ELSE time]
    /\ UNCHANGED << now, time, book, requests, caller >>

\* Requests that were sent before the current entry's timestamp. Requests from before the election
\* need no timestamp, because the engine ignores timestamps from earlier terms.
Arrived(kind) ==
    {r \in requests : r.kind = kind /\ (r.sent <= leader.since \/ LogClock(r.sent) <= time \/ Mutant = "stampsFirst")}

----------------------------------------------------------------------------
(* Callers *)

Begun == {r.secret : r \in requests}
LetGo(s) == \E r \in requests : r.secret = s /\ r.kind = "release"
Valid(s) == now * CallerRate < caller[s].until

SendFirst(s) ==
    /\ s = Cardinality(Begun) + 1
    /\ requests' = requests \cup {Request(s, "acquire", now)}
    /\ UNCHANGED << now, leader, time, book, caller >>

\* A caller stops using the lease before releasing it. The send time of a release is irrelevant, so
\* it is not recorded.
SendFurther(s, kind) ==
    /\ Cardinality(requests) < Cardinality(Begun) + MaxFurther
    /\ ~LetGo(s)
    /\ requests' = requests \cup {Request(s, kind, IF kind = "release" THEN 0 ELSE now)}
    /\ caller' = IF kind = "release" THEN [caller EXCEPT ![s].until = 0] ELSE caller
    /\ UNCHANGED << now, leader, time, book >>

\* The minimum time that passes on any clock during this much log time: length * (1 - 2r).
Surely(length) == IF Mutant = "noRateError" THEN length ELSE (length * (Unit - 2)) \div Unit

\* The waitOfTheLease mutant credits a retry with the time that an earlier request waited.
Waited(r) ==
    LET firsts == {q.first : q \in {p \in requests : p = r \/ (Mutant = "waitOfTheLease" /\ p.secret = r.secret)}} \ {None}
    IN IF firsts = {} THEN 0 ELSE time - (CHOOSE f \in firsts : \A g \in firsts : f <= g)

\* Responds to r with a grant, whose validity is measured from when r was sent.
Tell(r, lease) ==
    LET from == IF Mutant = "fromTheAnswer" THEN now ELSE r.sent
        remaining == IF Mutant = "wholeHoldAgain" THEN Hold ELSE lease.until - time
        until == Max(caller[r.secret].until, from * CallerRate + Surely(Waited(r) + remaining))
    IN caller' = [caller EXCEPT ![r.secret] =
           [token |-> lease.token, until |-> IF LetGo(r.secret) \/ until <= now * CallerRate THEN 0 ELSE until]]

\* Responds to r that the lease is queued.
TellToWait(r) == requests' = IF r.first = None THEN (requests \ {r}) \cup {[r EXCEPT !.first = time]} ELSE requests

----------------------------------------------------------------------------
(* The engine. Requests that match no action are rejected without effect. *)

Give(b, s, token) ==
    Note([b EXCEPT !.token = token, !.of[s] = [@ EXCEPT !.state = "holds", !.token = token, !.until = time + Hold]],
         token <= b.token, "old token")

\* Grants a free lock to the first waiter. The hold starts before the caller is notified.
Settled(b) ==
    IF Holders(b) # {} \/ Len(b.queue) = 0 THEN b
    ELSE LET s == Head(b.queue)
             given == Give([b EXCEPT !.queue = Tail(@)], s, IF Mutant = "inheritsTheToken" THEN b.token ELSE b.token + 1)
         IN IF Mutant = "claimedAtTheGrant" THEN [given EXCEPT !.of[s].claimBy = None] ELSE given

RECURSIVE Without(_, _)
Without(queue, s) ==
    IF Len(queue) = 0 THEN queue
    ELSE IF Head(queue) = s THEN Tail(queue) ELSE << Head(queue) >> \o Without(Tail(queue), s)

Ended(b, s) ==
    LET forgets == Mutant = "noReceipts" \/ (Mutant = "receiptsOnlyOfLeases" /\ b.of[s].state = "unknown")
    IN Settled([b EXCEPT !.queue = Without(@, s),
                         !.of[s] = [Unknown EXCEPT !.state = IF forgets THEN "unknown" ELSE "receipt", !.ended = time]])

MayBegin(r) == Is(r.secret, "unknown") /\ book.token + Len(book.queue) < MaxToken
Lately(s) == book.of[s].ended # None /\ time < book.of[s].ended + ReceiptsKept
Fresh(r) == Note([book EXCEPT !.of[r.secret] = [Unknown EXCEPT !.asked = r.sent]], Lately(r.secret), "begun again")

AcquireGranted(r) ==
    LET b == Give(Fresh(r), r.secret, book.token + 1) IN
    /\ MayBegin(r)
    /\ Holders(book) = {} \/ Mutant = "ignoresHolders"
    /\ book' = b
    /\ Tell(r, b.of[r.secret])
    /\ UNCHANGED << now, leader, time, requests >>

AcquireQueued(r) ==
    /\ MayBegin(r)
    /\ Holders(book) # {}
    /\ book' = [Fresh(r) EXCEPT !.queue = Append(@, r.secret), !.of[r.secret].state = "waits",
                                !.of[r.secret].claimBy = time + ClaimWithin]
    /\ TellToWait(r)
    /\ UNCHANGED << now, leader, time, caller >>

\* The request does not wait.
AcquireRejected(r) ==
    /\ MayBegin(r)
    /\ Holders(book) # {}
    /\ book' = Ended(book, r.secret)
    /\ UNCHANGED << now, leader, time, requests, caller >>

KeepPlace(r) ==
    /\ Is(r.secret, "waits")
    /\ book' = [book EXCEPT !.of[r.secret].claimBy = time + ClaimWithin]
    /\ TellToWait(r)
    /\ UNCHANGED << now, leader, time, caller >>

\* The first retry after the grant claims the lease. Later retries return the same grant.
Claim(r) ==
    /\ Stands(r.secret)
    /\ book' = IF Mutant = "abandonsTheClaimed" THEN book ELSE [book EXCEPT !.of[r.secret].claimBy = None]
    /\ Tell(r, book.of[r.secret])
    /\ UNCHANGED << now, leader, time, requests >>

\* Request r refers to lease s. In the earlierSecret mutant, an old secret matches the current
\* holder.
Names(r, s) == s = r.secret \/ (Mutant = "earlierSecret" /\ Is(r.secret, "receipt") /\ Is(s, "holds"))

Extend(r, s) ==
    LET lease == [book.of[s] EXCEPT !.until = Max(@, time + Hold), !.asked = Max(@, r.sent)] IN
    /\ Names(r, s)
    /\ Stands(s) \/ (Mutant = "extendsAfterTheEnd" /\ Is(s, "holds"))
    /\ lease.claimBy = None \/ Mutant = "extendsTheUnclaimed"
    /\ book' = Note([book EXCEPT !.of[s] = lease], Passed(book.of[s].until), "revived")
    /\ Tell(r, lease)
    /\ UNCHANGED << now, leader, time, requests >>

\* A release that arrives before its acquire also leaves a receipt.
Release(r, s) ==
    /\ Names(r, s)
    /\ Stands(s) \/ Is(s, "waits") \/ Is(s, "unknown")
    /\ book' = Ended(book, s)
    /\ UNCHANGED << now, leader, time, requests, caller >>

\* Less than length has elapsed since the request, even on the fastest clock.
Early(s, length) == (now - book.of[s].asked) * (Unit + 1) < length
Known(s) == Is(s, "holds") /\ caller[s].token = book.of[s].token

\* This step also runs when a retry finds that its unclaimed lease has expired.
HoldEnds(s) ==
    /\ Passed(book.of[s].until)
    /\ book' = Ended(Note(book, Early(s, Hold), "ended early"), s)
    /\ UNCHANGED << now, leader, time, requests, caller >>

Abandon(s) ==
    /\ Passed(book.of[s].claimBy)
    /\ book' = Ended(Note(book, Early(s, IF Known(s) THEN Hold ELSE ClaimWithin), "ended early"), s)
    /\ UNCHANGED << now, leader, time, requests, caller >>

WaitTimesOut(s) ==
    /\ Is(s, "waits")
    /\ book' = Ended(book, s)
    /\ UNCHANGED << now, leader, time, requests, caller >>

\* After this step, a delayed duplicate creates a new lease. Exclusion must still hold.
ForgetReceipt(s) ==
    /\ Is(s, "receipt")
    /\ ~Lately(s)
    /\ book' = [book EXCEPT !.of[s] = Unknown]
    /\ UNCHANGED << now, leader, time, requests, caller >>

----------------------------------------------------------------------------

Next ==
    \/ TimePasses
    \/ \E t \in leader.since .. now : Stamp(t)
    \/ \E rate \in LeaderRates : Elect(rate)
    \/ \E s \in Secrets : SendFirst(s)
    \/ \E s \in Begun, kind \in Kinds : SendFurther(s, kind)
    \/ \E r \in Arrived("acquire") : AcquireGranted(r)
    \/ \E r \in Arrived("acquire") : AcquireQueued(r)
    \/ \E r \in Arrived("acquire") : AcquireRejected(r)
    \/ \E r \in Arrived("acquire") : KeepPlace(r)
    \/ \E r \in Arrived("acquire") : Claim(r)
    \/ \E r \in Arrived("extend"), s \in Secrets : Extend(r, s)
    \/ \E r \in Arrived("release"), s \in Secrets : Release(r, s)
    \/ \E s \in Secrets : HoldEnds(s)
    \/ \E s \in Secrets : Abandon(s)
    \/ \E s \in Secrets : WaitTimesOut(s)
    \/ \E s \in Secrets : ForgetReceipt(s)

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* Invariants *)

\* A caller with a valid lease is the only holder and has the current token, so validity periods
\* never overlap.
ExclusionByValidity == \A s \in Secrets : Valid(s) => (Holders(book) = {s} /\ Known(s))

\* Each grant has a higher token than all earlier ones.
TokensStrictlyIncrease == "old token" \notin book.broken

\* A secret cannot create another lease within ReceiptsKept of a rejection, release or expiration.
SecretsActOnce == "begun again" \notin book.broken

\* Hold and claim deadlines never fire early in true time.
NothingEndsEarly == "ended early" \notin book.broken

\* An expired lease cannot be extended, even if the engine has not processed the deadline yet.
NothingIsRevived == "revived" \notin book.broken

\* A lease keeps its claim deadline until the grant has been returned in a response.
UnknownLeasesAreDue == \A s \in Secrets : (Is(s, "waits") \/ Is(s, "holds")) => (Known(s) \/ book.of[s].claimBy # None)

=============================================================================
