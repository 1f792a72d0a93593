-------------------------------- MODULE Keys --------------------------------
(***************************************************************************)
(* Shows that the Redis gateway returns the correct reply to SET NX, even  *)
(* though it executes optimistically and retries, and the leader serves    *)
(* most requests without writing to the log.                               *)
(*                                                                         *)
(* The model has one key and one SET NX per client. If the gateway expects *)
(* the key to be absent, it sends a conditional write. Otherwise it sends  *)
(* a read, and sends a write if the key turns out to be absent. The        *)
(* gateway can time out at any point and either retry or give up, while    *)
(* earlier attempts remain in flight. The key can expire at any time.      *)
(*                                                                         *)
(* Not modeled: multiple keys, other commands, time (see Lease), receipt   *)
(* expiration, permissions, limits, moves, the leader's queue for polling  *)
(* clients, which only delays attempts, and the deletion of a key whose    *)
(* client has disconnected. Linearizable reads are atomic (see ReadIndex). *)
(*                                                                         *)
(* Code: nodes/serve: keys.go; engine: key.go; transactions in             *)
(* gateway/redis.                                                          *)
(***************************************************************************)
EXTENDS Naturals

CONSTANTS
    Clients,    \* positive numbers
    MaxWrites,  \* conditional writes per command; each has its own request ID
    MaxAttempts \* attempts per write

VARIABLES
    key,         \* the client that created the key, or Absent
    receipts,    \* logged writes, and whether each created the key
    calls,       \* by client: the reply, or the attempt that the gateway is waiting for
    inFlight,    \* attempts on their way to the leader
    proposed,    \* attempts that are proposed but not committed
    effects,     \* history: how many times each client created the key
    overlapped,  \* history: clients whose call overlapped with the key's lifetime
    overwritten  \* history: whether an existing key was overwritten

vars == << key, receipts, calls, inFlight, proposed, effects, overlapped, overwritten >>

Absent == 0
ReadRequest == 0 \* writes are numbered from 1

Attempts == [client : Clients, request : 0..MaxWrites, attempt : 1..MaxAttempts]

TypeOK ==
    /\ key \in Clients \cup {Absent}
    /\ receipts \subseteq [client : Clients, request : 1..MaxWrites, changed : BOOLEAN]
    /\ calls \in [Clients -> [status : {"idle", "pending", "ok", "exists", "not executed", "in doubt"},
                              request : 0..MaxWrites, attempt : 0..MaxAttempts]]
    /\ inFlight \subseteq Attempts
    /\ proposed \subseteq Attempts
    /\ effects \in [Clients -> Nat]
    /\ overlapped \subseteq Clients
    /\ overwritten \in BOOLEAN

Init ==
    /\ key = Absent
    /\ receipts = {}
    /\ calls = [c \in Clients |-> [status |-> "idle", request |-> 0, attempt |-> 0]]
    /\ inFlight = {}
    /\ proposed = {}
    /\ effects = [c \in Clients |-> 0]
    /\ overlapped = {}
    /\ overwritten = FALSE

----------------------------------------------------------------------------
(* The gateway. The parameter remaining is the set of attempts that stay in flight. *)

Attempt(c, request, attempt) == [client |-> c, request |-> request, attempt |-> attempt]
PendingCall(m) == [status |-> "pending", request |-> m.request, attempt |-> m.attempt]
IsAwaited(m) == calls[m.client] = PendingCall(m)
HasPendingWrite(c) == calls[c].status = "pending" /\ calls[c].request # ReadRequest

Send(m, remaining) ==
    /\ calls' = [calls EXCEPT ![m.client] = PendingCall(m)]
    /\ inFlight' = remaining \cup {m}

Reply(c, status, remaining) ==
    /\ calls' = [calls EXCEPT ![c] = [status |-> status, request |-> 0, attempt |-> 0]]
    /\ inFlight' = remaining

\* The gateway runs the command again on the state in the response.
HandleResponse(m, changed, exists) ==
    LET remaining == inFlight \ {m} IN
    IF ~IsAwaited(m) THEN calls' = calls /\ inFlight' = remaining
    ELSE IF changed THEN Reply(m.client, "ok", remaining)
    ELSE IF exists THEN Reply(m.client, "exists", remaining)
    ELSE IF m.request = MaxWrites THEN Reply(m.client, "not executed", remaining)
    ELSE Send(Attempt(m.client, m.request + 1, 1), remaining)

\* The gateway guesses whether the key exists, and starts with a read or a write accordingly.
StartCommand(c, request) ==
    /\ calls[c].status = "idle"
    /\ Send(Attempt(c, request, 1), inFlight)
    /\ overlapped' = IF key = Absent THEN overlapped ELSE overlapped \cup {c}
    /\ UNCHANGED << key, receipts, proposed, effects, overwritten >>

Retry(c) ==
    /\ HasPendingWrite(c) /\ calls[c].attempt < MaxAttempts
    /\ Send(Attempt(c, calls[c].request, calls[c].attempt + 1), inFlight)
    /\ UNCHANGED << key, receipts, proposed, effects, overlapped, overwritten >>

GiveUp(c) ==
    /\ HasPendingWrite(c)
    /\ Reply(c, "in doubt", inFlight)
    /\ UNCHANGED << key, receipts, proposed, effects, overlapped, overwritten >>

\* A node without a leader rejects this attempt, but earlier attempts may still have executed.
Reject(m) ==
    /\ IsAwaited(m)
    /\ Reply(m.client, IF m.attempt = 1 THEN "not executed" ELSE "in doubt", inFlight \ {m})
    /\ UNCHANGED << key, receipts, proposed, effects, overlapped, overwritten >>

----------------------------------------------------------------------------
(* The leader *)

IsRetry(m) == m.attempt > 1

\* A write that would fail needs no log entry, unless an earlier attempt might still succeed.
NeedsLog(m, exists) == m.request # ReadRequest /\ (~exists \/ IsRetry(m))

Read(m) ==
    LET exists == key # Absent IN
    /\ ~NeedsLog(m, exists)
    /\ HandleResponse(m, FALSE, exists)
    /\ UNCHANGED << key, receipts, proposed, effects, overlapped, overwritten >>

Propose(m) ==
    /\ NeedsLog(m, key # Absent)
    /\ inFlight' = inFlight \ {m}
    /\ proposed' = proposed \cup {m}
    /\ UNCHANGED << key, receipts, calls, effects, overlapped, overwritten >>

----------------------------------------------------------------------------
(* The engine *)

Receipt(m, changed) == [client |-> m.client, request |-> m.request, changed |-> changed]
HasReceipt(m) == Receipt(m, TRUE) \in receipts \/ Receipt(m, FALSE) \in receipts

Put(m) ==
    /\ ~HasReceipt(m) /\ key = Absent
    /\ key' = m.client
    /\ receipts' = receipts \cup {Receipt(m, TRUE)}
    /\ proposed' = proposed \ {m}
    /\ HandleResponse(m, TRUE, TRUE)
    /\ effects' = [effects EXCEPT ![m.client] = @ + 1]
    /\ overlapped' = overlapped \cup {c \in Clients : calls[c].status = "pending"}
    /\ overwritten' = (overwritten \/ key # Absent)

FailCondition(m) ==
    /\ ~HasReceipt(m) /\ key # Absent
    /\ receipts' = receipts \cup {Receipt(m, FALSE)}
    /\ proposed' = proposed \ {m}
    /\ HandleResponse(m, FALSE, TRUE)
    /\ UNCHANGED << key, effects, overlapped, overwritten >>

RespondFromReceipt(m) ==
    /\ HasReceipt(m)
    /\ proposed' = proposed \ {m}
    /\ HandleResponse(m, Receipt(m, TRUE) \in receipts, key # Absent)
    /\ UNCHANGED << key, receipts, effects, overlapped, overwritten >>

\* The key expires or is deleted.
RemoveKey ==
    /\ key # Absent
    /\ key' = Absent
    /\ UNCHANGED << receipts, calls, inFlight, proposed, effects, overlapped, overwritten >>

Next ==
    \/ \E c \in Clients, request \in {ReadRequest, 1} : StartCommand(c, request)
    \/ \E c \in Clients : Retry(c)
    \/ \E c \in Clients : GiveUp(c)
    \/ \E m \in inFlight : Reject(m)
    \/ \E m \in inFlight : Read(m)
    \/ \E m \in inFlight : Propose(m)
    \/ \E m \in proposed : Put(m)
    \/ \E m \in proposed : FailCondition(m)
    \/ \E m \in proposed : RespondFromReceipt(m)
    \/ RemoveKey

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* Invariants *)

OkOnlyIfCreated == \A c \in Clients : calls[c].status = "ok" => effects[c] > 0

\* This must remain true when delayed attempts arrive.
RejectedOnlyIfNotCreated == \A c \in Clients : calls[c].status \in {"exists", "not executed"} => effects[c] = 0

AtMostOneEffect == \A c \in Clients : effects[c] <= 1

\* If the reply says that the key exists, it existed at some point during the call.
ExistsReplyIsLinearizable == \A c \in Clients : calls[c].status = "exists" => c \in overlapped

NoKeyIsOverwritten == ~overwritten

=============================================================================
