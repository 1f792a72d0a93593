-------------------------------- MODULE Move --------------------------------
(***************************************************************************)
(* Several clusters divide the paths among them, and a range of paths      *)
(* moves from one to another. No node talks to another cluster. A mover    *)
(* carries everything, and may stall or die at any step.                   *)
(*                                                                         *)
(* WHAT IT MODELS. Each cluster has a table with a route for each path:    *)
(* its owner, and a number from a token counter. The source of a move      *)
(* drains a range. When that is idle, the mover copies its values and      *)
(* compares them. The source then gives the range away, and the target     *)
(* serves it once it sees a table that says so. Ranges are sets of paths,  *)
(* and may be nested like "/", a namespace and its slots.                  *)
(*                                                                         *)
(* Movers have no variables. Whatever one may have read stays available    *)
(* for ever, and arrives at any time and any number of times. That covers  *)
(* any number of rival and stalled movers.                                 *)
(*                                                                         *)
(* A cluster may be restored to any table that it ever had, also one that  *)
(* an earlier restore has undone, or be wiped. It then has a new epoch,    *)
(* and serves nothing until it has merged the tables of all clusters.      *)
(*                                                                         *)
(* WHAT IT ASSUMES. The nodes of the old epoch have stopped, and the token *)
(* counter of the new one is not below theirs (guarantee 20).              *)
(*                                                                         *)
(* WHAT IT LEAVES OUT. Each cluster is one log, and orders its own grants  *)
(* as Fencing says. Paths are independent, so there is no lock on a prefix *)
(* that is divided. The set of clusters is fixed. Clients, retries and     *)
(* watches are not modelled, nor are the grants that a restore loses.      *)
(*                                                                         *)
(* STANDS FOR. Packages api/routes and client/admin/federation, and the       *)
(* engine's commands for them. The engine rejects a rival's drain until    *)
(* the first one has lapsed.                                               *)
(***************************************************************************)
EXTENDS Naturals, FiniteSets

CONSTANTS Cluster, Path, Range, MaxUses, MaxDrains, MaxRestores, Mutant

VARIABLES
    \* For each cluster:
    table,    \* its routes, the epochs that it knows, its token counter, and whether it is confirmed
    busy,     \* the paths that have a grant, a waiter or a lock delay
    value,    \* the version of each path's value
    drain,    \* the range that takes no new requests, with its target and its number
    copied,   \* for each range, the highest number of a page that has arrived
    \* What movers may have read:
    tables,   \* every table, as it was when its routes or epochs changed
    pages,    \* values on their way to a cluster
    checked,  \* the drains whose values were found at their targets
    \* Only for invariants and bounds:
    issued,   \* the last token or version that each cluster has issued for each path
    latest,   \* the version that each path must have
    lost,     \* the paths whose newest state a restore has destroyed, until they are served again
    count     \* how many uses, drains and restores there were

vars == << table, busy, value, drain, copied, tables, pages, checked, issued, latest, lost, count >>

Highest(S) == CHOOSE n \in S : \A m \in S : n >= m
Newest(routes) == CHOOSE r \in routes : \A s \in routes : r.number >= s.number

NoRoute == [owner |-> 0, number |-> 0]
NoDrain == [range |-> {}, from |-> 0, to |-> 0, number |-> 0]
NoValue == 0
Saved == 99  \* whatever the backup has

Serves(c, p) == table[c].confirmed /\ table[c].routes[p].owner = c
Admits(c, p) == Serves(c, p) /\ p \notin drain[c].range
Idle(c) == busy[c] \cap drain[c].range = {}
Epoch(c) == table[c].epochs[c]
NextNumber(c) == table[c].counter + 1
DrawNumber(c) == table' = [table EXCEPT ![c].counter = NextNumber(c)]

Publish(c, t) ==
    /\ table' = [table EXCEPT ![c] = t]
    /\ tables' = tables \cup {t}

FirstTable(c) ==
    [of |-> c, confirmed |-> TRUE, counter |-> 1, epochs |-> [x \in Cluster |-> 0],
     routes |-> [p \in Path |-> [owner |-> 1, number |-> 1]]]
EmptyTable(c) == [FirstTable(c) EXCEPT !.routes = [p \in Path |-> NoRoute]]

