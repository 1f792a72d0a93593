--------------------------- MODULE SessionExpiry ----------------------------
(***************************************************************************)
(* Shows that a session never expires while its client considers it valid, *)
(* even though leaders track heartbeats in memory and messages can be      *)
(* delayed indefinitely. It also shows that a dead client's session        *)
(* expires.                                                                *)
(*                                                                         *)
(* The model has one session, opened at time 0 and acknowledged by node 1  *)
(* in term 1. Raft is assumed correct. A deposed leader may never find out *)
(* that it was replaced, and a proposal may commit in a later term on the  *)
(* same node.                                                              *)
(*                                                                         *)
(* A leader logs how long the session has been unresponsive, and the next  *)
(* leader deducts that time from the TTL. The leader acknowledges a        *)
(* heartbeat for a healthy session after a quorum check that started after *)
(* the heartbeat arrived. For an unresponsive session, it proposes Alive   *)
(* instead, and the commit proves that it still had a quorum.              *)
(*                                                                         *)
(* The variable now is true time in ticks. Each clock advances by rate[p]  *)
(* per tick, and a perfect clock advances by Unit. With Unit = 4, the      *)
(* maximum drift r is 1/4 instead of the real 1/100. The minimum grace     *)
(* period, 2r TTL / (1+r), is then two ticks for a TTL of five, which      *)
(* keeps the model small.                                                  *)
(*                                                                         *)
(* Not modeled: locks (see LockEngine), revocation (see Revocation), log   *)
(* time (see SessionView and Lease), closing a session, hold limits and    *)
(* per-node logs. A commit can also complete other heartbeats' quorum      *)
(* checks (see ReadIndex). Batching, timeouts and rate limits only delay   *)
(* or drop steps, and client suspension only shortens validity.            *)
(*                                                                         *)
(* Code: nodes/group/leadership, nodes/group/expiry, nodes/group/quorum,   *)
(* client/validity; engine: session_lifecycle.go.                          *)
(***************************************************************************)
EXTENDS Naturals, Sequences

CONSTANTS
    Leaders,         \* the nodes that may be elected, numbered from 1
    Voters,          \* all nodes
    Majorities,      \* minimal majorities; larger ones add no behaviors
    Unit,            \* units per tick on a perfect clock
    ClientRates, LeaderRates, \* possible units per tick on real clocks
    Ttl, Grace,      \* in ticks
    ReportInterval,  \* the minimum time between Unresponsive commands, in ticks
    MaxTime, MaxTerm, MaxHeartbeats, MaxStalls,
    MaxProposals     \* the maximum number of uncommitted proposals per node

VARIABLES
    now,             \* true time
    rate,            \* the clock rates of the client and the leaders
    term,            \* each node's durable term
    leaderOf,        \* by term: the elected node
    session,         \* the session's replicated state
    proposals,       \* by leader: its uncommitted commands, in order
    timer,           \* by leader: its in-memory timer for the session
    checks,          \* by leader: its quorum checks and the heartbeats that wait for them
    stallCount,      \* the number of leader stalls so far
    inFlight,        \* the send times of the heartbeats in flight
    heartbeatCount,  \* the number of heartbeats sent
    acks             \* the acknowledgments that the client has received

raftVars == << term, leaderOf >>
clientVars == << inFlight, heartbeatCount >>
vars == << now, rate, term, leaderOf, session, proposals, timer, checks, stallCount, inFlight,
           heartbeatCount, acks >>

Client == 0
Terms == 1..MaxTerm
Rounds == 0..MaxHeartbeats
TtlUnits == Ttl * Unit

\* A heartbeat that a leader has received. sentAt is in true time and receivedAt is on the leader's
\* clock. latestTerm is the highest term of any node at its arrival; only an invariant reads it.
Heartbeats == [sentAt : 0..now, receivedAt : Nat, latestTerm : Terms]

Commands ==
    [kind : {"BecomeLeader", "ExpireSession"}, term : Terms]
        \cup [kind : {"Unresponsive"}, term : Terms, heartbeatAge : 1..TtlUnits]
        \cup [kind : {"Alive"}, term : Terms, heartbeat : Heartbeats, reportCount : Nat]

TypeOK ==
    /\ now \in Nat
    /\ rate \in [Leaders \cup {Client} -> ClientRates \cup LeaderRates]
    /\ term \in [Voters -> Terms]
    /\ leaderOf \in Seq(Leaders)
    /\ session \in [isExpired : BOOLEAN, unresponsiveFor : 0..TtlUnits]
    /\ proposals \in [Leaders -> Seq(Commands)]
    /\ timer \in [Leaders -> [isActive : BOOLEAN, deadline : Nat, lastHeartbeatOrReportAt : Nat,
                              isUnresponsive : BOOLEAN, reportCount : Nat, isExpiring : BOOLEAN]]
    /\ checks \in [Leaders -> [lastRound : Rounds, lastResponse : [Voters -> Rounds],
                               waiting : SUBSET [heartbeat : Heartbeats, round : Rounds]]]
    /\ stallCount \in 0..MaxStalls
    /\ inFlight \subseteq 1..now
    /\ heartbeatCount \in 0..MaxHeartbeats
    /\ acks \subseteq [sentAt : 0..now, term : Terms, latestTerm : Terms]

Max(a, b) == IF a >= b THEN a ELSE b
Min(a, b) == IF a <= b THEN a ELSE b

Clock(n) == now * rate[n]
LatestTerm == Len(leaderOf)

NoTimer == [isActive |-> FALSE, deadline |-> 0, lastHeartbeatOrReportAt |-> 0,
            isUnresponsive |-> FALSE, reportCount |-> 0, isExpiring |-> FALSE]
NoChecks == [lastRound |-> 0, lastResponse |-> [v \in Voters |-> 0], waiting |-> {}]

Init ==
    /\ now = 0
    /\ rate \in {r \in [Leaders \cup {Client} -> ClientRates \cup LeaderRates] :
                    r[Client] \in ClientRates /\ \A n \in Leaders : r[n] \in LeaderRates}
    /\ term = [v \in Voters |-> 1]
    /\ leaderOf = << 1 >>
    /\ session = [isExpired |-> FALSE, unresponsiveFor |-> 0]
    /\ proposals = [n \in Leaders |-> << >>]
    /\ timer = [n \in Leaders |->
                   IF n = 1 THEN [NoTimer EXCEPT !.isActive = TRUE, !.deadline = TtlUnits] ELSE NoTimer]
    /\ checks = [n \in Leaders |-> NoChecks]
    /\ stallCount = 0
    /\ inFlight = {}
    /\ heartbeatCount = 0
    /\ acks = {[sentAt |-> 0, term |-> 1, latestTerm |-> 1]}

----------------------------------------------------------------------------
(* Time, the client and elections *)

AdvanceClocks ==
    /\ now' = now + 1
    /\ UNCHANGED << rate, raftVars, session, proposals, timer, checks, stallCount, clientVars, acks >>

TimePasses == now < MaxTime /\ AdvanceClocks

SendHeartbeat ==
    /\ heartbeatCount < MaxHeartbeats
    /\ now > 0 /\ now \notin inFlight
    /\ inFlight' = inFlight \cup {now}
    /\ heartbeatCount' = heartbeatCount + 1
    /\ UNCHANGED << now, rate, raftVars, session, proposals, timer, checks, stallCount, acks >>

\* Majority Q elects n in the next term, and its members discard their leader state. BecomeLeader is
\* queued after n's proposals from earlier terms.
Elect(n, Q) ==
    /\ LatestTerm < MaxTerm
    /\ n \in Q
    /\ term' = [v \in Voters |-> IF v \in Q THEN LatestTerm + 1 ELSE term[v]]
    /\ leaderOf' = Append(leaderOf, n)
    /\ proposals' = [proposals EXCEPT ![n] = Append(@, [kind |-> "BecomeLeader", term |-> LatestTerm + 1])]
    /\ timer' = [m \in Leaders |-> IF m \in Q THEN NoTimer ELSE timer[m]]
    /\ checks' = [m \in Leaders |-> IF m \in Q THEN NoChecks ELSE checks[m]]
    /\ UNCHANGED << now, rate, session, stallCount, clientVars, acks >>

----------------------------------------------------------------------------
(* Heartbeats *)

\* n considers itself the leader, although it may have been deposed, and the session can be renewed.
IsTracking(n) == timer[n].isActive /\ ~timer[n].isExpiring

Propose(n, command) ==
    /\ Len(proposals[n]) < MaxProposals
    /\ proposals' = [proposals EXCEPT ![n] = Append(@, command)]

ProposeAlive(n, h) ==
    Propose(n, [kind |-> "Alive", term |-> term[n], heartbeat |-> h, reportCount |-> timer[n].reportCount])

Received(n, sentAt) == [sentAt |-> sentAt, receivedAt |-> Clock(n), latestTerm |-> LatestTerm]

Renewed(t, h) == [t EXCEPT !.deadline = Max(@, h.receivedAt + TtlUnits),
                           !.lastHeartbeatOrReportAt = Max(@, h.receivedAt),
                           !.isUnresponsive = FALSE]

\* The acknowledgment arrives immediately. This is the worst case, because the client measures
\* validity from when it sent the heartbeat.
Ack(n, h) == [sentAt |-> h.sentAt, term |-> term[n], latestTerm |-> h.latestTerm]

\* The quorum check starts immediately, which is the worst case because a later check is stronger
\* evidence of leadership.
ReceiveHeartbeatWhileHealthy(n, sentAt) ==
    /\ IsTracking(n) /\ ~timer[n].isUnresponsive
    /\ inFlight' = inFlight \ {sentAt}
    /\ checks' = [checks EXCEPT
           ![n].lastRound = @ + 1,
           ![n].waiting = @ \cup {[heartbeat |-> Received(n, sentAt), round |-> checks[n].lastRound + 1]}]
    /\ UNCHANGED << now, rate, raftVars, session, proposals, timer, stallCount, heartbeatCount, acks >>

\* There is no quorum check here. See CommitAlive.
ReceiveHeartbeatWhileUnresponsive(n, sentAt) ==
    /\ IsTracking(n) /\ timer[n].isUnresponsive
    /\ inFlight' = inFlight \ {sentAt}
    /\ ProposeAlive(n, Received(n, sentAt))
    /\ UNCHANGED << now, rate, raftVars, session, timer, checks, stallCount, heartbeatCount, acks >>

\* A majority that includes n has responded to the given round or a later one.
HasQuorum(n, round) ==
    \E Q \in Majorities : n \in Q /\ \A v \in Q \ {n} : checks[n].lastResponse[v] >= round

\* Voter v responds to n's latest round, unless it knows a later term. n may act on the response
\* much later, and ignores it if it already has a majority.
RespondToQuorumCheck(v, n) ==
    /\ v # n /\ term[v] <= term[n]
    /\ ~HasQuorum(n, checks[n].lastRound)
    /\ checks' = [checks EXCEPT ![n].lastResponse[v] = checks[n].lastRound]
    /\ UNCHANGED << now, rate, raftVars, session, proposals, timer, stallCount, clientVars, acks >>

CompleteQuorumCheck(n, w) ==
    /\ HasQuorum(n, w.round)
    /\ checks' = [checks EXCEPT ![n].waiting = @ \ {w}]

AcknowledgeHeartbeat(n, w) ==
    /\ IsTracking(n) /\ ~timer[n].isUnresponsive
    /\ CompleteQuorumCheck(n, w)
    /\ timer' = [timer EXCEPT ![n] = Renewed(@, w.heartbeat)]
    /\ acks' = acks \cup {Ack(n, w.heartbeat)}
    /\ UNCHANGED << now, rate, raftVars, session, proposals, stallCount, clientVars >>

\* The session became unresponsive during the quorum check.
ProposeAliveAfterQuorumCheck(n, w) ==
    /\ IsTracking(n) /\ timer[n].isUnresponsive
    /\ CompleteQuorumCheck(n, w)
    /\ ProposeAlive(n, w.heartbeat)
    /\ UNCHANGED << now, rate, raftVars, session, timer, stallCount, clientVars, acks >>

----------------------------------------------------------------------------
(* The leader's timer *)

UnreportedTime(n) == Clock(n) - timer[n].lastHeartbeatOrReportAt

ProposeUnresponsive(n) ==
    /\ IsTracking(n)
    /\ Clock(n) < timer[n].deadline
    /\ UnreportedTime(n) >= ReportInterval * Unit
    /\ Propose(n, [kind |-> "Unresponsive", term |-> term[n], heartbeatAge |-> UnreportedTime(n)])
    /\ timer' = [timer EXCEPT ![n].lastHeartbeatOrReportAt = Clock(n), ![n].isUnresponsive = TRUE,
                              ![n].reportCount = @ + 1]
    /\ UNCHANGED << now, rate, raftVars, session, checks, stallCount, clientVars, acks >>

ProposeExpiry(n) ==
    /\ IsTracking(n)
    /\ Clock(n) >= timer[n].deadline
    /\ Propose(n, [kind |-> "ExpireSession", term |-> term[n]])
    /\ timer' = [timer EXCEPT ![n].isExpiring = TRUE]
    /\ UNCHANGED << now, rate, raftVars, session, checks, stallCount, clientVars, acks >>

\* n notices that it has stalled and could not receive heartbeats, so it does not count that time
\* against the session. The model allows any duration, even if the deadline has already passed.
CompensateForStall(n, ticks) ==
    LET lost == Min(ticks * rate[n], UnreportedTime(n))
    IN  /\ stallCount < MaxStalls
        /\ IsTracking(n) /\ lost > 0
        /\ timer' = [timer EXCEPT ![n].deadline = @ + lost, ![n].lastHeartbeatOrReportAt = @ + lost]
        /\ stallCount' = stallCount + 1
        /\ UNCHANGED << now, rate, raftVars, session, proposals, checks, clientVars, acks >>

----------------------------------------------------------------------------
(* The log *)

Oldest(n) == Head(proposals[n])

\* Only the node that was elected last has the support of a majority, so only it can commit.
CanCommit(n) == leaderOf[LatestTerm] = n /\ proposals[n] # << >>

Dequeue(n) ==
    /\ proposals' = [proposals EXCEPT ![n] = Tail(@)]
    /\ UNCHANGED << now, rate, raftVars, checks, stallCount, clientVars >>

\* Raft rejects proposals during a leadership transfer, which may then fail. The leader retries
\* BecomeLeader and ExpireSession, so those stay in the queue.
DropProposal(n) ==
    /\ CanCommit(n) /\ Oldest(n).kind \in {"Unresponsive", "Alive"}
    /\ Dequeue(n)
    /\ UNCHANGED << session, timer, acks >>

\* An entry has the term in which it is committed, and the engine compares that with the term in
\* which the command was proposed.
IsAccepted(n) ==
    /\ Oldest(n).term = term[n]
    /\ Oldest(n).kind = "BecomeLeader" \/ ~session.isExpired

CommitAccepted(n, kind) == CanCommit(n) /\ IsAccepted(n) /\ Oldest(n).kind = kind /\ Dequeue(n)

CommitRejected(n) ==
    /\ CanCommit(n) /\ ~IsAccepted(n)
    /\ Dequeue(n)
    /\ UNCHANGED << session, timer, acks >>

\* A new leader gives the session its TTL minus the logged unresponsive time.
CommitBecomeLeader(n) ==
    /\ CommitAccepted(n, "BecomeLeader")
    /\ timer' = [timer EXCEPT ![n] = IF session.isExpired THEN NoTimer ELSE
           [NoTimer EXCEPT !.isActive = TRUE,
                           !.deadline = Clock(n) + (TtlUnits - session.unresponsiveFor),
                           !.lastHeartbeatOrReportAt = Clock(n),
                           !.isUnresponsive = session.unresponsiveFor > 0]]
    /\ UNCHANGED << session, acks >>

