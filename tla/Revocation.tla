------------------------------ MODULE Revocation ------------------------------
(***************************************************************************)
(* The service takes a lock from its holder, and no two clients ever       *)
(* consider incompatible grants valid.                                     *)
(*                                                                         *)
(* WHAT IT MODELS.  One lock and one client that may be granted it again   *)
(* and again.  The log begins a revocation of the grant, with a number, and *)
(* an event or the state tells the client of it.  The client ends          *)
(* the validity of its grant, then reports that it has seen it, and       *)
(* only this report frees the grant.  The end of the session frees it,     *)
(* too, but never comes while the client considers its session valid       *)
(* (SessionExpiry).  Events of grants, answers and requests are delayed    *)
(* without bound, arrive in any order, and may arrive repeatedly.  A       *)
(* client that reconnects asks for the state of its session, and that      *)
(* answer may also be late.  Each change to the session's grants has a     *)
(* position in the log.  The client remembers the latest position that it  *)
(* has heard of, and ignores earlier ones.  So revocations are safe even   *)
(* without the order that SessionEvents specifies.                         *)
(*                                                                         *)
(* WHAT IT LEAVES OUT.  Time: SessionExpiry shows that validity in a       *)
(* session ends before the service ends the session.  The client that      *)
(* revokes, and its reasons.  The time that a client may take before it    *)
(* ends the validity of its grant.                                         *)
(*                                                                         *)
(* STANDS FOR.  client: lock_grant.go, lock_revoke.go, session_events.go;  *)
(* engine: grant.go, release.go; nodes/serve: push.go, reads.go.           *)
(***************************************************************************)
EXTENDS Naturals, FiniteSets

CONSTANTS MaxToken, MaxRevocations, MaxMessages, Mutant

VARIABLES
    position, \* position in the log of the last change to the session's grants
    token,    \* the last token
    held,     \* the token of the session's grant, or 0
    revocations, \* those that have not ended
    count,    \* how many revocations there have been
    alive,    \* whether the session is alive
    events,   \* messages to the client: grants and states; they never disappear
    requests, \* messages to the service: "seen" and "release"
    valid, \* the token of the grant that the client considers valid, or 0
    heard,    \* the latest position that the client has heard of
    seen,     \* the revocations that the client has heard of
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
(* The service *)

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

\* A late request finds the grant that it names, or nothing.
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

\* The event of a revocation, or the answer to a client that has reconnected. It contains the
\* session's grant and revocations as of a position.
TellState ==
    /\ alive
    /\ Room
    /\ Tell([kind |-> "state", token |-> held, position |-> position, revocations |-> revocations])
    /\ UNCHANGED << position, token, held, revocations, count, alive, requests, valid, heard, seen, trusts >>

----------------------------------------------------------------------------
(* The client *)

\* The client ignores grants up to the position that it has heard of, because it may have
\* released them since.
HearGrant(e) ==
    /\ e.kind = "granted"
    /\ trusts
    /\ e.position > heard \/ Mutant = "lateEvents"
    /\ valid' = e.token
    /\ heard' = e.position
    /\ UNCHANGED << position, token, held, revocations, count, alive, events, requests, seen, trusts >>

RevocationsOn(e, t) == {m \in e.revocations : m.token = t}

\* A newer state replaces what the client considers valid. A revocation ends validity at once;
\* only the report may wait.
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

\* The client reports a revocation only after the validity of its grant has ended.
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
(* What must always hold *)

\* If the client considers a grant valid, the session holds it. Other clients are granted
\* the lock only when it is free.
ExclusionByValidity == valid # 0 => held = valid

\* A client that has reported a revocation does not consider that grant valid.
SeenAfterValidity == \A r \in requests : r.kind = "seen" => valid # r.token

\* An obligation that no step may drop: a client that has heard of a current revocation has ended
\* the validity of its grant, so that it can report it.
RevocationsAreHeeded == \A m \in revocations : m \in seen => valid # m.token

\* Every revocation names a current grant.
RevocationsNameGrants == \A m \in revocations : m.token = held

=============================================================================
