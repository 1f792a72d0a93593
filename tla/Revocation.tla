------------------------------ MODULE Revocation ------------------------------
(***************************************************************************)
(* Shows that revoking a lock never results in two valid conflicting       *)
(* grants, and never takes the lock from work that has not released it.    *)
(*                                                                         *)
(* The model has one lock and one client that acquires it repeatedly. The  *)
(* server logs a numbered revocation and notifies the client. The client   *)
(* invalidates its grant, either immediately or after a yield callback.    *)
(* It confirms once the application has exited its block or released its   *)
(* bare grant. If the application drops the grant instead, the client      *)
(* waits for the stop margin, which only starts once the grant is invalid. *)
(* The confirmation releases the lock. Session expiration also             *)
(* releases it, but never while the client considers the session valid     *)
(* (see SessionExpiry).                                                    *)
(*                                                                         *)
(* All messages, including the state that a client fetches after           *)
(* reconnecting, can be delayed, reordered or duplicated. The client       *)
(* tracks the latest log position it has applied and ignores older         *)
(* messages, so revocation is safe even without the ordering in            *)
(* SessionEvents.                                                          *)
(*                                                                         *)
(* Not modeled: time, the revoking client, conversions (a revocation       *)
(* cancels a pending one), and closing the client. An immediate forced     *)
(* release is a documented exception to exclusion.                         *)
(*                                                                         *)
(* Code: client: lock_grant.go, lock_revoke.go, lock_margin.go,            *)
(* session_events.go; engine: grant.go; nodes/serve: push.go, reads.go.    *)
(***************************************************************************)
EXTENDS Naturals, FiniteSets

CONSTANTS MaxToken, MaxRevocations, MaxMessages

VARIABLES
    position,         \* server: the log position at which a grant last started or ended
    lastToken,        \* server: the token counter
    heldToken,        \* server: the token of the session's grant, or 0
    revocations,      \* server: the pending revocations
    lastRevocation,   \* server: the last revocation number
    isExpired,        \* server: whether the session has expired
    events,           \* messages to the client; they are never removed
    requests,         \* messages to the server; they are never removed
    validToken,       \* client: the token of the grant that it considers valid, or 0
    yieldingToken,    \* client: the token of the grant whose yield callback is running, or 0
    work,             \* client: the token that the application is using, or 0, and whether it dropped that grant
    appliedThrough,   \* client: the latest position that it has applied
    seenRevocations,  \* client: the revocations that it has received
    isSessionValid    \* client: whether it considers its session valid

serverVars == << position, lastToken, heldToken, revocations, lastRevocation, isExpired >>
clientVars == << validToken, yieldingToken, work, appliedThrough, seenRevocations, isSessionValid >>
vars == << position, lastToken, heldToken, revocations, lastRevocation, isExpired, events, requests,
           validToken, yieldingToken, work, appliedThrough, seenRevocations, isSessionValid >>

Tokens == 1..lastToken
NoWork == [token |-> 0, isDropped |-> FALSE]
Revocations == [number : 1..lastRevocation, token : Tokens]

TypeOK ==
    /\ position \in 0..2 * MaxToken
    /\ lastToken \in 0..MaxToken
    /\ heldToken \in Tokens \cup {0}
    /\ revocations \subseteq Revocations
    /\ lastRevocation \in 0..MaxRevocations
    /\ isExpired \in BOOLEAN
    /\ events \subseteq
           [kind : {"granted"}, token : Tokens, position : 1..position] \cup
           [kind : {"state"}, token : Tokens \cup {0}, position : 0..position, revocations : SUBSET Revocations]
    /\ requests \subseteq [kind : {"confirm"}, revocation : Revocations] \cup [kind : {"release"}, token : Tokens]
    /\ validToken \in Tokens \cup {0}
    /\ yieldingToken \in Tokens \cup {0}
    /\ work \in [token : Tokens \cup {0}, isDropped : BOOLEAN]
    /\ appliedThrough \in 0..position
    /\ seenRevocations \subseteq Revocations
    /\ isSessionValid \in BOOLEAN

