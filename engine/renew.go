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

// Renew advances restored state to a new epoch and returns a view of the result. The engine and its existing
// views must not be used afterward. It returns a wrapped ErrEpoch if epoch cannot follow the current epoch.
//
// Old sessions cannot be resumed, but keep their grants for a full TTL so that their clients have time
// to stop. Leases are kept for at least keepLeases (at most MaxHold), because they may have been
// extended after the backup. Waiters and sessions without grants are dropped. Persistent grants,
// values, rules, rate limiters and run records are preserved.
//
// Every later grant fences out all tokens from earlier epochs. The new epoch starts with no leader.
func (e *Engine) Renew(epoch uint64, keepLeases time.Duration) (*View, error) {
	after := FirstToken(epoch) - 1
	if epoch <= e.epoch || epoch > MaxEpoch || after < e.lastToken {
		return nil, fmt.Errorf("%w: epoch %d cannot follow epoch %d, whose last token is %d", ErrEpoch, epoch, e.epoch, e.lastToken)
	}
	var gone []SessionID
	for id, s := range cow.All(&e.sessions) {
		if s.lease != nil {
			e.carryOverLease(s, keepLeases)
		} else {
			s.enterNewEpoch(epoch)
			e.keepHolds(s, s.ttl) // a grant may have been extended after the backup, but cannot outlast its session
		}
		if s.grants == 0 {
			gone = append(gone, id)
		}
	}
	for _, id := range gone {
		cow.Delete(&e.sessions, e.generation, id)
	}
	var idle []string
	for path, l := range cow.All(&e.locks) {
		l.enterNewEpoch(after)
		if l.idle() {
			idle = append(idle, path)
		}
	}
	for _, path := range idle {
		cow.Delete(&e.locks, e.generation, path)
		e.lastFound.note(path, nil)
	}
	e.usedLocks = e.countUsedLocks()
	for _, r := range cow.All(&e.records) {
		e.recordStore.dropRateWaiters(r, anyRateWaiter)
	}
	e.waiting = cow.New[WaiterID, *waiter](cmp.Compare[WaiterID])
	e.inner = cow.New[innerKey, *waiter](innerKey.compare)
	e.pendingChecks = cow.New[pendingCheck, round](pendingCheck.compare)
	e.recheck = round{}
	e.requeued = round{}
	e.epoch = epoch
	e.lastToken = after
	e.federation = e.federation.unconfirm(after + 1)
	e.leadership = Leadership{}
	return e.View(), nil
}

// Attach adds an empty routing table to restored state that has none. It must be followed by Renew. The restored
// cluster then requires activation even if its leader is not configured for the federation.
func (e *Engine) Attach(name, cluster string) {
	if e.federation == nil {
		e.federation = &federation{table: new(e.emptyTable(name, cluster))}
	}
}

// Detach prepares restored state for a restore rehearsal by removing the routing table, passwords and
// revocations. ACL rules and quotas are preserved, and operator is granted all permissions. It must be
// followed by Renew.
func (e *Engine) Detach(operator string) {
	e.federation = nil
	if e.acl == nil {
		return
	}
	list := authz.List{Quotas: e.acl.Quotas}
	if len(e.acl.Rules) > 0 {
		list.Rules = slices.DeleteFunc(slices.Clone(e.acl.Rules), func(r authz.Rule) bool {
			return r.Principal == operator && r.Path == everything
		})
		list.Rules = append(list.Rules, authz.Rule{Principal: operator, Path: everything, Permissions: authz.Admin})
		list.Sort()
	}
	e.acl = &acl{List: list, version: e.acl.version + 1}
}

// enterNewEpoch makes a session unusable so that it expires. The TTL restarts because the client may
// have sent heartbeats after the backup.
func (s *session) enterNewEpoch(epoch uint64) {
	if s.state == SessionJeopardy {
		s.becomeAlive()
	}
	s.silence = 0
	s.replies = nil
	s.endedWaits = nil
	s.ackedThrough = s.lastSequence
	// Scramble the hash so that no secret matches it.
	binary.BigEndian.PutUint64(s.secretHash[:], fingerprint.Of(epoch, s.secretHash[:]))
}

// carryOverLease moves a lease into a new epoch. The lease may have been claimed and extended after
// the backup, so it is kept for its longest known TTL or atLeast, whichever is greater. It may also
// have ended, so it can be released but not extended.
func (e *Engine) carryOverLease(s *session, atLeast time.Duration) {
	if s.grants == 0 {
		e.leases--
	}
	s.lost, s.lease.claimBy = cmp.Or(s.lost, EndBroken), 0
	e.keepHolds(s, max(s.ttl, s.longestHold, atLeast))
}

// keepHolds extends all of s's time-limited grants to at least d from now.
func (e *Engine) keepHolds(s *session, d time.Duration) {
	for _, g := range e.grantsOf(s) {
		if g.terms().until != 0 {
			g.amend(func(t *terms) { t.until = max(t.until, logtime.Add(e.time, d)) })
		}
	}
}

// enterNewEpoch clears the lock's queue and makes future grants fence out all tokens up to the given
// one. This applies to every mode, because grants in any mode may have been issued since the backup.
func (l *lock) enterNewEpoch(after Token) {
	for m := range mode.All.All() {
		l.last.set(m, after)
	}
	if l.line != nil {
		delays := l.line.lockDelays
		l.line = newLine()
		l.line.lockDelays = delays
	}
	l.unbind()
}
