---------------------------- MODULE SessionEvents ----------------------------
(***************************************************************************)
(* Shows that a client's view of its session always matches a single log   *)
(* position, and that a request reported as timed out had no effect.       *)
(*                                                                         *)
(* The model has one session and one acquire request, which can be         *)
(* granted, queued, timed out or canceled. A grant can end in the same     *)
(* entry that created it. The client can lose its stream and all frames in *)
(* flight. It then binds the session to a new stream, fetches the state    *)
(* unless it is idle, and retries. Requests and binds from old streams can *)
(* take effect at any later time.                                          *)
(*                                                                         *)
(* Not modeled: time and validity (see SessionExpiry), releases and        *)
(* revocations (see Revocation), and response cache eviction (see          *)
(* ExactlyOnce). Duplicate requests have no effect and are omitted. There  *)
(* is one server, so there are no duplicate events from a lagging former   *)
(* leader, which the client skips by their position.                       *)
(*                                                                         *)
(* Code: nodes/serve: push.go, order.go, bind.go, reads.go; client:        *)
(* session_events.go, session_cancel.go.                                   *)
(***************************************************************************)
EXTENDS Naturals, Sequences

CONSTANTS MaxStreams, MaxBinds

VARIABLES
    engine,        \* the session's replicated state; see EngineStates
    subscriber,    \* server: the stream that receives the session's events
    requests,      \* requests in flight, with their streams; they are never removed
    bindRequests,  \* the streams with a bind request in flight
    frames,        \* the frames in flight on the client's current stream
    link,          \* client: its stream, how often it has sent a bind, and its synchronization phase
    view           \* client: the last position that it has applied, whether it holds the lock there,
                   \* whether it has canceled the acquire, and the outcome for its caller

vars == << engine, subscriber, requests, bindRequests, frames, link, view >>

Streams == 1..MaxStreams

\* The log has at most four changes: the acquire, the end of its wait, the end of the grant and the
\* cancellation. Position 0 means that a change has not happened.
Positions == 0..4

EngineStates ==
    [position : Positions, grantedAt : Positions, endedAt : Positions,
     acquireResponse : {"none", "granted", "queued"},
     waitOutcome : {"none", "granted", "timeout", "withdrawn"},
     cancelResponse : {"none", "withdrawn", "too late"}]

\* The events and responses that report a change.
ChangeKinds == {"granted", "queued", "timeout", "ended", "withdrawn", "too late"}

TypeOK ==
    /\ engine \in EngineStates
    /\ subscriber \in Streams
    /\ requests \subseteq [kind : {"acquire", "cancel"}, stream : Streams]
    /\ bindRequests \subseteq Streams
    /\ frames \in Seq([kind : ChangeKinds \cup {"bound", "interrupted"}, position : Positions]
                          \cup [kind : {"state"}, state : EngineStates])
    /\ link \in [stream : Streams, bindCount : 0..MaxBinds,
                 phase : {"binding", "state requested", "state sent", "streaming"}]
    /\ view \in [appliedThrough : Positions, holdsLock : BOOLEAN, hasCanceled : BOOLEAN,
                 outcome : {"pending", "granted", "lost", "timeout"}]

Max(a, b) == IF a >= b THEN a ELSE b
IsHeldAt(e, p) == e.grantedAt # 0 /\ e.grantedAt <= p /\ (e.endedAt = 0 \/ p < e.endedAt)
Frame(kind, position) == [kind |-> kind, position |-> position]
NextFrame == Head(frames)

Init ==
    /\ engine = [position |-> 0, grantedAt |-> 0, endedAt |-> 0,
                 acquireResponse |-> "none", waitOutcome |-> "none", cancelResponse |-> "none"]
    /\ subscriber = 1
    /\ requests = {}
    /\ bindRequests = {}
    /\ frames = << >>
    /\ link = [stream |-> 1, bindCount |-> 0, phase |-> "streaming"]
    /\ view = [appliedThrough |-> 0, holdsLock |-> FALSE, hasCanceled |-> FALSE, outcome |-> "pending"]

----------------------------------------------------------------------------
(* The server *)

\* Events and responses go to the most recently bound stream, regardless of where the request
\* arrived. They follow any state that was sent before.
Push(new) ==
    /\ frames' = IF subscriber = link.stream THEN frames \o new ELSE frames
    /\ UNCHANGED << subscriber, requests, bindRequests, link, view >>

NextPosition == engine.position + 1
IsNewAcquire(m) == m.kind = "acquire" /\ engine.acquireResponse = "none" /\ engine.cancelResponse = "none"
IsWaiting == engine.acquireResponse = "queued" /\ engine.waitOutcome = "none"

GrantImmediately(m) ==
    /\ IsNewAcquire(m)
    /\ engine' = [engine EXCEPT !.position = NextPosition, !.grantedAt = NextPosition,
                                !.acquireResponse = "granted"]
    /\ Push(<< Frame("granted", NextPosition) >>)

