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

// A restored cluster continues from an old state, but some tokens were issued after that state. The
// next epoch therefore has tokens of its own, which are higher than all earlier ones.

// TokensPerEpoch is the distance between the first tokens of two successive epochs. The epoch of a
// restored cluster is the second in which it began, counted from 1970. Its tokens remain below those of
// all later epochs as long as the cluster issues fewer tokens a second than this.
const TokensPerEpoch = 1 << 21

// MaxEpoch is the last epoch whose tokens fit into 53 bits, which every JSON parser can read.
const MaxEpoch = 1<<32 - 1

// FirstToken returns the first token that a cluster issues after it was restored as an epoch.
func FirstToken(epoch uint64) Token { return Token(epoch) * TokensPerEpoch }

// EpochOf returns the epoch to which a token belongs in a restored cluster.
func EpochOf(t Token) uint64 { return uint64(t / TokensPerEpoch) }

// Renew turns the state into the first state of a later epoch and returns it. The engine and its other
// views must not be used any more. Renew returns ErrEpoch, wrapped, if the epoch cannot follow this one.
//
// The clients of the old epoch cannot continue their sessions. Their grants stay until the sessions
// expire, after a full TTL: by then, no client considers an old grant valid. Leases stay for at least
// keepLeases (at most MaxHold), because they may have been extended after the state was saved.
// Sessions without grants and all waiting requests are gone. Persistent grants, values, rules,
// rate limiters and run records stay.
// Every later grant excludes all tokens of earlier epochs. No leadership has begun in the new epoch yet.
func (e *Engine) Renew(epoch uint64, keepLeases time.Duration) (*View, error) {
	after := FirstToken(epoch) - 1
	if epoch <= e.epoch || epoch > MaxEpoch || after < e.lastToken {
		return nil, fmt.Errorf("%w: epoch %d cannot follow epoch %d, whose last token is %d", ErrEpoch, epoch, e.epoch, e.lastToken)
	}
	var gone []SessionID
	for id, s := range e.sessions.All() {
		if s.lease != nil {
			e.carryOverLease(s, keepLeases)
		} else {
			s.enterNewEpoch(epoch)
			e.keepHolds(s, s.ttl) // they may have been extended, but no grant is valid for longer than its session
		}
		if s.grants == 0 {
			gone = append(gone, id)
		}
	}
	for _, id := range gone {
		e.sessions.Delete(e.generation, id)
	}
	var idle []string
	for path, l := range e.locks.All() {
		l.enterNewEpoch(after)
		if l.idle() {
			idle = append(idle, path)
		}
	}
	for _, path := range idle {
		e.locks.Delete(e.generation, path)
		e.lastFound.note(path, nil)
	}
	for _, r := range e.records.All() {
		e.dropRateWaiters(r, anyRateWaiter)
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

// Attach gives an empty routing table to a saved state that has none, and must be followed by Renew.
// The restored cluster then needs an activation, even if its leader's configuration lacks the federation.
func (e *Engine) Attach(name, cluster string) {
	if e.federation == nil {
		e.federation = &federation{table: new(e.emptyTable(name, cluster))}
	}
}

// Detach prepares a saved state for a restore rehearsal, and must be followed by Renew. It removes
// what refers to the original cluster's surroundings: the routing table, passwords and revocations.
// ACL rules and quotas stay, except that operator gets all permissions.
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

// enterNewEpoch leaves a session to its expiry. The client may have sent heartbeats after the state was
// saved, so the recorded silence does not count.
func (s *session) enterNewEpoch(epoch uint64) {
	if s.state == SessionJeopardy {
		s.becomeAlive()
	}
	s.silence = 0
	s.replies = nil
	s.endedWaits = nil
	s.ackedThrough = s.lastSequence
	// Nobody can find a secret with this hash.
	binary.BigEndian.PutUint64(s.secretHash[:], fingerprint.Of(epoch, s.secretHash[:]))
}

// carryOverLease leaves a lease to its end. It may have been claimed and extended after the state was saved, so it stays for the longest
// hold that it has ever had, or for atLeast. It may have ended, too. So it can still be released, but not extended.
func (e *Engine) carryOverLease(s *session, atLeast time.Duration) {
	if s.grants == 0 {
		e.leases--
	}
	s.lost, s.lease.claimBy = cmp.Or(s.lost, EndBroken), 0
	e.keepHolds(s, max(s.ttl, s.longestHold, atLeast))
}

// keepHolds lets no hold of a session or a lease end within d.
func (e *Engine) keepHolds(s *session, d time.Duration) {
	for _, g := range e.grantsOf(s) {
		if g.terms().until != 0 {
			g.amend(func(t *terms) { t.until = max(t.until, logtime.Add(e.time, d)) })
		}
	}
}

// enterNewEpoch removes the queue of a lock, and lets every later grant exclude all tokens up to after. Grants
// of any mode may have been issued since the state was saved.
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