Init ==
    /\ table = [c \in Cluster |-> FirstTable(c)]
    /\ busy = [c \in Cluster |-> {}]
    /\ value = [c \in Cluster |-> [p \in Path |-> IF c = 1 THEN 1 ELSE NoValue]]
    /\ drain = [c \in Cluster |-> NoDrain]
    /\ copied = [c \in Cluster |-> [r \in Range |-> 0]]
    /\ tables = {FirstTable(c) : c \in Cluster}
    /\ pages = {}
    /\ checked = {}
    /\ issued = [c \in Cluster |-> [p \in Path |-> 0]]
    /\ latest = [p \in Path |-> 1]
    /\ lost = {}
    /\ count = [uses |-> 0, drains |-> 0, restores |-> 0]

----------------------------------------------------------------------------
(* Clients *)

Issue(c, p) ==
    /\ count.uses < MaxUses
    /\ count' = [count EXCEPT !.uses = @ + 1]
    /\ DrawNumber(c)
    /\ issued' = [issued EXCEPT ![c][p] = NextNumber(c)]

\* A drain rejects new requests, but the queue is still served.
Grant(c, p) ==
    /\ Admits(c, p) \/ p \in busy[c] \/ (Mutant = "grantsWhileDraining" /\ Serves(c, p))
    /\ Issue(c, p)
    /\ busy' = [busy EXCEPT ![c] = @ \cup {p}]
    /\ UNCHANGED << value, drain, copied, tables, pages, checked, latest, lost >>

\* During a drain, only holders write.
Write(c, p) ==
    /\ Admits(c, p) \/ p \in busy[c] \/ (Mutant = "writesWhileDraining" /\ Serves(c, p))
    /\ Issue(c, p)
    /\ value' = [value EXCEPT ![c][p] = NextNumber(c)]
    /\ latest' = [latest EXCEPT ![p] = NextNumber(c)]
    /\ UNCHANGED << busy, drain, copied, tables, pages, checked, lost >>

BecomeIdle(c, p) ==
    /\ p \in busy[c]
    /\ busy' = [busy EXCEPT ![c] = @ \ {p}]
    /\ UNCHANGED << table, value, drain, copied, tables, pages, checked, issued, latest, lost, count >>

----------------------------------------------------------------------------
(* A move *)

\* A cluster has one drain. That of a rival replaces it.
Drain(c, r, to) ==
    /\ count.drains < MaxDrains
    /\ to # c
    /\ IF Mutant = "givesTheInnerRange" THEN \E p \in r : Serves(c, p) ELSE \A p \in r : Serves(c, p)
    /\ count' = [count EXCEPT !.drains = @ + 1]
    /\ DrawNumber(c)
    /\ drain' = [drain EXCEPT ![c] = [range |-> r, from |-> c, to |-> to, number |-> NextNumber(c)]]
    /\ UNCHANGED << busy, value, copied, tables, pages, checked, issued, latest, lost >>

Lapse(c) ==
    /\ drain[c] # NoDrain
    /\ drain' = [drain EXCEPT ![c] = NoDrain]
    /\ UNCHANGED << table, busy, value, copied, tables, pages, checked, issued, latest, lost, count >>

Pages(r, to, number, values) ==
    {[range |-> r, to |-> to, number |-> number, path |-> p, value |-> values[p]] : p \in r}

\* The source answers only while the drain lasts and the range is idle. So all pages with one number
\* agree, and their order does not matter.
ReadValues(c) ==
    /\ drain[c] # NoDrain
    /\ Idle(c) \/ Mutant \in {"readsWhileBusy", "givesWhileBusy"}
    /\ pages' = pages \cup Pages(drain[c].range, drain[c].to, drain[c].number, value[c])
    /\ UNCHANGED << table, busy, value, drain, copied, tables, checked, issued, latest, lost, count >>

Outdated(m) ==
    CASE Mutant = "lateCopy" -> FALSE
      [] Mutant = "lateCopyOfAnotherRange" -> copied[m.to][m.range] > m.number
      [] OTHER -> \E r \in Range : m.path \in r /\ copied[m.to][r] > m.number

\* An unconfirmed cluster does not know yet which values are its own.
CopyValues(m) ==
    /\ table[m.to].confirmed \/ Mutant = "copiesToTheUnconfirmed"
    /\ ~Serves(m.to, m.path) \/ Mutant = "copiesToTheOwner"
    /\ ~Outdated(m)
    /\ value' = [value EXCEPT ![m.to][m.path] = m.value]
    /\ copied' = [copied EXCEPT ![m.to][m.range] = m.number]
    /\ UNCHANGED << table, busy, drain, tables, pages, checked, issued, latest, lost, count >>