CommitUnresponsive(n) ==
    /\ CommitAccepted(n, "Unresponsive")
    /\ session' = [session EXCEPT !.unresponsiveFor = Min(@ + Oldest(n).heartbeatAge, TtlUnits)]
    /\ UNCHANGED << timer, acks >>

\* The command was proposed after the heartbeat arrived and committed in the same term, so no later
\* leader existed at its arrival. The heartbeat is acknowledged unless n has since proposed
\* ExpireSession or another Unresponsive, which would follow Alive in the log.
CommitAlive(n) ==
    /\ CommitAccepted(n, "Alive")
    /\ session' = [session EXCEPT !.unresponsiveFor = 0]
    /\ IF IsTracking(n) /\ timer[n].reportCount = Oldest(n).reportCount
       THEN /\ timer' = [timer EXCEPT ![n] = Renewed(@, Oldest(n).heartbeat)]
            /\ acks' = acks \cup {Ack(n, Oldest(n).heartbeat)}
       ELSE UNCHANGED << timer, acks >>

CommitExpiry(n) ==
    /\ CommitAccepted(n, "ExpireSession")
    /\ session' = [session EXCEPT !.isExpired = TRUE]
    /\ UNCHANGED << timer, acks >>

Commit(n) ==
    \/ CommitRejected(n)
    \/ CommitBecomeLeader(n)
    \/ CommitUnresponsive(n)
    \/ CommitAlive(n)
    \/ CommitExpiry(n)

