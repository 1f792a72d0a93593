----------------------------- MODULE SessionView -----------------------------
(***************************************************************************)
(* Specifies the externally observable behavior of SessionExpiry, so that  *)
(* SessionTrace can validate recorded runs.                                *)
(*                                                                         *)
(* A recorded run contains log entries, their apply times and acknowledged *)
(* heartbeats, but none of the leader's in-memory state. Each action here  *)
(* corresponds to a SessionExpiry action, with its guard restated in true  *)
(* time under bounded clock drift. Model checking shows that these guards  *)
(* imply exclusion by validity, and refinement.mjs checks that             *)
(* SessionExpiry refines this module.                                      *)
(*                                                                         *)
(* Not modeled: internal state and liveness. A leader that never expires   *)
(* sessions conforms to this module, but fails the deadlines oracle.       *)
(*                                                                         *)
(* Code: engine: session_lifecycle.go, state.go; nodes/group/expiry,       *)
(* nodes/group/leadership; client/validity.                                *)
(***************************************************************************)
EXTENDS Integers, FiniteSets

CONSTANTS
    Ttl, Grace,
    Rate,       \* how far a perfect clock advances in a unit of time
    Drift,      \* the maximum drift per unit of time
    Grain,      \* the rounding tolerance between two readings
    MaxTime, MaxTerm,
    Mutant

VARIABLES
    now,       \* true time
    leadership,    \* the current leadership: its term, its start in true time and in log time, and
                   \* the silence recorded before it
    logTime,
    state,     \* alive, expired or ended
    since,     \* when the session was opened or last given its TTL by a new leadership
    last,      \* the send time of the last acknowledged heartbeat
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

\* Log time never advances faster than the maximum clock rate.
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

\* A new leader takes over. Ended sessions are unaffected.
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

\* Expiration requires a full TTL since the last acknowledged heartbeat was sent. The current leader
\* must also have waited for the TTL minus the previously logged silence.
CommitExpire(term) ==
    /\ term = leadership.term \/ Mutant = "noTermCheck"
    /\ state = "alive"
    /\ Ttl * Rate <= Elapsed(last) \/ Mutant \in {"early", "noTermCheck"}
    /\ Monus(Ttl, leadership.silence) * Rate <= Elapsed(since) \/ Mutant \in {"early", "noTermCheck"}
    /\ state' = "expired"
    /\ over' = now
    /\ UNCHANGED << now, leadership, logTime, since, last, silence >>

\* A decision is rejected if it is from a different term or the session has ended. The committing
\* term's leadership may not have started yet.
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
(* Invariants *)

\* A client considers its session valid for TTL - grace on its local clock, which may run slow.
Valid == (now - last) * (Rate - Drift) < (Ttl - Grace) * Rate

\* The session does not expire while its client considers it valid.
ExclusionByValidity == (state = "expired" /\ now = over) => ~Valid

NoExpiryBeforeTTL == state = "expired" => Ttl * Rate <= Between(last, over)

UnresponsiveTimeIsAccurate == state = "alive" => silence * Rate <= Elapsed(last)

\* Log time never advances faster than a fast clock.
LogTimeIsTrue == (logTime - leadership.time) * Rate <= Elapsed(leadership.began)

=============================================================================