\* Equal values are not enough: until the target has seen this drain's number, it accepts older pages.
CompareValues(c) ==
    LET d == drain[c] IN
    /\ d # NoDrain
    /\ Idle(c) \/ Mutant = "givesWhileBusy"
    /\ copied[d.to][d.range] = d.number \/ Mutant = "skipsTheCopy"
    /\ \A p \in d.range : value[d.to][p] = value[c][p] \/ Mutant = "noDigest"
    /\ checked' = checked \cup {d}
    /\ UNCHANGED << table, busy, value, drain, copied, tables, pages, issued, latest, lost, count >>

\* The commit point. From now on, empty pages may delete the source's values.
TransferRange(d) ==
    LET c == d.from
        route == [owner |-> d.to, number |-> NextNumber(c)]
        routes == [p \in Path |-> IF p \in d.range THEN route ELSE table[c].routes[p]]
    IN
    /\ drain[c] = d \/ (Mutant = "givesAfterTheDrain" /\ \A p \in d.range : Serves(c, p))
    /\ Publish(c, [table[c] EXCEPT !.routes = routes, !.counter = route.number])
    /\ drain' = [drain EXCEPT ![c] = NoDrain]
    /\ pages' = pages \cup Pages(d.range, c, route.number, [p \in Path |-> NoValue])
    /\ UNCHANGED << busy, value, copied, checked, issued, latest, lost, count >>

\* Tables are merged path by path. The higher number wins, not the narrower range.
Merged(c, ts) ==
    [p \in Path |-> Newest({t.routes[p] : t \in IF Mutant = "lateTable" THEN ts ELSE ts \cup {table[c]}})]
Gained(c, ts) == {p \in Path : Merged(c, ts)[p].owner = c /\ ~Serves(c, p)}

\* A cluster draws a new number for the paths that it begins to serve, above the counters of the tables.
\* The number of the source is not enough: a second restore may bring back a move that the first had
\* undone, and the source has issued tokens in between.
Merge(c, ts) ==
    LET merged == Merged(c, ts)
        keeps == Mutant = (IF table[c].confirmed THEN "targetKeepsTheNumber" ELSE "restoredKeepsTheNumber")
        renumbered == IF keeps THEN {} ELSE Gained(c, ts)
        seen == IF Mutant = "counterNotRaised" THEN {table[c]} ELSE ts \cup {table[c]}
        counter == Highest({t.counter : t \in seen}) + (IF renumbered = {} THEN 0 ELSE 1)
        routes == [p \in Path |-> IF p \in renumbered THEN [owner |-> c, number |-> counter] ELSE merged[p]]
    IN
    /\ Publish(c, [table[c] EXCEPT !.routes = routes, !.counter = counter, !.confirmed = TRUE])
    /\ lost' = lost \ Gained(c, ts)

SameEpochs(c, t) == t.epochs = table[c].epochs

\* An unconfirmed table may have a move that an earlier restore has undone, while the range has gone to a
\* third cluster. That takes three clusters and two restores, which is more than any configuration has.
SetRoutes(c, t) ==
    /\ table[c].confirmed
    /\ t.confirmed
    /\ SameEpochs(c, t) \/ Mutant = "epochsIgnored"
    /\ Merged(c, {t}) # table[c].routes
    /\ Merge(c, {t})
    /\ latest' = [p \in Path |-> IF p \in lost \cap Gained(c, {t}) THEN value[c][p] ELSE latest[p]]
    /\ UNCHANGED << busy, value, drain, copied, pages, checked, issued, count >>

----------------------------------------------------------------------------
(* A restore *)

Backups(c) == {t \in tables : t.of = c} \cup {EmptyTable(c)}

