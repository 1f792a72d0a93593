----------------------------- MODULE SessionView -----------------------------
(***************************************************************************)
(* Specifies the externally observable behavior of SessionExpiry, so that  *)
(* SessionTrace can validate recorded runs.                                *)
(*                                                                         *)
(* A recorded run contains log entries, their apply times and acknowledged *)
(* heartbeats, but none of the leader's in-memory state. The guards here   *)
(* restate those of SessionExpiry in true time under bounded clock drift,  *)
(* and add log time and closing a session. Model checking shows that these *)
(* guards imply exclusion by validity, and refinement.mjs checks that      *)
(* SessionExpiry refines this module.                                      *)
(*                                                                         *)
(* Not modeled: internal state and liveness. The guards only say how early *)
(* a step may happen, so a leader may extend deadlines after a stall. A    *)
(* leader that never expires sessions also conforms to this module, but    *)
(* fails the deadlines oracle.                                             *)
(*                                                                         *)
(* Code: engine: session_lifecycle.go, state.go; nodes/group/expiry,       *)
(* nodes/group/leadership; client/validity.                                *)
(***************************************************************************)
EXTENDS Integers

CONSTANTS
    Ttl, Grace,
    Rate,             \* how far a perfect clock advances in a unit of time
    Drift,            \* the maximum drift per unit of time
    Tolerance,        \* the rounding error between two clock readings
    MaxTime, MaxTerm

VARIABLES
    now,              \* true time
    leadership,       \* the current leadership: its term, its start in true time and in log time,
                      \* and the unresponsive time that was logged before it
    logTime,
    state,            \* the session's state
    timerStartedAt,   \* when the session was opened or the current leadership began, if later
    lastHeartbeatAt,  \* the send time of the last acknowledged heartbeat
    unresponsiveFor,  \* the logged unresponsive time
    endedAt           \* when the session expired or was closed

vars == << now, leadership, logTime, state, timerStartedAt, lastHeartbeatAt, unresponsiveFor, endedAt >>

Terms == 1..MaxTerm

TypeOK ==
    /\ now \in 0..MaxTime
    /\ leadership \in [term : Terms, startedAt : 0..now, startLogTime : 0..logTime, unresponsiveFor : 0..Ttl]
    /\ logTime \in 0..MaxTime
    /\ state \in {"alive", "expired", "closed"}
    /\ timerStartedAt \in 0..now
    /\ lastHeartbeatAt \in 0..now
    /\ unresponsiveFor \in 0..Ttl
    /\ endedAt \in 0..now

Max(a, b) == IF a >= b THEN a ELSE b
Min(a, b) == IF a <= b THEN a ELSE b

\* The fastest clock can measure the duration d between the true times a and b.
CanElapse(d, a, b) == d * Rate <= (b - a) * (Rate + Drift) + Tolerance * Rate

Init ==
    /\ now = 0
    /\ leadership = [term |-> 1, startedAt |-> 0, startLogTime |-> 0, unresponsiveFor |-> 0]
    /\ logTime = 0
    /\ state = "alive"
    /\ timerStartedAt = 0
    /\ lastHeartbeatAt = 0
    /\ unresponsiveFor = 0
    /\ endedAt = 0

TimePasses(t) ==
    /\ t > now
    /\ now' = t
    /\ UNCHANGED << leadership, logTime, state, timerStartedAt, lastHeartbeatAt, unresponsiveFor, endedAt >>

\* An entry with timestamp t is committed. Log time never advances faster than the fastest clock.
Commit(t) ==
    /\ t > logTime
    /\ state = "alive"
    /\ CanElapse(t - leadership.startLogTime, leadership.startedAt, now)
    /\ logTime' = t
    /\ UNCHANGED << now, leadership, state, timerStartedAt, lastHeartbeatAt, unresponsiveFor, endedAt >>

\* A new leader takes over. Ended sessions are unaffected.
CommitBecomeLeader(term) ==
    /\ term > leadership.term
    /\ state = "alive"
    /\ leadership' = [term |-> term, startedAt |-> now, startLogTime |-> logTime,
                      unresponsiveFor |-> unresponsiveFor]
    /\ timerStartedAt' = now
    /\ UNCHANGED << now, logTime, state, lastHeartbeatAt, unresponsiveFor, endedAt >>