Next ==
    \/ TimePasses
    \/ SendHeartbeat
    \/ \E n \in Leaders :
        \/ \E Q \in Majorities : Elect(n, Q)
        \/ \E sentAt \in inFlight : ReceiveHeartbeatWhileHealthy(n, sentAt)
        \/ \E sentAt \in inFlight : ReceiveHeartbeatWhileUnresponsive(n, sentAt)
        \/ \E v \in Voters : RespondToQuorumCheck(v, n)
        \/ \E w \in checks[n].waiting : AcknowledgeHeartbeat(n, w)
        \/ \E w \in checks[n].waiting : ProposeAliveAfterQuorumCheck(n, w)
        \/ ProposeUnresponsive(n)
        \/ ProposeExpiry(n)
        \/ \E ticks \in 1..now : CompensateForStall(n, ticks)
        \/ DropProposal(n)
        \/ Commit(n)

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* Invariants *)

FastestRate == CHOOSE r \in LeaderRates : \A s \in LeaderRates : r >= s

\* The client considers its session valid for TTL - grace after sending an acknowledged heartbeat.
IsValid == \E a \in acks : (now - a.sentAt) * rate[Client] < (Ttl - Grace) * Unit

\* An expired session must not be valid, because other clients may hold its locks.
ExclusionByValidity == session.isExpired => ~IsValid

