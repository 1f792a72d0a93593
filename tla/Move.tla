-------------------------------- MODULE Move --------------------------------
(***************************************************************************)
(* Specifies how a range of paths moves between clusters. Clusters never   *)
(* communicate directly. The mover, which is a CLI process, drives the     *)
(* protocol and can stall or crash at any step.                            *)
(*                                                                         *)
(* Each cluster has a routing table that maps paths to an owner and a      *)
(* route version taken from a token counter. The source drains the range   *)
(* by parking waiters and granting only nested requests. The mover then    *)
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
(* "waiters" adds queues and a drain's writable phase, "predecessor" keeps *)
(* the old nodes running after a restore, "join" adds a previously used    *)
(* cluster, and "removal" removes one.                                     *)
(*                                                                         *)
(* Assumptions: operator assertions are true, token counters never run     *)
(* ahead of the wall clock, and digests do not collide.                    *)
(*                                                                         *)
(* Not modeled: ordering within a cluster (see Fencing), locks that span   *)
(* ranges, clients, retries, watches, queue order, grants in a backup,     *)
(* rate limiters, creating a federation, spreading a namespace, and        *)
(* reassigning ranges that no surviving table has an owner for.            *)
(* AcceptRange is atomic because the engine rejects it if a page arrives   *)
(* after the digest is computed. Unlike the engine, the model keeps a copy *)
(* fence after a route version has made it redundant.                      *)
(*                                                                         *)
(* Code: api/routes, client/admin/federation, engine (drain.go,            *)
(* copy_values.go, set_routes.go, federation.go).                          *)
(***************************************************************************)
EXTENDS Naturals, FiniteSets

CONSTANTS
    Cluster,       \* numbered from 1; cluster 1 initially owns all paths
    Path,
    Range,         \* the sets of paths that can be moved
    Features,
    MaxClientOps,  \* the total number of grants and writes
    MaxDrains, MaxRestores

VARIABLES
    \* For each cluster:
    table,        \* its routes, cluster list, token counter and active flag
    busy,         \* the paths that have a grant or a lock delay
    waiting,      \* the paths that have a waiter
    value,        \* the version of each path's value
    drain,        \* the drain in progress
    copyFence,    \* by range: the highest fencing number that a page has had
    predecessor,  \* the paths that its old nodes still serve after a restore, and their counter
    \* Data that movers may have read:
    tables,       \* every table, as it was when its routes or clusters changed
    pages,        \* values in flight to a cluster
    transfers,    \* the TransferRange requests that have passed validation
    \* Only for invariants and bounds:
    lastIssued,   \* the last token or version that each cluster has issued for each path
    expected,     \* the version that each path's value must have
    lostPaths,    \* paths whose latest value was lost in a restore and that are not yet served again
    count         \* the number of client operations, drains and restores

vars == << table, busy, waiting, value, drain, copyFence, predecessor, tables, pages, transfers,
           lastIssued, expected, lostPaths, count >>
lockVars == << busy, waiting >>
dataVars == << value, copyFence, pages >>
drainVars == << drain, transfers >>
tableVars == << table, tables >>
valueHistoryVars == << expected, lostPaths >>

NoCluster == 0
NoValue == 0
BackupValue == 99  \* differs from every version that the model issues

\* A route with a source is pending. Its digest is the value that the source had.
Routes == [owner : Cluster \cup {NoCluster}, version : Nat, source : Cluster \cup {NoCluster}, digest : Nat]
Route(owner, version) == [owner |-> owner, version |-> version, source |-> NoCluster, digest |-> NoValue]
NoRoutes == [p \in Path |-> Route(NoCluster, 0)]

\* Only one cluster is ever removed, so a table only needs that cluster's state.
LeavingCluster == 1
Tables ==
    [cluster : Cluster, active : BOOLEAN, counter : Nat, routes : [Path -> Routes],
     epochs : [Cluster -> 0..MaxRestores], state : {"member", "leaving", "removed"}]

Drains == [range : Range, source : Cluster, target : Cluster, number : Nat, frozen : BOOLEAN]
NoDrain == [range |-> {}, source |-> NoCluster, target |-> NoCluster, number |-> 0, frozen |-> FALSE]

TypeOK ==
    /\ table \in [Cluster -> Tables]
    /\ busy \in [Cluster -> SUBSET Path]
    /\ waiting \in [Cluster -> SUBSET Path]
    /\ value \in [Cluster -> [Path -> Nat]]
    /\ drain \in [Cluster -> Drains \cup {NoDrain}]
    /\ copyFence \in [Cluster -> [Range -> Nat]]
    /\ predecessor \in [Cluster -> [paths : SUBSET Path, counter : Nat]]
    /\ tables \subseteq Tables
    /\ pages \subseteq [range : Range, to : Cluster, number : Nat, path : Path, value : Nat]
    /\ transfers \subseteq [drain : Drains, digest : [Path -> Nat]]
    /\ lastIssued \in [Cluster -> [Path -> Nat]]
    /\ expected \in [Path -> Nat]
    /\ lostPaths \subseteq Path
    /\ count \in [clientOps : 0..MaxClientOps, drains : 0..MaxDrains, restores : 0..MaxRestores]

Max(S) == CHOOSE n \in S : \A m \in S : n >= m
Newest(routes) == CHOOSE r \in routes : \A s \in routes : r.version >= s.version

JoiningCluster == IF "join" \in Features THEN Max(Cluster) ELSE NoCluster
StandaloneCounter == 3  \* the last token that the joining cluster issued on its own

IsPending(route) == route.source # NoCluster
IsServedBy(route, c) == route.owner = c /\ ~IsPending(route)
Serves(c, p) == table[c].active /\ IsServedBy(table[c].routes[p], c)
IsMoveTarget(c, p) == table[c].active /\ table[c].routes[p].owner = c /\ IsPending(table[c].routes[p])
IsDraining(c, p) == p \in drain[c].range
IsDrainIdle(c) == busy[c] \cap drain[c].range = {}
IsRemoved(c) == c = LeavingCluster /\ table[c].state = "removed"
Epoch(c) == table[c].epochs[c]
NewestRoute(p) == Newest({t.routes[p] : t \in tables})

\* Tokens, value versions, drain numbers and route versions all come from the cluster's counter.
NextToken(c) == table[c].counter + 1
IncrementCounter(c) == table' = [table EXCEPT ![c].counter = NextToken(c)] /\ UNCHANGED tables

StoreTable(c, t) ==
    /\ table' = [table EXCEPT ![c] = t]
    /\ tables' = tables \cup {t}

\* TransferRange refers to a specific drain, so requests for an ended drain can be discarded.
EndDrain(c) ==
    /\ drain' = [drain EXCEPT ![c] = NoDrain]
    /\ transfers' = {x \in transfers : x.drain.source # c}

EmptyTable(c) ==
    [cluster |-> c, active |-> FALSE, counter |-> 1, routes |-> NoRoutes, epochs |-> [x \in Cluster |-> 0], state |-> "member"]
InitialTable(c) ==
    IF c = JoiningCluster THEN [EmptyTable(c) EXCEPT !.counter = StandaloneCounter]
    ELSE [EmptyTable(c) EXCEPT !.active = TRUE, !.routes = [p \in Path |-> Route(1, 1)]]

Init ==
    /\ table = [c \in Cluster |-> InitialTable(c)]
    /\ busy = [c \in Cluster |-> {}]
    /\ waiting = [c \in Cluster |-> {}]
    /\ value = [c \in Cluster |-> [p \in Path |-> IF c = 1 THEN 1 ELSE NoValue]]
    /\ drain = [c \in Cluster |-> NoDrain]
    /\ copyFence = [c \in Cluster |-> [r \in Range |-> 0]]
    /\ predecessor = [c \in Cluster |-> [paths |-> {}, counter |-> 0]]
    /\ tables = {InitialTable(c) : c \in Cluster}
    /\ pages = {}
    /\ transfers = {}
    /\ lastIssued = [c \in Cluster |-> [p \in Path |-> 0]]
    /\ expected = [p \in Path |-> 1]
    /\ lostPaths = {}
    /\ count = [clientOps |-> 0, drains |-> 0, restores |-> 0]

----------------------------------------------------------------------------
(* Clients *)

RecordIssued(c, p, token) ==
    /\ count.clientOps < MaxClientOps
    /\ count' = [count EXCEPT !.clientOps = @ + 1]
    /\ lastIssued' = [lastIssued EXCEPT ![c][p] = token]

\* Grants a new or queued request. During a drain, the request must be nested in another grant in
\* the range, which is possible unless the range is idle. Other waiters remain parked.
Grant(c, p) ==
    /\ Serves(c, p)
    /\ IsDraining(c, p) => ~IsDrainIdle(c)
    /\ RecordIssued(c, p, NextToken(c))
    /\ IncrementCounter(c)
    /\ busy' = [busy EXCEPT ![c] = @ \cup {p}]
    /\ UNCHANGED << waiting, dataVars, drainVars, predecessor, valueHistoryVars >>

Enqueue(c, p) ==
    /\ "waiters" \in Features
    /\ p \in busy[c]
    /\ waiting' = [waiting EXCEPT ![c] = @ \cup {p}]
    /\ UNCHANGED << tableVars, busy, dataVars, drainVars, predecessor, lastIssued, valueHistoryVars, count >>

\* Redirecting a long queue can take several entries after the commit point.
RedirectWaiters(c, p) ==
    /\ p \in waiting[c]
    /\ ~Serves(c, p)
    /\ waiting' = [waiting EXCEPT ![c] = @ \ {p}]
    /\ UNCHANGED << tableVars, busy, dataVars, drainVars, predecessor, lastIssued, valueHistoryVars, count >>

\* In a frozen range, only holders write.
Write(c, p) ==
    /\ Serves(c, p)
    /\ (IsDraining(c, p) /\ drain[c].frozen) => p \in busy[c]
    /\ RecordIssued(c, p, NextToken(c))
    /\ IncrementCounter(c)
    /\ value' = [value EXCEPT ![c][p] = NextToken(c)]
    /\ expected' = [expected EXCEPT ![p] = NextToken(c)]
    /\ UNCHANGED << lockVars, copyFence, pages, drainVars, predecessor, lostPaths >>

BecomeIdle(c, p) ==
    /\ p \in busy[c]
    /\ busy' = [busy EXCEPT ![c] = @ \ {p}]
    /\ UNCHANGED << tableVars, waiting, dataVars, drainVars, predecessor, lastIssued, valueHistoryVars, count >>

----------------------------------------------------------------------------
(* Moving a range *)

\* A cluster runs one drain at a time. Renewing it is a stuttering step.
StartDrain(c, r, target) ==
    /\ count.drains < MaxDrains
    /\ drain[c] = NoDrain
    /\ target # c
    /\ target = LeavingCluster => table[c].state = "member"
    /\ \A p \in r : Serves(c, p)
    /\ count' = [count EXCEPT !.drains = @ + 1]
    /\ IncrementCounter(c)
    /\ drain' = [drain EXCEPT ![c] = [range |-> r, source |-> c, target |-> target, number |-> NextToken(c),
                                      frozen |-> ("waiters" \notin Features)]]
    /\ UNCHANGED << lockVars, dataVars, transfers, predecessor, lastIssued, valueHistoryVars >>