Init ==
    /\ position = 0
    /\ lastToken = 0
    /\ heldToken = 0
    /\ revocations = {}
    /\ lastRevocation = 0
    /\ isExpired = FALSE
    /\ events = {}
    /\ requests = {}
    /\ validToken = 0
    /\ yieldingToken = 0
    /\ work = NoWork
    /\ appliedThrough = 0
    /\ seenRevocations = {}
    /\ isSessionValid = TRUE

CanSend == Cardinality(events) + Cardinality(requests) < MaxMessages
SendEvent(e) == CanSend /\ events' = events \cup {e}
SendRequest(r) == CanSend /\ requests' = requests \cup {r}

----------------------------------------------------------------------------
(* The server *)

Grant ==
    /\ ~isExpired /\ heldToken = 0
    /\ lastToken < MaxToken
    /\ lastToken' = lastToken + 1
    /\ heldToken' = lastToken + 1
    /\ position' = position + 1
    /\ SendEvent([kind |-> "granted", token |-> lastToken + 1, position |-> position + 1])
    /\ UNCHANGED << revocations, lastRevocation, isExpired, requests, clientVars >>

\* A grant has at most one revocation.
StartRevocation ==
    /\ heldToken # 0 /\ \A v \in revocations : v.token # heldToken
    /\ lastRevocation < MaxRevocations
    /\ lastRevocation' = lastRevocation + 1
    /\ revocations' = revocations \cup {[number |-> lastRevocation + 1, token |-> heldToken]}
    /\ UNCHANGED << position, lastToken, heldToken, isExpired, events, requests, clientVars >>

EndGrant ==
    /\ heldToken' = 0
    /\ position' = position + 1
    /\ revocations' = {v \in revocations : v.token # heldToken}
    /\ UNCHANGED << lastToken, lastRevocation, isExpired, events, requests, clientVars >>

\* A delayed request can only affect the grant that it refers to.
CommitConfirmation(r) ==
    /\ r.kind = "confirm"
    /\ \E v \in revocations : v.number = r.revocation.number
    /\ EndGrant

CommitRelease(r) ==
    /\ r.kind = "release"
    /\ r.token = heldToken
    /\ EndGrant

\* The session never expires while its client considers it valid.
ExpireSession ==
    /\ ~isExpired /\ ~isSessionValid
    /\ isExpired' = TRUE
    /\ heldToken' = 0
    /\ revocations' = {}
    /\ UNCHANGED << position, lastToken, lastRevocation, events, requests, clientVars >>

\* Sends the session's grant and revocations at a log position, either as an event or in response to
\* a reconnect.
SendState ==
    /\ ~isExpired
    /\ SendEvent([kind |-> "state", token |-> heldToken, position |-> position, revocations |-> revocations])
    /\ UNCHANGED << serverVars, requests, clientVars >>

----------------------------------------------------------------------------
(* The client *)

\* The client ignores grants at or before its current position, because it may already have released
\* them.
IsNewer(e) == e.position > appliedThrough

ReceiveGrant(e) ==
    /\ e.kind = "granted" /\ isSessionValid
    /\ IsNewer(e)
    /\ validToken' = e.token
    /\ appliedThrough' = e.position
    /\ UNCHANGED << serverVars, events, requests, yieldingToken, work, seenRevocations, isSessionValid >>

\* A newer state replaces the client's view. A revocation invalidates the grant immediately, unless
\* the holder has a yield callback.
ReceiveState(e, hasYieldCallback) ==
    /\ e.kind = "state" /\ isSessionValid
    /\ IsNewer(e) \/ e.position = appliedThrough
    /\ LET token == IF IsNewer(e) THEN e.token ELSE validToken
           isRevoked == \E v \in e.revocations \ seenRevocations : v.token = token
       IN  /\ validToken' = IF isRevoked /\ ~hasYieldCallback THEN 0 ELSE token
           /\ yieldingToken' = IF isRevoked /\ hasYieldCallback THEN token ELSE yieldingToken
    /\ appliedThrough' = e.position
    /\ seenRevocations' = seenRevocations \cup e.revocations
    /\ UNCHANGED << serverVars, events, requests, work, isSessionValid >>

