--------------------------- MODULE SessionExpiry ----------------------------
(***************************************************************************)
(* Shows that a session never expires while its client considers it valid, *)
(* even though leaders track heartbeats in memory and messages can be      *)
(* delayed indefinitely.                                                   *)
(*                                                                         *)
(* The model has one session, opened at time 0 and acknowledged by node 1  *)
(* in term 1. Raft is assumed correct. A deposed leader may never find out *)
(* that it was replaced, and a queued decision may commit in a later term  *)
(* on the same node. A leader only acknowledges a heartbeat after a quorum *)
(* check that started after the heartbeat arrived. The time for which a    *)
(* session has been unresponsive, called its silence, is logged in fixed   *)
(* increments.                                                             *)
(*                                                                         *)
(* The variable now is true time in ticks. Each clock advances by rate[p]  *)
(* per tick, and a perfect clock advances by Unit. With Unit = 4, the      *)
(* maximum drift r is 1/4 instead of the real 1/100. The minimum grace     *)
(* period, 2r TTL / (1+r), is then two ticks for a TTL of five, which      *)
(* keeps the model small.                                                  *)
(*                                                                         *)
(* Not modeled: locks (see LockEngine), revocation (see Revocation), log   *)
(* time (see SessionView and Lease), hold limits, per-node logs, and       *)
(* client suspension, which only shortens validity.                        *)
(*                                                                         *)
(* Code: nodes/group/leadership, nodes/group/expiry, nodes/group/quorum,   *)
(* client/validity; engine: session_lifecycle.go.                          *)
(***************************************************************************)
EXTENDS Naturals, Sequences, FiniteSets

CONSTANTS
    Leaders,    \* the nodes that may be elected, numbered from 1
    Voters,     \* all nodes
    Majorities, \* minimal majorities; larger ones add no behaviors
    MaxTerm,    \* the maximum number of terms
    MaxTime,    \* the number of ticks in the model
    Unit,       \* units per tick on a perfect clock
    ClientRates, LeaderRates, \* possible units per tick on real clocks
    Ttl, Grace, \* in ticks
    Step,       \* the increment in which silence is logged, in ticks
    MaxBeats,   \* the maximum number of heartbeats
    MaxQueue,   \* the maximum number of uncommitted decisions per node
    Mutant      \* "none", or a deliberate bug that the checker must find

VARIABLES
    now,      \* true time
    rate,     \* clock rates; 0 is the client
    term,     \* each node's durable term
    led,      \* by term: the elected node and the time of its election
    queue,    \* by node: its uncommitted decisions
    leadership,   \* by node: its leadership, with term 0 if there is none
    session,  \* replicated: whether the session is alive, and its recorded silence
    beats,    \* heartbeats in flight, identified by send time
    sent,     \* the number of heartbeats sent
    rounds,   \* by node: the number of quorum checks begun in its term
    answered, \* by node and voter: the latest quorum check that the voter has answered
    waiting,  \* by node: heartbeats that wait for a quorum check
    acks      \* acknowledgments: send time, term and start of validity

vars == << now, rate, term, led, queue, leadership, session, beats, sent,
           rounds, answered, waiting, acks >>

Client == 0
Max(a, b) == IF a >= b THEN a ELSE b
Min(a, b) == IF a <= b THEN a ELSE b
Monus(a, b) == IF a >= b THEN a - b ELSE 0
TtlUnits == Ttl * Unit
Fastest == CHOOSE r \in LeaderRates : \A s \in LeaderRates : r >= s

Local(n) == now * rate[n]
NoLeadership == [term |-> 0, deadline |-> 0, counted |-> 0,
             silent |-> FALSE, silences |-> 0, expiring |-> FALSE]

\* The node acts as leader because it has not seen a later term.
InLeadership(n) == /\ leadership[n].term > 0
                   /\ leadership[n].term = term[n]
                   /\ led[term[n]].who = n

\* Validity is measured from when the heartbeat was sent. Acknowledgments arrive immediately in the
\* model, which is the worst case because a delay only shortens validity.
Valid ==
    \E a \in acks : (now - a.from) * rate[Client] <
                    (IF Mutant = "noGrace" THEN Ttl ELSE Ttl - Grace) * Unit