\* A session lasts at least one TTL, on the fastest clock, after any acknowledged heartbeat was
\* sent.
NoExpiryBeforeTTL ==
    session.isExpired => \A a \in acks : (now - a.sentAt) * FastestRate >= TtlUnits

\* An acknowledgment proves that no later leader had been elected when the heartbeat arrived.
CurrentLeaderAcksHeartbeats == \A a \in acks : a.term = a.latestTerm

\* The logged unresponsive time never exceeds the time since an acknowledged heartbeat was sent.
UnresponsiveTimeIsAccurate ==
    ~session.isExpired => \A a \in acks : session.unresponsiveFor <= (now - a.sentAt) * FastestRate

\* The time that the current leader still gives the session is at most the TTL minus the logged
\* unresponsive time, whichever leaders logged it. An election therefore only loses the time that
\* has not been logged, and a dead session expires even if no leader lasts for a whole TTL.
UnresponsiveTimeIsDeducted ==
    LET n == leaderOf[LatestTerm]
    IN  IsTracking(n) => timer[n].deadline + session.unresponsiveFor <= Clock(n) + TtlUnits

----------------------------------------------------------------------------
(* Liveness *)

\* Here MaxTime does not stop the clocks while any leader's deadline is in the future. They only
\* stop when no deadline is left to reach, so the bound can neither prevent an expiry nor cause one.
\* The model remains finite because only heartbeats, elections and stalls set a deadline.
TimePassesUntilDeadline ==
    /\ \E n \in Leaders : IsTracking(n) /\ Clock(n) < timer[n].deadline
    /\ AdvanceClocks

\* Elections and stalls eventually stop, because MaxTerm and MaxStalls limit their number, but they
\* can happen at any time. Nothing is assumed about heartbeats, quorum checks, Unresponsive
\* proposals or deposed leaders.
Fairness ==
    \* Time does not stop before a deadline.
    /\ WF_vars(TimePassesUntilDeadline)
    \* The current leader's deadline loop keeps running.
    /\ \A n \in Leaders : WF_vars(leaderOf[LatestTerm] = n /\ ProposeExpiry(n))
    \* The current leader can reach a majority, so a command that it keeps retrying commits.
    /\ \A n \in Leaders : WF_vars(Commit(n))

LiveSpec == Init /\ [][Next \/ TimePassesUntilDeadline]_vars /\ Fairness

\* If the client stops sending heartbeats, its session expires. MaxHeartbeats makes the client stop
\* in every behavior. The last leader has unlimited time, so this property does not depend on the
\* logged unresponsive time. UnresponsiveTimeIsDeducted covers that.
DeadSessionExpires == <>[][~SendHeartbeat]_vars => <>session.isExpired

=============================================================================
