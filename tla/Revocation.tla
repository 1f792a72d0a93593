------------------------------ MODULE Revocation ------------------------------
(***************************************************************************)
(* Shows that revoking a lock never results in two valid conflicting       *)
(* grants.                                                                 *)
(*                                                                         *)
(* The model has one lock and one client that acquires it repeatedly. The  *)
(* server logs a numbered revocation and notifies the client, which        *)
(* invalidates its grant and then confirms. The confirmation releases the  *)
(* lock. Session expiration also releases it, but never while the client   *)
(* considers the session valid (see SessionExpiry).                        *)
(*                                                                         *)
(* All messages, including the state that a client fetches after           *)
(* reconnecting, can be delayed, reordered or duplicated. The client       *)
(* tracks the latest log position it has seen and ignores older messages,  *)
(* so revocation is safe even without the ordering in SessionEvents.       *)
(*                                                                         *)
(* Not modeled: time, the revoking client, and the time that a holder is   *)
(* given to stop its work.                                                 *)
(*                                                                         *)
(* Code: client: lock_grant.go, lock_revoke.go, session_events.go; engine: *)
(* grant.go; nodes/serve: push.go, reads.go.                               *)
(***************************************************************************)
EXTENDS Naturals, FiniteSets

CONSTANTS MaxToken, MaxRevocations, MaxMessages, Mutant

VARIABLES
    position, \* position in the log of the last change to the session's grants
    token,    \* the last token
    held,     \* the token of the session's grant, or 0
    revocations, \* pending revocations
    count,    \* the number of revocations so far
    alive,    \* whether the session is alive
    events,   \* messages to the client: grants and states; they never disappear
    requests, \* messages to the server: "seen" and "release"
    valid, \* the token of the grant that the client considers valid, or 0
    heard,    \* the latest position that the client has seen
    seen,     \* the revocations that the client has seen
    trusts    \* whether the client considers its session valid

vars == << position, token, held, revocations, count, alive, events, requests, valid, heard,
           seen, trusts >>

Init ==
    /\ position = 0
    /\ token = 0
    /\ held = 0
    /\ revocations = {}
    /\ count = 0
    /\ alive = TRUE
    /\ events = {}
    /\ requests = {}
    /\ valid = 0
    /\ heard = 0
    /\ seen = {}
    /\ trusts = TRUE

Tell(what) == events' = events \cup {what}
Room == Cardinality(events) + Cardinality(requests) < MaxMessages

----------------------------------------------------------------------------
(* The server *)

Grant ==
    /\ alive /\ held = 0
    /\ token < MaxToken
    /\ Room
    /\ token' = token + 1
    /\ held' = token + 1
    /\ position' = position + 1
    /\ Tell([kind |-> "granted", token |-> token + 1, position |-> position + 1])
    /\ UNCHANGED << revocations, count, alive, requests, valid, heard, seen, trusts >>

BeginRevocation ==
    /\ held # 0
    /\ count < MaxRevocations
    /\ count' = count + 1
    /\ revocations' = IF Mutant = "onePhase" THEN revocations ELSE revocations \cup {[number |-> count + 1, token |-> held]}
    /\ held' = IF Mutant = "onePhase" THEN 0 ELSE held
    /\ UNCHANGED << position, token, alive, events, requests, valid, heard, seen, trusts >>

Free(t) ==
    /\ held' = IF held = t THEN 0 ELSE held
    /\ position' = IF held = t THEN position + 1 ELSE position
    /\ revocations' = IF Mutant = "revocationsStay" THEN revocations ELSE {m \in revocations : m.token # t}

\* A delayed request can only affect the grant that it refers to.
CommitSeen(r) ==
    /\ r.kind = "seen"
    /\ alive
    /\ \E m \in revocations : m.number = r.number /\ Free(m.token)
    /\ UNCHANGED << token, count, alive, events, requests, valid, heard, seen, trusts >>

CommitRelease(r) ==
    /\ r.kind = "release"
    /\ alive /\ held # 0
    /\ held = r.token \/ Mutant = "releaseNamesNothing"
    /\ Free(held)
    /\ UNCHANGED << token, count, alive, events, requests, valid, heard, seen, trusts >>