Freeze(c) ==
    /\ drain[c] # NoDrain
    /\ drain' = [drain EXCEPT ![c].frozen = TRUE]
    /\ UNCHANGED << tableVars, lockVars, dataVars, transfers, predecessor, lastIssued, valueHistoryVars, count >>

\* Aborts the move. A mover that cancels its drain has the same effect.
ExpireDrain(c) ==
    /\ drain[c] # NoDrain
    /\ EndDrain(c)
    /\ UNCHANGED << tableVars, lockVars, dataVars, predecessor, lastIssued, valueHistoryVars, count >>

Pages(r, to, number, values) ==
    {[range |-> r, to |-> to, number |-> number, path |-> p, value |-> values[p]] : p \in r}

IsFrozenAndIdle(c) == drain[c].frozen /\ IsDrainIdle(c)

\* The mover reads only while the range is frozen and idle. So all pages with one number agree, and
\* their order does not matter.
ReadValues(c) ==
    /\ IsFrozenAndIdle(c)
    /\ pages' = pages \cup Pages(drain[c].range, drain[c].target, drain[c].number, value[c])
    /\ UNCHANGED << tableVars, lockVars, value, copyFence, drainVars, predecessor, lastIssued, valueHistoryVars, count >>

\* While a route is pending, its target only accepts pages that have the route's version.
IsOutdated(page) ==
    IF IsMoveTarget(page.to, page.path) THEN page.number # table[page.to].routes[page.path].version
    ELSE \E r \in Range : page.path \in r /\ copyFence[page.to][r] > page.number

