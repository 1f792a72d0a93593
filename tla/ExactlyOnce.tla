----------------------------- MODULE ExactlyOnce -----------------------------
(***************************************************************************)
(* Shows that a request has one effect and one result no matter how often  *)
(* it is retried.                                                          *)
(*                                                                         *)
(* The model has one session. The client numbers its requests, keeps       *)
(* several in flight, and acknowledges responses cumulatively. The engine  *)
(* caches each response until it is acknowledged. Canceling a request that *)
(* has not arrived yet stores a response in its place.                     *)
(*                                                                         *)
(* Requests can be delayed or duplicated, and responses can be lost. At    *)
(* any time, the leader can change, a node can restore a snapshot, or the  *)
(* session can end.                                                        *)
(*                                                                         *)
(* Not modeled: request contents (effects are only counted) and detection  *)
(* of reused sequence numbers.                                             *)
(*                                                                         *)
(* Code: engine: request.go, session.go, wait.go; client:                  *)
(* session_request.go, conn_link.go.                                       *)
(***************************************************************************)
EXTENDS Naturals, FiniteSets

CONSTANTS
    MaxSequence, \* the maximum number of requests
    Window,      \* the maximum number of cached responses
    Targets,     \* requests that cancel the preceding request
    Mutant

VARIABLES
    used,    \* client: the last sequence number used
    acked,   \* client: all responses up to this number have arrived
    heard,   \* client: the responses received
    sent,    \* requests in flight, with their acknowledgments
    through, \* engine: the highest acknowledged sequence number
    kept,    \* engine: cached responses
    effects, \* how often each request took effect
    over,    \* whether the session has ended
    replies, \* responses in flight
    snapshot \* a snapshot on some node; it equals the engine's current state, except in mutants

vars == << used, acked, heard, sent, through, kept, effects, over, replies, snapshot >>

Sequences == 1..MaxSequence

Init ==
    /\ used = 0
    /\ acked = 0
    /\ heard = {}
    /\ sent = {}
    /\ through = 0
    /\ kept = {}
    /\ effects = [s \in Sequences |-> 0]
    /\ over = FALSE
    /\ replies = {}
    /\ snapshot = {}

----------------------------------------------------------------------------
(* The client *)

Take ==
    /\ used < MaxSequence
    /\ used - acked < Window
    /\ used' = used + 1
    /\ UNCHANGED << acked, heard, sent, through, kept, effects, over, replies, snapshot >>

Send(s) ==
    /\ s <= used
    /\ ~\E h \in heard : h.sequence = s
    /\ [sequence |-> s, acked |-> acked] \notin sent
    /\ sent' = sent \cup {[sequence |-> s, acked |-> acked]}
    /\ UNCHANGED << used, acked, heard, through, kept, effects, over, replies, snapshot >>

Has(H, s) == \E h \in H : h.sequence = s

\* The number up to which H contains all responses. "acknowledged" is not a response.
Complete(H) == CHOOSE n \in 0..MaxSequence :
                   (\A s \in 1..n : Has(H, s)) /\ (n = MaxSequence \/ ~Has(H, n + 1))
Latest(H) == CHOOSE n \in 0..MaxSequence : (n = 0 \/ Has(H, n)) /\ \A h \in H : h.sequence <= n

Hear(r) ==
    /\ ~Has(heard, r.sequence)
    /\ heard' = heard \cup {r}
    /\ acked' = IF Mutant = "acknowledgesAll" THEN Latest(heard \cup {r}) ELSE Complete(heard \cup {r})
    /\ UNCHANGED << used, sent, through, kept, effects, over, replies, snapshot >>

----------------------------------------------------------------------------
(* The engine, which may commit a sent request at any time *)

Above(K, n) == {k \in K : k.sequence > n + (IF Mutant = "forgetsOneMore" THEN 1 ELSE 0)}
Of(K, s) == {k \in K : k.sequence = s}

Reply(s, what) == replies' = replies \cup {[sequence |-> s, answer |-> what]}
Moved(m) == IF m.acked > through THEN m.acked ELSE through

Reject(m, why) ==
    /\ through' = Moved(m)
    /\ kept' = IF Moved(m) = through THEN kept ELSE Above(kept, Moved(m))
    /\ Reply(m.sequence, why)
    /\ UNCHANGED << used, acked, heard, sent, effects, over, snapshot >>

RejectEnded(m) ==
    /\ over
    /\ replies' = replies \cup {[sequence |-> m.sequence, answer |-> "ended"]}
    /\ UNCHANGED << used, acked, heard, sent, through, kept, effects, over, snapshot >>

RejectAcknowledged(m) ==
    /\ ~over
    /\ m.sequence <= Moved(m)
    /\ Mutant # "noLowerEdge"
    /\ Reject(m, "acknowledged")

AnswerAgain(m) ==
    /\ ~over
    /\ m.sequence > Moved(m)
    /\ Of(kept, m.sequence) # {}
    /\ through' = Moved(m)
    /\ kept' = IF Moved(m) = through THEN kept ELSE Above(kept, Moved(m))
    /\ replies' = replies \cup Of(kept, m.sequence)
    /\ UNCHANGED << used, acked, heard, sent, effects, over, snapshot >>

