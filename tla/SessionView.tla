----------------------------- MODULE SessionView -----------------------------
(***************************************************************************)
(* The part of SessionExpiry that can be observed from outside.            *)
(*                                                                         *)
(* The rounds, queues and expiry tables of leaders are in their memory.  A *)
(* recorded run contains only the log's entries, the times at which they   *)
(* were first applied, and the heartbeats whose acknowledgement the client *)
(* received.  This module states what SessionExpiry guarantees about them. *)
(* Its actions have the names of the steps in SessionExpiry whose visible  *)
(* part they are.  Their guards are those of SessionExpiry expressed in    *)
(* true time, for clocks whose rates are within the bound.  The checker    *)
(* shows that these guards suffice for exclusion by validity, and          *)
(* refinement.mjs that SessionExpiry allows nothing else. SessionTrace     *)
(* plays recorded runs in this module.                                     *)
(*                                                                         *)
(* WHAT IT MODELS.  One session: successive leaderships, silence in the    *)
(* log, expiry, acknowledgements, and log time compared with true time.    *)
(*                                                                         *)
(* WHAT IT LEAVES OUT.  Everything that cannot be observed, and liveness:  *)
(* a leader that never records silence makes no wrong step (the oracle     *)
(* deadlines detects it).                                                  *)
(*                                                                         *)
(* STANDS FOR.  engine: leadership.go, open.go, state.go;                  *)
(* nodes/group/expiry, nodes/group/leadership; client/validity.            *)
(***************************************************************************)
EXTENDS Integers, FiniteSets

CONSTANTS
    Ttl, Grace,
    Rate,       \* how far a perfect clock advances in a unit of time
    Drift,      \* how much less or more a real clock may advance
    Grain,      \* how much further apart two readings may be because of rounding
    MaxTime, MaxTerm,
    Mutant

VARIABLES
    now,       \* true time
    leadership,    \* the current leadership: its term, its start in true time and in log time, and
                   \* the silence recorded before it
    logTime,
    state,     \* alive, expired or ended
    since,     \* when the session was opened or last given its TTL by a new leadership
    last,      \* the latest sending time of a heartbeat whose acknowledgement the client received
    silence,   \* the silence recorded in the log
    over       \* the true time at which the session ended

vars == << now, leadership, logTime, state, since, last, silence, over >>

Max(a, b) == IF a >= b THEN a ELSE b
Min(a, b) == IF a <= b THEN a ELSE b
Monus(a, b) == IF a >= b THEN a - b ELSE 0

\* The most that the fastest clock can have advanced between two times, and since a time.
Between(a, b) == (b - a) * (Rate + Drift) + Grain * Rate
Elapsed(t) == Between(t, now)

Init ==
    /\ now = 0
    /\ leadership = [term |-> 1, began |-> 0, time |-> 0, silence |-> 0]
    /\ logTime = 0
    /\ state = "alive"
    /\ since = 0
    /\ last = 0
    /\ silence = 0
    /\ over = 0

TimePasses(t) ==
    /\ t > now
    /\ now' = t
    /\ UNCHANGED << leadership, logTime, state, since, last, silence, over >>

\* A log clock never runs ahead of true time by more than its rate allows.
Stamp(t) ==
    /\ t >= logTime
    /\ (t - leadership.time) * Rate <= Elapsed(leadership.began) \/ Mutant = "wallClock"
    /\ logTime' = t

\* Any other entry is committed.
Commit(t) ==
    /\ t > logTime
    /\ state = "alive"
    /\ Stamp(t)
    /\ UNCHANGED << now, leadership, state, since, last, silence, over >>

\* A leadership begins. It has no effect on a session that is over.
CommitTakeLeadership(term) ==
    /\ term > leadership.term
    /\ state = "alive"
    /\ leadership' = [term |-> term, began |-> now, time |-> logTime, silence |-> silence]
    /\ since' = now
    /\ UNCHANGED << now, logTime, state, last, silence, over >>

CommitSilent(term, observed) ==
    /\ term = leadership.term
    /\ state = "alive"
    /\ Min(silence + observed, Ttl) * Rate <= Elapsed(last) \/ Mutant = "silenceInvented"
    /\ observed * Rate <= Elapsed(since) \/ Mutant = "silenceInvented"
    /\ silence' = Min(silence + observed, Ttl)
    /\ UNCHANGED << now, leadership, logTime, state, since, last, over >>

CommitAlive(term) ==
    /\ term = leadership.term
    /\ state = "alive"
    /\ silence' = 0
    /\ UNCHANGED << now, leadership, logTime, state, since, last, over >>

\* The whole TTL has passed since the last acknowledged heartbeat was sent. In this
\* leadership, the TTL less the silence recorded before it has passed.
CommitExpire(term) ==
    /\ term = leadership.term \/ Mutant = "noTermCheck"
    /\ state = "alive"
    /\ Ttl * Rate <= Elapsed(last) \/ Mutant \in {"early", "noTermCheck"}
    /\ Monus(Ttl, leadership.silence) * Rate <= Elapsed(since) \/ Mutant \in {"early", "noTermCheck"}
    /\ state' = "expired"
    /\ over' = now
    /\ UNCHANGED << now, leadership, logTime, since, last, silence >>

\* A decision is rejected if it is committed in another term than its own, or if the session
\* is over. The term of the commit may have no leadership yet.
CommitRejected(term, committed) ==
    /\ committed >= leadership.term \/ state # "alive"
    /\ term # committed \/ state # "alive"
    /\ UNCHANGED vars

\* The session's client learns that the heartbeat sent at time s was acknowledged.
Acknowledge(s) ==
    /\ s <= now
    /\ last' = Max(last, s)
    /\ silence * Rate <= Elapsed(Max(last, s)) \/ state # "alive" \/ Mutant = "ackSilent"
    /\ state # "expired" \/ Ttl * Rate <= Between(s, over) \/ Mutant = "ackTheExpiring"
    /\ UNCHANGED << now, leadership, logTime, state, since, silence, over >>

\* The client ends the session.
CommitEnd ==
    /\ state = "alive"
    /\ state' = "ended"
    /\ over' = now
    /\ UNCHANGED << now, leadership, logTime, since, last, silence >>

Next ==
    \/ \E t \in now + 1..Min(now + 1, MaxTime) : TimePasses(t)
    \/ \E t \in logTime + 1..MaxTime : Commit(t)
    \/ \E term \in leadership.term + 1..Min(leadership.term + 1, MaxTerm) : CommitTakeLeadership(term)
    \/ \E term \in 1..MaxTerm : \E d \in 1..2 : CommitSilent(term, d)
    \/ \E term \in 1..MaxTerm : CommitAlive(term)
    \/ \E term \in 1..MaxTerm : CommitExpire(term)
    \/ \E term \in 1..MaxTerm : \E committed \in 1..MaxTerm : CommitRejected(term, committed)
    \/ \E s \in last + 1..now : Acknowledge(s)
    \/ CommitEnd

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* What must always hold *)

\* A client considers its session valid until TTL less grace has passed by its own clock,
\* which may be slow within the bound.
Valid == (now - last) * (Rate - Drift) < (Ttl - Grace) * Rate

\* The session does not expire while its client considers it valid.
ExclusionByValidity == (state = "expired" /\ now = over) => ~Valid

NothingExpiresEarly == state = "expired" => Ttl * Rate <= Between(last, over)

SilenceIsTrue == state = "alive" => silence * Rate <= Elapsed(last)

\* Log time never advances faster than a fast clock.
LogTimeIsTrue == (logTime - leadership.time) * Rate <= Elapsed(leadership.began)

=============================================================================