\* The path was the cluster's own, or only the cluster knew where it had gone.
Destroys(c, backup, p) ==
    LET route == Newest({t.routes[p] : t \in tables}) IN
    route.owner = c \/ (backup.routes[p] # route /\ \A x \in Cluster \ {c} : table[x].routes[p] # route)

Restore(c, backup) ==
    /\ count.restores < MaxRestores
    /\ count' = [count EXCEPT !.restores = @ + 1]
    /\ Publish(c, [backup EXCEPT !.confirmed = (Mutant = "restoredServes"), !.counter = table[c].counter,
                                 !.epochs = [backup.epochs EXCEPT ![c] = Epoch(c) + 1]])
    /\ busy' = [busy EXCEPT ![c] = {}]
    /\ value' = [value EXCEPT ![c] = [p \in Path |-> Saved]]
    /\ drain' = [drain EXCEPT ![c] = NoDrain]
    /\ copied' = [copied EXCEPT ![c] = [r \in Range |-> 0]]
    /\ lost' = lost \cup {p \in Path : Destroys(c, backup, p)}
    /\ UNCHANGED << pages, checked, issued, latest >>

\* From now on, the cluster rejects tables that were read before. Its drain ends, because the target may
\* have lost the values. The news itself may be outdated.
SetEpochs(c, epochs) ==
    /\ epochs # table[c].epochs
    /\ \A x \in Cluster : table[c].epochs[x] <= epochs[x] /\ epochs[x] <= Epoch(x)
    /\ Publish(c, [table[c] EXCEPT !.epochs = epochs])
    /\ drain' = IF Mutant = "drainOutlivesTheTarget" THEN drain ELSE [drain EXCEPT ![c] = NoDrain]
    /\ UNCHANGED << busy, value, copied, pages, checked, issued, latest, lost, count >>

Answers(c) == {t \in tables : t.of # c /\ (SameEpochs(c, t) \/ Mutant = "readsBeforeTheEpochs")}

\* It takes a table of every other cluster, each read after that cluster had learned the same epochs.
Confirm(c, ts) ==
    /\ {t.of : t \in ts} = Cluster \ {c} \/ Mutant = "syncWithoutACluster"
    /\ Merge(c, ts)
    /\ latest' = [p \in Path |-> IF p \in Gained(c, ts) THEN Saved ELSE latest[p]]
    /\ UNCHANGED << busy, value, drain, copied, pages, checked, issued, count >>

Unconfirmed == {c \in Cluster : ~table[c].confirmed}

Next ==
    \/ \E c \in Cluster : \E p \in Path : Grant(c, p)
    \/ \E c \in Cluster : \E p \in Path : Write(c, p)
    \/ \E c \in Cluster : \E p \in Path : BecomeIdle(c, p)
    \/ \E c \in Cluster : \E r \in Range : \E to \in Cluster : Drain(c, r, to)
    \/ \E c \in Cluster : Lapse(c)
    \/ \E c \in Cluster : ReadValues(c)
    \/ \E m \in pages : CopyValues(m)
    \/ \E c \in Cluster : CompareValues(c)
    \/ \E d \in checked : TransferRange(d)
    \/ \E c \in Cluster : \E t \in tables : SetRoutes(c, t)
    \/ \E c \in Cluster : \E backup \in Backups(c) : Restore(c, backup)
    \/ \E c \in Cluster : \E epochs \in [Cluster -> 0..count.restores] : SetEpochs(c, epochs)
    \/ \E c \in Unconfirmed : \E ts \in SUBSET Answers(c) : Confirm(c, ts)

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* What must always hold *)

Owners(p) == {c \in Cluster : Serves(c, p)}

OneOwner == \A p \in Path : Cardinality(Owners(p)) <= 1

HeldLocksStay == \A c \in Cluster : \A p \in busy[c] : Serves(c, p)

\* So no merge takes a path from the cluster that serves it, and no old table misleads a client for good.
OwnerHasTheNewestRoute ==
    \A p \in Path : \A c \in Owners(p) : \A t \in tables :
        t.routes[p] = table[c].routes[p] \/ t.routes[p].number < table[c].routes[p].number

TokensStrictlyIncrease ==
    \A p \in Path : \A c \in Owners(p) : \A x \in Cluster : issued[x][p] < NextNumber(c)

\* The lowest floor that an exclusive grant may get. A new record inherits from the one above it, which
\* may be older than the move, so the counter does not raise it.
Floor(c, p) ==
    IF Mutant = "floorWithoutTheRoute" THEN issued[c][p] ELSE Highest({issued[c][p], table[c].routes[p].number})

FloorsCoverTheIncompatible ==
    \A p \in Path : \A c \in Owners(p) : \A x \in Cluster : issued[x][p] <= Floor(c, p)

\* A restored cluster has the values of its backup, also for a range that was on its way to it.
ValuesSurvive == \A p \in Path : \A c \in Owners(p) : value[c][p] = latest[p]

=============================================================================
