----------------------------- MODULE SessionTrace -----------------------------
(***************************************************************************)
(* Validates a recorded session against SessionView.                       *)
(*                                                                         *)
(* Trace contains the session's log entries and acknowledged heartbeats,   *)
(* with their true times. See LockTrace for how traces are replayed.       *)
(***************************************************************************)
EXTENDS SessionView, Sequences

CONSTANTS Trace, First

VARIABLE at \* the number of records replayed

TraceInit ==
    /\ at = 0
    /\ now = First.now
    /\ leadership = First.leadership
    /\ logTime = First.logTime
    /\ state = First.state
    /\ timerStartedAt = First.timerStartedAt
    /\ lastHeartbeatAt = First.lastHeartbeatAt
    /\ unresponsiveFor = First.unresponsiveFor
    /\ endedAt = First.endedAt

Match(e) ==
    \/ e.action = "TimePasses" /\ TimePasses(e.time)
    \/ e.action = "Commit" /\ Commit(e.time)
    \/ e.action = "CommitBecomeLeader" /\ CommitBecomeLeader(e.term)
    \/ e.action = "CommitUnresponsive" /\ CommitUnresponsive(e.term, e.heartbeatAge)
    \/ e.action = "CommitAlive" /\ CommitAlive(e.term)
    \/ e.action = "CommitExpiry" /\ CommitExpiry(e.term)
    \/ e.action = "CommitRejected" /\ CommitRejected(e.term, e.entryTerm)
    \/ e.action = "Acknowledge" /\ Acknowledge(e.sentAt)
    \/ e.action = "CommitClose" /\ CommitClose

TraceNext ==
    /\ at < Len(Trace)
    /\ at' = at + 1
    /\ Match(Trace[at + 1])

TraceSpec == TraceInit /\ [][TraceNext]_<< vars, at >>

=============================================================================
