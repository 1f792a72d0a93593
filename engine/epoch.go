package engine

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"lockstep/engine/authz"
	"lockstep/engine/cow"
	"lockstep/engine/fingerprint"
	"lockstep/engine/logtime"
	"lockstep/engine/mode"
)

// A backup does not include the tokens issued after it was taken. A restored cluster therefore starts
// a new epoch whose tokens are higher than any issued before.

// TokensPerEpoch is the gap between the first tokens of consecutive epochs. A restored cluster's epoch
// is the restore time in Unix seconds, so its tokens stay below any later epoch's as long as it issues
// fewer than TokensPerEpoch tokens per second.
const TokensPerEpoch = 1 << 21

// MaxEpoch is the last epoch whose tokens fit in 53 bits and can be represented exactly in JSON.
const MaxEpoch = 1<<32 - 1

// FirstToken returns the first token issued by a cluster that was restored into the given epoch.
func FirstToken(epoch uint64) Token { return Token(epoch) * TokensPerEpoch }

// EpochOf returns the epoch to which a token belongs in a restored cluster.
func EpochOf(t Token) uint64 { return uint64(t / TokensPerEpoch) }

// StartEpoch advances restored state to a new epoch and returns a view of the result. The engine
// and its existing views must not be used afterward. It returns a wrapped ErrEpochMismatch if epoch
// cannot follow the current epoch.
//
// Old sessions cannot be resumed, but keep their grants for a full TTL so that their clients have time
// to stop. Leases are kept for at least keepLeases (at most MaxHold), because they may have been
// extended after the backup. Waiters and sessions without grants are dropped. Persistent grants,
// values, rules, rate limiters and run records are preserved.
//
// Every later grant fences out all tokens from earlier epochs. The new epoch starts with no leader.
//
// restoredAt replaces the restore time, so that another restore can correct one that came from a wrong
// clock. It must apply from the first entry, so the cluster version is raised at once. Replicas cannot
// diverge, because they all start from the resulting snapshot, which an older release rejects.
func (e *Engine) StartEpoch(epoch uint64, keepLeases time.Duration, restoredAt time.Time) (*View, error) {
	lastOldToken := FirstToken(epoch) - 1
	if epoch <= e.epoch || epoch > MaxEpoch || lastOldToken < e.lastToken {
		return nil, fmt.Errorf("%w: epoch %d cannot follow epoch %d, whose last token is %d", ErrEpochMismatch, epoch, e.epoch, e.lastToken)
	}
	var emptySessions []SessionID
	for id, s := range cow.All(&e.sessions) {
		if s.lease != nil {
			e.moveLeaseToNewEpoch(s, keepLeases)
		} else {
			s.enterNewEpoch(epoch)
			e.extendSessionGrants(s, s.ttl) // a grant may have been extended after the backup, but cannot outlast its session
		}
		if s.grantCount == 0 {
			emptySessions = append(emptySessions, id)
		}
	}
	for _, id := range emptySessions {
		cow.Delete(&e.sessions, e.viewGeneration, id)
	}
	var idle []string
	for path, l := range cow.All(&e.locks) {
		l.enterNewEpoch(lastOldToken)
		if l.isEmpty() {
			idle = append(idle, path)
		}
	}
	for _, path := range idle {
		cow.Delete(&e.locks, e.viewGeneration, path)
		e.lookupCache.put(path, nil)
	}
	e.usedLockCount = e.countUsedLocks()
	for _, r := range cow.All(&e.keyedRecords) {
		e.recordStore.dropRateWaiters(r, matchAllRateWaiters)
	}
	e.waitersByID = cow.New[WaiterID, *waiter](cmp.Compare[WaiterID])
	e.nestedWaiters = cow.New[nestedWaiterKey, *waiter](nestedWaiterKey.compare)
	e.deadlockChecks = cow.New[pendingDeadlockCheck, waiterScan](pendingDeadlockCheck.compare)
	e.deadlockScan = waiterScan{}
	e.requeueScan = waiterScan{}
	e.epoch = epoch
	e.clusterVersion = max(e.clusterVersion, ClusterVersionRestoreTime)
	e.restoredAtMs = uint64(min(max(restoredAt.UnixMilli(), 0), maxRestoredAtMs))
	e.lastToken = lastOldToken
	e.federation = e.federation.cloneAsInactive(lastOldToken + 1)
	e.leadership = Leadership{}
	return e.View(), nil
}

