------------------------------- MODULE Fencing -------------------------------
(***************************************************************************)
(* No lock service can stop a process that wakes up after its lock has     *)
(* passed to another client, and then writes.  The resource can.  This     *)
(* module specifies what the resource must remember, and what a grant must *)
(* contain.                                                                *)
(*                                                                         *)
(* WHAT IT MODELS.  One lock, granted shared or exclusive to any client    *)
(* whose mode is compatible with the holders.  A grant has a token from    *)
(* the partition's counter and a floor, which is the last token of an      *)
(* earlier incompatible grant.  The lock's record is collected when the    *)
(* lock is free, and a new record begins with the counter.  Grants end at  *)
(* any time, for any reason, and their clients continue as if nothing had  *)
(* happened: each grant ever made may send a write, or install its floor   *)
(* without a write (the write barrier), at any time.  Both messages arrive *)
(* at any time, in any order, and any number of times.  The resource asks  *)
(* its guard, which may crash between any two messages.                    *)
(*                                                                         *)
(* WHAT IT LEAVES OUT.  The reasons why grants end, queues, and validity,  *)
(* which do not matter here.  Check and write are one step, as the guard   *)
(* requires.                                                               *)
(*                                                                         *)
(* STANDS FOR.  client/fence; of the engine, grant.go and lock.go.         *)
(***************************************************************************)
EXTENDS Naturals, Sequences, FiniteSets

CONSTANTS MaxToken, MaxEvents, Mutant

VARIABLES
    token,   \* the partition's counter
    made,    \* all grants, in the order in which they were made
    last,    \* the lock's record: the last token of each mode, and the counter when the record was
             \* made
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
(* The service *)

Floor(m) ==
    CASE Mutant = "noFloor" -> 0
      [] m = "S" \/ Mutant = "readersLeftOut" -> Max(last.base, last.X)
      [] OTHER -> Max(last.base, Max(last.S, last.X))

\* All locks of the partition share the counter, so grants of other locks advance it, too.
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

\* The lock is free. Its record is collected, and the next grant begins a new one.
Collect ==
    /\ \A i \in Grants : ~Standing(i)
    /\ last # [S |-> 0, X |-> 0, base |-> IF Mutant = "baseZero" THEN 0 ELSE token]
    /\ last' = [S |-> 0, X |-> 0, base |-> IF Mutant = "baseZero" THEN 0 ELSE token]
    /\ UNCHANGED << token, made, flying, guard, log >>

----------------------------------------------------------------------------
(* Holders and zombies *)

Send(i, what) ==
    /\ [grant |-> i, what |-> what] \notin flying
    /\ flying' = flying \cup {[grant |-> i, what |-> what]}
    /\ UNCHANGED << token, made, last, guard, log >>

----------------------------------------------------------------------------
(* The resource *)

\* A floor is the token of a holder that must not write any more.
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
(* What must always hold *)

HoldersCompatible ==
    \A i \in Grants : \A j \in Grants :
        (i < j /\ Standing(i) /\ Standing(j)) => Compatible(made[i].mode, made[j].mode)

TokensStrictlyIncrease ==
    \A i \in Grants : \A j \in Grants : i < j => made[i].token < made[j].token

FloorsCoverTheIncompatible ==
    \A j \in Grants :
        /\ made[j].floor < made[j].token
        /\ \A i \in 1..j - 1 :
              ~Compatible(made[i].mode, made[j].mode) => made[i].token <= made[j].floor

\* Once the resource has accepted a message of a grant, it accepts no write of an earlier
\* incompatible grant.
NoStaleWrite ==
    \A a \in 1..Len(log) : \A b \in a + 1..Len(log) :
        (log[a].accepted /\ log[b].accepted /\ log[b].what = "write" /\ log[b].grant < log[a].grant)
            => Compatible(made[log[a].grant].mode, made[log[b].grant].mode)

\* The same holds after an installation: the barrier works before anything is written.
BarrierHolds ==
    \A a \in 1..Len(log) : \A b \in a + 1..Len(log) :
        (/\ log[a].what = "install" /\ log[a].accepted
         /\ log[b].accepted /\ log[b].grant < log[a].grant)
            => Compatible(made[log[a].grant].mode, made[log[b].grant].mode)

\* A current holder may always write: compatible holders do not block each other.
HoldersNotRejected == \A a \in 1..Len(log) : log[a].accepted \/ made[log[a].grant].over

=============================================================================