Init ==
    /\ now = 0
    /\ rate \in {r \in [Leaders \cup {Client} -> ClientRates \cup LeaderRates] :
                    r[Client] \in ClientRates /\ \A n \in Leaders : r[n] \in LeaderRates}
    /\ term = [n \in Voters |-> 1]
    /\ led = << [who |-> 1, at |-> 0] >>
    /\ queue = [n \in Leaders |-> << >>]
    /\ leadership = [n \in Leaders |-> IF n = 1
                    THEN [NoLeadership EXCEPT !.term = 1, !.deadline = TtlUnits]
                    ELSE NoLeadership]
    /\ session = [alive |-> TRUE, silence |-> 0]
    /\ beats = {}
    /\ sent = 0
    /\ rounds = [n \in Leaders |-> 0]
    /\ answered = [n \in Leaders |-> [v \in Voters |-> 0]]
    /\ waiting = [n \in Leaders |-> {}]
    /\ acks = {[sent |-> 0, term |-> 1, from |-> 0]}

----------------------------------------------------------------------------
(* Time and the client *)

TimePasses ==
    /\ now < MaxTime
    /\ now' = now + 1
    /\ UNCHANGED << rate, term, led, queue, leadership, session, beats, sent,
                    rounds, answered, waiting, acks >>

SendHeartbeat ==
    /\ sent < MaxBeats
    /\ now > 0
    /\ now \notin beats
    /\ sent' = sent + 1
    /\ beats' = beats \cup {now}
    /\ UNCHANGED << now, rate, term, led, queue, leadership, session,
                    rounds, answered, waiting, acks >>

----------------------------------------------------------------------------
(* Raft *)

\* Majority Q elects n in the next term. Q overlaps the previous leader's majority, so it knows the
\* previous term. BecomeLeader is queued after n's pending decisions. Losing those decisions is
\* equivalent to never committing them, so it needs no separate step.
Elect(n, Q) ==
    /\ Len(led) < MaxTerm
    /\ n \in Q
    /\ term' = [v \in Voters |-> IF v \in Q THEN 1 + Len(led) ELSE term[v]]
    /\ led' = Append(led, [who |-> n, at |-> now])
    /\ queue' = [queue EXCEPT ![n] = Append(@, [kind |-> "take", term |-> 1 + Len(led)])]
    /\ leadership' = [leadership EXCEPT ![n] = NoLeadership]
    /\ rounds' = [rounds EXCEPT ![n] = 0]
    /\ waiting' = [waiting EXCEPT ![n] = {}]
    /\ answered' = [answered EXCEPT ![n] = [v \in Voters |-> 0]]
    /\ UNCHANGED << now, rate, session, beats, sent, acks >>

----------------------------------------------------------------------------
(* Heartbeats and rounds *)

\* A heartbeat starts a quorum check unless the session is already expiring. The check starts
\* immediately, which is the worst case because a later check is stronger evidence of leadership.
ReceiveHeartbeat(n, s) ==
    /\ session.alive
    /\ ~leadership[n].expiring
    /\ beats' = beats \ {s}
    /\ rounds' = [rounds EXCEPT ![n] = @ + 1]
    /\ waiting' = [waiting EXCEPT ![n] = @ \cup
          {[sent |-> s, receipt |-> now, round |-> rounds[n] + 1]}]
    /\ UNCHANGED << now, rate, term, led, queue, leadership, session, sent,
                    answered, acks >>

\* A majority including n has responded to quorum check k or a later one.
Won(n, k) == \E Q \in Majorities : n \in Q /\ \A v \in Q \ {n} : answered[n][v] >= k

\* Voter v responds to n's latest request with its term, which n's entries have already brought up
\* to date. Responses with a higher term are not counted. n may process the response several quorum
\* checks later, and ignores it if it already has a majority.
AnswerRound(v, n) ==
    /\ v # n
    /\ answered[n][v] < rounds[n]
    /\ ~Won(n, rounds[n])
    /\ term[v] <= term[n]
    /\ term' = [term EXCEPT ![v] = term[n]]
    /\ answered' = [answered EXCEPT ![n][v] = rounds[n]]
    /\ UNCHANGED << now, rate, led, queue, leadership, session, beats, sent, rounds,
                    waiting, acks >>