\* The callback returns or times out.
FinishYield ==
    /\ yieldingToken # 0
    /\ yieldingToken' = 0
    /\ validToken' = IF validToken = yieldingToken THEN 0 ELSE validToken
    /\ UNCHANGED << serverVars, events, requests, work, appliedThrough, seenRevocations, isSessionValid >>

\* Work starts under a valid grant, and may keep running after the grant has become invalid.
StartWork ==
    /\ validToken # 0 /\ work = NoWork
    /\ work' = [token |-> validToken, isDropped |-> FALSE]
    /\ UNCHANGED << serverVars, events, requests, validToken, yieldingToken, appliedThrough, seenRevocations, isSessionValid >>

\* The application exits its block or releases its bare grant.
FinishWork ==
    /\ work # NoWork /\ ~work.isDropped
    /\ work' = NoWork
    /\ UNCHANGED << serverVars, events, requests, validToken, yieldingToken, appliedThrough, seenRevocations, isSessionValid >>

\* A bare grant is garbage collected. Its work may still be running.
DropGrant ==
    /\ work # NoWork
    /\ work' = [work EXCEPT !.isDropped = TRUE]
    /\ UNCHANGED << serverVars, events, requests, validToken, yieldingToken, appliedThrough, seenRevocations, isSessionValid >>

\* The client gives up a dropped grant one stop margin after its loss. A valid one stays held.
EndStopMargin ==
    /\ work.isDropped /\ validToken # work.token
    /\ work' = NoWork
    /\ UNCHANGED << serverVars, events, requests, validToken, yieldingToken, appliedThrough, seenRevocations, isSessionValid >>

\* The client confirms a revocation once its yield callback and its work, if any, have finished.
ConfirmRevocation(v) ==
    /\ isSessionValid /\ yieldingToken # v.token
    /\ work.token # v.token
    /\ SendRequest([kind |-> "confirm", revocation |-> v])
    /\ UNCHANGED << serverVars, events, clientVars >>

\* Validity ends before the request is sent.
Release ==
    /\ validToken # 0 /\ work.token # validToken
    /\ validToken' = 0
    /\ SendRequest([kind |-> "release", token |-> validToken])
    /\ UNCHANGED << serverVars, events, yieldingToken, work, appliedThrough, seenRevocations, isSessionValid >>

\* The client no longer considers its session valid, so it ignores all messages.
InvalidateSession ==
    /\ isSessionValid
    /\ isSessionValid' = FALSE
    /\ validToken' = 0
    /\ yieldingToken' = 0
    /\ UNCHANGED << serverVars, events, requests, work, appliedThrough, seenRevocations >>

Next ==
    \/ Grant
    \/ StartRevocation
    \/ \E r \in requests : CommitConfirmation(r)
    \/ \E r \in requests : CommitRelease(r)
    \/ ExpireSession
    \/ SendState
    \/ \E e \in events : ReceiveGrant(e)
    \/ \E e \in events, hasYieldCallback \in BOOLEAN : ReceiveState(e, hasYieldCallback)
    \/ FinishYield
    \/ StartWork
    \/ FinishWork
    \/ DropGrant
    \/ EndStopMargin
    \/ \E v \in seenRevocations : ConfirmRevocation(v)
    \/ Release
    \/ InvalidateSession

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* Invariants *)

\* If the client considers a grant valid, the session holds it. Other clients are granted
\* the lock only when it is free.
ExclusionByValidity == validToken # 0 => heldToken = validToken

\* An unreleased grant keeps its lock, even after a revocation, unless its session expires. So does a
\* dropped grant, until its stop margin ends.
UnreleasedGrantKeepsLock == work # NoWork => heldToken = work.token \/ isExpired

\* A client that has released a grant or confirmed its revocation does not consider it valid.
GrantInvalidatedBeforeRelease ==
    \A r \in requests : validToken # (IF r.kind = "confirm" THEN r.revocation.token ELSE r.token)

\* After the client has received a revocation, the grant is only valid during its yield callback.
RevokedGrantsAreInvalidated == \A v \in seenRevocations : validToken = v.token => yieldingToken = v.token

\* Every revocation refers to a current grant.
RevocationsNameGrants == \A v \in revocations : v.token = heldToken

=============================================================================