\* An inactive cluster does not know yet which values are its own.
CopyValues(page) ==
    LET c == page.to
    IN  /\ table[c].active /\ ~IsRemoved(c)
        /\ ~Serves(c, page.path)
        /\ table[c].routes[page.path].source # c
        /\ ~IsOutdated(page)
        /\ value' = [value EXCEPT ![c][page.path] = page.value]
        /\ copyFence' = [copyFence EXCEPT ![c][page.range] = page.number]
        /\ UNCHANGED << tableVars, lockVars, pages, drainVars, predecessor, lastIssued, valueHistoryVars, count >>

\* The mover reads the target's digest, and the source's leader compares it with its own. Equal values
\* are not enough: until the target has seen this drain's number, it accepts older pages.
CheckTransferRange(c) ==
    LET d == drain[c]
        digest == [p \in Path |-> IF p \in d.range THEN value[d.target][p] ELSE NoValue]
    IN  /\ IsFrozenAndIdle(c)
        /\ copyFence[d.target][d.range] = d.number
        /\ \A p \in d.range : digest[p] = value[c][p]
        /\ transfers' = transfers \cup {[drain |-> d, digest |-> digest]}
        /\ UNCHANGED << tableVars, lockVars, dataVars, drain, predecessor, lastIssued, valueHistoryVars, count >>