\* A majority has responded to a quorum check that started after the heartbeat arrived. The
\* verifyLeader mutant also counts responses to earlier requests.
Confirmed(n, w) == \/ Mutant = "noRound"
                   \/ Won(n, IF Mutant = "verifyLeader" THEN 1 ELSE w.round)

Heard(row, receipt) == [row EXCEPT !.deadline = Max(@, receipt + TtlUnits),
                                   !.counted = Max(@, receipt)]

Acknowledged(n, s) == [sent |-> s, term |-> term[n],
                       from |-> IF Mutant = "fromReply" THEN now ELSE s]

\* The session may have become silent or expiring during the quorum check.
AcknowledgeFine(n, w) ==
    /\ ~leadership[n].expiring
    /\ ~leadership[n].silent \/ Mutant = "ackSilent"
    /\ Confirmed(n, w)
    /\ waiting' = [waiting EXCEPT ![n] = @ \ {w}]
    /\ leadership' = [leadership EXCEPT ![n] = Heard(@, w.receipt * rate[n])]
    /\ acks' = acks \cup {Acknowledged(n, w.sent)}
    /\ UNCHANGED << now, rate, term, led, queue, session, beats, sent, rounds,
                    answered >>

AcknowledgeSilent(n, w) ==
    /\ ~leadership[n].expiring
    /\ leadership[n].silent /\ Mutant # "ackSilent"
    /\ Confirmed(n, w)
    /\ Len(queue[n]) < MaxQueue
    /\ waiting' = [waiting EXCEPT ![n] = @ \ {w}]
    /\ queue' = [queue EXCEPT ![n] = Append(@,
          [kind |-> "alive", term |-> term[n], silences |-> leadership[n].silences,
           sent |-> w.sent, receipt |-> w.receipt * rate[n]])]
    /\ UNCHANGED << now, rate, term, led, leadership, session, beats, sent, rounds,
                    answered, acks >>

----------------------------------------------------------------------------
(* Expiry decisions *)

DecideSilent(n) ==
    /\ ~leadership[n].expiring
    /\ Local(n) < leadership[n].deadline
    /\ Local(n) - leadership[n].counted >= Step * Unit
    /\ Len(queue[n]) < MaxQueue
    /\ queue' = [queue EXCEPT ![n] = Append(@,
          [kind |-> "silent", term |-> term[n], observed |-> Local(n) - leadership[n].counted])]
    /\ leadership' = [leadership EXCEPT ![n].counted = Local(n), ![n].silent = TRUE,
                                ![n].silences = @ + 1]
    /\ UNCHANGED << now, rate, term, led, session, beats, sent, rounds, answered,
                    waiting, acks >>

DecideExpire(n) ==
    /\ ~leadership[n].expiring
    /\ Local(n) >= leadership[n].deadline
    /\ Len(queue[n]) < MaxQueue
    /\ leadership' = [leadership EXCEPT ![n].expiring = TRUE]
    /\ queue' = [queue EXCEPT ![n] = Append(@, [kind |-> "expire", term |-> term[n]])]
    /\ UNCHANGED << now, rate, term, led, session, beats, sent, rounds, answered,
                    waiting, acks >>

----------------------------------------------------------------------------
(* Commit. An entry has the term in which it is committed. A decision from another term is
   rejected. *)

\* n's queue is not empty, and a majority supports n: no node was elected later, since that
\* also needs a majority.
MayCommit(n) ==
    /\ queue[n] # << >>
    /\ led[Len(led)].who = n

Commits(n, kind) == queue[n][1].kind = kind

Committed(n) ==
    /\ queue' = [queue EXCEPT ![n] = Tail(@)]
    /\ UNCHANGED << now, rate, term, led, beats, sent, rounds, answered, waiting >>

Fresh(n) == queue[n][1].term = term[n] \/ Mutant = "noTermCheck"

