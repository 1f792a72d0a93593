----------------------------- MODULE ExactlyOnce -----------------------------
(***************************************************************************)
(* Shows that a request has one effect and one result no matter how often  *)
(* it is retried.                                                          *)
(*                                                                         *)
(* The model has one session. The client numbers its requests, keeps       *)
(* several in flight, and acknowledges responses cumulatively. The engine  *)
(* caches each response until it is acknowledged. Canceling a request that *)
(* has not arrived yet caches a response in its place.                     *)
(*                                                                         *)
(* Requests can be delayed or duplicated, responses can be lost, and the   *)
(* session can end at any time. The cache is replicated state, so leader   *)
(* changes and snapshot restores are stuttering steps.                     *)
(*                                                                         *)
(* Not modeled: request contents (effects are only counted), canceling a   *)
(* queued request (see SessionEvents), and the rejection of clients that   *)
(* reuse a sequence number or exceed the window. The client does reuse the *)
(* number of a request that no node can have executed, which is equivalent *)
(* to not having sent it.                                                  *)
(*                                                                         *)
(* Code: engine: request.go, session.go, wait.go; client:                  *)
(* session_request.go, session_cancel.go, conn_link.go.                    *)
(***************************************************************************)
EXTENDS Naturals

CONSTANTS
    MaxSequence,     \* the maximum number of requests
    Window,          \* the maximum number of unacknowledged requests
    Cancellations    \* the requests that cancel the preceding request; a subset of 2..MaxSequence

VARIABLES
    lastSequence,    \* client: the last sequence number allocated
    received,        \* client: the responses received
    requests,        \* requests in flight; they are never removed
    responses,       \* responses in flight; they are never removed
    ackedThrough,    \* engine: the highest acknowledged sequence number
    cache,           \* engine: the cached responses
    executionCount,  \* engine: how often each request took effect
    hasEnded         \* engine: whether the session has ended

clientVars == << lastSequence, received, requests >>
engineVars == << ackedThrough, cache, executionCount, hasEnded >>
vars == << lastSequence, received, requests, responses, ackedThrough, cache, executionCount, hasEnded >>

SequenceNumbers == 1..MaxSequence

\* These rejections are not cached, and are not the outcome of the request.
Rejections == {"session ended", "already acknowledged"}
Outcomes == {"done", "canceled", "never executed", "too late"}

\* Each execution produces a distinct response, just as it would produce a distinct token.
Responses == [sequence : 1..lastSequence, result : Outcomes \cup Rejections, execution : Nat]

TypeOK ==
    /\ lastSequence \in 0..MaxSequence
    /\ received \subseteq Responses
    /\ requests \subseteq [sequence : 1..lastSequence, ackedThrough : 0..lastSequence - 1]
    /\ responses \subseteq Responses
    /\ ackedThrough \in 0..lastSequence
    /\ cache \subseteq {r \in Responses : r.result \in Outcomes}
    /\ executionCount \in [SequenceNumbers -> Nat]
    /\ hasEnded \in BOOLEAN

Max(a, b) == IF a >= b THEN a ELSE b
Response(s, result) == [sequence |-> s, result |-> result, execution |-> 0]
HasResponse(R, s) == \E r \in R : r.sequence = s

Init ==
    /\ lastSequence = 0
    /\ received = {}
    /\ requests = {}
    /\ responses = {}
    /\ ackedThrough = 0
    /\ cache = {}
    /\ executionCount = [s \in SequenceNumbers |-> 0]
    /\ hasEnded = FALSE

----------------------------------------------------------------------------
(* The client *)

\* The client has the responses to all requests up to this number.
ReceivedThrough ==
    CHOOSE n \in 0..MaxSequence : ~HasResponse(received, n + 1) /\ \A s \in 1..n : HasResponse(received, s)

AllocateSequence ==
    /\ lastSequence < MaxSequence
    /\ lastSequence - ReceivedThrough < Window
    /\ lastSequence' = lastSequence + 1
    /\ UNCHANGED << received, requests, responses, engineVars >>

\* The first attempt or a retry.
SendRequest(s) ==
    /\ ~HasResponse(received, s)
    /\ requests' = requests \cup {[sequence |-> s, ackedThrough |-> ReceivedThrough]}
    /\ UNCHANGED << lastSequence, received, responses, engineVars >>

