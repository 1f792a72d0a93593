----------------------------- MODULE SessionTrace -----------------------------
(***************************************************************************)
(* Does the history of a session in a recorded run conform to SessionView? *)
(*                                                                         *)
(* Trace is the history of one session: its entries in the log and its     *)
(* acknowledged heartbeats, with their true times.  LockTrace explains how *)
(* a trace is played.                                                      *)
(***************************************************************************)
EXTENDS SessionView, Sequences

CONSTANTS Trace, First

VARIABLE at \* the number of records played

TraceInit ==
    /\ at = 0
    /\ now = First.now
    /\ leadership = First.leadership
    /\ logTime = First.logTime
    /\ state = First.state
    /\ since = First.since
    /\ last = First.last
    /\ silence = First.silence
    /\ over = First.over

Match(e) ==
    \/ e.action = "TimePasses" /\ TimePasses(e.time)
    \/ e.action = "Commit" /\ Commit(e.time)
    \/ e.action = "CommitTakeLeadership" /\ CommitTakeLeadership(e.term)
    \/ e.action = "CommitSilent" /\ CommitSilent(e.term, e.observed)
    \/ e.action = "CommitAlive" /\ CommitAlive(e.term)
    \/ e.action = "CommitExpire" /\ CommitExpire(e.term)
    \/ e.action = "CommitRejected" /\ CommitRejected(e.term, e.at)
    \/ e.action = "Acknowledge" /\ Acknowledge(e.sent)
    \/ e.action = "CommitEnd" /\ CommitEnd

TraceNext ==
    /\ at < Len(Trace)
    /\ at' = at + 1
    /\ Match(Trace[at + 1])

TraceSpec == TraceInit /\ [][TraceNext]_<< vars, at >>

=============================================================================
