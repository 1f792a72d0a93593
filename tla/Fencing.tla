------------------------------- MODULE Fencing -------------------------------
(***************************************************************************)
(* Specifies how a resource rejects writes from a client that has lost its *)
(* lock, for example after a long pause.                                   *)
(*                                                                         *)
(* The model has one lock with shared and exclusive modes. Each grant has  *)
(* a token from a global counter and a floor, which is the token of the    *)
(* last conflicting grant. The lock record is deleted when the lock is     *)
(* free and reinitialized from the counter.                                *)
(*                                                                         *)
(* Grants can end at any time without the client noticing. Any current or  *)
(* former holder can send a write, or a write barrier that only installs   *)
(* its floor. Messages can be delayed, reordered or duplicated. The        *)
(* resource's guard stores its floor durably, so a restart between         *)
(* messages is a stuttering step.                                          *)
(*                                                                         *)
(* Not modeled: queues, validity and the reasons that grants end. The      *)
(* check and the write are atomic, as the guard requires.                  *)
(*                                                                         *)
(* Code: client/fence; engine: grant.go, lock.go.                          *)
(***************************************************************************)
EXTENDS Naturals, Sequences, FiniteSets

CONSTANTS MaxToken, MaxEvents

VARIABLES
    token,        \* the global token counter
    grants,       \* all grants, in order
    lockRecord,   \* the last token of each mode, and the counter when the record was created
    messages,     \* messages to the resource; they are never removed
    storedFloor,  \* the highest floor that the guard has stored
    log           \* the guard's decisions, in order

vars == << token, grants, lockRecord, messages, storedFloor, log >>

Modes == {"S", "X"}
MessageKinds == {"write", "install"}
Tokens == 0..MaxToken
GrantIds == 1..Len(grants)

TypeOK ==
    /\ token \in Tokens
    /\ grants \in Seq([mode : Modes, token : Tokens \ {0}, floor : Tokens, ended : BOOLEAN])
    /\ lockRecord \in [S : Tokens, X : Tokens, base : Tokens]
    /\ messages \subseteq [grant : GrantIds, kind : MessageKinds]
    /\ storedFloor \in Tokens
    /\ log \in Seq([grant : GrantIds, kind : MessageKinds, accepted : BOOLEAN])

Compatible(m, n) == m = "S" /\ n = "S"
Max(a, b) == IF a >= b THEN a ELSE b
IsHeld(i) == ~grants[i].ended

Init ==
    /\ token = 0
    /\ grants = << >>
    /\ lockRecord = [S |-> 0, X |-> 0, base |-> 0]
    /\ messages = {}
    /\ storedFloor = 0
    /\ log = << >>

----------------------------------------------------------------------------
(* The server *)

LastConflictingToken(m) == IF m = "S" THEN lockRecord.X ELSE Max(lockRecord.S, lockRecord.X)
Floor(m) == Max(lockRecord.base, LastConflictingToken(m))
NextToken == token + 1

Grant(m) ==
    /\ token < MaxToken
    /\ \A i \in GrantIds : IsHeld(i) => Compatible(grants[i].mode, m)
    /\ grants' = Append(grants, [mode |-> m, token |-> NextToken, floor |-> Floor(m), ended |-> FALSE])
    /\ lockRecord' = [lockRecord EXCEPT ![m] = NextToken]
    /\ token' = token + 1
    /\ UNCHANGED << messages, storedFloor, log >>

\* The counter is shared, so grants on other locks also advance it.
GrantElsewhere ==
    /\ token < MaxToken
    /\ token' = token + 1
    /\ UNCHANGED << grants, lockRecord, messages, storedFloor, log >>

EndGrant(i) ==
    /\ IsHeld(i)
    /\ grants' = [grants EXCEPT ![i].ended = TRUE]
    /\ UNCHANGED << token, lockRecord, messages, storedFloor, log >>

\* Deletes the record of a free lock. The next grant creates a new one.
PruneLock ==
    /\ \A i \in GrantIds : ~IsHeld(i)
    /\ lockRecord' = [S |-> 0, X |-> 0, base |-> token]
    /\ UNCHANGED << token, grants, messages, storedFloor, log >>

----------------------------------------------------------------------------
(* Current and former holders *)

Send(i, kind) ==
    /\ [grant |-> i, kind |-> kind] \notin messages
    /\ messages' = messages \cup {[grant |-> i, kind |-> kind]}
    /\ UNCHANGED << token, grants, lockRecord, storedFloor, log >>

----------------------------------------------------------------------------
(* The resource *)

\* Tokens at or below the floor are stale.
Receive(m) ==
    LET g == grants[m.grant]
        floor == Max(storedFloor, g.floor)
        accepted == g.token > floor
    IN  /\ Len(log) < MaxEvents
        /\ log' = Append(log, [grant |-> m.grant, kind |-> m.kind, accepted |-> accepted])
        /\ storedFloor' = IF accepted THEN floor ELSE storedFloor
        /\ UNCHANGED << token, grants, lockRecord, messages >>

Next ==
    \/ \E m \in Modes : Grant(m)
    \/ GrantElsewhere
    \/ \E i \in GrantIds : EndGrant(i)
    \/ PruneLock
    \/ \E i \in GrantIds, kind \in MessageKinds : Send(i, kind)
    \/ \E m \in messages : Receive(m)

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* Invariants *)

HoldersCompatible ==
    \A i, j \in GrantIds :
        (i < j /\ IsHeld(i) /\ IsHeld(j)) => Compatible(grants[i].mode, grants[j].mode)

TokensStrictlyIncrease ==
    \A i, j \in GrantIds : i < j => grants[i].token < grants[j].token

FloorsCoverConflictingGrants ==
    \A j \in GrantIds :
        /\ grants[j].floor < grants[j].token
        /\ \A i \in 1..j - 1 :
              ~Compatible(grants[i].mode, grants[j].mode) => grants[i].token <= grants[j].floor

\* After accepting a message from a holder, the resource rejects writes from earlier conflicting
\* holders.
NoStaleWrite ==
    \A a \in 1..Len(log) : \A b \in a + 1..Len(log) :
        (log[a].accepted /\ log[b].accepted /\ log[b].kind = "write" /\ log[b].grant < log[a].grant)
            => Compatible(grants[log[a].grant].mode, grants[log[b].grant].mode)

\* A write barrier has the same effect, even before the first write.
BarrierHolds ==
    \A a \in 1..Len(log) : \A b \in a + 1..Len(log) :
        (/\ log[a].kind = "install" /\ log[a].accepted
         /\ log[b].accepted /\ log[b].grant < log[a].grant)
            => Compatible(grants[log[a].grant].mode, grants[log[b].grant].mode)

\* A current holder may always write: compatible holders do not block each other.
HoldersNotRejected == \A a \in 1..Len(log) : log[a].accepted \/ grants[log[a].grant].ended

=============================================================================
