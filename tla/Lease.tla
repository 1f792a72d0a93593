-------------------------------- MODULE Lease --------------------------------
(***************************************************************************)
(* Until when may the holder of a lease act?  A lease has no session and   *)
(* no heartbeats.  It belongs to a secret, and it ends in log time.  This  *)
(* module specifies why it never ends while its caller considers it valid, *)
(* and why a repeated request takes effect once.                           *)
(*                                                                         *)
(* WHAT IT MODELS.  One exclusive lock with its queue, and a caller for    *)
(* each secret.  A request that was sent may be executed never, once or    *)
(* often, at any later time and in any order.  This also covers the node   *)
(* that repeats a request for a waiting caller.  A lease that has waited   *)
(* must be claimed by such a repetition, or the engine abandons it.  Each  *)
(* end and each rejection leaves a receipt, which the engine forgets later.  *)
(* Deadlines may be processed late.  A caller hears each answer at once,   *)
(* which is the worst case: a lost or late answer only shortens validity.  *)
(*                                                                         *)
(* TIME.  `now' is true time in ticks.  A perfect clock advances Unit      *)
(* units a tick, and a real one a unit more or less, so the bound r of the *)
(* rates is 1/Unit.  A leader stamps an entry after its commands have      *)
(* arrived, and the entry may be applied much later.  A new leader         *)
(* continues from the last stamp in the log.  So log time loses the time   *)
(* since that stamp, and stands still while there is no leader.            *)
(*                                                                         *)
(* WHAT IT LEAVES OUT.  Modes, floors, lock delays and the deadlines of    *)
(* waits (LockEngine), several locks at once (MultiLock), revocations,     *)
(* values, conditions, permissions, limits and restored backups.  Nonces: each  *)
(* copy of an extension moves the end.  A lease without an end is one      *)
(* whose Hold is beyond MaxTime.                                           *)
(*                                                                         *)
(* STANDS FOR.  engine: lease.go, receipt.go, due.go and the three         *)
(* commands; nodes/group/leadership; client/validity; and the validity     *)
(* that the HTTP API reports.                                              *)
(***************************************************************************)
EXTENDS Integers, Sequences, FiniteSets

CONSTANTS
    Secrets,      \* numbered from 1
    Kinds,        \* what callers send after their first request: "acquire", "extend", "release"
    MaxFurther,   \* the maximum number of these further requests
    MaxTime, MaxTerm, MaxToken,
    Unit,         \* the units that a perfect clock advances in a tick
    CallerRate,   \* those of the callers' clocks; the slowest is the worst
    LeaderRates,  \* those that a leader's clock may advance
    Hold, ClaimWithin, ReceiptsKept, \* in units of log time
    Mutant

VARIABLES
    now,      \* true time
    leader,   \* its term, its clock's rate, and the true time and the log time at which it began
    time,     \* replicated: log time
    book,     \* replicated: the record of each secret, the queue and the last token
    requests, \* all that were sent, each with the log time of the first answer that let it wait
    caller    \* by secret: the token that it has heard, and until when it may act by its own clock

vars == << now, leader, time, book, requests, caller >>

None == -1
Max(a, b) == IF a >= b THEN a ELSE b
Passed(deadline) == deadline # None /\ deadline <= time

\* The state of a record is "unknown", "waits", "holds" or "receipt". claimBy is None once an
\* answer has had the grant. Only the invariants use asked: it is the true time at which the last
\* request was sent that began or extended the lease.
Unknown == [state |-> "unknown", token |-> 0, until |-> None, claimBy |-> None, ended |-> None, asked |-> 0]
Holders(b) == {s \in Secrets : b.of[s].state = "holds"}
Is(s, state) == book.of[s].state = state
Stands(s) == Is(s, "holds") /\ ~Passed(book.of[s].until)

\* Only the invariants use what is noted.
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

\* A caller forgets a validity that is over. That only makes the model smaller.
TimePasses ==
    /\ now < MaxTime
    /\ now' = now + 1
    /\ caller' = [s \in Secrets |-> IF caller[s].until > (now + 1) * CallerRate THEN caller[s]
                                    ELSE [caller[s] EXCEPT !.until = 0]]
    /\ UNCHANGED << leader, time, book, requests >>

LogClock(t) == leader.began + (t - leader.since) * leader.rate

\* An entry is applied that was stamped at true time t. Mutant lateStamp: a stamp of the first
\* leadership counts in a later one.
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

\* The current entry may contain these requests, because it was stamped after they were sent. A
\* request from before the election needs no stamp: the engine ignores that of an earlier term.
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

\* A caller stops acting before it sends a release. Nothing is counted from that moment, so the
\* model does not keep it.
SendFurther(s, kind) ==
    /\ Cardinality(requests) < Cardinality(Begun) + MaxFurther
    /\ ~LetGo(s)
    /\ requests' = requests \cup {Request(s, kind, IF kind = "release" THEN 0 ELSE now)}
    /\ caller' = IF kind = "release" THEN [caller EXCEPT ![s].until = 0] ELSE caller
    /\ UNCHANGED << now, leader, time, book >>

\* At least so much passes on any clock during a length of log time: length (1 - 2r).
Surely(length) == IF Mutant = "noRateError" THEN length ELSE (length * (Unit - 2)) \div Unit

\* Mutant waitOfTheLease: a caller's repetition also counts the wait of its earlier request.
Waited(r) ==
    LET firsts == {q.first : q \in {p \in requests : p = r \/ (Mutant = "waitOfTheLease" /\ p.secret = r.secret)}} \ {None}
    IN IF firsts = {} THEN 0 ELSE time - (CHOOSE f \in firsts : \A g \in firsts : f <= g)

\* The answer to r has a grant. Its validity counts from the sending of r.
Tell(r, lease) ==
    LET from == IF Mutant = "fromTheAnswer" THEN now ELSE r.sent
        remaining == IF Mutant = "wholeHoldAgain" THEN Hold ELSE lease.until - time
        until == Max(caller[r.secret].until, from * CallerRate + Surely(Waited(r) + remaining))
    IN caller' = [caller EXCEPT ![r.secret] =
           [token |-> lease.token, until |-> IF LetGo(r.secret) \/ until <= now * CallerRate THEN 0 ELSE until]]

\* The answer to r says that the lease waits.
TellToWait(r) == requests' = IF r.first = None THEN (requests \ {r}) \cup {[r EXCEPT !.first = time]} ELSE requests

----------------------------------------------------------------------------
(* The engine. A request that no action takes is rejected, and changes nothing. *)

Give(b, s, token) ==
    Note([b EXCEPT !.token = token, !.of[s] = [@ EXCEPT !.state = "holds", !.token = token, !.until = time + Hold]],
         token <= b.token, "old token")

\* The first waiter gets a free lock. Its hold begins, although its caller does not know yet.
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

\* The first repetition after the grant claims the lease. Later ones only get the same grant.
Claim(r) ==
    /\ Stands(r.secret)
    /\ book' = IF Mutant = "abandonsTheClaimed" THEN book ELSE [book EXCEPT !.of[r.secret].claimBy = None]
    /\ Tell(r, book.of[r.secret])
    /\ UNCHANGED << now, leader, time, requests >>

\* Request r names the lease s. Mutant earlierSecret: the secret of an ended lease names the holder.
Names(r, s) == s = r.secret \/ (Mutant = "earlierSecret" /\ Is(r.secret, "receipt") /\ Is(s, "holds"))

Extend(r, s) ==
    LET lease == [book.of[s] EXCEPT !.until = Max(@, time + Hold), !.asked = Max(@, r.sent)] IN
    /\ Names(r, s)
    /\ Stands(s) \/ (Mutant = "extendsAfterTheEnd" /\ Is(s, "holds"))
    /\ lease.claimBy = None \/ Mutant = "extendsTheUnclaimed"
    /\ book' = Note([book EXCEPT !.of[s] = lease], Passed(book.of[s].until), "revived")
    /\ Tell(r, lease)
    /\ UNCHANGED << now, leader, time, requests >>

\* A release that overtakes its acquisition leaves a receipt, too.
Release(r, s) ==
    /\ Names(r, s)
    /\ Stands(s) \/ Is(s, "waits") \/ Is(s, "unknown")
    /\ book' = Ended(book, s)
    /\ UNCHANGED << now, leader, time, requests, caller >>

\* Not even the fastest clock has advanced by this length since the caller asked.
Early(s, length) == (now - book.of[s].asked) * (Unit + 1) < length
Known(s) == Is(s, "holds") /\ caller[s].token = book.of[s].token

\* A repetition that finds its unclaimed lease overdue takes this step, too.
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

\* From now on, a late copy of the request begins another lease. Exclusion must survive that.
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
(* What must always hold *)

\* A caller that may act is the only holder, with the token that it has heard. So no two callers
\* may act at the same true time.
ExclusionByValidity == \A s \in Secrets : Valid(s) => (Holders(book) = {s} /\ Known(s))

\* Each grant has a higher token than all earlier ones.
TokensStrictlyIncrease == "old token" \notin book.broken

\* A secret begins no lease within ReceiptsKept after it was rejected or released, or its lease ended.
SecretsActOnce == "begun again" \notin book.broken

\* Late, never early: in true time, a lease lasts for its hold, and an unclaimed one for ClaimWithin.
NothingEndsEarly == "ended early" \notin book.broken

\* No lease is extended after its end, even if the engine has not processed the deadline yet.
NothingIsRevived == "revived" \notin book.broken

\* A lease can be abandoned until an answer has had its grant.
UnknownLeasesAreDue == \A s \in Secrets : (Is(s, "waits") \/ Is(s, "holds")) => (Known(s) \/ book.of[s].claimBy # None)

=============================================================================