// AttachToFederation adds an empty routing table to restored state that has none. It must be
// followed by StartEpoch. The restored cluster then requires activation even if its leader is not
// configured for the federation.
func (e *Engine) AttachToFederation(name, cluster string) {
	if e.federation == nil {
		e.federation = &federationState{table: new(e.emptyRoutingTable(name, cluster))}
	}
}

// DetachForRehearsal prepares restored state for a restore rehearsal by removing the routing table, passwords and
// revocations. ACL rules and quotas are preserved, and operator is granted all permissions. It must be
// followed by StartEpoch.
func (e *Engine) DetachForRehearsal(operator string) {
	e.federation = nil
	if e.acl == nil {
		return
	}
	list := authz.ACL{Quotas: e.acl.Quotas}
	if len(e.acl.Rules) > 0 {
		list.Rules = slices.DeleteFunc(slices.Clone(e.acl.Rules), func(r authz.Rule) bool {
			return r.Principal == operator && r.Path == rootPath
		})
		list.Rules = append(list.Rules, authz.Rule{Principal: operator, Path: rootPath, Permissions: authz.Admin})
		list.Sort()
	}
	e.acl = &versionedACL{ACL: list, version: e.acl.version + 1}
}

// enterNewEpoch makes a session unusable so that it expires. The TTL restarts because the client may
// have sent heartbeats after the backup.
func (s *session) enterNewEpoch(epoch uint64) {
	if s.state == SessionJeopardy {
		s.leaveJeopardy()
	}
	s.unresponsiveFor = 0
	s.cachedResponses = nil
	s.waitOutcomes = nil
	s.ackedThrough = s.lastSequence
	// Scramble the hash so that no secret matches it.
	binary.BigEndian.PutUint64(s.secretHash[:], fingerprint.Of(epoch, s.secretHash[:]))
}

// moveLeaseToNewEpoch moves a lease into a new epoch. The lease may have been claimed and extended after
// the backup, so it is kept for its longest known TTL or atLeast, whichever is greater. It may also
// have ended, so it can be released but not extended.
func (e *Engine) moveLeaseToNewEpoch(s *session, atLeast time.Duration) {
	if s.grantCount == 0 {
		e.leaseCount--
	}
	s.leaseLossReason, s.lease.claimDeadline = cmp.Or(s.leaseLossReason, EndBroken), 0
	e.extendSessionGrants(s, max(s.ttl, s.longestLeaseTTL, atLeast))
}

// extendSessionGrants extends all of s's time-limited grants to at least d from now.
func (e *Engine) extendSessionGrants(s *session, d time.Duration) {
	for _, g := range e.grantsOf(s) {
		if g.extras().expiresAt != 0 {
			g.updateExtras(func(t *grantExtras) { t.expiresAt = max(t.expiresAt, logtime.Add(e.logTime, d)) })
		}
	}
}

// enterNewEpoch clears the lock's queue and makes future grants fence out all tokens up to the given
// one. This applies to every mode, because grants in any mode may have been issued since the backup.
func (l *lock) enterNewEpoch(lastOldToken Token) {
	for m := range mode.All.All() {
		l.lastTokens.set(m, lastOldToken)
	}
	if l.queue != nil {
		delays := l.queue.lockDelays
		l.queue = newWaitQueue()
		l.queue.lockDelays = delays
	}
	l.resetPermitsIfUnused()
}