\* A later command in the same entry ends the grant. The response is sent first.
GrantAndEnd(m) ==
    /\ IsNewAcquire(m)
    /\ engine' = [engine EXCEPT !.position = NextPosition + 1, !.grantedAt = NextPosition,
                                !.endedAt = NextPosition + 1, !.acquireResponse = "granted"]
    /\ Push(<< Frame("granted", NextPosition), Frame("ended", NextPosition + 1) >>)

Enqueue(m) ==
    /\ IsNewAcquire(m)
    /\ engine' = [engine EXCEPT !.position = NextPosition, !.acquireResponse = "queued"]
    /\ Push(<< Frame("queued", NextPosition) >>)

EndWait(outcome) ==
    /\ IsWaiting
    /\ engine' = [engine EXCEPT !.position = NextPosition, !.waitOutcome = outcome,
                                !.grantedAt = IF outcome = "granted" THEN NextPosition ELSE 0]
    /\ Push(<< Frame(outcome, NextPosition) >>)

EndGrant ==
    /\ IsHeldAt(engine, engine.position)
    /\ engine' = [engine EXCEPT !.position = NextPosition, !.endedAt = NextPosition]
    /\ Push(<< Frame("ended", NextPosition) >>)

Cancel(m) ==
    LET response == IF engine.acquireResponse = "none" \/ IsWaiting THEN "withdrawn" ELSE "too late"
    IN  /\ m.kind = "cancel" /\ engine.cancelResponse = "none"
        /\ engine' = [engine EXCEPT !.position = NextPosition, !.cancelResponse = response,
                                    !.waitOutcome = IF IsWaiting THEN "withdrawn" ELSE @]
        /\ Push(<< Frame(response, NextPosition) >>)

\* The previously bound stream is notified of the interruption.
Bind(s) ==
    /\ bindRequests' = bindRequests \ {s}
    /\ subscriber' = s
    /\ frames' = CASE s = link.stream -> Append(frames, Frame("bound", engine.position))
                   [] s # link.stream /\ subscriber = link.stream -> Append(frames, Frame("interrupted", 0))
                   [] OTHER -> frames
    /\ UNCHANGED << engine, requests, link, view >>

SendState ==
    /\ link.phase = "state requested"
    /\ link' = [link EXCEPT !.phase = "state sent"]
    /\ frames' = Append(frames, [kind |-> "state", state |-> engine])
    /\ UNCHANGED << engine, subscriber, requests, bindRequests, view >>

----------------------------------------------------------------------------
(* The client *)

\* The first attempt, or a retry on a new stream.
SendRequest(kind) ==
    /\ link.phase # "binding" /\ view.outcome = "pending"
    /\ IF kind = "cancel" THEN requests # {} ELSE ~view.hasCanceled
    /\ requests' = requests \cup {[kind |-> kind, stream |-> link.stream]}
    /\ view' = [view EXCEPT !.hasCanceled = (kind = "cancel")]
    /\ UNCHANGED << engine, subscriber, bindRequests, frames, link >>

SendBind(s) ==
    /\ link.bindCount < MaxBinds
    /\ link' = [stream |-> s, bindCount |-> link.bindCount + 1, phase |-> "binding"]
    /\ bindRequests' = bindRequests \cup {s}

Reconnect ==
    /\ link.stream < MaxStreams
    /\ SendBind(link.stream + 1)
    /\ frames' = << >>
    /\ UNCHANGED << engine, subscriber, requests, view >>

Receive(kinds) == frames # << >> /\ NextFrame.kind \in kinds /\ frames' = Tail(frames)

\* The caller only gets one outcome.
FirstOutcome(outcome) == IF view.outcome = "pending" THEN outcome ELSE view.outcome