\* The session ends, but never while its client considers it valid.
Expire ==
    /\ alive
    /\ ~trusts \/ Mutant = "expiresEarly"
    /\ alive' = FALSE
    /\ held' = 0
    /\ revocations' = {}
    /\ UNCHANGED << position, token, count, events, requests, valid, heard, seen, trusts >>

\* Sends the session's grant and revocations at a log position, either as an event or in response to
\* a reconnect.
TellState ==
    /\ alive
    /\ Room
    /\ Tell([kind |-> "state", token |-> held, position |-> position, revocations |-> revocations])
    /\ UNCHANGED << position, token, held, revocations, count, alive, requests, valid, heard, seen, trusts >>

----------------------------------------------------------------------------
(* The client *)

\* The client ignores grants at or before its current position, because it may already have released
\* them.
HearGrant(e) ==
    /\ e.kind = "granted"
    /\ trusts
    /\ e.position > heard \/ Mutant = "lateEvents"
    /\ valid' = e.token
    /\ heard' = e.position
    /\ UNCHANGED << position, token, held, revocations, count, alive, events, requests, seen, trusts >>

RevocationsOn(e, t) == {m \in e.revocations : m.token = t}

\* A newer state replaces the client's view. A revocation invalidates the grant immediately,
\* although the confirmation can be delayed.
HearState(e) ==
    /\ e.kind = "state"
    /\ trusts
    /\ e.position >= heard \/ Mutant = "lateEvents"
    /\ heard' = e.position
    /\ seen' = seen \cup e.revocations
    /\ valid' = CASE e.revocations # {} /\ Mutant \notin {"deaf", "seenFirst"} -> 0
                     [] e.position > heard \/ Mutant = "lateEvents" -> e.token
                     [] OTHER -> valid
    /\ UNCHANGED << position, token, held, revocations, count, alive, events, requests, trusts >>

\* The client only confirms a revocation after invalidating the grant.
SaySeen(m) ==
    /\ trusts
    /\ valid # m.token \/ Mutant = "seenFirst"
    /\ Room
    /\ [kind |-> "seen", number |-> m.number, token |-> m.token] \notin requests
    /\ requests' = requests \cup {[kind |-> "seen", number |-> m.number, token |-> m.token]}
    /\ UNCHANGED << position, token, held, revocations, count, alive, events, valid, heard, seen, trusts >>

\* Validity ends before the request is sent.
Release ==
    /\ valid # 0
    /\ Room
    /\ valid' = IF Mutant = "releasesFirst" THEN valid ELSE 0
    /\ requests' = requests \cup {[kind |-> "release", number |-> 0, token |-> valid]}
    /\ UNCHANGED << position, token, held, revocations, count, alive, events, heard, seen, trusts >>

\* The client no longer considers its session valid, so it ignores all messages.
LoseTrust ==
    /\ trusts
    /\ trusts' = FALSE
    /\ valid' = 0
    /\ UNCHANGED << position, token, held, revocations, count, alive, events, requests, heard, seen >>

Next ==
    \/ Grant
    \/ BeginRevocation
    \/ \E r \in requests : CommitSeen(r)
    \/ \E r \in requests : CommitRelease(r)
    \/ Expire
    \/ TellState
    \/ \E e \in events : HearGrant(e)
    \/ \E e \in events : HearState(e)
    \/ \E m \in seen : SaySeen(m)
    \/ Release
    \/ LoseTrust

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* Invariants *)

\* If the client considers a grant valid, the session holds it. Other clients are granted
\* the lock only when it is free.
ExclusionByValidity == valid # 0 => held = valid

\* A client that has reported a revocation does not consider that grant valid.
GrantInvalidatedBeforeRelease == \A r \in requests : r.kind = "seen" => valid # r.token

\* A client that has seen a pending revocation has invalidated its grant and is able to confirm.
RevocationsAreHeeded == \A m \in revocations : m \in seen => valid # m.token

\* Every revocation refers to a current grant.
RevocationsNameGrants == \A m \in revocations : m.token = held

=============================================================================
