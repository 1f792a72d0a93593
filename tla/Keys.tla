-------------------------------- MODULE Keys --------------------------------
(***************************************************************************)
(* Shows that the Redis gateway returns the correct reply to SET NX, even  *)
(* though it executes optimistically and retries, and the leader serves    *)
(* most requests without writing to the log.                               *)
(*                                                                         *)
(* The model has one key and one SET NX per client. If the gateway expects *)
(* the key to be free, it sends a conditional write. Otherwise it sends a  *)
(* read, and tries again if the key turns out to be free. The gateway can  *)
(* time out at any point and either retry or give up, while earlier        *)
(* attempts remain in flight. The key can expire at any time.              *)
(*                                                                         *)
(* Not modeled: multiple keys, other commands, time (see Lease) and        *)
(* receipt expiration. Linearizable reads are atomic (see ReadIndex).      *)
(*                                                                         *)
(* Code: nodes/serve: keys.go; engine: key.go; transactions in             *)
(* gateway/redis.                                                          *)
(***************************************************************************)
EXTENDS Naturals

CONSTANTS Clients, MaxRequests, MaxCopies, Mutant

VARIABLES
    key,      \* the client that created the key, or Free
    receipts, \* logged requests, and whether each created the key
    call,     \* by client: its reply and the pending attempt
    flying,   \* attempts in flight to the leader
    proposed, \* attempts that are proposed but not committed
    effects,  \* how many times each client created the key
    sawTaken, \* clients whose call overlapped with the key's lifetime
    replaced  \* whether an existing key was overwritten

vars == << key, receipts, call, flying, proposed, effects, sawTaken, replaced >>

Free == 0

Init ==
    /\ key = Free /\ receipts = {} /\ flying = {} /\ proposed = {}
    /\ call = [c \in Clients |-> [reply |-> "idle", request |-> 0, copy |-> 0]]
    /\ effects = [c \in Clients |-> 0] /\ sawTaken = {} /\ replaced = FALSE

\* Request 0 only reads.
Copy(c, request, copy) == [client |-> c, request |-> request, copy |-> copy]
Again(m) == m.copy > 1 /\ Mutant # "repetitionUnmarked"
Awaited(m) == call[m.client] = [reply |-> "none", request |-> m.request, copy |-> m.copy]

Send(m, others) ==
    /\ call' = [call EXCEPT ![m.client] = [reply |-> "none", request |-> m.request, copy |-> m.copy]]
    /\ flying' = others \cup {m}

Reply(c, reply, others) ==
    /\ call' = [call EXCEPT ![c] = [reply |-> reply, request |-> 0, copy |-> 0]]
    /\ flying' = others

\* The gateway runs the command again on the state in the response.
Answer(m, changed, taken) ==
    IF ~Awaited(m) THEN call' = call /\ flying' = flying \ {m}
    ELSE IF changed THEN Reply(m.client, "ok", flying \ {m})
    ELSE IF taken THEN Reply(m.client, "taken", flying \ {m})
    ELSE IF m.request = MaxRequests THEN Reply(m.client, "not executed", flying \ {m})
    ELSE Send(Copy(m.client, m.request + 1, 1), flying \ {m})

Guess(c, request) ==
    /\ call[c].reply = "idle"
    /\ IF request = 0 /\ Mutant = "replyFromAGuess" THEN Reply(c, "taken", flying) ELSE Send(Copy(c, request, 1), flying)
    /\ sawTaken' = IF key = Free THEN sawTaken ELSE sawTaken \cup {c}
    /\ UNCHANGED << key, receipts, proposed, effects, replaced >>

Repeat(c) ==
    /\ call[c].request > 0 /\ call[c].copy < MaxCopies
    /\ Send(Copy(c, call[c].request, call[c].copy + 1), flying)
    /\ UNCHANGED << key, receipts, proposed, effects, sawTaken, replaced >>