\* A successful cancellation also completes its target.
ReceiveResponse(r) ==
    /\ r.result # "already acknowledged"
    /\ ~HasResponse(received, r.sequence)
    /\ received' = received \cup {r} \cup
           (IF r.result = "never executed" THEN {Response(r.sequence - 1, "canceled")} ELSE {})
    /\ UNCHANGED << lastSequence, requests, responses, engineVars >>

----------------------------------------------------------------------------
(* The engine, which may apply a request at any time *)

NewAckedThrough(m) == Max(ackedThrough, m.ackedThrough)
IsAcknowledged(m, s) == s <= NewAckedThrough(m)

\* The engine has no record of request s when it applies m.
IsUnseen(m, s) == ~IsAcknowledged(m, s) /\ ~HasResponse(cache, s)

\* Processes m's acknowledgment, caches the new responses and sends the given ones.
Respond(m, toCache, toSend) ==
    /\ ~hasEnded
    /\ ackedThrough' = NewAckedThrough(m)
    /\ cache' = {r \in cache : r.sequence > NewAckedThrough(m)} \cup toCache
    /\ responses' = responses \cup toSend
    /\ UNCHANGED << clientVars, hasEnded >>

RejectEndedSession(m) ==
    /\ hasEnded
    /\ responses' = responses \cup {Response(m.sequence, "session ended")}
    /\ UNCHANGED << clientVars, engineVars >>

RejectAcknowledged(m) ==
    /\ IsAcknowledged(m, m.sequence)
    /\ Respond(m, {}, {Response(m.sequence, "already acknowledged")})
    /\ UNCHANGED executionCount

ReplayResponse(m) ==
    /\ ~IsAcknowledged(m, m.sequence) /\ HasResponse(cache, m.sequence)
    /\ Respond(m, {}, {r \in cache : r.sequence = m.sequence})
    /\ UNCHANGED executionCount

Execute(m) ==
    LET done == [sequence |-> m.sequence, result |-> "done", execution |-> executionCount[m.sequence] + 1]
    IN  /\ IsUnseen(m, m.sequence) /\ m.sequence \notin Cancellations
        /\ executionCount' = [executionCount EXCEPT ![m.sequence] = @ + 1]
        /\ Respond(m, {done}, {done})

\* If the target has not arrived, a cancellation caches a response for it so that it never executes.
Cancel(m) ==
    LET target == m.sequence - 1
        response == Response(m.sequence, IF IsUnseen(m, target) THEN "never executed" ELSE "too late")
        placeholder == IF IsUnseen(m, target) THEN {Response(target, "canceled")} ELSE {}
    IN  /\ IsUnseen(m, m.sequence) /\ m.sequence \in Cancellations
        /\ Respond(m, {response} \cup placeholder, {response})
        /\ UNCHANGED executionCount

EndSession ==
    /\ ~hasEnded
    /\ hasEnded' = TRUE
    /\ cache' = {}
    /\ UNCHANGED << clientVars, responses, ackedThrough, executionCount >>

Next ==
    \/ AllocateSequence
    \/ \E s \in 1..lastSequence : SendRequest(s)
    \/ \E r \in responses : ReceiveResponse(r)
    \/ \E m \in requests :
        \/ RejectEndedSession(m)
        \/ RejectAcknowledged(m)
        \/ ReplayResponse(m)
        \/ Execute(m)
        \/ Cancel(m)
    \/ EndSession

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* Invariants *)

\* A request has at most one effect.
EffectOnce == \A s \in SequenceNumbers : executionCount[s] <= 1

\* A request has one response, apart from rejections.
OneResponsePerRequest ==
    \A q, r \in responses : (q.sequence = r.sequence /\ {q.result, r.result} \subseteq Outcomes) => q = r

\* The responses that the client received agree with the effects.
ResponsesMatchEffects ==
    \A r \in received :
        /\ r.result = "done" => executionCount[r.sequence] > 0
        /\ r.result = "canceled" => executionCount[r.sequence] = 0
        /\ r.result = "never executed" => executionCount[r.sequence - 1] = 0

\* Cached responses stay within the window.
SequencesStayInWindow == \A r \in cache : r.sequence \in ackedThrough + 1..ackedThrough + Window

\* While the session is alive, the engine retains each response until the client has received it.
UnackedResponsesAreRetained ==
    \A s \in SequenceNumbers :
        (executionCount[s] > 0 /\ ~hasEnded /\ ~HasResponse(received, s)) => HasResponse(cache, s)

\* A request is only rejected as acknowledged if the client has received its response.
AckedResponsesWereReceived ==
    \A r \in responses : r.result = "already acknowledged" => HasResponse(received, r.sequence)

=============================================================================
