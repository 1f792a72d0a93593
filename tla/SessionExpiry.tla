--------------------------- MODULE SessionExpiry ----------------------------
(***************************************************************************)
(* When may the service give the locks of a session to others?  Not while  *)
(* the session's client considers it valid.  This module specifies how     *)
(* leaders comply with this rule, although their expiry tables are in      *)
(* memory and messages may be delayed without bound.                       *)
(*                                                                         *)
(* WHAT IT MODELS.  One session, and its client, which opened it at time   *)
(* 0; the leadership of node 1 in term 1 acknowledged that.  Nodes are     *)
(* elected, and a deposed leader continues until it learns of it, which    *)
(* may never happen.  The module assumes that Raft works: an election and  *)
(* a commit each need a majority that has not moved to a later term.  A    *)
(* leader's decision first waits in the leader's queue, and may be         *)
(* committed much later, in a later term of the same node.  A leader       *)
(* acknowledges a heartbeat after a quorum check that began after the      *)
(* heartbeat arrived.  Requests and answers of quorum checks are delayed   *)
(* without bound, as are heartbeats and their acknowledgements.  Silence   *)
(* is recorded in the log in steps.                                        *)
(*                                                                         *)
(* TIME.  `now' is true time in ticks.  Each clock advances rate[p] units  *)
(* a tick, and a perfect clock advances Unit.  Rates are within 1 +-       *)
(* 1/Unit of the perfect rate.  With Unit = 4 the bound r is 1/4, much     *)
(* more than the real bound of 1/100.  The smallest grace period, 2r TTL / *)
(* (1+r), is then two ticks for a TTL of five, so that a few ticks reach   *)
(* every limit.                                                            *)
(*                                                                         *)
(* WHAT IT LEAVES OUT.  The holders of locks (LockEngine), revocation      *)
(* (Revocation), log time (SessionView, Lease), maximum hold times, and    *)
(* suspension of the client, which only shortens validity.  The logs of    *)
(* single nodes: there is one committed log, as Raft guarantees, and its   *)
(* relevant content is `session'.                                          *)
(*                                                                         *)
(* STANDS FOR.  nodes/group/leadership, nodes/group/expiry,                *)
(* nodes/group/quorum, client/validity, and of the engine: leadership.go,  *)
(* open.go.                                                                *)
(***************************************************************************)
EXTENDS Naturals, Sequences, FiniteSets

CONSTANTS
    Leaders,    \* the nodes that may be elected, numbered from 1
    Voters,     \* all nodes
    Majorities, \* the smallest majorities; larger ones allow nothing more
    MaxTerm,    \* the maximum number of terms
    MaxTime,    \* the number of ticks in the model
    Unit,       \* the units that a perfect clock advances in a tick
    ClientRates, LeaderRates, \* the units that real clocks may advance in a tick
    Ttl, Grace, \* in ticks
    Step,       \* the length of the steps in which silence is recorded, in ticks
    MaxBeats,   \* the maximum number of heartbeats
    MaxQueue,   \* the maximum number of uncommitted decisions of a node
    Mutant      \* "none", or the name of a change that must be found to be unsafe

VARIABLES
    now,      \* true time
    rate,     \* clock rates; 0 is the client
    term,     \* each node's durable term
    led,      \* by term: the elected node and the time of its election
    queue,    \* by node: its uncommitted decisions
    leadership,   \* by node: its leadership, with term 0 if there is none
    session,  \* replicated: whether the session is alive, and its recorded silence
    beats,    \* heartbeats in transit, identified by the time of sending
    sent,     \* the number of heartbeats sent
    rounds,   \* by node: the number of quorum checks begun in its term
    answered, \* by node and voter: the latest quorum check that the voter has answered
    waiting,  \* by node: heartbeats that wait for a quorum check
    acks      \* acknowledgements: the time of sending, the term, and the time from which the client
              \* counts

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

\* The node may act as leader, because its own term has not moved.
InLeadership(n) == /\ leadership[n].term > 0
                   /\ leadership[n].term = term[n]
                   /\ led[term[n]].who = n

\* The client counts from the sending of an acknowledged heartbeat, whenever the
\* acknowledgement arrives. The model lets it arrive at once, which is the worst case: a
\* later arrival shortens validity.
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

\* The majority Q elects node n in the term after the last one with an elected leader. Some
\* member of Q knows that term, because its leader needed a majority, too. The decisions in
\* n's queue remain, and BecomeLeader is queued behind them. The model need not let them be
\* lost, because that is equivalent to runs in which they are never committed.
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

\* A heartbeat of an expiring session is ignored. For any other session a quorum check
\* begins. The model begins it at once, which is the worst case: a later one proves more.
ReceiveHeartbeat(n, s) ==
    /\ session.alive
    /\ ~leadership[n].expiring
    /\ beats' = beats \ {s}
    /\ rounds' = [rounds EXCEPT ![n] = @ + 1]
    /\ waiting' = [waiting EXCEPT ![n] = @ \cup
          {[sent |-> s, receipt |-> now, round |-> rounds[n] + 1]}]
    /\ UNCHANGED << now, rate, term, led, queue, leadership, session, sent,
                    answered, acks >>

\* A majority that includes n has answered quorum check k of n, or a later one.
Won(n, k) == \E Q \in Majorities : n \in Q /\ \A v \in Q \ {n} : answered[n][v] >= k

\* Voter v receives n's latest request and answers with its term. If v was in a lower term,
\* an entry from n has already updated it. An answer with a higher term does not count. The
\* answer takes effect when n processes it, possibly several quorum checks later. Answers
\* after those of a majority change nothing.
AnswerRound(v, n) ==
    /\ v # n
    /\ answered[n][v] < rounds[n]
    /\ ~Won(n, rounds[n])
    /\ term[v] <= term[n]
    /\ term' = [term EXCEPT ![v] = term[n]]
    /\ answered' = [answered EXCEPT ![n][v] = rounds[n]]
    /\ UNCHANGED << now, rate, led, queue, leadership, session, beats, sent, rounds,
                    waiting, acks >>

\* A majority has answered a quorum check that began after the heartbeat arrived. The
\* mutant verifyLeader also counts answers to earlier requests.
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
(* Decisions of the expiry table *)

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
(* Commit. An entry has the term in which it is committed. A decision of another term is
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

\* The decision has no effect, because it is committed in another term than its own, or the
\* session is over.
CommitRejected(n) ==
    /\ \/ ~Fresh(n)
       \/ ~session.alive /\ queue[n][1].kind # "take"
    /\ Committed(n)
    /\ UNCHANGED << session, leadership, acks >>

\* A new leadership gives the session its TTL less the silence recorded in the log.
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

\* The heartbeat that caused this entry is acknowledged, unless the leader has decided on
\* more silence since. That decision follows Alive in the log.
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
(* What must always hold *)

\* Once the session is over, other clients may hold its locks.
ExclusionByValidity == ~session.alive => ~Valid

\* A session never ends before its TTL has passed, by the fastest clock, since the sending
\* of any acknowledged heartbeat.
NothingExpiresEarly ==
    ~session.alive => \A a \in acks : (now - a.sent) * Fastest >= TtlUnits

\* An acknowledgement proves that no later leader had been elected when the heartbeat was
\* sent.
AcknowledgedByTheLeader ==
    \A a \in acks : \A t \in 1..Len(led) : t > a.term => led[t].at >= a.sent

\* The silence recorded in the log has really passed since the sending of every
\* acknowledged heartbeat.
SilenceIsTrue ==
    session.alive => \A a \in acks : session.silence <= (now - a.sent) * Fastest

=============================================================================