\* The commit point. From now on, movers may try to delete the source's values with empty pages.
TransferRange(request) ==
    LET d == request.drain
        c == d.source
        routes == [p \in Path |->
            IF p \in d.range THEN [owner |-> d.target, version |-> NextToken(c), source |-> c, digest |-> request.digest[p]]
            ELSE table[c].routes[p]]
    IN  /\ drain[c] = d
        /\ StoreTable(c, [table[c] EXCEPT !.routes = routes, !.counter = NextToken(c)])
        /\ EndDrain(c)
        /\ pages' = pages \cup Pages(d.range, c, NextToken(c), [p \in Path |-> NoValue])
        /\ UNCHANGED << lockVars, value, copyFence, predecessor, lastIssued, valueHistoryVars, count >>

\* A cluster starts serving these paths. Paths that lost data resume from the given values.
RecordServed(paths, values) ==
    /\ lostPaths' = lostPaths \ paths
    /\ expected' = [p \in Path |-> IF p \in lostPaths \cap paths THEN values[p] ELSE expected[p]]

\* Merges the tables ts path by path. The higher version wins, not the narrower range.
MergedRoutes(c, ts) == [p \in Path |-> Newest({t.routes[p] : t \in ts \cup {table[c]}})]
GainedPaths(c, ts) == {p \in Path : IsServedBy(MergedRoutes(c, ts)[p], c) /\ ~Serves(c, p)}

\* A cluster gains only paths that it had accepted before a restore. They get a new version.
MergeTables(c, ts, minCounter) ==
    LET merged == MergedRoutes(c, ts)
        gained == GainedPaths(c, ts)
        counter == Max({t.counter : t \in ts} \cup {table[c].counter, minCounter}) + (IF gained = {} THEN 0 ELSE 1)
        routes == [p \in Path |-> IF p \in gained THEN Route(c, counter) ELSE merged[p]]
    IN  StoreTable(c, [table[c] EXCEPT !.routes = routes, !.counter = counter, !.active = TRUE])

