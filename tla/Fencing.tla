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
(* its floor. Messages can be delayed, reordered or duplicated, and the    *)
(* resource's guard can crash between messages.                            *)
(*                                                                         *)
(* Not modeled: queues, validity and the reasons that grants end. The      *)
(* check and the write are atomic, as the guard requires.                  *)
(*                                                                         *)
(* Code: client/fence; engine: grant.go, lock.go.                          *)
(***************************************************************************)
EXTENDS Naturals, Sequences, FiniteSets

CONSTANTS MaxToken, MaxEvents, Mutant

VARIABLES
    token,   \* the global token counter
    made,    \* all grants, in order
    last,    \* the lock's record: the last token of each mode, and the counter when the record was
             \* created
    flying,  \* messages to the resource; they never disappear
    guard,   \* the highest floor that the guard has stored
    log      \* the guard's decisions, in order, with the grant and the kind of message

vars == << token, made, last, flying, guard, log >>

Modes == {"S", "X"}
Compatible(m, n) == m = "S" /\ n = "S"
Max(a, b) == IF a >= b THEN a ELSE b
Grants == 1..Len(made)
Standing(i) == ~made[i].over

Init ==
    /\ token = 0
    /\ made = << >>
    /\ last = [S |-> 0, X |-> 0, base |-> 0]
    /\ flying = {}
    /\ guard = 0
    /\ log = << >>

----------------------------------------------------------------------------
(* The server *)

Floor(m) ==
    CASE Mutant = "noFloor" -> 0
      [] m = "S" \/ Mutant = "readersLeftOut" -> Max(last.base, last.X)
      [] OTHER -> Max(last.base, Max(last.S, last.X))

\* The counter is shared, so grants on other locks also advance it.
NextToken == IF Mutant = "tokenOnTheLock" THEN 1 + Max(last.S, last.X) ELSE token + 1

Grant(m) ==
    /\ token < MaxToken
    /\ \A i \in Grants : Standing(i) =>
           (Compatible(made[i].mode, m) \/ Mutant = "grantsTwice")
    /\ made' = Append(made, [mode |-> m, token |-> NextToken, floor |-> Floor(m), over |-> FALSE])
    /\ last' = [last EXCEPT ![m] = NextToken]
    /\ token' = token + 1
    /\ UNCHANGED << flying, guard, log >>

GrantElsewhere ==
    /\ token < MaxToken
    /\ token' = token + 1
    /\ UNCHANGED << made, last, flying, guard, log >>

End(i) ==
    /\ Standing(i)
    /\ made' = [made EXCEPT ![i].over = TRUE]
    /\ UNCHANGED << token, last, flying, guard, log >>

\* Deletes the record for a free lock. The next grant creates a new one.
Collect ==
    /\ \A i \in Grants : ~Standing(i)
    /\ last # [S |-> 0, X |-> 0, base |-> IF Mutant = "baseZero" THEN 0 ELSE token]
    /\ last' = [S |-> 0, X |-> 0, base |-> IF Mutant = "baseZero" THEN 0 ELSE token]
    /\ UNCHANGED << token, made, flying, guard, log >>

----------------------------------------------------------------------------
(* Current and former holders *)

Send(i, what) ==
    /\ [grant |-> i, what |-> what] \notin flying
    /\ flying' = flying \cup {[grant |-> i, what |-> what]}
    /\ UNCHANGED << token, made, last, guard, log >>

----------------------------------------------------------------------------
(* The resource *)

\* Tokens at or below the floor are stale.
Passes(g) == CASE Mutant = "acceptsTheFloor" -> g.token >= Max(guard, g.floor)
               [] Mutant = "highestToken" -> g.token >= guard
               [] OTHER -> g.token > Max(guard, g.floor)
Stored(g) == IF Mutant = "highestToken" THEN Max(guard, g.token) ELSE Max(guard, g.floor)

Arrive(m) ==
    /\ Len(log) < MaxEvents
    /\ log' = Append(log, [grant |-> m.grant, what |-> m.what, accepted |-> Passes(made[m.grant])])
    /\ guard' = IF ~Passes(made[m.grant]) \/ (Mutant = "barrierStoresNothing" /\ m.what = "install")
                THEN guard ELSE Stored(made[m.grant])
    /\ UNCHANGED << token, made, last, flying >>

\* The guard keeps its state in a store, so a restart changes nothing.
Restart ==
    /\ guard # 0
    /\ guard' = IF Mutant = "forgets" THEN 0 ELSE guard
    /\ UNCHANGED << token, made, last, flying, log >>

Next ==
    \/ \E m \in Modes : Grant(m)
    \/ GrantElsewhere
    \/ \E i \in Grants : End(i)
    \/ Collect
    \/ \E i \in Grants : \E what \in {"write", "install"} : Send(i, what)
    \/ \E m \in flying : Arrive(m)
    \/ Restart

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* Invariants *)

HoldersCompatible ==
    \A i \in Grants : \A j \in Grants :
        (i < j /\ Standing(i) /\ Standing(j)) => Compatible(made[i].mode, made[j].mode)

TokensStrictlyIncrease ==
    \A i \in Grants : \A j \in Grants : i < j => made[i].token < made[j].token

FloorsCoverConflictingGrants ==
    \A j \in Grants :
        /\ made[j].floor < made[j].token
        /\ \A i \in 1..j - 1 :
              ~Compatible(made[i].mode, made[j].mode) => made[i].token <= made[j].floor

\* After accepting a message from a holder, the resource rejects writes from earlier conflicting
\* holders.
NoStaleWrite ==
    \A a \in 1..Len(log) : \A b \in a + 1..Len(log) :
        (log[a].accepted /\ log[b].accepted /\ log[b].what = "write" /\ log[b].grant < log[a].grant)
            => Compatible(made[log[a].grant].mode, made[log[b].grant].mode)

\* A write barrier has the same effect, even before the first write.
BarrierHolds ==
    \A a \in 1..Len(log) : \A b \in a + 1..Len(log) :
        (/\ log[a].what = "install" /\ log[a].accepted
         /\ log[b].accepted /\ log[b].grant < log[a].grant)
            => Compatible(made[log[a].grant].mode, made[log[b].grant].mode)

\* A current holder may always write: compatible holders do not block each other.
HoldersNotRejected == \A a \in 1..Len(log) : log[a].accepted \/ made[log[a].grant].over

=============================================================================