\* The client may have missed events, so it requests the state.
ReceiveBound ==
    /\ Receive({"bound"})
    /\ link' = [link EXCEPT !.phase = "state requested"]
    /\ UNCHANGED << engine, subscriber, requests, bindRequests, view >>

\* A client without grants or open requests cannot have missed anything, and may skip the state.
ReceiveBoundWhileIdle ==
    /\ Receive({"bound"})
    /\ ~view.holdsLock
    /\ requests = {} \/ view.outcome # "pending"
    /\ link' = [link EXCEPT !.phase = "streaming"]
    /\ view' = [view EXCEPT !.appliedThrough = Max(@, NextFrame.position)]
    /\ UNCHANGED << engine, subscriber, requests, bindRequests >>

ReceiveInterrupted ==
    /\ Receive({"interrupted"})
    /\ SendBind(link.stream)
    /\ UNCHANGED << engine, subscriber, requests, view >>

\* The state determines which grants exist. Cached responses only match them to requests.
OutcomeInState(e) ==
    IF e.acquireResponse = "granted" \/ e.waitOutcome = "granted"
    THEN IF IsHeldAt(e, e.position) THEN "granted" ELSE "lost"
    ELSE IF e.waitOutcome # "none" \/ e.cancelResponse = "withdrawn" THEN "timeout" ELSE "pending"

\* The client ignores the response to a superseded request.
ReceiveState ==
    /\ Receive({"state"})
    /\ IF link.phase = "state sent"
       THEN LET e == NextFrame.state
            IN  /\ view' = [view EXCEPT !.appliedThrough = e.position,
                                        !.holdsLock = IsHeldAt(e, e.position),
                                        !.outcome = FirstOutcome(OutcomeInState(e))]
                /\ link' = [link EXCEPT !.phase = "streaming"]
       ELSE UNCHANGED << view, link >>
    /\ UNCHANGED << engine, subscriber, requests, bindRequests >>

\* A canceled request remains pending. If the cancellation is too late, the request's own events
\* determine the outcome.
OutcomeOfChange(kind) ==
    CASE kind = "granted" -> "granted"
      [] kind \in {"timeout", "withdrawn"} -> "timeout"
      [] OTHER -> "pending"

\* The client skips the changes that precede the state, because the state includes them.
ReceiveChange ==
    /\ Receive(ChangeKinds)
    /\ view' = IF link.phase # "streaming" THEN view ELSE
           [view EXCEPT !.appliedThrough = Max(@, NextFrame.position),
                        !.holdsLock = (NextFrame.kind = "granted" \/ (@ /\ NextFrame.kind # "ended")),
                        !.outcome = FirstOutcome(OutcomeOfChange(NextFrame.kind))]
    /\ UNCHANGED << engine, subscriber, requests, bindRequests, link >>

Next ==
    \/ \E m \in requests :
        \/ GrantImmediately(m)
        \/ GrantAndEnd(m)
        \/ Enqueue(m)
        \/ Cancel(m)
    \/ \E outcome \in {"granted", "timeout"} : EndWait(outcome)
    \/ EndGrant
    \/ \E s \in bindRequests : Bind(s)
    \/ SendState
    \/ \E kind \in {"acquire", "cancel"} : SendRequest(kind)
    \/ Reconnect
    \/ ReceiveBound
    \/ ReceiveBoundWhileIdle
    \/ ReceiveInterrupted
    \/ ReceiveState
    \/ ReceiveChange

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* Invariants *)

\* The client's grants match the log at the client's position.
ClientGrantsMatchLog == view.holdsLock = IsHeldAt(engine, view.appliedThrough)

\* A request that is reported as timed out has not been granted and never will be.
TimeoutChangedNothing ==
    view.outcome = "timeout" =>
        /\ engine.grantedAt = 0 /\ ~IsWaiting
        /\ engine.acquireResponse # "none" \/ engine.cancelResponse # "none"

IsCaughtUp == link.phase = "streaming" /\ frames = << >>

\* A client that has drained its stream has not missed any events.
SessionEventsHaveNoGaps == IsCaughtUp => view.appliedThrough = engine.position

\* It also knows the outcome of any request that has completed in the log.
OutcomesArrive ==
    (IsCaughtUp /\ (engine.grantedAt # 0 \/ engine.waitOutcome # "none" \/ engine.cancelResponse # "none"))
        => view.outcome # "pending"

=============================================================================