HasSameClusters(c, t) == t.epochs = table[c].epochs /\ t.state = table[c].state

\* An inactive cluster's table may contain a move that an earlier restore undid, while the range now
\* belongs to a third cluster. This requires three clusters and two restores, which no configuration
\* covers.
SetRoutes(c, t) ==
    /\ table[c].active /\ t.active
    /\ ~IsRemoved(c) /\ HasSameClusters(c, t)
    /\ MergedRoutes(c, {t}) # table[c].routes
    /\ MergeTables(c, {t}, 0)
    /\ RecordServed(GainedPaths(c, {t}), value[c])
    /\ UNCHANGED << lockVars, dataVars, drainVars, predecessor, lastIssued, count >>

\* The paths that share target c's pending route for p, and whether cluster x has an intact copy.
PendingRange(c, p) == {q \in Path : IsMoveTarget(c, q) /\ table[c].routes[q].version = table[c].routes[p].version}
HasIntactCopy(x, c, p) == \A q \in PendingRange(c, p) : value[x][q] = table[c].routes[q].digest

\* These pages may be wrong, because the source may have been restored or cleaned.
Recopy(c, p) ==
    LET route == table[c].routes[p]
    IN  /\ IsMoveTarget(c, p)
        /\ ~HasIntactCopy(c, c, p)
        /\ value[c][p] # value[route.source][p]
        /\ PendingRange(c, p) \in Range
        /\ pages' = pages \cup Pages(PendingRange(c, p), c, route.version, value[route.source])
        /\ UNCHANGED << tableVars, lockVars, value, copyFence, drainVars, predecessor, lastIssued, valueHistoryVars, count >>

\* If the source's copy is gone too, the operator accepts the loss. The route gets a new version,
\* because a second restore may bring back a move that the first had undone, with tokens issued in
\* between.
AcceptRange(c, p) ==
    LET route == table[c].routes[p]
        routes == [q \in Path |-> IF q \in PendingRange(c, p) THEN Route(c, NextToken(c)) ELSE table[c].routes[q]]
    IN  /\ IsMoveTarget(c, p)
        /\ HasIntactCopy(c, c, p) \/ ~HasIntactCopy(route.source, c, p)
        /\ StoreTable(c, [table[c] EXCEPT !.routes = routes, !.counter = NextToken(c)])
        /\ RecordServed(PendingRange(c, p), value[c])
        /\ UNCHANGED << lockVars, dataVars, drainVars, predecessor, lastIssued, count >>

----------------------------------------------------------------------------
(* Restoring, activating and joining *)

Backups(c) == {t \in tables : t.cluster = c} \cup {EmptyTable(c)}

\* Only a restore of this cluster may lose the path's value. The oracles use the same rule.
ValueOwner(p) == IF IsPending(NewestRoute(p)) THEN NewestRoute(p).source ELSE NewestRoute(p).owner

\* From this step on, movers reach the new nodes, while clients may still reach the old ones.
Restore(c, backup) ==
    /\ count.restores < MaxRestores
    /\ predecessor[c].paths = {}
    /\ count' = [count EXCEPT !.restores = @ + 1]
    /\ StoreTable(c, [backup EXCEPT !.active = FALSE, !.counter = table[c].counter,
                                    !.epochs = [backup.epochs EXCEPT ![c] = Epoch(c) + 1]])
    /\ predecessor' =
          IF "predecessor" \in Features /\ table[c].active
          THEN [predecessor EXCEPT ![c] = [paths |-> {p \in Path : Serves(c, p)}, counter |-> table[c].counter]]
          ELSE predecessor
    /\ busy' = [busy EXCEPT ![c] = {}]
    /\ waiting' = [waiting EXCEPT ![c] = {}]
    /\ value' = [value EXCEPT ![c] = [p \in Path |-> BackupValue]]
    /\ EndDrain(c)
    /\ copyFence' = [copyFence EXCEPT ![c] = [r \in Range |-> 0]]
    /\ lostPaths' = lostPaths \cup {p \in Path : ValueOwner(p) = c}
    /\ UNCHANGED << pages, lastIssued, expected >>