\* The decision is ignored because it is from a different term or the session has ended.
CommitRejected(n) ==
    /\ \/ ~Fresh(n)
       \/ ~session.alive /\ queue[n][1].kind # "take"
    /\ Committed(n)
    /\ UNCHANGED << session, leadership, acks >>

\* A new leader gives the session its TTL minus the logged silence.
CommitTakeLeadership(n) ==
    /\ Commits(n, "take")
    /\ Fresh(n)
    /\ leadership' = [leadership EXCEPT ![n] = [NoLeadership EXCEPT
           !.term = term[n], !.counted = Local(n),
           !.deadline = Local(n) + Monus(TtlUnits, session.silence +
               (IF Mutant = "fromTheOpening" THEN Local(n) ELSE 0)),
           !.silent = session.silence > 0]]
    /\ Committed(n)
    /\ UNCHANGED << session, acks >>

CommitSilent(n) ==
    /\ Commits(n, "silent")
    /\ Fresh(n)
    /\ session.alive
    /\ session' = [session EXCEPT !.silence = Min(@ + queue[n][1].observed, TtlUnits)]
    /\ Committed(n)
    /\ UNCHANGED << leadership, acks >>

\* The heartbeat that triggered this entry is acknowledged, unless the leader has since queued
\* another silence entry, which would follow Alive in the log.
Counts(n) == /\ InLeadership(n)
             /\ ~leadership[n].expiring
             /\ (leadership[n].silences = queue[n][1].silences \/ Mutant = "aliveUndoesLater")

CommitAlive(n) ==
    /\ Commits(n, "alive")
    /\ Fresh(n)
    /\ session.alive
    /\ session' = [session EXCEPT !.silence = 0]
    /\ leadership' = IF Counts(n)
          THEN [leadership EXCEPT ![n] = [Heard(@, queue[n][1].receipt) EXCEPT !.silent = FALSE]]
          ELSE leadership
    /\ acks' = IF Counts(n)
             THEN acks \cup {Acknowledged(n, queue[n][1].sent)}
             ELSE acks
    /\ Committed(n)

CommitExpire(n) ==
    /\ Commits(n, "expire")
    /\ Fresh(n)
    /\ session.alive
    /\ session' = [session EXCEPT !.alive = FALSE]
    /\ Committed(n)
    /\ UNCHANGED << leadership, acks >>

InLeadershipDoes(n) ==
    \/ \E s \in beats : ReceiveHeartbeat(n, s)
    \/ \E v \in Voters : AnswerRound(v, n)
    \/ \E w \in waiting[n] : AcknowledgeFine(n, w)
    \/ \E w \in waiting[n] : AcknowledgeSilent(n, w)
    \/ DecideSilent(n)
    \/ DecideExpire(n)

Commit(n) ==
    \/ CommitRejected(n)
    \/ CommitTakeLeadership(n)
    \/ CommitSilent(n)
    \/ CommitAlive(n)
    \/ CommitExpire(n)

Next ==
    \/ TimePasses
    \/ SendHeartbeat
    \/ \E n \in Leaders :
        \/ InLeadership(n) /\ InLeadershipDoes(n)
        \/ MayCommit(n) /\ Commit(n)
        \/ \E Q \in Majorities : Elect(n, Q)

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* Invariants *)

\* An expired session must not be valid, because other clients may hold its locks.
ExclusionByValidity == ~session.alive => ~Valid

\* A session lasts at least one TTL, on the fastest clock, after any acknowledged heartbeat was
\* sent.
NoExpiryBeforeTTL ==
    ~session.alive => \A a \in acks : (now - a.sent) * Fastest >= TtlUnits

\* An acknowledgment proves that no later leader had been elected when the heartbeat was
\* sent.
CurrentLeaderAcksHeartbeats ==
    \A a \in acks : \A t \in 1..Len(led) : t > a.term => led[t].at >= a.sent

\* The logged silence never exceeds the time since the last acknowledged heartbeat was sent.
UnresponsiveTimeIsAccurate ==
    session.alive => \A a \in acks : session.silence <= (now - a.sent) * Fastest

=============================================================================