\* If the target has not arrived or been acknowledged, a cancellation caches a response for it so
\* that it never executes.
Cancels(s) == s \in Targets /\ s > 1
InTime(s, n, K) == s - 1 > n /\ Of(K, s - 1) = {}

\* Each execution produces a distinct response, just as it would produce a distinct token.
Answered(s) == [sequence |-> s, answer |-> IF effects[s] = 0 THEN "done" ELSE "done again"]

Execute(m) ==
    /\ ~over
    /\ m.sequence > Moved(m) \/ Mutant = "noLowerEdge"
    /\ Of(kept, m.sequence) = {}
    /\ ~Cancels(m.sequence)
    /\ effects' = [effects EXCEPT ![m.sequence] = @ + 1]
    /\ effects[m.sequence] < 2
    /\ through' = Moved(m)
    /\ kept' = Above(kept, Moved(m)) \cup (IF Mutant = "keepsNothing" THEN {} ELSE {Answered(m.sequence)})
    /\ replies' = replies \cup {Answered(m.sequence)}
    /\ UNCHANGED << used, acked, heard, sent, over, snapshot >>

Cancel(m) ==
    /\ ~over
    /\ m.sequence > Moved(m)
    /\ Of(kept, m.sequence) = {}
    /\ Cancels(m.sequence)
    /\ through' = Moved(m)
    /\ kept' = Above(kept, Moved(m)) \cup
           (IF InTime(m.sequence, Moved(m), kept)
            THEN {[sequence |-> m.sequence, answer |-> "never executed"]} \cup
                 (IF Mutant = "cancelledMayRun" THEN {} ELSE
                  {[sequence |-> m.sequence - 1, answer |-> "cancelled"]})
            ELSE {[sequence |-> m.sequence, answer |-> "too late"]})
    /\ Reply(m.sequence, IF InTime(m.sequence, Moved(m), kept) THEN "never executed" ELSE "too late")
    /\ UNCHANGED << used, acked, heard, sent, effects, over, snapshot >>

EndSession ==
    /\ ~over
    /\ over' = TRUE
    /\ kept' = {}
    /\ UNCHANGED << used, acked, heard, sent, through, effects, replies, snapshot >>

\* Cached responses survive leader changes and snapshot restores.
ChangeOfLeader ==
    /\ kept # {}
    /\ kept' = IF Mutant = "inMemory" THEN {} ELSE kept
    /\ UNCHANGED << used, acked, heard, sent, through, effects, over, replies, snapshot >>

Snapshot ==
    /\ snapshot = {}
    /\ kept # {}
    /\ snapshot' = {[through |-> through, kept |-> IF Mutant = "notInSnapshot" THEN {} ELSE kept,
                     effects |-> effects, over |-> over]}
    /\ UNCHANGED << used, acked, heard, sent, through, kept, effects, over, replies >>

\* A node that restores a snapshot executes the rest of the log again. Here the rest is
\* empty.
Restore ==
    /\ \E s \in snapshot : /\ s.through = through /\ s.effects = effects /\ s.over = over
                           /\ kept' = s.kept
                           /\ Mutant = "notInSnapshot" \/ s.kept = kept
    /\ snapshot' = {}
    /\ UNCHANGED << used, acked, heard, sent, through, effects, over, replies >>

Next ==
    \/ Take
    \/ \E s \in 1..used : Send(s)
    \/ \E r \in {q \in replies : q.answer # "acknowledged"} : Hear(r)
    \/ \E m \in sent : RejectEnded(m)
    \/ \E m \in sent : RejectAcknowledged(m)
    \/ \E m \in sent : AnswerAgain(m)
    \/ \E m \in sent : Execute(m)
    \/ \E m \in sent : Cancel(m)
    \/ EndSession
    \/ ChangeOfLeader
    \/ Snapshot
    \/ Restore

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* Invariants *)

\* A request has at most one effect.
EffectOnce == \A s \in Sequences : effects[s] <= 1

\* A request has one response, apart from "ended" and "acknowledged".
OneResponsePerRequest ==
    \A q \in replies : \A r \in replies :
        (q.sequence = r.sequence /\ {q.answer, r.answer} \cap {"ended", "acknowledged"} = {})
            => q.answer = r.answer

\* The responses that the client received agree with the effects.
ResponsesMatchEffects ==
    /\ \A h \in heard : h.answer = "done" => effects[h.sequence] > 0
    /\ \A h \in heard : h.answer = "never executed" => effects[h.sequence - 1] = 0
    /\ \A h \in heard : h.answer = "cancelled" => effects[h.sequence] = 0

\* Cached responses stay within the window.
SequencesStayInWindow == \A k \in kept : k.sequence > through /\ k.sequence <= through + Window

\* While the session is alive, the engine retains each response until the client has received it.
UnackedResponsesAreRetained ==
    \A s \in Sequences : (effects[s] > 0 /\ ~over /\ ~Has(heard, s)) => Of(kept, s) # {}

\* A request is only rejected as acknowledged if the client has received its response.
NothingRejectedNeedlessly ==
    \A r \in replies : r.answer = "acknowledged" => Has(heard, r.sequence)

=============================================================================