PredecessorGrants(c, p) ==
    /\ p \in predecessor[c].paths
    /\ RecordIssued(c, p, predecessor[c].counter + 1)
    /\ predecessor' = [predecessor EXCEPT ![c].counter = @ + 1]
    /\ UNCHANGED << tableVars, lockVars, dataVars, drainVars, valueHistoryVars >>

\* The old cluster is stopped by the operator or discovers that it has been replaced.
PredecessorStops(c) ==
    /\ predecessor[c].paths # {}
    /\ predecessor' = [predecessor EXCEPT ![c].paths = {}]
    /\ UNCHANGED << tableVars, lockVars, dataVars, drainVars, lastIssued, valueHistoryVars, count >>

\* From now on, the cluster rejects tables that were read before. Its drain ends, because the target may
\* be leaving.
SetClusters(c, epochs, state) ==
    /\ ~IsRemoved(c)
    /\ StoreTable(c, [table[c] EXCEPT !.epochs = epochs, !.state = state])
    /\ EndDrain(c)
    /\ UNCHANGED << lockVars, dataVars, predecessor, lastIssued, valueHistoryVars, count >>

\* The reported epochs may already be stale.
SetEpochs(c) ==
    \E epochs \in [Cluster -> 0..count.restores] :
        /\ epochs # table[c].epochs
        /\ \A x \in Cluster : table[c].epochs[x] <= epochs[x] /\ epochs[x] <= Epoch(x)
        /\ SetClusters(c, epochs, table[c].state)