CommitUnresponsive(term, heartbeatAge) ==
    LET total == Min(unresponsiveFor + heartbeatAge, Ttl)
    IN  /\ term = leadership.term
        /\ state = "alive"
        /\ CanElapse(total, lastHeartbeatAt, now)
        /\ CanElapse(heartbeatAge, timerStartedAt, now)
        /\ unresponsiveFor' = total
        /\ UNCHANGED << now, leadership, logTime, state, timerStartedAt, lastHeartbeatAt, endedAt >>

CommitAlive(term) ==
    /\ term = leadership.term
    /\ state = "alive"
    /\ unresponsiveFor' = 0
    /\ UNCHANGED << now, leadership, logTime, state, timerStartedAt, lastHeartbeatAt, endedAt >>

\* Expiry requires a full TTL since the last acknowledged heartbeat was sent. The current leader
\* must also have waited for the TTL minus the unresponsive time that it found in the log.
CommitExpiry(term) ==
    /\ term = leadership.term
    /\ state = "alive"
    /\ CanElapse(Ttl, lastHeartbeatAt, now)
    /\ CanElapse(Ttl - leadership.unresponsiveFor, timerStartedAt, now)
    /\ state' = "expired"
    /\ endedAt' = now
    /\ UNCHANGED << now, leadership, logTime, timerStartedAt, lastHeartbeatAt, unresponsiveFor >>

\* A command is rejected if the session has ended, or if its entry has a different term. The
\* leadership of that term may not have started yet.
CommitRejected(term, entryTerm) ==
    /\ state = "alive" => (entryTerm >= leadership.term /\ term # entryTerm)
    /\ UNCHANGED vars

\* The client learns that the heartbeat that it sent at sentAt was acknowledged.
Acknowledge(sentAt) ==
    /\ sentAt <= now
    /\ state = "alive" => CanElapse(unresponsiveFor, Max(lastHeartbeatAt, sentAt), now)
    /\ state = "expired" => CanElapse(Ttl, sentAt, endedAt)
    /\ lastHeartbeatAt' = Max(lastHeartbeatAt, sentAt)
    /\ UNCHANGED << now, leadership, logTime, state, timerStartedAt, unresponsiveFor, endedAt >>

\* The client closes the session.
CommitClose ==
    /\ state = "alive"
    /\ state' = "closed"
    /\ endedAt' = now
    /\ UNCHANGED << now, leadership, logTime, timerStartedAt, lastHeartbeatAt, unresponsiveFor >>

Next ==
    \/ \E t \in now + 1..Min(now + 1, MaxTime) : TimePasses(t)
    \/ \E t \in logTime + 1..MaxTime : Commit(t)
    \/ \E term \in Terms : CommitBecomeLeader(term)
    \/ \E term \in Terms, heartbeatAge \in 1..Ttl : CommitUnresponsive(term, heartbeatAge)
    \/ \E term \in Terms : CommitAlive(term)
    \/ \E term \in Terms : CommitExpiry(term)
    \/ \E term, entryTerm \in Terms : CommitRejected(term, entryTerm)
    \/ \E sentAt \in lastHeartbeatAt + 1..now : Acknowledge(sentAt)
    \/ CommitClose

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* Invariants *)

\* A client considers its session valid for TTL - grace on its local clock, which may run slow.
IsValid == (now - lastHeartbeatAt) * (Rate - Drift) < (Ttl - Grace) * Rate

\* The session does not expire while its client considers it valid.
ExclusionByValidity == state = "expired" => ~IsValid

NoExpiryBeforeTTL == state = "expired" => CanElapse(Ttl, lastHeartbeatAt, endedAt)

UnresponsiveTimeIsAccurate == state = "alive" => CanElapse(unresponsiveFor, lastHeartbeatAt, now)

LogTimeWithinDriftLimit == CanElapse(logTime - leadership.startLogTime, leadership.startedAt, now)

=============================================================================