GiveUp(c) ==
    /\ call[c].request > 0
    /\ Reply(c, "in doubt", flying)
    /\ UNCHANGED << key, receipts, proposed, effects, sawTaken, replaced >>

\* A node without a leader rejects this attempt, but earlier attempts may still have executed.
Reject(m) ==
    /\ Awaited(m)
    /\ Reply(m.client, IF m.copy = 1 \/ Mutant = "doubtForgotten" THEN "not executed" ELSE "in doubt", flying \ {m})
    /\ UNCHANGED << key, receipts, proposed, effects, sawTaken, replaced >>

Read(m) ==
    LET taken == key # Free \/ (Mutant = "noQuorumCheck" /\ \E c \in Clients : effects[c] > 0) IN
    /\ m.request = 0 \/ (taken /\ ~Again(m))
    /\ Answer(m, FALSE, taken)
    /\ UNCHANGED << key, receipts, proposed, effects, sawTaken, replaced >>

Propose(m) ==
    /\ m.request > 0 /\ (key = Free \/ Again(m))
    /\ flying' = flying \ {m} /\ proposed' = proposed \cup {m}
    /\ UNCHANGED << key, receipts, call, effects, sawTaken, replaced >>

Receipt(m, changed) == [client |-> m.client, request |-> m.request, changed |-> changed]
Repeated(m) == Mutant # "noReceipts" /\ (Receipt(m, TRUE) \in receipts \/ Receipt(m, FALSE) \in receipts)

Put(m) ==
    /\ ~Repeated(m) /\ (key = Free \/ Mutant = "conditionIgnored")
    /\ key' = m.client /\ replaced' = (replaced \/ key # Free)
    /\ effects' = [effects EXCEPT ![m.client] = @ + 1]
    /\ sawTaken' = sawTaken \cup {c \in Clients : call[c].reply = "none"}
    /\ receipts' = receipts \cup {Receipt(m, TRUE)} /\ proposed' = proposed \ {m}
    /\ Answer(m, TRUE, TRUE)

Fail(m) ==
    /\ ~Repeated(m) /\ key # Free
    /\ receipts' = IF Mutant = "receiptsOnlyOfChanges" THEN receipts ELSE receipts \cup {Receipt(m, FALSE)}
    /\ proposed' = proposed \ {m}
    /\ Answer(m, FALSE, TRUE)
    /\ UNCHANGED << key, effects, sawTaken, replaced >>

AnswerAgain(m) ==
    /\ Repeated(m)
    /\ proposed' = proposed \ {m}
    /\ Answer(m, Receipt(m, TRUE) \in receipts \/ Mutant = "everyReceiptIsOk", key # Free)
    /\ UNCHANGED << key, receipts, effects, sawTaken, replaced >>

KeyEnds ==
    /\ key # Free /\ key' = Free
    /\ UNCHANGED << receipts, call, flying, proposed, effects, sawTaken, replaced >>

Next ==
    \/ \E c \in Clients, request \in {0, 1} : Guess(c, request)
    \/ \E c \in Clients : Repeat(c)
    \/ \E c \in Clients : GiveUp(c)
    \/ \E m \in flying : Reject(m)
    \/ \E m \in flying : Read(m)
    \/ \E m \in flying : Propose(m)
    \/ \E m \in proposed : Put(m)
    \/ \E m \in proposed : Fail(m)
    \/ \E m \in proposed : AnswerAgain(m)
    \/ KeyEnds

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* Invariants *)

OkOnlyIfMade == \A c \in Clients : call[c].reply = "ok" => effects[c] > 0

\* This must remain true when delayed attempts arrive.
RejectedOnlyIfNotMade == \A c \in Clients : call[c].reply \in {"taken", "not executed"} => effects[c] = 0

AtMostOneEffect == \A c \in Clients : effects[c] <= 1

TakenOnlyIfHeld == \A c \in Clients : call[c].reply = "taken" => c \in sawTaken

NoKeyIsReplaced == ~replaced

=============================================================================