\* The tables that a mover can read from other clusters after they have recorded c's cluster list.
PeerTables(c) == {t \in tables : t.cluster # c /\ HasSameClusters(c, t)}
CoversAllPeers(c, ts) == {t.cluster : t \in ts} = Cluster \ {c}
Inactive == {c \in Cluster : ~table[c].active}

\* The lowest time that a correct wall clock can show, in tokens.
Clock == Max({table[c].counter : c \in Cluster} \cup {predecessor[c].counter : c \in Cluster})

\* A cluster that has no routes yet starts redirecting its former clients to the others, so their
\* counters must first reach its own.
CountersAreRaisedFor(c) == c = JoiningCluster => \A x \in Cluster : table[x].counter >= StandaloneCounter

RaiseCounter(c) ==
    /\ JoiningCluster \in Inactive
    /\ table[c].counter < StandaloneCounter
    /\ table' = [table EXCEPT ![c].counter = StandaloneCounter]
    /\ UNCHANGED << tables, lockVars, dataVars, drainVars, predecessor, lastIssued, valueHistoryVars, count >>

\* The operator asserts that the old nodes of all inactive clusters have stopped.
Activate(c, ts) ==
    /\ CoversAllPeers(c, ts)
    /\ CountersAreRaisedFor(c)
    /\ \A x \in Inactive : predecessor[x].paths = {}
    /\ MergeTables(c, ts, Clock)
    /\ RecordServed(GainedPaths(c, ts), [p \in Path |-> BackupValue])
    /\ UNCHANGED << lockVars, dataVars, drainVars, predecessor, lastIssued, count >>

\* Without an assertion, only an empty cluster that owns nothing can become active.
Join(c, ts) ==
    /\ "join" \in Features
    /\ table[c].routes = NoRoutes
    /\ CoversAllPeers(c, ts)
    /\ \A t \in ts : t.active
    /\ CountersAreRaisedFor(c)
    /\ \A p \in Path : MergedRoutes(c, ts)[p].owner # c
    /\ MergeTables(c, ts, 0)
    /\ UNCHANGED << lockVars, dataVars, drainVars, predecessor, lastIssued, valueHistoryVars, count >>

----------------------------------------------------------------------------
(* Removing a cluster *)

MarkLeaving(c) ==
    /\ "removal" \in Features
    /\ table[c].state = "member"
    /\ SetClusters(c, table[c].epochs, "leaving")

\* The departing cluster records its removal first. The engine checks the local table, and the
\* operator checks the others.
Remove(c) ==
    /\ table[c].state = "leaving"
    /\ IF c = LeavingCluster
       THEN /\ \A x \in Cluster \ {c} : \E t \in PeerTables(c) : t.cluster = x /\ \A p \in Path : t.routes[p].owner # c
            /\ \A p \in Path : c \notin {table[c].routes[p].owner, table[c].routes[p].source}
       ELSE IsRemoved(LeavingCluster)
    /\ SetClusters(c, table[c].epochs, "removed")

\* A removed cluster gets no more revocations, so a revoked operator can send it any table.
ForgedTables(c) ==
    IF c = LeavingCluster /\ \E x \in Cluster : table[x].state = "removed"
    THEN {[table[c] EXCEPT !.routes = [p \in Path |-> Route(c, NextToken(c))]]}
    ELSE {}

Next ==
    \/ \E c \in Cluster, p \in Path : Grant(c, p)
    \/ \E c \in Cluster, p \in Path : Enqueue(c, p)
    \/ \E c \in Cluster, p \in Path : RedirectWaiters(c, p)
    \/ \E c \in Cluster, p \in Path : Write(c, p)
    \/ \E c \in Cluster, p \in Path : BecomeIdle(c, p)
    \/ \E c \in Cluster, r \in Range, target \in Cluster : StartDrain(c, r, target)
    \/ \E c \in Cluster : Freeze(c)
    \/ \E c \in Cluster : ExpireDrain(c)
    \/ \E c \in Cluster : ReadValues(c)
    \/ \E page \in pages : CopyValues(page)
    \/ \E c \in Cluster : CheckTransferRange(c)
    \/ \E request \in transfers : TransferRange(request)
    \/ \E c \in Cluster : \E t \in tables \cup ForgedTables(c) : SetRoutes(c, t)
    \/ \E c \in Cluster, p \in Path : Recopy(c, p)
    \/ \E c \in Cluster, p \in Path : AcceptRange(c, p)
    \/ \E c \in Cluster : \E backup \in Backups(c) : Restore(c, backup)
    \/ \E c \in Cluster, p \in Path : PredecessorGrants(c, p)
    \/ \E c \in Cluster : PredecessorStops(c)
    \/ \E c \in Cluster : SetEpochs(c)
    \/ \E c \in Cluster : RaiseCounter(c)
    \/ \E c \in Inactive : \E ts \in SUBSET PeerTables(c) : Activate(c, ts)
    \/ \E c \in Inactive : \E ts \in SUBSET PeerTables(c) : Join(c, ts)
    \/ \E c \in Cluster : MarkLeaving(c)
    \/ \E c \in Cluster : Remove(c)

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* Invariants *)

Owners(p) == {c \in Cluster : Serves(c, p)}

Predecessors(p) == {c \in Cluster : p \in predecessor[c].paths}

OneOwner == \A p \in Path : Cardinality(Owners(p)) + Cardinality(Predecessors(p)) <= 1

HeldLocksStay == \A c \in Cluster : \A p \in busy[c] : Serves(c, p)

\* This ensures that a merge never takes a path from its owner and that clients recover from stale
\* tables.
OwnerHasTheNewestRoute ==
    \A p \in Path : \A c \in Owners(p) : \A t \in tables :
        t.routes[p] = table[c].routes[p] \/ t.routes[p].version < table[c].routes[p].version

\* The owner's next token exceeds all earlier ones, so one grant is enough to violate this.
TokensStrictlyIncrease ==
    \A p \in Path : \A c \in Owners(p) : \A x \in Cluster :
        /\ lastIssued[x][p] < NextToken(c)
        /\ (x = JoiningCluster /\ table[x].active) => StandaloneCounter < NextToken(c)

