package engine

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/engine/cow"
	"lockstep/engine/mode"
	"lockstep/engine/queue"
)

// Each invariant check must fail on a deliberately corrupted state.
func TestInvariantsCatchBrokenStates(t *testing.T) {
	get := func(e *Engine, path string) *lock {
		l, _ := cow.Get(&e.locks, path)
		return e.mutableLock(l)
	}
	mutableSession := func(e *Engine, id SessionID) *session {
		s, _ := cow.Get(&e.sessions, id)
		return e.mutableSession(s)
	}
	held := func(e *Engine, path string) *grant {
		l := get(e, path)
		for g := range l.holders.all() {
			return l.holders.updateGrant(e.viewGeneration, g.token, func(*grant) {})
		}
		return nil
	}
	add := func(e *Engine, path string, id SessionID, m Mode) {
		requested := []LockRequest{{Path: path, Mode: m}}
		e.issueGrants(mutableSession(e, id),
			&waiter{session: id, owner: 77, ownerAge: 1, requestedLocks: requested, queueSlots: e.appendQueueSlots(nil, requested)})
	}
	// queueUp queues a request even if nothing blocks it.
	queueUp := func(e *Engine, w waiter) *waiter {
		w.ownerAge, w.queueSlots = 1, e.appendQueueSlots(nil, w.requestedLocks)
		if w.queueKey.WaiterID == 0 {
			w.queueKey = queue.FIFO.Key(queue.RequestAttributes{LogIndex: e.appliedIndex, WaiterID: uint64(e.lastWaiterID) + 1}, 0, 0)
		}
		e.enqueueWaiter(mutableSession(e, w.session), &w, 0, WaitForever)
		return &w
	}
	firstWaiter := func(l *lock) *waiter {
		for _, w := range queue.All(&l.queue.waiters) {
			return w
		}
		return nil
	}
	addConversion := func(e *Engine, g *grant, to Mode) *waiter {
		return queueUp(e, waiter{
			session: g.session, owner: g.owner, sequence: 60 + uint64(e.lastWaiterID), convertingToken: g.token,
			convertingFromMode: g.mode, overlappingOwnGrants: 1, requestedLocks: []LockRequest{{Path: "/b", Mode: to}},
			queueKey: queue.ConversionKey(queue.RequestAttributes{LogIndex: e.appliedIndex, WaiterID: uint64(e.lastWaiterID) + 1}),
		})
	}
	reopenAll := func(e *Engine, path string) {
		l := get(e, path)
		for since, c := range cow.All(&l.queue.lockDelays) {
			l.decrementHeldCounts(c.Mode, c.Permits)
			defer cow.Delete(&l.queue.lockDelays, e.viewGeneration, since)
		}
	}
	closed := func(e *Engine, change func(c *lockDelay)) {
		l := get(e, "/c")
		since, c, _ := cow.Min(&l.queue.lockDelays)
		change(&c)
		cow.Replace(&l.queue.lockDelays, e.viewGeneration, since, c)
	}
	// keyed switches to the newEngineWithRecords state and returns one of its records.
	keyed := func(e *Engine, key RecordKey) *keyedRecord {
		*e = *newEngineWithRecords()
		e.wireComponents()
		r, _ := cow.Get(&e.keyedRecords, key)
		return e.recordStore.mutableRecord(r)
	}
	limiterKey := LimiterID{Path: "/a", PeriodMs: 1000}.recordKey()
	// leased switches to the newEngineWithLeases state and returns one of its leases.
	leased := func(e *Engine, n int) *session {
		*e = *newEngineWithLeases()
		e.wireComponents()
		return mutableSession(e, e.leasesBySecret[testHash(n)])
	}
	tried := map[string]bool{}
	// In the initial state, session 1 has ended and is only partly cleaned up. Session 2 is waiting for
	// /a and /c. Session 3 holds /b and has left a lock delay on /c.
	for _, c := range []struct {
		invariant, name string
		corrupt         func(e *Engine)
	}{
		{"HoldersCompatible", "a second writer", func(e *Engine) { add(e, "/b", 2, Exclusive) }},
		{"HoldersCompatible", "a holder beside a lock delay", func(e *Engine) { add(e, "/c", 2, Exclusive) }},
		{"TokensStrictlyIncrease", "a token again", func(e *Engine) { e.lastToken = 0; add(e, "/b", 2, Shared) }},
		{"TokensStrictlyIncrease", "the counter went back", func(e *Engine) { e.lastToken = 2 }},
		{"TokensStrictlyIncrease", "a token before the record", func(e *Engine) {
			get(e, "/b").baseToken = 1
			get(e, "/b").lastTokens.set(1, 1)
		}},
		{"TokensStrictlyIncrease", "a base from the future", func(e *Engine) {
			l := get(e, "/c")
			l.baseToken, l.lastTokens = e.lastToken+1, lastTokenByMode{}
		}},
		{"FloorsCoverConflictingGrants", "a floor at the token", func(e *Engine) { g := held(e, "/b"); g.floor = g.token }},
		{"FloorsCoverConflictingGrants", "a grant that the record has not seen", func(e *Engine) {
			get(e, "/b").lastTokens.set(Shared, get(e, "/b").baseToken+1)
			held(e, "/b").token++
		}},
		{"FloorsCoverConflictingGrants", "a floor too low", func(e *Engine) {
			l := get(e, "/b")
			held(e, "/b").floor = 0
			l.baseToken = 0
			l.lastTokens.set(Exclusive, held(e, "/b").token-1)
		}},
		{"OneGrantPerOwner", "twice the same owner", func(e *Engine) { add(e, "/b", 3, Shared); held(e, "/b").owner = 77 }},
		{"OneGrantPerOwner", "nothing to release", func(e *Engine) { held(e, "/b").holdCount = 0 }},
		{"NoOvertaking", "a reader before the writer that waited", func(e *Engine) {
			reopenAll(e, "/c")
			e.events = make([]Event, 99)
			add(e, "/c", 3, Shared)
		}},
		{"NoOvertaking", "a later waiter was granted first", func(e *Engine) {
			reopenAll(e, "/c")
			e.lastWaiterID++
			requested := []LockRequest{{Path: "/c", Mode: Shared}}
			e.issueGrants(mutableSession(e, 3),
				&waiter{
					id: e.lastWaiterID, session: 3, owner: 5, ownerAge: 1, requestedLocks: requested,
					queueSlots: e.appendQueueSlots(nil, requested),
				})
			mutableSession(e, 3).waitOutcomes = nil
		}},
		{"NoGrantableWaiter", "waiter not woken", func(e *Engine) {
			reopenAll(e, "/c")
		}},
		{"NoGrantableWaiter", "conversion not woken", func(e *Engine) {
			addConversion(e, held(e, "/b"), Shared)
			held(e, "/b").mode = IntentShared
		}},
		{"WaitersInTheirQueues", "at another place", func(e *Engine) { firstWaiter(get(e, "/c")).queueSlots[0].mode = IntentShared }},
		{"WaitersFollowRoutes", "parked without a drain", func(e *Engine) { e.parkWaiter(firstWaiter(get(e, "/c"))) }},
		{"WaitersInTheirQueues", "in front without a conversion", func(e *Engine) { firstWaiter(get(e, "/c")).queueKey.IsConversion = true }},
		{"WaitersInTheirQueues", "not in the queue", func(e *Engine) {
			l := get(e, "/c")
			queue.Remove(&l.queue.waiters, e.viewGeneration, firstWaiter(l).queueKey)
		}},
		{"WaitersInTheirQueues", "missing queue", func(e *Engine) { get(e, "/c").queue = nil }},
		{"WaitersInTheirQueues", "stuck nowhere", func(e *Engine) { firstWaiter(get(e, "/c")).blockedQueueSlot = queueSlot{} }},
		{"WaitersInTheirQueues", "not found where it is stuck", func(e *Engine) { firstWaiter(get(e, "/c")).blockedClass.mode = 0 }},
		{"WaitersInTheirQueues", "stuck where nothing is", func(e *Engine) { reopenAll(e, "/c") }},
		{"ConversionsHaveGrants", "unknown grant", func(e *Engine) { addConversion(e, held(e, "/b"), Exclusive).convertingToken = 1 }},
		{"ConversionsHaveGrants", "to what is held", func(e *Engine) { addConversion(e, held(e, "/b"), IntentShared) }},
		{"ConversionsHaveGrants", "two in each other's way", func(e *Engine) {
			add(e, "/b", 3, Shared)
			for g := range get(e, "/b").holders.all() {
				addConversion(e, g, Exclusive)
			}
		}},
		{"RevocationsNameGrants", "a revocation that the session does not know", func(e *Engine) {
			g := held(e, "/b")
			g.optionalExtras, g.revocationReason, e.lastRevocationNumber = &grantExtras{revocationNumber: 1}, EndRevoked, 1
		}},
		{"RevocationsNameGrants", "a revocation to come", func(e *Engine) {
			e.startRevocation(get(e, "/b"), held(e, "/b"), EndRevoked, nil)
			e.lastRevocationNumber = 0
		}},
		{"RevocationsNameGrants", "a reason without a revocation", func(e *Engine) { held(e, "/b").revocationReason = EndRevoked }},
		{"RevocationsNameGrants", "a conversion of what is being revoked", func(e *Engine) {
			e.startRevocation(get(e, "/b"), held(e, "/b"), EndRevoked, nil)
			addConversion(e, held(e, "/b"), Exclusive)
		}},
		{"RevocationsHaveGrants", "a revocation on nothing", func(e *Engine) {
			cow.Insert(&mutableSession(e, 3).index.tokensByRevocation, e.viewGeneration, 1, 99)
		}},
		{"RevocationsHaveGrants", "a revocation that the grant has not", func(e *Engine) {
			cow.Insert(&mutableSession(e, 3).index.tokensByRevocation, e.viewGeneration, 1, held(e, "/b").token)
		}},
		{"OwnerlessGrantsArePersistent", "non-persistent orphaned grant", func(e *Engine) {
			l, g := get(e, "/b"), held(e, "/b")
			mutableSession(e, g.session).removeGrant(l, g)
			mutableSession(e, g.session).grantCount--
			g.session, g.owner = 0, 0
		}},
		{"LeasesWellFormed", "an empty lease", func(e *Engine) { e.clearLease(leased(e, 0), EndCancelled, EndReleased) }},
		{"LeasesWellFormed", "a wait that is never abandoned", func(e *Engine) { e.setClaimDeadline(leased(e, 1), 0) }},
		{"LeasesWellFormed", "an adopted wait", func(e *Engine) { leased(e, 1).adopterID = 1 }},
		{"LeasesWellFormed", "a claim without deadline", func(e *Engine) { leased(e, 3).lease.claimDeadline++ }},
		{"LeasesWellFormed", "a wait for another lock", func(e *Engine) { leased(e, 1).lease.path = "/x" }},
		{"LeasesWellFormed", "a loss that was not noted", func(e *Engine) { leased(e, 0).lease.path = "/x" }},
		{"LeasesWellFormed", "two ends", func(e *Engine) { e.extendGrantExpiry(leased(e, 0), get(e, "/l"), held(e, "/l"), time.Hour) }},
		{"LeasesWellFormed", "the hold of a key", func(e *Engine) { leased(e, 0).ttl = MaxKeyTTL }},
		{"LeasesWellFormed", "a key that waits", func(e *Engine) { leased(e, 1).secretHash = [32]byte{} }},
		{"LeasesWellFormed", "a key of two locks", func(e *Engine) { leased(e, 0).secretHash = [32]byte{} }},
		{"RequestsHaveLiveSessions", "an end without a hold", func(e *Engine) { leased(e, 0).ttl = 0 }},
		{"ReceiptsWellFormed", "no reason", func(e *Engine) { e.receiptStore.tryAddReceipt(testHash(9), "p", requestReceipt{}) }},
		{"ReceiptsWellFormed", "one that is not found", func(e *Engine) { leased(e, 0); e.receiptStore.sequenceByHash[testHash(2)]-- }},
		{"ReceiptsWellFormed", "one that is only indexed", func(e *Engine) { e.receiptStore.sequenceByHash[testHash(9)] = 1 }},
		{"IndexesMatchTheState", "the secret of a lease", func(e *Engine) { leased(e, 0).secretHash[9]++ }},
		{"UsageMatchesState", "a waiting lease too many", func(e *Engine) { leased(e, 1).usage.unclaimedLeases++ }},
		{"UsageMatchesState", "a receipt too many", func(e *Engine) { leased(e, 1).usage.requestReceiptCount++ }},
		{"NoIdleRecords", "a record of nothing", func(e *Engine) { e.createLock("/idle") }},
		{"ValuesWellFormed", "an empty value", func(e *Engine) { get(e, "/v").value = &Value{Version: 1} }},
		{"ValuesWellFormed", "a version to come", func(e *Engine) {
			get(e, "/v").value = &Value{Data: "kept", Version: Version(e.lastToken) + 1}
		}},
		{
			"ValuesWellFormed", "one that went with its grant",
			func(e *Engine) { get(e, "/v").value = &Value{Data: "kept", Version: 1, GrantToken: 1} },
		},
		{"ValuesCounted", "a total", func(e *Engine) { e.valueBytes++ }},
		{"ValuesCounted", "more than is allowed", func(e *Engine) { e.limits.ValueBytes = 3 }},
		{"RequestsHaveLiveSessions", "grant with an unknown session", func(e *Engine) { held(e, "/b").session = 99 }},
		{"RequestsHaveLiveSessions", "a hold that ended before it began", func(e *Engine) {
			g := held(e, "/b")
			g.optionalExtras, g.grantedAt = &grantExtras{expiresAt: 1}, 2
		}},
		{"RequestsHaveLiveSessions", "a waiter without an owner", func(e *Engine) { firstWaiter(get(e, "/c")).owner = 0 }},
		{"RequestsHaveLiveSessions", "a waiter to come", func(e *Engine) { e.lastWaiterID = 0 }},
		{"SessionIndexMatchesLocks", "a grant that the session does not know", func(e *Engine) { mutableSession(e, 3).grantCount++ }},
		{"SessionIndexMatchesLocks", "a grant on a free lock", func(e *Engine) {
			cow.Insert(&mutableSession(e, 3).index.pathsByToken, e.viewGeneration, 99, "/nowhere")
			mutableSession(e, 3).grantCount++
		}},
		{"SessionIndexMatchesLocks", "a grant that the lock does not know", func(e *Engine) {
			cow.Insert(&mutableSession(e, 3).index.pathsByToken, e.viewGeneration, 99, "/b")
			mutableSession(e, 3).grantCount++
		}},
		{"SessionIndexMatchesLocks", "a grant that its owner does not know", func(e *Engine) {
			cow.Delete(&mutableSession(e, 3).index.tokensByOwner, e.viewGeneration, ownerGrantKey{1, mode.Intent(held(e, "/b").mode), "/b"})
		}},
		{"SessionIndexMatchesLocks", "a waiter nowhere", func(e *Engine) {
			cow.Insert(&mutableSession(e, 3).index.waitersByID, e.viewGeneration, 99, &waiter{requestedLocks: []LockRequest{{Path: "/b"}}})
			mutableSession(e, 3).waiterCount++
		}},
		{"SessionIndexMatchesLocks", "an owner that is not known to wait", func(e *Engine) {
			cow.Delete(&mutableSession(e, 2).index.waitersByOwner, e.viewGeneration, firstWaiter(get(e, "/c")).owner)
		}},
		{"SessionIndexMatchesLocks", "a request that is not found by its sequence", func(e *Engine) {
			cow.Delete(&mutableSession(e, 2).index.waitersBySequence, e.viewGeneration, firstWaiter(get(e, "/c")).sequence)
		}},
		{"SessionIndexMatchesLocks", "a waiter that is counted twice", func(e *Engine) {
			mutableSession(e, 2).adjustWaiterCounts(firstWaiter(get(e, "/c")), 1)
		}},
		{"SessionIndexMatchesLocks", "more wanted than asked for", func(e *Engine) { mutableSession(e, 3).requestedLockCount++ }},
		{"SequencesStayInWindow", "acknowledged response", func(e *Engine) { mutableSession(e, 2).ackedThrough = 2 }},
		{"SequencesStayInWindow", "a sequence beyond the last", func(e *Engine) {
			mutableSession(e, 3).cachedResponses = nil
			mutableSession(e, 3).lastSequence = MaxSequence + 1
		}},
		{"OutcomesInOrder", "an outcome of nothing", func(e *Engine) { mutableSession(e, 2).waitOutcomes[0].Reason = 0 }},
		{"NoFutureTimestamps", "a future wait outcome", func(e *Engine) {
			waits := mutableSession(e, 2).waitOutcomes
			waits[len(waits)-1].Position.Index = e.appliedIndex + 1
		}},
		{"SessionsWellFormed", "a session to come", func(e *Engine) { e.lastSessionID = 1 }},
		{"SessionsWellFormed", "more silence than TTL", func(e *Engine) { mutableSession(e, 2).unresponsiveFor = MaxTTL }},
		{"SessionsWellFormed", "silence without jeopardy", func(e *Engine) { mutableSession(e, 3).unresponsiveFor = 1 }},
		{"SessionsWellFormed", "no state", func(e *Engine) { mutableSession(e, 3).state = 9 }},
		{"NoFutureTimestamps", "a grant", func(e *Engine) { held(e, "/b").grantedAt = MaxLogTime }},
		{"NoFutureTimestamps", "a waiter", func(e *Engine) { firstWaiter(get(e, "/c")).queuedPosition.Index = 1 << 50 }},
		{"NoFutureTimestamps", "a lock delay", func(e *Engine) { closed(e, func(c *lockDelay) { c.Token = 1 << 50 }) }},
		{"NoFutureTimestamps", "an age", func(e *Engine) { mutableSession(e, 3).victimAges = []victimAge{{1, e.lastOwnerAge + 1}} }},
		{"NoFutureTimestamps", "a session", func(e *Engine) { mutableSession(e, 3).openedPosition.Index = 1 << 50 }},
		{"WithinLimits", "requests", func(e *Engine) { e.limits.RequestsPerLock = 1 }},
		{"WithinLimits", "holdings", func(e *Engine) { e.limits.LocksPerSession = 0 }},
		{"WithinLimits", "waits", func(e *Engine) { e.limits.WaitsPerSession = 0 }},
		{"WithinLimits", "ages", func(e *Engine) { mutableSession(e, 3).victimAges = slices.Repeat([]victimAge{{1, 1}}, MaxVictimAges+1) }},
		{"WithinLimits", "a label", func(e *Engine) { mutableSession(e, 3).client.Label = strings.Repeat("l", MaxLabelBytes+1) }},
		{"WithinLimits", "locks", func(e *Engine) { e.limits.Locks = 1 }},
		{"NoFutureLeadership", "a leadership that began later", func(e *Engine) { e.leadership.StartedAt = MaxLogTime }},
		{"NoFutureLeadership", "a leadership of a later term", func(e *Engine) { e.leadership.Term = 9 }},
		{"IndexesMatchTheState", "the number of used locks", func(e *Engine) { e.usedLockCount++ }},
		{"IndexesMatchTheState", "a total", func(e *Engine) { e.grantCount++ }},
		{"ModesCounted", "mode without a holder", func(e *Engine) { get(e, "/b").heldModes.Add(Shared) }},
		{"ModesCounted", "count without a request", func(e *Engine) { get(e, "/c").queue.directWaiterCount++ }},
		{"ModesCounted", "permits of a lock that is not in use", func(e *Engine) {
			get(e, "/b").holders, get(e, "/b").totalPermits = holderSet{}, 3
		}},
		{"DeadlinesIndexed", "a hold without deadline", func(e *Engine) { held(e, "/b").optionalExtras = &grantExtras{expiresAt: MaxLogTime} }},
		{"DeadlinesIndexed", "a waiter without deadline", func(e *Engine) {
			firstWaiter(get(e, "/a")).deadline = MaxLogTime
		}},
		{"DeadlinesIndexed", "a lock delay without deadline", func(e *Engine) { closed(e, func(c *lockDelay) { c.ExpiresAt++ }) }},
		{"PendingChecksHaveWaiters", "an owner that does not wait", func(e *Engine) {
			e.deadlockDetector.deferChecksFrom(pendingDeadlockCheck{"p", EnclosingOwner{3, 99}}, 1)
		}},
		{"IndexesMatchTheState", "a secret", func(e *Engine) { mutableSession(e, 3).secretHash[9]++ }},
		{"UsageMatchesState", "a session of another user", func(e *Engine) { mutableSession(e, 3).usage = new(principalUsage) }},
		{"UsageMatchesState", "something that is gone", func(e *Engine) {
			cow.Insert(&e.orphanCreators, e.viewGeneration, OrphanedResource{"/v", OrphanedRules, 0}, "p")
		}},
		{"UsageMatchesState", "more than there is", func(e *Engine) { e.chargeUsage(e.byPrincipal["p"], 1, 0) }},
		{"UsageMatchesState", "memory without an owner", func(e *Engine) { e.chargeUsage(nil, 0, 1) }},
		{"UsageMatchesState", "a principal without anything", func(e *Engine) { e.ensureUsage("idle") }},
		{"RecordsWellFormed", "a limiter that never expires", func(e *Engine) { e.recordStore.setExpiry(keyed(e, limiterKey), 0) }},
		{"RecordsWellFormed", "a rate of zero", func(e *Engine) { keyed(e, limiterKey).bucket.Rate = 0 }},
		{"RecordsWellFormed", "a floor that is no time", func(e *Engine) { keyed(e, RecordKey{Kind: RecordFloor, Path: "/b"}).runCutoff = "x" }},
		{"RecordsWellFormed", "a floor in a named run", func(e *Engine) { keyed(e, jobRunKey("/a", "name")).runCutoff = runIDAtMinute(1) }},
		{"RunsHoldTheirLock", "two runs at once", func(e *Engine) { keyed(e, jobRunKey("/a", runIDAtMinute(3))).jobRun.State = RunRunning }},
		{"ReceiptsWellFormed", "a future rate limit receipt", func(e *Engine) {
			e.rateLimiter.storeRateReceipt(rateReceipt{createdAt: MaxLogTime})
		}},
		{"UsageMatchesState", "another principal's waiter", func(e *Engine) { keyed(e, limiterKey).waiters[0].principal = "q" }},
		{"RoutesWellFormed", "a drain in an unconfirmed cluster", func(e *Engine) {
			e.requireRoutes(&RequireRoutes{"f", "c"})
			e.storeDrain(ActiveDrain{Range: parseRange("/a"), TargetCluster: "c", DrainNumber: 1})
		}},
		{"DigestMatchesState", "an untracked change to one of two holders", func(e *Engine) {
			add(e, "/b", 2, Shared)
			held(e, "/b").holdCount++
		}},
		{"DigestMatchesState", "an untracked change to a lock delay", func(e *Engine) { closed(e, func(c *lockDelay) { c.ExpiresAt++ }) }},
		{"DigestMatchesState", "a change without notice", func(e *Engine) {
			e.Digest()
			s, _ := cow.Get(&e.sessions, 3)
			s.client.Label = "unnoticed"
		}},
	} {
		t.Run(c.invariant+"/"+c.name, func(t *testing.T) {
			e := newPopulatedEngine(t)
			c.corrupt(e)
			require.ErrorIs(t, e.CheckInvariants(), ErrInvariantViolated)
			caught := false
			for _, inv := range invariants {
				caught = caught || inv.name == c.invariant && e.checkInvariantList([]invariant{inv}) != nil
			}
			assert.True(t, caught)
			tried[c.invariant] = true
		})
	}
	for _, inv := range invariants {
		assert.True(t, tried[inv.name], "no state breaks %s", inv.name)
	}
}
