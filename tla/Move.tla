-------------------------------- MODULE Move --------------------------------
(***************************************************************************)
(* Specifies how a range of paths moves between clusters. Clusters never   *)
(* communicate directly. An external mover drives the protocol and can     *)
(* stall or crash at any step.                                             *)
(*                                                                         *)
(* Each cluster has a routing table that maps paths to an owner and a      *)
(* route number taken from a token counter. The source drains the range by *)
(* parking waiters and granting only nested requests. The mover then       *)
(* freezes the idle range and copies its values, and the source records a  *)
(* pending route with a digest. The target accepts the route if its copy   *)
(* matches, after which the source's copy can be deleted. Ranges can be    *)
(* nested, like "/", a namespace and its slots.                            *)
(*                                                                         *)
(* Movers have no state in the model. Any data they could have read can be *)
(* delivered at any time and any number of times, which covers concurrent  *)
(* and stalled movers.                                                     *)
(*                                                                         *)
(* A cluster can be wiped or restored to any previous table, including one *)
(* that an earlier restore discarded. It then starts a new epoch and       *)
(* serves no paths until it is activated with the tables from all          *)
(* clusters.                                                               *)
(*                                                                         *)
(* To limit the state space, each configuration selects its Features:      *)
(* "waiters" adds queues, "predecessor" keeps the old nodes running after  *)
(* a restore, "join" adds a previously used cluster, and "removal" removes *)
(* one.                                                                    *)
(*                                                                         *)
(* Assumptions: operator assertions are true, token counters never run     *)
(* ahead of the wall clock, and digests do not collide.                    *)
(*                                                                         *)
(* Not modeled: ordering within a cluster (see Fencing), locks that span   *)
(* ranges, clients, retries, watches, queue order and grants lost in a     *)
(* restore. AcceptRange is atomic because the engine rejects it if a page  *)
(* arrives after the digest is computed.                                   *)
(*                                                                         *)
(* Code: api/routes, client/admin/federation and the related engine        *)
(* commands. The engine rejects a competing drain until the first one      *)
(* expires.                                                                *)
(***************************************************************************)
EXTENDS Naturals, FiniteSets

CONSTANTS Cluster, Path, Range, Features, MaxUses, MaxDrains, MaxRestores, Mutant

VARIABLES
    \* For each cluster:
    table,    \* its routes, cluster list, token counter and active flag
    busy,     \* the paths that have a grant or a lock delay
    waiting,  \* the paths that have a waiter
    value,    \* the version of each path's value
    drain,    \* the draining range, with its target and its number
    copied,   \* by range: the highest page number received
    old,      \* the paths that its predecessor still serves, and the predecessor's counter
    \* Data that movers may have read:
    tables,   \* every table, as it was when its routes or clusters changed
    pages,    \* values in flight to a cluster
    checked,  \* the drains whose values were found at their targets, with their digests
    \* Only for invariants and bounds:
    issued,   \* the last token or version that each cluster has issued for each path
    latest,   \* the version that each path must have
    lost,     \* paths whose latest state was lost in a restore and that are not yet served again
    count     \* the number of uses, drains and restores

vars == << table, busy, waiting, value, drain, copied, old, tables, pages, checked, issued, latest, lost, count >>

Highest(S) == CHOOSE n \in S : \A m \in S : n >= m
Newest(routes) == CHOOSE r \in routes : \A s \in routes : r.number >= s.number

NoValue == 0
Saved == 99  \* the value in the backup
Route(cluster, n) == [owner |-> cluster, number |-> n, source |-> 0, digest |-> NoValue]
NoRoutes == [p \in Path |-> Route(0, 0)]
NoDrain == [range |-> {}, from |-> 0, to |-> 0, number |-> 0, frozen |-> FALSE]

Leaver == 1  \* a table's stage describes this cluster
Joiner == IF "join" \in Features THEN Highest(Cluster) ELSE 0
JoinerCounter == 3  \* the last token that it issued as a standalone cluster

Pending(route) == route.source # 0
ServedBy(route, c) == route.owner = c /\ (Mutant = "servesPendingRoute" \/ ~Pending(route))
Serves(c, p) == table[c].active /\ ServedBy(table[c].routes[p], c)
Awaits(c, p) == table[c].active /\ table[c].routes[p].owner = c /\ Pending(table[c].routes[p])
Admits(c, p) == Serves(c, p) /\ p \notin drain[c].range
Idle(c) == busy[c] \cap drain[c].range = {}
Removed(c) == c = Leaver /\ table[c].stage = "removed"
Epoch(c) == table[c].epochs[c]
NewestRoute(p) == Newest({t.routes[p] : t \in tables})
NextNumber(c) == table[c].counter + 1
DrawNumber(c) == table' = [table EXCEPT ![c].counter = NextNumber(c)]

Publish(c, t) ==
    /\ table' = [table EXCEPT ![c] = t]
    /\ tables' = tables \cup {t}

\* TransferRange refers to a specific drain, so checks for earlier drains can be discarded.
ReplaceDrain(c, d) ==
    /\ drain' = [drain EXCEPT ![c] = d]
    /\ checked' = {k \in checked : k.drain.from # c \/ Mutant = "givesAfterTheDrain"}

EmptyTable(c) ==
    [of |-> c, active |-> FALSE, counter |-> 1, epochs |-> [x \in Cluster |-> 0], stage |-> "member", routes |-> NoRoutes]
FirstTable(c) ==
    IF c = Joiner THEN [EmptyTable(c) EXCEPT !.counter = JoinerCounter]
    ELSE [EmptyTable(c) EXCEPT !.active = TRUE, !.routes = [p \in Path |-> Route(1, 1)]]

Init ==
    /\ table = [c \in Cluster |-> FirstTable(c)]
    /\ busy = [c \in Cluster |-> {}]
    /\ waiting = [c \in Cluster |-> {}]
    /\ value = [c \in Cluster |-> [p \in Path |-> IF c = 1 THEN 1 ELSE NoValue]]
    /\ drain = [c \in Cluster |-> NoDrain]
    /\ copied = [c \in Cluster |-> [r \in Range |-> 0]]
    /\ old = [c \in Cluster |-> [paths |-> {}, counter |-> 0]]
    /\ tables = {FirstTable(c) : c \in Cluster}
    /\ pages = {}
    /\ checked = {}
    /\ issued = [c \in Cluster |-> [p \in Path |-> 0]]
    /\ latest = [p \in Path |-> 1]
    /\ lost = {}
    /\ count = [uses |-> 0, drains |-> 0, restores |-> 0]

----------------------------------------------------------------------------
(* Clients *)

Issue(c, p, number) ==
    /\ count.uses < MaxUses
    /\ count' = [count EXCEPT !.uses = @ + 1]
    /\ issued' = [issued EXCEPT ![c][p] = number]

\* Any request may be nested in an active grant in the draining range.
MayBeNested(c) == IF Mutant = "nestedInAnotherRange" THEN busy[c] # {} ELSE ~Idle(c)

\* Grants a new or queued request. Waiters blocked by a drain remain parked.
Grant(c, p) ==
    /\ Serves(c, p) \/ (Mutant = "grantsMovedWaiter" /\ p \in waiting[c])
    /\ \/ p \notin drain[c].range
       \/ MayBeNested(c)
       \/ Mutant = "grantsWhileDraining"
       \/ (Mutant = "grantsParkedWaiter" /\ p \in waiting[c])
    /\ Issue(c, p, NextNumber(c))
    /\ DrawNumber(c)
    /\ busy' = [busy EXCEPT ![c] = @ \cup {p}]
    /\ UNCHANGED << waiting, value, drain, copied, old, tables, pages, checked, latest, lost >>

Enqueue(c, p) ==
    /\ "waiters" \in Features
    /\ p \in busy[c]
    /\ waiting' = [waiting EXCEPT ![c] = @ \cup {p}]
    /\ UNCHANGED << table, busy, value, drain, copied, old, tables, pages, checked, issued, latest, lost, count >>

\* Redirecting a long queue can take several entries after the commit point.
RedirectWaiters(c, p) ==
    /\ p \in waiting[c]
    /\ ~Serves(c, p)
    /\ waiting' = [waiting EXCEPT ![c] = @ \ {p}]
    /\ UNCHANGED << table, busy, value, drain, copied, old, tables, pages, checked, issued, latest, lost, count >>

\* In a frozen range, only holders write.
Write(c, p) ==
    /\ Serves(c, p)
    /\ Admits(c, p) \/ ~drain[c].frozen \/ p \in busy[c] \/ Mutant = "writesWhileFrozen"
    /\ Issue(c, p, NextNumber(c))
    /\ DrawNumber(c)
    /\ value' = [value EXCEPT ![c][p] = NextNumber(c)]
    /\ latest' = [latest EXCEPT ![p] = NextNumber(c)]
    /\ UNCHANGED << busy, waiting, drain, copied, old, tables, pages, checked, lost >>

BecomeIdle(c, p) ==
    /\ p \in busy[c]
    /\ busy' = [busy EXCEPT ![c] = @ \ {p}]
    /\ UNCHANGED << table, waiting, value, drain, copied, old, tables, pages, checked, issued, latest, lost, count >>

----------------------------------------------------------------------------
(* A move *)

\* A cluster has at most one drain, which another mover can replace. Only one configuration explores
\* the writable phase.
Drain(c, r, to) ==
    /\ count.drains < MaxDrains
    /\ to # c
    /\ to # Leaver \/ table[c].stage = "member" \/ Mutant = "drainsToTheLeaver"
    /\ IF Mutant = "givesTheInnerRange" THEN \E p \in r : Serves(c, p) ELSE \A p \in r : Serves(c, p)
    /\ count' = [count EXCEPT !.drains = @ + 1]
    /\ DrawNumber(c)
    /\ ReplaceDrain(c, [range |-> r, from |-> c, to |-> to, number |-> NextNumber(c), frozen |-> ("waiters" \notin Features)])
    /\ UNCHANGED << busy, waiting, value, copied, old, tables, pages, issued, latest, lost >>

Freeze(c) ==
    /\ drain[c] # NoDrain
    /\ drain' = [drain EXCEPT ![c].frozen = TRUE]
    /\ UNCHANGED << table, busy, waiting, value, copied, old, tables, pages, checked, issued, latest, lost, count >>

Lapse(c) ==
    /\ drain[c] # NoDrain
    /\ ReplaceDrain(c, NoDrain)
    /\ UNCHANGED << table, busy, waiting, value, copied, old, tables, pages, issued, latest, lost, count >>

Pages(r, to, number, values) ==
    {[range |-> r, to |-> to, number |-> number, path |-> p, value |-> values[p]] : p \in r}

Frozen(c) == drain[c].frozen \/ (Mutant = "skipsTheFreeze" /\ drain[c] # NoDrain)

\* The mover reads only while the range is frozen and idle. So all pages with one number agree, and
\* their order does not matter.
ReadValues(c) ==
    /\ Frozen(c)
    /\ Idle(c) \/ Mutant \in {"readsWhileBusy", "givesWhileBusy"}
    /\ pages' = pages \cup Pages(drain[c].range, drain[c].to, drain[c].number, value[c])
    /\ UNCHANGED << table, busy, waiting, value, drain, copied, old, tables, checked, issued, latest, lost, count >>

Outdated(m) ==
    CASE Awaits(m.to, m.path) -> m.number # table[m.to].routes[m.path].number
      [] Mutant = "lateCopy" -> FALSE
      [] Mutant = "lateCopyOfAnotherRange" -> copied[m.to][m.range] > m.number
      [] OTHER -> \E r \in Range : m.path \in r /\ copied[m.to][r] > m.number

\* An inactive cluster does not know yet which values are its own.
CopyValues(m) ==
    /\ table[m.to].active \/ Mutant = "copiesToTheInactive"
    /\ ~Removed(m.to)
    /\ ~Serves(m.to, m.path) \/ Mutant = "copiesToTheOwner"
    /\ table[m.to].routes[m.path].source # m.to \/ Mutant = "deletesBeforeAcceptance"
    /\ ~Outdated(m)
    /\ value' = [value EXCEPT ![m.to][m.path] = m.value]
    /\ copied' = [copied EXCEPT ![m.to][m.range] = m.number]
    /\ UNCHANGED << table, busy, waiting, drain, old, tables, pages, checked, issued, latest, lost, count >>

\* Equal values are not enough: until the target has seen this drain's number, it accepts older pages.
CompareValues(c) ==
    LET d == drain[c]
        digest == [p \in Path |-> IF p \in d.range THEN value[d.to][p] ELSE NoValue]
    IN
    /\ Frozen(c)
    /\ Idle(c) \/ Mutant = "givesWhileBusy"
    /\ copied[d.to][d.range] = d.number \/ Mutant = "skipsTheCopy"
    /\ \A p \in d.range : digest[p] = value[c][p] \/ Mutant = "noDigest"
    /\ checked' = checked \cup {[drain |-> d, digest |-> digest]}
    /\ UNCHANGED << table, busy, waiting, value, drain, copied, old, tables, pages, issued, latest, lost, count >>

\* The commit point. From now on, movers may try to delete the source's values with empty pages.
TransferRange(k) ==
    LET d == k.drain
        c == d.from
        routes == [p \in Path |->
            IF p \in d.range THEN [owner |-> d.to, number |-> NextNumber(c), source |-> c, digest |-> k.digest[p]]
            ELSE table[c].routes[p]]
    IN
    /\ drain[c] = d \/ (Mutant = "givesAfterTheDrain" /\ \A p \in d.range : Serves(c, p))
    /\ Publish(c, [table[c] EXCEPT !.routes = routes, !.counter = NextNumber(c)])
    /\ ReplaceDrain(c, NoDrain)
    /\ pages' = pages \cup Pages(d.range, c, NextNumber(c), [p \in Path |-> NoValue])
    /\ UNCHANGED << busy, waiting, value, copied, old, issued, latest, lost, count >>

\* A cluster starts serving these paths. Paths that lost data resume from the given values.
Resume(paths, values) ==
    /\ lost' = lost \ paths
    /\ latest' = [p \in Path |-> IF p \in lost \cap paths THEN values[p] ELSE latest[p]]

\* Tables are merged path by path. The higher number wins, not the narrower range.
Merged(c, ts) ==
    [p \in Path |-> Newest({t.routes[p] : t \in IF Mutant = "lateTable" THEN ts ELSE ts \cup {table[c]}})]
Gained(c, ts) == {p \in Path : ServedBy(Merged(c, ts)[p], c) /\ ~Serves(c, p)}

\* A cluster gains only paths that it had accepted before a restore. They get a new number.
Merge(c, ts, clock) ==
    LET merged == Merged(c, ts)
        renumbered == IF Mutant = "restoredKeepsTheNumber" THEN {} ELSE Gained(c, ts)
        seen == IF Mutant = "counterNotRaised" THEN {table[c]} ELSE ts \cup {table[c]}
        counter == Highest({t.counter : t \in seen} \cup {clock}) + (IF renumbered = {} THEN 0 ELSE 1)
        routes == [p \in Path |-> IF p \in renumbered THEN Route(c, counter) ELSE merged[p]]
    IN
    Publish(c, [table[c] EXCEPT !.routes = routes, !.counter = counter, !.active = TRUE])

Agrees(c, t) == t.epochs = table[c].epochs /\ t.stage = table[c].stage

\* An inactive cluster's table may contain a move that an earlier restore undid, while the range now
\* belongs to a third cluster. This requires three clusters and two restores, which no configuration
\* covers.
SetRoutes(c, t) ==
    /\ table[c].active
    /\ t.active
    /\ ~Removed(c) \/ Mutant = "removalNotFinal"
    /\ Agrees(c, t) \/ Mutant = "epochsIgnored"
    /\ Merged(c, {t}) # table[c].routes
    /\ Merge(c, {t}, 0)
    /\ Resume(Gained(c, {t}), value[c])
    /\ UNCHANGED << busy, waiting, value, drain, copied, old, pages, checked, issued, count >>

\* The paths that share the target's pending route for p, and whether cluster x has an intact copy.
Handoff(c, p) == {q \in Path : Awaits(c, q) /\ table[c].routes[q].number = table[c].routes[p].number}
Intact(x, c, p) == \A q \in Handoff(c, p) : value[x][q] = table[c].routes[q].digest

\* These pages may be wrong, because the source may have been restored or cleaned.
Recopy(c, p) ==
    LET route == table[c].routes[p] IN
    /\ Awaits(c, p)
    /\ ~Intact(c, c, p)
    /\ value[c][p] # value[route.source][p]
    /\ Handoff(c, p) \in Range
    /\ pages' = pages \cup Pages(Handoff(c, p), c, route.number, value[route.source])
    /\ UNCHANGED << table, busy, waiting, value, drain, copied, old, tables, checked, issued, latest, lost, count >>

\* If the source's copy is gone too, the operator accepts the loss. The source's number is not enough: a
\* second restore may bring back a move that the first had undone, with tokens issued in between.
AcceptRange(c, p) ==
    LET route == table[c].routes[p]
        number == IF Mutant = "targetKeepsTheNumber" THEN route.number ELSE NextNumber(c)
        routes == [q \in Path |-> IF q \in Handoff(c, p) THEN Route(c, number) ELSE table[c].routes[q]]
    IN
    /\ Awaits(c, p)
    /\ Intact(c, c, p) \/ ~Intact(route.source, c, p) \/ Mutant = "acceptsWithoutDigest"
    /\ Publish(c, [table[c] EXCEPT !.routes = routes, !.counter = NextNumber(c)])
    /\ Resume(Handoff(c, p), value[c])
    /\ UNCHANGED << busy, waiting, value, drain, copied, old, pages, checked, issued, count >>

----------------------------------------------------------------------------
(* Restoring, activating and joining *)

Backups(c) == {t \in tables : t.of = c} \cup {EmptyTable(c)}

\* Only a restore of this cluster may lose the path's value. The oracles use the same rule.
Keeper(p) == IF Pending(NewestRoute(p)) THEN NewestRoute(p).source ELSE NewestRoute(p).owner

\* From this step on, movers reach the new nodes, while clients may still reach the old ones.
Restore(c, backup) ==
    /\ count.restores < MaxRestores
    /\ old[c].paths = {}
    /\ count' = [count EXCEPT !.restores = @ + 1]
    /\ Publish(c, [backup EXCEPT !.active = (Mutant = "restoredServes"), !.counter = table[c].counter,
                                 !.epochs = [backup.epochs EXCEPT ![c] = Epoch(c) + 1]])
    /\ old' = IF "predecessor" \in Features /\ table[c].active
              THEN [old EXCEPT ![c] = [paths |-> {p \in Path : Serves(c, p)}, counter |-> table[c].counter]]
              ELSE old
    /\ busy' = [busy EXCEPT ![c] = {}]
    /\ waiting' = [waiting EXCEPT ![c] = {}]
    /\ value' = [value EXCEPT ![c] = [p \in Path |-> Saved]]
    /\ ReplaceDrain(c, NoDrain)
    /\ copied' = [copied EXCEPT ![c] = [r \in Range |-> 0]]
    /\ lost' = lost \cup {p \in Path : Keeper(p) = c}
    /\ UNCHANGED << pages, issued, latest >>

PredecessorGrants(c, p) ==
    /\ p \in old[c].paths
    /\ Issue(c, p, old[c].counter + 1)
    /\ old' = [old EXCEPT ![c].counter = @ + 1]
    /\ UNCHANGED << table, busy, waiting, value, drain, copied, tables, pages, checked, latest, lost >>

\* The old cluster is stopped by the operator or discovers that it has been replaced.
PredecessorStops(c) ==
    /\ old[c].paths # {}
    /\ old' = [old EXCEPT ![c].paths = {}]
    /\ UNCHANGED << table, busy, waiting, value, drain, copied, tables, pages, checked, issued, latest, lost, count >>

\* From now on, the cluster rejects tables that were read before. Its drain ends, because the target may
\* be leaving.
SetClusters(c, epochs, stage) ==
    /\ ~Removed(c)
    /\ Publish(c, [table[c] EXCEPT !.epochs = epochs, !.stage = stage])
    /\ IF Mutant = "drainOutlivesTheTarget" THEN UNCHANGED << drain, checked >> ELSE ReplaceDrain(c, NoDrain)
    /\ UNCHANGED << busy, waiting, value, copied, old, pages, issued, latest, lost, count >>

\* The reported epochs may already be stale.
SetEpochs(c, epochs) ==
    /\ epochs # table[c].epochs
    /\ \A x \in Cluster : table[c].epochs[x] <= epochs[x] /\ epochs[x] <= Epoch(x)
    /\ SetClusters(c, epochs, table[c].stage)

Responses(c) == {t \in tables : t.of # c /\ (Agrees(c, t) \/ Mutant = "readsBeforeTheEpochs")}
Complete(c, ts) == {t.of : t \in ts} = Cluster \ {c} \/ Mutant = "activatesWithoutACluster"
Inactive == {c \in Cluster : ~table[c].active}

\* The lowest time that a correct wall clock can show, in tokens.
Clock == Highest({table[c].counter : c \in Cluster} \cup {old[c].counter : c \in Cluster})

\* A cluster that has no routes yet starts redirecting its former clients to the others.
OthersAreAhead(c) ==
    c # Joiner \/ Mutant = "joinsWithoutRaising" \/ \A x \in Cluster : table[x].counter >= JoinerCounter

RaiseCounter(c) ==
    /\ Joiner \in Inactive
    /\ table[c].counter < JoinerCounter
    /\ table' = [table EXCEPT ![c].counter = JoinerCounter]
    /\ UNCHANGED << busy, waiting, value, drain, copied, old, tables, pages, checked, issued, latest, lost, count >>

\* Activation requires a table from every other cluster, read after that cluster recorded the same
\* epochs. The operator's assertion covers all inactive clusters.
Activate(c, ts) ==
    /\ Complete(c, ts)
    /\ OthersAreAhead(c)
    /\ \A x \in Inactive : \/ old[x].paths = {}
                           \/ Mutant = "activatesBesideThePredecessor"
                           \/ (Mutant = "assertionCoversOneCluster" /\ x # c)
    /\ Merge(c, ts, IF Mutant = "activatesWithoutTheClock" THEN 0 ELSE Clock)
    /\ Resume(Gained(c, ts), [p \in Path |-> Saved])
    /\ UNCHANGED << busy, waiting, value, drain, copied, old, pages, checked, issued, count >>

\* Without an assertion, only an empty cluster that owns nothing can become active.
Join(c, ts) ==
    /\ "join" \in Features
    /\ table[c].routes = NoRoutes
    /\ Complete(c, ts)
    /\ \A t \in ts : t.active
    /\ OthersAreAhead(c)
    /\ \A p \in Path : Merged(c, ts)[p].owner # c \/ Mutant = "joinsAsAReplacement"
    /\ Merge(c, ts, 0)
    /\ UNCHANGED << busy, waiting, value, drain, copied, old, pages, checked, issued, latest, lost, count >>

----------------------------------------------------------------------------
(* Removing a cluster *)

MarkLeaving(c) ==
    /\ "removal" \in Features
    /\ table[c].stage = "member"
    /\ SetClusters(c, table[c].epochs, "leaving")

\* The departing cluster records its removal first. The engine checks the local table, and the
\* operator checks the others.
Remove(c) ==
    /\ table[c].stage = "leaving"
    /\ IF c = Leaver
       THEN /\ \A x \in Cluster \ {c} : \E t \in Responses(c) : t.of = x /\ \A p \in Path : t.routes[p].owner # c
            /\ \A p \in Path : table[c].routes[p].owner # c
            /\ \A p \in Path : table[c].routes[p].source # c \/ Mutant = "removesTheSource"
       ELSE Removed(Leaver) \/ Mutant = "othersRemoveFirst"
    /\ SetClusters(c, table[c].epochs, "removed")

\* A removed cluster gets no more revocations, so a revoked operator can send it any table.
Forged(c) ==
    IF c = Leaver /\ \E x \in Cluster : table[x].stage = "removed"
    THEN {[table[c] EXCEPT !.routes = [p \in Path |-> Route(c, NextNumber(c))]]}
    ELSE {}

Next ==
    \/ \E c \in Cluster : \E p \in Path : Grant(c, p)
    \/ \E c \in Cluster : \E p \in Path : Enqueue(c, p)
    \/ \E c \in Cluster : \E p \in Path : RedirectWaiters(c, p)
    \/ \E c \in Cluster : \E p \in Path : Write(c, p)
    \/ \E c \in Cluster : \E p \in Path : BecomeIdle(c, p)
    \/ \E c \in Cluster : \E r \in Range : \E to \in Cluster : Drain(c, r, to)
    \/ \E c \in Cluster : Freeze(c)
    \/ \E c \in Cluster : Lapse(c)
    \/ \E c \in Cluster : ReadValues(c)
    \/ \E m \in pages : CopyValues(m)
    \/ \E c \in Cluster : CompareValues(c)
    \/ \E k \in checked : TransferRange(k)
    \/ \E c \in Cluster : \E t \in tables \cup Forged(c) : SetRoutes(c, t)
    \/ \E c \in Cluster : \E p \in Path : Recopy(c, p)
    \/ \E c \in Cluster : \E p \in Path : AcceptRange(c, p)
    \/ \E c \in Cluster : \E backup \in Backups(c) : Restore(c, backup)
    \/ \E c \in Cluster : \E p \in Path : PredecessorGrants(c, p)
    \/ \E c \in Cluster : PredecessorStops(c)
    \/ \E c \in Cluster : \E epochs \in [Cluster -> 0..count.restores] : SetEpochs(c, epochs)
    \/ \E c \in Cluster : RaiseCounter(c)
    \/ \E c \in Inactive : \E ts \in SUBSET Responses(c) : Activate(c, ts)
    \/ \E c \in Inactive : \E ts \in SUBSET Responses(c) : Join(c, ts)
    \/ \E c \in Cluster : MarkLeaving(c)
    \/ \E c \in Cluster : Remove(c)

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* Invariants *)

Owners(p) == {c \in Cluster : Serves(c, p)}

Predecessors(p) == {c \in Cluster : p \in old[c].paths}

OneOwner == \A p \in Path : Cardinality(Owners(p)) + Cardinality(Predecessors(p)) <= 1

HeldLocksStay == \A c \in Cluster : \A p \in busy[c] : Serves(c, p)

\* This ensures that a merge never takes a path from its owner and that clients recover from stale
\* tables.
OwnerHasTheNewestRoute ==
    \A p \in Path : \A c \in Owners(p) : \A t \in tables :
        t.routes[p] = table[c].routes[p] \/ t.routes[p].number < table[c].routes[p].number

TokensStrictlyIncrease ==
    \A p \in Path : \A c \in Owners(p) : \A x \in Cluster :
        /\ issued[x][p] < NextNumber(c)
        /\ (x = Joiner /\ table[x].active) => JoinerCounter < NextNumber(c)

\* The lowest floor that an exclusive grant may get. A new record inherits from the one above it, which
\* may be older than the move, so the counter does not raise it.
Floor(c, p) ==
    IF Mutant = "floorWithoutTheRoute" THEN issued[c][p] ELSE Highest({issued[c][p], table[c].routes[p].number})

FloorsCoverConflictingGrants ==
    \A p \in Path : \A c \in Owners(p) : \A x \in Cluster : issued[x][p] <= Floor(c, p)

\* A path keeps its value unless its Keeper is restored.
ValuesSurvive == \A p \in Path : \A c \in Owners(p) : value[c][p] = latest[p]

\* Data only needs to be recopied after a restore. Rate limiters rely on this because they are not
\* in the digest.
CopiesArriveIntact == count.restores = 0 => \A c \in Cluster : \A p \in Path : Awaits(c, p) => Intact(c, c, p)

RemovedClusterIsUnused ==
    Removed(Leaver) => \A p \in Path : Leaver \notin {NewestRoute(p).owner, NewestRoute(p).source}

=============================================================================