\* The lowest floor that an exclusive grant may get. A new record inherits from the one above it, which
\* may be older than the move, so the counter does not raise it.
Floor(c, p) == Max({lastIssued[c][p], table[c].routes[p].version})

FloorsCoverConflictingGrants ==
    \A p \in Path : \A c \in Owners(p) : \A x \in Cluster : lastIssued[x][p] <= Floor(c, p)

\* A path keeps its value unless its ValueOwner is restored.
ValuesSurvive == \A p \in Path : \A c \in Owners(p) : value[c][p] = expected[p]

\* Data only needs to be recopied after a restore. Rate limiters rely on this because they are not
\* in the digest.
CopiesArriveIntact ==
    count.restores = 0 => \A c \in Cluster, p \in Path : IsMoveTarget(c, p) => HasIntactCopy(c, c, p)

RemovedClusterIsUnused ==
    IsRemoved(LeavingCluster) => \A p \in Path : LeavingCluster \notin {NewestRoute(p).owner, NewestRoute(p).source}

----------------------------------------------------------------------------
(* Liveness *)

\* What happens after the mover dies depends on how far it got:
\*
\* - Before TransferRange, the drain expires and the source serves the range again.
\* - Between TransferRange and AcceptRange, no cluster serves the range, and no timeout ends this
\*   state. An operator must run `lockstep routes sync` or retry the move.
\* - After AcceptRange, the target serves the range.
\*
\* No move is guaranteed to commit, because holders may never release their locks.
\*
\* The model has no clock, and no bound disables a fair action. MaxDrains cannot make a property
\* true, because a new drain only starts once the previous one has ended and the range is served.
\* MaxRestores is an assumption: clusters are not restored forever.

\* The leader proposes an entry at the drain's deadline, provided that the source has a quorum. A
\* mover stops renewing the drain when it dies, reaches MaxPause or has copied the range. Movers and
\* clients have no fairness, so they can stop in any state.
Fairness == \A c \in Cluster : WF_vars(ExpireDrain(c))

LiveSpec == Spec /\ Fairness

\* Delivers a page that has the source's current value to the target of a pending route.
DeliverSourceValue(c, p) ==
    /\ IsMoveTarget(c, p)
    /\ \E page \in pages :
          /\ page.to = c /\ page.path = p /\ page.value = value[table[c].routes[p].source][p]
          /\ CopyValues(page)

\* An operator retries `lockstep routes sync` until it succeeds, and all clusters are eventually
\* reachable.
SyncFairness ==
    /\ \A c \in Cluster : WF_vars(\E t \in tables : SetRoutes(c, t))
    /\ \A c \in Cluster, p \in Path :
          WF_vars(Recopy(c, p)) /\ WF_vars(DeliverSourceValue(c, p)) /\ WF_vars(AcceptRange(c, p))

\* After a restore, the operator stops the old nodes and retries `lockstep routes activate`.
ActivationFairness ==
    \A c \in Cluster :
        /\ WF_vars(PredecessorStops(c)) /\ WF_vars(SetEpochs(c)) /\ WF_vars(RaiseCounter(c))
        /\ WF_vars(c \in Inactive /\ \E ts \in SUBSET PeerTables(c) : Activate(c, ts))

LiveSpecWithOperator == LiveSpec /\ SyncFairness /\ ActivationFairness

\* Holds in LiveSpec, without help from any mover or operator.
MoveCommitsOrAborts ==
    \A c \in Cluster, p \in Path :
        IsDraining(c, p) ~> \/ table[c].routes[p].source = c      \* committed
                            \/ Serves(c, p) /\ ~IsDraining(c, p)  \* aborted
                            \/ c \in Inactive                     \* the source was restored

\* Only holds in LiveSpecWithOperator. It covers committed moves, even if the source or the target
\* is restored. After several restores, it can fail because no table has a route for the path, which
\* the code handles in reassignOwnerlessRanges.
UnservedPathsAreServedAgain == \A p \in Path : (Owners(p) = {}) ~> (Owners(p) # {})

=============================================================================
