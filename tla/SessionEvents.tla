---------------------------- MODULE SessionEvents ----------------------------
(***************************************************************************)
(* Shows that a client's view of its session always matches a single log   *)
(* position, and that a request reported as timed out had no effect.       *)
(*                                                                         *)
(* The model has one session and one acquire request, which can be         *)
(* granted, queued, timed out or canceled. A grant can end in the same     *)
(* entry that created it. The client can lose its stream and all frames in *)
(* flight. It then binds the session to a new stream, fetches the state    *)
(* and retries. Requests and binds from old streams can take effect at any *)
(* later time.                                                             *)
(*                                                                         *)
(* Not modeled: time and validity (see SessionExpiry), releases and        *)
(* revocations (see Revocation), and response cache eviction (see          *)
(* ExactlyOnce). Duplicate requests have no effect and are omitted.        *)
(*                                                                         *)
(* Code: nodes/serve: push.go, order.go, bind.go, reads.go; client:        *)
(* session_events.go, session_cancel.go.                                   *)
(***************************************************************************)
EXTENDS Naturals, Sequences

CONSTANTS MaxStreams, MaxBindings, Mutant

VARIABLES
    log,      \* engine: log position, grant start and end positions (or 0), and cached results:
              \* the response to the acquire, the outcome of its wait, and the response to the cancellation
    receiver, \* node: the stream that gets the session's events
    sent,     \* requests in transit, with their streams; they never disappear
    bindings, \* streams with a bind request in flight
    frames,   \* frames in flight on the client's current stream
    link,     \* client: its stream, bind count and expected response
    view      \* client: the position that it has seen, whether it holds the lock there, whether it has
              \* canceled the acquire, and the outcome for its caller

vars == << log, receiver, sent, bindings, frames, link, view >>

Init ==
    /\ log = [at |-> 0, began |-> 0, ended |-> 0, first |-> "none", wait |-> "none", second |-> "none"]
    /\ receiver = 1
    /\ sent = {}
    /\ bindings = {}
    /\ frames = << >>
    /\ link = [stream |-> 1, asked |-> 0, awaits |-> "events"]
    /\ view = [seen |-> 0, holds |-> FALSE, cancelled |-> FALSE, outcome |-> "open"]

HeldAt(l, p) == l.began # 0 /\ l.began <= p /\ (l.ended = 0 \/ p < l.ended)
First == Head(frames)
Frame(kind, l) == [kind |-> kind, log |-> l]

----------------------------------------------------------------------------
(* The server *)

\* Frames are sent to the most recently bound stream, after any pending state response.
Tell(new) ==
    frames' = IF receiver # link.stream THEN frames
              ELSE IF Mutant = "stateOvertaken" /\ Len(frames) = 1 /\ First.kind = "state" THEN new \o frames
              ELSE frames \o new

\* Responses also go to that stream, regardless of where the request arrived.
Answer(m, new) == IF Mutant = "onlyToTheAsker" /\ m.stream # link.stream THEN UNCHANGED frames ELSE Tell(new)

Acquirable(m) == m.kind = "acquire" /\ log.first = "none" /\ log.second = "none"
Granted == [log EXCEPT !.at = log.at + 1, !.began = log.at + 1, !.first = "granted"]
Ended(l) == [l EXCEPT !.at = l.at + 1, !.ended = l.at + 1]
Waits == log.first = "queued" /\ log.wait = "none"

GrantAtOnce(m) ==
    /\ Acquirable(m)
    /\ log' = Granted
    /\ Answer(m, << Frame("granted", Granted) >>)
    /\ UNCHANGED << receiver, sent, bindings, link, view >>

\* A later command in the same entry ends the grant. The response is sent first.
GrantAndBreak(m) ==
    /\ Acquirable(m)
    /\ log' = Ended(Granted)
    /\ Tell(IF Mutant = "answersLast" THEN << Frame("ended", Ended(Granted)), Frame("granted", Granted) >>
            ELSE << Frame("granted", Granted), Frame("ended", Ended(Granted)) >>)
    /\ UNCHANGED << receiver, sent, bindings, link, view >>

Queue(m) ==
    /\ Acquirable(m)
    /\ LET l == [log EXCEPT !.at = log.at + 1, !.first = "queued"]
       IN log' = l /\ Answer(m, << Frame("queued", l) >>)
    /\ UNCHANGED << receiver, sent, bindings, link, view >>

EndWait(how) ==
    /\ Waits
    /\ LET l == [log EXCEPT !.at = log.at + 1, !.wait = how, !.began = IF how = "granted" THEN log.at + 1 ELSE 0]
       IN log' = l /\ Tell(<< Frame(how, l) >>)
    /\ UNCHANGED << receiver, sent, bindings, link, view >>

EndGrant ==
    /\ HeldAt(log, log.at)
    /\ log' = Ended(log)
    /\ Tell(<< Frame("ended", Ended(log)) >>)
    /\ UNCHANGED << receiver, sent, bindings, link, view >>

Cancel(m) ==
    /\ m.kind = "cancel" /\ log.second = "none"
    /\ LET how == IF log.first = "none" \/ Waits THEN "withdrawn" ELSE "too late"
           l == [log EXCEPT !.at = log.at + 1, !.second = how, !.wait = IF Waits THEN "withdrawn" ELSE log.wait]
       IN log' = l /\ Answer(m, << Frame(how, l) >>)
    /\ UNCHANGED << receiver, sent, bindings, link, view >>

\* The previously bound stream is notified of the interruption.
Bind(s) ==
    /\ bindings' = bindings \ {s}
    /\ receiver' = s
    /\ frames' = IF s = link.stream THEN Append(frames, Frame("bound", log))
                 ELSE IF receiver = link.stream /\ Mutant # "movesSilently" THEN Append(frames, Frame("interrupted", log))
                 ELSE frames
    /\ UNCHANGED << log, sent, link, view >>

TellState ==
    /\ link.awaits = "fetch"
    /\ link' = [link EXCEPT !.awaits = "state"]
    /\ frames' = Append(frames, Frame("state", IF Mutant = "stateWithoutAnswers" THEN [log EXCEPT !.first = "none"] ELSE log))
    /\ UNCHANGED << log, receiver, sent, bindings, view >>

----------------------------------------------------------------------------
(* The client *)

Send(kind) ==
    /\ link.awaits # "bound" /\ view.outcome = "open"
    /\ IF kind = "cancel" THEN sent # {} ELSE ~view.cancelled
    /\ [kind |-> kind, stream |-> link.stream] \notin sent
    /\ sent' = sent \cup {[kind |-> kind, stream |-> link.stream]}
    /\ view' = [view EXCEPT !.cancelled = kind = "cancel"]
    /\ UNCHANGED << log, receiver, bindings, frames, link >>

AskToBind(s) ==
    /\ link.asked < MaxBindings
    /\ link' = [stream |-> s, asked |-> link.asked + 1, awaits |-> "bound"]
    /\ bindings' = bindings \cup {s}

Reconnect ==
    /\ link.stream < MaxStreams
    /\ AskToBind(link.stream + 1)
    /\ frames' = << >>
    /\ UNCHANGED << log, receiver, sent, view >>

Hears(kinds) == frames # << >> /\ First.kind \in kinds /\ frames' = Tail(frames)
Decide(outcome) == IF view.outcome = "open" THEN outcome ELSE view.outcome

HearBound ==
    /\ Hears({"bound"})
    /\ link' = [link EXCEPT !.awaits = "fetch"]
    /\ UNCHANGED << log, receiver, sent, bindings, view >>

HearInterrupted ==
    /\ Hears({"interrupted"})
    /\ AskToBind(link.stream)
    /\ UNCHANGED << log, receiver, sent, view >>

\* The state determines which grants exist. Cached results only match them to requests.
FromState(l) ==
    CASE l.first = "granted" \/ l.wait = "granted" -> IF HeldAt(l, l.at) THEN "granted" ELSE "lost"
      [] l.wait # "none" \/ l.second = "withdrawn" -> "timeout"
      [] OTHER -> "open"

HearState ==
    /\ Hears({"state"})
    /\ LET l == First.log
           awaited == link.awaits = "state"
       IN /\ view' = IF awaited THEN [view EXCEPT !.seen = l.at, !.holds = HeldAt(l, l.at), !.outcome = Decide(FromState(l))] ELSE view
          /\ link' = IF awaited THEN [link EXCEPT !.awaits = "events"] ELSE link
    /\ UNCHANGED << log, receiver, sent, bindings >>

\* A canceled request remains pending. If the cancellation is too late, the request's events
\* determine the outcome.
FromEvent(kind) ==
    CASE Mutant = "cancelledIsOver" /\ view.cancelled -> IF kind \in {"withdrawn", "too late"} THEN "timeout" ELSE "open"
      [] kind = "granted" -> "granted"
      [] kind \in {"timeout", "withdrawn"} -> "timeout"
      [] OTHER -> "open"

\* The client skips the events before the state.
HearEvent ==
    /\ Hears({"granted", "queued", "timeout", "ended", "withdrawn", "too late"})
    /\ LET f == First
       IN view' = IF link.awaits # "events" /\ Mutant # "eventsBeforeState" THEN view
                  ELSE [view EXCEPT !.seen = IF f.log.at > view.seen THEN f.log.at ELSE view.seen,
                                    !.holds = (f.kind = "granted") \/ (view.holds /\ f.kind # "ended"),
                                    !.outcome = Decide(FromEvent(f.kind))]
    /\ UNCHANGED << log, receiver, sent, bindings, link >>

Next ==
    \/ \E m \in sent : GrantAtOnce(m)
    \/ \E m \in sent : GrantAndBreak(m)
    \/ \E m \in sent : Queue(m)
    \/ \E how \in {"granted", "timeout"} : EndWait(how)
    \/ EndGrant
    \/ \E m \in sent : Cancel(m)
    \/ \E s \in bindings : Bind(s)
    \/ TellState
    \/ \E kind \in {"acquire", "cancel"} : Send(kind)
    \/ Reconnect
    \/ HearBound
    \/ HearInterrupted
    \/ HearState
    \/ HearEvent

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* Invariants *)

\* The client's grants match the log at the client's position.
ClientGrantsMatchLog == view.holds = HeldAt(log, view.seen)

\* A request that is reported as timed out has not been granted and never will be.
TimeoutChangedNothing ==
    (view.outcome = "timeout") => (log.began = 0 /\ ~Waits /\ (log.first # "none" \/ log.second # "none"))

CaughtUp == link.awaits = "events" /\ frames = << >>

\* A client that has drained its stream has not missed any events.
SessionEventsHaveNoGaps == CaughtUp => (view.seen = log.at)

\* It also knows the outcome of any request that has completed in the log.
OutcomesArrive == (CaughtUp /\ (log.began # 0 \/ log.wait # "none" \/ log.second # "none")) => (view.outcome # "open")

=============================================================================
